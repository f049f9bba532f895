//! Pauses resources at their hooks until an operator clears them. The hooks are re-armed each time
//! a user submits the stack, even if the template is unchanged.
//!
//! This module only reads the state, and returns each decision as a [`HookChange`].

mod composite;

pub(crate) use composite::{awaits_enclosing_update, waiting_hook};

use self::composite::{contents, is_gate, removed_contents};
use crate::command::{Hook, Hooks};
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, StackId, Text};
use crate::message::Message;
use crate::outcome::{Rejection, WaitReason};
use crate::readiness::Readiness;
use crate::row::{Action, HookRow};
use crate::state::State;

/// The new state of a resource's hooks, and its consequences.
#[must_use]
pub(crate) struct HookChange {
    pub(crate) resource: ResourceId,
    pub(crate) hooks: HookRow,
    /// Removed resources whose deletion may no longer have to wait for this resource's hooks.
    pub(crate) released: Vec<ResourceId>,
    pub(crate) event: Option<(EventKind, Message)>,
}

impl HookChange {
    fn proceed(resource: ResourceId, pending: Hooks) -> HookChange {
        HookChange {
            resource,
            hooks: HookRow {
                pending,
                waiting_at: None,
            },
            released: Vec::new(),
            event: None,
        }
    }

    fn wait(state: &State, id: ResourceId, hook: Hook) -> HookChange {
        let mut change = HookChange::proceed(id, pending_hooks(state, id));
        let message = Message::HookReached {
            action: hook.action().into(),
            hook: hook.as_str().into(),
        };
        change.hooks.waiting_at = Some(hook);
        change.event = Some((EventKind::AtHook, message));
        change
    }
}

fn pending_hooks(state: &State, id: ResourceId) -> Hooks {
    let hooks = state.resource(id).row.hooks.as_deref();
    hooks.map(|hooks| hooks.pending).unwrap_or_default()
}

pub(crate) fn is_at_hook(state: &State, id: ResourceId) -> bool {
    let hooks = state.resource(id).row.hooks.as_deref();
    hooks.is_some_and(|hooks| hooks.waiting_at.is_some())
}

/// Returns whether the resource is paused, or has yet to pass its `pre-update` hook.
pub(crate) fn delays_update(state: &State, id: ResourceId) -> bool {
    is_at_hook(state, id) || pending_hooks(state, id).contains(Hook::PreUpdate)
}

/// Postpones `action` indefinitely if the resource is paused at a hook (a breakpoint that an
/// operator must clear). Otherwise returns `None`.
///
/// A delete also waits for the `pre-update` hook of an enclosing group or nested template.
pub(crate) fn hook_readiness(state: &State, id: ResourceId, action: Action) -> Option<Readiness> {
    let own = state.resource(id).row.hooks.as_deref();
    let hook = own.and_then(|hooks| hooks.waiting_at).or_else(|| {
        let waits = action == Action::Delete && awaits_enclosing_update(state, id);
        waits.then_some(Hook::PreUpdate)
    })?;
    Some(Readiness::Later(action, u64::MAX, WaitReason::Hook(hook)))
}

/// Pauses the resource if its next action has a `pre-*` hook that an operator has not cleared yet.
/// `is_deletable` tells whether no other rule blocks the deletion of an instance.
pub(crate) fn before_action(
    state: &State,
    id: ResourceId,
    is_deletable: impl FnOnce(InstanceId) -> bool,
) -> Option<HookChange> {
    reached_hook(state, id, is_deletable).map(|hook| HookChange::wait(state, id, hook))
}

fn reached_hook(
    state: &State,
    id: ResourceId,
    is_deletable: impl FnOnce(InstanceId) -> bool,
) -> Option<Hook> {
    let resource = state.resource(id);
    let hooks = resource
        .row
        .hooks
        .as_deref()
        .filter(|armed| armed.waiting_at.is_none())?;
    let if_pending = |hook: Hook| hooks.pending.contains(hook).then_some(hook);
    if resource.definition().is_none() {
        let is_deletable = is_deletable(resource.current?);
        return if_pending(Hook::PreDelete).filter(|_| is_deletable);
    }
    if resource.unsettled > 0 {
        return None;
    }
    if is_gate(state, id) {
        // This internal resource stands in for a group or nested template. It can be newer than the
        // group, so its state does not show whether the group is being created or updated. Use
        // whichever hook is pending.
        return if_pending(Hook::PreCreate).or(if_pending(Hook::PreUpdate));
    }
    let Some(current) = resource.current else {
        return if_pending(Hook::PreCreate);
    };
    let row = &state.instance(current).row;
    match (row.is_absent(), row.is_present() && state.wanted(current)) {
        (true, _) => if_pending(Hook::PreCreate),
        (_, true) => if_pending(Hook::PreUpdate),
        _ => None,
    }
}

