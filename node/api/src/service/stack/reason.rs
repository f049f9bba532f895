//! Builds the message that explains a stack's status. For an unconverged stack, the message gives
//! the cause. For a converged stack, the message reports any drift and any actions that await
//! approval.

use std::collections::HashSet;

use anneal_changes::configuration::publication;
use anneal_proto::{codes, stored::v1::publication::Outcome, v1};
use anneal_statemachine::{
    StateMachine,
    id::{InstanceId, ResourceId, RetrySubject, StackId, Text},
    message::Message,
    outcome::WaitReason,
    row::LeaseState,
    view::{Phase, StackView, Status},
};

use crate::{
    access::disclosure::Disclosure,
    service::{
        Api,
        coded::{coded, stack_reason},
        resource::{error_message, last_error_message},
        wait::{
            action_limit, missing_pool, out_of_service, replaced_instance, resource_wait,
            wait_message,
        },
    },
};

/// Maximum number of failed resources named in a stack's status reason.
const MAX_NAMED_RESOURCES: usize = 3;
/// Maximum number of resources scanned for a status reason. Every listing computes the reason, so
/// the scan must be cheap.
pub(crate) const MAX_RESOURCES_SCANNED: usize = 1000;

/// Returns the reasons for the stack's status, most important first. They contain no text from
/// providers, so they need no redaction.
pub(crate) fn status_reason(
    state: &StateMachine,
    view: &StackView<'_>,
    now_ms: u64,
) -> Vec<v1::CodedMessage> {
    let mut reasons = Vec::from_iter(view.blocker.map(|blocker| blocker.message()));
    reasons.extend(summarize_phase(state, view, Phase::Failed));
    reasons.extend(summarize_phase(state, view, Phase::OnHold));
    if view.held > 0 {
        reasons.push(approvals_pending(view));
    }
    reasons.extend(failed_deletion(state, view.id).map(|failed| failed.message(None)));
    if let Some(host) = view.lost_host {
        let takeover = pending_takeover(state, view.id, host).map(|wait| wait.message(now_ms));
        reasons.push(takeover.unwrap_or_else(|| Message::HostUnavailable { host: host.clone() }));
    }
    if reasons.is_empty() && !view.can_progress && view.status != Status::Converged {
        reasons.extend(first_wait_reason(state, view, now_ms));
    }
    let is_active = matches!(view.status, Status::Converging | Status::Deleting);
    if reasons.is_empty() && is_active && view.running == 0 {
        let missing = missing_label(state, view.id).or_else(|| missing_engine(state, view));
        reasons.extend(missing.or_else(|| policy_wait(state, view.id)));
    }
    if view.drifted > 0 {
        reasons.push(Message::ResourcesDrifted {
            count: view.drifted as u64,
            missing: Some(view.missing.drifted).filter(|missing| *missing > 0),
        });
    }
    reasons.extend(publication_problem(state, view));
    reasons.iter().map(coded).collect()
}

/// Returns why a resource waits, if another host is about to take over its work from `lost`.
fn pending_takeover(state: &StateMachine, stack: StackId, lost: &Text) -> Option<WaitReason> {
    let mut waits = sample_resources(state, stack).filter_map(|id| state.explain(id));
    waits.find(|wait| matches!(wait, WaitReason::Takeover { host, .. } if host == lost))
}

fn publication_problem(state: &StateMachine, view: &StackView<'_>) -> Option<Message> {
    if !view.row.options.publishes_state || view.row.abandoning {
        return None;
    }
    let stack = view.row.name.clone();
    if publication::blocking_outcome(state, view.id) == Some(Outcome::Locked) {
        return Some(Message::WaitingForBackendLock { stack });
    }
    let is_unpublished = publication::has_failed(&publication::progress(state, view.id)?)
        || super::is_deletion_unpublished(state, view.id);
    is_unpublished.then_some(Message::StateNotPublished { stack })
}

/// Builds the message that tells the operator how to approve the stack's pending actions.
pub(crate) fn approvals_pending(view: &StackView<'_>) -> Message {
    Message::ApprovalsPending {
        stack: view.row.name.clone(),
        count: view.held as u64,
    }
}

/// Returns a bounded sample of resources for explaining a stack's status: the first resources by
/// name, plus resources that have failed attempts or await approval.
pub(crate) fn sample_resources(
    state: &StateMachine,
    stack: StackId,
) -> impl Iterator<Item = ResourceId> {
    let first = state.resources_after(stack, None);
    let failed = state.resources_with_failures(stack);
    let held = held_instances(state, stack).map(|(_, owner)| owner);
    let all = first.take(MAX_RESOURCES_SCANNED);
    let all = all.chain(failed.take(MAX_RESOURCES_SCANNED)).chain(held);
    let mut visited = HashSet::new();
    all.filter(move |id| visited.insert(*id))
}

