//! Caches data that is derived from a stack's desired resources, such as the index for incremental
//! compilation.
//!
//! An entry is added speculatively when a change is prepared. The change may never be applied,
//! because it is a preview or is rejected. Before using an entry, the first lookup therefore checks
//! in the stack's history that the entry's change produced the current revision.
//!
//! Because lookups validate entries, the cache needs no notification of failed proposals or leader
//! changes.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use anneal_proto::v1;
use anneal_statemachine::{
    command::{Difference, Policy, SetResource, TypeTraits},
    digest::Digest,
    id::{Revision, StackId, Text},
    row::DesiredRow,
};

use crate::submission::reader::{CurrentStack, StackReader, each_desired};

/// Maximum total size of the values in bytes, which suffices for two revisions of the largest
/// stack. The least recently used values are evicted first.
const MAX_BYTES: usize = 256 << 20;
/// Maximum number of values. Every operation scans all entries.
const MAX_ENTRIES: usize = 1024;
/// Maximum number of cached values per stack. Allows one each for the current revision, a
/// submission in progress and a preview.
const MAX_ENTRIES_PER_STACK: usize = 3;
/// Number of bytes to hash at once. BLAKE3 needs 16 KiB to use its widest SIMD instructions.
const HASH_BUFFER_BYTES: usize = 16 << 10;

/// A cache with a value for the newest revision of each stack. Clones share the entries.
pub(crate) struct StackCache<T>(Arc<Mutex<VecDeque<Arc<Entry<T>>>>>);

struct Entry<T> {
    namespace: String,
    name: String,
    /// The revision on which the change is based, or `None` if the change creates the stack.
    base: Option<(StackId, Revision)>,
    /// Digest of the resources that the change sets or removes.
    change: blake3::Hash,
    value: Arc<T>,
    bytes: usize,
}

impl<T> Default for StackCache<T> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<T> Clone for StackCache<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> StackCache<T> {
    /// Caches `value` for the stack's next revision. The value is only used if that revision turns
    /// out to be `base` plus `difference`. `bytes` is the value's size in memory.
    pub(crate) fn offer(
        &self,
        header: &v1::SubmitHeader,
        base: Option<&CurrentStack>,
        difference: &Difference,
        value: Arc<T>,
        bytes: usize,
    ) {
        if bytes > MAX_BYTES || base.is_some_and(|base| base.deleting) {
            return;
        }
        let entry = Arc::new(Entry {
            namespace: header.namespace.clone(),
            name: header.name.clone(),
            base: base.map(|base| (base.id, base.revision)),
            change: digest_of(difference),
            value,
            bytes,
        });
        let mut entries = self.entries();
        entries
            .retain(|it| !it.is_for(header) || (it.base, it.change) != (entry.base, entry.change));
        entries.push_front(entry);
        let (mut own, mut total) = (0, 0);
        entries.retain(|it| {
            own += usize::from(it.is_for(header));
            let is_surplus = it.is_for(header) && own > MAX_ENTRIES_PER_STACK;
            total += if is_surplus { 0 } else { it.bytes };
            !is_surplus && total <= MAX_BYTES
        });
        entries.truncate(MAX_ENTRIES);
    }

    /// Returns the value cached for the stack's `current` revision, if any.
    ///
    /// The first lookup of a revision is slower. It reads the changed resources from storage, to
    /// confirm that they match the `difference` that was passed to `offer`.
    pub(crate) fn get(
        &self,
        header: &v1::SubmitHeader,
        stored: &dyn StackReader,
        current: &CurrentStack,
    ) -> Option<Arc<T>> {
        if current.deleting || current.has_pending_changes {
            return None;
        }
        let own = Vec::from_iter((self.entries().iter().filter(|it| it.is_for(header))).cloned());
        let is_applied = |it: &Arc<Entry<T>>| applied(stored, it.base, current) == Some(it.change);
        let found = own.into_iter().find(is_applied);
        // Check that the stack is still at the same revision. The reads above are not atomic, so
        // they may have seen a concurrent change.
        let now = stored.stack(&header.namespace, &header.name)?;
        let base = (current.id, current.revision);
        if (now.id, now.revision) != base {
            return None;
        }
        (self.entries()).retain(|it| !it.is_for(header) || it.base == Some(base));
        let (found, unchanged) = (found?, Difference::default());
        let value = Arc::clone(&found.value);
        self.offer(header, Some(current), &unchanged, value, found.bytes);
        Some(Arc::clone(&found.value))
    }

    fn entries(&self) -> MutexGuard<'_, VecDeque<Arc<Entry<T>>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> Entry<T> {
    fn is_for(&self, header: &v1::SubmitHeader) -> bool {
        self.name == header.name && self.namespace == header.namespace
    }
}

