//! Checks two invariants about consent, which is a user's permission to destroy an object. From
//! feature level 3, [`crate::permits`] takes the place of this module.
//!
//! First, an object that holds data (a stateful object) is never deleted or replaced without
//! consent. Second, a change submitted without a plan never waits for approval, unless drift or an
//! automatic change affects the same resource.
//!
//! `ConsentOracle` derives consent from the commands in the log. To stay independent, the checker
//! must not read the causes and approvals that the state machine stores.

pub(crate) mod ledger;

use std::collections::{BTreeMap, BTreeSet};

use anneal_statemachine::command::{CommandKind, DriftObservation};
use anneal_statemachine::id::{InstanceId, ResourceId, RetrySubject, StackId};
use anneal_statemachine::level::Feature;
use anneal_statemachine::outcome::{Applied, Outcome};
use anneal_statemachine::row::{InstanceRow, ObservedState, Role};

use crate::coverage::Coverage;
use crate::engines::kind_of;
use crate::invariants::{Violation, violated};
use crate::reference::{ReferenceModel, has_pending_changes};
use crate::world::World;
use ledger::{Ledger, StagedItems};

/// The name of this module's main invariant, as shown in violation reports.
pub const LAW: &str = "no stateful object is destroyed without consent";

/// A committed log entry, with the states before and after the entry.
pub struct Entry<'a> {
    pub kind: &'a CommandKind,
    pub applied: &'a Applied,
    pub before: &'a ReferenceModel<'a>,
    pub after: &'a ReferenceModel<'a>,
}

/// Tracks which deletions and replacements users have consented to, based on the log so far.
#[derive(Default)]
pub struct ConsentOracle {
    staged: StagedItems,
    ledgers: BTreeMap<StackId, Ledger>,
    /// Instances whose create succeeded at some point.
    in_use: BTreeSet<InstanceId>,
    /// Resources whose stateful object was reported missing, and has not been recreated yet.
    recreating: BTreeSet<ResourceId>,
    /// Obsolete instances that the cluster is allowed to delete, because the deletion had consent
    /// or needed none. An instance stays in this set even if that consent later expires.
    released: BTreeSet<InstanceId>,
}

impl ConsentOracle {
    /// Checks a log entry against the consent invariants. Also updates the simulated world's list
    /// of objects that must not be deleted.
    pub fn check(
        &mut self,
        entry: &Entry,
        world: &mut World,
        coverage: &mut Coverage,
    ) -> Result<(), Violation> {
        let is_enforced = entry.after.level >= Feature::ConsentRequired.since();
        self.staged.record(entry);
        for id in entry.after.stacks.keys() {
            let ledger = self.ledgers.entry(*id).or_default();
            ledger.record_request(*id, entry, &self.staged);
        }
        for (id, row) in &entry.before.instances {
            let resource = entry.before.resources[&row.resource];
            if let Some(ledger) = self.ledgers.get_mut(&resource.stack) {
                record_instance_change(ledger, entry, *id);
            }
            let is_stateful = self.in_use.contains(id) && is_stateful(entry.before, row, world);
            if is_enforced && is_stateful && is_lost(entry, *id) {
                self.recreating.insert(row.resource);
            }
        }
        for (id, ledger) in &mut self.ledgers {
            ledger.propagate(*id, entry, is_enforced);
        }
        for id in entry.after.instances.keys() {
            self.check_instance(entry, *id, world, coverage)?;
        }
        self.ledgers
            .retain(|id, _| entry.after.stacks.contains_key(id));
        for (id, ledger) in &mut self.ledgers {
            ledger.expire(*id, entry.after);
        }
        if is_enforced {
            Ok(())
        } else {
            check_no_consent_is_stored(entry.after)
        }
    }

