//! Health marks: an operator or a monitor reports that an object is unhealthy although its provider
//! finds no fault. The object is replaced at once if the stack repairs drift and the mark does not
//! defer it, and otherwise by the stack's next change.
//!
//! A mark on a nested template or a group applies to every object inside it.

use std::collections::BTreeSet;

use crate::command::{Drift, ReplacementPolicy, StackAction};
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, StackId, Text};
use crate::level::Feature;
use crate::message::Message;
use crate::outcome::{Outcome, Rejection};
use crate::row::{Observed, ReportedDrift};
use crate::rules::drift::drift_policy;

/// What a person says of an object.
pub(crate) struct Mark {
    pub(crate) reason: Text,
    /// If it is not well, nothing is done about it before.
    pub(crate) with_next_change: bool,
}

/// Returns the reason of a mark, or `None` if the operator gave none.
fn given(reason: &str) -> Option<Text> {
    (!reason.is_empty()).then(|| reason.into())
}

impl ApplyContext<'_> {
    pub(crate) fn mark_health(
        &mut self,
        stack: StackId,
        name: &Text,
        unhealthy: bool,
        mark: &Mark,
    ) -> Outcome {
        match self.check_mark(stack, name, unhealthy) {
            Ok(instances) => {
                for instance in instances {
                    match unhealthy {
                        true => self.mark_unhealthy(instance, mark),
                        false => self.unmark(instance, &mark.reason),
                    }
                }
                Outcome::Taken
            }
            Err(rejection) => Outcome::Rejected(rejection),
        }
    }

    /// Returns the instances that a mark on `name` applies to: all of them, or a rejection.
    fn check_mark(
        &self,
        stack: StackId,
        name: &Text,
        unhealthy: bool,
    ) -> Result<Vec<InstanceId>, Rejection> {
        let mut resources = vec![self.find_resource(stack, name)?];
        if self.state.has(Feature::NestedResourcesAreMarked) {
            resources.extend(self.managed_inside(stack, name));
        }
        resources.retain(|id| self.state.resource(*id).definition().is_some());
        let name = name.clone();
        if resources.is_empty() {
            return Err(Rejection::ResourceNotFound { name });
        }
        if unhealthy && let Some(id) = resources.iter().find(|id| self.is_protected(**id)) {
            let name = self.state.resource(*id).row.name.clone();
            return Err(Rejection::ResourceProtected { name });
        }
        let instances: Vec<InstanceId> = resources
            .into_iter()
            .filter_map(|id| self.state.resource(id).current)
            .filter(|id| self.state.instance(*id).row.is_present() && self.state.wanted(*id))
            .collect();
        match instances.is_empty() {
            true => Err(Rejection::ActionInFlight { name }),
            false => Ok(instances),
        }
    }

    /// Returns the resources whose path starts with `name`, except references to external objects.
    fn managed_inside(&self, stack: StackId, name: &str) -> Vec<ResourceId> {
        let prefix = Text::from(format!("{name}/"));
        let names = &self.state.stack(stack).names;
        names
            .range(prefix.clone()..)
            .take_while(|(name, _)| name.starts_with(&*prefix))
            .map(|(_, id)| *id)
            .filter(|id| {
                let desired = self.state.resource(*id).desired();
                desired.is_some_and(|desired| !desired.traits.is_reference())
            })
            .collect()
    }

    fn is_protected(&self, id: ResourceId) -> bool {
        let resource = self.state.resource(id);
        let stack = self.state.stack(resource.row.stack);
        stack.row.options.protect || resource.policy().is_some_and(|policy| policy.protect)
    }

    fn mark_unhealthy(&mut self, id: InstanceId, mark: &Mark) {
        let reason = given(&mark.reason);
        self.emit_instance(id, EventKind::Drifted, Message::MarkedUnhealthy { reason });
        match drift_policy(self.state, id) {
            Drift::Heal if !mark.with_next_change => self.give_up(id),
            Drift::Heal | Drift::Report => {
                self.note(id, |row| row.drift = Some(ReportedDrift::Marked));
                self.count_drift(id, true);
            }
        }
    }

    fn unmark(&mut self, id: InstanceId, reason: &str) {
        let drift = self.state.instance(id).row.drift;
        if !drift.is_some_and(ReportedDrift::is_mark) {
            return;
        }
        // What was to be replaced already is made right by an update.
        self.note(id, |row| {
            row.drift = None;
            row.said_well = true;
        });
        self.count_drift(id, false);
        let reason = given(reason);
        self.emit_instance(id, EventKind::Drifted, Message::MarkedHealthy { reason });
    }

    /// It is to be replaced as soon as that may be.
    fn give_up(&mut self, id: InstanceId) {
        self.edit(id, |row| {
            row.drift = Some(ReportedDrift::Replaced);
            row.fingerprint = None;
            row.observed = Observed::Present { healthy: false };
        });
        self.count_drift(id, true);
    }

    /// A change of the stack replaces what is marked.
    pub(crate) fn give_up_marked(&mut self, stack: StackId) {
        if self.action == StackAction::Delete {
            return;
        }
        let drifted = self.state.stack(stack).drifted.iter().copied();
        let is_marked = |id: &InstanceId| {
            let row = &self.state.instance(*id).row;
            row.drift == Some(ReportedDrift::Marked) && row.is_present()
        };
        let marked: Vec<InstanceId> = drifted.filter(is_marked).collect();
        for id in marked {
            self.give_up(id);
        }
    }

    /// Replaces what is to be, if that may be now. The old object goes first, unless the template says otherwise: the new one may
    /// need its name, its address or its disk. True: it was.
    pub(crate) fn replace_marked(&mut self, id: InstanceId) -> bool {
        let owner = self.state.instance(id).row.resource;
        if self.state.resource(owner).unsettled > 0
            || !self.state.wanted(id)
            || !self.is_heard(owner)
            || self.is_protected(owner)
        {
            return false;
        }
        self.note(id, |row| row.drift = None);
        self.count_drift(id, false);
        let has_outside = !self.state.instance(id).row.traits.derived_id;
        self.replace(owner, Message::ReplacingUnhealthy, has_outside);
        if self.state.has(Feature::NestedResourcesAreMarked) {
            let dependents = self.marked_dependents(id);
            self.take_along(id, &dependents);
        }
        true
    }

    /// Returns the transitive dependents of `id` that are also due to be replaced. They are deleted
    /// before `id`, because a volume, for example, cannot be deleted while its attachment exists.
    fn marked_dependents(&self, id: InstanceId) -> Vec<InstanceId> {
        let is_due = |id: &InstanceId| {
            let row = &self.state.instance(*id).row;
            let policy = self.state.resource(row.resource).policy();
            row.drift == Some(ReportedDrift::Replaced)
                && policy.is_none_or(|it| it.replacement != ReplacementPolicy::CreateFirst)
        };
        let (mut open, mut found) = (vec![id], BTreeSet::new());
        while let Some(required) = open.pop() {
            let dependents = self.state.requirers_of(required).filter(is_due);
            open.extend(dependents.filter(|id| found.insert(*id)));
        }
        found.into_iter().collect()
    }
}
