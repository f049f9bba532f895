//! Indexes how stacks refer to each other: by the outputs that they have read, and by the Terraform
//! states that they stand for.
//!
//! The facts are in each stack's stored parameters, which the state machine does not interpret. Each
//! member therefore keeps its own index, and a lookup first rereads the stacks that have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anneal_changes::submission::{SubmitError, read_parameters};
use anneal_definition::ParameterValues;
use anneal_definition::source_stack::{BACKEND, IMPORTED_STATE, SourceStack};
use anneal_proto::v1;
use anneal_statemachine::{digest::Digest, id::StackId};
use anneal_store::replica::{AppliedChanges, Replica};
use tokio::sync::broadcast::{Receiver, error::TryRecvError};

/// The number of changed stacks beyond which the next lookup visits all stacks instead. Bounds the
/// memory of a member that nobody asks.
const MAX_CHANGED: usize = 10_000;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Link {
    /// The namespace and the name of a stack whose outputs were read.
    Source(String, String),
    /// The identity of the stack's own Terraform backend.
    Backend(String),
    /// The fingerprint of the Terraform state that the stack has imported.
    ImportedState(String),
}

impl Link {
    fn all_in(values: &ParameterValues) -> BTreeSet<Self> {
        let text = |name: &str| values.get(name)?.value.as_str().map(str::to_owned);
        let sources = SourceStack::load_all(values).map(|it| Self::Source(it.namespace, it.name));
        sources
            .chain(text(BACKEND).map(Self::Backend))
            .chain(text(IMPORTED_STATE).map(Self::ImportedState))
            .collect()
    }
}

#[derive(Default)]
struct Index {
    /// The links of each stack, and the digest of the parameters that hold them.
    by_stack: BTreeMap<StackId, (Digest, BTreeSet<Link>)>,
    by_link: BTreeMap<Link, BTreeSet<StackId>>,
}

impl Index {
    fn set(&mut self, id: StackId, entry: Option<(Digest, BTreeSet<Link>)>) {
        for link in self.by_stack.remove(&id).into_iter().flat_map(|it| it.1) {
            let stacks = self.by_link.entry(link.clone()).or_default();
            stacks.remove(&id);
            if stacks.is_empty() {
                self.by_link.remove(&link);
            }
        }
        if let Some(entry) = entry {
            for link in &entry.1 {
                self.by_link.entry(link.clone()).or_default().insert(id);
            }
            self.by_stack.insert(id, entry);
        }
    }

    fn links(&self, id: StackId) -> impl Iterator<Item = &Link> {
        self.by_stack.get(&id).into_iter().flat_map(|it| &it.1)
    }
}

/// The stacks that the index may misrepresent.
struct Changed {
    receiver: Receiver<Arc<AppliedChanges>>,
    /// `None` stands for all stacks.
    stacks: Option<BTreeSet<StackId>>,
}

impl Changed {
    fn receive(&mut self) {
        loop {
            match self.receiver.try_recv() {
                Ok(changes) if !changes.all => {
                    // Only an event tells that a stack is gone.
                    let events = changes.events.iter().filter(|it| it.resource.is_none());
                    let stacks = events.filter_map(|event| event.stack);
                    if let Some(changed) = &mut self.stacks {
                        changed.extend(stacks.chain(changes.names.keys().copied()));
                    }
                    self.stacks.take_if(|it| it.len() > MAX_CHANGED);
                }
                Ok(_) | Err(TryRecvError::Lagged(_)) => self.stacks = None,
                Err(TryRecvError::Empty | TryRecvError::Closed) => return,
            }
        }
    }
}

/// A member's index. Clones share the index, and lookups may block.
#[derive(Clone)]
pub(crate) struct Links {
    replica: Replica,
    index: Arc<Mutex<Index>>,
    changed: Arc<Mutex<Changed>>,
}

impl Links {
    pub(crate) fn new(replica: Replica) -> Self {
        let changed = Changed {
            receiver: replica.changes(),
            stacks: None,
        };
        Self {
            replica,
            index: Arc::default(),
            changed: Arc::new(Mutex::new(changed)),
        }
    }

    /// Takes in the changes between lookups, because an unread batch stays in memory.
    pub(crate) async fn follow(self) {
        let mut applied = self.replica.applied();
        while applied.changed().await.is_ok() {
            lock(&self.changed).receive();
        }
    }

    /// Returns the stacks that have read outputs of the named stack, and are not being deleted.
    pub(crate) fn readers_of(&self, namespace: &str, name: &str) -> Vec<StackId> {
        let mut readers = self.with_link(&Link::Source(namespace.to_owned(), name.to_owned()));
        (self.replica).read(|state| {
            readers.retain(|id| state.stack(*id).is_some_and(|it| !it.row.deleting));
        });
        readers
    }

