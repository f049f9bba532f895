//! Views of resources and instances, and explanations of why they are waiting.

use crate::StateMachine;
use crate::command::{DriftPolicy, ExistingObject, Hook, Policy};
use crate::hook::waiting_hook;
use crate::id::{InstanceId, ResourceId, RetrySubject, StackId, Text};
use crate::outcome::WaitReason;
use crate::readiness::Readiness;
use crate::row::{Action, DesiredRow, InstanceRow};
use crate::rules::create_update::apply_readiness;
use crate::rules::delete::delete_readiness;
use crate::rules::drift::drift_policy;
use crate::rules::failure::failed_without_retry;
use crate::rules::phase::{failed_with_leftover, is_idle_in_fallback};
use crate::rules::placement::{instance_host, required_host};
use crate::rules::probe::probe_readiness;
use crate::rules::takeover::takeover_ms;
use crate::state::State;
use crate::view::{Phase, Work};

/// A read-only view of a resource.
#[derive(Clone, Debug)]
pub struct ResourceView<'s> {
    pub id: ResourceId,
    pub stack: StackId,
    pub name: &'s Text,
    /// The desired state, or `None` if the resource is not in the template.
    pub desired: Option<&'s DesiredRow>,
    /// The resource's policy, or `None` for the default policy.
    pub policy: Option<&'s Policy>,
    /// The resource's phase. If it has no definition and no instances, this is `None` and listings
    /// omit the resource.
    pub phase: Option<Phase>,
    pub current: Option<InstanceView<'s>>,
    /// The declared resource type, falling back to the type of the current instance.
    pub type_name: Option<&'s Text>,
    /// Number of dependencies that are not settled.
    pub unsettled: u32,
    /// Number of failed attempts to reach the current desired state. The error message is in the
    /// `Retry` row.
    pub attempts: u32,
    /// The error that made the resource fall back to its previous definition, if any.
    pub fallback_reason: Option<&'s Text>,
    /// An existing object to import instead of creating a new object.
    pub import: Option<&'s ExistingObject>,
    /// What the applied plan read from a read-only resource that has yet to store the result.
    pub planned_result: Option<&'s bytes::Bytes>,
    /// The hook at which the resource is waiting.
    pub at_hook: Option<Hook>,
}

/// A read-only view of an instance.
#[derive(Clone, Copy, Debug)]
pub struct InstanceView<'s> {
    pub id: InstanceId,
    pub row: &'s InstanceRow,
    /// `false` if the instance is obsolete and due to be deleted.
    pub wanted: bool,
}

impl StateMachine {
    /// Returns the hook at which the resource, nested template or group `name` is waiting.
    pub fn hook_at(&self, stack: StackId, name: &str) -> Option<Hook> {
        waiting_hook(&self.state, stack, name).map(|(_, hook)| hook)
    }

