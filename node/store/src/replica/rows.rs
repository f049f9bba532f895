//! Typed point reads and range scans of the stored rows.
//!
//! By default, a read sees the latest rows, which may be newer than in-memory state that was read
//! earlier. Pinned [`Rows`], including those passed by [`super::Replica::read_then`], are a
//! consistent snapshot. Every read failure is fatal, because a member with unreadable rows would
//! respond and act incorrectly. This module does not depend on how rows are produced.

use std::{io, sync::Arc};

use anneal_statemachine::{
    digest::Digest,
    event::Event,
    id::{InstanceId, Revision, StackId, Text},
    row::{AttributeRow, DefinitionRow, DesiredRow, RevisionRow, RowKey, RowValue, SignalRow},
};
use bytes::Bytes;
use rocksdb::Direction;

use super::fatal::FatalErrorSlot;
use crate::{
    codec::{self, key},
    storage::{pinned::RowSnapshot, state::StateStore},
};

/// Largest difference between instance ids that a range scan bridges. Skipping more rows than this
/// costs as much as a point read.
const MAX_SCAN_GAP: u64 = 4;
/// Fewest rows that are worth the fixed cost of a range scan.
const MIN_SCAN_ROWS: usize = 32;

/// Read handle to a replica's rows.
///
/// Installing a checkpoint replaces the replica's store, but existing readers keep the old store.
/// Obtain a new reader for each unit of work.
#[derive(Clone)]
pub struct RowReader {
    store: Arc<StateStore>,
    fatal: FatalErrorSlot,
}

impl RowReader {
    pub(super) fn new(store: Arc<StateStore>, fatal: FatalErrorSlot) -> Self {
        Self { store, fatal }
    }

    pub(super) fn store(&self) -> &Arc<StateStore> {
        &self.store
    }

    /// Returns a view in which each read sees the latest rows.
    pub fn newest(&self) -> Rows<'_> {
        Rows {
            store: &self.store,
            fatal: &self.fatal,
            pinned: None,
        }
    }

    /// Returns a consistent snapshot of the current rows.
    pub fn pinned(&self) -> Rows<'_> {
        Rows {
            store: &self.store,
            fatal: &self.fatal,
            pinned: Some(self.store.pin()),
        }
    }
}

/// A view of the stored rows, either live or pinned to a snapshot.
pub struct Rows<'a> {
    store: &'a StateStore,
    fatal: &'a FatalErrorSlot,
    pinned: Option<RowSnapshot<'a>>,
}

