//! Implements `StackReader` for the replica. The state lock is held for one lookup or one page at a
//! time, which takes a fraction of a millisecond.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use anneal_definition::{Lookup, nested::MemberHealth};
use anneal_provider_core::Registry;
use anneal_statemachine::{
    StateMachine,
    command::StackOptions,
    digest::Digest,
    id::{Revision, StackId, Text},
    level::Feature,
    outcome::HoldReason,
    row::{DefinitionRow, DesiredRow, PendingStep, RevisionRow, RowKey, RowValue, StackRow},
    view::Status,
};
use anneal_store::replica::{Replica, Rows};
use bytes::Bytes;

use crate::submission::{
    error::SubmitError,
    reader::{AppliedObject, CurrentStack, DesiredPage, PAGE, StackReader},
    values::{SecretScope, StackValues},
};

impl StackReader for Replica {
    fn stack(&self, namespace: &str, name: &str) -> Option<CurrentStack> {
        self.read(|state| {
            let id = state.stack_named(namespace, name)?;
            Some(current_stack(id, state.stack(id)?.row))
        })
    }

    fn initial_options(&self, is_from_heat_api: bool) -> StackOptions {
        anneal_resource::options::initial(self, is_from_heat_api)
    }

    fn has_feature(&self, feature: Feature) -> bool {
        self.read(|state| state.feature_level()) >= feature.since()
    }

    fn desired(&self, stack: StackId, resource: &str) -> Option<DesiredRow> {
        self.read(|state| state.declared(stack, resource).cloned())
    }

    fn is_converged(&self, stack: StackId) -> bool {
        self.read(|state| {
            let status = state.stack(stack).map(|stack| stack.status);
            status == Some(Status::Converged)
        })
    }

    fn desired_after(&self, stack: StackId, after: Option<&Text>) -> DesiredPage {
        self.read(|state| {
            let mut page = DesiredPage::default();
            for (name, desired) in state.declared_after(stack, after).take(PAGE) {
                page.last = Some(name.clone());
                page.desired
                    .extend(desired.map(|it| (name.clone(), it.clone())));
            }
            page
        })
    }

    fn dependents(&self, stack: StackId, resource: &str) -> Vec<Text> {
        let depends_on_resource =
            |state: &StateMachine, desired: &DesiredRow| state.depends_on_name(desired, resource);
        let mut found = waiting(self, stack, depends_on_resource);
        self.read(|state| {
            if let Some(id) = state.resource_named(stack, resource) {
                let present = state.required_by(id);
                found.extend(present.filter_map(|id| Some(state.resource(id)?.name.clone())));
            }
            filter_declared(state, stack, found, depends_on_resource)
        })
    }

    fn users_of_parameter(&self, stack: StackId, parameter: &str) -> Vec<Text> {
        let parameter = Text::from(parameter);
        let uses =
            |_: &StateMachine, desired: &DesiredRow| desired.parameters_used.contains(&parameter);
        let mut found = waiting(self, stack, uses);
        self.read(|state| {
            let present = state.users_of_parameter(stack, &parameter);
            found.extend(present.filter_map(|id| Some(state.resource(id)?.name.clone())));
            filter_declared(state, stack, found, uses)
        })
    }

    fn may_exist(&self, stack: StackId, resource: &str) -> bool {
        self.read(|state| {
            let resource = state.resource(state.resource_named(stack, resource)?)?;
            let current = resource.current?;
            let is_missing = match state.hold_reason(current.id) {
                Some(HoldReason::Vanished) => true,
                Some(HoldReason::MassVanish) => {
                    state.feature_level() >= Feature::ChosenRecreation.since()
                }
                _ => false,
            };
            Some(current.row.may_exist() && !is_missing)
        })
        .unwrap_or(false)
    }

    fn resource_names(&self, stack: StackId) -> Vec<Text> {
        let mut names = Vec::new();
        loop {
            let page: Vec<Text> = self.read(|state| {
                let page = state.resources_after(stack, names.last());
                let page = page.filter_map(|id| Some(state.resource(id)?.name.clone()));
                page.take(PAGE).collect()
            });
            if page.is_empty() {
                return names;
            }
            names.extend(page);
        }
    }

