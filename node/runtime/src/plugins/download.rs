//! Downloads missing provider plugins from other members.

use std::collections::BTreeSet;
use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anneal_proto::peer::v1::{OfferedRequest, SendProgramRequest, programs_client::ProgramsClient};
use anneal_provider_core::{DownloadOutcome, PluginDownload, PluginPeers};
use anneal_statemachine::digest::Digest;
use anneal_store::{
    network::{Addressee, Purpose},
    replica::Replica,
};
use async_trait::async_trait;
use bytes::Bytes;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use tonic::transport::Channel;
use tonic::{Code, Status};

/// Timeout for a peer's first response. The peer may first have to hash several hundred MB.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for each chunk of a download.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

/// Buffer size for hashing a file, in bytes.
const BLOCK_BYTES: usize = 256 << 10;

/// Downloads plugins from the other members, over the existing cluster connections.
pub(super) struct PluginDownloader {
    replica: Replica,
    /// The members whose last call failed. A package takes a call for each file, and each call to a
    /// lost host takes seconds to fail, so downloads try these members last.
    failing: Mutex<BTreeSet<u64>>,
}

/// Identity and address of another member.
struct Peer {
    addressee: Addressee,
    address: String,
}

impl PluginDownloader {
    pub(super) fn new(replica: Replica) -> Self {
        Self {
            replica,
            failing: Mutex::default(),
        }
    }

    fn failing(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.failing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn peers(&self) -> Vec<Peer> {
        let membership = self.replica.membership();
        let me = self.replica.member_id();
        let peers = membership.nodes().filter(|(id, _)| **id != me);
        let peers = peers.map(|(id, node)| Peer {
            addressee: Addressee {
                cluster_id: self.replica.addressee().cluster_id.clone(),
                member_id: *id,
            },
            address: self.replica.roster().address_of(*id, node),
        });
        let mut peers: Vec<Peer> = peers.collect();
        let failing = self.failing();
        peers.sort_by_key(|peer| failing.contains(&peer.addressee.member_id));
        peers
    }

    /// Returns a client for downloading plugins from `peer`. The client shares the
    /// `Purpose::Checkpoint` connection, so that downloads do not delay heartbeats or requests.
    fn client(&self, peer: &Peer) -> Result<ProgramsClient<Channel>, Status> {
        let channel = self.replica.channels();
        let channel = channel.get(&peer.address, Purpose::Checkpoint);
        let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(ProgramsClient::new(channel))
    }

    async fn offered_by(
        &self,
        peer: &Peer,
        source: &str,
        versions: &str,
    ) -> Result<Vec<String>, Status> {
        let request = peer.addressee.address(OfferedRequest {
            source: source.to_owned(),
            versions: versions.to_owned(),
            platform: super::platform(),
        });
        let mut client = self.client(peer)?;
        let response = with_timeout(RESPONSE_TIMEOUT, client.offered(request)).await?;
        Ok(response.into_inner().programs)
    }
}

/// Downloads a plugin from one member and verifies its digest. Resumes a partial download, and
/// restarts from the beginning if the result is corrupt.
pub(super) async fn download_from(
    client: ProgramsClient<Channel>,
    addressee: &Addressee,
    wanted: PluginDownload<'_>,
    destination: &Path,
) -> Result<(), Status> {
    loop {
        let resumed_bytes = file_size(destination);
        let rest = download_remainder(client.clone(), addressee, wanted, destination).await;
        let corruption = match rest {
            Ok(()) => {
                if file_digest(destination.to_owned()).await? == wanted.sha256 {
                    return Ok(());
                } else {
                    Status::data_loss("the downloaded plugin does not match the expected digest")
                }
            }
            Err(status) if status.code() == Code::DataLoss => status,
            Err(status) => return Err(status),
        };
        truncate_file(destination)?;
        if resumed_bytes == 0 {
            return Err(corruption);
        }
    }
}

async fn download_remainder(
    mut client: ProgramsClient<Channel>,
    addressee: &Addressee,
    wanted: PluginDownload<'_>,
    destination: &Path,
) -> Result<(), Status> {
    let mut written = file_size(destination);
    let request = addressee.address(SendProgramRequest {
        program: wanted.chosen.to_string(),
        from: written,
        platform: super::platform(),
    });
    let parts = with_timeout(RESPONSE_TIMEOUT, client.send(request)).await?;
    let mut parts = parts.into_inner();
    loop {
        let part = with_timeout(CHUNK_TIMEOUT, parts.message()).await?;
        let part = part.ok_or_else(|| Status::unavailable("the plugin download ended early"))?;
        let is_last = part.data.is_empty();
        written += part.data.len() as u64;
        if written > part.size.min(wanted.bytes_max) {
            return Err(Status::data_loss(
                "the plugin download exceeds the expected size",
            ));
        }
        if is_last {
            return if written == part.size {
                Ok(())
            } else {
                Err(Status::unavailable(
                    "the plugin file changed during the download",
                ))
            };
        }
        append(destination.to_owned(), part.data).await?;
    }
}

fn file_size(file: &Path) -> u64 {
    std::fs::metadata(file).map_or(0, |file| file.len())
}

/// Converts a local disk error to `ResourceExhausted`, which stops the caller from trying other
/// members.
fn disk_error(error: &std::io::Error) -> Status {
    Status::resource_exhausted(format!("failed to write the plugin file: {error}"))
}

fn truncate_file(file: &Path) -> Result<(), Status> {
    let emptied = OpenOptions::new().write(true).truncate(true).open(file);
    match emptied {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(disk_error(&error)),
        _ => Ok(()),
    }
}

/// Returns the SHA-256 digest of `file` in lowercase hexadecimal.
async fn file_digest(file: PathBuf) -> Result<String, Status> {
    let read = move || -> std::io::Result<String> {
        let (mut file, mut hasher) = (File::open(file)?, Sha256::new());
        let mut block = vec![0; BLOCK_BYTES];
        loop {
            let length = file.read(&mut block)?;
            if length == 0 {
                return Ok(Digest(hasher.finalize().into()).to_string());
            }
            hasher.update(block.get(..length).unwrap_or_default());
        }
    };
    let digest = tokio::task::spawn_blocking(read).await;
    let digest = digest.unwrap_or_else(|panic| Err(std::io::Error::other(panic)));
    digest.map_err(|error| disk_error(&error))
}

async fn with_timeout<T>(
    limit: Duration,
    response: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let response = tokio::time::timeout(limit, response).await;
    response.unwrap_or_else(|_| Err(Status::unavailable("the request timed out")))
}

/// Appends to `file` on a blocking thread, so that disk I/O cannot delay heartbeats.
async fn append(file: PathBuf, data: Bytes) -> Result<(), Status> {
    let write = move || {
        let mut file = OpenOptions::new().create(true).append(true).open(file)?;
        file.write_all(&data)
    };
    let written = tokio::task::spawn_blocking(write).await;
    let written = written.unwrap_or_else(|panic| Err(std::io::Error::other(panic)));
    written.map_err(|error| disk_error(&error))
}

#[async_trait]
impl PluginPeers for PluginDownloader {
    fn are_there(&self) -> bool {
        !self.peers().is_empty()
    }

