//! Signals: what the outside tells an instance. They are kept with it until it is gone, for whatever waits for them. Knows nothing
//! of what they say.
//!
//! All replicas go by the numbers below: another one is a new [`Feature`](crate::level::Feature).

use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{InstanceId, Text};
use crate::message::Message;
use crate::outcome::{Outcome, Rejection};
use crate::row::{RowKey, RowValue, SignalRow};
use bytes::Bytes;

/// A handle is signalled by each server that it was given to.
const MAX_SIGNALS: usize = 10_000;
/// Of all signals of one instance together.
const MAX_BYTES: usize = 16 << 20;

impl ApplyContext<'_> {
    /// A later signal takes the place of an earlier one with the same id. Without one it gets the next number.
    pub(crate) fn signal(
        &mut self,
        instance: InstanceId,
        id: Option<Text>,
        body: Bytes,
    ) -> Outcome {
        let Some(found) = self.state.instances.get(&instance) else {
            let name = format!("with instance {instance}").into();
            return Outcome::Rejected(Rejection::ResourceNotFound { name });
        };
        let name = &self.state.resource(found.row.resource).row.name;
        let kept = self.state.signals.get(&instance);
        let id = id.unwrap_or_else(|| kept.map_or_else(|| "1".into(), |kept| kept.next_id()));
        let (others, bytes) = kept.map_or((0, 0), |kept| kept.others(&id));
        if others >= MAX_SIGNALS || bytes + body.len() > MAX_BYTES {
            let name = name.clone();
            return Outcome::Rejected(Rejection::TooManySignals { name });
        }
        let kept = self.state.signals.entry(instance).or_default();
        kept.keep(id.clone(), body.len(), self.index);
        let row = SignalRow {
            index: self.index,
            wall_ms: self.stamp.wall_ms,
            body,
        };
        let message = Message::SignalReceived { id: id.clone() };
        self.emit_instance(instance, EventKind::Signalled, message);
        self.put(RowKey::Signal(instance, id), RowValue::Signal(row));
        self.wake_waiting(instance);
        Outcome::Taken
    }
}
