//! Finds the bundles that the replicated state refers to: those of stacks and of open reviews.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, Weak},
};

use anneal_proto::peer::v1::BundledFile;
use anneal_statemachine::{StateMachine, record::RecordKind};
use bytes::Bytes;
use prost::Message as _;

use super::{FileId, lock};

/// The end of the name of a plan record whose value is a [`BundleReference`].
pub const BUNDLE_RECORD_SUFFIX: &str = "/bundle";

/// The value of a plan record that keeps a bundle in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BundleReference {
    pub id: FileId,
    /// The total size of the bundle's files.
    pub bytes: u64,
}

impl BundleReference {
    pub fn encode(&self) -> Bytes {
        let stored = BundledFile {
            id: self.id.to_bytes(),
            bytes: self.bytes,
        };
        stored.encode_to_vec().into()
    }

    pub fn decode(value: &[u8]) -> Option<Self> {
        let stored = BundledFile::decode(value).ok()?;
        Some(Self {
            id: FileId::try_from(&*stored.id).ok()?,
            bytes: stored.bytes,
        })
    }
}

/// Returns the bundles of one or all namespaces. Visits every stack.
pub(crate) fn bundles(state: &StateMachine, namespace: Option<&str>) -> Vec<FileId> {
    let stacks = state.stored_bundles();
    let stacks = stacks.filter(|(owner, _)| namespace.is_none_or(|wanted| wanted == &***owner));
    let reviews = review_bundles(state, namespace);
    stacks.map(|(_, id)| id.into()).chain(reviews).collect()
}

/// Returns the bundles of unfinished applies and of open reviews.
pub(crate) fn running_bundles(state: &StateMachine) -> BTreeSet<FileId> {
    let uploads = state.running_uploads().map(FileId::from);
    uploads.chain(review_bundles(state, None)).collect()
}

fn review_bundles(state: &StateMachine, namespace: Option<&str>) -> Vec<FileId> {
    let reviews = state.records(RecordKind::Plan, namespace);
    reviews
        .filter(|(key, _)| key.name.ends_with(BUNDLE_RECORD_SUFFIX))
        .filter_map(|(_, record)| Some(BundleReference::decode(&record.value)?.id))
        .collect()
}

/// The bundles that any state has referred to since the recording started.
///
/// A backup copies the rows while entries are applied, so the copy can match any of those states.
pub(crate) type Recording = Arc<Mutex<BTreeSet<FileId>>>;

/// The recordings in progress. A recording ends when it is dropped.
#[derive(Default)]
pub(crate) struct Recorder(Mutex<Vec<Weak<Mutex<BTreeSet<FileId>>>>>);

impl Recorder {
    /// Starts a recording at `state`, which must be the current state and must be locked.
    pub(crate) fn start(&self, state: &StateMachine) -> Recording {
        let recording = Arc::new(Mutex::new(BTreeSet::from_iter(bundles(state, None))));
        lock(&self.0).push(Arc::downgrade(&recording));
        recording
    }

    /// Adds the bundles of a new state to every recording.
    pub(crate) fn record(&self, state: &StateMachine) {
        lock(&self.0).retain(|recording| {
            let Some(recording) = recording.upgrade() else {
                return false;
            };
            lock(&recording).extend(bundles(state, None));
            true
        });
    }

    /// Ends a recording, and returns its bundles.
    pub(crate) fn finish(recording: Recording) -> BTreeSet<FileId> {
        std::mem::take(&mut *lock(&recording))
    }
}