    fn applied_objects(&self, stack: StackId, resource: &str) -> Vec<AppliedObject> {
        self.read(|state| {
            let id = state.resource_named(stack, resource)?;
            let current = state.resource(id)?.current.map(|found| (found.row, true));
            let deposed = state.deposed(id).map(|found| (found.row, false));
            let objects = (current.into_iter().chain(deposed))
                .filter(|(row, _)| row.may_exist() && !row.traits.is_reference())
                .map(|(row, is_current)| AppliedObject {
                    definition: row.definition,
                    physical_id: row.physical_id.clone(),
                    is_current,
                });
            Some(objects.collect())
        })
        .unwrap_or_default()
    }

    fn snapshots_with_data(&self, stack: StackId) -> Vec<String> {
        self.read(|state| {
            let snapshots = state.stack(stack)?.row.snapshots.iter();
            let ids = (snapshots.filter(|snapshot| snapshot.has_data))
                .map(|snapshot| uuid::Uuid::from_bytes(snapshot.id.0).to_string());
            Some(ids.collect())
        })
        .unwrap_or_default()
    }

    fn ids(&self, stack: StackId, resource: &str) -> Vec<String> {
        let current = self.read(|state| {
            let resource = state.resource(state.resource_named(stack, resource)?)?;
            let current = resource.current?;
            Some((current.id, current.row.physical_id.clone()))
        });
        let Some((instance, physical_id)) = current else {
            return Vec::new();
        };
        let reference = self
            .rows()
            .newest()
            .attribute(instance, None)
            .ok()
            .flatten();
        let reference = reference.and_then(|row| serde_json::from_slice::<String>(&row.bytes).ok());
        let physical_id = physical_id.map(|id| id.to_string());
        physical_id.into_iter().chain(reference).collect()
    }

    fn lookup<'a>(&'a self, registry: &'a Registry, stack: StackId) -> Box<dyn Lookup + 'a> {
        Box::new(StackValues {
            replica: self,
            registry,
            stack,
            secret: SecretScope::Any,
        })
    }

    fn member_health(&self, stack: StackId, group: &str) -> BTreeMap<String, MemberHealth> {
        crate::submission::members::health(self, stack, group)
    }

    fn undeleted_type(&self, stack: StackId, resource: &str) -> Option<Text> {
        self.read(|state| {
            let resource = state.resource(state.resource_named(stack, resource)?)?;
            let is_removed = resource.desired.is_none_or(|it| it.definition.is_none());
            let current = resource
                .current
                .filter(|it| is_removed && it.row.is_restorable())?;
            Some(state.definition(current.row.definition)?.0.clone())
        })
    }

    fn is_id_in_use(&self, type_name: &str, physical_id: &str) -> bool {
        self.read(|state| state.is_held(type_name, physical_id))
    }

    fn owner_states(
        &self,
        type_name: &str,
        realm: u32,
        physical_id: &str,
    ) -> Result<Vec<Bytes>, SubmitError> {
        let holders = self.read(|state| state.holders(type_name, realm, physical_id));
        let rows = self.rows();
        let states = holders.into_iter().map(|holder| {
            let private = rows
                .newest()
                .private(holder)
                .map_err(SubmitError::storage)?;
            Ok(private.unwrap_or_default())
        });
        states.collect()
    }

    fn blob(&self, digest: Digest) -> Result<Bytes, SubmitError> {
        let blob = content(
            self,
            |state| state.has_blob(digest),
            |rows| rows.blob(digest),
        )?;
        blob.ok_or_else(|| SubmitError::storage(format!("blob {digest} is missing")))
    }

    fn definition(&self, digest: Digest) -> Result<DefinitionRow, SubmitError> {
        let is_referenced = |state: &StateMachine| state.definition(digest).is_some();
        let row = content(self, is_referenced, |rows| rows.definition(digest))?;
        row.ok_or_else(|| SubmitError::storage(format!("definition {digest} is missing")))
    }

