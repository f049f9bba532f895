//! A stack as the wire has it. What is read under the state's lock is copied there and completed outside.

use std::collections::HashSet;

use anneal_planner::submit::{Refused, Stored as _, read_parameters, stored_head};
use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    command::{Drift, OnFailure, StackAction, StackOptions},
    digest::Digest,
    id::{ResourceId, StackId, Text},
    message::Message,
    outcome::WaitReason,
    row::{End, GoneRow, StackRow, Stop},
    view::{Phase, StackView, Status},
};

use super::{
    coded::{coded, stack_reason},
    mask::MASK,
    outputs::Showing,
};
use crate::overview::counts;

/// Failed resources that a stack's reason names.
const NAMED: usize = 3;
/// Resources looked at to find them: the reason is read with every listing, and must stay cheap.
const LOOKED_AT: usize = 1000;

/// A stack without its outputs, and where these are.
pub(crate) struct Seen {
    pub(crate) stack: v1::Stack,
    pub(crate) head: Option<Digest>,
}

/// Copies what is to be shown of a stack; under the lock. `now_ms` is state time.
pub(crate) fn see(state: &StateMachine, id: StackId, now_ms: u64) -> Option<Seen> {
    let view = state.stack(id).filter(|view| view.row.named)?;
    let (action, action_status) = last_action(view.row);
    let reason_details = reason(state, &view, now_ms);
    let stack = v1::Stack {
        name: view.row.name.to_string(),
        namespace: view.row.namespace.to_string(),
        id: id.0,
        revision: view.row.revision.0,
        status: view.status.word().to_owned(),
        reason: stack_reason(&reason_details),
        reason_details,
        counts: Some(counts(&view.counts)),
        outputs: Vec::new(),
        options: Some(options(&view.row.options)),
        settled_revision: view.row.settled_revision.0,
        description: String::new(),
        created_ms: view.row.created_wall_ms,
        updated_ms: view.row.revised_wall_ms,
        stuck: view.status != Status::Converged && !view.can_move,
        action: action.to_owned(),
        action_status: action_status.to_owned(),
        deleted_ms: 0,
        tags: view.row.options.tags.iter().map(Text::to_string).collect(),
        suspended: view.row.options.suspended,
        cloudformation: false,
        parameters: Vec::new(),
        members: Vec::new(),
        action_ms: view.row.last_action.map_or(0, |last| last.wall_ms),
        paused: view.row.paused,
        drifted: view.drifted as u64,
    };
    Some(Seen {
        stack,
        head: view.row.head,
    })
}

/// Adds what stands in the head: description and outputs.
pub(crate) fn complete(seen: Seen, showing: &Showing<'_>) -> Result<v1::Stack, Refused> {
    let mut stack = seen.stack;
    let Some(digest) = seen.head else {
        return Ok(stack);
    };
    let head = stored_head(showing.replica, digest)?;
    stack.outputs = showing.outputs(&head.outputs);
    stack.cloudformation = !head.written.is_empty();
    stack.description = head.description;
    Ok(stack)
}

/// What was last done to a stack, and how that stands. What is about to go back by itself has begun with that: whoever waits for
/// its end must not take the failure for it.
fn last_action(row: &StackRow) -> (&'static str, &'static str) {
    match row.last_action {
        None => ("", ""),
        Some(_) if row.stop == Some(Stop::RollbackDue) && !row.paused => {
            (StackAction::Rollback.word(), end_word(None))
        }
        Some(last) => (last.action.word(), end_word(last.end)),
    }
}

/// How an action stands.
pub(crate) fn end_word(end: Option<End>) -> &'static str {
    match end {
        None => "in_progress",
        Some(End::Complete) => "complete",
        Some(End::Failed) => "failed",
    }
}

/// The parameters that the template declares, with their values; hidden ones are masked unless asked for.
pub(crate) fn parameters(
    showing: &Showing<'_>,
    (head, values): (Option<Digest>, Option<Digest>),
) -> Result<Vec<v1::ParameterValue>, Refused> {
    let (Some(head), Some(values)) = (head, values) else {
        return Ok(Vec::new());
    };
    let head = stored_head(showing.replica, head)?;
    let head: serde_json::Value = serde_json::from_str(&head.template).map_err(Refused::storage)?;
    let values = read_parameters(&showing.replica.blob(values)?)?;
    let declared = values
        .into_iter()
        .filter(|(name, _)| head["parameters"].get(name).is_some());
    let shown = declared.map(|(name, value)| v1::ParameterValue {
        name,
        json: match value.hidden && !showing.disclosure.shows_all() {
            true => serde_json::Value::from(MASK).to_string(),
            false => value.value.to_string(),
        },
        hidden: value.hidden,
        given: value.given,
    });
    Ok(shown.collect())
}

/// A stack that is gone, as it is remembered.
pub(crate) fn remembered(id: StackId, row: &GoneRow) -> v1::Stack {
    v1::Stack {
        revision: row.revision.0,
        action: StackAction::Delete.word().to_owned(),
        action_status: end_word(Some(End::Complete)).to_owned(),
        created_ms: row.created_wall_ms,
        deleted_ms: row.deleted_wall_ms,
        tags: row.tags.iter().map(Text::to_string).collect(),
        ..gone(&row.namespace, &row.name, id.0)
    }
}

