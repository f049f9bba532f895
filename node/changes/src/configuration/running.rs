//! Rejects a plan whose actions depend on the outcome of an earlier apply's running action.
//!
//! A plan compares the configuration with the stored objects. If an action is about to give an
//! object other values, or to delete an object that the plan keeps, the plan would not list what
//! its apply needs to do. The client waits for the action, and plans again.

use std::collections::{BTreeMap, HashMap, HashSet};

use crate::submission::{PAGE, ReceivedSubmission};
use anneal_statemachine::{
    StateMachine,
    command::Difference,
    digest::Digest,
    id::{InstanceId, StackId},
    outcome::Rejection,
    row::Action,
    view::Phase,
};
use anneal_store::replica::Replica;

use super::{
    ConfigurationPlan, InstanceAction, PlannedInstance, Purpose, StoredInstance, StoredStack,
};

/// Checks the resources that `plan` redefines or acts on against the replica's latest state, which
/// may be newer than `stack`.
pub(super) fn check(
    replica: &Replica,
    stack: &StoredStack,
    plan: &ConfigurationPlan,
    difference: &Difference,
) -> Result<(), Rejection> {
    if stack.is_converged {
        return Ok(());
    }
    let mut changes = BTreeMap::<&str, Change<'_>>::new();
    for set in &difference.set {
        changes.entry(&set.name).or_default().digest = set.definition.as_ref().map(|it| it.digest);
    }
    let is_kept = |it: &&PlannedInstance| it.action != InstanceAction::Delete;
    for planned in plan.instances.iter().filter(is_kept) {
        changes.entry(&planned.name).or_default().planned = Some(planned);
    }
    changes.retain(|name, _| !plan.retained.contains(*name));
    let check = Check {
        stack: StackId(stack.id),
        stored: stack.instances.iter().map(|it| (it.id, it)).collect(),
        planned: plan.instances.iter().filter_map(|it| it.instance).collect(),
    };
    for page in Vec::from_iter(changes).chunks(PAGE) {
        let busy = replica.read(|state| {
            let mut page = page.iter();
            page.find(|(name, change)| check.conflicts(state, name, change) == Some(true))
        });
        if let Some((name, _)) = busy {
            let name = (*name).into();
            return Err(Rejection::ActionInFlight { name });
        }
    }
    Ok(())
}

/// Makes an apply wait until the earlier apply has ended, if it would disturb that apply: by cleaning
/// the working directory or, in a job that passes credentials, by leaving out its work or by
/// replacing its files. `replaces_files` is known only after the plan.
pub(super) fn check_turn(
    replica: &Replica,
    received: &ReceivedSubmission,
    purpose: Purpose<'_>,
    stack: &StoredStack,
    replaces_files: bool,
) -> Result<(), Rejection> {
    let is_apply = matches!(purpose, Purpose::Apply { .. });
    let disturbs = (received.header.configuration.as_ref()).is_some_and(|it| {
        let is_job = received.credentials.is_some();
        (is_apply || it.is_auto_approved)
            && (it.cleans_workdir() || (is_job && (replaces_files || it.is_partial())))
    });
    let busy = replica.read(|state| {
        let id = StackId(stack.id);
        let view = state.stack(id).filter(|_| disturbs)?;
        let wanted = match view.running {
            0 if view.blocker.is_some() || !view.can_progress => return None,
            0 => Phase::Ready,
            _ => Phase::InFlight,
        };
        let mut resources = state
            .resources_after(id, None)
            .filter_map(|it| state.resource(it));
        Some(resources.find(|it| it.phase == Some(wanted))?.name.clone())
    });
    busy.map_or(Ok(()), |name| Err(Rejection::ActionInFlight { name }))
}

#[derive(Default)]
struct Change<'a> {
    /// The digest of the resource's definition, if the plan sets a definition.
    digest: Option<Digest>,
    planned: Option<&'a PlannedInstance>,
}

struct Check<'a> {
    stack: StackId,
    stored: HashMap<u64, &'a StoredInstance>,
    /// The instances that the plan changes.
    planned: HashSet<u64>,
}

impl Check<'_> {
    /// Returns `None` if the resource has no instance.
    fn conflicts(&self, state: &StateMachine, name: &str, change: &Change<'_>) -> Option<bool> {
        let instance = match change.planned.and_then(|it| it.instance) {
            Some(id) => state.instance(InstanceId(id))?,
            None => {
                let resource = state.resource_named(self.stack, name)?;
                state.resource(resource)?.current?
            }
        };
        let (row, stored) = (instance.row, self.stored.get(&instance.id.0));
        let unchanged = || state.declared(self.stack, name)?.definition;
        let digest = change.digest.or_else(unchanged);
        // A dependency that has a running action is checked by itself.
        let will_change =
            |id: &InstanceId| self.planned.contains(&id.0) && state.assignment(*id).is_none();
        let Some(running) = row.assignment.as_ref().filter(|it| !it.lost) else {
            // An action may have both started and finished during planning.
            let is_newer = stored.is_none_or(|it| it.last_change != row.last_change);
            let is_created = row.is_present()
                && (change.planned).is_some_and(|planned| planned.action == InstanceAction::Create);
            let needs_update = Some(row.definition) != digest
                || (is_created && row.requires.iter().any(will_change));
            return Some(is_newer && row.may_exist() && needs_update);
        };
        // The state machine cannot forget an instance whose action is running.
        let is_given_up = |planned: &PlannedInstance| {
            matches!(
                planned.action,
                InstanceAction::Replace { .. } | InstanceAction::Forget
            )
        };
        Some(match running.action {
            Action::Delete => running.first_delete && stored.is_some_and(|it| !it.is_deposed),
            Action::Create | Action::Update | Action::Probe => {
                Some(running.definition) != digest
                    || change.planned.is_some_and(is_given_up)
                    || row.requires.iter().any(will_change)
            }
        })
    }
}
