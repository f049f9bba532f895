//! The plan that a cluster returns for a template.

use anneal_client::{StackName, v1};

/// A plan, as returned by the cluster.
#[derive(Debug)]
pub struct ComputedPlan {
    pub stack: StackName,
    /// A note for the user that the stack name was derived from the template's path. `None` if the
    /// name was not derived.
    pub name_origin: Option<String>,
    pub summary: v1::PreviewSummary,
    pub resources: Vec<v1::PreviewResource>,
}

impl ComputedPlan {
    pub fn has_changes(&self) -> bool {
        self.summary.has_changes
    }
}