    pub fn resource(&self, id: ResourceId) -> Option<ResourceView<'_>> {
        let state = &self.state;
        let resource = state.resources.get(&id)?;
        let current = resource.current.and_then(|current| self.instance(current));
        let definition = resource
            .definition()
            .or(current.map(|current| current.row.definition));
        Some(ResourceView {
            id,
            stack: resource.row.stack,
            name: &resource.row.name,
            desired: resource.desired(),
            policy: resource.policy(),
            phase: resource.phase,
            current,
            type_name: definition.map(|definition| state.type_name(definition)),
            unsettled: resource.unsettled,
            attempts: resource
                .retry_state
                .as_ref()
                .map_or(0, |retry_state| retry_state.attempts),
            fallback_reason: resource
                .fallback()
                .and_then(|previous| previous.failure.as_ref()),
            import: resource.row.import.as_deref(),
            planned_result: resource.row.planned_result.as_deref(),
            at_hook: resource
                .row
                .hooks
                .as_deref()
                .and_then(|hooks| hooks.waiting_at),
        })
    }

    /// Looks up a resource by name.
    pub fn resource_named(&self, stack: StackId, name: &str) -> Option<ResourceId> {
        self.state.stacks.get(&stack)?.names.get(name).copied()
    }

    /// Iterates over a stack's resources in name order, starting after `after` if given.
    pub fn resources_after(
        &self,
        stack: StackId,
        after: Option<&Text>,
    ) -> impl Iterator<Item = ResourceId> {
        use std::ops::Bound::{Excluded, Unbounded};
        let from = after.map_or(Unbounded, |after| Excluded(after.clone()));
        let stack = self.state.stacks.get(&stack).into_iter();
        stack.flat_map(move |stack| stack.names.iter_from(from.as_ref()).map(|(_, id)| *id))
    }

    pub fn instance(&self, id: InstanceId) -> Option<InstanceView<'_>> {
        let instance = self.state.instances.get(&id)?;
        Some(InstanceView {
            id,
            row: &instance.row,
            wanted: self.state.wanted(id),
        })
    }

    /// Returns a resource's deposed instances, oldest first.
    pub fn deposed(&self, id: ResourceId) -> impl Iterator<Item = InstanceView<'_>> {
        let resource = self.state.resources.get(&id).into_iter();
        let ids = resource.flat_map(|resource| resource.deposed());
        ids.filter_map(|id| self.instance(id))
    }

    /// Returns the drift policy that applies to an instance.
    pub fn drift_policy(&self, id: InstanceId) -> Option<DriftPolicy> {
        self.state.instances.get(&id)?;
        Some(drift_policy(&self.state, id))
    }

    /// Returns the reason a resource is waiting, or [`WaitReason::Settled`] if no action is needed.
    pub fn explain(&self, id: ResourceId) -> Option<WaitReason> {
        let state = &self.state;
        let resource = state.resources.get(&id)?;
        let fallback = resource
            .fallback()
            .and_then(|previous| previous.fallback_after);
        if let Some(attempts) = fallback.filter(|_| is_idle_in_fallback(state, id)) {
            return Some(failed_without_retry(attempts));
        }
        if failed_with_leftover(state, id) {
            let attempts = resource
                .retry_state
                .as_ref()
                .map_or(0, |retry_state| retry_state.attempts);
            return Some(failed_without_retry(attempts));
        }
        let readiness = apply_readiness(state, id, |_| false);
        let failed = matches!(
            readiness,
            Readiness::Blocked(WaitReason::Failed { .. })
                | Readiness::Later(_, _, WaitReason::Failed { .. })
        );
        let can_apply = !failed && matches!(readiness, Readiness::Now(_) | Readiness::Later(..));
        if let Some(current) = resource.current
            && !resource.settled
            && !can_apply
        {
            // If the current instance must first be probed or deleted, explain that action instead
            // of the resource's create or update.
            let instance = instance_readiness(state, current);
            let is_halted = failed && state.stack(resource.row.stack).blocker().is_some();
            let is_ready = matches!(instance, Readiness::Now(_)) && !is_halted;
            if is_ready || (instance != Readiness::Idle && !failed) {
                return self.explain_instance(current);
            }
        }
        let type_name = resource
            .definition()
            .map(|definition| state.type_name(definition));
        let host = required_host(state, id).ok().flatten();
        let reason = self.wait_reason(resource.row.stack, readiness, type_name, host.clone());
        let missing = match (&reason, type_name) {
            (WaitReason::Ready | WaitReason::Parallelism(_), Some(type_name)) => {
                missing_label(state, id, type_name, host)
            }
            _ => None,
        };
        Some(missing.unwrap_or(reason))
    }

    /// Returns the reason an instance's probe or delete is waiting.
    pub fn explain_instance(&self, id: InstanceId) -> Option<WaitReason> {
        let state = &self.state;
        let row = &state.instances.get(&id)?.row;
        let readiness = instance_readiness(state, id);
        let type_name = Some(state.type_name(row.definition));
        let host = instance_host(state, id);
        let stack = state.resource(row.resource).row.stack;
        let reason = self.wait_reason(stack, readiness, type_name, host);
        Some(match (reason, &row.effect) {
            (WaitReason::HostGone(host), Some(effect)) if row.pinned_host() == Some(&host) => {
                let action = effect.action;
                WaitReason::CallHostLost { action, host }
            }
            (reason, _) => reason,
        })
    }

    /// Returns the resources that have failed at least once since their last success. May contain
    /// duplicates.
    pub fn resources_with_failures(&self, id: StackId) -> impl Iterator<Item = ResourceId> {
        let stack = self.state.stacks.get(&id).into_iter();
        stack
            .flat_map(|stack| &stack.retrying)
            .map(|subject| match subject {
                RetrySubject::Resource(id) => *id,
                RetrySubject::Instance(id) => self.state.instance(*id).row.resource,
            })
    }

    /// Returns the first resource that blocks the stack, and the reason. Used to explain a `failed`
    /// stack status.
    ///
    /// A resource blocks the stack if it has failed, is on hold, or cannot run on any live engine.
    pub fn blocking_resource(&self, id: StackId) -> Option<(ResourceId, WaitReason)> {
        let stack = self.state.stacks.get(&id)?;
        let retrying = self.resources_with_failures(id);
        let work = stack.ready.keys().map(|work| match work {
            Work::Apply(id) => *id,
            Work::Probe(id) | Work::Delete(id) => self.state.instance(*id).row.resource,
        });
        let on_hold = stack
            .names
            .values()
            .copied()
            .filter(|_| stack.counts.on_hold > 0);
        let fallback = stack.fallbacks.iter().copied();
        let held = stack.held.iter();
        let held = held.map(|id| self.state.instance(*id).row.resource);
        let explained = retrying
            .chain(fallback)
            .chain(work)
            .chain(held)
            .chain(on_hold)
            .filter_map(|id| Some((id, self.explain(id)?)));
        let mut stuck = explained.filter(|(_, reason)| {
            matches!(
                reason,
                WaitReason::Failed { .. }
                    | WaitReason::OnHold(_)
                    | WaitReason::Held(_)
                    | WaitReason::HostGone(_)
                    | WaitReason::CallHostLost { .. }
                    | WaitReason::TypeNotOfferedOn { .. }
                    | WaitReason::HostsDiffer(..)
                    | WaitReason::TypeNotOffered(_)
                    | WaitReason::NoWorker(_)
            )
        });
        stuck.next()
    }

    fn wait_reason(
        &self,
        stack: StackId,
        readiness: Readiness,
        type_name: Option<&Text>,
        host: Option<Text>,
    ) -> WaitReason {
        let state = &self.state;
        let is_probe = matches!(
            readiness,
            Readiness::Now(Action::Probe) | Readiness::Later(Action::Probe, ..)
        );
        let blocker = if is_probe {
            state.stack(stack).blocker()
        } else {
            state.blocker(state.stack(stack))
        };
        let offer = |type_name| state.offer_for(stack, type_name);
        match (readiness, blocker) {
            (Readiness::Idle, _) => WaitReason::Settled,
            (Readiness::Blocked(reason), _)
            | (Readiness::Later(_, _, reason @ WaitReason::Failed { .. }), _) => reason,
            (Readiness::Now(_) | Readiness::Later(..), Some(blocker)) => WaitReason::Stack(blocker),
            (Readiness::Later(_, _, reason), None) => reason,
            (Readiness::Now(_), None) => match (type_name, host) {
                (Some(type_name), host)
                    if !state.reachable(offer(type_name), None) && host.is_none() =>
                {
                    if state.types.contains_key(offer(type_name)) {
                        WaitReason::NoWorker(type_name.clone())
                    } else {
                        WaitReason::TypeNotOffered(type_name.clone())
                    }
                }
                (Some(type_name), Some(host))
                    if !state.reachable(offer(type_name), Some(&host)) =>
                {
                    if state.is_live(&host) {
                        WaitReason::TypeNotOfferedOn {
                            host,
                            type_name: type_name.clone(),
                        }
                    } else if let Some(at_ms) =
                        takeover_ms(state, state.stack(stack), offer(type_name), &host)
                    {
                        WaitReason::Takeover { host, at_ms }
                    } else {
                        WaitReason::HostGone(host)
                    }
                }
                (Some(type_name), host) if !state.is_served(offer(type_name), host.as_deref()) => {
                    WaitReason::OutOfService
                }
                _ => self.dispatch_wait_reason(stack),
            },
        }
    }

    /// Explains why ready work has not started: either the stack is at its parallelism limit or the
    /// work has not been dispatched yet.
    fn dispatch_wait_reason(&self, stack: StackId) -> WaitReason {
        let stack = self.state.stack(stack);
        let limit = stack.row.options.parallelism;
        match limit.filter(|limit| stack.running >= u64::from(*limit)) {
            Some(limit) => WaitReason::Parallelism(limit),
            None => WaitReason::Ready,
        }
    }
}

