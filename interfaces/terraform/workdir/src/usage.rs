//! Finds the parts of a configuration that depend on the machine that runs them.

use std::collections::BTreeSet;

use anneal_tf_modules::Config;
use anneal_tf_modules::address::ProviderAddress;
use anneal_tf_syntax::Body;

use crate::environment::Environment;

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
    "KUBE_TOKEN",
    "NOMAD_ADDR",
    "OS_AUTH_URL",
    "OS_CLOUD",
    "OS_PROJECT_ID",
    "OS_PROJECT_NAME",
    "OS_REGION_NAME",
    "PGDATABASE",
    "PGHOST",
    "PGPORT",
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

/// The resource types that write files on the machine that runs the provider.
const FILE_TYPES: [&str; 3] = ["archive_file", "local_file", "local_sensitive_file"];

/// Variables that describe the machine, and that a command therefore should take from the member.
const HOST_VARIABLES: [&str; 13] = [
    "CI", "HOME", "HOSTNAME", "LANG", "LC_ALL", "LOGNAME", "OLDPWD", "PATH", "PWD", "SHELL",
    "TERM", "TMPDIR", "USER",
];

/// The starts of further variables that describe the machine, the login session or the CI runner.
const HOST_PREFIXES: [&str; 7] = [
    "ANNEAL_GIT_",
    "GITHUB_ACTIONS",
    "GITHUB_OUTPUT",
    "GITHUB_STEP_",
    "RUNNER_",
    "SSH_A",
    "XDG_",
];

/// The providers and the local effects of a configuration.
#[derive(Clone, Debug)]
pub struct Usage {
    /// The names of the providers, such as `aws`.
    pub providers: Vec<String>,
    /// The source addresses of the providers.
    pub sources: BTreeSet<ProviderAddress>,
    /// Whether a plan or an apply writes files that a cluster returns.
    pub writes_files: bool,
    /// Whether a module has a `terraform_remote_state` block.
    pub reads_remote_state: bool,
    /// The environment variables that commands and their scripts read, but do not set.
    pub shell_variables: BTreeSet<String>,
    /// The addresses of the `check` blocks and of their data sources, each within its module.
    pub checks: Vec<String>,
}

impl Usage {
    /// `root` is the environment in the root module's directory.
    pub(crate) fn of_config(root: &Environment, config: &Config) -> Self {
        let sources = BTreeSet::from_iter(config.provider_requirements().into_keys());
        let resources = (config.modules()).flat_map(|node| node.module.resources.values());
        let types = BTreeSet::from_iter(resources.map(|it| &*it.address.type_name));
        let commands = commands(root, config).into_iter();
        let checks = (config.modules()).flat_map(|node| node.module.checks.values());
        Self {
            checks: checks
                .flat_map(|check| {
                    let data = check.data.iter().map(ToString::to_string);
                    data.chain([format!("check.{}", check.name)])
                })
                .collect(),
            shell_variables: commands
                .flat_map(|command| inherited_variables(&command.text, &command.environment))
                .collect(),
            providers: sources.iter().map(|it| it.type_name.to_string()).collect(),
            sources,
            writes_files: FILE_TYPES.iter().any(|name| types.contains(name)),
            reads_remote_state: types.contains("terraform_remote_state"),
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

/// A `local-exec` command or an `external` program.
struct Command {
    /// The source text of the command line, followed by its [`scripts`].
    text: String,
    /// The source text of `environment`.
    environment: String,
}

fn commands(root: &Environment, config: &Config) -> Vec<Command> {
    let mut commands = Vec::new();
    for node in config.modules() {
        for block in node.module.resources.values() {
            let provisioners = (block.provisioners.iter())
                .map(|provisioner| source_texts(&provisioner.body, "command"));
            let program = (&*block.address.type_name == "external")
                .then(|| source_texts(&block.body, "program"));
            for [line, environment] in provisioners.chain(program) {
                commands.push(Command {
                    text: format!("{line}\n{}", scripts(root, &line, &node.directory)),
                    environment,
                });
            }
        }
    }
    commands
}

/// Returns the text of the shell scripts that `command` names, with `${NAME}` escaped as in HCL.
fn scripts(root: &Environment, command: &str, module: &str) -> String {
    let command = command
        .replace("${path.module}", module)
        .replace("${path.root}", ".");
    let words = command.split(|c: char| c.is_whitespace() || "\"';&|()".contains(c));
    let names = words.filter(|word| word.ends_with(".sh"));
    let paths = names
        .map(|name| root.path(name))
        .filter(|path| path.is_file());
    let texts = paths.filter_map(|path| std::fs::read_to_string(path).ok());
    let text = Vec::from_iter(texts).join("\n");
    let code = text
        .lines()
        .filter(|line| !line.trim_start().starts_with('#'));
    Vec::from_iter(code).join("\n").replace("${", "$${")
}

/// Returns the source text of the argument `command`, and of `environment`.
fn source_texts(body: &Body, command: &str) -> [String; 2] {
    let content = body.content(|_| None, &mut Vec::new());
    [command, "environment"].map(|name| {
        let expr = content.expr(name);
        expr.map_or_else(String::new, |expr| expr.span().text().to_owned())
    })
}

fn is_separator(c: char) -> bool {
    !c.is_ascii_alphanumeric() && c != '_'
}

/// Finds `$NAME` and `$${NAME}` in the source text of a provisioner's `command`.
fn inherited_variables(command: &str, environment: &str) -> Vec<String> {
    let command = command.replace("$${", "$");
    let names = command
        .split('$')
        .skip(1)
        .filter_map(|rest| rest.split(is_separator).next());
    let inherited = names.filter(|name| {
        name.starts_with(char::is_alphabetic)
            && !HOST_VARIABLES.contains(name)
            && !HOST_PREFIXES.iter().any(|start| name.starts_with(*start))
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
                reads_remote_state: false,
                providers: vec![provider.to_owned()],
                sources: BTreeSet::new(),
                writes_files: false,
                shell_variables: BTreeSet::new(),
                checks: Vec::new(),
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
