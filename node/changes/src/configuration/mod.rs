//! Submissions of Terraform configurations.
//!
//! The `stored` module loads the stack, and a [`ConfigurationPlanner`] plans the configuration
//! against that stack. `declare` converts the plan to definition changes, and `actions` converts
//! the plan to actions on instances. `blocks` and `order` determine the order of those actions.
//! `retained` and `running` deal with the unfinished work of earlier applies. `edits` prepares the
//! plans that change only the state. `records` adds the objects of a state file. `overwrite` lets
//! them replace stored objects, and `ownership` looks for their other owners. `permits`
//! builds what the log stores.
//!
//! `host` chooses where to plan: a stack with a working directory is planned on its home.
//! `directory` gives access to that directory's stored files. `incremental` and `omitted` let plans of large stacks skip unchanged blocks.
//! `reuse` lets an apply commit the change that its preview prepared. `run` decides about
//! the credentials that a run passes, and `issued` about whom the cluster's tokens name.
//! `source` stores the source of a stack that reads others, and `last_apply` what an apply was
//! planned from.

mod actions;
mod blocks;
mod declare;
mod directory;
mod edits;
mod host;
mod identity;
mod incremental;
mod issued;
pub mod last_apply;
mod late_settings;
mod lost_creates;
mod omitted;
mod order;
mod overwrite;
mod ownership;
mod permits;
mod prepare;
pub mod publication;
mod records;
mod refresh;
mod retained;
mod reuse;
mod run;
mod running;
pub mod source;
mod stacks;
mod state_version;
mod stored;
mod type_change;

pub use anneal_planner::{
    Attempt, BlockGraph, Bundle, CLUSTER, ConfigurationPlan, ConfigurationPlanner,
    ConfigurationRequest, DATA_SOURCES, DirectoryStore, ENVIRONMENT_DIGESTS, FileId,
    HOME_PLACEMENT, Incremental, IncrementalPlans, InstanceAction, InterruptedCalls, ModuleRecords,
    ObjectRecord, OmittedParts, PartShape, PlannedEdit, PlannedHome, PlannedInstance, Purpose,
    RecordedDrift, RefreshedInstance, Retry, RulesError, RunPhase, RunRecord, StateVersion,
    StorableSource, StoredInstance, StoredPart, StoredStack, StoredStacks, TokenChoice, unkeyed,
};
pub use host::{PlanningHost, Tie};
pub(crate) use host::{awaited_home, planning_host, spread};
pub(crate) use ownership::resolved::{Ownership, ResolvedObject};
pub(crate) use prepare::{ConfigurationChange, ConfigurationSources};
pub use run::check_may_pass_credentials;
pub(crate) use run::run_id;
pub use stacks::ReplicaStacks;
pub(crate) use stacks::lost_call_key;
pub use state_version::state_serial;
pub use stored::current_object;
