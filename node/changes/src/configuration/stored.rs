//! Reads the stored stack against which a configuration is planned.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    io,
};

use crate::submission::{
    CurrentStack, PAGE, StackReader as _, SubmitError, read_fragment, stored_head,
    stored_parameters, values::read_value,
};
use anneal_resource::quoted;
use anneal_statemachine::{
    StateMachine,
    command::DeletionPolicy,
    digest::Digest,
    id::{InstanceId, ResourceId, Text},
    row::{Action, InstanceRow, ObservedState, ReportedDrift},
    view::{Phase, ResourceView},
};
use anneal_store::{
    cluster_id::id_at_creation,
    replica::{Replica, Rows},
};

use super::actions::is_interrupted_removal;
use super::{OmittedParts, RecordedDrift, StoredInstance, StoredStack};

/// A partly filled `StoredInstance`, taken from the in-memory state. The digests identify the
/// definition and source that still have to be read from storage.
struct ListedInstance {
    instance: StoredInstance,
    definition: Digest,
    quotes_secrets: bool,
    fragment: Option<Digest>,
    /// The effect number of a create whose result was lost.
    lost_create: Option<u64>,
    /// Whether the provisioners of the instance's create are running. The stored object is tainted,
    /// but a plan must not replace it while they can still succeed.
    is_provisioning: bool,
}

/// Reads the stack one page at a time. Each page is a consistent snapshot.
pub(super) fn read(
    replica: &Replica,
    current: &CurrentStack,
    omitted: Option<&OmittedParts>,
) -> Result<StoredStack, SubmitError> {
    let head = current.head.map(|digest| stored_head(replica, digest));
    let head = head.transpose()?.unwrap_or_default();
    let outputs = head.outputs.into_iter().map(|it| (it.name, it.body));
    let mut stack = StoredStack {
        id: current.id.0,
        revision: current.revision.0,
        idle_revisions: current.idle_revisions,
        is_deleting: current.deleting,
        is_converged: replica.is_converged(current.id),
        is_applying: current.settled_revision < current.revision && !current.deleting,
        omitted: omitted.cloned(),
        modules: head.modules,
        head: head.template,
        parameters: stored_parameters(replica, current)?,
        outputs: outputs.collect(),
        last_outputs: (head.last_outputs.into_iter())
            .map(|output| (output.name, output.body))
            .collect(),
        ..StoredStack::default()
    };
    let cluster_id = &replica.addressee().cluster_id;
    let remaining = omitted.map(OmittedParts::remaining);
    let mut pages = remaining.as_ref().map(|ids| ids.chunks(PAGE));
    let (mut after, mut fragments, mut is_done) = (None, BTreeMap::new(), false);
    while !is_done {
        let instances = replica.read_then(
            |state| {
                check_revision(state, current)?;
                let ids = match &mut pages {
                    Some(pages) => pages.next().unwrap_or_default().to_vec(),
                    None => Vec::from_iter(
                        (state.resources_after(current.id, after.as_ref())).take(PAGE),
                    ),
                };
                is_done = ids.len() < PAGE;
                Ok::<_, SubmitError>(list_page(state, &ids, &mut after, &mut stack))
            },
            |listed, rows| {
                let listed = listed?.into_iter();
                let instances = listed.map(|one| complete(one, rows, cluster_id, &mut fragments));
                instances.collect::<Result<Vec<_>, _>>()
            },
        )?;
        stack.instances.extend(instances);
    }
    Ok(stack)
}

pub(super) fn check_revision(
    state: &StateMachine,
    current: &CurrentStack,
) -> Result<(), SubmitError> {
    let revision = state.stack(current.id).map(|stack| stack.row.revision);
    if revision != Some(current.revision) || state.has_pending_changes(current.id) {
        return Err(SubmitError::stack_changed());
    }
    Ok(())
}

/// Returns the instances of the resources `ids`, and sets `last` to the name of the last resource.
/// Also adds the resources' names to `stack.declared` and `stack.importing`.
fn list_page(
    state: &StateMachine,
    ids: &[ResourceId],
    last: &mut Option<Text>,
    stack: &mut StoredStack,
) -> Vec<ListedInstance> {
    let mut listed = Vec::new();
    for resource in ids.iter().filter_map(|id| state.resource(*id)) {
        if resource.desired.is_some_and(|it| it.definition.is_some()) {
            stack.declared.insert(resource.name.to_string());
        }
        if let Some(object) = resource.import {
            (stack.importing).insert(resource.name.to_string(), object.private.clone());
        }
        listed.extend(list_instances(state, &resource));
        *last = Some(resource.name.clone());
    }
    listed
}

/// Returns the instance that Terraform's state lists as the resource's current object. The state
/// machine may already have deposed that instance.
pub fn current_object(state: &StateMachine, resource: &ResourceView<'_>) -> Option<InstanceId> {
    // A replacement can be abandoned as long as the new object has not been created. Find the
    // newest old instance that could then become the current instance again.
    let restorable = || {
        let deposed = state.deposed(resource.id);
        deposed
            .filter(|old| old.row.is_restorable() || old.row.is_restorable_by_plan())
            .last()
    };
    // Treat an instance as deposed (replaced and awaiting deletion) once a delete-before-create
    // replacement has begun to delete it. This needs a separate check, because the state machine
    // still lists such an instance as current.
    let is_replaced = |row: &InstanceRow| {
        row.delete_begun
            && row.drift == Some(ReportedDrift::Replaced)
            && !row.is_restorable_by_plan()
    };
    let current = resource.current.filter(|it| it.row.may_exist());
    let current = current.filter(|it| resource.desired.is_none() || !is_replaced(it.row));
    let current = current.or_else(|| restorable().filter(|_| resource.desired.is_some()));
    current.map(|instance| instance.id)
}

