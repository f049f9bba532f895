//! The in-memory state of an engine and its assignments.

use anneal_model::id::{EngineRef, InstanceId};
use anneal_model::row::{EngineRow, LeaseState};
use std::collections::BTreeSet;

#[derive(Clone, Debug)]
pub struct Engine {
    pub row: EngineRow,
    /// Instances with an action running on this incarnation of the engine.
    pub assigned: BTreeSet<InstanceId>,
}

impl Engine {
    pub fn new(row: EngineRow) -> Engine {
        Engine {
            row,
            assigned: BTreeSet::new(),
        }
    }

    pub fn is(&self, engine: EngineRef) -> bool {
        self.row.incarnation == engine.incarnation
    }

    pub fn expired(&self) -> bool {
        self.row.lease == LeaseState::Expired
    }

    pub fn offers(&self, type_name: &str) -> bool {
        self.row.offers(type_name)
    }
}
