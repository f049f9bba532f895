//! The inputs of a run.

use anneal_hcl_config::address::{InstanceAddress, Target};
use anneal_hcl_config::{Config, InputValues};
use anneal_hcl_functions::Host;

use crate::providers::Providers;

/// A configuration and the effects that its evaluation may use.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    pub config: &'a Config,
    pub providers: &'a dyn Providers,
    pub host: &'a dyn Host,
    /// The value of `terraform.workspace`.
    pub workspace: &'a str,
    /// The value of `path.cwd`: the working directory before `-chdir`.
    pub cwd: &'a str,
}

/// The options of a plan.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Values for the root module's variables.
    pub variables: InputValues,
    /// If not empty, restricts the plan to these objects and their dependencies.
    pub targets: Vec<Target>,
    /// Instances to replace even if they have no changes.
    pub replace: Vec<InstanceAddress>,
    /// Plans the deletion of every object.
    pub destroy: bool,
    /// Trusts the prior state instead of reading the actual state of each object.
    pub skip_refresh: bool,
}
