//! The entries of the lists of ready work that each stack maintains.

use crate::id::{InstanceId, ResourceId};

/// A piece of work. Looks sort before deletes before makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Work {
    /// Look at an instance.
    Look(InstanceId),
    /// Delete an instance.
    Delete(InstanceId),
    /// Create or update a resource.
    Make(ResourceId),
}
