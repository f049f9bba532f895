//! The items in a stack's list of ready work.

use anneal_model::id::{InstanceId, ResourceId};

/// A unit of work for an engine. Variants sort in dispatch order: probe, then delete, then create
/// or update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Work {
    /// Probe an instance.
    Probe(InstanceId),
    /// Delete an instance.
    Delete(InstanceId),
    /// Create or update a resource.
    Apply(ResourceId),
}
