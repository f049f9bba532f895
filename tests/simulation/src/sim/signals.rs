//! The outside that signals, and people who let resources go on from hooks. It must not know what comes of either.

use std::rc::Rc;

use anneal_statemachine::command::{CommandKind, Hook};
use anneal_statemachine::id::{InstanceId, StackId, Text};
use anneal_statemachine::outcome::Outcome;
use bytes::Bytes;

use crate::dice::Dice;
use crate::laws::{Broken, broken};
use crate::reference::Reference;
use crate::sim::Sim;

/// Who waits at which hook.
fn held(now: &Reference<'_>) -> Vec<(StackId, Text, Hook)> {
    let rows = now.resources.values();
    rows.filter_map(|row| Some((row.stack, row.name.clone(), row.hooks.as_ref()?.at?)))
        .collect()
}

impl Sim {
    /// Something is signalled, mostly what waits for that; or somebody clears a hook.
    pub fn signal_something(&mut self, dice: &mut Dice) -> Result<(), Broken> {
        let now = self.reference();
        if let Some((stack, resource, hook)) = dice.pick(&held(&now)).cloned()
            && dice.percent(50)
        {
            return self.clear(stack, resource, hook);
        }
        let all: Vec<InstanceId> = now.instances.keys().copied().collect();
        let waits = |id: &&InstanceId| now.instances[*id].awaits.is_some();
        let waiting: Vec<InstanceId> = all.iter().filter(waits).copied().collect();
        let some = match dice.percent(80) {
            true => dice.pick(&waiting),
            false => dice.pick(&all),
        };
        match some.copied() {
            Some(instance) => {
                let id = dice
                    .percent(50)
                    .then(|| format!("s{}", dice.below(3)).into());
                self.signal(instance, id)
            }
            None => Ok(()),
        }
    }

    /// The same request once more does nothing.
    fn signal(&mut self, instance: InstanceId, id: Option<Text>) -> Result<(), Broken> {
        let kind = CommandKind::Signal {
            request: self.next_request(),
            instance,
            id,
            body: Bytes::from_static(b"{}"),
        };
        self.coverage.note("an instance is signalled");
        let outcome = self.propose(kind.clone())?;
        let rows = Rc::clone(&self.rows);
        let again = self.propose(kind)?;
        match outcome == Outcome::Taken && again == outcome && rows == self.rows {
            true => Ok(()),
            false => broken("a signal counts once", format!("{outcome:?}, {again:?}")),
        }
    }

    fn clear(&mut self, stack: StackId, resource: Text, hook: Hook) -> Result<(), Broken> {
        let kind = CommandKind::ClearHook {
            request: self.next_request(),
            stack,
            resource,
            hook,
        };
        self.coverage.note(match hook {
            Hook::PreCreate => "a hook before a create is cleared",
            Hook::PreUpdate => "a hook before an update is cleared",
            Hook::PreDelete => "a hook before a deletion is cleared",
            Hook::PostCreate => "a hook after a create is cleared",
            Hook::PostUpdate => "a hook after an update is cleared",
            Hook::PostDelete => "a hook after a deletion is cleared",
        });
        match self.propose(kind)? {
            Outcome::Taken => Ok(()),
            outcome => broken("a hook can be cleared", format!("{outcome:?}")),
        }
    }

    /// Whatever waits for somebody outside goes on. True if anything did.
    pub fn let_all_go_on(&mut self) -> Result<bool, Broken> {
        let now = self.reference();
        let held = held(&now);
        let waits = |id: &&InstanceId| {
            let row = now.instances[*id];
            row.awaits.is_some() && !now.has_news(row.resource)
        };
        let waiting: Vec<InstanceId> = now.instances.keys().filter(waits).copied().collect();
        let any = !held.is_empty() || !waiting.is_empty();
        for (stack, resource, hook) in held {
            self.clear(stack, resource, hook)?;
        }
        for instance in waiting {
            if self.reference().instances.contains_key(&instance) {
                self.signal(instance, None)?;
            }
        }
        Ok(any)
    }
}
