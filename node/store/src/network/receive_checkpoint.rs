//! Reassembles a checkpoint from a gRPC stream. The checkpoint is either stored completely and
//! durably, or discarded.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Component, Path},
};

use anneal_failpoint::{self as failpoint, Failpoint};
use anneal_proto::peer::v1::{SnapshotHead, SnapshotPart, snapshot_part::Part};
use futures_util::{Stream, StreamExt};
use tokio::sync::mpsc;
use tonic::Status;

use crate::{
    codec,
    storage::{
        checkpoint::{Checkpoints, Staging},
        state::{AppliedPosition, verify_rows},
    },
};

/// Maximum number of received parts queued for the blocking writer.
const MAX_QUEUED_PARTS: usize = 4;

/// A checkpoint that has been fully received and synced to disk.
pub(crate) struct ReceivedCheckpoint {
    /// Metadata supplied by the sender.
    pub(crate) head: SnapshotHead,
    /// Temporary directory that holds the checkpoint's files. If encryption is enabled, the files
    /// have been re-encrypted with this member's keys.
    pub(crate) staging: Staging,
    /// The last applied log position, as stored in the checkpoint's files. Its log ID matches the
    /// ID that the sender announced in `head`.
    pub(crate) position: AppliedPosition,
}

/// Receives a checkpoint stream. Disk I/O runs on a blocking thread so that it cannot delay
/// heartbeats.
pub(crate) async fn receive(
    checkpoints: Checkpoints,
    mut parts: impl Stream<Item = Result<SnapshotPart, Status>> + Unpin,
) -> Result<ReceivedCheckpoint, Status> {
    let (sender, receiver) = mpsc::channel(MAX_QUEUED_PARTS);
    let written = tokio::task::spawn_blocking(move || write(&checkpoints, receiver));
    while let Some(part) = parts.next().await {
        // The writer has stopped. Its error is returned below.
        if sender.send(part).await.is_err() {
            break;
        }
    }
    drop(sender);
    let written = written.await;
    written.unwrap_or_else(|panic| {
        Err(Status::internal(format!(
            "the checkpoint writer task failed: {panic}"
        )))
    })
}

fn write(
    checkpoints: &Checkpoints,
    mut parts: mpsc::Receiver<Result<SnapshotPart, Status>>,
) -> Result<ReceivedCheckpoint, Status> {
    let mut next = || parts.blocking_recv().transpose();
    let Some(Part::Head(mut head)) = next()?.and_then(|part| part.part) else {
        return Err(invalid_checkpoint("the header is missing"));
    };
    let staging = checkpoints.stage().map_err(|error| storage_error(&error))?;
    fs::create_dir(staging.path()).map_err(|error| storage_error(&error))?;
    let mut files = FileWriter {
        staging,
        open: None,
        finished: 0,
    };
    while let Some(part) = next()? {
        match part.part {
            Some(Part::File(file)) => {
                if files.finish()? {
                    failpoint::pass(Failpoint::CheckpointHalfReceived);
                }
                files.open(&file.name, file.bytes)?;
            }
            Some(Part::Data(data)) => {
                if crc32c::crc32c(&data.data) != data.crc {
                    return Err(invalid_checkpoint("checksum mismatch"));
                }
                files.write(&data.data)?;
            }
            Some(Part::Head(_)) | None => {
                return Err(invalid_checkpoint(
                    "expected checkpoint file data, but received a second header or an empty \
                     message",
                ));
            }
        }
    }
    files.finish()?;
    if files.finished != head.files {
        return Err(invalid_checkpoint("the stream ended early"));
    }
    let staging = files.staging;
    File::open(staging.path())
        .and_then(|directory| directory.sync_all())
        .map_err(|error| storage_error(&error))?;
    let position = checkpoints
        .inspect(&staging)
        .map_err(|error| invalid_checkpoint(&format!("failed to open the database: {error}")))?;
    if position.last != head.last.map(codec::raft::read_log_id) {
        return Err(invalid_checkpoint("received files do not match the header"));
    }
    // The checksums of the stream cover only the transfer, and not damage on the sender's disk.
    verify_rows(staging.path()).map_err(unusable_or_storage_error)?;
    let keys = std::mem::take(&mut head.keys).into_iter();
    let keys: Vec<_> = keys.map(|given| (given.id, given.key.into())).collect();
    let staging = checkpoints
        .reencrypt_received(staging, &keys)
        .map_err(unusable_or_storage_error)?;
    failpoint::pass(Failpoint::CheckpointReceived);
    Ok(ReceivedCheckpoint {
        head,
        staging,
        position,
    })
}

struct FileWriter {
    staging: Staging,
    open: Option<(File, u64)>,
    finished: u32,
}

impl FileWriter {
    fn open(&mut self, name: &str, bytes: u64) -> Result<(), Status> {
        let mut parts = Path::new(name).components();
        let plain = matches!(
            (parts.next(), parts.next()),
            (Some(Component::Normal(_)), None)
        );
        if !plain {
            return Err(invalid_checkpoint("invalid file name"));
        }
        let file = File::create_new(self.staging.path().join(name))
            .map_err(|error| storage_error(&error))?;
        self.open = Some((file, bytes));
        Ok(())
    }

