//! Lets an operator or a monitor mark an object as unhealthy, even though its provider detects no
//! fault.
//!
//! A marked object is replaced. If the stack repairs drift and the request does not ask for a
//! delay, the replacement starts immediately. In all other cases, the replacement waits for the
//! stack's next update. Marking a nested template or a group marks every object inside it.

use std::collections::BTreeSet;

use crate::apply::planned::has_successor;
use crate::command::{
    Consent, ConsentScope, Difference, DriftPolicy, ReplacementPolicy, StackAction,
};
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, RetrySubject, StackId, Text};
use crate::level::Feature;
use crate::message::Message;
use crate::outcome::{Outcome, Rejection};
use crate::permit::{GrantUpdate, Permit, is_protected, is_spared_by_rollback, rule_set};
use crate::row::{ActionSet, ObservedState, ReportedDrift};
use crate::rules::drift::drift_policy;
use crate::rules::legacy;
use crate::rules::order::is_deleted_first;
use crate::state::State;

const PLANNED_REPLACEMENT: &str = "the plan requires a replacement";

/// The options of a request to mark an object as healthy or unhealthy.
pub(crate) struct HealthMark {
    pub(crate) reason: Text,
    /// Defers replacement of an unhealthy object until the stack's next change.
    pub(crate) with_next_change: bool,
}

/// Returns the client's reason for marking an object as healthy or unhealthy, or `None` if the
/// reason is empty.
fn given(reason: &str) -> Option<Text> {
    (!reason.is_empty()).then(|| reason.into())
}