/// Returns up to `MAX_RESOURCES_SCANNED` instances whose actions await approval, each with the id
/// of its resource.
fn held_instances(
    state: &StateMachine,
    stack: StackId,
) -> impl Iterator<Item = (InstanceId, ResourceId)> {
    let held = state.held_after(stack, InstanceId(0));
    held.take(MAX_RESOURCES_SCANNED)
        .filter_map(|(id, _)| Some((id, state.instance(id)?.row.resource)))
}

/// Builds a message that names the stack's resources in `phase`, which is either failed or on hold.
/// Skips resources that are on hold for an approval, because [`approvals_pending`] reports those.
fn summarize_phase(state: &StateMachine, view: &StackView<'_>, phase: Phase) -> Option<Message> {
    let has_phase = |id| {
        state
            .resource_brief(id)
            .is_some_and(|it| it.phase == Some(phase))
    };
    let (count, held) = match phase {
        Phase::OnHold if view.counts.on_hold > 0 => {
            let held = held_instances(state, view.id).filter(|(id, owner)| {
                has_phase(*owner) && state.deposed(*owner).all(|it| it.id != *id)
            });
            (view.counts.on_hold, held.map(|(_, owner)| owner).collect())
        }
        Phase::Failed => (view.counts.failed, HashSet::new()),
        _ => return None,
    };
    let count = count.checked_sub(held.len() as u64).filter(|it| *it > 0)?;
    let names: Vec<&str> = sample_resources(state, view.id)
        .filter(|id| has_phase(*id) && !held.contains(id))
        .filter_map(|id| Some(&**state.resource_brief(id)?.name))
        .take(MAX_NAMED_RESOURCES)
        .collect();
    let more = count.saturating_sub(names.len() as u64);
    let first = names.first().map(|name| Text::from(*name));
    let names = first.is_some().then(|| names.join(", ").into());
    Some(match phase {
        Phase::OnHold => Message::ResourcesOnHold { first, names, more },
        _ => Message::ResourcesFailed { first, names, more },
    })
}

/// A replaced instance whose deletion has failed. The stack's count of failed resources omits this
/// failure, because the replacement may be up to date.
struct FailedDeletion {
    resource: Text,
    instance: InstanceId,
    wait: Message,
}

impl FailedDeletion {
    fn message(&self, error: Option<&str>) -> Message {
        let reason = match error {
            Some(error) => format!("{}: {error}", self.wait),
            None => self.wait.to_string(),
        };
        Message::ReplacedInstanceBlocked {
            resource: self.resource.clone(),
            instance: self.instance.0,
            cause: self.wait.code().into(),
            reason: reason.into(),
        }
    }
}

fn failed_deletion(state: &StateMachine, stack: StackId) -> Option<FailedDeletion> {
    let retrying = state.resources_with_failures(stack);
    retrying.take(MAX_RESOURCES_SCANNED).find_map(|id| {
        let (instance, wait @ WaitReason::Failed { .. }) = replaced_instance(state, id)? else {
            return None;
        };
        Some(FailedDeletion {
            resource: state.resource_brief(id)?.name.clone(),
            instance,
            wait: wait.message(0),
        })
    })
}

/// Finds the first ready resource that cannot start because no engine has a required label, and
/// returns its wait reason.
fn missing_label(state: &StateMachine, stack: StackId) -> Option<Message> {
    let label_reason = |id| {
        let resource = state.resource(id)?;
        let reason = state
            .explain(id)
            .filter(|_| resource.phase == Some(Phase::Ready))?;
        let is_missing = matches!(reason, WaitReason::LabelMissing { .. });
        is_missing.then(|| blocked(resource.name, &reason.message(0), false))
    };
    let mut ids = state
        .resources_after(stack, None)
        .take(MAX_RESOURCES_SCANNED);
    ids.find_map(label_reason)
}

/// Returns a message if the namespace's policy delays the stack's actions. Either the limit on
/// concurrent actions is reached, or no engine in the namespace's pool can run an action.
fn policy_wait(state: &StateMachine, stack: StackId) -> Option<Message> {
    let policy = anneal_policy::Policy::of_stack(state, stack);
    action_limit(state, &policy).or_else(|| {
        policy.pool.as_ref()?;
        let ids = state.resources_after(stack, None);
        (ids.take(MAX_RESOURCES_SCANNED))
            .find_map(|id| missing_pool(state, &policy, &state.resource(id)?))
    })
}

/// Returns a message if no engine in the cluster accepts work.
fn missing_engine(state: &StateMachine, view: &StackView<'_>) -> Option<Message> {
    let mut engines = state.engines();
    let has_engine = engines.any(|engine| engine.row.lease == LeaseState::Live);
    (!has_engine).then(|| out_of_service(state, &view.row.name))
}