    fn check_instance(
        &mut self,
        entry: &Entry,
        id: InstanceId,
        world: &mut World,
        coverage: &mut Coverage,
    ) -> Result<(), Violation> {
        let (row, old) = (entry.after.instances[&id], entry.before.instances.get(&id));
        if row.observed == (ObservedState::Present { healthy: true }) && !row.tainted {
            self.in_use.insert(id);
            if row.role == Role::Current {
                self.recreating.remove(&row.resource);
            }
        }
        let resource = entry.after.resources[&row.resource];
        let ledger = &self.ledgers[&resource.stack];
        let was_stateful = old.is_none_or(|old| is_stateful(entry.before, old, world));
        let is_current = row.role == Role::Current;
        let was_current = old.is_some_and(|it| it.role == Role::Current);
        // An instance whose create failed can normally be destroyed without consent. This is unsafe
        // when recreating an object that was reported missing. If the report was false, the new
        // instance may refer to the original object, so consent is required.
        let is_suspect = was_current && row.seen_present && self.recreating.contains(&row.resource);
        let needs_consent = (self.in_use.contains(&id) || is_suspect)
            && was_stateful
            && is_stateful(entry.after, row, world);
        let consent = ledger.consent(entry, id);
        let is_replaced = !is_current && was_current;
        let is_deleted = row.delete_begun && old.is_some_and(|it| !it.delete_begun);
        if is_replaced && old.is_some_and(|it| !it.delete_begun) {
            self.released.remove(&id);
        }
        if !entry.after.is_obsolete(id) {
            self.released.remove(&id);
        } else if (is_current || is_replaced) && (consent.is_some() || !needs_consent) {
            self.released.insert(id);
        }
        let is_guarded = needs_consent && !self.released.contains(&id);
        if is_guarded && (is_replaced || is_deleted) {
            let verb = if is_replaced { "replaced" } else { "deleted" };
            let name = &resource.name;
            return violated(LAW, format!("i{id} ({name}) is {verb}; {ledger:?}"));
        }
        let has_failed = entry
            .before
            .retry_state(RetrySubject::Instance(id))
            .is_some();
        if has_failed && !row.delete_begun && old.is_some_and(|it| it.delete_begun) {
            coverage.record("a failed deletion is undone");
        }
        if let Some(label) = consent.filter(|_| needs_consent && (is_replaced || is_deleted)) {
            coverage.record(label);
        }
        if let Some(physical) = &row.physical_id {
            let is_enforced = entry.after.level >= Feature::ConsentRequired.since();
            world.guard(row.origin.0, physical, is_guarded && is_enforced);
        }
        let is_applied = !has_pending_changes(entry.after.stacks[&resource.stack]);
        if is_applied && entry.after.is_held(id) && ledger.is_plain(entry.after, row.resource) {
            let text = format!("i{id} ({}) is held; {ledger:?}", resource.name);
            return violated("an undisturbed submission is never held", text);
        }
        Ok(())
    }
}

pub(crate) fn is_stateful(model: &ReferenceModel, row: &InstanceRow, world: &World) -> bool {
    let definition = model.definition(row.definition);
    let type_name = &definition.expect("an instance has a definition").type_name;
    let kind = &world.kinds[kind_of(world, type_name)];
    let by_type = !kind.stateless && !kind.derived;
    model.policy(row.resource).stateful.unwrap_or(by_type)
}

/// Returns whether the log entry removed the instance because its object vanished unexpectedly. The
/// instance must have been current, and its object must once have existed. The resource must still
/// be declared, and no delete may have begun.
fn is_lost(entry: &Entry, id: InstanceId) -> bool {
    let old = entry.before.instances[&id];
    !entry.after.instances.contains_key(&id)
        && old.role == Role::Current
        && old.seen_present
        && !old.delete_begun
        && !old.tainted
        && entry.before.is_desired(old.resource)
        && entry.after.is_desired(old.resource)
}

/// Updates the stack's consent record (`ledger`) if the log entry shows that the instance's object
/// has drifted or vanished, or that its resource was renamed.
fn record_instance_change(ledger: &mut Ledger, entry: &Entry, id: InstanceId) {
    let (old, new) = (entry.before.instances[&id], entry.after.instances.get(&id));
    if old.role != Role::Current {
        return;
    }
    let name = &entry.before.resources[&old.resource].name;
    let is_observed = match (entry.kind, &entry.applied.outcome) {
        (CommandKind::Observe { items }, Outcome::Observed(accepted)) => {
            items.iter().zip(accepted).any(|(item, accepted)| {
                *accepted && item.instance == id && item.observation != DriftObservation::InSync
            })
        }
        _ => false,
    };
    let is_repaired = new.is_some_and(|new| new.drift.is_none() && new.fingerprint.is_none());
    if is_lost(entry, id) || (is_observed && is_repaired) {
        ledger.record_drift(name);
    }
    // A drift repair is allowed to wait for approval, so add the resource to `disturbed` when the
    // repair starts. Do the same if the object's state is unknown, because reading the object may
    // reveal drift.
    let is_unknown = new.is_some_and(|it| it.observed == ObservedState::Unknown && it.seen_present);
    if (old.drift.is_some() && is_repaired) || is_unknown {
        ledger.disturbed.insert(name.clone());
    }
    if let Some(new) = new.filter(|new| new.resource != old.resource)
        && ledger.disturbed.contains(name)
    {
        let new_name = &entry.after.resources[&new.resource].name;
        ledger.disturbed.insert(new_name.clone());
    }
}

/// Checks that no row stores approvals or other consent data. Until the cluster enables
/// `Feature::ConsentRequired`, its rows must match those of the previous release.
fn check_no_consent_is_stored(model: &ReferenceModel) -> Result<(), Violation> {
    let is_empty = (model.stacks.values()).all(|row| row.consent == Default::default())
        && (model.instances.values()).all(|row| row.consent == Default::default())
        && model.resources.values().all(|row| {
            row.cause.is_none() && row.repairs.is_none() && row.automatic == Default::default()
        });
    if is_empty {
        Ok(())
    } else {
        violated("old feature levels store no consent", "a row has consent")
    }
}
