//! Pauses resources at their hooks until an operator clears them. The hooks are re-armed each time
//! a user submits the stack, even if the template is unchanged.

mod composite;

pub(crate) use composite::{awaits_enclosing_update, waiting_hook};

use self::composite::{contents, is_gate};
use crate::command::{ConsentScope, Hook, Hooks, Policy};
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{ResourceId, StackId, Text};
use crate::level::Feature;
use crate::message::Message;
use crate::outcome::{Outcome, Rejection, WaitReason};
use crate::permit::{Evidence, Permit};
use crate::row::{Action, HookRow};
use crate::rules::Readiness;
use crate::rules::delete::delete_readiness;
use crate::state::State;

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

/// Returns the pre-action hook that the resource has just reached, if any.
fn reached_hook(state: &State, id: ResourceId) -> Option<Hook> {
    let resource = state.resource(id);
    let hooks = resource
        .row
        .hooks
        .as_deref()
        .filter(|armed| armed.waiting_at.is_none())?;
    let if_pending = |hook: Hook| hooks.pending.contains(hook).then_some(hook);
    if resource.definition().is_none() {
        let readiness = delete_readiness(state, resource.current?, |_| false);
        let is_deletable = matches!(readiness, Readiness::Now(_) | Readiness::Later(..));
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

impl ApplyContext<'_> {
    /// Called when a user submits the stack. Makes the hooks of all resources pending again, even
    /// if an operator cleared them during an earlier change.
    pub(crate) fn arm_all_hooks(&mut self, stack: StackId, consent: ConsentScope) {
        let hooked: Vec<ResourceId> = self.state.stack(stack).hooked.iter().copied().collect();
        hooked
            .into_iter()
            .for_each(|id| self.arm_hooks(id, consent));
    }

    /// Activates the resource's hooks (breakpoints) for a new change. Skips the create hooks for an
    /// existing object, and the update hooks for a new object.
    pub(crate) fn arm_hooks(&mut self, id: ResourceId, consent: ConsentScope) {
        let resource = self.state.resource(id);
        let hooks = resource.policy().map(|policy| policy.hooks);
        let has_existed = |id: ResourceId| {
            let current = self.state.resource(id).current;
            current.is_some_and(|current| self.state.instance(current).row.seen_present)
        };
        let has_hooks = hooks.is_some_and(|hooks| !hooks.is_empty());
        let has_contents = has_hooks && contents(self.state, id).any(has_existed);
        let passed = if has_contents || has_existed(id) {
            [Hook::PreCreate, Hook::PostCreate]
        } else {
            [Hook::PreUpdate, Hook::PostUpdate]
        };
        let pending = passed
            .into_iter()
            .fold(hooks.unwrap_or_default(), Hooks::without);
        self.set_planned_result(id, None);
        self.force_update_if_configured(id, consent);
        self.set_hooks(id, pending, None);
        self.wake_removed_contents(id);
        if has_contents && pending.contains(Hook::PostUpdate) {
            // This resource represents a group or nested template, and may be unchanged even though
            // the contents change. Force an update, so that the `post-update` hook fires.
            self.force_update(id);
        }
        if pending.contains(Hook::PreUpdate) {
            self.unsettle(id);
        }
    }

    /// Checks again whether the resources removed from a group or nested template can be deleted.
    /// The group's `pre-update` hook blocks those deletions.
    ///
    /// Does nothing unless `id` is the internal resource `GROUP//hooks`, to which that hook is
    /// attached.
    fn wake_removed_contents(&mut self, id: ResourceId) {
        if is_gate(self.state, id) {
            let is_removed = |id: &ResourceId| self.state.resource(*id).definition().is_none();
            let removed: Vec<ResourceId> = contents(self.state, id).filter(is_removed).collect();
            removed.into_iter().for_each(|id| self.enqueue(id));
        }
    }

    /// Clears the fingerprint of an `always_update` or read-only resource to force an update.
    fn force_update_if_configured(&mut self, id: ResourceId, consent: ConsentScope) {
        let resource = self.state.resource(id);
        let is_set = |flag: fn(&Policy) -> bool| resource.policy().is_some_and(flag);
        let (always_update, read_only) = (is_set(|it| it.always_update), is_set(|it| it.read_only));
        let current = resource.current.filter(|_| always_update || read_only);
        let Some(current) = current.filter(|id| self.state.instance(*id).row.is_present()) else {
            return;
        };
        let row = &self.state.instance(current).row;
        match resource.definition() {
            None => {}
            Some(_) if !read_only => self.grant_for_revision(id, consent, self.pending_grant(id)),
            // A plan has already read the resource, and lists an update if the result has changed.
            Some(_) if consent == ConsentScope::Plan && self.state.has(Feature::Permits) => return,
            // The user did not edit this read-only resource, so any new values must come from an
            // external change. Attribute them to drift, not to the user's submission.
            Some(desired) if desired == row.definition && row.fingerprint.is_some() => {
                self.record_drift(id)
            }
            Some(_) => {}
        }
        self.force_update(id);
    }

    /// Makes the resource's object due for an update, unless an action is already running.
    pub(crate) fn force_update(&mut self, id: ResourceId) {
        let current = self.state.resource(id).current;
        if let Some(current) = current.filter(|id| self.state.instance(*id).row.is_present()) {
            self.edit(current, |row| row.fingerprint = None);
        }
    }

    /// Pauses the resource if its next action has a `pre-*` hook that an operator has not cleared
    /// yet.
    pub(crate) fn reach_hook(&mut self, id: ResourceId) {
        if !self.loading
            && let Some(hook) = reached_hook(self.state, id)
        {
            self.wait_at(id, hook);
        }
    }

    /// Called after a successful action. If the post-action `hook` is set and has not been cleared
    /// yet, pauses the resource there and returns `true`.
    pub(crate) fn reach_hook_after(&mut self, id: ResourceId, hook: Hook) -> bool {
        let pending = self.pending_hooks(id);
        // Adding a hook to an existing group or nested template creates an internal resource for
        // the hook. To the user, this is an update of the group, so pause at `post-update` instead
        // of `post-create`.
        let ends_update = hook == Hook::PostCreate
            && pending.contains(Hook::PostUpdate)
            && contents(self.state, id).next().is_some();
        let hook = if ends_update { Hook::PostUpdate } else { hook };
        let waits = pending.contains(hook);
        if waits {
            self.wait_at(id, hook);
        }
        waits
    }

    fn wait_at(&mut self, id: ResourceId, hook: Hook) {
        let pending = self.pending_hooks(id);
        self.set_hooks(id, pending, Some(hook));
        let message = Message::HookReached {
            action: hook.action().into(),
            hook: hook.as_str().into(),
        };
        self.emit_resource(id, EventKind::AtHook, message);
    }

    /// Clears the hook at which a resource is waiting.
    pub(crate) fn clear_hook(&mut self, stack: StackId, name: &Text, hook: Hook) -> Outcome {
        let id = match (
            waiting_hook(self.state, stack, name),
            self.find_resource(stack, name),
        ) {
            (Some((id, waiting_at)), _) if waiting_at == hook => id,
            (None, Err(rejection)) => return Outcome::Rejected(rejection),
            _ => {
                let name = name.clone();
                return Outcome::Rejected(Rejection::NotAtHook { name, hook });
            }
        };
        let pending = self.pending_hooks(id).without(hook);
        self.set_hooks(id, pending, None);
        self.wake_removed_contents(id);
        self.emit_resource(
            id,
            EventKind::HookCleared,
            Message::HookCleared {
                hook: hook.as_str().into(),
            },
        );
        if hook == Hook::PostDelete
            && let Some(current) = self.state.resource(id).current
        {
            self.forget(Permit::to_forget(self.state, current, Evidence::Deleted));
        }
        Outcome::Accepted
    }

    /// Discards the pending create and update hooks of a resource that has settled. Its delete
    /// hooks stay pending.
    pub(crate) fn disarm_non_delete_hooks(&mut self, id: ResourceId) {
        let pending = self.pending_hooks(id);
        let delete_hooks = [Hook::PreDelete, Hook::PostDelete];
        let delete_hooks = delete_hooks
            .into_iter()
            .filter(|hook| pending.contains(*hook))
            .collect();
        self.set_hooks(id, delete_hooks, None);
    }

    fn pending_hooks(&self, id: ResourceId) -> Hooks {
        let hooks = self.state.resource(id).row.hooks.as_deref();
        hooks.map(|hooks| hooks.pending).unwrap_or_default()
    }

    fn set_hooks(&mut self, id: ResourceId, pending: Hooks, waiting_at: Option<Hook>) {
        let hooks = HookRow {
            pending,
            waiting_at,
        };
        let hooks = (!pending.is_empty() || waiting_at.is_some()).then(|| Box::new(hooks));
        let row = &mut self.state.resource_mut(id).row;
        if row.hooks != hooks {
            row.extras.edit(|extras| extras.hooks = hooks);
            self.touch_resource(id);
            self.enqueue(id);
        }
    }
}
