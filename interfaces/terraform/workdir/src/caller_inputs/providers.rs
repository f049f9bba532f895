//! Lists the variables and files from which common providers and command-line tools take an account,
//! a region or a server. No schema names them, so the tables repeat what these programs document.

use std::path::Path;

use anneal_proto::v1::{CallerInput, caller_input::Kind};
use anneal_tf_modules::Config;
use anneal_tf_modules::address::ProviderAddress;
use anneal_tf_syntax::Body;

use crate::environment::Environment;

/// A group of providers or tools that read the same variables.
struct Family {
    /// The starts of the providers' names, or the names of the tools.
    programs: &'static [&'static str],
    /// Matches the variables that belong together, such as a key and its secret.
    pattern: &'static str,
    settings: &'static [Setting],
}

/// The ways to give a provider one piece of information. Spaces separate the names.
struct Setting {
    /// The variables, and the files below `~`.
    sources: &'static str,
    /// The variables that take precedence, and the starts of the names of such arguments or flags.
    overrides: &'static str,
}

const fn setting(sources: &'static str, overrides: &'static str) -> Setting {
    Setting { sources, overrides }
}

const fn family(
    programs: &'static [&'static str],
    pattern: &'static str,
    settings: &'static [Setting],
) -> Family {
    Family {
        programs,
        pattern,
        settings,
    }
}

