//! The replica as the stored stacks that a submission reads. Each look-up holds the state for as long as it takes, and
//! a page for some tenths of a millisecond.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use anneal_definition::{Lookup, nested::MemberHealth};
use anneal_provider::Registry;
use anneal_statemachine::{
    StateMachine,
    digest::Digest,
    id::{Revision, StackId, Text},
    row::{DefinitionRow, DesiredRow, Pending, RevisionRow, RowKey, RowValue, StackRow},
    view::Status,
};
use anneal_store::replica::{Replica, Rows};
use bytes::Bytes;

use super::{
    reading::{PAGE, Page, StackNow, Stored},
    refusal::Refused,
    values::{Secret, StackValues},
};

impl Stored for Replica {
    fn stack(&self, namespace: &str, name: &str) -> Option<StackNow> {
        self.read(|state| {
            let id = state.stack_named(namespace, name)?;
            Some(now(id, state.stack(id)?.row))
        })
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

    fn desired_after(&self, stack: StackId, after: Option<&Text>) -> Page {
        self.read(|state| {
            let mut page = Page::default();
            for (name, desired) in state.declared_after(stack, after).take(PAGE) {
                page.last = Some(name.clone());
                page.desired
                    .extend(desired.map(|it| (name.clone(), it.clone())));
            }
            page
        })
    }

    fn dependents(&self, stack: StackId, resource: &str) -> Vec<Text> {
        let names_it =
            |state: &StateMachine, desired: &DesiredRow| state.names_another(desired, resource);
        let mut found = waiting(self, stack, names_it);
        self.read(|state| {
            if let Some(id) = state.resource_named(stack, resource) {
                let present = state.required_by(id);
                found.extend(present.filter_map(|id| Some(state.resource(id)?.name.clone())));
            }
            declared_so(state, stack, found, names_it)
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
            declared_so(state, stack, found, uses)
        })
    }

    fn may_exist(&self, stack: StackId, resource: &str) -> bool {
        self.read(|state| {
            let resource = state.resource(state.resource_named(stack, resource)?)?;
            Some(resource.current?.row.may_exist())
        })
        .unwrap_or(false)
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
            secret: Secret::Any,
        })
    }

    fn member_health(&self, stack: StackId, group: &str) -> BTreeMap<String, MemberHealth> {
        super::members::health(self, stack, group)
    }

    fn feature_level(&self) -> u32 {
        self.read(StateMachine::feature_level)
    }

    fn is_held(&self, type_name: &str, physical_id: &str) -> bool {
        self.read(|state| state.is_held(type_name, physical_id))
    }

    fn held(&self, type_name: &str, realm: u32, physical_id: &str) -> Result<Vec<Bytes>, Refused> {
        let holders = self.read(|state| state.holders(type_name, realm, physical_id));
        let rows = self.rows();
        let kept = holders.into_iter().map(|holder| {
            let private = rows.newest().private(holder).map_err(Refused::storage)?;
            Ok(private.unwrap_or_default())
        });
        kept.collect()
    }

    fn blob(&self, digest: Digest) -> Result<Bytes, Refused> {
        let blob = content(
            self,
            |state| state.has_blob(digest),
            |rows| rows.blob(digest),
        )?;
        blob.ok_or_else(|| Refused::storage(format!("there is no blob {digest}")))
    }

    fn definition(&self, digest: Digest) -> Result<DefinitionRow, Refused> {
        let is_kept = |state: &StateMachine| state.definition(digest).is_some();
        let row = content(self, is_kept, |rows| rows.definition(digest))?;
        row.ok_or_else(|| Refused::storage(format!("there is no definition {digest}")))
    }

    fn revision(&self, stack: StackId, revision: Revision) -> Result<Option<RevisionRow>, Refused> {
        let key = RowKey::Revision(stack, revision);
        let row = self.rows().newest().get(&key).map_err(Refused::storage)?;
        Ok(match row {
            Some(RowValue::Revision(row)) => Some(*row),
            _ => None,
        })
    }

    fn past(
        &self,
        stack: StackId,
        revision: Revision,
    ) -> Result<Vec<(Text, Option<DesiredRow>)>, Refused> {
        let rows = self.rows();
        rows.newest()
            .past(stack, revision)
            .map_err(Refused::storage)
    }
}

/// The blob or definition of a digest that was read from memory some time ago. Its row lives only as long as something refers
/// to it, so its absence is a fault (`None`) only if memory still has it at the same moment.
fn content<T>(
    replica: &Replica,
    is_kept: impl FnOnce(&StateMachine) -> bool,
    read: impl Fn(&Rows<'_>) -> io::Result<Option<T>>,
) -> Result<Option<T>, Refused> {
    match read(&replica.rows().newest()).map_err(Refused::storage)? {
        None => replica.read_then(is_kept, |is_kept, rows| match is_kept {
            true => read(rows).map_err(Refused::storage),
            false => Err(Refused::stack_changed()),
        }),
        found => Ok(found),
    }
}

/// Names that changes that wait to be taken in declare so. What is taken in meanwhile may be left out: it is among the
/// resources then, so those are to be looked at afterwards.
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

/// Those of the names that are still declared so by the newest revision.
fn declared_so(
    state: &StateMachine,
    stack: StackId,
    names: BTreeSet<Text>,
    so: impl Fn(&StateMachine, &DesiredRow) -> bool,
) -> Vec<Text> {
    let is_so = |name: &Text| state.declared(stack, name).is_some_and(|it| so(state, it));
    names.into_iter().filter(is_so).collect()
}

fn now(id: StackId, row: &StackRow) -> StackNow {
    let moves = |step: &Pending| matches!(step, Pending::Switch { .. } | Pending::Clear { .. });
    StackNow {
        id,
        revision: row.revision,
        settled_revision: row.settled_revision,
        options: row.options.clone(),
        head: row.head,
        parameters: row.parameters,
        deleting: row.deleting,
        paused: row.paused,
        stop: row.stop,
        in_motion: row.queue.iter().any(moves),
    }
}
