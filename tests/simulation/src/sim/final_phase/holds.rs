//! Checks that no hold outlives the next whole template.

use std::mem::{Discriminant, discriminant};

use anneal_statemachine::id::InstanceId;
use anneal_statemachine::outcome::HoldReason;

use crate::invariants::{Violation, violated};
use crate::sim::Sim;

impl Sim {
    /// Submits a template again if its stack has a held action. `released` collects those holds, none
    /// of which may return. Returns whether a template was submitted.
    ///
    /// Protected objects and unproven leftovers are exempt.
    pub(super) fn resubmit_held_stacks(
        &mut self,
        released: &mut Vec<(InstanceId, Discriminant<HoldReason>)>,
    ) -> Result<bool, Violation> {
        let model = self.reference();
        let stacks = model.stacks.iter().filter(|(_, row)| {
            model.has_whole_templates() && row.owns_name && !row.deleting && !row.is_configuration()
        });
        let is_exempt = |id: &InstanceId| {
            let row = model.instances[id];
            row.consent.is_unproven || model.is_protected(row.resource)
        };
        let mut held_stack = None;
        for (stack, row) in stacks {
            let held = self.machine.state().held_after(*stack, InstanceId(0));
            for (id, reason) in held.filter(|(id, _)| !is_exempt(id)) {
                let hold = (id, discriminant(&reason));
                if released.contains(&hold) {
                    let text = format!("i{id}: {reason:?}");
                    return violated("a whole template replaces earlier holds", text);
                }
                released.push(hold);
                held_stack = Some((*stack, row.name.to_string()));
            }
            if held_stack.is_some() {
                break;
            }
        }
        let Some((stack, name)) = held_stack else {
            return Ok(false);
        };
        self.coverage.record("a whole template replaces a hold");
        self.resubmit(stack, name).map(|()| true)
    }
}
