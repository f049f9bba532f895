//! Waiting for signals. An action may be over for its engine, and come to its end only when the outside says so: then nobody works
//! on it, and it is updated when a signal has come or its time is over. Knows nothing of what signals say.

use crate::command::{ErrorClass, StackAction, Waits};
use crate::context::ApplyContext;
use crate::digest::Digest;
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, Subject};
use crate::level::Feature;
use crate::message::Message;
use crate::outcome::WaitReason;
use crate::row::{Action, AssignmentRow, AwaitsRow};
use crate::rules::Standing;
use crate::rules::failure::Count;
use crate::rules::settle::desired_fingerprint;
use crate::state::State;

fn awaits(state: &State, id: ResourceId) -> Option<&AwaitsRow> {
    let current = state.resource(id).current?;
    state.instance(current).row.awaits.as_deref()
}

/// A signal has come that was not looked at yet.
pub(crate) fn is_signalled(state: &State, id: ResourceId) -> bool {
    awaits(state, id).is_some_and(|awaits| {
        let last = |source: &InstanceId| state.signals.get(source).map_or(0, |it| it.last);
        awaits
            .sources
            .iter()
            .any(|source| last(source) > awaits.known)
    })
}

/// Where the making of a resource stands that goes on with a signal. `None`: it may go on now.
pub(crate) fn signal_standing(state: &State, id: ResourceId) -> Option<Standing> {
    let awaits = awaits(state, id)?;
    if is_signalled(state, id) || desired_fingerprint(state, id) != Some(awaits.fingerprint) {
        return None;
    }
    let until_ms = awaits.until_ms;
    let reason = WaitReason::Signal { until_ms };
    Some(Standing::Later(
        Action::Update,
        until_ms.unwrap_or(u64::MAX),
        reason,
    ))
}

impl ApplyContext<'_> {
    /// Those that wait for signals to this instance have one to look at.
    pub(crate) fn wake_waiting(&mut self, source: InstanceId) {
        let all = (source, InstanceId(0))..=(source, InstanceId(u64::MAX));
        let waiting = self.state.awaiting.range(all).map(|(_, waiting)| *waiting);
        let waiting = waiting.filter_map(|id| self.state.instances.get(&id));
        let owners: Vec<ResourceId> = waiting.map(|waiting| waiting.row.resource).collect();
        owners.into_iter().for_each(|id| self.enqueue(id));
    }

    /// What was done is there, and ends with a signal. As long as the same is wanted, its time goes on.
    pub(crate) fn await_signal(
        &mut self,
        id: InstanceId,
        assignment: &AssignmentRow,
        fingerprint: Digest,
        waits: &Waits,
    ) {
        let before = self.state.instance(id).row.awaits.as_deref().cloned();
        let goes_on = before
            .as_ref()
            .filter(|before| before.fingerprint == fingerprint);
        let now_ms = self.stamp.state_ms;
        let until_ms = match goes_on {
            Some(before) => before.until_ms,
            None => waits.longest_ms.map(|ms| now_ms.saturating_add(ms)),
        };
        if goes_on.is_none() {
            self.emit_instance(id, EventKind::AwaitsSignal, Message::SignalExpected);
            if self.state.has(Feature::EventsTellBeginnings) {
                let action = match assignment.action {
                    Action::Create => StackAction::Create,
                    _ => StackAction::Update,
                };
                self.tell_action(Some((action, None)));
            }
        }
        let is_over = goes_on.is_some() && until_ms.is_some_and(|end| assignment.since_ms >= end);
        let awaits = AwaitsRow {
            fingerprint,
            sources: self.sources_of(id, assignment.definition),
            // Who had not waited before was shown none.
            known: before.as_ref().map_or(0, |_| assignment.token.0),
            until_ms,
            action: before.map_or(assignment.action, |before| before.action),
        };
        self.set_awaits(id, Some(awaits));
        self.clear_trouble(Subject::Instance(id));
        let owner = Subject::Resource(self.state.instance(id).row.resource);
        if is_over {
            let message = Message::SignalOverdue;
            self.count_failure(owner, Count::new(ErrorClass::Transient, message));
        } else {
            self.clear_trouble(owner);
        }
    }

    /// Its own signals, and those to what its definition refers to by id.
    fn sources_of(&self, id: InstanceId, definition: Digest) -> Box<[InstanceId]> {
        let resource = self.state.resource(self.state.instance(id).row.resource);
        let names = &self.state.stack(resource.row.stack).names;
        let references = &self.state.catalogue.definition(definition).references;
        let by_id = references.iter().filter(|it| it.attribute.is_none());
        let others = by_id.filter_map(|it| {
            let other = names.get(&it.resource)?;
            self.state.resource(*other).current
        });
        let mut sources: Vec<InstanceId> = others.chain([id]).collect();
        sources.sort();
        sources.dedup();
        sources.into()
    }

    /// It waits for no signal any more. What it was doing when it began to; `None`: it did not wait.
    pub(crate) fn end_waiting(&mut self, id: InstanceId) -> Option<Action> {
        let awaits = self.state.instance(id).row.awaits.as_deref()?;
        let action = awaits.action;
        self.set_awaits(id, None);
        Some(action)
    }

    /// A person asks for another attempt: what has failed waits anew, and for as long as at first.
    pub(crate) fn wait_anew(&mut self, id: ResourceId) {
        if let Some(current) = self.state.resource(id).current {
            self.end_waiting(current);
        }
    }

    /// An attempt has looked at the signals that had come before it.
    pub(crate) fn signals_are_known(&mut self, id: InstanceId, assignment: &AssignmentRow) {
        if let Some(awaits) = self.state.instance(id).row.awaits.as_deref() {
            let known = assignment.token.0;
            let awaits = AwaitsRow {
                known,
                ..awaits.clone()
            };
            self.set_awaits(id, Some(awaits));
        }
    }

    fn set_awaits(&mut self, id: InstanceId, awaits: Option<AwaitsRow>) {
        let sources = |awaits: Option<&AwaitsRow>| -> Vec<InstanceId> {
            awaits.map_or_else(Vec::new, |awaits| awaits.sources.to_vec())
        };
        for source in sources(self.state.instance(id).row.awaits.as_deref()) {
            self.state.awaiting.remove(&(source, id));
        }
        for source in sources(awaits.as_ref()) {
            self.state.awaiting.insert((source, id));
        }
        self.note(id, |row| row.awaits = awaits.map(Box::new));
    }
}
