//! Submissions of Terraform configurations.

mod interface;

pub use interface::{
    ConfigurationPlan, ConfigurationPlanner, ConfigurationRequest, InstanceAction, PlannedInstance,
    Purpose, RecordedDrift, StoredInstance, StoredStack,
};