    fn write(&mut self, data: &[u8]) -> Result<(), Status> {
        let Some((file, missing)) = &mut self.open else {
            return Err(invalid_checkpoint("received data before a file header"));
        };
        *missing = missing
            .checked_sub(data.len() as u64)
            .ok_or_else(|| invalid_checkpoint("a file is longer than its declared size"))?;
        file.write_all(data).map_err(|error| storage_error(&error))
    }

    /// Syncs and closes the current file. Returns `false` if no file is open.
    fn finish(&mut self) -> Result<bool, Status> {
        match self.open.take() {
            None => return Ok(false),
            Some((file, 0)) => file.sync_all().map_err(|error| storage_error(&error))?,
            Some(_) => {
                return Err(invalid_checkpoint(
                    "a file is shorter than its declared size",
                ));
            }
        }
        self.finished += 1;
        Ok(true)
    }
}

fn unusable_or_storage_error(error: io::Error) -> Status {
    match error.kind() {
        io::ErrorKind::InvalidData => invalid_checkpoint(&error.to_string()),
        _ => storage_error(&error),
    }
}

fn invalid_checkpoint(reason: &str) -> Status {
    Status::invalid_argument(format!("the checkpoint is not usable: {reason}"))
}

fn storage_error(error: &io::Error) -> Status {
    Status::internal(format!("failed to store the checkpoint: {error}"))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::*;
    use crate::{
        codec::key,
        network::send_checkpoint,
        storage::state::StateStore,
        types::{LeadershipId, LogId, Vote},
    };

    /// Creates a checkpoint of a single entry under `directory` and returns its stream parts.
    async fn checkpoint_parts(directory: &Path) -> Vec<SnapshotPart> {
        let store = StateStore::open(&directory.join("state"), &key::FAMILIES).unwrap();
        let leader = LeadershipId {
            term: 3,
            node_id: 1,
        };
        let position = AppliedPosition {
            last: Some(LogId::new(leader, 9)),
            ..AppliedPosition::default()
        };
        store.batch().write(&position).unwrap();
        let source = Checkpoints::open(&directory.join("made")).unwrap();
        let checkpoint: Arc<_> = source.create(&store).unwrap();
        let vote = Vote::new_committed(3, 1);
        send_checkpoint::parts(&vote, checkpoint).collect().await
    }

    fn directory_entries(directory: &Path) -> usize {
        fs::read_dir(directory).unwrap().count()
    }

    #[tokio::test]
    async fn checkpoint_is_received_completely_or_discarded() {
        let directory = tempfile::tempdir().unwrap();
        let parts = checkpoint_parts(directory.path()).await;
        let root = directory.path().join("received");
        let checkpoints = Checkpoints::open(&root).unwrap();
        let stream = |parts: &[SnapshotPart]| {
            let parts: Vec<_> = parts.iter().cloned().map(Ok).collect();
            futures_util::stream::iter(parts)
        };
        let received = receive(checkpoints.clone(), stream(&parts)).await.unwrap();
        assert_eq!(received.position.last.map(|last| last.index), Some(9));
        assert_eq!(directory_entries(&root), 1);
        checkpoints.finish(received.staging).unwrap();

        let early = receive(checkpoints.clone(), stream(&parts[..parts.len() - 1])).await;
        assert_eq!(early.err().unwrap().code(), tonic::Code::InvalidArgument);
        let mut cut: Vec<_> = parts[..2].iter().cloned().map(Ok).collect();
        cut.push(Err(Status::unavailable("the line was cut")));
        let cut = receive(checkpoints.clone(), futures_util::stream::iter(cut)).await;
        assert_eq!(cut.err().unwrap().message(), "the line was cut");
        let mut other = parts.clone();
        if let Some(Part::Head(head)) = &mut other[0].part {
            head.last = None;
        }
        let other = receive(checkpoints, stream(&other)).await.err().unwrap();
        assert!(
            other.message().contains("do not match the header"),
            "{other}"
        );
        assert_eq!(
            directory_entries(&root),
            1,
            "only the finished checkpoint remains"
        );
    }

    #[tokio::test]
    async fn checkpoint_with_a_damaged_table_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let state = directory.path().join("state");
        let store = crate::storage::tests::damaged_state(&state);
        let source = Checkpoints::open(&directory.path().join("made")).unwrap();
        let parts = send_checkpoint::parts(&Vote::new(1, 1), source.create(&store).unwrap());
        let root = directory.path().join("received");
        let received = receive(Checkpoints::open(&root).unwrap(), parts.map(Ok)).await;
        let rejection = received.err().unwrap();
        assert_eq!(rejection.code(), tonic::Code::InvalidArgument);
        assert!(rejection.message().contains("Corruption"), "{rejection}");
        assert_eq!(directory_entries(&root), 0);
    }

    /// A way to corrupt a checkpoint stream. Checksums are recomputed afterwards, so that the test
    /// reaches the validation that follows the checksum check.
    #[derive(Clone, Debug)]
    enum Mutation {
        Drop(usize),
        Double(usize),
        Swap(usize, usize),
        Change(usize, usize, u8),
        Shorten(usize, usize),
        Rename(usize, String),
        Resize(usize, u64),
        FileWriter(u32),
        Head(usize),
    }

    impl Mutation {
        fn apply(&self, mut parts: Vec<SnapshotPart>) -> Vec<SnapshotPart> {
            let count = parts.len().max(1);
            let place = |at: &usize| at % count;
            let data = |parts: &mut Vec<SnapshotPart>, at: usize, change: &dyn Fn(&mut Vec<u8>)| {
                if let Some(Part::Data(data)) =
                    parts.get_mut(at).and_then(|part| part.part.as_mut())
                {
                    let mut bytes = data.data.to_vec();
                    change(&mut bytes);
                    data.crc = crc32c::crc32c(&bytes);
                    data.data = bytes.into();
                }
            };
            match self {
                Self::Drop(at) if !parts.is_empty() => drop(parts.remove(place(at))),
                Self::Double(at) if !parts.is_empty() => {
                    parts.insert(place(at), parts[place(at)].clone());
                }
                Self::Swap(one, other) if !parts.is_empty() => {
                    parts.swap(place(one), place(other));
                }
                Self::Change(at, byte, bit) => data(&mut parts, place(at), &|bytes| {
                    let length = bytes.len();
                    if let Some(byte) = bytes.get_mut(byte % length.max(1)) {
                        *byte ^= 1 << (bit % 8);
                    }
                }),
                Self::Shorten(at, length) => data(&mut parts, place(at), &|bytes| {
                    bytes.truncate(length % (bytes.len() + 1));
                }),
                Self::Rename(at, name) => {
                    if let Some(Part::File(file)) =
                        parts.get_mut(place(at)).and_then(|part| part.part.as_mut())
                    {
                        file.name.clone_from(name);
                    }
                }
                Self::Resize(at, bytes) => {
                    if let Some(Part::File(file)) =
                        parts.get_mut(place(at)).and_then(|part| part.part.as_mut())
                    {
                        file.bytes = *bytes;
                    }
                }
                Self::FileWriter(files) => {
                    if let Some(Part::Head(head)) =
                        parts.first_mut().and_then(|part| part.part.as_mut())
                    {
                        head.files = *files;
                    }
                }
                Self::Head(at) if !parts.is_empty() => {
                    let head = parts[0].clone();
                    parts.insert(place(at), head);
                }
                _ => {}
            }
            parts
        }
    }

    fn mutation() -> impl Strategy<Value = Mutation> {
        let name = prop_oneof![
            Just(String::new()),
            Just("..".to_owned()),
            Just("../outside".to_owned()),
            Just("/outside".to_owned()),
            Just("a\0b".to_owned()),
            Just("n".repeat(300)),
            Just("CURRENT".to_owned()),
        ];
        let at = || any::<usize>();
        prop_oneof![
            at().prop_map(Mutation::Drop),
            at().prop_map(Mutation::Double),
            (at(), at()).prop_map(|(one, other)| Mutation::Swap(one, other)),
            (at(), at(), any::<u8>()).prop_map(|(at, byte, bit)| Mutation::Change(at, byte, bit)),
            (at(), at()).prop_map(|(at, length)| Mutation::Shorten(at, length)),
            (at(), name).prop_map(|(at, name)| Mutation::Rename(at, name)),
            (at(), any::<u64>()).prop_map(|(at, bytes)| Mutation::Resize(at, bytes)),
            any::<u32>().prop_map(Mutation::FileWriter),
            at().prop_map(Mutation::Head),
        ]
    }

    proptest! {
        // Run few cases, because each may open a database.
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn corrupted_stream_is_rejected_or_matches_header(harms in prop::collection::vec(mutation(), 1..4)) {
            let runtime = tokio::runtime::Runtime::new().unwrap();
            runtime.block_on(async {
                let directory = tempfile::tempdir().unwrap();
                let parts = checkpoint_parts(directory.path()).await;
                let corrupted = harms.iter().fold(parts, |parts, harm| harm.apply(parts));
                let root = directory.path().join("received");
                let checkpoints = Checkpoints::open(&root).unwrap();
                let stream = futures_util::stream::iter(corrupted.into_iter().map(Ok));
                match receive(checkpoints, stream).await {
                    Ok(received) => {
                        let announced = received.head.last.map(codec::raft::read_log_id);
                        prop_assert_eq!(received.position.last, announced);
                    }
                    Err(reason) => {
                        // Corrupt input must produce one of these two errors. Any other error means
                        // that the thread that writes the checkpoint panicked.
                        let expected = ["is not usable", "failed to store"];
                        prop_assert!(expected.iter().any(|expected| reason.message().contains(expected)), "{}", reason);
                    }
                }
                prop_assert_eq!(directory_entries(&root), 0, "no staging directory is left behind");
                prop_assert!(!directory.path().join("outside").exists());
                Ok(())
            })?;
        }
    }
}