    fn revision(
        &self,
        stack: StackId,
        revision: Revision,
    ) -> Result<Option<RevisionRow>, SubmitError> {
        let key = RowKey::Revision(stack, revision);
        let row = self
            .rows()
            .newest()
            .get(&key)
            .map_err(SubmitError::storage)?;
        Ok(match row {
            Some(RowValue::Revision(row)) => Some(*row),
            _ => None,
        })
    }

    fn changed_names(&self, stack: StackId, revision: Revision) -> Option<Vec<Text>> {
        self.read(|state| {
            let mut names = state.changed_names(stack, revision)?;
            let page = names.by_ref().take(PAGE).cloned().collect();
            names.next().is_none().then_some(page)
        })
    }

    fn resource_history(
        &self,
        stack: StackId,
        revision: Revision,
    ) -> Result<Vec<(Text, Option<DesiredRow>)>, SubmitError> {
        let rows = self.rows();
        rows.newest()
            .past(stack, revision)
            .map_err(SubmitError::storage)
    }
}

/// Reads the blob or definition for a digest obtained earlier.
///
/// A missing row normally means that the stack has changed and the row was garbage-collected, which
/// gives a "stack changed" error. If the in-memory state still references the missing row, storage
/// is faulty and the result is `Ok(None)`.
fn content<T>(
    replica: &Replica,
    is_kept: impl FnOnce(&StateMachine) -> bool,
    read: impl Fn(&Rows<'_>) -> io::Result<Option<T>>,
) -> Result<Option<T>, SubmitError> {
    match read(&replica.rows().newest()).map_err(SubmitError::storage)? {
        None => replica.read_then(is_kept, |is_kept, rows| {
            if is_kept {
                read(rows).map_err(SubmitError::storage)
            } else {
                Err(SubmitError::stack_changed())
            }
        }),
        found => Ok(found),
    }
}

/// Returns the names of staged resources for which `so` returns `true`. A large change is applied
/// in steps after its commit, and its resources stay staged until their step runs.
///
/// A resource that is applied during the scan may be missed. The caller must therefore scan the
/// stack's stored resources afterwards.
fn waiting(
    replica: &Replica,
    stack: StackId,
    so: impl Fn(&StateMachine, &DesiredRow) -> bool,
) -> BTreeSet<Text> {
    let mut found = BTreeSet::new();
    for stage in replica.read(|state| state.stages_of(stack)) {
        let mut after = None;
        loop {
            let seen = replica.read(|state| {
                let mut last = None;
                for (position, item) in state.staged_after(stage, after).take(PAGE) {
                    last = Some(position);
                    if item.desired.as_ref().is_some_and(|it| so(state, it)) {
                        found.insert(item.name.clone());
                    }
                }
                last
            });
            if seen.is_none() {
                break;
            }
            after = seen;
        }
    }
    found
}

/// Filters `names` to the resources whose declaration in the stack's newest revision satisfies
/// `matches`.
fn filter_declared(
    state: &StateMachine,
    stack: StackId,
    names: BTreeSet<Text>,
    matches: impl Fn(&StateMachine, &DesiredRow) -> bool,
) -> Vec<Text> {
    let still_matches = |name: &Text| {
        state
            .declared(stack, name)
            .is_some_and(|it| matches(state, it))
    };
    names.into_iter().filter(still_matches).collect()
}

pub fn current_stack(id: StackId, row: &StackRow) -> CurrentStack {
    let is_pending_change = |step: &PendingStep| {
        matches!(
            step,
            PendingStep::ApplyStage { .. } | PendingStep::RemoveAll { .. }
        )
    };
    CurrentStack {
        id,
        revision: row.revision,
        idle_revisions: row.idle_revisions,
        settled_revision: row.settled_revision,
        undo_target: row.undo_target(),
        options: row.options.clone(),
        head: row.head,
        parameters: row.parameters,
        deleting: row.deleting,
        paused: row.paused,
        stop: row.stop,
        has_pending_changes: row.queue.iter().any(is_pending_change),
    }
}
