//! Suspends and resumes stacks. A flag is set in the definition of each resource that supports
//! suspension, and engines apply the change as an ordinary update.
//!
//! Updates run in dependency order, so a server would be suspended before its software deployments.
//! However, a deployment that runs on `SUSPEND` needs a running server. Suspending therefore takes
//! several revisions: such deployments are flagged first, in reverse dependency order, and all
//! other resources last.

use std::collections::{BTreeSet, HashMap};

use anneal_definition::body::with_suspended;
use anneal_provider_core::{Registry, agent::RUNS_ON_SUSPEND};
use anneal_statemachine::{
    command::{Consent, Definition, Difference, SetResource, StackAction, StackOptions},
    digest::{Digest, definition_digest},
    id::{ResourceId, StackId, Text},
    view::Phase,
};
use anneal_store::replica::Replica;

use super::rollback::{restore_resource, sort_by_dependencies};
use crate::submission::{
    error::SubmitError,
    reader::{CurrentStack, each_desired},
};

/// Sets the suspension flag in `definition`, if its type supports suspension and the object is not
/// external.
pub(crate) fn set_suspended(registry: &Registry, definition: &mut Definition, suspended: bool) {
    let schema = registry.schema(&definition.type_name);
    if schema.is_some_and(|schema| schema.suspends) && !definition.traits.is_reference() {
        definition.body = with_suspended(&definition.body, suspended).into();
        definition.digest = definition_digest(&definition.type_name, &definition.body);
    }
}

/// Returns the next step of the stack's suspension, if the previous step has finished.
pub fn next_suspension_step(
    registry: &Registry,
    replica: &Replica,
    current: &CurrentStack,
) -> Result<Option<Difference>, SubmitError> {
    if !replica.read(|state| state.is_suspension_step_due(current.id)) {
        return Ok(None);
    }
    suspension_difference(registry, replica, current, true).map(Some)
}

/// Returns the change that resumes the stack or, if `suspended` is true, performs the next step of
/// suspending it. Suspending can take several revisions, whereas resuming takes one.
pub fn suspension_difference(
    registry: &Registry,
    replica: &Replica,
    current: &CurrentStack,
    suspended: bool,
) -> Result<Difference, SubmitError> {
    let mut suspends: HashMap<Digest, bool> = HashMap::new();
    let mut affected = Vec::new();
    each_desired(replica, current.id, |name, desired| {
        let Some(digest) = desired.definition else {
            return;
        };
        let can_suspend = *suspends.entry(digest).or_insert_with(|| {
            replica.read(|state| {
                let known = state.definition(digest);
                let schema = known.and_then(|(type_name, _)| registry.schema(type_name));
                schema.is_some_and(|it| it.suspends)
            })
        });
        if can_suspend {
            affected.push((name, desired));
        }
    });
    let mut set = Vec::with_capacity(affected.len());
    let mut pending = BTreeSet::new();
    for (name, desired) in affected {
        let before = desired.definition;
        let mut resource = restore_resource(replica, name, desired)?;
        if let Some(definition) = &mut resource.definition {
            set_suspended(registry, definition, suspended);
            let is_flagged = before == Some(definition.digest);
            if suspended {
                pending.extend(pending_deployment(
                    replica,
                    current.id,
                    &resource.name,
                    is_flagged,
                ));
            }
        }
        set.push(resource);
    }
    if !pending.is_empty() {
        retain_last_dependents(replica, current.id, &mut set, &pending);
    }
    Ok(Difference {
        set: sort_by_dependencies(set),
        options: Some(StackOptions {
            suspended: suspended && pending.is_empty(),
            ..current.options.clone()
        }),
        action: Some(if suspended {
            StackAction::Suspend
        } else {
            StackAction::Resume
        }),
        // Suspending or resuming a server must never replace the server.
        ..Difference::new(Consent::Withheld)
    })
}

/// Returns the id of the resource `name` if it is a software deployment with an unfinished
/// `SUSPEND` action.
fn pending_deployment(
    replica: &Replica,
    stack: StackId,
    name: &Text,
    is_flagged: bool,
) -> Option<ResourceId> {
    replica.read(|state| {
        let resource = state.resource(state.resource_named(stack, name)?)?;
        let mut outputs = resource.current?.row.outputs.iter();
        let runs = outputs.any(|output| output.name.as_deref() == Some(RUNS_ON_SUSPEND));
        let is_done = is_flagged && resource.phase == Some(Phase::Settled);
        (runs && !is_done).then_some(resource.id)
    })
}

/// Keeps only the software deployments in `set` that can be suspended now. `pending` holds the
/// deployments that have not finished suspending.
///
/// Deployments are suspended in reverse dependency order. A deployment must therefore wait while
/// any pending deployment depends on it, directly or indirectly.
fn retain_last_dependents(
    replica: &Replica,
    stack: StackId,
    set: &mut Vec<SetResource>,
    pending: &BTreeSet<ResourceId>,
) {
    let mut dependencies = BTreeSet::new();
    let mut to_visit: Vec<ResourceId> = pending.iter().copied().collect();
    while let Some(id) = to_visit.pop() {
        let direct = replica.read(|state| state.requires(id).to_vec());
        to_visit.extend(direct.into_iter().filter(|id| dependencies.insert(*id)));
    }
    set.retain(|resource| {
        let id = replica.read(|state| state.resource_named(stack, &resource.name));
        id.is_some_and(|id| pending.contains(&id) && !dependencies.contains(&id))
    });
}
