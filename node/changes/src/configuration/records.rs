//! Adds the objects that a plan records, such as those of a state file, to the plan's permits.
//!
//! The state machine assigns instance ids only when it applies the change. Until then, a recorded
//! object has a provisional id, so that its actions are derived and ordered like those of a stored
//! instance. [`Records::resolve`] removes these ids from the permits.

use std::collections::{HashMap, HashSet};

use crate::submission::SubmitError;
use anneal_statemachine::{
    command::{
        Definition, Directive, PlanItem, PlanPermits, PlannedStep, RecordedObject, RecordedStatus,
        ReplacementPolicy, StepActions,
    },
    id::InstanceId,
    row::ActionSet,
};

use super::{
    ConfigurationPlan, InstanceAction, ObjectRecord, PlannedInstance, StoredInstance, StoredStack,
    refresh,
};

/// The objects that a plan records, and the dependencies between them.
pub(super) struct Records<'a> {
    records: Vec<Record<'a>>,
    positions: HashMap<InstanceId, usize>,
}

pub(super) struct Record<'a> {
    object: &'a ObjectRecord,
    definition: Definition,
    pub(super) requires: Vec<InstanceId>,
    dependents: Vec<InstanceId>,
}

impl Record<'_> {
    pub(super) fn creates_first(&self) -> bool {
        self.definition.policy.replacement == ReplacementPolicy::CreateFirst
    }
}

impl<'a> Records<'a> {
    /// `definitions` holds the definition of each of `objects`.
    pub(super) fn new(objects: &'a [ObjectRecord], definitions: Vec<Definition>) -> Self {
        let mut records: Vec<Record<'a>> = Vec::new();
        let mut positions = HashMap::new();
        let mut current = HashMap::<&str, usize>::new();
        for (object, definition) in objects.iter().zip(definitions) {
            let id = InstanceId(object.id);
            let mut requires = Vec::new();
            for name in &definition.depends_on {
                if let Some(&earlier) = current.get(&**name) {
                    records[earlier].dependents.push(id);
                    requires.push(InstanceId(records[earlier].object.id));
                }
            }
            if !object.is_deposed {
                current.insert(&object.resource.name, records.len());
            }
            positions.insert(id, records.len());
            records.push(Record {
                object,
                definition,
                requires,
                dependents: Vec::new(),
            });
        }
        Self { records, positions }
    }

