//! Warns about environment variables that do not reach the providers of a cluster.

use std::env;

use crate::context::CliContext;
use crate::output;

/// Variables with which common providers select an account, a region or a server.
const PROVIDER_VARIABLES: &[&str] = &[
    "ALICLOUD_ACCESS_KEY",
    "ALICLOUD_PROFILE",
    "ARM_CLIENT_ID",
    "ARM_SUBSCRIPTION_ID",
    "ARM_TENANT_ID",
    "AWS_ACCESS_KEY_ID",
    "AWS_CONFIG_FILE",
    "AWS_DEFAULT_PROFILE",
    "AWS_DEFAULT_REGION",
    "AWS_ENDPOINT_URL",
    "AWS_PROFILE",
    "AWS_REGION",
    "AWS_ROLE_ARN",
    "AWS_SHARED_CREDENTIALS_FILE",
    "CLOUDFLARE_API_TOKEN",
    "CLOUDSDK_CORE_PROJECT",
    "CONSUL_HTTP_ADDR",
    "DIGITALOCEAN_TOKEN",
    "DOCKER_HOST",
    "GITHUB_OWNER",
    "GOOGLE_APPLICATION_CREDENTIALS",
    "GOOGLE_CLOUD_PROJECT",
    "GOOGLE_CREDENTIALS",
    "GOOGLE_IMPERSONATE_SERVICE_ACCOUNT",
    "GOOGLE_OAUTH_ACCESS_TOKEN",
    "GOOGLE_PROJECT",
    "GOOGLE_REGION",
    "HCLOUD_TOKEN",
    "KUBECONFIG",
    "KUBE_CONFIG_PATH",
    "KUBE_CONFIG_PATHS",
    "KUBE_CTX",
    "KUBE_HOST",
    "NOMAD_ADDR",
    "OS_AUTH_URL",
    "OS_CLOUD",
    "OS_PROJECT_ID",
    "OS_PROJECT_NAME",
    "OS_REGION_NAME",
    "PGHOST",
    "VAULT_ADDR",
    "VAULT_NAMESPACE",
    "VSPHERE_SERVER",
];

/// On a cluster, prints the names of the [`PROVIDER_VARIABLES`] that are set.
pub(crate) fn warn_about_unused_variables(ctx: &CliContext) {
    let mut names = PROVIDER_VARIABLES.to_vec();
    names.retain(|name| env::var_os(name).is_some_and(|value| !value.is_empty()));
    if ctx.has_endpoints() && !names.is_empty() {
        output::note(&format!(
            "warning: providers run on the cluster's members, and do not use your {}\n  to select \
             an account, a region or a server, set the arguments of the `provider` block\n",
            names.join(", ")
        ));
    }
}

/// Returns a variable whose arguments limit a plan, an apply or a destroy to some resources.
pub(super) fn variable_with_targets() -> Option<String> {
    let names = ["_destroy", "_apply", "_plan", ""].map(|suffix| format!("TF_CLI_ARGS{suffix}"));
    names.into_iter().find(|name| {
        let text = std::env::var_os(name).unwrap_or_default();
        let text = text.to_string_lossy();
        text.contains("-target") || text.contains("-exclude")
    })
}
