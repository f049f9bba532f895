//! Finds the parts of a configuration that depend on the machine that runs them.

use std::collections::BTreeSet;

use anneal_hcl_config::Config;
use anneal_hcl_config::address::ResourceMode;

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

/// For the start of each variable's name, the starts of the names of the providers that read it.
const READERS: &[(&str, &[&str])] = &[
    ("ALICLOUD_", &["alicloud"]),
    ("ARM_", &["azure", "azapi"]),
    ("AWS_", &["aws"]),
    ("CLOUDFLARE_", &["cloudflare"]),
    ("CLOUDSDK_", &["google"]),
    ("CONSUL_", &["consul"]),
    ("DIGITALOCEAN_", &["digitalocean"]),
    ("DOCKER_", &["docker"]),
    ("GITHUB_", &["github"]),
    ("GOOGLE_", &["google"]),
    ("HCLOUD_", &["hcloud"]),
    ("KUBE", &["kube", "helm", "flux", "kustomization"]),
    ("NOMAD_", &["nomad"]),
    ("OS_", &["openstack", "opentelekomcloud", "flexibleengine"]),
    ("PG", &["postgresql"]),
    ("VAULT_", &["vault"]),
    ("VSPHERE_", &["vsphere"]),
];

/// The managed resource types whose objects are files of the machine that runs the provider.
const FILE_TYPES: [&str; 3] = ["archive_file", "local_file", "local_sensitive_file"];

/// Variables that describe the machine, and that a command therefore should take from the member.
const HOST_VARIABLES: [&str; 7] = ["HOME", "HOSTNAME", "PATH", "PWD", "SHELL", "TMPDIR", "USER"];

/// The providers and the local effects of a configuration.
#[derive(Clone, Debug)]
pub struct Usage {
    /// The names of the providers, such as `aws`.
    pub providers: Vec<String>,
    /// Whether an apply writes local files, or runs a `local-exec` provisioner.
    pub has_local_effects: bool,
    /// The environment variables that `local-exec` commands read, but do not set.
    pub shell_variables: BTreeSet<String>,
}

impl Usage {
    pub(crate) fn of_config(config: &Config) -> Self {
        let providers = config.provider_requirements().into_keys();
        let mut resources = (config.modules()).flat_map(|node| node.module.resources.values());
        let blocks = config
            .modules()
            .flat_map(|node| node.module.resources.values());
        let provisioners = blocks.flat_map(|block| &block.provisioners);
        let shell_variables = provisioners.flat_map(|provisioner| {
            let content = provisioner.body.content(|_| None, &mut Vec::new());
            let text = |name: &str| {
                let attribute = content.attribute(name);
                attribute.map_or_else(String::new, |attribute| {
                    attribute.expr.span().text().to_owned()
                })
            };
            inherited_variables(&text("command"), &text("environment"))
        });
        Self {
            shell_variables: shell_variables.collect(),
            providers: providers.map(|name| name.type_name.to_string()).collect(),
            has_local_effects: resources.any(|resource| {
                let (address, mut provisioners) = (&resource.address, resource.provisioners.iter());
                (address.mode == ResourceMode::Managed && FILE_TYPES.contains(&&*address.type_name))
                    || provisioners.any(|provisioner| &*provisioner.type_name == "local-exec")
            }),
        }
    }

    /// Returns the environment variables with which the providers select an account, a region or a
    /// server.
    pub fn provider_variables(&self) -> Vec<&'static str> {
        let is_used = |start: &&str| self.providers.iter().any(|name| name.starts_with(*start));
        let used = (READERS.iter()).filter(|(_, providers)| providers.iter().any(is_used));
        let variables = used.flat_map(|(start, _)| {
            (PROVIDER_VARIABLES.iter()).filter(move |name| name.starts_with(*start))
        });
        variables.copied().collect()
    }
}

/// Finds `$NAME` and `$${NAME}` in the source text of a provisioner's `command`.
fn inherited_variables(command: &str, environment: &str) -> Vec<String> {
    let command = command.replace("$${", "$");
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && c != '_';
    let names = command
        .split('$')
        .skip(1)
        .filter_map(|rest| rest.split(is_separator).next());
    let inherited = names.filter(|name| {
        name.starts_with(char::is_alphabetic)
            && !HOST_VARIABLES.contains(name)
            && !environment.split(is_separator).any(|word| word == *name)
    });
    inherited.map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_inherits_the_variables_that_its_block_does_not_set() {
        let found = inherited_variables("rm $HOME/$A/$${B}/${var.c} $D $1", "{ D = 1 }");
        assert_eq!(found, ["A", "B"]);
    }

    #[test]
    fn each_variable_belongs_to_its_providers() {
        let variables = |provider: &str| {
            let usage = Usage {
                providers: vec![provider.to_owned()],
                has_local_effects: false,
                shell_variables: BTreeSet::new(),
            };
            usage.provider_variables()
        };
        assert!(variables("awscc").contains(&"AWS_PROFILE"));
        assert!(!variables("aws").contains(&"KUBECONFIG") && variables("local").is_empty());
        for name in PROVIDER_VARIABLES {
            let has_reader = READERS.iter().any(|(start, _)| name.starts_with(start));
            assert!(has_reader, "{name}");
        }
    }
}
