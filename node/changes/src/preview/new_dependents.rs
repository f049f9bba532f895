//! Keeps a replaced object until the new dependents of its successor have settled.
//!
//! The state machine waits only for the instances that depend on the old object. A dependent that
//! the same change adds, such as a command that copies the data, has no such instance.

use std::collections::BTreeSet;

use crate::submission::StackReader as _;
use anneal_statemachine::{
    command::{PlannedStep, StepActions},
    id::{InstanceId, StackId, Text},
};

use super::planner::Planner;

impl Planner<'_> {
    /// Returns the steps that delay the deletion of the `replaced` stateful objects. An object that
    /// must be deleted before its successor is created ignores these steps.
    pub(super) fn order_replaced(&self, replaced: &[(Text, InstanceId)]) -> Vec<PlannedStep> {
        let Some(stack) = self.stack().filter(|_| !replaced.is_empty()) else {
            return Vec::new();
        };
        let declared = self.declared_dependents();
        let action = |name: &Text| self.planned.get(name).map(|(change, _)| change.action);
        let earlier = self.awaited_by_earlier_plan(stack);
        let new_dependents = |name: &Text| {
            let stored = BTreeSet::from_iter(self.replica().dependents(stack, name));
            let declared = declared.get(name).into_iter().flatten().copied();
            let is_new = |dependent: &&Text| {
                action(dependent) == Some("create")
                    || !stored.contains(*dependent)
                    || earlier.contains(*dependent)
            };
            let unedited = stored.iter().filter(|name| !self.set.contains_key(*name));
            Vec::from_iter(unedited.chain(declared).filter(is_new).cloned())
        };
        let (mut delayed, mut open) = (Vec::new(), Vec::new());
        for (name, instance) in replaced {
            let dependents = new_dependents(name);
            if !dependents.is_empty() && !self.uses_object_deleted_first(*instance) {
                delayed.push(*instance);
                open.extend(dependents);
            }
        }
        if delayed.is_empty() {
            return Vec::new();
        }
        let mut awaited = BTreeSet::new();
        while let Some(name) = open.pop() {
            if awaited.insert(name.clone()) {
                open.extend(new_dependents(&name));
            }
        }
        let step = PlannedStep::new;
        vec![
            step(StepActions::Apply(Vec::from_iter(awaited)), Vec::new()),
            step(StepActions::DeleteLast(delayed), vec![0]),
        ]
    }

    /// Returns whether the instance depends on an object that is deleted before its successor is
    /// created. The service may refuse that deletion until this instance's object is gone.
    fn uses_object_deleted_first(&self, id: InstanceId) -> bool {
        let required: Vec<(Text, bool)> = self.replica().read(|state| {
            let instance = state.instance(id);
            let required = instance
                .iter()
                .flat_map(|instance| instance.row.requires.iter());
            let describe = |id: &InstanceId| {
                let row = state.instance(*id)?.row;
                let name = state.resource(row.resource)?.name.clone();
                Some((name, row.may_delete_before_create()))
            };
            required.filter_map(describe).collect()
        });
        required.iter().any(|(name, is_replaced_already)| {
            *is_replaced_already
                || self.planned.get(name).is_some_and(|(change, type_name)| {
                    let may_share_name = self
                        .schema(type_name)
                        .is_none_or(|schema| schema.may_share_name);
                    change.action == "replace"
                        && self.policy(name).replacement.deletes_first(may_share_name)
                })
        })
    }

    /// Returns the dependents that an unfinished plan has added.
    fn awaited_by_earlier_plan(&self, stack: StackId) -> BTreeSet<Text> {
        self.replica().read(|state| {
            let first = state
                .stack(stack)
                .and_then(|stack| stack.row.planned_steps().first());
            match first.map(|step| &step.actions) {
                Some(StepActions::Apply(names)) => names.iter().cloned().collect(),
                _ => BTreeSet::new(),
            }
        })
    }
}
