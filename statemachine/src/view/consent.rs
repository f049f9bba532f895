//! Queries about stateful objects and about actions that are waiting for an operator's approval.

use crate::StateMachine;
use crate::id::{InstanceId, ResourceId, StackId, Text};
use crate::message::Message;
use crate::outcome::HoldReason;
use crate::permit::{Permit, is_stateful, live_grant, rule_set};
use crate::row::{ActionSet, GrantSource};
use crate::rules::delete::is_retained;
use crate::rules::hold::hold_reason;
use crate::rules::repair_limit::directories_of;
use crate::state::State;

/// Selects the pending updates that count as replacements. Without a plan, only the provider's
/// response tells an update from a replacement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replacements {
    /// The replacements that a plan showed.
    Planned,
    /// The updates that have a permit to replace.
    Permitted,
    /// All updates, including those that may yet inherit a permit from a dependency.
    Possible,
}

fn is_endangered(state: &State, id: InstanceId, replacements: Replacements) -> bool {
    let row = &state.instance(id).row;
    // An instance that waits for a signal has already been created or updated.
    let grant = live_grant(state, row.resource)
        .filter(|grant| grant.allows(ActionSet::REPLACE) && row.signal_wait.is_none());
    let may_be_replaced = row.seen_present
        && !state.resource(row.resource).settled
        && match replacements {
            Replacements::Planned => grant.is_some_and(|grant| grant.source() == GrantSource::Plan),
            Replacements::Permitted => grant.is_some(),
            Replacements::Possible => true,
        };
    (!state.wanted(id) || may_be_replaced)
        && !(row.tainted || row.consent.failed_create || row.consent.is_missing)
        && is_stateful(state, id)
        && !is_retained(state, id)
        && hold_reason(state, id).is_none()
}

impl StateMachine {
    /// Returns whether the instance exists and needs consent to be deleted or replaced.
    pub fn is_stateful(&self, id: InstanceId) -> bool {
        self.state.instances.contains_key(&id) && is_stateful(&self.state, id)
    }

    /// Returns whether the instance is a file whose repair waits while its directory is missing.
    pub fn has_managed_directory(&self, id: InstanceId) -> bool {
        self.state.instances.contains_key(&id) && directories_of(&self.state, id).next().is_some()
    }

    /// Returns whether a plan or an operator has explicitly permitted replacing the instance.
    pub fn is_replacement_approved(&self, id: InstanceId) -> bool {
        rule_set(&self.state).is_replacement_approved(&self.state, id)
    }

    /// Returns whether a resource of a Terraform configuration is changing only because the drift of
    /// a dependency was repaired. In a template, a submission's new data would look the same.
    pub fn follows_repair(&self, id: ResourceId) -> bool {
        let stack = self.state.stack(self.state.resource(id).row.stack);
        let trigger = || rule_set(&self.state).automatic_trigger(&self.state, id);
        stack.row.semantics().updates_need_plan && trigger().is_some_and(|trigger| trigger != id)
    }

    /// Returns whether a drift repair may replace the instance's object without approval.
    pub fn may_repair_by_replacing(&self, id: InstanceId) -> bool {
        let resource = self.state.resource(self.state.instance(id).row.resource);
        let stack = &self.state.stack(resource.row.stack).row;
        let setting = resource.policy().and_then(|it| it.allow_destructive_repair);
        !is_stateful(&self.state, id) || setting.unwrap_or(stack.options.allow_destructive_repair)
    }

    /// Returns the names of the resources whose stateful objects an unfinished change may delete or
    /// replace without further approval.
    pub fn endangered_resources(
        &self,
        stack: StackId,
        replacements: Replacements,
    ) -> impl Iterator<Item = &Text> {
        let state = &self.state;
        let stack = state.stacks.get(&stack).into_iter();
        let resources = stack.flat_map(|stack| stack.names.values().copied());
        resources
            .filter(move |id| {
                let mut instances = state.instances_of(*id);
                instances.any(|instance| is_endangered(state, instance, replacements))
            })
            .map(|id| &state.resource(id).row.name)
    }

    /// Returns whether a replacement of the resource's object may be permitted only if a user's
    /// edit requires it by itself, because drift is pending too.
    pub fn has_edit_and_drift(&self, id: ResourceId) -> bool {
        self.state.resources.contains_key(&id)
            && rule_set(&self.state).has_edit_and_drift(&self.state, id)
    }

    /// Returns why the instance of a Terraform configuration waits for the next plan, if it does.
    pub fn awaits_plan(&self, id: InstanceId) -> Option<Message> {
        let row = &self.state.instances.get(&id)?.row;
        let resource = self.state.resource(row.resource);
        let is_kept = rule_set(&self.state).is_tainted_until_plan(&self.state, id)
            && row.is_present()
            && resource.definition().is_some()
            && Permit::to_delete(&self.state, id).is_none();
        let left_alone = || (self.state.is_left_alone(id)).then_some(Message::LeftToLaterPlan);
        is_kept
            .then_some(Message::TaintedUntilPlan)
            .or_else(left_alone)
    }

    /// Returns why an action on the instance needs approval, or `None` if no action is held.
    pub fn hold_reason(&self, id: InstanceId) -> Option<HoldReason> {
        self.state.instances.get(&id)?;
        hold_reason(&self.state, id)
    }

    /// Returns a stack's instances that are waiting for an operator's approval, in id order. Only
    /// ids greater than `after` are included.
    pub fn held_after(
        &self,
        stack: StackId,
        after: InstanceId,
    ) -> impl Iterator<Item = (InstanceId, HoldReason)> {
        use std::ops::Bound::{Excluded, Unbounded};
        let stack = self.state.stacks.get(&stack).into_iter();
        let ids = stack.flat_map(move |stack| stack.held.range((Excluded(after), Unbounded)));
        ids.filter_map(|id| Some((*id, hold_reason(&self.state, *id)?)))
    }
}