#[rustfmt::skip]
const FAMILIES: &[Family] = &[
    family(&["alicloud"], "ALICLOUD_*", &[
        setting("ALICLOUD_ACCESS_KEY ALICLOUD_PROFILE", "access_key profile"),
        setting("ALICLOUD_REGION", "region"),
    ]),
    family(&["aws"], "AWS_*", &[
        setting(
            "AWS_ACCESS_KEY_ID AWS_DEFAULT_PROFILE AWS_PROFILE AWS_ROLE_ARN \
             AWS_WEB_IDENTITY_TOKEN_FILE",
            "access_key assume_role_with_web_identity profile",
        ),
        setting("AWS_CONFIG_FILE", "access_key shared_config_file"),
        setting("AWS_DEFAULT_REGION AWS_REGION", "region"),
        setting("AWS_ENDPOINT_URL", "endpoints"),
        setting("AWS_SHARED_CREDENTIALS_FILE", "access_key shared_credentials_file"),
        setting(
            "~/.aws/config",
            "AWS_ACCESS_KEY_ID AWS_CONFIG_FILE AWS_WEB_IDENTITY_TOKEN_FILE access_key \
             assume_role_with_web_identity shared_config_file",
        ),
        setting(
            "~/.aws/credentials",
            "AWS_ACCESS_KEY_ID AWS_SHARED_CREDENTIALS_FILE AWS_WEB_IDENTITY_TOKEN_FILE access_key \
             assume_role_with_web_identity shared_credentials_file",
        ),
    ]),
    family(&["azapi", "azuread", "azurerm"], "ARM_*", &[
        setting("ARM_CLIENT_ID", "client_id"),
        setting("ARM_SUBSCRIPTION_ID", "subscription_id"),
        setting("ARM_TENANT_ID", "tenant_id"),
        setting("~/.azure/azureProfile.json", "ARM_CLIENT_ID ARM_USE_MSI client_id use_msi"),
    ]),
    family(&["cloudflare"], "CLOUDFLARE_*", &[
        setting("CLOUDFLARE_API_KEY CLOUDFLARE_API_TOKEN", "api_key api_token"),
    ]),
    family(&["consul"], "CONSUL_*", &[
        setting("CONSUL_HTTP_ADDR", "address"),
        setting("CONSUL_HTTP_TOKEN", "token"),
    ]),
    family(&["databricks"], "DATABRICKS_*", &[
        setting("DATABRICKS_CONFIG_PROFILE DATABRICKS_HOST", "host profile"),
        setting("~/.databrickscfg", "DATABRICKS_CONFIG_FILE DATABRICKS_HOST config_file host"),
    ]),
    family(&["datadog"], "DD_*", &[setting("DD_API_KEY", "api_key")]),
    family(&["digitalocean"], "DIGITALOCEAN_*", &[
        setting("DIGITALOCEAN_ACCESS_TOKEN DIGITALOCEAN_TOKEN", "token"),
    ]),
    family(&["docker"], "DOCKER_*", &[setting("DOCKER_HOST", "host")]),
    family(&["flexibleengine", "openstack", "opentelekomcloud"], "OS_*", &[
        setting("OS_AUTH_URL OS_CLOUD", "auth_url cloud"),
        setting("OS_PROJECT_ID OS_PROJECT_NAME", "cloud tenant_id tenant_name"),
        setting("OS_REGION_NAME", "region"),
        setting("~/.config/openstack/clouds.yaml", "OS_AUTH_URL OS_CLIENT_CONFIG_FILE auth_url"),
    ]),
    family(&["flux", "helm", "kubectl", "kubernetes"], "KUBE*", &[
        setting(
            "KUBE_CONFIG_PATH KUBE_CONFIG_PATHS KUBE_HOST KUBE_TOKEN",
            "config_path host kubernetes",
        ),
        setting("KUBE_CTX", "config_context host kubernetes"),
    ]),
    family(&["github"], "GITHUB_*", &[
        setting("GITHUB_OWNER", "organization owner"),
        setting("GITHUB_TOKEN", "app_auth token"),
    ]),
    family(&["gitlab"], "GITLAB_*", &[
        setting("GITLAB_BASE_URL", "base_url"),
        setting("GITLAB_TOKEN", "token"),
    ]),
    family(&["google"], "GOOGLE_*", &[
        setting(
            "GOOGLE_APPLICATION_CREDENTIALS GOOGLE_CREDENTIALS GOOGLE_OAUTH_ACCESS_TOKEN",
            "access_token credentials",
        ),
        setting("CLOUDSDK_CORE_PROJECT GOOGLE_CLOUD_PROJECT GOOGLE_PROJECT", "project"),
        setting("GOOGLE_IMPERSONATE_SERVICE_ACCOUNT", "impersonate_service_account"),
        setting("GOOGLE_REGION", "region"),
        setting("GOOGLE_ZONE", "zone"),
        setting(
            "~/.config/gcloud/application_default_credentials.json",
            "GOOGLE_APPLICATION_CREDENTIALS GOOGLE_CREDENTIALS GOOGLE_OAUTH_ACCESS_TOKEN \
             access_token credentials",
        ),
    ]),
    family(&["hcloud"], "HCLOUD_*", &[setting("HCLOUD_TOKEN", "token")]),
    family(&["kubectl"], "KUBE*", &[
        setting("KUBECONFIG", "config_path host load_config_file"),
        setting("~/.kube/config", "KUBECONFIG KUBE_CONFIG_PATH config_path host load_config_file"),
    ]),
    family(&["kustomization"], "KUBE*", &[setting("KUBECONFIG_PATH", "kubeconfig_")]),
    family(&["nomad"], "NOMAD_*", &[
        setting("NOMAD_ADDR", "address"),
        setting("NOMAD_TOKEN", "secret_id"),
    ]),
    family(&["postgresql"], "PG*", &[
        setting("PGDATABASE", "database"),
        setting("PGHOST", "host"),
        setting("PGPORT", "port"),
        setting("PGUSER", "username"),
    ]),
    family(&["vault"], "VAULT_*", &[
        setting("VAULT_ADDR", "address"),
        setting("VAULT_NAMESPACE", "namespace"),
        setting("VAULT_TOKEN", "auth_login token"),
        setting("~/.vault-token", "VAULT_TOKEN auth_login token"),
    ]),
    family(&["vsphere"], "VSPHERE_*", &[
        setting("VSPHERE_SERVER", "vsphere_server"),
        setting("VSPHERE_USER", "user"),
    ]),
];

#[rustfmt::skip]
const TOOLS: &[Family] = &[
    family(&["aws"], "AWS_*", &[
        setting("AWS_ACCESS_KEY_ID AWS_WEB_IDENTITY_TOKEN_FILE", "profile"),
        setting("AWS_DEFAULT_REGION AWS_REGION", "region"),
        setting("AWS_ENDPOINT_URL", "endpoint-url"),
        setting("AWS_PROFILE", "AWS_ACCESS_KEY_ID profile"),
        setting("~/.aws/config", "AWS_ACCESS_KEY_ID AWS_CONFIG_FILE AWS_WEB_IDENTITY_TOKEN_FILE"),
        setting(
            "~/.aws/credentials",
            "AWS_ACCESS_KEY_ID AWS_SHARED_CREDENTIALS_FILE AWS_WEB_IDENTITY_TOKEN_FILE",
        ),
    ]),
    family(&["docker"], "DOCKER_*", &[setting("DOCKER_HOST", "context host")]),
    family(&["gcloud"], "GOOGLE_*", &[setting("CLOUDSDK_CORE_PROJECT", "project")]),
    family(&["helm", "kubectl"], "KUBE*", &[
        setting("KUBECONFIG", "kube-apiserver kubeconfig server"),
        // `get-credentials` and `update-kubeconfig` are the clouds' commands that write the file.
        setting(
            "~/.kube/config",
            "KUBECONFIG get-credentials kube-apiserver kubeconfig server update-kubeconfig",
        ),
    ]),
    family(&["openstack"], "OS_*", &[
        setting("OS_AUTH_URL OS_CLOUD OS_PROJECT_NAME OS_REGION_NAME", "os-"),
    ]),
    family(&["vault"], "VAULT_*", &[
        setting("VAULT_ADDR", "address"),
        setting("VAULT_NAMESPACE", "namespace"),
    ]),
];