fn list_instances(state: &StateMachine, resource: &ResourceView<'_>) -> Vec<ListedInstance> {
    let all = resource
        .current
        .into_iter()
        .chain(state.deposed(resource.id));
    let existing: Vec<_> = all.filter(|it| it.row.may_exist()).collect();
    let current = current_object(state, resource);
    let listed = existing.iter().filter_map(|view| {
        let row = view.row;
        let has_failed_replacement = row.consent.was_marked && row.is_restorable_by_plan();
        let is_marked = row.drift.is_some_and(ReportedDrift::is_mark)
            && !(row.has_planned_replacement() || has_failed_replacement);
        let is_deposed = current != Some(view.id);
        // Deletions are assigned in batches, so the engine may not have started a first attempt.
        let running = row.assignment.as_ref().filter(|it| !it.lost);
        let may_be_intact =
            running.is_some_and(|it| it.first_delete) || is_interrupted_removal(state, view.id);
        let instance = StoredInstance {
            name: resource.name.to_string(),
            id: view.id.0,
            type_name: state.definition(row.definition)?.0.to_string(),
            is_deposed,
            // An object whose deletion has begun must be replaced, so report it as tainted. This
            // does not apply if the deletion has failed, because the plan can then cancel the
            // deletion.
            is_tainted: row.tainted
                || row.consent.failed_create
                || is_marked
                || (row.delete_begun
                    && !(is_deposed || may_be_intact || row.is_restorable_by_plan())),
            awaits_deletion: resource.desired.is_none_or(|it| it.definition.is_none())
                || resource.current.is_none_or(|it| it.id != view.id)
                || row.delete_begun
                || row.drift == Some(ReportedDrift::Replaced),
            is_retained: (resource.policy)
                .is_some_and(|policy| policy.deletion == DeletionPolicy::Retain),
            ignored_paths: (resource.policy).map_or_else(Vec::new, |it| it.ignore_changes.clone()),
            prevents_destroy: resource.desired.is_some()
                && (resource.policy)
                    .is_some_and(|policy| policy.allow_destructive_repair == Some(false)),
            is_untainted: row.marked_healthy,
            is_still_tainted: has_failed_replacement,
            is_deletion_unknown: row.delete_begun && row.observed == ObservedState::Unknown,
            physical_id: (row.physical_id.as_ref().filter(|_| row.is_present()))
                .map(ToString::to_string),
            is_settled: !is_deposed && resource.phase == Some(Phase::Settled),
            last_change: row.last_change,
            drift: match row.drift {
                Some(ReportedDrift::Vanished) => Some(RecordedDrift::Vanished),
                Some(ReportedDrift::Changed | ReportedDrift::Unhealthy) => {
                    Some(RecordedDrift::Changed)
                }
                _ if row.consent.has_new_attributes => Some(RecordedDrift::Changed),
                Some(ReportedDrift::Marked | ReportedDrift::Replaced) | None => None,
            },
            has_new_attributes: row.consent.has_new_attributes,
            is_on_hold: row.on_hold,
            ..StoredInstance::default()
        };
        Some(ListedInstance {
            instance,
            definition: row.definition,
            quotes_secrets: quoted::exist(row),
            fragment: resource.desired.map(|desired| desired.fragment),
            lost_create: (row.effect.as_ref())
                .filter(|effect| effect.action == Action::Create && running.is_none())
                .map(|effect| effect.key),
            is_provisioning: row.has_provisional_object()
                && running.is_some_and(|it| it.action == Action::Create),
        })
    });
    listed.collect()
}

fn complete(
    listed: ListedInstance,
    rows: &Rows<'_>,
    cluster_id: &str,
    fragments: &mut BTreeMap<Digest, String>,
) -> Result<StoredInstance, SubmitError> {
    let mut instance = listed.instance;
    if let Some(digest) = listed.fragment {
        // The instances of a block usually have the same fragment.
        let text = match fragments.entry(digest) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                new.insert(read_fragment(&required(rows.blob(digest), digest)?)?.text)
            }
        };
        instance.fragment.clone_from(text);
    }
    instance.body = required(rows.definition(listed.definition), listed.definition)?.body;
    let id = InstanceId(instance.id);
    let key = |effect| format!("{}-{id}-create-{effect}", id_at_creation(cluster_id, id));
    instance.lost_create = listed.lost_create.map(key);
    let properties = rows.properties(id).map_err(SubmitError::storage)?;
    instance.properties = properties.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    if !listed.is_provisioning {
        let private = rows.private(id).map_err(SubmitError::storage)?;
        instance.private = private.unwrap_or_default();
    }
    if listed.quotes_secrets {
        instance.quoted_secrets = quoted::load(rows, id).map_err(SubmitError::storage)?;
    }
    for (name, row) in rows.attributes(id).map_err(SubmitError::storage)? {
        if row.sensitive {
            instance.secret_attributes.push(name.to_string());
        }
        let value = read_value(&row).unwrap_or_default();
        instance.attributes.insert(name.to_string(), value);
    }
    Ok(instance)
}

pub(super) fn required<T>(row: io::Result<Option<T>>, digest: Digest) -> Result<T, SubmitError> {
    let row = row.map_err(SubmitError::storage)?;
    row.ok_or_else(|| SubmitError::storage(format!("row {digest} is missing")))
}