/// Pauses the resource after a successful action, if the post-action `hook` has not been cleared.
pub(crate) fn after_action(state: &State, id: ResourceId, hook: Hook) -> Option<HookChange> {
    let pending = pending_hooks(state, id);
    // Adding a hook to an existing group or nested template creates an internal resource for the
    // hook. To the user, this is an update of the group, so pause at `post-update` instead of
    // `post-create`.
    let ends_update = hook == Hook::PostCreate
        && pending.contains(Hook::PostUpdate)
        && contents(state, id).next().is_some();
    let hook = if ends_update { Hook::PostUpdate } else { hook };
    pending
        .contains(hook)
        .then(|| HookChange::wait(state, id, hook))
}

/// The hooks of a resource at the start of a change, and the work that is needed to reach them.
pub(crate) struct Arming {
    pub(crate) change: HookChange,
    /// The resource represents a group or nested template, and may be unchanged even though the
    /// contents change. Only a forced update reaches its `post-update` hook.
    pub(crate) forces_update: bool,
    /// The resource must stop at its `pre-update` hook, even if the resource is up to date.
    pub(crate) unsettles: bool,
}

/// Activates the resource's hooks for a new change. Skips the create hooks for an existing object,
/// and the update hooks for a new object.
pub(crate) fn arm(state: &State, id: ResourceId) -> Arming {
    let hooks = state
        .resource(id)
        .policy()
        .map(|policy| policy.hooks)
        .unwrap_or_default();
    let has_existed = |id: ResourceId| {
        let current = state.resource(id).current;
        current.is_some_and(|current| state.instance(current).row.seen_present)
    };
    let has_contents = !hooks.is_empty() && contents(state, id).any(has_existed);
    let passed = if has_contents || has_existed(id) {
        [Hook::PreCreate, Hook::PostCreate]
    } else {
        [Hook::PreUpdate, Hook::PostUpdate]
    };
    let pending = passed.into_iter().fold(hooks, Hooks::without);
    Arming {
        change: HookChange {
            released: removed_contents(state, id),
            ..HookChange::proceed(id, pending)
        },
        forces_update: has_contents && pending.contains(Hook::PostUpdate),
        unsettles: pending.contains(Hook::PreUpdate),
    }
}

/// Clears the hook at which the resource or composite `name` is waiting.
pub(crate) fn clear(
    state: &State,
    stack: StackId,
    name: &Text,
    hook: Hook,
) -> Result<HookChange, Rejection> {
    let id = match (
        waiting_hook(state, stack, name),
        state.find_resource(stack, name),
    ) {
        (Some((id, waiting_at)), _) if waiting_at == hook => id,
        (None, Err(rejection)) => return Err(rejection),
        _ => {
            return Err(Rejection::NotAtHook {
                name: name.clone(),
                hook,
            });
        }
    };
    let message = Message::HookCleared {
        hook: hook.as_str().into(),
    };
    Ok(HookChange {
        released: removed_contents(state, id),
        event: Some((EventKind::HookCleared, message)),
        ..HookChange::proceed(id, pending_hooks(state, id).without(hook))
    })
}

/// Discards the pending create and update hooks of a resource that has settled. Its delete hooks
/// stay pending.
pub(crate) fn disarm(state: &State, id: ResourceId) -> Option<HookChange> {
    let pending = state.resource(id).row.hooks.as_deref()?.pending;
    let kept = [Hook::PreDelete, Hook::PostDelete]
        .into_iter()
        .filter(|hook| pending.contains(*hook));
    Some(HookChange::proceed(id, kept.collect()))
}