fn digest_of(difference: &Difference) -> blake3::Hash {
    let set = difference.set.iter().map(|set| (&set.name, Some(set)));
    let removed = difference.remove.iter().map(|name| (name, None));
    let mut changes: Vec<_> = set.chain(removed).collect();
    changes.sort_by_key(|(name, _)| *name);
    let mut hasher = ChangeHasher::default();
    for (name, set) in changes {
        hasher.add(name, set.map(Declaration::from));
    }
    hasher.finish()
}

/// Hashes the resource changes that were applied between the revisions `base` and `current`. Works
/// only if `current` is `base` or directly follows `base`. Returns `None` otherwise, or if the
/// history is unavailable.
fn applied(
    stored: &dyn StackReader,
    base: Option<(StackId, Revision)>,
    current: &CurrentStack,
) -> Option<blake3::Hash> {
    let mut hasher = ChangeHasher::default();
    match base {
        None => each_desired(stored, current.id, |name, row| {
            hasher.add(&name, Some((&row).into()));
        }),
        Some(base) if base == (current.id, current.revision) => {}
        Some((id, base)) if id == current.id && base.0 + 1 == current.revision.0 => {
            let names = stored.changed_names(id, current.revision).or_else(|| {
                let history = stored.resource_history(id, current.revision).ok()?;
                Some(history.into_iter().map(|(name, _)| name).collect())
            })?;
            // Check that the revision's history has not been pruned. A pruned history is empty, and
            // would be mistaken for a revision that changed nothing.
            stored.revision(id, current.revision).ok()??;
            for name in names {
                hasher.add(&name, stored.desired(id, &name).as_ref().map(Into::into));
            }
        }
        Some(_) => return None,
    }
    Some(hasher.finish())
}

/// The desired state of a resource, either as proposed or as stored.
struct Declaration<'a> {
    fragment: Digest,
    definition: Option<Digest>,
    parameters: &'a [Text],
    depends_on: &'a [Text],
    policy: Option<&'a Policy>,
    traits: TypeTraits,
}

impl<'a> From<&'a SetResource> for Declaration<'a> {
    fn from(set: &'a SetResource) -> Self {
        let definition = set.definition.as_ref();
        Self {
            fragment: set.fragment.digest,
            definition: definition.map(|it| it.digest),
            parameters: &set.parameters_used,
            depends_on: definition.map_or(&[], |it| &it.depends_on),
            policy: definition.map(|it| &it.policy),
            traits: definition.map(|it| it.traits).unwrap_or_default(),
        }
    }
}

impl<'a> From<&'a DesiredRow> for Declaration<'a> {
    fn from(row: &'a DesiredRow) -> Self {
        Self {
            fragment: row.fragment,
            definition: row.definition,
            parameters: &row.parameters_used,
            depends_on: &row.depends_on,
            policy: row.policy.as_deref(),
            traits: row.traits,
        }
    }
}

/// Hashes changed resources, which must be added in name order.
#[derive(Default)]
struct ChangeHasher {
    hasher: blake3::Hasher,
    /// Input that is buffered before being passed to `hasher`.
    buffer: Vec<u8>,
    /// The settings of the resource that was hashed last. Encoding settings is slow, so it is
    /// skipped in the common case that the next resource has the same settings.
    settings: (Policy, TypeTraits),
}

impl ChangeHasher {
    /// Adds a resource. `declaration` is `None` if the change removes the resource.
    fn add(&mut self, name: &str, declaration: Option<Declaration<'_>>) {
        self.field(b'n', name.as_bytes());
        let Some(declaration) = declaration else {
            return;
        };
        self.field(b'f', &declaration.fragment.0);
        if let Some(definition) = declaration.definition {
            self.field(b'd', &definition.0);
        }
        for name in declaration.parameters {
            self.field(b'p', name.as_bytes());
        }
        for name in declaration.depends_on {
            self.field(b'e', name.as_bytes());
        }
        let policy = Policy {
            // Exclude `moved_from` from the hash. The state machine maintains the field, so the
            // stored value can differ from the proposed value.
            moved_from: None,
            ..declaration.policy.cloned().unwrap_or_default()
        };
        let settings = (policy, declaration.traits);
        if settings != self.settings {
            self.field(b's', format!("{settings:?}").as_bytes());
            self.settings = settings;
        }
    }

    fn field(&mut self, tag: u8, bytes: &[u8]) {
        let prefix = (bytes.len() as u64) << 8 | u64::from(tag);
        self.buffer.extend_from_slice(&prefix.to_le_bytes());
        self.buffer.extend_from_slice(bytes);
        while self.buffer.len() >= HASH_BUFFER_BYTES {
            self.hasher.update(&self.buffer[..HASH_BUFFER_BYTES]);
            self.buffer.drain(..HASH_BUFFER_BYTES);
        }
    }

    fn finish(mut self) -> blake3::Hash {
        self.hasher.update(&self.buffer).finalize()
    }
}

#[cfg(test)]
mod tests;
