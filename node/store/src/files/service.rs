//! Server side of the `Files` service. The member's listener admits only other members.

use std::{collections::BTreeSet, io, sync::Arc};

use anneal_proto::peer::v1::{
    FileChunk, LocateRequest, LocateResponse, ReadFilesRequest, ReadFilesResponse,
    ReplicateRequest, ReplicateResponse,
    files_server::{Files, FilesServer},
};
use bytes::Bytes;
use tokio::{sync::Semaphore, task::spawn_blocking};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::{
    FileId, FileStore, LocalFiles, Peer,
    encoding::{ChunkReader, is_last},
    fetch::{BATCH_FILES, Source},
};
use crate::network::MAX_MESSAGE_BYTES;

/// Size of the content after which a response ends.
const RESPONSE_BYTES: usize = 2 << 20;
/// Maximum number of concurrent `Replicate` calls. Each occupies a thread, which a stalled disk
/// would never release.
const MAX_REPLICATIONS: usize = 32;

/// gRPC service through which the members exchange files.
pub struct FilesService {
    store: FileStore,
    replications: Arc<Semaphore>,
}

impl FilesService {
    /// Creates the gRPC server to register with the member's listener.
    pub fn server(store: FileStore) -> FilesServer<Self> {
        let replications = Arc::new(Semaphore::new(MAX_REPLICATIONS));
        let service = Self {
            store,
            replications,
        };
        FilesServer::new(service).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    fn validate<T>(&self, request: Request<T>) -> Result<T, Status> {
        self.store.inner.peers.own().check(request.metadata())?;
        Ok(request.into_inner())
    }
}

#[tonic::async_trait]
impl Files for FilesService {
    async fn replicate(
        &self,
        request: Request<ReplicateRequest>,
    ) -> Result<Response<ReplicateResponse>, Status> {
        let request = self.validate(request)?;
        let bundles = BTreeSet::from_iter(decode(&request.bundles)?);
        let source = Source {
            peer: Some(Peer {
                id: request.source_id,
                address: request.source_address,
            }),
            cancel: CancellationToken::new(),
        };
        let _cancel_on_drop = source.cancel.clone().drop_guard();
        let permit = Arc::clone(&self.replications).acquire_owned().await;
        let store = self.store.clone();
        let incomplete = run_blocking(move || {
            let _permit = permit;
            store.receive(&bundles, &source)
        });
        let incomplete = incomplete.await? as u64;
        Ok(Response::new(ReplicateResponse { incomplete }))
    }

    async fn locate(
        &self,
        request: Request<LocateRequest>,
    ) -> Result<Response<LocateResponse>, Status> {
        let (ids, store) = (decode(&self.validate(request)?.files)?, self.store.clone());
        let has_any = run_blocking(move || Ok(ids.iter().any(|id| store.contains(*id)))).await?;
        Ok(Response::new(LocateResponse { has_any }))
    }

    async fn read(
        &self,
        request: Request<ReadFilesRequest>,
    ) -> Result<Response<ReadFilesResponse>, Status> {
        let request = self.validate(request)?;
        let (ids, store) = (decode(&request.files)?, self.store.clone());
        let skipped = request.skipped_chunks;
        let chunks = run_blocking(move || read_chunks(store.local(), &ids, skipped)).await?;
        Ok(Response::new(ReadFilesResponse { chunks }))
    }
}

/// Reads the chunks of one response, after `skipped` chunks of the first file.
fn read_chunks(local: &LocalFiles, ids: &[FileId], mut skipped: u64) -> io::Result<Vec<FileChunk>> {
    let (mut chunks, mut bytes) = (Vec::new(), 0);
    for id in ids.iter().take(BATCH_FILES) {
        let Some((mut data, mut reader)) = open_at(local, *id, std::mem::take(&mut skipped))?
        else {
            chunks.push(FileChunk {
                data: Bytes::new(),
                is_missing: true,
            });
            continue;
        };
        loop {
            let ends_file = is_last(&data);
            bytes += data.len();
            chunks.push(FileChunk {
                data,
                is_missing: false,
            });
            if bytes >= RESPONSE_BYTES {
                return Ok(chunks);
            }
            if ends_file {
                break;
            }
            data = reader.next_chunk()?;
        }
    }
    Ok(chunks)
}

/// Returns a file's chunk at `index`, with a reader for the rest. The file is verified when its
/// transfer starts, so that this member learns of the damage that the receiver would detect.
fn open_at(local: &LocalFiles, id: FileId, index: u64) -> io::Result<Option<(Bytes, ChunkReader)>> {
    if index == 0 {
        return local.open_verified(id);
    }
    let Some(mut reader) = local.open_unverified(id)? else {
        return Ok(None);
    };
    reader.seek(index)?;
    Ok(Some((reader.next_chunk()?, reader)))
}

fn decode(ids: &[Bytes]) -> Result<Vec<FileId>, Status> {
    let ids: Result<_, _> = ids.iter().map(|id| FileId::try_from(&**id)).collect();
    ids.map_err(|error| Status::invalid_argument(error.to_string()))
}

async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Status> {
    let result = spawn_blocking(work).await.map_err(io::Error::other);
    result.flatten().map_err(|error| match error.kind() {
        io::ErrorKind::StorageFull => Status::resource_exhausted(error.to_string()),
        _ => Status::unavailable(error.to_string()),
    })
}
