//! Submissions of Terraform configurations.
//!
//! A [`ConfigurationPlanner`] plans the configuration against the stored stack (`stored`). The
//! result becomes a difference (`declare`), and a list of actions on instances (`actions`) with
//! their order (`blocks` and `order`). A stack with a working directory is planned on the host of
//! that directory (`host`). Plans of large stacks omit unchanged modules (`incremental` and `cache`).

mod actions;
mod blocks;
mod cache;
mod declare;
mod host;
mod incremental;
mod interface;
mod order;
mod prepare;
mod stacks;
mod stored;

pub(crate) use cache::ModuleCache;
pub use host::PlanningHost;
pub(crate) use host::planning_host;
pub use interface::{
    Attempt, BlockGraph, ConfigurationPlan, ConfigurationPlanner, ConfigurationRequest,
    Incremental, IncrementalPlans, InstanceAction, PlannedInstance, Purpose, RecordedDrift, Retry,
    StoredInstance, StoredStack, UnchangedModule, split_name,
};
pub(crate) use prepare::{ConfigurationSources, PreparedConfiguration};
pub use stacks::StoredStacks;
