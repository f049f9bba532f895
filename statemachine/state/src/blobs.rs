//! The in-memory index of content-addressed definitions and blobs. Reference counts are derived
//! from the rows that refer to the content.

use anneal_model::command::Reference;
use anneal_model::digest::Digest;
use anneal_model::id::Text;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of entries to scan before falling back to a tree lookup. A scan of this length
/// costs about as much as one lookup among a million definitions.
const MAX_SCAN_STEPS: usize = 16;

/// The in-memory part of a definition. The body is only stored in its row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DefinitionEntry {
    pub type_name: Text,
    pub references: Box<[Reference]>,
    /// Whether `references` is ordered by resource name. Both compilers sort the list, but the log
    /// format does not require that.
    is_sorted: bool,
    ref_count: u32,
}

impl DefinitionEntry {
    /// Returns whether the definition uses a value of the resource `name`.
    pub fn refers_to(&self, name: &Text) -> bool {
        let compare = |reference: &Reference| reference.resource.cmp(name);
        if self.is_sorted {
            self.references.binary_search_by(compare).is_ok()
        } else {
            self.references.iter().map(compare).any(Ordering::is_eq)
        }
    }
}

/// Reference-counted definitions and blobs, by digest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalogue {
    definitions: BTreeMap<Digest, DefinitionEntry>,
    blobs: BTreeMap<Digest, u32>,
    /// Interned type names.
    types: BTreeSet<Text>,
}

impl Catalogue {
    /// Returns a definition's entry. Panics if the definition is not in the catalogue.
    #[inline]
    pub fn definition(&self, digest: Digest) -> &DefinitionEntry {
        self.definitions
            .get(&digest)
            .expect("a referenced definition is in the catalogue")
    }

    /// Returns a definition's entry, or `None` if the definition is not in the catalogue.
    pub fn find(&self, digest: Digest) -> Option<&DefinitionEntry> {
        self.definitions.get(&digest)
    }

    /// Looks up many definitions. Each lookup first scans forward from the previous result, so
    /// sorted input is faster.
    pub fn find_each(
        &self,
        digests: impl Iterator<Item = Digest>,
    ) -> impl Iterator<Item = Option<&DefinitionEntry>> {
        let mut cursor = self.definitions.range(..);
        let mut current = cursor.next();
        digests.map(move |digest| {
            for _ in 0..MAX_SCAN_STEPS {
                match current.map(|(key, entry)| (key.cmp(&digest), entry)) {
                    Some((Ordering::Equal, entry)) => return Some(entry),
                    Some((Ordering::Less, _)) => current = cursor.next(),
                    Some((Ordering::Greater, _)) | None => break,
                }
            }
            cursor = self.definitions.range(digest..);
            current = cursor.next();
            current
                .filter(|(key, _)| **key == digest)
                .map(|(_, entry)| entry)
        })
    }

    /// Increments a definition's reference count, inserting the definition if necessary. Returns
    /// `true` if this is the first reference.
    pub fn intern_definition(
        &mut self,
        digest: Digest,
        type_name: &Text,
        references: &[Reference],
    ) -> bool {
        if let Some(entry) = self.definitions.get_mut(&digest) {
            entry.ref_count += 1;
            return entry.ref_count == 1;
        }
        self.add_definition(digest, type_name, references);
        self.hold_definition(digest);
        true
    }

    /// Inserts a definition with a reference count of zero.
    pub fn add_definition(&mut self, digest: Digest, type_name: &Text, references: &[Reference]) {
        if self.definitions.contains_key(&digest) {
            return;
        }
        let type_name = match self.types.get(type_name) {
            Some(value) => value.clone(),
            None => {
                self.types.insert(type_name.clone());
                type_name.clone()
            }
        };
        let value = DefinitionEntry {
            type_name,
            references: references.into(),
            is_sorted: references.is_sorted_by_key(|reference| &reference.resource),
            ref_count: 0,
        };
        self.definitions.insert(digest, value);
    }

    /// Increments a blob's reference count, inserting the blob if necessary. Returns `true` if this
    /// is the first reference.
    pub fn intern_blob(&mut self, digest: Digest) -> bool {
        let count = self.blobs.entry(digest).or_default();
        *count += 1;
        *count == 1
    }

    /// Inserts a blob with a reference count of zero.
    pub fn add_blob(&mut self, digest: Digest) {
        self.blobs.entry(digest).or_default();
    }

    pub fn has_blob(&self, digest: Digest) -> bool {
        self.blobs.contains_key(&digest)
    }

    pub fn hold_definition(&mut self, digest: Digest) {
        self.definitions
            .get_mut(&digest)
            .expect("a definition is added before it is referenced")
            .ref_count += 1;
    }

    pub fn hold_blob(&mut self, digest: Digest) {
        *self
            .blobs
            .get_mut(&digest)
            .expect("a blob is added before it is referenced") += 1;
    }

    /// Releases a reference to a definition. Returns `true` if that was the last reference.
    pub fn drop_definition(&mut self, digest: Digest) -> bool {
        let entry = self
            .definitions
            .get_mut(&digest)
            .expect("a referenced definition is in the catalogue");
        entry.ref_count -= 1;
        entry.ref_count == 0
    }

    /// Releases a reference to a blob. Returns `true` if that was the last reference.
    pub fn drop_blob(&mut self, digest: Digest) -> bool {
        let count = self
            .blobs
            .get_mut(&digest)
            .expect("a referenced blob is in the catalogue");
        *count -= 1;
        *count == 0
    }

    /// Removes a definition if it has no references. Returns `true` if it was removed.
    pub fn collect_definition(&mut self, digest: Digest) -> bool {
        let unused = self
            .definitions
            .get(&digest)
            .is_some_and(|entry| entry.ref_count == 0);
        if unused {
            self.definitions.remove(&digest);
        }
        unused
    }

    /// Removes a blob if it has no references. Returns `true` if it was removed.
    pub fn collect_blob(&mut self, digest: Digest) -> bool {
        let unused = self.blobs.get(&digest) == Some(&0);
        if unused {
            self.blobs.remove(&digest);
        }
        unused
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn find_each_matches_individual_lookups(
            stored in prop::collection::vec(any::<u8>(), 0..200),
            mut queried in prop::collection::vec(any::<u8>(), 0..60),
            is_sorted: bool,
        ) {
            let digest = |number: &u8| Digest([*number; 32]);
            let mut catalogue = Catalogue::default();
            for number in &stored {
                catalogue.add_definition(digest(number), &number.to_string().into(), &[]);
            }
            if is_sorted {
                queried.sort_unstable();
            }
            let each = queried.iter().map(|number| catalogue.find(digest(number)));
            prop_assert!(catalogue.find_each(queried.iter().map(digest)).eq(each));
        }
    }
}
