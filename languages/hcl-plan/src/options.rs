//! The inputs of a run.

use std::fmt;
use std::sync::Arc;

use anneal_hcl_config::address::{InstanceAddress, Target};
use anneal_hcl_config::{Config, InputValues};
use anneal_hcl_functions::Host;
use anneal_hcl_value::Value;
use anneal_hcl_value::schema::Schema;

use crate::interior::Omitted;
use crate::providers::{ProviderInstance, Providers};

/// A Terraform configuration and the environment needed to evaluate it: providers, file access, the
/// workspace and the working directory.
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
    /// Defers the blocks whose instances or providers are unknown until other changes are applied.
    /// See [`Plan::deferred`](crate::Plan::deferred).
    pub allow_deferral: bool,
    /// Lets the plan skip provider calls for objects whose stored state is known to be up to date.
    /// Such an object needs no call at all if its configuration is unchanged, and no refresh before
    /// its deletion is planned.
    pub applied: Option<Arc<dyn AppliedConfigs>>,
    /// Enables incremental planning. The plan skips these parts of module instances, and fills in
    /// [`Plan::interiors`](crate::Plan::interiors). Not valid with `targets`, `replace` or
    /// `destroy`.
    pub omitted: Option<Omitted>,
}

/// The configurations with which the stored objects were last applied.
pub trait AppliedConfigs: Send + Sync {
    /// Returns whether the object at `address` is current: the real object is known to match the
    /// prior state, and was applied with this provider configuration and the current provider
    /// version.
    fn is_current(
        &self,
        address: &InstanceAddress,
        provider: &ProviderInstance,
        provider_config: &Value,
    ) -> bool;

    /// Returns whether the instance's configuration is the same as at its last apply. Applies only
    /// to objects whose stored state is [up to date](Self::is_current).
    ///
    /// Implementations need not check for taints, forced replacements or changes of sensitivity.
    /// The planner handles those.
    fn is_unchanged(&self, instance: &ConfiguredInstance<'_>) -> bool;
}

impl fmt::Debug for dyn AppliedConfigs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AppliedConfigs")
    }
}

/// A managed instance that has a stored object, with its evaluated configuration.
#[derive(Clone, Copy, Debug)]
pub struct ConfiguredInstance<'a> {
    /// The address in the prior state.
    pub address: &'a InstanceAddress,
    pub schema: &'a Schema,
    /// The instance's evaluated arguments and nested blocks, before `ignore_changes` is applied.
    /// Contains no unknown values, and keeps marks such as sensitivity.
    pub config: &'a Value,
}
