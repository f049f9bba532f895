//! Simulates operators who import existing objects into resources.
//!
//! This module must not depend on how the state machine handles an import.

use anneal_statemachine::command::{CommandKind, ExistingObject, Import};
use anneal_statemachine::id::{ResourceId, RetrySubject};
use anneal_statemachine::outcome::Outcome;
use anneal_statemachine::row::ObservedState;

use crate::engines::kind_of;
use crate::invariants::{Violation, violated};
use crate::reference::ReferenceModel;
use crate::rng::SimRng;
use crate::sim::Sim;
use crate::world::ObjectProperties;

impl Sim {
    /// Creates an object out of band and imports it into a resource that has no object.
    /// Occasionally imports a nonexistent id instead.
    pub fn import_random_object(&mut self, rng: &mut SimRng) -> Result<(), Violation> {
        let model = self.reference();
        let importable: Vec<ResourceId> = model
            .resources
            .keys()
            .filter(|id| model.is_desired(**id) && may_lack_object(&model, **id))
            .copied()
            .collect();
        let Some(id) = rng.pick(&importable).copied() else {
            return Ok(());
        };
        let row = model.resources[&id];
        let (stack, resource) = (row.stack, row.name.clone());
        let goal = model
            .target_definition(id)
            .and_then(|(digest, _)| model.definition(digest));
        let definition = goal.expect("the resource should have a desired definition");
        let kind = kind_of(&self.world, &definition.type_name);
        let capabilities = self.world.kinds[kind].clone();
        let blueprint = self.users.newest(stack, &model);
        let name = blueprint.get(&*resource).and_then(|it| it.name.clone());
        let hosts: Vec<String> = self.engines.iter().map(|it| it.host.clone()).collect();
        let host = rng
            .pick(&hosts)
            .cloned()
            .filter(|_| capabilities.host_bound);
        let content = ObjectProperties {
            plain: rng.below(1_000),
            own: rng.below(6),
            shape: rng.below(3),
            name: name.filter(|_| capabilities.id_is_name),
        };
        let placed = if rng.percent(90) && !capabilities.derived {
            self.world.create_out_of_band(kind, host, content)
        } else {
            Some("nothing".to_owned())
        };
        let Some(physical_id) = placed else {
            return Ok(());
        };
        let request = self.next_request();
        self.coverage.record("an import is requested");
        let object = ExistingObject {
            physical_id: physical_id.into(),
            ..ExistingObject::default()
        };
        let items = vec![Import { resource, object }];
        self.propose(CommandKind::Import {
            request,
            stack,
            items,
        })?;
        Ok(())
    }

    /// Cancels failed imports, so that the objects are created instead. Returns whether any import
    /// was cancelled.
    pub fn cancel_failed_imports(&mut self) -> Result<bool, Violation> {
        let model = self.reference();
        let failed = |id: &ResourceId| {
            let retry = model.retry_state(RetrySubject::Resource(*id));
            retry.is_some_and(|retry| retry.failed)
        };
        let cancelled: Vec<_> = model
            .resources
            .iter()
            .filter(|(id, row)| row.import.is_some() && failed(id) && !has_object(&model, **id))
            .map(|(_, row)| (row.stack, row.name.clone()))
            .collect();
        let any = !cancelled.is_empty();
        for (stack, resource) in cancelled {
            let request = self.next_request();
            let kind = CommandKind::Resolve {
                tainted: false,
                request,
                stack,
                resource,
                instance: None,
                physical_id: None,
            };
            if let Outcome::Rejected(reason) = self.propose(kind)? {
                return violated("an operator's resolution is accepted", reason.to_string());
            }
        }
        Ok(any)
    }
}

/// Returns whether the simulation may import an object into the resource.
///
/// An import is allowed if the resource has no object. If the object's state is unknown, an import
/// is allowed only if the provider can probe the object. Without a probe, the state machine could
/// not verify the import.
fn may_lack_object(model: &ReferenceModel<'_>, id: ResourceId) -> bool {
    let in_doubt = model.current.get(&id).is_some_and(|current| {
        model.instances[current].observed == ObservedState::Unknown
            && !model.needs_operator(*current)
    });
    in_doubt || !has_object(model, id)
}

fn has_object(model: &ReferenceModel<'_>, id: ResourceId) -> bool {
    let current = model.current.get(&id);
    current.is_some_and(|current| model.instances[current].observed != ObservedState::Absent)
}
