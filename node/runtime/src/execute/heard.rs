//! What a running call says of itself: the id of what it makes, that it only waits, and remarks for people.

use std::sync::{Arc, Mutex};

use anneal_provider::Progress;
use anneal_statemachine::command::ActionResult;
use anneal_statemachine::id::Text;
use anneal_statemachine::view::AssignmentView;

use super::id_scope::Scopes;
use super::order::Order;
use super::walk::{lock, send};
use crate::lease::Engine;

/// Whether a call only waits, as its engine counts it.
pub(super) struct Waits {
    engine: Arc<Engine>,
    /// None: the call is over.
    waits: Mutex<Option<bool>>,
}

impl Waits {
    pub(super) fn new(engine: Arc<Engine>) -> Self {
        Self {
            engine,
            waits: Mutex::new(Some(false)),
        }
    }

    fn set(&self, waits: bool) {
        if let Some(before) = &mut *lock(&self.waits)
            && *before != waits
        {
            *before = waits;
            self.engine.call_waits(waits);
        }
    }

    /// Whoever still holds this of the call changes nothing any more.
    pub(super) fn end(&self) {
        if lock(&self.waits).take() == Some(true) {
            self.engine.call_waits(false);
        }
    }
}

/// Takes what a call says of itself. A physical id is told as soon as it is known, so that the instance is found should this
/// engine be lost, and kept for the case that the call ends without a verdict.
pub(super) struct Heard {
    engine: Arc<Engine>,
    assignment: AssignmentView,
    known: Mutex<Option<String>>,
    remarks: Mutex<Vec<String>>,
    waits: Arc<Waits>,
    scopes: Scopes,
}

impl Heard {
    pub(super) fn new(
        engine: Arc<Engine>,
        assignment: AssignmentView,
        waits: Arc<Waits>,
        scopes: Scopes,
    ) -> Self {
        Self {
            engine,
            assignment,
            known: Mutex::default(),
            remarks: Mutex::default(),
            waits,
            scopes,
        }
    }

    pub(super) fn take(&self) -> Option<String> {
        lock(&self.known).take()
    }

    /// What people are to be told, without the secrets of the order.
    pub(super) fn remarks(&self, order: &Order) -> Option<Text> {
        let remarks = lock(&self.remarks).join("; ");
        (!remarks.is_empty()).then(|| order.without_secrets(remarks).into())
    }
}

impl Progress for Heard {
    fn physical_id(&self, physical_id: &str) {
        let before = lock(&self.known).replace(physical_id.to_owned());
        if before.as_deref() != Some(physical_id) {
            let physical_id = physical_id.into();
            let result = ActionResult::LatePhysicalId { physical_id };
            let scope = self.scopes.for_report(&result);
            send(&self.engine, &self.assignment, result, scope);
        }
    }

    fn waiting(&self, waiting: bool) {
        self.waits.set(waiting);
    }

    fn remark(&self, remark: &str) {
        lock(&self.remarks).push(remark.to_owned());
    }
}
