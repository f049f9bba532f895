//! Presents running actions as synthetic events, which clients display alongside stored events.

use anneal_proto::v1;
use anneal_statemachine::{StateMachine, command::Stamp, id::StackId, view::RunningAction};

use super::resource::{action_name, wall_ms};

/// The kind of a synthetic event. Such events are never stored.
const KIND: &str = "begun";

/// Returns an event for each running create, update or delete. If `resource` is not empty, only
/// that resource is included. `now_ms` is the current time on the state machine's clock.
pub(super) fn in_progress_events(
    state: &StateMachine,
    stack: StackId,
    resource: &str,
    now_ms: u64,
) -> Vec<v1::Event> {
    let now = Stamp {
        state_ms: now_ms,
        wall_ms: wall_ms(now_ms, now_ms),
    };
    let Some(row) = state.stack(stack).map(|stack| stack.row) else {
        return Vec::new();
    };
    let running = state.running_actions(stack, now).into_iter();
    let matching = running.filter(|it| resource.is_empty() || *it.resource == *resource);
    let to_event = |it: RunningAction| v1::Event {
        index: it.start.index,
        time_ms: it.start.wall_ms,
        namespace: row.namespace.to_string(),
        stack: row.name.to_string(),
        resource: it.resource.to_string(),
        kind: KIND.to_owned(),
        stack_id: stack.0,
        revision: row.revision.0,
        action: action_name(it.action).to_owned(),
        action_status: "in_progress".to_owned(),
        instance: it.instance.0,
        begun_index: it.start.index,
        begun_ms: it.start.wall_ms,
        ..Default::default()
    };
    matching.map(to_event).collect()
}
