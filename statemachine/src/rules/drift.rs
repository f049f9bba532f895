//! Drift that observation finds: healed, or only told. Knows nothing of how it was observed.

use crate::command::{Drift, Seen};
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::InstanceId;
use crate::message::Message;
use crate::row::{Observed, ReportedDrift};
use crate::state::State;

/// What is to be done about drift of an instance.
pub(crate) fn drift_policy(state: &State, id: InstanceId) -> Drift {
    let resource = state.resource(state.instance(id).row.resource);
    resource
        .policy()
        .and_then(|policy| policy.drift)
        .unwrap_or(state.stack(resource.row.stack).row.options.drift)
}

impl ApplyContext<'_> {
    /// Takes a difference in. False: it says nothing new.
    pub(crate) fn drifted(&mut self, id: InstanceId, seen: &Seen) -> bool {
        let (drift, message) = match seen {
            Seen::Same => return self.same_again(id),
            Seen::Vanished => (ReportedDrift::Vanished, Message::Vanished),
            Seen::Changed { difference } => (ReportedDrift::Changed, Message::external(difference)),
            Seen::Unhealthy { message } => (ReportedDrift::Unhealthy, Message::external(message)),
        };
        let marked = self.state.instance(id).row.drift;
        if marked.is_some_and(ReportedDrift::is_mark) && *seen != Seen::Vanished {
            return false;
        }
        let told = drift_policy(self.state, id) == Drift::Report && self.state.would_stay(id);
        if told && self.state.instance(id).row.drift == Some(drift) {
            return false;
        }
        self.emit_instance(id, EventKind::Drifted, message);
        if told {
            self.note(id, |row| row.drift = Some(drift));
            self.count_drift(id, true);
        } else {
            self.heal(id, drift);
        }
        true
    }

    /// Makes drift count.
    pub(crate) fn heal(&mut self, id: InstanceId, drift: ReportedDrift) {
        self.count_drift(id, false);
        match drift {
            ReportedDrift::Vanished => {
                self.emit_instance(id, EventKind::Gone, Message::Gone);
                self.forget(id);
            }
            ReportedDrift::Changed => self.edit(id, |row| {
                row.drift = None;
                row.fingerprint = None;
            }),
            ReportedDrift::Unhealthy | ReportedDrift::Marked | ReportedDrift::Replaced => self
                .edit(id, |row| {
                    row.drift = None;
                    row.fingerprint = None;
                    row.observed = Observed::Present { healthy: false };
                }),
        }
    }

    /// What was only told so far is healed if the policy has changed.
    pub(crate) fn heal_reported(&mut self, id: InstanceId) -> bool {
        let row = &self.state.instance(id).row;
        let Some(drift) = row.drift.filter(|_| row.is_present()) else {
            return false;
        };
        match drift {
            // The next change of the stack replaces it.
            ReportedDrift::Marked => return false,
            ReportedDrift::Replaced => return self.replace_marked(id),
            _ => {}
        }
        let due = drift_policy(self.state, id) == Drift::Heal;
        if due {
            self.heal(id, drift);
        }
        due
    }

    fn same_again(&mut self, id: InstanceId) -> bool {
        let drift = self.state.instance(id).row.drift;
        if drift.is_none_or(ReportedDrift::is_mark) {
            return false;
        }
        self.note(id, |row| row.drift = None);
        self.count_drift(id, false);
        self.emit_instance(id, EventKind::Drifted, Message::DriftCleared);
        true
    }

    pub(crate) fn count_drift(&mut self, id: InstanceId, drifted: bool) {
        let owner = self.state.instance(id).row.resource;
        let stack = self.state.resource(owner).row.stack;
        let list = &mut self.state.stack_mut(stack).drifted;
        match drifted {
            true => list.insert(id),
            false => list.remove(&id),
        };
    }
}