/// Returns `WaitReason::LabelMissing` if some engines could run the resource's action, but each
/// lacks a label that the resource's placement requires.
fn missing_label(
    state: &State,
    id: ResourceId,
    type_name: &Text,
    host: Option<Text>,
) -> Option<WaitReason> {
    let labels = &state.resource(id).policy()?.placement.labels;
    if labels.is_empty() {
        return None;
    }
    let type_name = state.offer_for(state.resource(id).row.stack, type_name);
    let eligible = state.engines.values().filter(|engine| {
        let on_host = host.as_ref().is_none_or(|host| engine.row.host == *host);
        !engine.expired() && engine.offers(type_name) && on_host
    });
    // Report a label from the engine with the fewest missing labels, since that is the easiest fix.
    let missing = eligible.map(|engine| {
        let missing = labels
            .iter()
            .filter(|label| !engine.row.labels.contains(label));
        missing.collect::<Vec<_>>()
    });
    let (name, value) = missing.min_by_key(Vec::len)?.first().copied()?;
    Some(WaitReason::LabelMissing {
        name: name.clone(),
        value: value.clone(),
    })
}

fn instance_readiness(state: &State, id: InstanceId) -> Readiness {
    match probe_readiness(state, id) {
        Readiness::Idle => delete_readiness(state, id, |_| false),
        other => other,
    }
}
