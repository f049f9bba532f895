//! Measures the replicated state of a namespace, for the rule `max-storage`.

mod gate;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{Mutex, MutexGuard, PoisonError},
};

use anneal_statemachine::{
    StateMachine,
    command::Difference,
    digest::Digest,
    id::{InstanceId, Revision, StackId},
    record::RecordKind,
    row::DesiredRow,
    view::Status,
};
use anneal_store::replica::{Replica, Rows};

pub use gate::StorageGate;

/// Size of the changed resources up to which a change that mainly removes resources is a deletion.
const DELETION_SLACK_BYTES: usize = 16 << 10;
/// Number of resources that are listed while the state is locked.
const PAGE_SIZE: usize = 1_000;

/// Measures namespaces, and remembers the size of each converged stack.
#[derive(Default)]
pub struct StorageMeter {
    sizes: Mutex<BTreeMap<StackId, (Contents, u64)>>,
}

/// Identifies what a converged stack stores: its revision, and how many revisions it keeps.
type Contents = (Revision, usize);

impl StorageMeter {
    /// Returns the bytes of the namespace's definitions, sources, history, attributes, stored files
    /// and plans that await review. Blocks while it reads the stacks that have changed.
    pub fn measure(&self, replica: &Replica, namespace: &str) -> io::Result<u64> {
        let (stacks, mut bytes) = replica.read(|state| {
            self.sizes()
                .retain(|stack, _| state.stack(*stack).is_some());
            let named = state.stacks_after(namespace, "");
            let stacks = named.chain(state.nameless_stacks(namespace));
            let stacks: Vec<_> = stacks
                .map(|stack| (stack, contents(state, stack)))
                .collect();
            let plans = state.records(RecordKind::Plan, Some(namespace));
            (
                stacks,
                plans.map(|(_, plan)| plan.value.len() as u64).sum::<u64>(),
            )
        });
        for (stack, contents) in stacks {
            let known = self.sizes().get(&stack).copied();
            let size = match known.filter(|(known, _)| Some(*known) == contents) {
                Some((_, size)) => size,
                None => measure_stack(replica, stack)?,
            };
            self.sizes()
                .extend(contents.map(|contents| (stack, (contents, size))));
            bytes += size;
        }
        Ok(bytes + replica.files().usage(namespace)?)
    }

    fn sizes(&self) -> MutexGuard<'_, BTreeMap<StackId, (Contents, u64)>> {
        self.sizes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the bytes that `difference` adds. A change that removes resources and at most adjusts
/// their dependents adds none, so that it is never refused for lack of space.
pub fn added_bytes(difference: &Difference) -> u64 {
    let declared = difference.set.iter().filter_map(|resource| {
        let body = resource.definition.as_ref()?.body.len();
        // The evaluated properties are stored too, and are about as large as the definition.
        Some(2 * body + resource.fragment.bytes.len())
    });
    let bytes: usize = declared.sum();
    let removed = difference.remove.len();
    if bytes <= DELETION_SLACK_BYTES && removed >= difference.set.len().max(1) {
        return 0;
    }
    let blobs = difference.head.iter().chain(&difference.parameters);
    (bytes + blobs.map(|blob| blob.bytes.len()).sum::<usize>()) as u64
}

fn contents(state: &StateMachine, stack: StackId) -> Option<Contents> {
    let view = state
        .stack(stack)
        .filter(|view| view.status == Status::Converged)?;
    Some((view.row.revision, state.revisions(stack).count()))
}

/// The rows that a stack refers to.
#[derive(Default)]
struct References {
    definitions: BTreeSet<Digest>,
    blobs: BTreeSet<Digest>,
    instances: Vec<InstanceId>,
}

impl References {
    fn add(&mut self, desired: &DesiredRow) {
        self.definitions.extend(desired.definition);
        self.blobs.insert(desired.fragment);
    }

    fn add_current(&mut self, replica: &Replica, stack: StackId) {
        let mut after = None;
        loop {
            after = replica.read(|state| {
                let page = state.resources_after(stack, after.as_ref()).take(PAGE_SIZE);
                let mut last = None;
                for resource in page.filter_map(|id| state.resource(id)) {
                    resource
                        .desired
                        .into_iter()
                        .for_each(|desired| self.add(desired));
                    let objects = resource
                        .current
                        .into_iter()
                        .chain(state.deposed(resource.id));
                    self.instances.extend(objects.map(|object| object.id));
                    last = Some(resource.name.clone());
                }
                let row = state.stack(stack)?.row;
                self.blobs
                    .extend(row.head.into_iter().chain(row.parameters));
                last
            });
            if after.is_none() {
                return;
            }
        }
    }

    fn add_history(&mut self, rows: &Rows<'_>, stack: StackId) -> io::Result<()> {
        for (revision, row) in rows.revisions(stack)? {
            self.blobs.extend(row.blobs());
            let past = rows.past(stack, revision)?;
            past.iter()
                .filter_map(|(_, desired)| desired.as_ref())
                .for_each(|desired| self.add(desired));
        }
        Ok(())
    }
}

fn measure_stack(replica: &Replica, stack: StackId) -> io::Result<u64> {
    let (reader, mut references) = (replica.rows(), References::default());
    let rows = reader.newest();
    references.add_current(replica, stack);
    references.add_history(&rows, stack)?;
    let mut bytes = 0;
    for digest in references.definitions {
        bytes += rows.definition(digest)?.map_or(0, |row| row.body.len());
    }
    for digest in references.blobs {
        bytes += rows.blob(digest)?.map_or(0, |blob| blob.len());
    }
    for instance in references.instances {
        let values = [rows.private(instance)?, rows.properties(instance)?];
        bytes += values
            .iter()
            .flatten()
            .map(|value| value.len())
            .sum::<usize>();
        let attributes = rows.attributes(instance)?;
        bytes += attributes
            .iter()
            .map(|(_, row)| row.bytes.len())
            .sum::<usize>();
    }
    Ok(bytes as u64)
}