/// Returns the wait reason of a failed deletion, or else of the first unsettled resource or replaced
/// instance. Used when the stack is stuck although no declared resource has failed or is held.
fn first_wait_reason(state: &StateMachine, stack: &StackView<'_>, now_ms: u64) -> Option<Message> {
    let wait_reason = |id| {
        let resource = state.resource(id)?;
        let wait = match resource_wait(state, &resource)? {
            WaitReason::Settled => replaced_instance(state, id)?.1,
            wait => wait,
        };
        let is_deleting = resource.phase == Some(Phase::Unwanted) && stack.row.deleting;
        let reason = wait_message(state, &resource, &wait, now_ms);
        Some(blocked(resource.name, &reason, is_deleting))
    };
    let failed = (state.resources_with_failures(stack.id))
        .take(MAX_RESOURCES_SCANNED)
        .filter(|id| matches!(state.explain(*id), Some(WaitReason::Failed { .. })));
    let first = (state.resources_after(stack.id, None)).take(MAX_RESOURCES_SCANNED);
    failed.chain(first).find_map(wait_reason)
}

/// Builds a message that names the resource blocking a stack and explains why it is waiting.
fn blocked(resource: &Text, wait: &Message, is_deleting: bool) -> Message {
    blocked_by(resource, wait.code(), &wait.to_string(), is_deleting)
}

fn blocked_by(resource: &Text, cause: &str, reason: &str, is_deleting: bool) -> Message {
    let (resource, cause, reason) = (resource.clone(), cause.into(), reason.into());
    if is_deleting {
        Message::DeletionBlocked {
            resource,
            cause,
            reason,
        }
    } else {
        Message::ResourceBlocked {
            resource,
            cause,
            reason,
        }
    }
}

impl Api {
    /// Adds details to the stack's status message: the first action that awaits approval, and the
    /// error of a failed deletion. They may quote a provider, so they are redacted according to
    /// `disclosure`.
    pub(crate) fn add_provider_details(&self, stack: &mut v1::Stack, disclosure: Disclosure) {
        let id = StackId(stack.id);
        let position = |stack: &v1::Stack, code| {
            let mut details = stack.reason_details.iter();
            details.position(|message| message.code == code)
        };
        let redacted = |resource: &str, message: &Message| {
            let mut text = message.to_string();
            if let Some(redactor) = self.redactor(id, disclosure) {
                redactor.load_resource(resource);
                redactor.text(&mut text);
            }
            text
        };
        if let Some(at) = position(stack, codes::REPLACED_INSTANCE_BLOCKED)
            && let Some((failed, error)) = self.deletion_error(id)
        {
            let error = redacted(&failed.resource, &error);
            stack.reason_details[at] = coded(&failed.message(Some(&error)));
        }
        // A resource that an update removes has the code `resource_blocked`.
        let is_deletion = |it: &&mut v1::CodedMessage| match &*it.code {
            codes::DELETION_BLOCKED => true,
            codes::REPLACED_INSTANCE_BLOCKED => false,
            _ => it.argument("cause") == Some(codes::FAILED),
        };
        if let Some(details) = stack.reason_details.iter_mut().find(is_deletion)
            && let Some(resource) = details.argument("resource").map(Text::from)
            && let Some(error) = self.resource_error(id, &resource)
        {
            let [cause, reason] =
                ["cause", "reason"].map(|name| details.argument(name).unwrap_or_default());
            let reason = format!("{reason}: {}", redacted(&resource, &error));
            let is_deleting = details.code == codes::DELETION_BLOCKED;
            *details = coded(&blocked_by(&resource, cause, &reason, is_deleting));
        }
        if let Some(at) = position(stack, codes::APPROVALS_PENDING)
            && let Some((resource, hold)) = self.replica.read(|state| first_hold(state, id))
        {
            let message = Message::ResourceBlocked {
                cause: hold.code().into(),
                reason: redacted(&resource, &hold).into(),
                resource,
            };
            stack.reason_details.insert(at + 1, coded(&message));
        }
        stack.reason = stack_reason(&stack.reason_details);
    }

    /// Returns the provider's error for the last failed action of a resource, if it can be read.
    fn resource_error(&self, stack: StackId, name: &str) -> Option<Message> {
        self.replica.read_then(
            |state| {
                let resource = state.resource(state.resource_named(stack, name)?)?;
                let remaining = resource
                    .current
                    .or_else(|| state.deposed(resource.id).next());
                Some((resource.id, remaining.map(|instance| instance.id)))
            },
            |found, rows| {
                let (resource, instance) = found?;
                last_error_message(rows, resource, instance).ok()?
            },
        )
    }

    /// Returns the stack's first failed deletion and the provider's error message. Returns `None`
    /// if storage cannot be read, because the message is only an optional detail of the stack's
    /// status.
    fn deletion_error(&self, stack: StackId) -> Option<(FailedDeletion, Message)> {
        self.replica.read_then(
            |state| failed_deletion(state, stack),
            |failed, rows| {
                let failed = failed?;
                let error = error_message(rows, RetrySubject::Instance(failed.instance)).ok()??;
                Some((failed, error))
            },
        )
    }
}

/// Finds the stack's first action that awaits approval. Returns the resource's name and the reason
/// why approval is needed.
fn first_hold(state: &StateMachine, stack: StackId) -> Option<(Text, Message)> {
    let (id, reason) = state.held_after(stack, InstanceId(0)).next()?;
    let owner = state.resource_brief(state.instance(id)?.row.resource)?;
    Some((owner.name.clone(), reason.message()))
}
