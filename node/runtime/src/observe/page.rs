//! The next of a stack's instances that can be read, and what reading them costs.

use std::collections::BTreeSet;

use anneal_statemachine::StateMachine;
use anneal_statemachine::id::{InstanceId, ResourceId, StackId, Text};
use anneal_statemachine::view::Phase;

use crate::budget::PARTS;

/// What a read costs that is answered together with others, where one that asks by itself costs [`PARTS`]: little, but each is
/// compared by itself. [`MAX_WAITING_ANSWERS`](crate::lease::hub::MAX_WAITING_ANSWERS) is enough for as many as this allows.
const TOGETHER_PARTS: usize = PARTS / 10;
/// Resources looked at under the replica's lock in one go.
const PAGE: usize = 256;

/// An instance to be read.
pub(super) struct Target {
    pub(super) stack: StackId,
    pub(super) resource: ResourceId,
    pub(super) instance: InstanceId,
    pub(super) name: Text,
    pub(super) type_name: Text,
    pub(super) host: Option<Text>,
    /// It is answered together with others, if one engine is asked for all of them.
    pub(super) together: bool,
}

impl Target {
    pub(super) fn parts(&self) -> usize {
        match self.together {
            true => TOGETHER_PARTS,
            false => PARTS,
        }
    }
}

/// A part of a stack's resources.
pub(super) struct Page {
    pub(super) targets: Vec<Target>,
    pub(super) last: Option<Text>,
    pub(super) ended: bool,
}

/// The next settled instances that can be read, as far as `most_parts` go.
pub(super) fn page(
    machine: &StateMachine,
    stack: StackId,
    after: Option<&Text>,
    most_parts: usize,
    together: &BTreeSet<Text>,
) -> Page {
    let mut parts = 0;
    let mut page = Page {
        targets: Vec::new(),
        last: None,
        ended: true,
    };
    for (seen, id) in machine.resources_after(stack, after).enumerate() {
        if seen >= PAGE || parts + PARTS > most_parts {
            page.ended = false;
            break;
        }
        let Some(resource) = machine.resource(id) else {
            continue;
        };
        page.last = Some(resource.name.clone());
        let Some(current) = resource
            .current
            .filter(|_| resource.phase == Some(Phase::Settled))
        else {
            continue;
        };
        let traits = current.row.traits;
        let Some((type_name, _)) = machine.definition(current.row.definition) else {
            continue;
        };
        let outside = !traits.derived_id || traits.is_reference();
        if traits.can_look && outside && current.row.assignment.is_none() {
            let target = Target {
                stack,
                resource: id,
                instance: current.id,
                name: resource.name.clone(),
                type_name: type_name.clone(),
                host: current.row.host.clone().filter(|_| traits.host_bound),
                together: together.contains(type_name),
            };
            parts += target.parts();
            page.targets.push(target);
        }
    }
    page
}