    /// Like [`Self::readers_of`], for all stacks that `namespace` has or had.
    pub(crate) fn readers_of_namespace(&self, namespace: &str) -> BTreeSet<StackId> {
        let first = Link::Source(namespace.to_owned(), String::new());
        let names: Vec<String> = {
            let index = self.current();
            let links = index.by_link.range(first..);
            let names = links.map_while(|(link, _)| match link {
                Link::Source(owner, name) if owner == namespace => Some(name.clone()),
                _ => None,
            });
            names.collect()
        };
        let readers = names.iter().map(|name| self.readers_of(namespace, name));
        readers.flatten().collect()
    }

    /// Returns the stacks whose outputs the stack `id` has read, sorted by namespace and name.
    pub(crate) fn sources_of(&self, id: StackId) -> Vec<v1::SourceName> {
        let index = self.current();
        let sources = index.links(id).filter_map(|link| match link.clone() {
            Link::Source(namespace, name) => Some(v1::SourceName { namespace, name }),
            Link::Backend(_) | Link::ImportedState(_) => None,
        });
        sources.collect()
    }

    pub(crate) fn with_backend(&self, backend: &str) -> Vec<StackId> {
        self.with_link(&Link::Backend(backend.to_owned()))
    }

    pub(crate) fn importers_of(&self, fingerprint: &str) -> Vec<StackId> {
        self.with_link(&Link::ImportedState(fingerprint.to_owned()))
    }

    pub(crate) fn imported_state(&self, id: StackId) -> Option<String> {
        self.current().links(id).find_map(|link| match link {
            Link::ImportedState(fingerprint) => Some(fingerprint.clone()),
            Link::Source(..) | Link::Backend(_) => None,
        })
    }

    /// Leaves out the stacks that are deleted, and kept only for their events.
    fn with_link(&self, link: &Link) -> Vec<StackId> {
        let stacks = self.current().by_link.get(link).cloned();
        self.replica.read(|state| {
            let stacks = stacks.into_iter().flatten();
            let live = stacks.filter(|id| state.stack(*id).is_some_and(|it| it.row.owns_name));
            live.collect()
        })
    }

    /// Returns the index, with every change that the replica has applied.
    fn current(&self) -> MutexGuard<'_, Index> {
        let mut index = lock(&self.index);
        let changed = {
            let mut changed = lock(&self.changed);
            changed.receive();
            changed.stacks.replace(BTreeSet::new())
        };
        let changed = changed.unwrap_or_else(|| {
            let known = index.by_stack.keys().copied();
            (self.replica).read(|state| known.chain(state.stacks().map(|it| it.id)).collect())
        });
        for id in changed {
            let digest = self.replica.read(|state| state.stack(id)?.row.parameters);
            if digest == index.by_stack.get(&id).map(|it| it.0) {
                continue;
            }
            match parameters(&self.replica, id) {
                Ok(found) => index.set(id, found.map(|it| (it.0, Link::all_in(&it.1)))),
                Err(error) => {
                    anneal_telemetry::warn!(stack = %id, %error, "cannot index the links of a stack");
                    (lock(&self.changed).stacks.iter_mut()).for_each(|it| it.extend([id]));
                }
            }
        }
        index
    }
}

/// Reads the parameters of a stack's newest revision, with their digest.
pub(super) fn parameters(
    replica: &Replica,
    id: StackId,
) -> Result<Option<(Digest, ParameterValues)>, SubmitError> {
    replica.read_then(
        |state| state.stack(id)?.row.parameters,
        |digest, rows| {
            let Some(digest) = digest else {
                return Ok(None);
            };
            let bytes = rows.blob(digest).map_err(SubmitError::storage)?;
            let bytes = bytes.ok_or_else(SubmitError::stack_changed)?;
            Ok(Some((digest, read_parameters(&bytes)?)))
        },
    )
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use anneal_statemachine::digest::blob_digest;

    use super::*;

    #[test]
    fn replacing_the_links_of_a_stack_leaves_no_stale_entry() {
        let backend = |name: &str| Link::Backend(name.to_owned());
        let entry = |name| Some((blob_digest(b""), BTreeSet::from([backend(name)])));
        let mut index = Index::default();
        index.set(StackId(1), entry("a"));
        index.set(StackId(2), entry("a"));
        index.set(StackId(1), entry("b"));
        assert_eq!(index.by_link[&backend("a")], [StackId(2)].into());
        index.set(StackId(2), None);
        assert_eq!(Vec::from_iter(index.by_link.keys()), [&backend("b")]);
    }

    #[test]
    fn missed_batch_makes_every_stack_suspect() {
        let (sender, receiver) = tokio::sync::broadcast::channel(1);
        let stacks = Some(BTreeSet::new());
        let mut changed = Changed { receiver, stacks };
        let send = |id| {
            let names = BTreeMap::from([(StackId(id), ("a".into(), "b".into()))]);
            let changes = AppliedChanges {
                names,
                ..AppliedChanges::default()
            };
            sender.send(Arc::new(changes)).unwrap();
        };
        send(1);
        changed.receive();
        assert_eq!(changed.stacks, Some([StackId(1)].into()));
        send(2);
        send(3);
        changed.receive();
        assert_eq!(changed.stacks, None);
    }
}
