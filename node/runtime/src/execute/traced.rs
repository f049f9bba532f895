//! Records an action as a span in the trace of the request that caused it.

use anneal_statemachine::command::ActionResult;
use anneal_telemetry::traces;
use opentelemetry::{
    KeyValue,
    global::BoxedSpan,
    trace::{Span as _, Status},
};

use super::{executor::result_label, preflight::ActionSnapshot};

/// The tracing span of a provider call, if the stack's change is being traced.
pub(super) struct TracedAction(Option<BoxedSpan>);

impl TracedAction {
    pub(super) fn begin(snapshot: &ActionSnapshot) -> Self {
        let assignment = &snapshot.assignment;
        let name = || format!("{} {}", assignment.action, assignment.type_name);
        let attributes = || {
            let number = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
            vec![
                KeyValue::new("anneal.namespace", snapshot.namespace.to_string()),
                KeyValue::new("anneal.stack", snapshot.stack_name.to_string()),
                KeyValue::new("anneal.resource", assignment.name.to_string()),
                KeyValue::new("anneal.type", assignment.type_name.to_string()),
                KeyValue::new("anneal.action", assignment.action.to_string()),
                KeyValue::new("anneal.token", number(assignment.token.0)),
            ]
        };
        Self(traces::start_child_span(
            snapshot.trace.as_deref(),
            name,
            attributes,
        ))
    }

    pub(super) fn end(self, result: &ActionResult) {
        let Some(mut span) = self.0 else { return };
        span.set_attribute(KeyValue::new("anneal.result", result_label(result)));
        match result {
            ActionResult::Failed(failure) => {
                span.set_status(Status::error(failure.message.to_string()));
            }
            ActionResult::Indeterminate { message, .. } => {
                span.set_status(Status::error(message.to_string()));
            }
            _ => {}
        }
        span.end();
    }
}
