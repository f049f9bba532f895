//! Lets a whole template replace earlier holds, and permits the work that earlier changes left over.
//!
//! A hold that reports a discovery, such as a missing object, is not taken on trust. The object is
//! read again, and only the same finding lets the action go ahead.

use crate::command::{Consent, Sender};
use crate::context::ApplyContext;
use crate::id::{InstanceId, ResourceId, StackId, Text};
use crate::level::Feature;
use crate::permit::{GrantUpdate, is_protected, must_keep_missing};
use crate::row::{Hold, PendingStep, ReportedDrift};
use crate::state::State;

impl ApplyContext<'_> {
    /// Must precede `clear_failures`, which discards the holds that this method reads.
    pub(crate) fn renew_work(&mut self, id: StackId, consent: &Consent) {
        if !consent.covers_earlier_work() {
            return;
        }
        if consent.is_from_heat() {
            self.confirm_leftovers(id);
        }
        let stack = self.state.stack(id);
        let needs_scan = !stack.converged && !stack.row.permits.is_fully_permitted;
        let must_queue = stack.has_pending_changes();
        for instance in Vec::from_iter(waiting_instances(self.state, id, consent)) {
            self.recheck_missing(instance);
            self.renew_resource(self.state.instance(instance).row.resource);
        }
        self.edit_stack(id).permits.is_fully_permitted = true;
        let (mut after, mut budget) = (None, self.items_per_entry());
        if needs_scan && (must_queue || !self.renew_batch(id, &mut after, &mut budget)) {
            self.edit_stack(id).queue.push(PendingStep::Renew { after });
            self.state.queues.insert(id);
        }
    }

    /// Renews up to `budget` resources whose names follow `after`, and advances `after`. Returns
    /// `true` if no resources remain.
    pub(crate) fn renew_batch(
        &mut self,
        stack: StackId,
        after: &mut Option<Text>,
        budget: &mut usize,
    ) -> bool {
        let (batch, is_done) = self.next_resources(stack, after, budget);
        for id in batch {
            self.renew_resource(id);
        }
        is_done
    }

    /// Replaces the hold of a missing object whose own protection a whole template has just lifted.
    pub(crate) fn renew_unprotected(&mut self, id: ResourceId) {
        let resource = self.state.resource(id);
        if let Some(current) = resource.current
            && self.state.has(Feature::WholeTemplates)
            && self
                .state
                .stack(resource.row.stack)
                .row
                .permits
                .renews_failed
            && self.state.instance(current).row.is_repair_held()
            && !is_protected(self.state, id)
        {
            self.recheck_missing(current);
            self.renew_resource(id);
        }
    }

    fn renew_resource(&mut self, id: ResourceId) {
        self.update_grants(GrantUpdate::Resubmitted(id));
        if let Some(current) = self.state.resource(id).current {
            self.retry_held(current);
        }
    }

    /// Makes an update look for an object that was reported missing. If the update finds none
    /// either, the object is recreated.
    fn recheck_missing(&mut self, id: InstanceId) {
        if !is_reported_missing(self.state, id) {
            return;
        }
        self.release_hold(id);
        let is_kept = must_keep_missing(self.state, id);
        self.edit(id, |row| {
            row.drift = None;
            row.fingerprint = None;
            (row.consent.extras).edit(|extras| extras.is_missing = is_kept);
        });
        self.track_drift(id, false);
    }
}

/// Returns the held instances for which a whole template starts work, even if it is unchanged.
///
/// As in Heat, an update through the Heat API also replaces the objects that a check found missing,
/// whatever the stack's drift policy.
pub(super) fn waiting_instances<'s>(
    state: &'s State,
    id: StackId,
    consent: &Consent,
) -> impl Iterator<Item = InstanceId> + use<'s> {
    let stack = state.stack(id);
    let held = consent.covers_earlier_work().then_some(&stack.held);
    let drifted = (consent.sender() == Some(Sender::Heat)).then_some(&stack.drifted);
    let missing = (drifted.into_iter().flatten()).filter(|id| is_reported_missing(state, **id));
    held.into_iter().flatten().chain(missing).copied()
}

fn is_reported_missing(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    let is_held = row.consent.hold.as_deref() == Some(&Hold::Missing);
    // Looking for a protected object again would only block its dependents. If they are blocked
    // already, the same template may be lifting the protection.
    let is_spared = is_protected(state, row.resource) && state.resource(row.resource).settled;
    (is_held || row.drift == Some(ReportedDrift::Vanished))
        && row.is_present()
        && state.wanted(id)
        && !is_spared
}
