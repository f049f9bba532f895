//! Point-in-time view of the rows: buffered writes overlaid on a RocksDB snapshot.

use std::{
    collections::BTreeMap,
    io,
    ops::{Bound, Range},
    sync::Arc,
};

use rocksdb::{Direction, IteratorMode, SnapshotWithThreadMode};

use super::{
    generation::{Generation, covers},
    io_error,
    write_behind::WriteBehind,
};

/// Item type of a RocksDB iterator.
type IteratorItem = Result<(Box<[u8]>, Box<[u8]>), rocksdb::Error>;

/// A point-in-time view of the rows: a RocksDB snapshot, plus the changes that were still buffered
/// in memory at that time.
pub(crate) struct RowSnapshot<'a> {
    pub(super) rows: &'a WriteBehind,
    pub(super) snapshot: SnapshotWithThreadMode<'a, rocksdb::DB>,
    /// Row changes that were still buffered in memory when the snapshot was taken, oldest first.
    pub(super) buffered: Vec<Arc<Generation>>,
}

impl RowSnapshot<'_> {
    /// Reads the value of a row as of this snapshot.
    pub(crate) fn get(&self, family: &str, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        let number = self.rows.family_index(family);
        let mut newest_first = self.buffered.iter().rev();
        match newest_first.find_map(|it| it.find(number, key)) {
            Some(value) => Ok(value.map(<[u8]>::to_vec)),
            None => {
                let found = self.snapshot.get_cf(self.rows.family(family), key);
                let stored = found.map_err(io_error)?;
                let open = |stored| self.rows.cipher().open(family, key, stored);
                stored.map(open).transpose()
            }
        }
    }

    /// Iterates over the rows of `family` in `from..end`, in the given direction. An empty `end`
    /// means no upper bound.
    pub(crate) fn rows(
        &self,
        direction: Direction,
        family: &str,
        from: &[u8],
        end: Vec<u8>,
    ) -> impl Iterator<Item = io::Result<(Box<[u8]>, Vec<u8>)>> {
        let is_reverse = matches!(direction, Direction::Reverse);
        let number = self.rows.family_index(family);
        let end = Some(end).filter(|end| !end.is_empty());
        let mut buffered: BTreeMap<&[u8], Option<&[u8]>> = BTreeMap::new();
        let mut removed: Vec<&Range<Vec<u8>>> = Vec::new();
        let upper = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        for generation in &self.buffered {
            let ranges = generation.removed.iter();
            for (_, keys) in ranges.filter(|(family, _)| *family == number) {
                buffered.retain(|key, _| !covers(keys, key));
                removed.push(keys);
            }
            let rows = &generation.rows[number];
            let within = (Bound::Included(from), upper);
            let within = if end.as_deref().is_some_and(|end| end <= from) {
                None
            } else {
                Some(rows.range::<[u8], _>(within))
            };
            let rows = within.into_iter().flatten();
            buffered.extend(rows.map(|(key, value)| (&*key.bytes, value.as_deref())));
        }
        let mut options = rocksdb::ReadOptions::default();
        // Keep event rows out of the block cache. Otherwise, the scans that look for old events to
        // delete would evict other rows.
        options.fill_cache(family != crate::codec::key::EVENTS);
        options.set_iterate_lower_bound(from);
        if let Some(end) = end {
            options.set_iterate_upper_bound(end);
        }
        let mode = if is_reverse {
            IteratorMode::End
        } else {
            IteratorMode::From(from, direction)
        };
        let stored = self
            .snapshot
            .iterator_cf_opt(self.rows.family(family), options, mode);
        let mut stored = stored.peekable();
        let cipher = self.rows.cipher();
        let mut buffered: Vec<_> = buffered.into_iter().collect();
        if is_reverse {
            buffered.reverse();
        }
        let mut buffered = buffered.into_iter().peekable();
        std::iter::from_fn(move || {
            loop {
                let buffered_first = match (stored.peek(), buffered.peek()) {
                    (Some(Ok((key, _))), Some((next, _))) => {
                        if is_reverse {
                            **next >= **key
                        } else {
                            **next <= **key
                        }
                    }
                    (Some(_), _) => false,
                    (None, Some(_)) => true,
                    (None, None) => return None,
                };
                if buffered_first {
                    let (key, value) = buffered.next()?;
                    // Skip the stored row that this buffered write overrides.
                    let replaced =
                        |it: &IteratorItem| it.as_ref().is_ok_and(|(stored, _)| **stored == *key);
                    stored.next_if(replaced);
                    let Some(value) = value else { continue };
                    return Some(Ok((key.into(), value.to_vec())));
                }
                let (key, value) = match stored.next()? {
                    Ok(row) => row,
                    Err(error) => return Some(Err(io_error(error))),
                };
                if !removed.iter().any(|keys| covers(keys, &key)) {
                    let value = cipher.open(family, &key, value.into_vec());
                    return Some(value.map(|value| (key, value)));
                }
            }
        })
    }
}
