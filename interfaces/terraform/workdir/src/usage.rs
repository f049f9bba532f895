//! Finds the providers and the blocks of a configuration that concern the client.

use std::collections::BTreeSet;

use anneal_tf_modules::Config;
use anneal_tf_modules::address::ProviderAddress;

/// The resource types that write files on the machine that runs the provider.
const FILE_TYPES: [&str; 3] = ["archive_file", "local_file", "local_sensitive_file"];

/// The providers and the local effects of a configuration.
#[derive(Clone, Debug)]
pub struct Usage {
    /// The source addresses of the providers.
    pub sources: BTreeSet<ProviderAddress>,
    /// Whether a plan or an apply writes files that a cluster returns.
    pub writes_files: bool,
    /// Whether a module has a `terraform_remote_state` block.
    pub reads_remote_state: bool,
    /// The addresses of the `check` blocks and of their data sources, each within its module.
    pub checks: Vec<String>,
}

impl Usage {
    pub(crate) fn of_config(config: &Config) -> Self {
        let resources = (config.modules()).flat_map(|node| node.module.resources.values());
        let types = BTreeSet::from_iter(resources.map(|it| &*it.address.type_name));
        let checks = (config.modules()).flat_map(|node| node.module.checks.values());
        Self {
            checks: checks
                .flat_map(|check| {
                    let data = check.data.iter().map(ToString::to_string);
                    data.chain([format!("check.{}", check.name)])
                })
                .collect(),
            sources: config.provider_requirements().into_keys().collect(),
            writes_files: FILE_TYPES.iter().any(|name| types.contains(name)),
            reads_remote_state: types.contains("terraform_remote_state"),
        }
    }
}
