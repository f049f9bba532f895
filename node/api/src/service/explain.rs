//! Explains why a stack or resource has not converged, and lists its blockers.

use std::{
    collections::{HashMap, VecDeque},
    iter::successors,
};

use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    id::{InstanceId, ResourceId, StackId, Text},
    message::Message,
    outcome::{Rejection, WaitReason},
    view::Phase,
};
use anneal_store::replica::{Replica, Rows};
use tonic::Status;

use super::{
    coded::{coded, explained_reason},
    resource::{last_error_message, pending_resource},
    stack::{sample_resources, status_reason},
    stacks::stack_not_found,
    wait::format_resource_wait,
};
use crate::status::{storage_error_status, to_status};

/// Maximum number of resources listed in an explanation.
const MAX_BLOCKERS: usize = 10;
/// Maximum length of the dependency chain that is followed.
const MAX_CHAIN_DEPTH: usize = 64;
/// Maximum number of dependency edges to follow when searching for a failed resource. The search is
/// bounded because it holds the state lock.
const MAX_EDGES_SEARCHED: usize = 5000;

/// Explains a resource, or the whole stack if `resource` is empty.
pub(crate) fn explain(
    replica: &Replica,
    stack: StackId,
    resource: &str,
) -> Result<v1::ExplainReply, Status> {
    let now_ms = replica.state_ms_now();
    let explained = replica.read_then(
        |state| match resource {
            "" => explain_stack(state, stack, now_ms),
            name => match state.resource_named(stack, name) {
                Some(id) => explain_resource(state, id, now_ms),
                None => explain_declared(state, stack, name),
            },
        },
        |explained, rows| Some(explained?.with_error_messages(rows)),
    );
    match (explained, resource) {
        (Some(explained), _) => explained.map_err(storage_error_status),
        (None, "") => Err(stack_not_found("")),
        (None, name) => Err(resource_not_found(name)),
    }
}

/// An explanation to which the providers' error messages have not been added yet.
struct PartialExplanation {
    reply: v1::ExplainReply,
    /// The failed resources, each with the index of its reason in `reply.reasons`.
    failed: Vec<(usize, ResourceId, Option<InstanceId>)>,
}

impl PartialExplanation {
    /// Appends each provider error message to the corresponding reason.
    fn with_error_messages(mut self, rows: &Rows<'_>) -> std::io::Result<v1::ExplainReply> {
        for (position, resource, current) in self.failed {
            let message = last_error_message(rows, resource, current)?;
            let reason = &mut self.reply.reason_details[position];
            reason.messages.extend(message.as_ref().map(coded));
        }
        self.reply.reasons = self
            .reply
            .reason_details
            .iter()
            .map(explained_reason)
            .collect();
        Ok(self.reply)
    }
}

/// Builds an explanation entry for `resource`. An empty name means the resource that the client
/// asked about.
fn about(resource: &str, messages: Vec<v1::CodedMessage>) -> v1::Reason {
    v1::Reason {
        messages,
        resource: resource.to_owned(),
        ..Default::default()
    }
}

fn current_instance(state: &StateMachine, id: ResourceId) -> Option<InstanceId> {
    Some(state.resource(id)?.current?.id)
}

pub(crate) fn resource_not_found(name: &str) -> Status {
    let name = name.into();
    to_status(Rejection::ResourceNotFound { name }.into())
}

fn explain_stack(state: &StateMachine, stack: StackId, now_ms: u64) -> Option<PartialExplanation> {
    let view = state.stack(stack)?;
    let mut reasons = Vec::new();
    let stack_reason = status_reason(state, &view, now_ms);
    if !stack_reason.is_empty() {
        reasons.push(v1::Reason {
            is_about_stack: true,
            ..about("", stack_reason)
        });
    }
    let mut found: Vec<(u8, v1::Reason, String, ResourceId)> = sample_resources(state, stack)
        .filter_map(|id| {
            let resource = state.resource(id)?;
            let phase = resource.phase.filter(|phase| *phase != Phase::Settled)?;
            let wait_reason = state.explain(id)?;
            let name = resource.name.to_string();
            let wait_reason = on_hold_instructions(&wait_reason, &view.row.name, &name)
                .unwrap_or_else(|| {
                    format_resource_wait(&wait_reason, resource.fallback_reason, now_ms)
                });
            Some((blocker_priority(phase), about(&name, wait_reason), name, id))
        })
        .collect();
    found.sort_by_cached_key(|(priority, wait_reason, ..)| {
        (*priority, explained_reason(wait_reason))
    });
    found.truncate(MAX_BLOCKERS);
    let blockers = found.iter().map(|(_, _, name, _)| name.clone()).collect();
    let failed = (reasons.len()..).zip(&found);
    let failed = failed
        .filter(|(_, (priority, ..))| *priority == blocker_priority(Phase::Failed))
        .map(|(position, (.., id))| (position, *id, current_instance(state, *id)))
        .collect();
    reasons.extend(found.into_iter().map(|(_, wait_reason, ..)| wait_reason));
    Some(PartialExplanation {
        reply: v1::ExplainReply {
            status: view.status.as_str().to_owned(),
            reason_details: reasons,
            blockers,
            ..Default::default()
        },
        failed,
    })
}

/// Returns instructions for the operator if the resource is on hold.
fn on_hold_instructions(
    wait_reason: &WaitReason,
    stack: &str,
    resource: &str,
) -> Option<Vec<v1::CodedMessage>> {
    let WaitReason::OnHold(instance) = wait_reason else {
        return None;
    };
    Some(vec![coded(&Message::ResolveRequired {
        instance: instance.0,
        stack: stack.into(),
        resource: resource.into(),
    })])
}