    pub(super) fn get(&self, id: InstanceId) -> Option<&Record<'a>> {
        Some(&self.records[*self.positions.get(&id)?])
    }

    pub(super) fn name(&self, id: InstanceId) -> Option<&'a str> {
        Some(&self.get(id)?.object.resource.name)
    }

    pub(super) fn dependents(&self, id: InstanceId) -> impl Iterator<Item = InstanceId> {
        let record = self.get(id).into_iter();
        record.flat_map(|record| &record.dependents).copied()
    }

    /// Returns `stack` as it would be with the recorded objects, or `None` if there are none.
    pub(super) fn added_to(&self, stack: Option<&StoredStack>) -> Option<StoredStack> {
        if self.records.is_empty() {
            return None;
        }
        let mut stack = stack.cloned().unwrap_or_default();
        let instances = self.records.iter().map(|record| StoredInstance {
            name: record.object.resource.name.clone(),
            id: record.object.id,
            type_name: record.definition.type_name.to_string(),
            is_deposed: record.object.is_deposed,
            is_tainted: record.object.is_tainted,
            physical_id: Some(record.object.state.physical_id.clone()),
            is_settled: !record.object.is_deposed,
            ..StoredInstance::default()
        });
        stack.instances.extend(instances);
        Some(stack)
    }

    /// Rejects a plan that destroys a recorded object with data. Call this for a protected stack,
    /// whose state machine would hold the deletion.
    pub(super) fn check_none_is_destroyed(
        &self,
        plan: &ConfigurationPlan,
    ) -> Result<(), SubmitError> {
        let destroys = |planned: &&PlannedInstance| {
            matches!(
                planned.action,
                InstanceAction::Delete | InstanceAction::Replace { .. }
            )
        };
        let destroyed = plan.instances.iter().filter(destroys);
        let destroyed: HashSet<u64> = destroyed.filter_map(|planned| planned.instance).collect();
        let lost = self.records.iter().filter(|record| {
            let id = record.object.id;
            let is_due = record.object.is_deposed && !plan.postponed.contains(&id);
            record.definition.traits.is_stateful() && (is_due || destroyed.contains(&id))
        });
        let names = Vec::from_iter(lost.map(|record| record.object.resource.name.as_str().into()));
        if names.is_empty() {
            Ok(())
        } else {
            Err(SubmitError::RemovesStateful { names })
        }
    }

    /// Puts an item for each object ahead of the other items of `permits`, and moves what the
    /// permits say about a provisional id to that object's item.
    pub(super) fn resolve(self, permits: &mut PlanPermits) {
        let mut postponed = HashSet::new();
        let mut steps = HashMap::new();
        if let Some(configuration) = &mut permits.configuration {
            postponed.extend((configuration.skip).extract_if(.., |id| is_provisional(*id)));
            steps = self.take_steps(&mut configuration.order);
        }
        let current = self.records.iter().filter(|it| !it.object.is_deposed);
        let current: HashSet<&str> = current.map(|it| &*it.object.resource.name).collect();
        let mut overwritten = Vec::new();
        let mut rest = Vec::new();
        for mut item in std::mem::take(&mut permits.items) {
            match item.directive {
                Some((id, Directive::Update | Directive::Replace | Directive::Taint))
                    if is_provisional(id) =>
                {
                    item.directive = item.directive.map(|(_, it)| (PlanItem::RECORDED, it));
                    rest.push(item);
                }
                // An object that the plan forgets, or has found missing, is never recorded.
                Some((id, _)) if is_provisional(id) => {}
                Some((_, Directive::Forget)) if current.contains(&*item.name) => {
                    overwritten.push(item);
                }
                _ => rest.push(item),
            }
        }
        let recorded = self.records.into_iter().map(|record| {
            let id = InstanceId(record.object.id);
            record.into_item(postponed.contains(&id), steps.get(&id).copied())
        });
        permits.items = overwritten;
        permits.items.extend(recorded.chain(rest));
    }

    /// Removes the provisional ids from `order`, and returns the step of each.
    ///
    /// An object loses its step if one of its dependencies is in an earlier step of the same kind,
    /// because the two deletions would wait for each other. The state machine does the same for
    /// stored instances.
    fn take_steps(&self, order: &mut [PlannedStep]) -> HashMap<InstanceId, u32> {
        let mut steps = HashMap::new();
        let mut visited = HashSet::new();
        for (index, step) in (0..).zip(order) {
            let is_first = step.deletes_first();
            let (StepActions::DeleteFirst(ids) | StepActions::DeleteLast(ids)) = &mut step.actions
            else {
                continue;
            };
            let mut open = Vec::from_iter(ids.extract_if(.., |id| is_provisional(*id)));
            open.retain(|id| !visited.contains(&(*id, is_first)));
            steps.extend(open.iter().map(|id| (*id, index)));
            while let Some(id) = open.pop() {
                if visited.insert((id, is_first)) {
                    open.extend(self.dependents(id));
                }
            }
        }
        steps
    }
}

impl Record<'_> {
    fn into_item(self, is_postponed: bool, deletion_step: Option<u32>) -> PlanItem {
        let object = self.object;
        let status = match (object.is_deposed, object.is_tainted) {
            (true, _) if is_postponed => RecordedStatus::Postponed,
            (true, _) => RecordedStatus::Deposed,
            (false, true) => RecordedStatus::Tainted,
            (false, false) => RecordedStatus::Current,
        };
        let id = object.state.physical_id.as_str();
        let recorded = RecordedObject {
            definition: self.definition,
            id: id.into(),
            values: refresh::reported_values(&object.state, id, &object.secrets),
            private: object.state.private.clone(),
            status,
            deletion_step,
        };
        PlanItem {
            record: Some(Box::new(recorded)),
            ..PlanItem::new(object.resource.name.as_str(), ActionSet::NONE)
        }
    }
}

fn is_provisional(id: InstanceId) -> bool {
    ObjectRecord::is_provisional(id.0)
}
