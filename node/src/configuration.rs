//! Plans a Terraform configuration without starting a member, and reads the planning settings from
//! the environment.

pub use anneal_changes::configuration::ConfigurationPlan;
use anneal_changes::configuration::{ConfigurationRequest, IncrementalPlans, Purpose};
use anneal_changes::submission::SubmitError;
use anneal_definition::{Files, Limits};
use anneal_proto::v1;
use anneal_provider::{Sandbox, Seals, default_host_dir};
use anneal_tf_service::{Configurations, Settings};

/// Plans the configuration in the header's `local_directory` for a stack that does not exist yet.
/// The plan can be displayed but not applied. This function blocks.
///
/// # Errors
///
/// Returns an error if the configuration is invalid.
pub fn preview_without_stack(
    header: &v1::SubmitHeader,
    terraform_state: Option<&[u8]>,
    limits: &Limits,
) -> Result<ConfigurationPlan, SubmitError> {
    let configurations = Configurations::new(Settings {
        host_directory: default_host_dir(),
        allows_local_directory: true,
    });
    configurations.display(&ConfigurationRequest {
        header,
        files: &Files::new(),
        credentials: None,
        requested_by: "",
        rules: &[],
        changes_credentials: false,
        forgoes_tokens: false,
        terraform_state,
        purpose: Purpose::Preview,
        cluster_id: "",
        host: "",
        store: None,
        stack: None,
        publication: None,
        deleted_stack: None,
        output_reader: None,
        limits,
        policy: &Default::default(),
        sandbox: &Sandbox::default(),
        seals: &Seals::default(),
        incremental: None,
        repeats: None,
    })
}

/// Reads the setting `ANNEAL_INCREMENTAL_PLANS` from the environment.
pub(crate) fn incremental_plans() -> Result<IncrementalPlans, String> {
    let value = std::env::var_os("ANNEAL_INCREMENTAL_PLANS").unwrap_or_default();
    match &*value.to_string_lossy() {
        "" | "on" => Ok(IncrementalPlans::On),
        "off" => Ok(IncrementalPlans::Off),
        "verify" => Ok(IncrementalPlans::Verify),
        other => Err(format!(
            "invalid value `{other}` for ANNEAL_INCREMENTAL_PLANS: use on, off or verify"
        )),
    }
}