/// Returns the sort key for a blocker. Resources that need operator action come first, and those
/// that are only held up by other resources come last.
fn blocker_priority(phase: Phase) -> u8 {
    match phase {
        Phase::OnHold => 0,
        Phase::Failed => 1,
        Phase::Unwanted => 2,
        Phase::InFlight => 3,
        Phase::Ready => 4,
        Phase::Waiting => 5,
        Phase::Settled => 6,
    }
}

/// Explains a newly declared resource whose change was accepted but has not been processed by the
/// state machine yet.
fn explain_declared(
    state: &StateMachine,
    stack: StackId,
    name: &str,
) -> Option<PartialExplanation> {
    let resource = pending_resource(state, stack, name)?;
    Some(PartialExplanation {
        reply: v1::ExplainReply {
            status: resource.phase,
            reason_details: vec![about("", resource.reason_details)],
            ..Default::default()
        },
        failed: Vec::new(),
    })
}

fn explain_resource(
    state: &StateMachine,
    id: ResourceId,
    now_ms: u64,
) -> Option<PartialExplanation> {
    let view = state.resource(id)?;
    let wait_reason = state.explain(id)?;
    let mut failed = Vec::new();
    if matches!(
        wait_reason,
        WaitReason::Failed { .. } | WaitReason::BackingOff { .. }
    ) {
        failed.push((0, id, current_instance(state, id)));
    }
    let stack = &state.stack(view.stack)?.row.name;
    let own = on_hold_instructions(&wait_reason, stack, view.name)
        .unwrap_or_else(|| format_resource_wait(&wait_reason, view.fallback_reason, now_ms));
    let mut reasons = vec![about("", own)];
    let path = path_to_failure(state, id);
    let blockers = blockers(state, id, path.first().copied());
    // Follow the chain of dependencies to the root cause: a resource that waits for no other.
    let mut at = id;
    let steps = if path.is_empty() {
        MAX_CHAIN_DEPTH
    } else {
        path.len()
    };
    for step in 0..steps {
        let next = path.get(step).copied();
        let Some(next) = next.or_else(|| first_blocker(state, at)) else {
            break;
        };
        let (Some(below), Some(wait_reason)) = (state.resource(next), state.explain(next)) else {
            break;
        };
        if !matches!(wait_reason, WaitReason::Requires { .. }) || reasons.len() < 2 {
            if matches!(wait_reason, WaitReason::Failed { .. }) {
                failed.push((reasons.len(), next, current_instance(state, next)));
            }
            reasons.push(about(
                below.name,
                format_resource_wait(&wait_reason, None, now_ms),
            ));
        }
        at = next;
    }
    for deposed in state.deposed(id) {
        let wait_reason = state.explain_instance(deposed.id);
        reasons.extend(wait_reason.map(|wait_reason| v1::Reason {
            replaced_instance: deposed.id.0,
            ..about("", format_resource_wait(&wait_reason, None, now_ms))
        }));
    }
    Some(PartialExplanation {
        reply: v1::ExplainReply {
            status: view.phase?.as_str().to_owned(),
            reason_details: reasons,
            blockers,
            ..Default::default()
        },
        failed,
    })
}

/// Returns the shortest chain of waiting resources that leads to a failed or on-hold resource,
/// which is the most important kind of blocker. The path is empty if there is no such resource or
/// the search limit is reached.
fn path_to_failure(state: &StateMachine, id: ResourceId) -> Vec<ResourceId> {
    let mut reached_from = HashMap::new();
    let mut open = VecDeque::from([id]);
    let mut budget = MAX_EDGES_SEARCHED;
    while let Some(at) = open.pop_front() {
        let Some(left) = budget.checked_sub(state.requires(at).len()) else {
            continue;
        };
        budget = left;
        let mut required: Vec<_> = unsettled_dependencies(state, at).collect();
        required.retain(|(.., id)| !reached_from.contains_key(id));
        reached_from.extend(required.iter().map(|(.., id)| (*id, at)));
        let worst = required.iter().min();
        if let Some((.., failed)) =
            worst.filter(|(priority, ..)| *priority <= blocker_priority(Phase::Failed))
        {
            let up = successors(Some(*failed), |id| reached_from.get(id).copied());
            let mut path: Vec<ResourceId> = up.take_while(|step| *step != id).collect();
            path.reverse();
            return path;
        }
        required.retain(|(priority, ..)| *priority == blocker_priority(Phase::Waiting));
        open.extend(required.into_iter().map(|(.., id)| id));
    }
    Vec::new()
}

fn blockers(state: &StateMachine, id: ResourceId, first: Option<ResourceId>) -> Vec<String> {
    let mut all: Vec<_> = unsettled_dependencies(state, id).collect();
    all.sort_unstable_by_key(|(priority, name, id)| (Some(*id) != first, *priority, *name));
    let named = all.into_iter().take(MAX_BLOCKERS);
    named.map(|(_, name, _)| name.to_string()).collect()
}

/// Returns the most important unsettled dependency. Used when no dependency leads to a failure.
fn first_blocker(state: &StateMachine, id: ResourceId) -> Option<ResourceId> {
    unsettled_dependencies(state, id).min().map(|(.., id)| id)
}

/// Returns the unsettled dependencies of a resource as `(priority, name, id)`.
fn unsettled_dependencies(
    state: &StateMachine,
    id: ResourceId,
) -> impl Iterator<Item = (u8, &Text, ResourceId)> {
    state.requires(id).iter().filter_map(|id| {
        let resource = state.resource_brief(*id)?;
        let phase = resource.phase.filter(|phase| *phase != Phase::Settled)?;
        Some((blocker_priority(phase), resource.name, *id))
    })
}
