//! Streams a checkpoint as a header followed by each file in checksummed chunks.

use std::{
    fs::File,
    io::{self, Read},
    sync::Arc,
};

use anneal_proto::peer::v1::{
    DataKey, SnapshotData, SnapshotFile, SnapshotHead, SnapshotPart, snapshot_part::Part,
};
use bytes::Bytes;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::{codec, storage::checkpoint::Checkpoint, types::Vote};

/// Chunk size. Large enough to amortize per-message overhead, and small enough to share the
/// connection with other traffic.
const CHUNK_BYTES: usize = 256 << 10;
/// Number of chunks read ahead of the network.
const READ_AHEAD_CHUNKS: usize = 8;

/// Returns a stream that reads the checkpoint's files as the parts are consumed.
///
/// If a file cannot be read, the error is logged and the stream ends early, which the receiver
/// detects.
pub(super) fn parts(vote: &Vote, checkpoint: Arc<Checkpoint>) -> ReceiverStream<SnapshotPart> {
    let (sender, parts) = mpsc::channel(READ_AHEAD_CHUNKS);
    let vote = codec::raft::vote(vote);
    tokio::task::spawn_blocking(move || {
        if let Err(error) = send(vote, &checkpoint, &sender) {
            anneal_telemetry::warn!(path = %checkpoint.path().display(), %error, "failed to send a checkpoint");
        }
    });
    ReceiverStream::new(parts)
}

fn send(
    vote: anneal_proto::log::v1::Vote,
    checkpoint: &Checkpoint,
    parts: &mpsc::Sender<SnapshotPart>,
) -> io::Result<()> {
    let put = |part| {
        let closed = || io::Error::new(io::ErrorKind::BrokenPipe, "the receiver closed the stream");
        parts
            .blocking_send(SnapshotPart { part: Some(part) })
            .map_err(|_| closed())
    };
    let mut files = Vec::new();
    for entry in std::fs::read_dir(checkpoint.path())? {
        let entry = entry?;
        files.push((
            entry.file_name().to_string_lossy().into_owned(),
            entry.path(),
        ));
    }
    files.sort();
    let position = checkpoint.position();
    let keys = checkpoint.keys().into_iter();
    put(Part::Head(SnapshotHead {
        vote: Some(vote),
        last: position.last.as_ref().map(codec::raft::log_id),
        membership: Some(codec::raft::stored_membership(&position.membership)),
        files: u32::try_from(files.len()).unwrap_or(u32::MAX),
        keys: keys
            .map(|(id, key)| DataKey {
                id,
                key: key.into(),
            })
            .collect(),
    }))?;
    for (name, path) in files {
        let mut file = File::open(path)?;
        put(Part::File(SnapshotFile {
            name,
            bytes: file.metadata()?.len(),
        }))?;
        let mut chunk = vec![0; CHUNK_BYTES];
        loop {
            let length = file.read(&mut chunk)?;
            if length == 0 {
                break;
            }
            let data = Bytes::copy_from_slice(&chunk[..length]);
            let crc = crc32c::crc32c(&data);
            put(Part::Data(SnapshotData { data, crc }))?;
        }
    }
    Ok(())
}
