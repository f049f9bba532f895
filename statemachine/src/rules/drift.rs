//! Repairs or reports observed drift according to the drift policy.

use crate::command::{DriftObservation, DriftPolicy, ObserveItem, Policy};
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::InstanceId;
use crate::level::Feature;
use crate::message::Message;
use crate::permit::GrantUpdate;
use crate::row::{Hold, ObservedState, ReportedDrift, StackRow};
use crate::rules::repair_limit::{
    hold_for_directory, hold_of_unchosen_recreation, is_recreation_protected,
    is_recreation_unchosen,
};
use crate::rules::stalled_repair::is_repair_stalled;
use crate::state::State;

/// Returns an instance's drift policy: the resource's override, or otherwise the stack's default.
///
/// If the instance was excluded from the stack's last plan, drift is only reported. A repair would
/// update the instance with the latest values of its dependencies, and no user has reviewed that
/// change.
pub(crate) fn drift_policy(state: &State, id: InstanceId) -> DriftPolicy {
    let resource = state.resource(state.instance(id).row.resource);
    let plan = state.stack(resource.row.stack).row.consent.plan.as_ref();
    if plan.is_some_and(|plan| plan.skipped.binary_search(&id).is_ok()) {
        return DriftPolicy::Report;
    }
    let of_policy = |policy: &Policy| {
        policy
            .drift
            .or(policy.read_only.then_some(DriftPolicy::Report))
    };
    resource
        .policy()
        .and_then(of_policy)
        .unwrap_or(state.stack(resource.row.stack).row.options.drift)
}

/// Returns whether a user has chosen `heal` for the stack, so that its repairs may recreate stateful
/// objects.
pub(crate) fn stack_heals(state: &State, stack: &StackRow) -> bool {
    stack.options.drift == DriftPolicy::Heal
        && (stack.options.recreates_missing
            || !stack.semantics().repairs_by_default
            || !state.has(Feature::ChosenRecreation))
}

/// Returns whether a user has chosen `heal` for the instance's resource, or else for its stack.
pub(crate) fn is_heal_chosen(state: &State, id: InstanceId) -> bool {
    let resource = state.resource(state.instance(id).row.resource);
    match resource.policy().and_then(|policy| policy.drift) {
        _ if !state.has(Feature::ChosenRecreation) => true,
        Some(policy) => policy == DriftPolicy::Heal,
        None => stack_heals(state, &state.stack(resource.row.stack).row),
    }
}

