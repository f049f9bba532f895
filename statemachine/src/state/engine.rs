//! The in-memory state of an engine and its assignments.

use crate::id::{EngineRef, InstanceId};
use crate::row::{EngineRow, LeaseState};
use std::collections::BTreeSet;

#[derive(Clone, Debug)]
pub(crate) struct Engine {
    pub(crate) row: EngineRow,
    /// Instances with an action running on this incarnation of the engine.
    pub(crate) assigned: BTreeSet<InstanceId>,
}

impl Engine {
    pub(crate) fn new(row: EngineRow) -> Engine {
        Engine {
            row,
            assigned: BTreeSet::new(),
        }
    }

    pub(crate) fn is(&self, engine: EngineRef) -> bool {
        self.row.incarnation == engine.incarnation
    }

    pub(crate) fn expired(&self) -> bool {
        self.row.lease == LeaseState::Expired
    }

    pub(crate) fn offers(&self, type_name: &str) -> bool {
        self.row.offers(type_name)
    }
}
