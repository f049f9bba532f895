//! Hooks: a resource that comes to one waits there until somebody lets it go on. Whatever a person declares, also if it is unchanged, has
//! it wait anew. Knows nothing of who clears a hook.

use crate::command::{Hook, Hooks};
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, StackId, Text};
use crate::message::Message;
use crate::outcome::{Outcome, Rejection, WaitReason};
use crate::row::{Action, HookRow};
use crate::rules::Standing;
use crate::rules::unmake::delete_standing;
use crate::state::State;

/// Where the resource waits until somebody lets it go on.
pub(crate) fn hook_standing(state: &State, id: ResourceId, action: Action) -> Option<Standing> {
    let hook = state.resource(id).row.hooks.as_deref()?.at?;
    Some(Standing::Later(action, u64::MAX, WaitReason::Hook(hook)))
}

/// The hook that the resource has come to.
fn reached(state: &State, id: ResourceId) -> Option<Hook> {
    let resource = state.resource(id);
    let hooks = resource.row.hooks.as_deref().filter(|it| it.at.is_none())?;
    let due = |hook: Hook| hooks.due.has(hook).then_some(hook);
    if resource.definition().is_none() {
        let standing = delete_standing(state, resource.current?, |_| false);
        let goes = matches!(standing, Standing::Now(_) | Standing::Later(..));
        return due(Hook::PreDelete).filter(|_| goes);
    }
    if resource.unsettled > 0 {
        return None;
    }
    let Some(current) = resource.current else {
        return due(Hook::PreCreate);
    };
    let row = &state.instance(current).row;
    match (row.is_absent(), row.is_present() && state.wanted(current)) {
        (true, _) => due(Hook::PreCreate),
        (_, true) => due(Hook::PreUpdate),
        _ => None,
    }
}

impl ApplyContext<'_> {
    /// A person has declared the stack.
    pub(crate) fn arm_all_hooks(&mut self, stack: StackId) {
        let hooked: Vec<ResourceId> = self.state.stack(stack).hooked.iter().copied().collect();
        hooked.into_iter().for_each(|id| self.arm_hooks(id));
    }

    /// It is to wait at its hooks, as far as it can still come to them.
    pub(crate) fn arm_hooks(&mut self, id: ResourceId) {
        let resource = self.state.resource(id);
        let hooks = resource.policy().map(|policy| policy.hooks);
        let is_there = |id: InstanceId| self.state.instance(id).row.seen_present;
        let passed = match resource.current.is_some_and(is_there) {
            true => [Hook::PreCreate, Hook::PostCreate],
            false => [Hook::PreUpdate, Hook::PostUpdate],
        };
        let due = passed
            .into_iter()
            .fold(hooks.unwrap_or_default(), Hooks::without);
        self.renew(id);
        self.set_hooks(id, due, None);
        if due.has(Hook::PreUpdate) {
            self.disturb(id);
        }
    }

    /// What is to be renewed with each change matches nothing any more.
    fn renew(&mut self, id: ResourceId) {
        let resource = self.state.resource(id);
        let renewed = resource.policy().is_some_and(|policy| policy.renewed);
        let current = resource.current.filter(|_| renewed);
        if let Some(current) = current.filter(|id| self.state.instance(*id).row.is_present()) {
            self.edit(current, |row| row.fingerprint = None);
        }
    }

    /// Notes the hook that the resource has come to, if it has.
    pub(crate) fn reach_hook(&mut self, id: ResourceId) {
        if !self.loading
            && let Some(hook) = reached(self.state, id)
        {
            self.wait_at(id, hook);
        }
    }

    /// An action has ended well. True: the resource waits at the hook behind it.
    pub(crate) fn reach_hook_after(&mut self, id: ResourceId, hook: Hook) -> bool {
        let hooks = self.state.resource(id).row.hooks.as_deref();
        let waits = hooks.is_some_and(|hooks| hooks.due.has(hook));
        if waits {
            self.wait_at(id, hook);
        }
        waits
    }

    fn wait_at(&mut self, id: ResourceId, hook: Hook) {
        let due = self.hooks_due(id);
        self.set_hooks(id, due, Some(hook));
        let message = Message::HookReached {
            action: hook.action().into(),
            hook: hook.word().into(),
        };
        self.emit_resource(id, EventKind::AtHook, message);
    }

    /// Somebody lets it go on.
    pub(crate) fn clear_hook(&mut self, stack: StackId, name: &Text, hook: Hook) -> Outcome {
        let id = match self.find_resource(stack, name) {
            Ok(id) => id,
            Err(rejection) => return Outcome::Rejected(rejection),
        };
        let hooks = self.state.resource(id).row.hooks.as_deref();
        if hooks.and_then(|hooks| hooks.at) != Some(hook) {
            let name = name.clone();
            return Outcome::Rejected(Rejection::NotAtHook { name, hook });
        }
        let due = self.hooks_due(id).without(hook);
        self.set_hooks(id, due, None);
        self.emit_resource(
            id,
            EventKind::HookCleared,
            Message::HookCleared {
                hook: hook.word().into(),
            },
        );
        if hook == Hook::PostDelete
            && let Some(current) = self.state.resource(id).current
        {
            self.forget(current);
        }
        Outcome::Taken
    }

    /// It is settled: only its deletion has hooks left.
    pub(crate) fn pass_hooks(&mut self, id: ResourceId) {
        let due = self.hooks_due(id);
        let left = [Hook::PreDelete, Hook::PostDelete];
        let left = left.into_iter().filter(|hook| due.has(*hook)).collect();
        self.set_hooks(id, left, None);
    }

    fn hooks_due(&self, id: ResourceId) -> Hooks {
        let hooks = self.state.resource(id).row.hooks.as_deref();
        hooks.map(|hooks| hooks.due).unwrap_or_default()
    }

    fn set_hooks(&mut self, id: ResourceId, due: Hooks, at: Option<Hook>) {
        let hooks = HookRow { due, at };
        let hooks = (!due.is_empty() || at.is_some()).then(|| Box::new(hooks));
        let row = &mut self.state.resource_mut(id).row;
        if row.hooks != hooks {
            row.hooks = hooks;
            self.touch_resource(id);
            self.enqueue(id);
        }
    }
}
