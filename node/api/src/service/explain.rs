//! Why a stack or a resource is not further than it is, and what it waits for.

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
    resource::{declared_only, words_about},
    stack::{reason, worth_a_look},
    stacks::no_stack,
    wait::told,
};
use crate::status::{refused, storage};

/// Resources that an explanation names.
const NAMED: usize = 10;
/// How deep what is waited for is followed.
const DEPTH: usize = 64;
/// Requirements that are looked at in search of a failure, under one lock.
const SEARCHED: usize = 5000;

/// Explains a resource, or the stack if the name is empty.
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
        |explained, rows| Some(explained?.with_words(rows)),
    );
    match (explained, resource) {
        (Some(explained), _) => explained.map_err(storage),
        (None, "") => Err(no_stack("")),
        (None, name) => Err(no_resource(name)),
    }
}

/// An explanation, with the resources whose failures its reasons are about.
struct Explained {
    reply: v1::ExplainReply,
    /// By place among the reasons.
    failed: Vec<(usize, ResourceId, Option<InstanceId>)>,
}

impl Explained {
    /// The provider's words come after what follows from them.
    fn with_words(mut self, rows: &Rows<'_>) -> std::io::Result<v1::ExplainReply> {
        for (place, resource, current) in self.failed {
            let words = words_about(rows, resource, current)?;
            let reason = &mut self.reply.reason_details[place];
            reason.messages.extend(words.as_ref().map(coded));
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

/// Builds an entry about `resource`, or about the requested resource if the name is empty.
fn about(resource: &str, messages: Vec<v1::CodedMessage>) -> v1::Reason {
    v1::Reason {
        messages,
        resource: resource.to_owned(),
        ..Default::default()
    }
}

fn current(state: &StateMachine, id: ResourceId) -> Option<InstanceId> {
    Some(state.resource(id)?.current?.id)
}

pub(crate) fn no_resource(name: &str) -> Status {
    let name = name.into();
    refused(Rejection::ResourceNotFound { name }.into())
}

fn explain_stack(state: &StateMachine, stack: StackId, now_ms: u64) -> Option<Explained> {
    let view = state.stack(stack)?;
    let mut reasons = Vec::new();
    let whole = reason(state, &view, now_ms);
    if !whole.is_empty() {
        reasons.push(v1::Reason {
            is_about_stack: true,
            ..about("", whole)
        });
    }
    let mut found: Vec<(u8, v1::Reason, String, ResourceId)> = worth_a_look(state, stack)
        .filter_map(|id| {
            let resource = state.resource(id)?;
            let phase = resource.phase.filter(|phase| *phase != Phase::Settled)?;
            let why = state.explain(id)?;
            let name = resource.name.to_string();
            let why = on_hold(&why, &view.row.name, &name)
                .unwrap_or_else(|| told(&why, resource.put_back, now_ms));
            Some((weight(phase), about(&name, why), name, id))
        })
        .collect();
    found.sort_by_cached_key(|(weighs, why, ..)| (*weighs, explained_reason(why)));
    found.truncate(NAMED);
    let blockers = found.iter().map(|(_, _, name, _)| name.clone()).collect();
    let failed = (reasons.len()..).zip(&found);
    let failed = failed
        .filter(|(_, (weighs, ..))| *weighs == weight(Phase::Failed))
        .map(|(place, (.., id))| (place, *id, current(state, *id)))
        .collect();
    reasons.extend(found.into_iter().map(|(_, why, ..)| why));
    Some(Explained {
        reply: v1::ExplainReply {
            status: view.status.word().to_owned(),
            reason_details: reasons,
            blockers,
            ..Default::default()
        },
        failed,
    })
}

/// What a person has to type for what nobody else can decide.
fn on_hold(why: &WaitReason, stack: &str, resource: &str) -> Option<Vec<v1::CodedMessage>> {
    let WaitReason::OnHold(instance) = why else {
        return None;
    };
    Some(vec![coded(&Message::ResolveRequired {
        instance: instance.0,
        stack: stack.into(),
        resource: resource.into(),
    })])
}

/// What a person has to act on comes first, what merely follows from something else last.
fn weight(phase: Phase) -> u8 {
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

/// A change that declares it has been accepted, and not been taken in that far.
fn explain_declared(state: &StateMachine, stack: StackId, name: &str) -> Option<Explained> {
    let resource = declared_only(state, stack, name)?;
    Some(Explained {
        reply: v1::ExplainReply {
            status: resource.phase,
            reason_details: vec![about("", resource.reason_details)],
            ..Default::default()
        },
        failed: Vec::new(),
    })
}

fn explain_resource(state: &StateMachine, id: ResourceId, now_ms: u64) -> Option<Explained> {
    let view = state.resource(id)?;
    let why = state.explain(id)?;
    let mut failed = Vec::new();
    if matches!(
        why,
        WaitReason::Failed { .. } | WaitReason::BackingOff { .. }
    ) {
        failed.push((0, id, current(state, id)));
    }
    let stack = &state.stack(view.stack)?.row.name;
    let own = on_hold(&why, stack, view.name).unwrap_or_else(|| told(&why, view.put_back, now_ms));
    let mut reasons = vec![about("", own)];
    let way = way_to_failure(state, id);
    let blockers = blockers(state, id, way.first().copied());
    // Down to what does not wait for anything else in the stack.
    let mut at = id;
    let steps = if way.is_empty() { DEPTH } else { way.len() };
    for step in 0..steps {
        let next = way.get(step).copied();
        let Some(next) = next.or_else(|| unsettled_below(state, at)) else {
            break;
        };
        let (Some(below), Some(why)) = (state.resource(next), state.explain(next)) else {
            break;
        };
        if !matches!(why, WaitReason::Requires { .. }) || reasons.len() < 2 {
            if matches!(why, WaitReason::Failed { .. }) {
                failed.push((reasons.len(), next, current(state, next)));
            }
            reasons.push(about(below.name, told(&why, None, now_ms)));
        }
        at = next;
    }
    for deposed in state.deposed(id) {
        let why = state.explain_instance(deposed.id);
        reasons.extend(why.map(|why| v1::Reason {
            replaced_instance: deposed.id.0,
            ..about("", told(&why, None, now_ms))
        }));
    }
    Some(Explained {
        reply: v1::ExplainReply {
            status: view.phase?.word().to_owned(),
            reason_details: reasons,
            blockers,
            ..Default::default()
        },
        failed,
    })
}

/// The shortest way, through resources that wait, to one that has failed or is on hold: beside that, whatever else a resource waits
/// for does not matter. Empty: there is none nearby.
fn way_to_failure(state: &StateMachine, id: ResourceId) -> Vec<ResourceId> {
    let mut reached_from = HashMap::new();
    let mut open = VecDeque::from([id]);
    let mut budget = SEARCHED;
    while let Some(at) = open.pop_front() {
        let Some(left) = budget.checked_sub(state.requires(at).len()) else {
            continue;
        };
        budget = left;
        let mut required: Vec<_> = unsettled(state, at).collect();
        required.retain(|(.., id)| !reached_from.contains_key(id));
        reached_from.extend(required.iter().map(|(.., id)| (*id, at)));
        let worst = required.iter().min();
        if let Some((.., failed)) = worst.filter(|(weighs, ..)| *weighs <= weight(Phase::Failed)) {
            let up = successors(Some(*failed), |id| reached_from.get(id).copied());
            let mut way: Vec<ResourceId> = up.take_while(|step| *step != id).collect();
            way.reverse();
            return way;
        }
        required.retain(|(weighs, ..)| *weighs == weight(Phase::Waiting));
        open.extend(required.into_iter().map(|(.., id)| id));
    }
    Vec::new()
}

fn blockers(state: &StateMachine, id: ResourceId, first: Option<ResourceId>) -> Vec<String> {
    let mut all: Vec<_> = unsettled(state, id).collect();
    all.sort_unstable_by_key(|(weighs, name, id)| (Some(*id) != first, *weighs, *name));
    let named = all.into_iter().take(NAMED);
    named.map(|(_, name, _)| name.to_string()).collect()
}

/// The first of its blockers, where none leads to a failure.
fn unsettled_below(state: &StateMachine, id: ResourceId) -> Option<ResourceId> {
    unsettled(state, id).min().map(|(.., id)| id)
}

/// The requirements of a resource that are not settled, each after its weight and name.
fn unsettled(
    state: &StateMachine,
    id: ResourceId,
) -> impl Iterator<Item = (u8, &Text, ResourceId)> {
    state.requires(id).iter().filter_map(|id| {
        let resource = state.glance(*id)?;
        let phase = resource.phase.filter(|phase| *phase != Phase::Settled)?;
        Some((weight(phase), resource.name, *id))
    })
}