impl ApplyContext<'_> {
    pub(crate) fn mark_health(
        &mut self,
        stack: StackId,
        name: &Text,
        unhealthy: bool,
        mark: &HealthMark,
    ) -> Outcome {
        match check_mark(self.state, stack, name, unhealthy) {
            Ok(instances) => {
                for instance in instances {
                    if unhealthy {
                        self.mark_unhealthy(instance, mark)
                    } else {
                        self.unmark(instance, &mark.reason)
                    }
                }
                Outcome::Accepted
            }
            Err(rejection) => Outcome::Rejected(rejection),
        }
    }

    fn mark_unhealthy(&mut self, id: InstanceId, mark: &HealthMark) {
        let reason = given(&mark.reason);
        self.emit_instance(id, EventKind::Drifted, Message::MarkedUnhealthy { reason });
        match drift_policy(self.state, id) {
            DriftPolicy::Heal if !mark.with_next_change => self.replace_on_request(id),
            DriftPolicy::Heal | DriftPolicy::Report => {
                self.release_hold(id);
                self.edit_metadata(id, |row| row.drift = Some(ReportedDrift::Marked));
                self.track_drift(id, true);
            }
        }
    }

    /// Marks the object of a Terraform configuration as tainted. Only a plan replaces the object.
    pub(crate) fn mark_for_next_plan(&mut self, id: InstanceId) {
        let mark = HealthMark {
            reason: Text::default(),
            with_next_change: true,
        };
        self.mark_unhealthy(id, &mark);
    }

    /// Clears both reasons for which a plan replaces an object: a mark and a failed create.
    pub(crate) fn clear_taints(&mut self, id: InstanceId) {
        if self.state.instance(id).row.delete_begun {
            return;
        }
        self.edit_metadata(id, |row| {
            row.drift = None;
            row.consent.extras.edit(|extras| extras.was_marked = false);
        });
        self.track_drift(id, false);
        self.untaint(id);
        let message = Message::MarkedHealthy { reason: None };
        self.emit_instance(id, EventKind::Drifted, message);
    }

    fn replace_on_request(&mut self, id: InstanceId) {
        let actions = ActionSet::REPLACE | ActionSet::CREATE | ActionSet::UPDATE;
        self.update_grants(GrantUpdate::Requested(
            self.state.instance(id).row.resource,
            actions,
        ));
        self.schedule_replacement(id);
    }

    /// Puts the object of a failed create into use. An update follows, in which the provider drops
    /// its own record of the failure.
    fn untaint(&mut self, id: InstanceId) {
        let owner = self.state.instance(id).row.resource;
        self.edit(id, |row| {
            row.tainted = false;
            (row.consent.extras).edit(|extras| extras.is_unproven = false);
            row.marked_healthy = true;
            row.observed = ObservedState::Present { healthy: true };
            row.fingerprint = None;
        });
        self.clear_retry_state(RetrySubject::Resource(owner));
    }

    fn unmark(&mut self, id: InstanceId, reason: &str) {
        if is_spared_by_rollback(self.state, id) && self.cancel_deletion(id) {
            let reason = given(reason);
            return self.emit_instance(id, EventKind::Drifted, Message::MarkedHealthy { reason });
        }
        if rule_set(self.state).is_clearable_taint(self.state, id) {
            self.untaint(id);
            let reason = given(reason);
            return self.emit_instance(id, EventKind::Drifted, Message::MarkedHealthy { reason });
        }
        let drift = self.state.instance(id).row.drift;
        if !drift.is_some_and(ReportedDrift::is_mark) {
            return;
        }
        // This also cancels a scheduled replacement. The instance then gets an in-place update,
        // because scheduling the replacement cleared its fingerprint, which marks it as out of
        // date.
        self.edit_metadata(id, |row| {
            row.drift = None;
            row.consent.extras.edit(|extras| extras.was_marked = false);
            row.marked_healthy = true;
        });
        self.track_drift(id, false);
        let reason = given(reason);
        self.emit_instance(id, EventKind::Drifted, Message::MarkedHealthy { reason });
    }

    /// Schedules the instance for replacement as soon as its dependencies are settled.
    pub(crate) fn schedule_replacement(&mut self, id: InstanceId) {
        if self.state.has(Feature::ConsentRequired) {
            let owner = self.state.instance(id).row.resource;
            legacy::require_consent(self, self.state.stack_of(id));
            self.release_hold(id);
            // Earlier failures concern the old object and must not delay its replacement.
            self.clear_retry_state(RetrySubject::Resource(owner));
        }
        self.edit(id, |row| {
            row.drift = Some(ReportedDrift::Replaced);
            row.consent
                .extras
                .edit(|extras| extras.is_replaced_by_plan = false);
            row.fingerprint = None;
            row.observed = ObservedState::Present { healthy: false };
        });
        self.track_drift(id, true);
    }

    /// Schedules the replacement of the marked instances that `difference` covers. Call this method
    /// before applying the difference.
    ///
    /// Does nothing for a plan with explicit actions, because such a plan has its own list of
    /// replacements.
    pub(crate) fn schedule_marked_replacements(&mut self, stack: StackId, difference: &Difference) {
        let consent = &difference.consent;
        if self.action == StackAction::Delete || consent.semantics().plan_replaces_marked {
            return;
        }
        let drifted = self.state.stack(stack).drifted.iter().copied();
        let is_marked = |id: &InstanceId| {
            let row = &self.state.instance(*id).row;
            row.drift == Some(ReportedDrift::Marked) && row.is_present()
        };
        let mut marked: Vec<InstanceId> = drifted.filter(is_marked).collect();
        if !marked.is_empty() && !rule_set(self.state).replaces_all_marked(difference) {
            // As in Heat, scaling is an update of the group, but not of the rest of the stack.
            let groups = scaled_groups(self.state, stack, difference);
            marked.retain(|id| {
                let owner = self.state.instance(*id).row.resource;
                let name = &self.state.resource(owner).row.name;
                (name.match_indices('/')).any(|(end, _)| groups.contains(&name[..end]))
            });
        }
        for id in marked {
            // Replacing this object may require replacing its dependents. Record the user's
            // submission as the cause, so that those replacements count as approved too.
            let owner = self.state.instance(id).row.resource;
            if consent.scope() == ConsentScope::Submission {
                self.update_grants(GrantUpdate::Revised(owner, ConsentScope::Submission, None));
            }
            if consent.scope() == ConsentScope::Plan {
                self.schedule_replacement(id);
            } else {
                self.replace_on_request(id);
            }
        }
    }

    /// Starts replacing an instance that an operator marked unhealthy or that a plan selected for
    /// replacement. Returns `false` if the replacement cannot start now.
    ///
    /// The old object is deleted first unless the template specifies otherwise, because the new
    /// object may need its name, address or disk.
    pub(crate) fn replace_marked(&mut self, id: InstanceId) -> bool {
        let owner = self.state.instance(id).row.resource;
        // Do not start a replacement while the state is being loaded. At that point, it is not yet
        // known whether the instance must be replaced together with one of its dependencies.
        if self.loading
            || self.state.resource(owner).unsettled > 0
            || !self.state.wanted(id)
            || !self.state.dependents_notified(owner)
            || is_protected(self.state, owner)
            || is_deleted_first(self.state, id)
            || self.state.is_left_alone(id)
        {
            return false;
        }
        let Some(permit) = Permit::to_replace(self.state, id) else {
            return false;
        };
        let reason = if self.state.instance(id).row.has_planned_replacement() {
            Message::external(&PLANNED_REPLACEMENT.into())
        } else {
            Message::ReplacingUnhealthy
        };
        let creates_first = rule_set(self.state).is_kept_for_rollback(self.state, id);
        self.edit_metadata(id, |row| row.drift = None);
        self.track_drift(id, false);
        let has_external_object = !self.state.instance(id).row.traits.derived_id;
        self.replace(permit, reason, has_external_object && !creates_first);
        if self.state.has(Feature::NestedResourcesAreMarked) {
            let dependents = marked_dependents(self.state, id);
            self.start_cascade(id, &dependents);
        }
        true
    }
}