/// Returns the settings that a command takes from its machine by running `tool`. `given` has the
/// variables that the command sets, and the names of its flags.
pub(super) fn tool_settings(
    environment: &Environment,
    tool: &str,
    given: &[String],
) -> Vec<CallerInput> {
    let Some(family) = TOOLS.iter().find(|it| it.programs.contains(&tool)) else {
        return Vec::new();
    };
    let blocks = [given.to_vec()];
    let settings = family.settings.iter();
    let settings = settings.filter(|it| it.is_read(environment, &blocks));
    let sources = settings.flat_map(|it| it.sources.split_whitespace());
    let sources = sources.filter(|source| !given.iter().any(|name| name == source));
    sources
        .flat_map(|source| family.inputs(environment, source))
        .collect()
}

/// Returns the settings that the providers of `config` read, because no argument replaces them.
pub(super) fn settings(environment: &Environment, config: &Config) -> Vec<CallerInput> {
    let mut inputs = Vec::new();
    for provider in config.provider_requirements().into_keys() {
        let is_member = |start: &&str| provider.type_name.starts_with(*start);
        let families = FAMILIES.iter();
        for family in families.filter(|it| it.programs.iter().any(is_member)) {
            let blocks = arguments_of_blocks(config, &provider);
            let settings = family.settings.iter();
            let settings = settings.filter(|it| it.is_read(environment, &blocks));
            for source in settings.flat_map(|it| it.sources.split_whitespace()) {
                for input in family.inputs(environment, source) {
                    if !inputs.contains(&input) {
                        inputs.push(input);
                    }
                }
            }
        }
    }
    inputs
}

/// Returns the names of the arguments in each configuration of `provider`.
fn arguments_of_blocks(config: &Config, provider: &ProviderAddress) -> Vec<Vec<String>> {
    let mut blocks = Vec::new();
    let mut has_default = false;
    for node in config.modules() {
        for block in node.module.providers.values() {
            if !block.is_empty() && node.module.provider_address(&block.local.name) == *provider {
                has_default |= block.local.alias.is_none();
                blocks.push(argument_names(&block.body));
            }
        }
    }
    if !has_default {
        blocks.push(Vec::new());
    }
    blocks
}

fn argument_names(body: &Body) -> Vec<String> {
    let content = body.content(|name| (name == "dynamic").then_some(1), &mut Vec::new());
    let attributes = content.attributes.iter().map(|it| &it.name);
    let blocks = content.blocks.iter();
    let blocks = blocks.map(|block| block.labels.first().unwrap_or(&block.kind));
    attributes.chain(blocks).map(ToString::to_string).collect()
}

impl Setting {
    fn is_read(&self, environment: &Environment, blocks: &[Vec<String>]) -> bool {
        let overrides = || self.overrides.split_whitespace();
        let is_override = |name: &String| overrides().any(|start| name.starts_with(start));
        let mut variables = overrides().filter(|name| name.starts_with(char::is_uppercase));
        !variables.any(|name| environment.setting(name).is_some())
            && blocks.iter().any(|names| !names.iter().any(is_override))
    }
}

impl Family {
    /// Returns the input for `source`, and for each file that the variable `source` names.
    fn inputs(&self, environment: &Environment, source: &str) -> Vec<CallerInput> {
        let input = |name: &str, kind: Kind| CallerInput {
            name: name.to_owned(),
            kind: kind.into(),
            provider_pattern: self.pattern.to_owned(),
            ..CallerInput::default()
        };
        if source.starts_with("~/") {
            return vec![input(source, Kind::DefaultPath)];
        }
        let mut inputs = vec![input(source, Kind::Variable)];
        let value = environment.setting(source).and_then(|it| it.to_str());
        for part in value.unwrap_or_default().split(':') {
            let path = Path::new(part);
            if part.starts_with("~/") || (path.is_absolute() && path.is_file()) {
                inputs.push(input(part, Kind::Path));
            }
        }
        inputs
    }
}