impl ApplyContext<'_> {
    /// Applies the result of a drift check. Returns `false` if the observation contains no new
    /// information.
    pub(crate) fn apply_observation(&mut self, item: &ObserveItem) -> bool {
        let id = item.instance;
        let observation = &item.observation;
        if is_repair_stalled(self.state, id) {
            return self.observe_stalled(id, observation);
        }
        let (drift, message) = match observation {
            DriftObservation::InSync => return self.clear_drift(id),
            DriftObservation::NewAttributes => {
                self.edit_metadata(id, |row| {
                    (row.consent.extras).edit(|extras| extras.has_new_attributes = true);
                });
                self.clear_drift(id);
                return true;
            }
            DriftObservation::Vanished => (ReportedDrift::Vanished, Message::Vanished),
            DriftObservation::Changed { difference } => {
                (ReportedDrift::Changed, Message::external(difference))
            }
            DriftObservation::Unhealthy { message } => {
                (ReportedDrift::Unhealthy, Message::external(message))
            }
        };
        let marked = self.state.instance(id).row.drift;
        if marked.is_some_and(ReportedDrift::is_mark) && *observation != DriftObservation::Vanished
        {
            return false;
        }
        let report_only = drift_policy(self.state, id) == DriftPolicy::Report
            && self.state.wanted_unless_cascaded(id);
        let hold = if report_only {
            None
        } else {
            self.check_edited_file(item)
                .or_else(|| hold_for_directory(self.state, id, drift))
                .or_else(|| hold_of_unchosen_recreation(self.state, id, drift))
                .or_else(|| self.check_brakes(id, drift))
        };
        let is_unrepaired = report_only || hold.is_some();
        if is_unrepaired && self.state.instance(id).row.drift == Some(drift) {
            return false;
        }
        self.emit_instance(id, EventKind::Drifted, message);
        if is_unrepaired {
            self.edit_metadata(id, |row| {
                row.drift = Some(drift);
                if hold.is_some() {
                    row.consent
                        .extras
                        .edit(|extras| extras.hold = hold.map(Box::new));
                }
            });
            self.track_drift(id, true);
        } else {
            let owner = self.state.instance(id).row.resource;
            self.update_grants(GrantUpdate::RepairBegins(owner));
            self.repair_drift(id, drift);
        }
        true
    }

    /// Returns the hold of a repair that would deploy an edited file. Ends an earlier such hold if the
    /// edit has been undone.
    fn check_edited_file(&mut self, item: &ObserveItem) -> Option<Hold> {
        let id = item.instance;
        let path = item.edited_file.clone().filter(|_| self.state.wanted(id));
        let hold = self.state.instance(id).row.consent.hold.as_deref();
        if path.is_none() && matches!(hold, Some(Hold::EditedFile { .. })) {
            // The drift counts as new, so that the other limits are checked and can hold it.
            self.release_hold(id);
            self.edit_metadata(id, |row| row.drift = None);
        }
        path.map(|path| Hold::EditedFile { path })
    }

    /// Starts repairing drift. This only changes the instance's recorded state to reflect the
    /// drift. The convergence rules then see the difference and schedule the repair.
    pub(crate) fn repair_drift(&mut self, id: InstanceId, drift: ReportedDrift) {
        self.track_drift(id, false);
        self.release_hold(id);
        if self.state.wanted_unless_cascaded(id) {
            self.update_grants(GrantUpdate::Drifted(self.state.instance(id).row.resource));
        }
        match drift {
            ReportedDrift::Vanished => {
                self.emit_instance(id, EventKind::Gone, Message::Gone);
                self.recreate(id);
            }
            ReportedDrift::Changed => self.edit(id, |row| {
                row.drift = None;
                row.fingerprint = None;
            }),
            ReportedDrift::Unhealthy | ReportedDrift::Marked | ReportedDrift::Replaced => self
                .edit(id, |row| {
                    row.drift = None;
                    row.fingerprint = None;
                    row.observed = ObservedState::Present { healthy: false };
                }),
        }
    }

    /// Starts repairing previously reported drift if the policy now allows a repair. Returns `true`
    /// if the instance changed.
    pub(crate) fn repair_reported_drift(&mut self, id: InstanceId) -> bool {
        let row = &self.state.instance(id).row;
        let Some(drift) = row.drift.filter(|_| row.is_present()) else {
            return false;
        };
        match drift {
            // An object that is marked unhealthy is not replaced until the stack's next change.
            ReportedDrift::Marked => return false,
            ReportedDrift::Replaced => return self.replace_marked(id),
            _ => {}
        }
        let should_repair = drift_policy(self.state, id) == DriftPolicy::Heal
            && !row.is_repair_held()
            && !row.consent.is_missing;
        if should_repair
            && (is_recreation_protected(self.state, id, drift)
                || is_recreation_unchosen(self.state, id, drift))
        {
            self.set_hold(id, Hold::Missing);
            return false;
        }
        if should_repair {
            self.repair_drift(id, drift);
        }
        should_repair
    }

    fn clear_drift(&mut self, id: InstanceId) -> bool {
        let drift = self.state.instance(id).row.drift;
        if drift.is_none_or(ReportedDrift::is_mark) {
            return false;
        }
        self.edit_metadata(id, |row| {
            row.drift = None;
            row.consent.extras.edit(|extras| extras.is_missing = false);
        });
        if self.state.instance(id).row.is_repair_held() {
            self.release_hold(id);
        }
        self.track_drift(id, false);
        self.emit_instance(id, EventKind::Drifted, Message::DriftCleared);
        true
    }

    /// Updates the stack's indexes of drift. If `drifted` is set, the row must already be edited.
    pub(crate) fn track_drift(&mut self, id: InstanceId, drifted: bool) {
        let is_replaced = drifted && !self.state.instance(id).row.has_drifted();
        let stack = self.state.stack_of(id);
        let stack = self.state.stack_mut(stack);
        for (list, is_listed) in [
            (&mut stack.drifted, drifted),
            (&mut stack.pending_replacements, is_replaced),
        ] {
            if is_listed {
                list.insert(id);
            } else {
                list.remove(&id);
            }
        }
    }
}
