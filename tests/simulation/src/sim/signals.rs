//! Simulates the events that waiting resources need in order to continue: an external system sends
//! a signal, or an operator clears a hook (a breakpoint).
//!
//! This module must not depend on how the state machine handles signals or hooks.

use std::rc::Rc;

use anneal_statemachine::command::{CommandKind, Hook};
use anneal_statemachine::id::{InstanceId, StackId, Text};
use anneal_statemachine::outcome::Outcome;
use bytes::Bytes;

use crate::invariants::{Violation, violated};
use crate::reference::ReferenceModel;
use crate::rng::SimRng;
use crate::sim::Sim;

/// Returns the resources that are paused at a hook.
fn paused_at_hooks(model: &ReferenceModel<'_>) -> Vec<(StackId, Text, Hook)> {
    let rows = model.resources.values();
    rows.filter_map(|row| Some((row.stack, row.name.clone(), row.hooks.as_ref()?.waiting_at?)))
        .collect()
}

impl Sim {
    /// Clears a hook or sends a signal to a random instance, usually one that is waiting for a
    /// signal.
    pub fn signal_or_clear_hook(&mut self, rng: &mut SimRng) -> Result<(), Violation> {
        let model = self.reference();
        if let Some((stack, resource, hook)) = rng.pick(&paused_at_hooks(&model)).cloned()
            && rng.percent(50)
        {
            return self.clear_hook(stack, resource, hook);
        }
        let all: Vec<InstanceId> = model.instances.keys().copied().collect();
        let waits = |id: &&InstanceId| model.instances[*id].signal_wait.is_some();
        let waiting: Vec<InstanceId> = all.iter().filter(waits).copied().collect();
        let some = if rng.percent(80) {
            rng.pick(&waiting)
        } else {
            rng.pick(&all)
        };
        match some.copied() {
            Some(instance) => {
                let id = rng.percent(50).then(|| format!("s{}", rng.below(3)).into());
                self.signal(instance, id)
            }
            None => Ok(()),
        }
    }

    /// Signals an instance and checks that resending the request has no effect.
    fn signal(&mut self, instance: InstanceId, id: Option<Text>) -> Result<(), Violation> {
        let kind = CommandKind::Signal {
            request: self.next_request(),
            instance,
            id,
            body: Bytes::from_static(b"{}"),
        };
        self.coverage.record("an instance is signalled");
        let outcome = self.propose(kind.clone())?;
        let rows = Rc::clone(&self.rows);
        let again = self.propose(kind)?;
        if outcome == Outcome::Accepted && again == outcome && rows == self.rows {
            Ok(())
        } else {
            violated(
                "a resent signal is applied once",
                format!("{outcome:?}, {again:?}"),
            )
        }
    }

    fn clear_hook(&mut self, stack: StackId, resource: Text, hook: Hook) -> Result<(), Violation> {
        let kind = CommandKind::ClearHook {
            request: self.next_request(),
            stack,
            resource,
            hook,
        };
        self.coverage.record(match hook {
            Hook::PreCreate => "a pre-create hook is cleared",
            Hook::PreUpdate => "a pre-update hook is cleared",
            Hook::PreDelete => "a pre-delete hook is cleared",
            Hook::PostCreate => "a post-create hook is cleared",
            Hook::PostUpdate => "a post-update hook is cleared",
            Hook::PostDelete => "a post-delete hook is cleared",
        });
        match self.propose(kind)? {
            Outcome::Accepted => Ok(()),
            outcome => violated("a hook can be cleared", format!("{outcome:?}")),
        }
    }

    /// Clears every hook, and sends a signal to every waiting instance. Returns whether any
    /// resource was waiting.
    pub fn release_all_waiters(&mut self) -> Result<bool, Violation> {
        let model = self.reference();
        let held = paused_at_hooks(&model);
        let waits = |id: &&InstanceId| {
            let row = model.instances[*id];
            let is_current = model.current.get(&row.resource) == Some(*id);
            is_current && row.signal_wait.is_some() && !model.has_new_signal(row.resource)
        };
        let waiting: Vec<InstanceId> = model.instances.keys().filter(waits).copied().collect();
        let any = !held.is_empty() || !waiting.is_empty();
        for (stack, resource, hook) in held {
            self.clear_hook(stack, resource, hook)?;
        }
        for instance in waiting {
            if self.reference().instances.contains_key(&instance) {
                self.signal(instance, None)?;
            }
        }
        Ok(any)
    }
}
