//! In-memory buffer of row changes from multiple entries that have not been written yet.
//! Independent of the database.

use std::{borrow::Borrow, collections::BTreeMap, ops::Range};

use bytes::Bytes;

use super::state::AppliedPosition;

/// Approximate memory overhead per row in bytes, excluding the key and value.
const ROW_OVERHEAD: usize = 64;

/// Buffered rows for each column family. A `None` value marks a deletion.
type RowsByFamily = Vec<BTreeMap<BufferedKey, Option<Bytes>>>;

/// A row key that is fast to compare. Keys sort in byte order. The first 16 bytes are also stored
/// inline, so most comparisons avoid reading the heap.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BufferedKey {
    /// The first 16 bytes of the key, padded with zeros and read as an integer. The integer is
    /// big-endian, so prefixes sort in the same order as their keys.
    prefix: u128,
    pub(super) bytes: Box<[u8]>,
}

impl From<Vec<u8>> for BufferedKey {
    fn from(bytes: Vec<u8>) -> Self {
        let mut prefix = [0; 16];
        let length = bytes.len().min(prefix.len());
        prefix[..length].copy_from_slice(&bytes[..length]);
        Self {
            prefix: u128::from_be_bytes(prefix),
            bytes: bytes.into(),
        }
    }
}

impl Borrow<[u8]> for BufferedKey {
    fn borrow(&self) -> &[u8] {
        &self.bytes
    }
}

/// A single operation in a row batch.
pub(super) enum RowOp {
    Put {
        family: usize,
        key: Vec<u8>,
        /// `None` deletes the row.
        value: Option<Bytes>,
    },
    RemoveRange {
        family: usize,
        keys: Range<Vec<u8>>,
    },
}

/// A batch of row changes from consecutive log entries, buffered in memory until the batch is
/// written to RocksDB. The batch accepts changes until it is sealed.
#[derive(Default)]
pub(crate) struct Generation {
    /// Writes and deletions of individual rows, for each column family. These changes are applied
    /// after the range deletions in `removed`.
    pub(super) rows: RowsByFamily,
    pub(super) removed: Vec<(usize, Range<Vec<u8>>)>,
    pub(super) position: Option<AppliedPosition>,
    /// Approximate memory usage in bytes.
    pub(super) bytes: usize,
}

pub(super) fn covers(keys: &Range<Vec<u8>>, key: &[u8]) -> bool {
    *keys.start <= *key && *key < *keys.end
}

impl Generation {
    pub(super) fn new(families: usize) -> Self {
        Self {
            rows: vec![BTreeMap::new(); families],
            ..Self::default()
        }
    }

    pub(super) fn add(&mut self, op: RowOp) {
        match op {
            RowOp::Put { family, key, value } => {
                let size = |value: &Option<Bytes>| value.as_ref().map_or(0, Bytes::len);
                self.bytes += size(&value);
                let key_bytes = key.len() + ROW_OVERHEAD;
                match self.rows[family].insert(key.into(), value) {
                    Some(before) => self.bytes -= size(&before),
                    None => self.bytes += key_bytes,
                }
            }
            RowOp::RemoveRange { family, keys } => {
                self.rows[family].retain(|key, _| !covers(&keys, &key.bytes));
                self.bytes += keys.start.len() + keys.end.len() + ROW_OVERHEAD;
                self.removed.push((family, keys));
            }
        }
    }

    /// Looks up a row in this batch of changes. Returns `Some(Some(value))` if the row was written,
    /// `Some(None)` if it was deleted, and `None` if it was not changed.
    pub(super) fn find(&self, family: usize, key: &[u8]) -> Option<Option<&[u8]>> {
        if let Some(value) = self.rows[family].get(key) {
            return Some(value.as_deref());
        }
        let mut removed = self.removed.iter();
        let is_removed = removed.any(|(of, keys)| *of == family && covers(keys, key));
        is_removed.then_some(None)
    }
}
