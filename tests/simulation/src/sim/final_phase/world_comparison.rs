//! Checks at the end of a simulation run that the simulated objects match the declared resources.

use std::collections::{BTreeMap, BTreeSet};

use anneal_statemachine::command::DriftPolicy;
use anneal_statemachine::id::{InstanceId, ResourceId};
use anneal_statemachine::row::{ObservedState, ReportedDrift, Role};

use crate::blueprint::{Blueprint, topological_order};
use crate::invariants::{Violation, violated};
use crate::reference::ReferenceModel;
use crate::sim::Sim;
use crate::world::{ObjectProperties, attributes};

impl Sim {
    pub(super) fn compare_with_world(
        &self,
        model: &ReferenceModel,
        exempt: &BTreeSet<ResourceId>,
    ) -> Result<(), Violation> {
        for (stack, row) in &model.stacks {
            let blueprint = if row.deleting {
                Blueprint::new()
            } else {
                self.users.newest(*stack, model)
            };
            let mut values = BTreeMap::new();
            for name in topological_order(&blueprint) {
                let declared = &blueprint[&name];
                let Some(id) = model.names.get(&(*stack, name.as_str().into())) else {
                    continue;
                };
                if declared.disabled || exempt.contains(id) {
                    continue;
                }
                let content = self.expected_properties(&values, declared);
                let instance = model.current[id];
                let physical = model.instances[&instance]
                    .physical_id
                    .as_deref()
                    .unwrap_or_default()
                    .to_owned();
                if !self.world.kinds[declared.kind].derived {
                    let drift = model.policy(*id).drift.unwrap_or(row.options.drift);
                    self.check_object(model, instance, &content, drift)?;
                }
                for (attribute, value) in attributes(&physical, &content) {
                    values.insert((name.clone(), attribute), value);
                }
            }
        }
        self.check_no_orphans(model)
    }

    fn expected_properties(
        &self,
        values: &BTreeMap<(String, String), Vec<u8>>,
        declared: &crate::blueprint::ResourceSpec,
    ) -> ObjectProperties {
        let body = declared.body();
        let value =
            |name: &str, attribute: &str| values.get(&(name.into(), attribute.into())).cloned();
        let evaluated = crate::blueprint::evaluate(&body, value);
        evaluated
            .expect("all dependencies of a non-exempt resource should be settled")
            .1
    }

    fn check_object(
        &self,
        model: &ReferenceModel,
        instance: InstanceId,
        content: &ObjectProperties,
        drift: DriftPolicy,
    ) -> Result<(), Violation> {
        let row = model.instances[&instance];
        let objects: Vec<_> = self
            .world
            .objects_of(row.origin.0)
            .map(|(_, o)| o)
            .filter(|o| {
                Some(o.physical.as_str()) == row.physical_id.as_deref()
                    || !self.world.is_unreported_duplicate(o)
            })
            .collect();
        // Skip the comparison with the declaration if an operator has marked the object as
        // unhealthy. Such an object may legitimately differ. Anneal records no further drift for
        // it, and does not replace it until the stack next changes.
        let is_marked = row.drift == Some(ReportedDrift::Marked);
        if is_marked || (row.drift.is_some() && drift == DriftPolicy::Report) {
            return Ok(());
        }
        match &objects[..] {
            [object]
                if object.content == *content
                    && Some(object.physical.as_str()) == row.physical_id.as_deref() =>
            {
                Ok(())
            }
            others => violated(
                "the world matches the declarations",
                format!(
                    "i{instance} should have {content:?} with id {:?}, found {others:?}",
                    row.physical_id
                ),
            ),
        }
    }

    fn check_no_orphans(&self, model: &ReferenceModel) -> Result<(), Violation> {
        let known: BTreeSet<u64> = model.instances.values().map(|row| row.origin.0).collect();
        let objects = self.world.objects.values();
        for object in objects.filter(|object| !self.world.is_unreported_duplicate(object)) {
            let is_ours = known.contains(&object.tag) || object.foreign;
            let is_left =
                self.retained_instances.contains(&object.tag) || self.world.is_denied(object.tag);
            if !is_ours && !is_left {
                return violated("no orphans", format!("no instance tracks {object:?}"));
            }
        }
        for (id, row) in &model.instances {
            let exists =
                row.traits.derived_id || self.world.objects_of(row.origin.0).next().is_some();
            // Tolerate a missing object if the instance has been replaced and the object was
            // removed outside Anneal. Drift checks skip replaced instances, so the cluster
            // considers the object present until the delete runs.
            let removed = row.role != Role::Current && self.world.is_missing_allowed(row.origin.0);
            let explained = row.drift.is_some() || model.is_protected(row.resource) || removed;
            if matches!(row.observed, ObservedState::Present { .. })
                && !exists
                && !explained
                && model.settled[&row.resource]
            {
                return violated(
                    "every present instance has an object",
                    format!("i{id} has no object: {row:?}"),
                );
            }
        }
        Ok(())
    }
}
