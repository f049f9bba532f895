//! The inputs of a run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use anneal_tf_functions::Host;
use anneal_tf_modules::address::{InstanceAddress, Target};
use anneal_tf_modules::{Config, IgnoreChanges, InputValues};
use anneal_tf_value::Value;
use anneal_tf_value::schema::Schema;

use crate::interior::Omitted;
use crate::providers::{ProviderInstance, Providers};
use crate::state::StateObject;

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
    /// Leaves these objects and their dependents out of the plan. A destroy plan leaves out their
    /// dependencies instead. Cannot be combined with `targets`.
    pub excludes: Vec<Target>,
    /// Only reads the objects and evaluates the outputs. The plan has drift, but no changes.
    pub refresh_only: bool,
    /// Evaluates only the `check` blocks and their dependencies. Requires `refresh_only`. Of the
    /// plan, only [`PlannedChanges::checks`](crate::PlannedChanges::checks) is complete.
    pub only_checks: bool,
    /// Evaluates only the [placeholders](anneal_tf_modules::Resource::is_placeholder) and their
    /// dependencies. Of the plan, only the changes of the placeholders are complete.
    pub only_imports: bool,
    /// Instances to replace even if they have no changes.
    pub replace: Vec<InstanceAddress>,
    /// The addresses in the prior state whose objects are tainted only because their create was
    /// lost. An `import` block keeps such an object.
    pub lost_creates: BTreeSet<InstanceAddress>,
    /// Plans the deletion of every object.
    pub destroy: bool,
    /// Trusts the prior state instead of reading the actual state of each object.
    pub skip_refresh: bool,
    /// Defers the blocks whose instances or providers are unknown until other changes are applied.
    /// See [`PlannedChanges::deferred`](crate::PlannedChanges::deferred).
    pub allow_deferral: bool,
    /// An optional lookup that tells the planner which stored objects are up to date. Such an
    /// object is refreshed only if the plan updates or replaces the object.
    pub applied: Option<Arc<dyn AppliedConfigs>>,
    /// If set, enables incremental planning, and lists the parts that the caller expects
    /// to be unchanged. The plan skips the [interiors](crate::Interior) of those parts, and
    /// fills in [`PlannedChanges::interiors`](crate::PlannedChanges::interiors). Cannot be
    /// combined with `targets` or `destroy`. With `replace`, the list must be empty.
    pub omitted: Option<Arc<Omitted>>,
    /// The provider configurations with which stored objects were last applied. The plan uses these
    /// only to delete or forget an object whose provider instance is no longer declared.
    pub stored_providers: BTreeMap<ProviderInstance, Value>,
    /// The replaced objects that await deletion, by an id of the caller's choice. See
    /// [`PlannedChanges::deposed_reads`](crate::PlannedChanges::deposed_reads).
    pub deposed: BTreeMap<u64, (InstanceAddress, StateObject)>,
}

impl Options {
    /// Returns whether `targets` or `excludes` limit the plan.
    pub(crate) fn is_limited(&self) -> bool {
        !(self.targets.is_empty() && self.excludes.is_empty())
    }
}

/// Tells the planner which objects and configurations are unchanged since their last apply, so that
/// the planner can skip provider calls for them.
pub trait AppliedConfigs: Send + Sync {
    /// Returns whether the stored state of the object at `address` is up to date, so that the
    /// planner can skip refreshing the object.
    ///
    /// The real object must be known to match the stored state. The object must also have been
    /// applied with `provider_config` and the current provider version.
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

    /// Returns whether the provider must plan the [unchanged](Self::is_unchanged) object at
    /// `address`. A provider's plan can depend on more than the arguments, such as a file that an
    /// argument names.
    fn needs_plan(&self, address: &InstanceAddress) -> bool;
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
    pub ignore_changes: &'a IgnoreChanges,
}
