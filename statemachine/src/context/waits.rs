//! Carries out the decisions of [`hook`](crate::hook) and [`signal`](crate::signal).

use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::hook::HookChange;
use crate::id::InstanceId;
use crate::message::Message;
use crate::row::{Action, RowKey, SignalWaitRow};
use crate::signal::Wait;

impl ApplyContext<'_> {
    pub(crate) fn change_hooks(&mut self, change: HookChange) {
        let (id, hooks) = (change.resource, change.hooks);
        let is_armed = !hooks.pending.is_empty() || hooks.waiting_at.is_some();
        let hooks = is_armed.then(|| Box::new(hooks));
        let row = &mut self.state.resource_mut(id).row;
        if row.hooks != hooks {
            row.extras.edit(|extras| extras.hooks = hooks);
            self.touch_resource(id);
            self.enqueue(id);
        }
        self.enqueue_all(change.released);
        if let Some((kind, message)) = change.event {
            self.emit_resource(id, kind, message);
        }
    }

    pub(crate) fn await_signal(&mut self, id: InstanceId, wait: Wait) {
        if let Some(action) = wait.begins {
            self.emit_instance(id, EventKind::AwaitsSignal, Message::SignalExpected);
            self.set_event_action(Some((action, None)));
        }
        self.set_signal_wait(id, Some(wait.row));
    }

    /// Ends the wait for a signal. Returns the action that started the wait, or `None` if the
    /// instance was not waiting.
    pub(crate) fn end_signal_wait(&mut self, id: InstanceId) -> Option<Action> {
        let awaits = self.state.instance(id).row.signal_wait.as_deref()?;
        let action = awaits.action;
        self.set_signal_wait(id, None);
        Some(action)
    }

    fn set_signal_wait(&mut self, id: InstanceId, awaits: Option<SignalWaitRow>) {
        let sources = |awaits: Option<&SignalWaitRow>| -> Vec<InstanceId> {
            awaits.map_or_else(Vec::new, |awaits| awaits.sources.to_vec())
        };
        for source in sources(self.state.instance(id).row.signal_wait.as_deref()) {
            self.state.signal_waiters.remove(&(source, id));
        }
        for source in sources(awaits.as_ref()) {
            self.state.signal_waiters.insert((source, id));
        }
        self.edit_metadata(id, |row| {
            row.extras
                .edit(|extras| extras.signal_wait = awaits.map(Box::new));
        });
    }

    /// Removes the signals stored for `id`, which identifies an instance or a whole stack (see
    /// `StackId::inbox`).
    pub(crate) fn remove_signals(&mut self, id: InstanceId) {
        if let Some(signals) = self.state.signals.remove(&id) {
            let ids = signals.into_ids();
            ids.for_each(|signal| self.remove(RowKey::Signal(id, signal)));
        }
    }
}
