//! What runs in a stack, told as events are: clients show it beside them.

use anneal_proto::v1;
use anneal_statemachine::{StateMachine, command::Stamp, id::StackId, view::UnderWay};

use super::resource::{action, wall_ms};

/// The kind of such an event, which is never kept.
const KIND: &str = "begun";

/// One for each making and each deletion that runs; of one resource, if its name is not empty. `now_ms`: state time.
pub(super) fn under_way(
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
    let running = state.under_way(stack, now).into_iter();
    let asked = running.filter(|it| resource.is_empty() || *it.resource == *resource);
    let told = |it: UnderWay| v1::Event {
        index: it.begun.index,
        time_ms: it.begun.wall_ms,
        namespace: row.namespace.to_string(),
        stack: row.name.to_string(),
        resource: it.resource.to_string(),
        kind: KIND.to_owned(),
        stack_id: stack.0,
        revision: row.revision.0,
        action: action(it.action).to_owned(),
        action_status: "in_progress".to_owned(),
        instance: it.instance.0,
        begun_index: it.begun.index,
        begun_ms: it.begun.wall_ms,
        ..Default::default()
    };
    asked.map(told).collect()
}
