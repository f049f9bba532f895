//! Tracks which objects of a stack users have agreed to destroy. The consent checker
//! (`ConsentOracle`) keeps this record independently of the state machine.

use std::collections::{BTreeMap, BTreeSet};

use anneal_statemachine::command::{
    Approval, Change, ChangeStack, CommandKind, Consent, SetResource,
};
use anneal_statemachine::digest::Digest;
use anneal_statemachine::id::{InstanceId, RequestId, ResourceId, StackId, Text};
use anneal_statemachine::outcome::Outcome;
use anneal_statemachine::row::ReportedDrift;

use super::Entry;
use crate::reference::{ReferenceModel, has_pending_changes};

/// A resource's name and new definition. A removed or disabled resource has no definition.
pub(crate) type Item = (Text, Option<Digest>);

pub(crate) fn items(set: &[SetResource], remove: &[Text]) -> Vec<Item> {
    let digest = |item: &SetResource| item.definition.as_ref().map(|it| it.digest);
    let set = set.iter().map(|item| (item.name.clone(), digest(item)));
    set.chain(remove.iter().map(|name| (name.clone(), None)))
        .collect()
}

/// The resources that each staged (multi-entry) change sets or removes, by request id.
#[derive(Default)]
pub(super) struct StagedItems(BTreeMap<RequestId, Vec<Item>>);

impl StagedItems {
    pub(super) fn record(&mut self, entry: &Entry) {
        if let CommandKind::StagePart(part) = entry.kind {
            let staged = self.0.entry(part.stage).or_default();
            staged.extend(items(&part.set, &part.remove));
        }
    }
}

/// Records which objects of a stack may be destroyed, and why. Resources are identified by name.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The digest of each resource's definition in the stack's newest revision, by resource name.
    declared: BTreeMap<Text, Digest>,
    /// Instances whose destruction was approved by an applied plan or by an operator.
    approved: BTreeSet<InstanceId>,
    /// Instances that an operator has marked as unhealthy.
    marked: BTreeSet<InstanceId>,
    /// Resources that a user or a scaling signal has removed.
    removed: BTreeSet<Text>,
    /// Resources that a user changed without a plan, and their transitive dependents. A change
    /// without a plan implies consent to replace all of these resources.
    submitted: BTreeSet<Text>,
    /// Resources that were up to date, but must change again without a user's request, because of
    /// drift or a revision that Anneal generated. Consent given for an earlier change does not
    /// cover the new change.
    repairing: BTreeSet<Text>,
    /// Resources that are allowed to wait for approval, because their pending change comes from a
    /// source such as drift or a plan. In contrast, a change that a user submits directly must
    /// never wait.
    pub(super) disturbed: BTreeSet<Text>,
    /// Resources that the current log entry changes without a user's request, for example to repair
    /// drift. `propagate` drains this set and applies the same rules to their dependents.
    newly_automatic: BTreeSet<Text>,
    /// Resources for which the current log entry starts a drift repair.
    newly_drifted: BTreeSet<Text>,
    /// Instances whose earlier approvals no longer permit a replacement. An up-to-date instance is
    /// added when the instance or one of its dependencies drifts.
    overtaken: BTreeSet<InstanceId>,
    /// Set if the current log entry is a change that a user submitted without a plan.
    is_submitting: bool,
    /// Whether the stack's pending changes may date from before the cluster began to require
    /// consent for destroying objects. Such changes are assumed to have consent. Cleared when the
    /// stack next converges.
    predates_consent: bool,
}