/// Returns the paths of the groups in which a scaling signal adds or removes members.
fn scaled_groups<'d>(
    state: &State,
    stack: StackId,
    difference: &'d Difference,
) -> BTreeSet<&'d str> {
    if difference.consent != Consent::Removals {
        return BTreeSet::new();
    }
    let names = &state.stack(stack).names;
    let declared = difference.set.iter().map(|resource| &resource.name);
    declared
        .filter(|name| names.get(*name).is_none())
        .chain(&difference.remove)
        .filter_map(|name| Some(name.rsplit_once('/')?.0))
        .collect()
}

/// Validates a request to mark resource `name` as healthy or unhealthy, and returns the
/// affected instances.
///
/// If `name` is a group or nested template, the request covers every object inside. If any of
/// those objects cannot be marked, the whole request is rejected.
fn check_mark(
    state: &State,
    stack: StackId,
    name: &Text,
    unhealthy: bool,
) -> Result<Vec<InstanceId>, Rejection> {
    let mut resources = vec![state.find_resource(stack, name)?];
    if state.has(Feature::NestedResourcesAreMarked) {
        resources.extend(managed_inside(state, stack, name));
    }
    resources.retain(|id| state.resource(*id).definition().is_some());
    let name = name.clone();
    if resources.is_empty() {
        return Err(Rejection::ResourceNotFound { name });
    }
    if unhealthy && let Some(id) = resources.iter().find(|id| is_protected(state, **id)) {
        let name = state.resource(*id).row.name.clone();
        return Err(Rejection::ResourceProtected { name });
    }
    let can_be_kept = |id: &InstanceId| {
        !unhealthy
            && is_spared_by_rollback(state, *id)
            && state.instance(*id).row.is_restorable_by_plan()
            && !has_successor(state, *id)
    };
    let instances: Vec<InstanceId> = resources
        .into_iter()
        .filter_map(|id| (state.instances_of(id).find(can_be_kept)).or(state.resource(id).current))
        .filter(|id| state.instance(*id).row.is_present())
        .filter(|id| {
            state.wanted(*id)
                || can_be_kept(id)
                || (!unhealthy && rule_set(state).is_clearable_taint(state, *id))
        })
        .collect();
    if instances.is_empty() {
        Err(Rejection::ActionInFlight { name })
    } else {
        Ok(instances)
    }
}

/// Returns the resources inside the nested template or group `name`, whose paths start with
/// `name/`. Omits resources that only reference an externally managed object.
fn managed_inside(state: &State, stack: StackId, name: &str) -> Vec<ResourceId> {
    state
        .resources_inside(stack, name)
        .map(|(_, id)| id)
        .filter(|id| {
            let desired = state.resource(*id).desired();
            desired.is_some_and(|desired| !desired.traits.is_reference())
        })
        .collect()
}

/// Returns the direct and indirect dependents of `id` that are also scheduled for replacement.
///
/// These dependents must be deleted before `id`. For example, a volume cannot be deleted while
/// its attachment exists.
fn marked_dependents(state: &State, id: InstanceId) -> Vec<InstanceId> {
    let is_due = |id: &InstanceId| {
        let row = &state.instance(*id).row;
        let policy = state.resource(row.resource).policy();
        row.drift == Some(ReportedDrift::Replaced)
            && policy.is_none_or(|declared| declared.replacement != ReplacementPolicy::CreateFirst)
    };
    let (mut pending, mut found) = (vec![id], BTreeSet::new());
    while let Some(required) = pending.pop() {
        let dependents = state.requirers_of(required).filter(is_due);
        pending.extend(dependents.filter(|id| found.insert(*id)));
    }
    found.into_iter().collect()
}
