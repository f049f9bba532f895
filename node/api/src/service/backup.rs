//! A backup as it is sent: written while it is taken.

use std::io::{self, Write};

use anneal_proto::v1;
use anneal_store::backup;
use bytes::Bytes;
use tokio::{sync::mpsc, task::spawn_blocking};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::Api;
use crate::status::storage;

/// Chunks that wait to be taken.
const AHEAD: usize = 8;

/// The file of a backup of what this member knows now.
pub(super) fn chunks(api: &Api) -> ReceiverStream<Result<v1::BackupChunk, Status>> {
    let (sender, chunks) = mpsc::channel(AHEAD);
    let (replica, data_dir) = (api.replica.clone(), api.data_dir.clone());
    spawn_blocking(move || {
        let mut out = Sending(sender);
        if let Err(error) = backup::write(&replica, &data_dir, &mut out) {
            anneal_telemetry::warn!(%error, "a backup ended early");
            // Whoever asked may be gone.
            let _ = out.0.blocking_send(Err(storage(error.to_string())));
        }
    });
    ReceiverStream::new(chunks)
}

struct Sending(mpsc::Sender<Result<v1::BackupChunk, Status>>);

impl Write for Sending {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let chunk = v1::BackupChunk {
            data: Bytes::copy_from_slice(data),
        };
        let gone = |_| io::Error::new(io::ErrorKind::BrokenPipe, "nobody takes it any more");
        self.0.blocking_send(Ok(chunk)).map_err(gone)?;
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
