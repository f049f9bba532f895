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
    /// Defers the blocks whose instances or providers are unknown until other changes are applied.
    /// See [`Plan::deferred`](crate::Plan::deferred).
    pub allow_deferral: bool,
    /// Reports which stored objects are known to be up to date. If such an object's configuration
    /// is unchanged, the plan makes no provider call. Its deletion is planned without a refresh.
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

    /// Returns whether a [current](Self::is_current) object was applied with this configuration.
    ///
    /// The planner itself accounts for taints, forced replacements and changes of sensitivity.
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
    /// The wholly known body with its marks, before `ignore_changes`.
    pub config: &'a Value,
}
