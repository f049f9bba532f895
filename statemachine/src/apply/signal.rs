//! Stores signals, the opaque messages that external systems send to an instance or to a stack's
//! inbox. Signals are retained until the instance or the stack is removed.
//!
//! All replicas must agree on the limits below, so changing a limit requires a new
//! [`Feature`](crate::level::Feature).

use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{InstanceId, Text};
use crate::message::Message;
use crate::outcome::{Outcome, Rejection};
use crate::row::{RowKey, RowValue, SignalRow};
use crate::signal::waiters;
use crate::state::State;
use bytes::Bytes;

/// Maximum number of signals per instance. A wait condition handle receives a signal from every
/// server that uses the handle.
const MAX_SIGNALS: usize = 10_000;
/// Maximum total size of an instance's signals.
const MAX_BYTES: usize = 16 << 20;

impl ApplyContext<'_> {
    /// Stores a signal, replacing any earlier signal with the same id. A signal without an id gets
    /// the next free number.
    pub(crate) fn signal(
        &mut self,
        instance: InstanceId,
        id: Option<Text>,
        body: Bytes,
    ) -> Outcome {
        let Some(name) = recipient_name(self.state, instance) else {
            let name = format!("with instance {instance}").into();
            return Outcome::Rejected(Rejection::ResourceNotFound { name });
        };
        let stored = self.state.signals.get(&instance);
        let id = id.unwrap_or_else(|| stored.map_or_else(|| "1".into(), |stored| stored.next_id()));
        let (other_count, bytes) = stored.map_or((0, 0), |stored| stored.usage_excluding(&id));
        if other_count >= MAX_SIGNALS || bytes + body.len() > MAX_BYTES {
            let name = name.clone();
            return Outcome::Rejected(Rejection::TooManySignals { name });
        }
        let stored = self.state.signals.entry(instance).or_default();
        stored.insert(id.clone(), body.len(), self.index);
        let row = SignalRow {
            index: self.index,
            wall_ms: self.stamp.wall_ms,
            body,
        };
        let message = Message::SignalReceived { id: id.clone() };
        match instance.inbox_owner() {
            Some(stack) => self.emit(Some(stack), EventKind::Signalled, message),
            None => self.emit_instance(instance, EventKind::Signalled, message),
        }
        self.put(RowKey::Signal(instance, id), RowValue::Signal(row));
        self.enqueue_all(waiters(self.state, instance));
        Outcome::Accepted
    }
}

/// Returns the name of the resource or stack that receives signals under `id`, if it exists.
fn recipient_name(state: &State, id: InstanceId) -> Option<&Text> {
    if let Some(stack) = id.inbox_owner() {
        return Some(&state.stacks.get(&stack)?.row.name);
    }
    let instance = state.instances.get(&id)?;
    Some(&state.resource(instance.row.resource).row.name)
}
