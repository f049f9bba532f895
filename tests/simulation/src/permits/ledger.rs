//! Derives the permits of one stack from the log, following the table of origins in
//! `docs/concepts/consent.md`. Resources are identified by name.
//!
//! The ledger extends a change to all transitive dependents, whether or not their inputs change, so
//! it may permit more than the state machine does.

use std::collections::{BTreeMap, BTreeSet};

use anneal_statemachine::command::{
    ActionResult, Approval, Change, CommandKind, Consent, Difference, Directive, DriftObservation,
    DriftPolicy, PlanItem, ProbeResult, Sender,
};
use anneal_statemachine::digest::Digest;
use anneal_statemachine::id::{InstanceId, RequestId, ResourceId, RetrySubject, StackId, Text};
use anneal_statemachine::level::Feature;
use anneal_statemachine::outcome::Outcome;
use anneal_statemachine::row::{ActionSet, ObservedState, ReportedDrift, Role};

use super::{Contents, reports};
use crate::consent::Entry;
use crate::consent::ledger::{add_dependents, is_settled, items, names};
use crate::reference::{ReferenceModel, has_pending_changes};

const CREATE: ActionSet = ActionSet::CREATE;
const UPDATE: ActionSet = ActionSet::UPDATE;
const REPLACE: ActionSet = ActionSet::REPLACE;
const DELETE: ActionSet = ActionSet::DELETE;

/// The unused permits of one resource.
#[derive(Clone, Copy, Debug, Default)]
struct Permits {
    actions: ActionSet,
    /// The log index of the newest permit to create.
    created_at: u64,
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    stack: StackId,
    /// The digest of each resource's definition in the newest revision.
    declared: BTreeMap<Text, Digest>,
    permits: BTreeMap<Text, Permits>,
    /// Permits that a newer request has replaced. They last while the stack has queued changes.
    replaced: BTreeMap<Text, ActionSet>,
    /// Resources that a submission without a plan affects.
    submitted: BTreeSet<Text>,
    /// Resources that drift, a rollback or a request for a single object affects.
    repaired: BTreeSet<Text>,
    /// Resources that the last plan lists, and whose change has not begun.
    planned: BTreeSet<Text>,
    /// Resources whose pending change has a cause other than a submission.
    disturbed: BTreeSet<Text>,
    /// The log index at which each instance's create was last assigned.
    creates: BTreeMap<InstanceId, u64>,
    /// Instances whose absence a drift check, a probe or a plan has confirmed.
    missing: BTreeSet<InstanceId>,
    /// Instances that a plan forgets.
    forgotten: BTreeSet<InstanceId>,
    /// Instances that a rollback must spare: imports, those from before the user's last change and,
    /// at feature level 3, those of a revision that has gone live.
    spared: BTreeSet<InstanceId>,
    /// Instances that a rollback may destroy.
    undoable: BTreeSet<InstanceId>,
    /// Set once the user's last change has begun to delete the data of a removed resource. Only
    /// feature level 3 then spares every object.
    has_removed_data: bool,
    /// Resources whose older object the user's last change has begun to delete.
    replaced_data: BTreeSet<ResourceId>,
    /// Instances that existed when a plan or an approval permitted their destruction.
    shown: BTreeSet<InstanceId>,
    /// Resources whose create the last plan lets the cluster replace, and that have not used this.
    replaceable: BTreeSet<Text>,
    /// Instances whose lost create the cluster has given up.
    given_up: BTreeSet<InstanceId>,
    /// Set from a whole template until the stack's queued changes are applied.
    is_renewing: bool,
    is_from_heat: bool,
    is_undoing: bool,
    is_abandoned: bool,
}

impl Ledger {
    pub(super) fn new(stack: StackId) -> Self {
        Ledger {
            stack,
            ..Ledger::default()
        }
    }

    fn allows(&self, name: &Text, action: ActionSet) -> bool {
        let own = self.permits.get(name).map(|permits| permits.actions);
        (own.iter().chain(self.replaced.get(name))).any(|actions| actions.intersects(action))
    }

    pub(super) fn may_update(&self, name: &Text) -> bool {
        self.allows(name, UPDATE) || self.repaired.contains(name)
    }

    /// Records the assignment of a create. Returns `false` if the create has no permit.
    pub(super) fn begin_create(&mut self, name: &Text, id: InstanceId, index: u64) -> bool {
        self.creates.entry(id).or_insert(index);
        self.allows(name, CREATE)
    }

