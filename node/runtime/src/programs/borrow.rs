//! Asks the other members for programs that are not here.

use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anneal_proto::peer::v1::{OfferedRequest, SendProgramRequest, programs_client::ProgramsClient};
use anneal_provider::{Lenders, Lent, Wanted};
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

/// A member that may have to read some hundred MB for its digests first answers within this.
const ANSWERS_WITHIN: Duration = Duration::from_secs(30);
/// A part that takes longer does not come.
const PART_WITHIN: Duration = Duration::from_secs(30);

/// So much is read at a time.
const BLOCK_BYTES: usize = 256 << 10;

/// The other members, over the connections that members have.
pub(super) struct Others {
    replica: Replica,
}

/// One of them.
struct Other {
    addressee: Addressee,
    address: String,
}

impl Others {
    pub(super) fn of(replica: Replica) -> Self {
        Self { replica }
    }

    fn all(&self) -> Vec<Other> {
        let membership = self.replica.membership();
        let me = self.replica.member_id();
        let others = membership.nodes().filter(|(id, _)| **id != me);
        let others = others.map(|(id, node)| Other {
            addressee: Addressee {
                cluster_id: self.replica.addressee().cluster_id.clone(),
                member_id: *id,
            },
            address: self.replica.roster().address_of(*id, node),
        });
        others.collect()
    }

    /// A program takes the way of checkpoints: heartbeats and calls do not wait behind it.
    fn client(&self, other: &Other) -> Result<ProgramsClient<Channel>, Status> {
        let channel = self.replica.channels();
        let channel = channel.get(&other.address, Purpose::Checkpoint);
        let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(ProgramsClient::new(channel))
    }

    async fn offered_by(
        &self,
        other: &Other,
        source: &str,
        versions: &str,
    ) -> Result<Vec<String>, Status> {
        let request = other.addressee.address(OfferedRequest {
            source: source.to_owned(),
            versions: versions.to_owned(),
            platform: super::platform(),
        });
        let mut client = self.client(other)?;
        let answer = within(ANSWERS_WITHIN, client.offered(request)).await?;
        Ok(answer.into_inner().programs)
    }
}

/// Takes a program from one member, whole. What others have begun is thrown away if it does not fit.
pub(super) async fn take(
    client: ProgramsClient<Channel>,
    whom: &Addressee,
    wanted: Wanted<'_>,
    into: &Path,
) -> Result<(), Status> {
    loop {
        let begun = length(into);
        let rest = take_rest(client.clone(), whom, wanted, into).await;
        let wrong = match rest {
            Ok(()) => match digest(into.to_owned()).await? == wanted.sha256 {
                true => return Ok(()),
                false => Status::data_loss("it has sent another program"),
            },
            Err(status) if status.code() == Code::DataLoss => status,
            Err(status) => return Err(status),
        };
        empty(into)?;
        if begun == 0 {
            return Err(wrong);
        }
    }
}

async fn take_rest(
    mut client: ProgramsClient<Channel>,
    whom: &Addressee,
    wanted: Wanted<'_>,
    into: &Path,
) -> Result<(), Status> {
    let mut written = length(into);
    let request = whom.address(SendProgramRequest {
        program: wanted.chosen.to_string(),
        from: written,
        platform: super::platform(),
    });
    let parts = within(ANSWERS_WITHIN, client.send(request)).await?;
    let mut parts = parts.into_inner();
    loop {
        let part = within(PART_WITHIN, parts.message()).await?;
        let part = part.ok_or_else(|| Status::unavailable("it ended early"))?;
        let is_last = part.data.is_empty();
        written += part.data.len() as u64;
        if written > part.size.min(wanted.bytes_max) {
            return Err(Status::data_loss("it sends more than the program has"));
        }
        if is_last {
            return match written == part.size {
                true => Ok(()),
                false => Err(Status::unavailable("it has changed meanwhile")),
            };
        }
        append(into.to_owned(), part.data).await?;
    }
}

fn length(file: &Path) -> u64 {
    std::fs::metadata(file).map_or(0, |file| file.len())
}

/// No other member could help if this goes wrong.
fn of_disk(error: &std::io::Error) -> Status {
    Status::resource_exhausted(format!("cannot be written: {error}"))
}

fn empty(file: &Path) -> Result<(), Status> {
    let emptied = OpenOptions::new().write(true).truncate(true).open(file);
    match emptied {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(of_disk(&error)),
        _ => Ok(()),
    }
}

/// The SHA-256 of a file, in small hexadecimal digits.
async fn digest(file: PathBuf) -> Result<String, Status> {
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
    digest.map_err(|error| of_disk(&error))
}

async fn within<T>(
    longest: Duration,
    answer: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let answer = tokio::time::timeout(longest, answer).await;
    answer.unwrap_or_else(|_| Err(Status::unavailable("it does not answer")))
}

/// Adds to a file, off the threads on which heartbeats are answered.
async fn append(file: PathBuf, data: Bytes) -> Result<(), Status> {
    let write = move || {
        let mut file = OpenOptions::new().create(true).append(true).open(file)?;
        file.write_all(&data)
    };
    let written = tokio::task::spawn_blocking(write).await;
    let written = written.unwrap_or_else(|panic| Err(std::io::Error::other(panic)));
    written.map_err(|error| of_disk(&error))
}

#[async_trait]
impl Lenders for Others {
    fn are_there(&self) -> bool {
        !self.all().is_empty()
    }

    async fn offered(&self, source: &str, versions: &str) -> Vec<Value> {
        let others = self.all();
        let asked = others.iter().map(async |other| {
            let offered = self.offered_by(other, source, versions).await;
            offered.unwrap_or_else(|status| {
                let member = other.addressee.member_id;
                anneal_telemetry::debug!(member, %status, "cannot say which programs it has");
                Vec::new()
            })
        });
        let offered = futures_util::future::join_all(asked).await.into_iter();
        let offered = offered.flatten();
        offered
            .filter_map(|program| serde_json::from_str(&program).ok())
            .collect()
    }

    async fn lend(&self, wanted: Wanted<'_>, into: &Path) -> Result<Lent, String> {
        let program = wanted.chosen.to_string();
        let mut failed = None;
        for other in self.all() {
            let member = other.addressee.member_id;
            let taken = match self.client(&other) {
                Ok(client) => take(client, &other.addressee, wanted, into).await,
                Err(status) => Err(status),
            };
            let status = match taken {
                Ok(()) => {
                    anneal_telemetry::info!(
                        member,
                        program,
                        "a program has come from another member"
                    );
                    return Ok(Lent::Whole);
                }
                Err(status) => status,
            };
            match status.code() {
                // It has none, or its release lends none.
                Code::NotFound | Code::Unimplemented => {}
                Code::ResourceExhausted => return Err(status.message().to_owned()),
                _ => failed = Some(format!("member {member}: {}", status.message())),
            }
        }
        failed.map_or(Ok(Lent::ByNobody), Err)
    }
}