impl Rows<'_> {
    /// Reads the row with the given key.
    ///
    /// # Errors
    ///
    /// Returns an error if the row cannot be read. As with all reads on this type, the error is
    /// also reported as fatal and stops the member.
    pub fn get(&self, row: &RowKey) -> io::Result<Option<RowValue>> {
        self.report_if_failed(self.get_unchecked(row))
    }

    fn get_unchecked(&self, row: &RowKey) -> io::Result<Option<RowValue>> {
        let bytes = self.bytes(key::family(row), &key::encode(row))?;
        decode_optional(row, bytes)
    }

    /// Reads a definition, including its body.
    pub fn definition(&self, digest: Digest) -> io::Result<Option<DefinitionRow>> {
        self.get_as(&RowKey::Definition(digest), |row| match row {
            RowValue::Definition(row) => Some(row),
            _ => None,
        })
    }

    /// Reads a blob by its digest. A stack's source is stored as blobs of three kinds: the template
    /// without its resources, the declaration of a single resource, and a set of parameters.
    pub fn blob(&self, digest: Digest) -> io::Result<Option<Bytes>> {
        self.get_as(&RowKey::Blob(digest), |row| match row {
            RowValue::Blob(bytes) => Some(bytes),
            _ => None,
        })
    }

    /// Reads an attribute of an instance, or the instance's reference ID if `name` is `None`.
    pub fn attribute(
        &self,
        instance: InstanceId,
        name: Option<&Text>,
    ) -> io::Result<Option<AttributeRow>> {
        self.get_as(
            &RowKey::Attribute(instance, name.cloned()),
            |row| match row {
                RowValue::Attribute(row) => Some(row),
                _ => None,
            },
        )
    }

    /// Reads an attribute or reference ID for each entry of `wanted`, as [`Self::attribute`] does.
    ///
    /// The members of a group have neighbouring instance ids, so their reference IDs are read by
    /// range scans, which cost a sixth of a point read per row.
    pub fn attribute_each(
        &self,
        wanted: &[(InstanceId, Option<&Text>)],
    ) -> io::Result<Vec<Option<AttributeRow>>> {
        let mut found = vec![None; wanted.len()];
        let mut ids = Vec::new();
        for (at, &(instance, name)) in wanted.iter().enumerate() {
            match name {
                Some(_) => found[at] = self.attribute(instance, name)?,
                None => ids.push((instance, at)),
            }
        }
        ids.sort_unstable();
        for run in ids.chunk_by(|(left, _), (right, _)| right.0 - left.0 <= MAX_SCAN_GAP) {
            if run.len() >= MIN_SCAN_ROWS {
                self.report_if_failed(self.scan_reference_ids(run, &mut found))?;
                continue;
            }
            for &(instance, at) in run {
                found[at] = self.attribute(instance, None)?;
            }
        }
        Ok(found)
    }

    /// Reads the reference ID of each instance in the sorted `run` into its position in `found`.
    fn scan_reference_ids(
        &self,
        run: &[(InstanceId, usize)],
        found: &mut [Option<AttributeRow>],
    ) -> io::Result<()> {
        let key_of =
            |(instance, _): (InstanceId, _)| key::encode(&RowKey::Attribute(instance, None));
        let (from, last) = (key_of(run[0]), key_of(run[run.len() - 1]));
        let mut rest = run.iter().peekable();
        self.visit_range(key::VALUES, &from, key::prefix_end(&last), |key, bytes| {
            let row = key::decode(key)?;
            let RowKey::Attribute(instance, None) = row else {
                return Ok(true);
            };
            while rest.next_if(|(next, _)| *next < instance).is_some() {}
            let bytes = Bytes::from(bytes);
            while let Some((_, at)) = rest.next_if(|(next, _)| *next == instance) {
                if let RowValue::Attribute(value) = codec::decode_row(&row, bytes.clone())? {
                    found[*at] = Some(value);
                }
            }
            Ok(true)
        })
    }

    /// Name of an internal attribute that stores where a resource instance's external object is
    /// located. Engines write this attribute, and `attributes` omits it.
    pub const LOCATION_ATTRIBUTE: &'static str = "$anneal.location";

    /// Name of an internal attribute that lists the secrets which occur in the public attributes of
    /// an instance. Engines write this attribute, and `attributes` omits it.
    pub const QUOTED_ATTRIBUTE: &'static str = "$anneal.quoted";

    /// Reads all named attributes of an instance except the internal ones, sorted by name.
    pub fn attributes(&self, instance: InstanceId) -> io::Result<Vec<(Text, AttributeRow)>> {
        let mut attributes = Vec::new();
        self.scan(
            key::VALUES,
            &key::attributes_prefix(instance),
            None,
            |row, value| {
                if let (RowKey::Attribute(_, Some(name)), RowValue::Attribute(value)) = (row, value)
                    && ![Self::LOCATION_ATTRIBUTE, Self::QUOTED_ATTRIBUTE].contains(&&*name)
                {
                    attributes.push((name, value));
                }
                true
            },
        )?;
        Ok(attributes)
    }

    /// Reads the signals sent to an instance, in log order.
    pub fn signals(&self, instance: InstanceId) -> io::Result<Vec<(Text, SignalRow)>> {
        let mut signals = Vec::new();
        self.scan(
            key::STATE,
            &key::signals_prefix(instance),
            None,
            |row, value| {
                if let (RowKey::Signal(_, id), RowValue::Signal(signal)) = (row, value) {
                    signals.push((id, signal));
                }
                true
            },
        )?;
        signals.sort_by_key(|(_, signal)| signal.index);
        Ok(signals)
    }

    /// Reads the provider's private data for an instance.
    pub fn private(&self, instance: InstanceId) -> io::Result<Option<Bytes>> {
        self.get_as(&RowKey::Private(instance), |row| match row {
            RowValue::Private(bytes) => Some(bytes),
            _ => None,
        })
    }

    /// Reads the properties that were last applied to an instance.
    pub fn properties(&self, instance: InstanceId) -> io::Result<Option<Bytes>> {
        self.get_as(&RowKey::Properties(instance), |row| match row {
            RowValue::Properties(bytes) => Some(bytes),
            _ => None,
        })
    }

    /// Reads the stored revision history of a stack. The row for a revision holds the old values
    /// that the revision overwrote, not the new values.
    pub fn revisions(&self, stack: StackId) -> io::Result<Vec<(Revision, RevisionRow)>> {
        let mut revisions = Vec::new();
        self.scan(
            key::HISTORY,
            &key::revisions_prefix(stack),
            None,
            |row, value| {
                if let (RowKey::Revision(_, revision), RowValue::Revision(value)) = (row, value) {
                    revisions.push((revision, *value));
                }
                true
            },
        )?;
        Ok(revisions)
    }

    /// Reads the previous declaration of each resource that `revision` changed, by resource name.
    /// The declaration is `None` for a resource that `revision` added.
    pub fn past(
        &self,
        stack: StackId,
        revision: Revision,
    ) -> io::Result<Vec<(Text, Option<DesiredRow>)>> {
        let mut past = Vec::new();
        self.scan(
            key::HISTORY,
            &key::past_prefix(stack, revision),
            None,
            |row, value| {
                if let (RowKey::Undo(_, _, name), RowValue::Undo(value)) = (row, value) {
                    past.push((name, value.map(|row| *row)));
                }
                true
            },
        )?;
        Ok(past)
    }

    /// Reads up to `limit` events after the position `(log index, ordinal)`, oldest first. If
    /// `stack` is `None`, reads cluster-wide events.
    pub fn events(
        &self,
        stack: Option<StackId>,
        after: (u64, u32),
        limit: usize,
    ) -> io::Result<Vec<Event>> {
        self.report_if_failed(self.events_unchecked(stack, after, limit))
    }

    fn events_unchecked(
        &self,
        stack: Option<StackId>,
        after: (u64, u32),
        limit: usize,
    ) -> io::Result<Vec<Event>> {
        // `after` is `(log index, position within that log entry)`. A row holds several events, so
        // the next event may be in a row that starts before `after`. Scan from the start of the log
        // entry, and filter out the earlier events below.
        let from = key::event(stack, after.0, 0);
        let end = key::event(stack, u64::MAX, u32::MAX);
        let mut events = Vec::new();
        self.visit_range(key::EVENTS, &from, end, |key, bytes| {
            let row = codec::decode_events(key, bytes.into())?;
            let new = |event: &Event| (event.index, event.ordinal) > after;
            events.extend(row.into_iter().filter(new));
            Ok(events.len() < limit)
        })?;
        events.truncate(limit);
        Ok(events)
    }

    /// Reads up to `limit` events of a stack before the position `(log index, ordinal)`, newest
    /// first.
    pub fn events_before(
        &self,
        stack: StackId,
        before: (u64, u32),
        limit: usize,
    ) -> io::Result<Vec<Event>> {
        self.report_if_failed(self.events_before_unchecked(stack, before, limit))
    }

    fn events_before_unchecked(
        &self,
        stack: StackId,
        before: (u64, u32),
        limit: usize,
    ) -> io::Result<Vec<Event>> {
        let from = key::event(Some(stack), 0, 0);
        let end = key::event(Some(stack), before.0, before.1);
        let mut events = Vec::new();
        self.visit_range_in(Direction::Reverse, key::EVENTS, &from, end, |key, bytes| {
            let row = codec::decode_events(key, bytes.into())?;
            let old = |event: &Event| (event.index, event.ordinal) < before;
            events.extend(row.into_iter().rev().filter(old));
            Ok(events.len() < limit)
        })?;
        events.truncate(limit);
        Ok(events)
    }

    /// Returns the log index and size in bytes of each event row of a stack, oldest first.
    pub fn event_sizes(&self, stack: StackId) -> io::Result<Vec<(u64, u64)>> {
        self.report_if_failed(self.event_sizes_unchecked(stack))
    }

    fn event_sizes_unchecked(&self, stack: StackId) -> io::Result<Vec<(u64, u64)>> {
        let from = key::event(Some(stack), 0, 0);
        let end = key::event(Some(stack), u64::MAX, u32::MAX);
        let mut sizes = Vec::new();
        self.visit_range(key::EVENTS, &from, end, |key, bytes| {
            let (_, index, _) = key::decode_event(key)?;
            sizes.push((index, (key.len() + bytes.len()) as u64));
            Ok(true)
        })?;
        Ok(sizes)
    }

    /// Returns the log index at which a stack and its events were last removed from `namespace`, or
    /// 0 if no removal is recorded.
    pub fn last_removal(&self, namespace: &str) -> io::Result<u64> {
        self.report_if_failed(self.last_removal_unchecked(namespace))
    }

    fn last_removal_unchecked(&self, namespace: &str) -> io::Result<u64> {
        let bytes = self.bytes(key::EVENTS, &key::last_removal(namespace))?;
        let Some(bytes) = bytes else { return Ok(0) };
        let index = bytes.try_into().map_err(|_| {
            let reason = format!(
                "corrupt database: cannot decode the record of the last stack deletion in \
                 namespace {namespace}"
            );
            io::Error::new(io::ErrorKind::InvalidData, reason)
        })?;
        Ok(u64::from_be_bytes(index))
    }

    fn bytes(&self, family: &str, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        match &self.pinned {
            Some(pinned) => pinned.get(family, key),
            None => self.store.get(family, key),
        }
    }

    /// Visits the rows whose keys start with `prefix`, beginning at `start` if given, until `take`
    /// returns `false`.
    fn scan(
        &self,
        family: &str,
        prefix: &[u8],
        start: Option<&RowKey>,
        take: impl FnMut(RowKey, RowValue) -> bool,
    ) -> io::Result<()> {
        self.report_if_failed(self.scan_unchecked(family, prefix, start, take))
    }

    fn scan_unchecked(
        &self,
        family: &str,
        prefix: &[u8],
        start: Option<&RowKey>,
        mut take: impl FnMut(RowKey, RowValue) -> bool,
    ) -> io::Result<()> {
        let end = key::prefix_end(prefix);
        let from = start.map_or_else(|| prefix.to_vec(), key::encode);
        self.visit_range(family, &from, end, |key, bytes| {
            let row = key::decode(key)?;
            let value = codec::decode_row(&row, bytes.into())?;
            Ok(take(row, value))
        })
    }

    /// Visits the rows in `from..end` of a consistent snapshot until `take` returns `false`.
    fn visit_range(
        &self,
        family: &str,
        from: &[u8],
        end: Vec<u8>,
        take: impl FnMut(&[u8], Vec<u8>) -> io::Result<bool>,
    ) -> io::Result<()> {
        self.visit_range_in(Direction::Forward, family, from, end, take)
    }

    /// Visits the rows in `from..end` in the given direction until `take` returns `false`.
    fn visit_range_in(
        &self,
        direction: Direction,
        family: &str,
        from: &[u8],
        end: Vec<u8>,
        mut take: impl FnMut(&[u8], Vec<u8>) -> io::Result<bool>,
    ) -> io::Result<()> {
        let now = match &self.pinned {
            Some(_) => None,
            None => Some(self.store.pin()),
        };
        let pinned = self.pinned.as_ref().or(now.as_ref());
        let pinned = pinned.expect("either snapshot is set");
        for row in pinned.rows(direction, family, from, end) {
            let (key, bytes) = row?;
            if !take(&key, bytes)? {
                break;
            }
        }
        Ok(())
    }

    fn report_if_failed<T>(&self, read: io::Result<T>) -> io::Result<T> {
        if let Err(error) = &read {
            let path = self.store.db().path().display();
            self.fatal
                .report(format_args!("the rows in {path} cannot be read: {error}"));
        }
        read
    }

    fn get_as<T>(
        &self,
        row: &RowKey,
        as_kind: impl FnOnce(RowValue) -> Option<T>,
    ) -> io::Result<Option<T>> {
        Ok(self.get(row)?.and_then(as_kind))
    }
}

