//! A digest of the state, by which members notice that one of them has another.
//!
//! It is taken of all that changes in the rows, entry by entry, as these are applied: no row is read for it. Who has
//! applied the same entries to the same state has the same digest; who differs once differs ever after, in all that follows.

use std::collections::BTreeMap;

use twox_hash::XxHash3_64;

/// Members remember their digest at every index that is a multiple of this,
const EVERY_ENTRIES: u64 = 256;
/// as many of them: some ten seconds of full load, by which one may be behind the others and be compared all the same.
const REMEMBERED: usize = 32;

/// The digest of all changes up to an entry. Durable, and the same in every release: XXH3, with 64 bits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StateDigest(pub u64);

impl StateDigest {
    /// The digest after one more change: a row's key, and its bytes if it is not removed.
    pub fn after(self, key: &[u8], value: Option<&[u8]>) -> Self {
        let value = match value {
            Some(value) => XxHash3_64::oneshot(value),
            // No row has this digest but by chance.
            None => !0,
        };
        let parts = [self.0, XxHash3_64::oneshot(key), value];
        let mut bytes = [0; 24];
        for (to, part) in bytes.chunks_exact_mut(8).zip(parts) {
            to.copy_from_slice(&part.to_le_bytes());
        }
        Self(XxHash3_64::oneshot(&bytes))
    }
}

/// Digests by index.
pub(crate) type Digests = BTreeMap<u64, u64>;

/// Digests at the newest indexes at which members compare them.
#[derive(Debug, Default)]
pub(crate) struct Remembered(Digests);

impl Remembered {
    /// An entry was applied.
    pub(crate) fn note(&mut self, index: u64, digest: Option<StateDigest>) {
        let Some(digest) = digest.filter(|_| index.is_multiple_of(EVERY_ENTRIES)) else {
            return;
        };
        if self.0.len() == REMEMBERED {
            self.0.pop_first();
        }
        self.0.insert(index, digest.0);
    }

    /// All of them.
    pub(crate) fn all(&self) -> &Digests {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_digest_of_the_same_changes_is_the_same_in_every_release() {
        let begin = StateDigest::default();
        let written = begin.after(b"key", Some(b"value"));
        let removed = written.after(b"key", None);
        assert_eq!(
            [written.0, removed.0],
            [0xe694_30ac_9845_dad4, 0x486c_b4c4_b75f_5ea3]
        );
    }

    #[test]
    fn every_difference_changes_it_for_good() {
        let begin = StateDigest::default();
        let other = [
            begin.after(b"key", Some(b"")),
            begin.after(b"key", None),
            begin.after(b"ke", Some(b"y")),
            begin.after(b"key", Some(b"value")),
        ];
        for (at, one) in other.iter().enumerate() {
            for another in &other[at + 1..] {
                assert_ne!(one, another);
                assert_ne!(one.after(b"k", Some(b"v")), another.after(b"k", Some(b"v")));
            }
        }
    }

    #[test]
    fn digests_are_remembered_at_the_same_indexes_everywhere() {
        let mut remembered = Remembered::default();
        remembered.note(256, None);
        for index in 1..=100 * EVERY_ENTRIES {
            remembered.note(index, Some(StateDigest(index)));
        }
        let indexes: Vec<u64> = remembered.all().keys().copied().collect();
        assert_eq!(indexes.len(), REMEMBERED);
        assert_eq!(indexes.last(), Some(&(100 * EVERY_ENTRIES)));
        assert!(
            indexes
                .iter()
                .all(|index| index.is_multiple_of(EVERY_ENTRIES))
        );
    }
}