impl Ledger {
    /// Returns the reason why the instance may be destroyed, as a label for the coverage counters.
    /// Returns `None` if the destruction has no consent.
    pub(super) fn consent(&self, entry: &Entry, id: InstanceId) -> Option<&'static str> {
        let resource = entry.after.instances[&id].resource;
        let name = &entry.after.resources[&resource].name;
        let opts_in = |model: &ReferenceModel| {
            let stack = model.stack_of(resource).map(|row| &row.options);
            let opt_in = model.policy(resource).allow_destructive_repair;
            opt_in.unwrap_or(stack.is_some_and(|options| options.allow_destructive_repair))
        };
        let is_desired = entry.after.is_desired(resource);
        let is_submitted = self.predates_consent || self.submitted.contains(name);
        if is_desired && is_submitted && !self.repairing.contains(name) {
            Some("a submission destroys a stateful object")
        } else if !is_desired && self.removed.contains(name) {
            Some("a removal destroys a stateful object")
        } else if self.approved.contains(&id) && !(is_desired && self.overtaken.contains(&id)) {
            Some("an approval destroys a stateful object")
        } else if self.marked.contains(&id) {
            Some("a mark destroys a stateful object")
        } else {
            (self.disturbed.contains(name) && (opts_in(entry.before) || opts_in(entry.after)))
                .then_some("an opt-in destroys a stateful object")
        }
    }

    /// Returns whether a user's edit or removal is the sole cause of the resource's pending change.
    /// Such a change must never wait for approval, unlike a change caused by drift.
    pub(super) fn is_plain(&self, model: &ReferenceModel, id: ResourceId) -> bool {
        let name = &model.resources[&id].name;
        if model.is_desired(id) {
            self.submitted.contains(name) && !self.disturbed.contains(name)
        } else {
            self.removed.contains(name)
        }
    }

    /// Records which deletions and replacements the request in `entry` permits in stack `id`.
    /// Ignores rejected and duplicate requests.
    pub(super) fn record_request(&mut self, id: StackId, entry: &Entry, staged: &StagedItems) {
        if entry.applied.rows.is_empty() {
            return;
        }
        match (entry.kind, &entry.applied.outcome) {
            (CommandKind::ChangeStack(change), Outcome::Stack(outcome)) if outcome.stack == id => {
                self.record_change(id, entry, change, &[]);
            }
            (CommandKind::CommitStaged(commit), Outcome::Stack(outcome)) if outcome.stack == id => {
                let staged = staged.0.get(&commit.stage).map_or(&[][..], Vec::as_slice);
                self.record_change(id, entry, &commit.change, staged);
            }
            (
                CommandKind::Approve {
                    stack, approval, ..
                },
                Outcome::Accepted,
            ) if *stack == id => {
                self.approved.extend(&approval.destroy);
                self.overtaken.retain(|id| !approval.destroy.contains(id));
            }
            (
                CommandKind::MarkHealth {
                    stack,
                    resource,
                    unhealthy,
                    ..
                },
                Outcome::Accepted,
            ) if *stack == id => {
                let instance = entry.before.current[&entry.before.names[&(id, resource.clone())]];
                if *unhealthy {
                    self.marked.insert(instance)
                } else {
                    self.marked.remove(&instance)
                };
                self.disturbed.insert(resource.clone());
                self.overtaken.clear();
                self.repairing.clear();
            }
            _ => {}
        }
    }

    fn record_change(&mut self, id: StackId, entry: &Entry, change: &ChangeStack, staged: &[Item]) {
        let difference = match &change.change {
            Change::Create { difference }
            | Change::Update { difference, .. }
            | Change::Rollback { difference, .. } => difference,
            Change::Delete { .. } | Change::Abandon { .. } => {
                let declared = std::mem::take(&mut self.declared).into_keys();
                let all: Vec<Text> = declared.chain(names(id, entry.before)).collect();
                self.removed.extend(all.iter().cloned());
                self.submitted.extend(all);
                self.repairing.clear();
                return;
            }
            _ => return,
        };
        self.is_submitting = difference.consent == Consent::Submission;
        if let Consent::Plan { approval, replace } = &difference.consent {
            self.record_plan(id, entry, approval, replace);
        }
        if let Some(actions) = difference.consent.actions() {
            let approval = Approval {
                destroy: [&actions.destroy[..], &actions.replace].concat(),
                repair: Vec::new(),
            };
            self.record_plan(id, entry, &approval, &actions.replace);
            self.disturbed.extend(names(id, entry.before));
        }
        for instance in &self.marked {
            let row = entry.before.instances.get(instance);
            if let Some(row) = row.filter(|row| row.drift == Some(ReportedDrift::Marked)) {
                // An operator marked this instance as unhealthy, so any change to the stack
                // replaces it. Record the resource as affected by the current change.
                let name = &entry.before.resources[&row.resource].name;
                self.disturbed.insert(name.clone());
                self.repairing.clear();
                if difference.consent == Consent::Submission {
                    self.submitted.insert(name.clone());
                }
            }
        }
        let items = items(&difference.set, &difference.remove);
        for (name, definition) in staged.iter().chain(&items) {
            let previous = match definition {
                Some(definition) => self.declared.insert(name.clone(), *definition),
                None => self.declared.remove(name),
            };
            if previous != *definition {
                self.record_item(name, definition.is_none(), &difference.consent);
            }
        }
    }

    /// Records that a user applied a plan, which permits destroying only the listed instances.
    ///
    /// Also revokes the implicit consent from earlier changes that had no plan. If the stack still
    /// has queued changes, that consent stays valid.
    fn record_plan(
        &mut self,
        id: StackId,
        entry: &Entry,
        listed: &Approval,
        forced: &[InstanceId],
    ) {
        self.disturbed.extend(self.submitted.iter().cloned());
        let stack = entry.before.stacks.get(&id);
        if !stack.is_some_and(|row| has_pending_changes(row)) {
            self.submitted.clear();
        }
        self.overtaken.clear();
        self.approved = listed.destroy.iter().copied().collect();
        self.marked.extend(forced);
        let forced = forced
            .iter()
            .filter_map(|id| entry.before.instances.get(id));
        let forced = forced.map(|row| entry.before.resources[&row.resource].name.clone());
        self.disturbed.extend(forced);
    }

    fn record_item(&mut self, name: &Text, is_removed: bool, consent: &Consent) {
        if is_removed && *consent != Consent::Withheld {
            self.removed.insert(name.clone())
        } else {
            self.removed.remove(name)
        };
        match consent {
            Consent::Submission => {
                self.submitted.insert(name.clone());
                self.repairing.clear();
            }
            Consent::Plan { .. } | Consent::Actions(_) => drop(self.disturbed.insert(name.clone())),
            Consent::Removals | Consent::Withheld => self.record_automatic_change(name),
            Consent::Permits(_) | Consent::Rollback | Consent::Template(_) => {
                unreachable!("`PermitOracle` checks permits")
            }
        }
    }

    pub(super) fn record_drift(&mut self, name: &Text) {
        self.record_automatic_change(name);
        self.newly_drifted.insert(name.clone());
    }

    /// Records that the resource must change for a reason other than a user's request: drift, or a
    /// revision that Anneal created automatically.
    fn record_automatic_change(&mut self, name: &Text) {
        self.disturbed.insert(name.clone());
        self.newly_automatic.insert(name.clone());
    }

    /// Adds the transitive dependents of each changed resource to the same sets as that resource,
    /// because the change affects them too. For example, if a user edits a network, the servers
    /// that reference the network also count as `submitted`.
    pub(super) fn propagate(&mut self, id: StackId, entry: &Entry, is_enforced: bool) {
        let mut automatic = std::mem::take(&mut self.newly_automatic);
        let mut drifted = std::mem::take(&mut self.newly_drifted);
        if matches!(
            entry.kind,
            CommandKind::Observe { .. } | CommandKind::Report { .. }
        ) {
            add_dependents(&mut drifted, id, entry.after);
            let before = entry.before;
            let settled = drifted
                .into_iter()
                .filter(|name| is_settled(id, before, name));
            self.overtaken
                .extend(settled.map(|name| before.current[&before.names[&(id, name)]]));
        }
        if !is_enforced {
            self.predates_consent = true;
            self.disturbed.extend(names(id, entry.after));
            return;
        }
        add_dependents(&mut automatic, id, entry.after);
        // Add the automatic changes to `repairing`, which tracks changes that no user requested.
        // Skip this if the same log entry also contains a user's submission, because the user may
        // then have caused those changes.
        let is_mixed = std::mem::take(&mut self.is_submitting);
        let automatic = automatic.into_iter().filter(|_| !is_mixed);
        self.repairing
            .extend(automatic.filter(|name| is_settled(id, entry.before, name)));
        add_dependents(&mut self.submitted, id, entry.after);
        add_dependents(&mut self.disturbed, id, entry.after);
    }

    /// Discards the records of changes that have finished.
    ///
    /// Resources that match the newest revision are removed from the `repairing` and `disturbed`
    /// sets. When the whole stack has converged, every permission to destroy an object expires,
    /// except for instances that are marked unhealthy.
    pub(super) fn expire(&mut self, id: StackId, model: &ReferenceModel) {
        self.repairing.retain(|name| !is_settled(id, model, name));
        self.disturbed.retain(|name| !is_settled(id, model, name));
        if model.is_converged(id) {
            *self = Ledger {
                declared: std::mem::take(&mut self.declared),
                marked: std::mem::take(&mut self.marked),
                ..Ledger::default()
            };
        }
    }
}