/// Reads a row from the store. Changes in a batch that has not been submitted yet are not visible.
pub(super) fn read_stored(store: &StateStore, row: &RowKey) -> io::Result<Option<RowValue>> {
    let bytes = store.get(key::family(row), &key::encode(row))?;
    decode_optional(row, bytes)
}

fn decode_optional(row: &RowKey, bytes: Option<Vec<u8>>) -> io::Result<Option<RowValue>> {
    let decode = |bytes: Vec<u8>| codec::decode_row(row, bytes.into());
    Ok(bytes.map(decode).transpose()?)
}

/// Iterates over all on-disk rows that are needed to rebuild the in-memory state.
pub(super) fn startup_rows(
    store: &StateStore,
) -> impl Iterator<Item = io::Result<(RowKey, RowValue)>> + '_ {
    [key::STATE, key::CONTENT, key::HISTORY]
        .into_iter()
        .flat_map(move |family| {
            store.all_on_disk(family).map(|row| {
                let (key, bytes) = row?;
                let row = key::decode(&key)?;
                let value = codec::decode_row(&row, bytes.into())?;
                Ok((row, value))
            })
        })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn scanned_reference_ids_equal_point_reads() {
        let directory = tempfile::tempdir().unwrap();
        let store = StateStore::open(directory.path(), &key::FAMILIES).unwrap();
        let name = Text::from("ip");
        let both = |id| [None, Some(&name)].map(|name| (InstanceId(id), name));
        for (instance, name) in (0..300).filter(|id| id % 7 != 0).flat_map(both) {
            let row = RowKey::Attribute(instance, name.cloned());
            let value = RowValue::Attribute(AttributeRow {
                digest: Digest::default(),
                bytes: format!("{instance} {name:?}").into(),
                sensitive: instance.0 % 3 == 0,
            });
            let (family, bytes) = (store.family(key::VALUES), codec::encode_row(&value));
            store.db().put_cf(family, key::encode(&row), bytes).unwrap();
        }
        // Two runs, each in descending order, a repeated id, a lone id and an id after the last row.
        let ids = (1..130).rev().step_by(2).chain((200..256).rev());
        let wanted = Vec::from_iter(ids.chain([5, 150, 400]).flat_map(both));
        let reader = RowReader::new(store, FatalErrorSlot::new());
        let rows = reader.pinned();
        let point_read = |&(instance, name)| rows.attribute(instance, name).unwrap();
        let expected = Vec::from_iter(wanted.iter().map(point_read));
        assert!(expected.contains(&None) && expected.iter().flatten().count() > 200);
        assert_eq!(rows.attribute_each(&wanted).unwrap(), expected);
    }

    #[tokio::test]
    async fn unreadable_row_is_reported_as_fatal() {
        let directory = tempfile::tempdir().unwrap();
        let store = StateStore::open(directory.path(), &key::FAMILIES).unwrap();
        let fatal = FatalErrorSlot::new();
        let reader = RowReader::new(store.clone(), fatal.clone());
        let row = RowKey::Definition(Digest::default());
        assert_eq!(reader.newest().get(&row).unwrap(), None);
        let reported = tokio::time::timeout(Duration::ZERO, fatal.error()).await;
        assert!(reported.is_err(), "unexpected fatal error: {reported:?}");

        let garbage = b"\xff\xff\xff";
        let family = store.family(key::family(&row));
        store
            .db()
            .put_cf(family, key::encode(&row), garbage)
            .unwrap();
        assert!(reader.pinned().definition(Digest::default()).is_err());
        let reason = fatal.error().await;
        assert!(reason.starts_with("the rows in "), "{reason}");
        assert!(
            reason.contains(directory.path().to_str().unwrap()),
            "{reason}"
        );
    }
}
