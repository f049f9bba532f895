//! Submissions of Terraform configurations.
//!
//! A [`ConfigurationPlanner`] plans the configuration against the stored stack (`stored`). The
//! result becomes a difference (`declare`), and a list of actions on instances (`actions`) with
//! their order (`blocks` and `order`). A stack with a working directory is planned on the host of
//! that directory (`host`).

mod actions;
mod blocks;
mod declare;
mod host;
mod interface;
mod order;
mod prepare;
mod stacks;
mod stored;

pub use host::PlanningHost;
pub(crate) use host::planning_host;
pub use interface::{
    BlockGraph, ConfigurationPlan, ConfigurationPlanner, ConfigurationRequest, InstanceAction,
    PlannedInstance, Purpose, RecordedDrift, StoredInstance, StoredStack,
};
pub(crate) use prepare::{ConfigurationSources, PreparedConfiguration};
pub use stacks::StoredStacks;