pub(crate) fn names<'a>(id: StackId, model: &'a ReferenceModel) -> impl Iterator<Item = Text> + 'a {
    let rows = model.resources.values().filter(move |row| row.stack == id);
    rows.map(|row| row.name.clone())
}

/// Returns whether the resource matches the newest revision of its stack.
pub(crate) fn is_settled(id: StackId, model: &ReferenceModel, name: &Text) -> bool {
    let resource = model.names.get(&(id, name.clone()));
    resource.is_some_and(|it| {
        model.settled[it]
            && model.fallback(*it).is_none()
            && !has_pending_changes(model.stacks[&id])
    })
}

/// Extends `set` with the names of all resources that reference a resource in `set`, directly or
/// transitively. References in both the desired definition and the last applied definition count.
pub(crate) fn add_dependents(set: &mut BTreeSet<Text>, id: StackId, model: &ReferenceModel) {
    loop {
        let dependent = model.resources.iter().find(|(resource, row)| {
            if row.stack != id || set.contains(&row.name) {
                return false;
            }
            let applied = model.current.get(resource);
            let applied = applied.map(|instance| model.instances[instance].definition);
            let desired = model.target_definition(**resource).map(|it| it.0);
            let definitions = applied.into_iter().chain(desired);
            definitions
                .filter_map(|digest| model.definition(digest))
                .flat_map(|definition| &definition.references)
                .any(|reference| set.contains(&reference.resource))
        });
        match dependent {
            Some((_, row)) => set.insert(row.name.clone()),
            None => return,
        };
    }
}