/// A stack that is gone, as the last that is said about it.
pub(crate) fn gone(namespace: &str, name: &str, id: u64) -> v1::Stack {
    v1::Stack {
        name: name.to_owned(),
        namespace: namespace.to_owned(),
        id,
        status: Status::Deleted.word().to_owned(),
        counts: Some(v1::Counts::default()),
        ..Default::default()
    }
}

/// The options as the wire has them; everything is said.
pub(crate) fn options(options: &StackOptions) -> v1::StackOptions {
    let on_failure = match options.on_failure {
        OnFailure::Continue => v1::OnFailure::Continue,
        OnFailure::Halt => v1::OnFailure::Halt,
        OnFailure::Rollback => v1::OnFailure::Rollback,
    };
    let drift = match options.drift {
        Drift::Heal => v1::DriftPolicy::Heal,
        Drift::Report => v1::DriftPolicy::Report,
    };
    v1::StackOptions {
        on_failure: on_failure.into(),
        timeout_ms: Some(options.timeout_ms.unwrap_or_default()),
        drift: drift.into(),
        observe_interval_ms: Some(options.observe_interval_ms),
        parallelism: Some(options.parallelism.unwrap_or_default()),
        protect: Some(options.protect),
    }
}

/// Why it is not converged, most important first.
pub(crate) fn reason(
    state: &StateMachine,
    view: &StackView<'_>,
    now_ms: u64,
) -> Vec<v1::CodedMessage> {
    let mut reasons = Vec::new();
    if let Some(stops) = view.stops {
        reasons.push(stops.message());
    }
    for (phase, count) in [
        (Phase::Failed, view.counts.failed),
        (Phase::OnHold, view.counts.on_hold),
    ] {
        if count > 0 {
            reasons.push(named(state, view.id, phase, count));
        }
    }
    if let Some(host) = view.lost_host {
        reasons.push(Message::HostUnavailable { host: host.clone() });
    }
    if reasons.is_empty() && !view.can_move && view.status != Status::Converged {
        reasons.extend(first_reason(state, view.id, view.row, now_ms));
    }
    if reasons.is_empty() && view.status == Status::Converging && view.running == 0 {
        reasons.extend(missing_label(state, view.id));
    }
    if view.drifted > 0 {
        reasons.push(Message::ResourcesDrifted {
            count: view.drifted as u64,
        });
    }
    reasons.iter().map(coded).collect()
}

/// A bounded part of a stack that tells why it is not further: the first resources by name, and those in trouble wherever they stand.
pub(super) fn worth_a_look(
    state: &StateMachine,
    stack: StackId,
) -> impl Iterator<Item = ResourceId> {
    let first = state.resources_after(stack, None).take(LOOKED_AT);
    let mut seen = HashSet::new();
    let all = first.chain(state.troubled(stack).take(LOOKED_AT));
    all.filter(move |id| seen.insert(*id))
}

fn named(state: &StateMachine, stack: StackId, phase: Phase, count: u64) -> Message {
    let names: Vec<String> = worth_a_look(state, stack)
        .filter_map(|id| state.glance(id))
        .filter(|resource| resource.phase == Some(phase))
        .take(NAMED)
        .map(|resource| resource.name.to_string())
        .collect();
    let more = count.saturating_sub(names.len() as u64);
    let first = names.first().map(|name| name.as_str().into());
    let names = first.is_some().then(|| names.join(", ").into());
    match phase {
        Phase::OnHold => Message::ResourcesOnHold { first, names, more },
        _ => Message::ResourcesFailed { first, names, more },
    }
}

/// Nothing runs, though it could if an engine had the right label: which one.
fn missing_label(state: &StateMachine, stack: StackId) -> Option<Message> {
    let of = |id| {
        let resource = state.resource(id)?;
        let reason = state
            .explain(id)
            .filter(|_| resource.phase == Some(Phase::Ready))?;
        let is_missing = matches!(reason, WaitReason::LabelMissing { .. });
        is_missing.then(|| blocked(resource.name, &reason.message(0), false))
    };
    let mut ids = state.resources_after(stack, None).take(LOOKED_AT);
    ids.find_map(of)
}

/// Nothing can move, nothing failed: what the first that waits says.
fn first_reason(
    state: &StateMachine,
    stack: StackId,
    row: &StackRow,
    now_ms: u64,
) -> Option<Message> {
    let waits = |id| {
        let resource = state.resource(id)?;
        let unwanted = resource.phase == Some(Phase::Unwanted);
        if resource.phase == Some(Phase::Settled) {
            return None;
        }
        let reason = state.explain(id)?.message(now_ms);
        Some(blocked(resource.name, &reason, unwanted && row.deleting))
    };
    state
        .resources_after(stack, None)
        .take(LOOKED_AT)
        .find_map(waits)
}

/// Names the resource that holds up a stack, with the resource's wait reason.
fn blocked(resource: &Text, wait: &Message, is_deleting: bool) -> Message {
    let (resource, cause, reason) = (
        resource.clone(),
        wait.code().into(),
        wait.to_string().into(),
    );
    match is_deleting {
        true => Message::DeletionBlocked {
            resource,
            cause,
            reason,
        },
        false => Message::ResourceBlocked {
            resource,
            cause,
            reason,
        },
    }
}
