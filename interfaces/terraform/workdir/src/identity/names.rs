//! Knows the names of each backend's settings.
//!
//! An unknown name in `-backend-config` may have been meant to select a state. Ignoring that name
//! would leave the state of the `backend` block selected, which often belongs to production.

use anneal_tf_backend::Backend;
use anneal_tf_syntax::Diagnostic;

use super::settings;

/// Returns the settings that neither identify a state nor matter to Anneal's client for `kind`.
fn unused_settings(kind: &str) -> &'static str {
    match kind {
        "s3" => "ec2_metadata_service_endpoint_mode use_legacy_workflow",
        "gcs" => "universe_domain",
        "azurerm" => {
            "ado_pipeline_service_connection_id ado_service_connection_id client_certificate \
             client_certificate_password client_certificate_path customer_provided_key \
             encryption_scope endpoint lookup_blob_endpoint metadata_host use_microsoft_graph"
        }
        "consul" => "access_token ca_file cert_file gzip http_auth key_file lock scheme",
        "cos" => {
            "accelerate acl assume_role cam_role_name domain encrypt endpoint profile region \
             secret_id secret_key security_token shared_credentials_dir"
        }
        "inmem" => "lock_id",
        "kubernetes" => {
            "client_certificate client_key cluster_ca_certificate config_context_auth_info \
             config_context_cluster config_paths exec in_cluster_config insecure labels \
             load_config_file password token username"
        }
        "oss" => {
            "access_key acl assume_role assume_role_policy assume_role_role_arn \
             assume_role_session_expiration assume_role_session_name ecs_role_name encrypt endpoint \
             profile region secret_key security_token shared_credentials_file sts_endpoint \
             tablestore_endpoint tablestore_instance_name tablestore_table"
        }
        "pg" => "index_name skip_index_creation skip_schema_creation skip_table_creation",
        "remote" => "token",
        "swift" => {
            "application_credential_id application_credential_name application_credential_secret \
             archive_container auth_url cacert_file cloud domain_name expire_after insecure lock \
             password project_domain_name region_name tenant_id tenant_name token user_domain_name \
             user_id user_name"
        }
        _ => "",
    }
}

/// Rejects a name that is not a setting of the backend.
pub(super) fn check_name(kind: &str, name: &str) -> Result<(), Diagnostic> {
    let identifying: Vec<_> = settings::identifying(kind)
        .iter()
        .map(|setting| setting.0)
        .filter(|name| !name.starts_with("libpq."))
        .collect();
    let outermost = identifying.iter().filter_map(|name| name.split('.').next());
    let others = [Backend::supported_settings(kind), unused_settings(kind)];
    let mut known = outermost.chain(others.into_iter().flat_map(str::split_whitespace));
    if known.any(|known| known == name) {
        return Ok(());
    }
    let summary =
        format!("`{name}` in -backend-config is not a known setting of the {kind} backend");
    let mut detail = "Correct or remove the name.".to_owned();
    if !identifying.is_empty() {
        let names = identifying.join(", ");
        detail = format!("{detail} These settings select a state: {names}.");
    }
    Err(Diagnostic::error(summary).with_detail(detail))
}
