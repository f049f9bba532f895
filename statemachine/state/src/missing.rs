//! An index of the resources whose objects are known to be gone.
//!
//! Only views read this index, so that a listing needs no scan. The rules must not depend on it.

use crate::State;
use crate::phase::Phase;
use anneal_model::id::ResourceId;
use anneal_model::row::{Hold, ReportedDrift};

/// How a resource whose current object is gone is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MissingObject {
    /// The rules have no work for the resource, and so count it as settled.
    pub is_settled: bool,
    /// The loss is recorded as drift. A loss that an update finds is only recorded as a hold.
    pub is_drift: bool,
}

/// The number of a stack's missing objects, and how many have each flag of [`MissingObject`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MissingCounts {
    pub total: u64,
    pub settled: u64,
    pub drifted: u64,
}

impl State {
    /// Updates the index after a change of the resource's phase or current instance.
    pub fn index_missing(&mut self, id: ResourceId) {
        let resource = self.resource(id);
        let stack = resource.row.stack;
        let after = resource.current.and_then(|current| {
            let row = &self.instance(current).row;
            let is_drift = row.drift == Some(ReportedDrift::Vanished);
            let is_held = matches!(row.consent.hold.as_deref(), Some(Hold::Missing));
            (is_drift || is_held).then_some(MissingObject {
                is_settled: resource.phase == Some(Phase::Settled),
                is_drift,
            })
        });
        let before = match after {
            Some(after) => self.missing.insert(id, after),
            None => self.missing.remove(&id),
        };
        if let Some(before) = before {
            let counts = &mut self.stack_mut(stack).missing;
            counts.total -= 1;
            counts.settled -= u64::from(before.is_settled);
            counts.drifted -= u64::from(before.is_drift);
        }
        if let Some(after) = after {
            let counts = &mut self.stack_mut(stack).missing;
            counts.total += 1;
            counts.settled += u64::from(after.is_settled);
            counts.drifted += u64::from(after.is_drift);
        }
    }
}
