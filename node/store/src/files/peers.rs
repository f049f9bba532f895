//! Client side of the `Files` service, and the bridge from blocking callers to the async calls.

use std::{collections::BTreeSet, io, sync::mpsc, time::Duration};

use anneal_proto::peer::v1::{
    FileChunk, LocateRequest, ReadFilesRequest, ReplicateRequest, files_client::FilesClient,
};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use tokio::{runtime::Handle, time::timeout};
use tonic::{Code, Request, Response, Status, transport::Channel};

use super::{FileId, Peer};
use crate::network::{Addressee, Channels, MAX_MESSAGE_BYTES, Purpose};

/// Timeout of a query that a member answers from memory.
const LOCATE_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of one read, for which the peer may verify a whole file. The connection's keep-alive
/// detects a dead or frozen peer much sooner.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub(super) struct Peers {
    own: Addressee,
    channels: Channels,
    runtime: Handle,
}

/// The result of a task that [`Peers::start`] has started.
pub(super) struct Pending<T>(mpsc::Receiver<T>);

impl<T> Pending<T> {
    pub(super) fn wait(self) -> io::Result<T> {
        let stopped = |_| io::Error::new(io::ErrorKind::HostUnreachable, "this member has stopped");
        self.0.recv().map_err(stopped)
    }
}

impl Peers {
    pub(super) fn new(own: Addressee, channels: Channels, runtime: Handle) -> Self {
        Self {
            own,
            channels,
            runtime,
        }
    }

    pub(super) fn own(&self) -> &Addressee {
        &self.own
    }

    /// Runs `future` on the runtime. Unlike `block_on`, this survives the runtime's shutdown.
    pub(super) fn start<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> Pending<T> {
        let (sender, result) = mpsc::channel();
        self.runtime.spawn(async move {
            // The caller may have given up.
            let _ = sender.send(future.await);
        });
        Pending(result)
    }

    /// Asks all `candidates` at once, and returns the first that has any of the files. Also returns
    /// the members that have responded until then.
    pub(super) fn locate(
        &self,
        candidates: Vec<Peer>,
        ids: &[FileId],
    ) -> io::Result<(Option<Peer>, BTreeSet<u64>)> {
        let request = LocateRequest { files: encode(ids) };
        let ask = |peer: Peer| {
            let (peers, request) = (self.clone(), request.clone());
            async move {
                let has_any = peers.has_any(&peer, request).await;
                (peer, has_any)
            }
        };
        let mut calls: FuturesUnordered<_> = candidates.into_iter().map(ask).collect();
        let first = self.start(async move {
            let mut responders = BTreeSet::new();
            while let Some((peer, response)) = calls.next().await {
                let Ok(has_any) = response else { continue };
                responders.insert(peer.id);
                if has_any {
                    return (Some(peer), responders);
                }
            }
            (None, responders)
        });
        first.wait()
    }

    async fn has_any(&self, peer: &Peer, request: LocateRequest) -> io::Result<bool> {
        let mut client = self.client(peer, Purpose::Calls)?;
        let call = client.locate(self.address(peer, request));
        Ok(finish(peer, LOCATE_TIMEOUT, call).await?.has_any)
    }

    /// Returns the next chunks of the files, after `skipped_chunks` of the first file.
    pub(super) fn read(
        &self,
        peer: &Peer,
        ids: &[FileId],
        skipped_chunks: u64,
    ) -> io::Result<Vec<FileChunk>> {
        let request = ReadFilesRequest {
            files: encode(ids),
            skipped_chunks,
        };
        let request = self.address(peer, request);
        let (mut client, peer) = (self.client(peer, Purpose::Checkpoint)?, peer.clone());
        let call = async move { finish(&peer, READ_TIMEOUT, client.read(request)).await };
        Ok(self.start(call).wait()??.chunks)
    }

    /// Asks `peer` to store bundles, and returns how many of them remain incomplete.
    pub(super) async fn replicate(
        &self,
        peer: &Peer,
        request: ReplicateRequest,
        limit: Duration,
    ) -> io::Result<u64> {
        let mut client = self.client(peer, Purpose::Calls)?;
        let call = client.replicate(self.address(peer, request));
        Ok(finish(peer, limit, call).await?.incomplete)
    }

    fn client(&self, peer: &Peer, purpose: Purpose) -> io::Result<FilesClient<Channel>> {
        let _runtime = self.runtime.enter();
        let channel = self.channels.get(&peer.address, purpose);
        let channel = channel.map_err(|error| unreachable(peer, error))?;
        Ok(FilesClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES))
    }

    fn address<T>(&self, peer: &Peer, message: T) -> Request<T> {
        let addressee = Addressee {
            cluster_id: self.own.cluster_id.clone(),
            member_id: peer.id,
        };
        addressee.address(message)
    }
}

pub(super) fn encode(ids: &[FileId]) -> Vec<Bytes> {
    ids.iter().map(|id| id.to_bytes()).collect()
}

async fn finish<T>(
    peer: &Peer,
    limit: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> io::Result<T> {
    match timeout(limit, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) if status.code() == Code::ResourceExhausted => {
            let text = describe(peer, status.message());
            Err(io::Error::new(io::ErrorKind::StorageFull, text))
        }
        Ok(Err(status)) => Err(unreachable(peer, status.message())),
        Err(_) => Err(unreachable(peer, "the transfer did not finish in time")),
    }
}

pub(super) fn unreachable(peer: &Peer, cause: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::HostUnreachable, describe(peer, cause))
}

fn describe(peer: &Peer, cause: impl std::fmt::Display) -> String {
    format!("member {} at {}: {cause}", peer.id, peer.address)
}