    /// Uses up the permit with which the instance's object was created.
    pub(super) fn use_create_permit(&mut self, name: &Text, id: InstanceId) {
        if let Some(permits) = self.permits.get_mut(name)
            && self
                .creates
                .remove(&id)
                .is_some_and(|assigned_at| assigned_at > permits.created_at)
        {
            permits.actions = permits.actions - CREATE;
        }
    }

    pub(super) fn permit_successor(&mut self, name: &Text, index: u64) {
        self.permit(name, CREATE | UPDATE, index);
    }

    /// Uses up the plan's replacement for the lost create of `id`. Returns `false` if it has none.
    pub(super) fn give_up_create(&mut self, name: &Text, id: InstanceId, index: u64) -> bool {
        self.given_up.insert(id);
        self.permit_successor(name, index);
        self.replaceable.remove(name)
    }

    /// Returns why the instance's object may be destroyed, as a label for the coverage counters.
    pub(super) fn destruction(
        &self,
        entry: &Entry,
        id: InstanceId,
        name: &Text,
        is_in_use: bool,
    ) -> Option<&'static str> {
        let resource = entry
            .after
            .instances
            .get(&id)
            .unwrap_or_else(|| &entry.before.instances[&id])
            .resource;
        let either =
            |holds: &dyn Fn(&ReferenceModel) -> bool| holds(entry.before) || holds(entry.after);
        let is_removed = either(&|model| !model.is_desired(resource));
        let is_desired = either(&|model| model.is_desired(resource));
        let is_unproven = |model: &ReferenceModel| {
            (model.instances.get(&id)).is_some_and(|row| row.consent.is_unproven)
        };
        if self.given_up.contains(&id) {
            Some("the object of a lost create is deleted")
        } else if either(&is_unproven) {
            (self.shown.contains(&id)).then_some("an unproven leftover is deleted as shown")
        } else if self.allows(
            name,
            REPLACE.when(is_desired) | DELETE.when(is_removed || !is_in_use),
        ) {
            Some("a permit destroys a stateful object")
        } else if !is_in_use && either(&|model| !model.is_configuration(resource)) {
            Some("the leftover of a failed create is deleted")
        } else if self.undoable.contains(&id) {
            Some("a rollback destroys a new object")
        } else if !self.repaired.contains(name) {
            None
        } else {
            either(&|model| model.allows_destructive_repair(resource))
                .then_some("an opt-in destroys a stateful object")
        }
    }

    /// Records that the deletion of a removed resource's stateful object begins.
    pub(super) fn begin_removal(&mut self, id: InstanceId) {
        self.has_removed_data |= !self.is_undoing && self.spared.contains(&id);
    }

    /// Records that the deletion of a stateful object of `resource` begins.
    pub(super) fn begin_deletion(&mut self, id: InstanceId, resource: ResourceId, entry: &Entry) {
        let is_replaced =
            entry.after.is_desired(resource) && !entry.after.is_configuration(resource);
        if entry.after.has_whole_templates()
            && is_replaced
            && !self.is_undoing
            && self.spared.contains(&id)
        {
            self.replaced_data.insert(resource);
        }
    }

    /// Returns whether the instance has succeeded an older object that is gone or being deleted.
    fn may_hold_only_copy(&self, id: InstanceId, model: &ReferenceModel) -> bool {
        let row = model.instances[&id];
        let mut deposed = model.deposed.get(&row.resource).into_iter().flatten();
        self.replaced_data.contains(&row.resource)
            && row.seen_present
            && !(row.tainted || row.consent.failed_create)
            && deposed.all(|old| !model.instances[old].is_restorable())
    }

    pub(super) fn is_forgotten_on_request(&self, id: InstanceId) -> bool {
        self.is_abandoned || self.forgotten.contains(&id)
    }

    pub(super) fn is_confirmed_missing(&self, id: InstanceId) -> bool {
        self.missing.contains(&id)
    }

    /// Returns whether a submission is the only cause of the resource's pending change.
    pub(super) fn is_plain(&self, name: &Text) -> bool {
        self.submitted.contains(name) && !self.disturbed.contains(name)
    }

    fn permit(&mut self, name: &Text, actions: ActionSet, index: u64) {
        let permits = self.permits.entry(name.clone()).or_default();
        permits.actions = permits.actions | actions;
        if actions.intersects(CREATE) {
            permits.created_at = index;
        }
    }

    fn revoke(&mut self, name: &Text) {
        let actions = self.permits.remove(name).unwrap_or_default().actions;
        let replaced = self.replaced.entry(name.clone()).or_default();
        *replaced = *replaced | actions;
    }

    /// Permits `actions` for one object, and in-place updates of its dependents.
    fn repair(&mut self, name: &Text, actions: ActionSet, index: u64) {
        self.permit(name, actions, index);
        self.repaired.insert(name.clone());
        self.disturbed.insert(name.clone());
    }

    /// Permits what a submission does to the `changed` resources and their dependents.
    fn submit(&mut self, mut changed: BTreeSet<Text>, model: &ReferenceModel, index: u64) {
        add_dependents(&mut changed, self.stack, model);
        for name in &changed {
            let is_declared = self.declared.contains_key(name);
            self.permit(
                name,
                CREATE | UPDATE | REPLACE | DELETE.when(!is_declared),
                index,
            );
        }
        self.submitted.extend(changed);
    }

    /// Records the permits that the log entry at `index` gives and takes.
    pub(super) fn record(
        &mut self,
        index: u64,
        entry: &Entry,
        staged: &BTreeMap<RequestId, Contents>,
    ) {
        if entry.applied.rows.is_empty() {
            return;
        }
        match (entry.kind, &entry.applied.outcome) {
            (CommandKind::ChangeStack(change), Outcome::Stack(outcome))
                if outcome.stack == self.stack =>
            {
                self.record_change(index, entry, &change.change, Contents::default());
            }
            (CommandKind::CommitStaged(commit), Outcome::Stack(outcome))
                if outcome.stack == self.stack =>
            {
                let contents = staged.get(&commit.stage).cloned().unwrap_or_default();
                self.record_change(index, entry, &commit.change.change, contents);
            }
            (_, Outcome::Rejected(_)) => {}
            _ => self.record_operation(index, entry),
        }
        if !entry.after.has_permits() {
            return;
        }
        if !entry.before.has_permits() {
            self.record_upgrade(index, entry);
        }
        self.record_findings(index, entry);
        if self.is_renewing {
            self.record_renewal(index, entry);
        }
        for id in entry.after.resources_of(self.stack) {
            let name = &entry.after.resources[&id].name;
            let is_new =
                entry.before.resources.contains_key(&id) && entry.before.fallback(id).is_none();
            if is_new && entry.after.fallback(id).is_some() && self.submitted.contains(name) {
                self.permit(name, CREATE, index);
            }
        }
        let mut reached = self.submitted.clone();
        add_dependents(&mut reached, self.stack, entry.after);
        self.submit(&reached - &self.submitted, entry.after, index);
        add_dependents(&mut self.repaired, self.stack, entry.after);
        add_dependents(&mut self.disturbed, self.stack, entry.after);
        for model in [entry.before, entry.after]
            .into_iter()
            .filter(|_| self.is_undoing && !self.has_removed_data)
        {
            let is_affected = |id: &InstanceId| {
                self.repaired
                    .contains(&model.resources[&model.instances[id].resource].name)
            };
            let affected = model.instances_of_stack(self.stack).filter(is_affected);
            let is_undoable =
                |id: &InstanceId| !self.spared.contains(id) && !self.may_hold_only_copy(*id, model);
            let undoable: Vec<InstanceId> = affected.filter(is_undoable).collect();
            self.undoable.extend(undoable);
        }
        let is_live = |model: &ReferenceModel| {
            (model.stacks.get(&self.stack)).is_some_and(|row| row.permits.is_live)
        };
        if is_live(entry.after) && !is_live(entry.before) && !entry.after.has_whole_templates() {
            self.spared.extend(entry.after.instances.keys());
        }
    }

    /// Permits all work that is unfinished or held when a whole template takes effect.
    fn record_renewal(&mut self, index: u64, entry: &Entry) {
        let mut unfinished = BTreeSet::new();
        for model in [entry.before, entry.after] {
            let is_unsettled = |name: &Text| !is_settled(self.stack, model, name);
            unfinished.extend(names(self.stack, model).filter(is_unsettled));
            for id in model.instances_of_stack(self.stack) {
                let row = model.instances[&id];
                let is_missing = self.is_from_heat && row.drift == Some(ReportedDrift::Vanished);
                if model.is_held(id) || model.is_repair_held(id) || is_missing {
                    unfinished.insert(model.resources[&row.resource].name.clone());
                }
            }
        }
        // A queued change may have removed the resource in the meantime.
        for name in &unfinished {
            self.permit(name, DELETE, index);
        }
        self.disturbed.extend(&unfinished - &self.submitted);
        self.submit(unfinished, entry.after, index);
    }

    /// Permits the work that is pending when the cluster enables permits.
    fn record_upgrade(&mut self, index: u64, entry: &Entry) {
        self.spared.extend(entry.before.instances.keys());
        if !entry.before.is_converged(self.stack) {
            let all = names(self.stack, entry.before).chain(self.declared.keys().cloned());
            let all: BTreeSet<Text> = all.collect();
            all.iter().for_each(|name| self.repair(name, DELETE, index));
            self.submit(all, entry.after, index);
        }
    }

    fn record_change(
        &mut self,
        index: u64,
        entry: &Entry,
        change: &Change,
        mut contents: Contents,
    ) {
        let deletion = Difference::new(Consent::Submission);
        let (difference, is_rollback) = match change {
            Change::Create { difference } | Change::Update { difference, .. } => {
                (difference, false)
            }
            Change::Rollback { difference, .. } => (difference, true),
            Change::Delete { .. } | Change::Abandon { .. } => {
                self.is_abandoned |= matches!(change, Change::Abandon { .. });
                if matches!(
                    change,
                    Change::Delete {
                        is_planned: true,
                        ..
                    }
                ) {
                    self.shown.extend(entry.before.instances.keys());
                }
                let all = names(self.stack, entry.before)
                    .chain(std::mem::take(&mut self.declared).into_keys());
                self.submit(all.collect(), entry.after, index);
                (&deletion, false)
            }
            _ => return,
        };
        contents
            .items
            .extend(items(&difference.set, &difference.remove));
        contents
            .plan
            .extend(difference.consent.plan_items().iter().cloned());
        let mut changed = BTreeSet::new();
        for (name, definition) in contents.items {
            let previous = match definition {
                Some(definition) => self.declared.insert(name.clone(), definition),
                None => self.declared.remove(&name),
            };
            changed.extend((previous != definition).then_some(name));
        }
        let is_automatic_rollback = matches!(
            change,
            Change::Rollback {
                failed: Some(_),
                ..
            }
        );
        let is_heat_rollback = is_automatic_rollback && self.is_from_heat;
        let is_whole = difference.consent.covers_earlier_work() || is_heat_rollback;
        if is_heat_rollback || difference.consent.sender() == Some(Sender::Heat) {
            self.shown.extend(entry.before.instances.keys());
        }
        // A rollback to a named revision is a new change.
        let is_rollback = is_rollback && !is_whole;
        if is_heat_rollback {
            self.is_undoing = true;
        } else if !is_rollback && !difference.automatic {
            (self.is_undoing, self.has_removed_data) = (false, false);
            self.replaced_data.clear();
            self.is_from_heat = difference.consent.sender() == Some(Sender::Heat);
            self.spared.extend(entry.before.instances.keys());
        }
        self.is_renewing |= is_whole;
        match &difference.consent {
            _ if is_whole => self.record_submission(index, entry, changed),
            _ if is_rollback => self.record_rollback(index, entry, &changed),
            Consent::Submission if entry.after.has_whole_templates() => {
                // A patch clears the other failures, but permits no further attempt.
                let resources = entry.before.resources_of(self.stack);
                let failed =
                    resources.filter(|id| entry.before.has_ended(RetrySubject::Resource(*id)));
                self.disturbed
                    .extend(failed.map(|id| entry.before.resources[&id].name.clone()));
                self.submit(changed, entry.after, index);
            }
            Consent::Permits(_) => return self.record_plan(index, entry, &contents.plan),
            Consent::Submission => self.record_submission(index, entry, changed),
            consent => {
                for name in &changed {
                    let may_delete =
                        *consent == Consent::Removals && !self.declared.contains_key(name);
                    self.repair(name, CREATE | DELETE.when(may_delete), index);
                    if may_delete {
                        self.submit([name.clone()].into(), entry.after, index);
                    }
                }
            }
        }
        if is_rollback || difference.automatic {
            return;
        }
        // The stack's next update replaces the objects that an operator has marked.
        for id in entry.before.instances_of_stack(self.stack) {
            let row = entry.before.instances[&id];
            let name = &entry.before.resources[&row.resource].name;
            if row.drift == Some(ReportedDrift::Marked) {
                self.repair(name, CREATE | REPLACE, index);
                if is_whole || difference.consent == Consent::Submission {
                    self.submit([name.clone()].into(), entry.after, index);
                }
            }
        }
    }

    /// A submission also asks for another attempt at the resources that have failed or are held.
    fn record_submission(&mut self, index: u64, entry: &Entry, mut changed: BTreeSet<Text>) {
        for id in entry.before.resources_of(self.stack) {
            let name = &entry.before.resources[&id].name;
            if entry.before.fallback(id).is_some() {
                changed.insert(name.clone());
            } else if !is_settled(self.stack, entry.before, name) {
                self.permit(name, CREATE | UPDATE, index);
                self.repaired.insert(name.clone());
            }
        }
        self.submit(changed, entry.after, index);
    }

    fn record_rollback(&mut self, index: u64, entry: &Entry, changed: &BTreeSet<Text>) {
        self.is_undoing = true;
        self.disturbed.extend(names(self.stack, entry.before));
        for name in changed {
            self.revoke(name);
            self.repair(name, CREATE, index);
            self.submitted.insert(name.clone());
        }
    }

    fn record_plan(&mut self, index: u64, entry: &Entry, plan: &[PlanItem]) {
        for name in self
            .permits
            .keys()
            .chain(&self.repaired)
            .cloned()
            .collect::<Vec<_>>()
        {
            self.permit(&name, UPDATE.when(self.repaired.contains(&name)), index);
            self.revoke(&name);
        }
        self.submitted.clear();
        self.repaired.clear();
        self.disturbed
            .extend(names(self.stack, entry.before).chain(self.declared.keys().cloned()));
        let is_shown = entry.after.stacks[&self.stack]
            .options
            .replaces_lost_creates;
        let shown = plan.iter().filter(|_| is_shown);
        self.replaceable = shown.map(|item| item.name.clone()).collect();
        for item in plan {
            self.permit(&item.name, item.actions, index);
            self.planned.insert(item.name.clone());
            if item.actions.intersects(REPLACE | DELETE) {
                self.shown.extend(entry.before.instances.keys());
            }
            match item.directive {
                Some((id, Directive::Forget)) => drop(self.forgotten.insert(id)),
                Some((id, Directive::Recreate)) => {
                    self.missing.insert(id);
                    self.permit(&item.name, CREATE | UPDATE, index);
                }
                _ => {}
            }
        }
    }

    fn record_operation(&mut self, index: u64, entry: &Entry) {
        match entry.kind {
            CommandKind::Approve {
                stack, approval, ..
            } if *stack == self.stack => {
                self.record_approval(index, entry.before, approval);
            }
            CommandKind::MarkHealth {
                stack,
                resource,
                unhealthy,
                ..
            } if *stack == self.stack => {
                self.repair(resource, (CREATE | REPLACE).when(*unhealthy), index);
            }
            CommandKind::Resolve {
                stack, resource, ..
            } if *stack == self.stack => {
                self.repair(resource, CREATE, index);
            }
            CommandKind::Retry {
                stack, resource, ..
            } if *stack == self.stack => {
                let has_fallen_back = entry
                    .before
                    .fallback(entry.before.names[&(*stack, resource.clone())]);
                self.repair(
                    resource,
                    CREATE | REPLACE.when(has_fallen_back.is_some()),
                    index,
                );
            }
            CommandKind::Import { stack, items, .. } if *stack == self.stack => {
                items
                    .iter()
                    .for_each(|item| self.repair(&item.resource, UPDATE, index));
            }
            _ => {}
        }
    }

    fn record_approval(&mut self, index: u64, model: &ReferenceModel, approval: &Approval) {
        self.shown.extend(&approval.destroy);
        let destroy = approval
            .destroy
            .iter()
            .map(|id| (id, REPLACE | DELETE | CREATE));
        for (id, actions) in destroy.chain(approval.repair.iter().map(|id| (id, CREATE))) {
            self.repair(
                &model.resources[&model.instances[id].resource].name,
                actions,
                index,
            );
        }
    }

    /// Records what drift checks, provider calls and lost hosts reveal about the stack's objects.
    fn record_findings(&mut self, index: u64, entry: &Entry) {
        let (before, after) = (entry.before, entry.after);
        for id in before.instances_of_stack(self.stack) {
            let (old, new) = (before.instances[&id], after.instances.get(&id));
            let resource = before.resources[&old.resource];
            let name = &resource.name;
            let observation = match entry.kind {
                CommandKind::Observe { items } => items.iter().find(|item| item.instance == id),
                _ => None,
            };
            let observation = observation.map(|item| &item.observation);
            let results = || {
                reports(entry)
                    .iter()
                    .filter(|item| item.instance == id)
                    .map(|item| &item.result)
            };
            if observation == Some(&DriftObservation::Vanished)
                || results().any(|result| {
                    *result == ActionResult::Probed(ProbeResult::Absent) && old.seen_present
                })
            {
                self.missing.insert(id);
            }
            let heals = |model: &ReferenceModel| {
                let by_stack = model.stacks.get(&self.stack).map(|row| row.options.drift);
                model.policy(old.resource).drift.or(by_stack) == Some(DriftPolicy::Heal)
            };
            let is_healed = heals(before) || heals(after);
            let has_chosen_heal = |model: &ReferenceModel| {
                let by_stack = model
                    .stacks
                    .get(&self.stack)
                    .is_some_and(|row| row.options.recreates_missing || row.is_configuration());
                by_stack
                    || model.policy(old.resource).drift.is_some()
                    || model.level < Feature::ChosenRecreation.since()
            };
            let is_set_aside =
                old.role == Role::Current && new.is_none_or(|new| new.role != Role::Current);
            let has_drifted = observation.is_some_and(|found| *found != DriftObservation::InSync)
                || old.drift.is_some();
            let is_probed = results().any(|result| matches!(result, ActionResult::Probed(_)));
            let is_gone = results().any(|result| *result == ActionResult::Gone);
            let is_host_lost = new.is_none()
                && old.host.as_ref().is_some_and(|host| {
                    before.forgetting.contains(host)
                        || matches!(entry.kind, CommandKind::ForgetHost { .. })
                });
            let is_protected =
                before.is_protected(old.resource) && after.is_protected(old.resource);
            // A probe follows the deletion of a replaced object, which may have taken its successor.
            let may_recreate = is_healed
                && (has_chosen_heal(before)
                    || has_chosen_heal(after)
                    || is_probed
                    || !before.holds_data(id));
            if is_host_lost
                || (is_set_aside && may_recreate && !is_protected && self.missing.contains(&id))
            {
                self.repair(name, CREATE, index);
            } else if (has_drifted && is_healed)
                || (is_probed && old.seen_present)
                || (is_gone && new.is_none())
            {
                self.repair(name, UPDATE, index);
            }
            let is_failed_create = new.is_some_and(|new| {
                new.tainted || new.observed == ObservedState::Present { healthy: false }
            });
            if has_drifted
                || is_gone
                || is_probed
                || is_failed_create
                || new.is_none_or(|new| new.consent.is_missing)
            {
                self.disturbed.insert(name.clone());
            }
            if resource.import.is_some() && old.role == Role::Current && old.assignment.is_some() {
                self.undoable.remove(&id);
                self.spared.insert(id);
            }
            if let Some(new) = new.filter(|new| new.resource != old.resource)
                && self.disturbed.contains(name)
            {
                self.repair(&after.resources[&new.resource].name, UPDATE, index);
            }
        }
    }

    /// Ends the permits of changes that have finished.
    pub(super) fn expire(&mut self, model: &ReferenceModel) {
        let stack = self.stack;
        if has_pending_changes(model.stacks[&stack]) {
            return;
        }
        self.replaced.clear();
        self.is_renewing = false;
        self.submitted
            .retain(|name| !is_settled(stack, model, name));
        self.repaired.retain(|name| !is_settled(stack, model, name));
        self.planned.retain(|name| is_settled(stack, model, name));
        for (name, permits) in &mut self.permits {
            if is_settled(stack, model, name) && !self.planned.contains(name) {
                permits.actions = DELETE.when(permits.actions.intersects(DELETE));
            }
        }
        if model.is_converged(stack) {
            *self = Ledger {
                declared: std::mem::take(&mut self.declared),
                missing: std::mem::take(&mut self.missing),
                spared: if model.stacks[&stack].cancelling {
                    std::mem::take(&mut self.spared)
                } else {
                    model.instances_of_stack(stack).collect()
                },
                ..Ledger::new(stack)
            };
        }
    }
}
