//! Selects the stack events that webhooks report, and reduces each event to fields that are safe to
//! send. The message text is dropped.

use std::io;

use anneal_proto::v1::WebhookEvent;
use anneal_statemachine::{
    StateMachine,
    command::StackAction,
    event::{Event, EventKind},
    id::{StackId, Text},
    message::Message,
};
use anneal_store::replica::Replica;

/// Number of stored events that a replay holds in memory.
const REPLAY_PAGE: usize = 1000;

/// An event reduced to the fields that are safe to send to a webhook receiver.
#[derive(Clone, Debug)]
pub(crate) struct Occurrence {
    pub(crate) time_ms: u64,
    pub(crate) event: WebhookEvent,
    pub(crate) stack_id: StackId,
    pub(crate) stack: Text,
    pub(crate) revision: u64,
    pub(crate) resource: Option<Text>,
    /// The event's message code. The `'static` type guarantees that no text from a provider ends up
    /// here.
    pub(crate) reason: &'static str,
}

impl Occurrence {
    pub(crate) fn of(source: &Event, stack: &Text) -> Option<Self> {
        let ends_deletion = matches!(source.action, Some((StackAction::Delete, _)));
        let event = match source.kind {
            EventKind::Failed | EventKind::Halted | EventKind::OnHold | EventKind::Stuck => {
                WebhookEvent::Failed
            }
            EventKind::CheckFailing => WebhookEvent::Unverified,
            EventKind::Drifted => WebhookEvent::Drifted,
            EventKind::ApprovalRequired => WebhookEvent::Held,
            EventKind::Converged if !ends_deletion => WebhookEvent::Converged,
            EventKind::Deleted => WebhookEvent::Converged,
            _ => return None,
        };
        let message = source.message();
        if matches!(
            message,
            Message::DriftCleared | Message::MarkedHealthy { .. }
        ) {
            return None;
        }
        Some(Self {
            time_ms: source.wall_ms,
            event,
            stack_id: source.stack?,
            stack: stack.clone(),
            revision: source.revision.0,
            resource: source.resource.as_ref().map(|(_, name)| name.clone()),
            reason: message.code(),
        })
    }
}

/// Returns the namespace and name of a live or recently deleted stack. Returns `None` for a
/// nameless stack that exists only to clean up orphaned objects.
pub(crate) fn stack_name(state: &StateMachine, id: StackId) -> Option<(Text, Text)> {
    match state.stack(id).map(|stack| stack.row) {
        Some(row) => row
            .owns_name
            .then(|| (row.namespace.clone(), row.name.clone())),
        None => state
            .deleted_stack(id)
            .map(|row| (row.namespace.clone(), row.name.clone())),
    }
}

/// How far a [`replay`] advanced in the log, and how many events were read.
pub(crate) struct Replayed {
    /// The log index up to which events were replayed.
    pub(crate) index: u64,
    pub(crate) event_count: u64,
}

/// Reads the stored events of `namespace` after log index `cursor`, and calls `visit` for each
/// event that is relevant to webhooks. Performs blocking storage reads.
pub(crate) fn replay(
    replica: &Replica,
    namespace: &str,
    cursor: u64,
    mut visit: impl FnMut(Occurrence),
) -> io::Result<Replayed> {
    let list_stacks = |state: &StateMachine, index| {
        // List deleted stacks first, so that their events are replayed before those of a newer
        // stack with the same name.
        let stacks: Vec<_> = state
            .deleted_stacks()
            .filter(|(_, row)| *row.namespace == *namespace)
            .map(|(id, _)| id)
            .chain(state.stacks_after(namespace, ""))
            .filter_map(|id| Some((id, stack_name(state, id)?.1)))
            .collect();
        (stacks, index)
    };
    replica.read_then_at(list_stacks, |(stacks, index), rows| {
        let mut event_count = 0;
        for (id, name) in stacks {
            let mut after = (cursor, u32::MAX);
            loop {
                let page = rows.events(Some(id), after, REPLAY_PAGE)?;
                let Some(last) = page.last() else { break };
                after = (last.index, last.ordinal);
                event_count += page.len() as u64;
                page.iter()
                    .filter_map(|event| Occurrence::of(event, &name))
                    .for_each(&mut visit);
            }
        }
        Ok(Replayed { index, event_count })
    })
}