    async fn offered(&self, source: &str, versions: &str) -> Vec<Value> {
        let peers = self.peers();
        let requests = peers.iter().map(async |peer| {
            let offered = self.offered_by(peer, source, versions).await;
            let member = peer.addressee.member_id;
            self.failing().remove(&member);
            offered.unwrap_or_else(|status| {
                self.failing().insert(member);
                anneal_telemetry::debug!(member, %status, "failed to list the provider plugins of a member");
                Vec::new()
            })
        });
        let offered = futures_util::future::join_all(requests).await.into_iter();
        let offered = offered.flatten();
        offered
            .filter_map(|program| serde_json::from_str(&program).ok())
            .collect()
    }

    async fn lend(
        &self,
        wanted: PluginDownload<'_>,
        destination: &Path,
    ) -> Result<DownloadOutcome, String> {
        let program = wanted.chosen.to_string();
        let mut failed = None;
        for peer in self.peers() {
            let member = peer.addressee.member_id;
            let result = match self.client(&peer) {
                Ok(client) => download_from(client, &peer.addressee, wanted, destination).await,
                Err(status) => Err(status),
            };
            let status = match result {
                Ok(()) => {
                    anneal_telemetry::info!(
                        member,
                        program,
                        "downloaded a file of a provider plugin from another member"
                    );
                    return Ok(DownloadOutcome::Whole);
                }
                Err(status) => status,
            };
            match status.code() {
                // The member does not have the plugin, or its release does not support sharing.
                Code::NotFound | Code::Unimplemented => {}
                Code::ResourceExhausted => return Err(status.message().to_owned()),
                _ => {
                    self.failing().insert(member);
                    failed = Some(format!("member {member}: {}", status.message()));
                }
            }
        }
        failed.map_or(Ok(DownloadOutcome::ByNobody), Err)
    }
}
