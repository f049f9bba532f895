//! Client side of the Raft network, with one connection per member and purpose.
//!
//! A peer is reported as unreachable if it does not respond, is not the intended member, or runs a
//! release that is too old for the cluster. Raft then backs off between attempts. Log entry
//! payloads are opaque to this module.

use std::{
    future::Future,
    time::{Duration, Instant},
};

use anneal_proto::peer::v1::{
    AppendRequest, AppendResponse, ProgressRequest, peer_client::PeerClient,
};
use anneal_telemetry::alarms::Alarms;
use futures_util::{FutureExt, Stream, StreamExt, stream};
use openraft::{
    OptionalSend, RaftNetworkFactory,
    alias::SnapshotOf,
    base::{BoxFuture, BoxStream},
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{
        Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
    },
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use tokio::sync::oneshot;
use tonic::{Code, Request, Status, Streaming, transport::Channel};

use super::{
    Addressee, Channels, CheckpointRecipients, ClusterLevel, MAX_MESSAGE_BYTES, Purpose,
    UnsupportedLevel, advertised_level, send_checkpoint, unanswered::SentRequests,
};
use crate::{
    codec::{self, DecodeError},
    storage::checkpoint::CheckpointData,
    types::{MemberNode, TypeConfig, Vote},
};

/// How long a peer may take to accept an append stream, and then to answer a heartbeat, unless
/// Raft's own timeout is longer. Long enough to tolerate a peer that is starved of CPU.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a peer may take to answer a request with entries. Far longer than any flush, because a
/// peer that never met the limit would never receive entries.
const APPEND_TIMEOUT: Duration = Duration::from_secs(60);
/// How long to wait before a rejected checkpoint is sent again. Each attempt reads all of its files.
const REJECTED_CHECKPOINT_DELAY: Duration = Duration::from_secs(10);
const CHECKPOINT_ALARM: &str = "checkpoint_rejected";
/// How long to sleep before telling Raft that a replication stream could not be opened. The delay
/// doubles with each consecutive failure.
///
/// Without the delay, Raft would retry immediately, because its own backoff applies only once a
/// stream is open.
const REOPEN_DELAY: Duration = Duration::from_millis(50);
/// How many times `REOPEN_DELAY` may double after consecutive failures. The longest delay is thus
/// 0.8 s, so a member that comes back online is contacted promptly.
const MAX_REOPEN_DOUBLINGS: u32 = 4;

/// Factory for the Raft connections from this member to its peers.
#[derive(Clone)]
pub struct PeerNetwork {
    cluster_id: String,
    level: ClusterLevel,
    channels: Channels,
    alarms: Alarms,
    recipients: CheckpointRecipients,
}

impl PeerNetwork {
    /// Creates the network for a member of the cluster `cluster_id`.
    pub fn new(cluster_id: String, level: ClusterLevel, channels: Channels) -> Self {
        Self {
            cluster_id,
            level,
            channels,
            alarms: Alarms::default(),
            recipients: CheckpointRecipients::default(),
        }
    }

    /// Reports rejected checkpoints to `alarms`.
    pub(crate) fn with_alarms(self, alarms: Alarms) -> Self {
        Self { alarms, ..self }
    }

    /// Returns the members that are catching up from a checkpoint of this member.
    pub(crate) fn checkpoint_recipients(&self) -> CheckpointRecipients {
        self.recipients.clone()
    }

    fn connection(&self, target: u64, node: &MemberNode, purpose: Purpose) -> PeerConnection {
        let addressee = Addressee {
            cluster_id: self.cluster_id.clone(),
            member_id: target,
        };
        let channel = self
            .channels
            .get(&node.address, purpose)
            .map_err(|error| error.to_string());
        PeerConnection {
            addressee,
            level: self.level.clone(),
            channel,
            purpose,
            failures: 0,
            alarms: self.alarms.clone(),
            has_raised_alarm: false,
            recipients: self.recipients.clone(),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for PeerNetwork {
    type Network = PeerConnection;

    async fn new_client(&mut self, target: u64, node: &MemberNode) -> PeerConnection {
        self.connection(target, node, Purpose::Log)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &MemberNode) -> PeerConnection {
        self.connection(target, node, Purpose::Heartbeat)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &MemberNode) -> PeerConnection {
        self.connection(target, node, Purpose::Checkpoint)
    }
}

/// Raft connection to a single peer.
pub struct PeerConnection {
    addressee: Addressee,
    level: ClusterLevel,
    channel: Result<Channel, String>,
    purpose: Purpose,
    /// Number of consecutive failed attempts to open a stream to the peer.
    failures: u32,
    alarms: Alarms,
    has_raised_alarm: bool,
    recipients: CheckpointRecipients,
}

/// Raft drops the connection once the peer has a checkpoint or no longer needs one from this member.
impl Drop for PeerConnection {
    fn drop(&mut self) {
        if self.has_raised_alarm {
            self.alarms.clear(CHECKPOINT_ALARM);
        }
    }
}

impl PeerConnection {
    fn client(&self) -> Result<PeerClient<Channel>, Unreachable<TypeConfig>> {
        let channel = self.channel.clone().map_err(Unreachable::from_string)?;
        Ok(PeerClient::new(channel)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES))
    }

    /// Opens an append stream.
    ///
    /// Entries are held back until the response headers show that the peer supports the cluster's
    /// feature level. Heartbeats are sent immediately, because every release understands them and
    /// they must not wait for an extra round trip.
    async fn open(
        &self,
        requests: impl Stream<Item = AppendRequest> + Send + 'static,
        open_timeout: Duration,
    ) -> Result<Streaming<AppendResponse>, Unreachable<TypeConfig>> {
        let (level_ok_tx, level_ok) = oneshot::channel();
        let level_ok = match self.purpose {
            Purpose::Heartbeat => async { true }.left_future(),
            _ => level_ok.map(|signal| signal.is_ok()).right_future(),
        };
        let requests = level_ok.map(|level_ok| {
            if level_ok {
                requests.left_stream()
            } else {
                stream::empty().right_stream()
            }
        });
        let request = self.addressee.address(requests.flatten_stream());
        let mut client = self.client()?;
        let opened = tokio::time::timeout(open_timeout, client.append(request)).await;
        let opened = opened
            .map_err(|_| Unreachable::from_string("timed out opening the append stream"))?
            .map_err(|status| unreachable(&status))?;
        let admitted = self.level.admit(advertised_level(opened.metadata()));
        admitted.map_err(|error| too_old(&error))?;
        // The append stream holds back its entries until the peer is known to support the cluster's
        // feature level. Signal that the check has passed. A heartbeat stream does not wait for
        // this signal, so ignore a send error.
        let _ = level_ok_tx.send(());
        Ok(opened.into_inner())
    }

    /// Verifies that the peer's release supports the cluster's feature level.
    async fn check_release(&self, option: &RPCOption) -> Result<(), Unreachable<TypeConfig>> {
        let request = self.request(ProgressRequest {}, option);
        let reply = self.client()?.progress(request).await;
        let progress = reply.map_err(|status| unreachable(&status))?.into_inner();
        let admitted = self.level.admit(progress.newest_level);
        admitted.map_err(|error| too_old(&error))
    }

    /// Verifies that the peer's vote may count. In a cluster that is not live yet, a peer of a
    /// refused release can still be running. Its vote would elect a leader that can commit nothing.
    async fn check_voter(&self, option: &RPCOption) -> Result<(), Unreachable<TypeConfig>> {
        if self.level.is_live() {
            return Ok(());
        }
        self.check_release(option).await
    }

    /// Sleeps after a failure to open a stream, since Raft would retry immediately. Heartbeats are
    /// exempt because they already run on a timer.
    async fn delay_reopen(&mut self, error: &Unreachable<TypeConfig>) {
        if self.purpose == Purpose::Heartbeat {
            return;
        }
        if self.failures == 0 {
            anneal_telemetry::warn!(member = self.addressee.member_id, %error, "member is unreachable");
        }
        tokio::time::sleep(REOPEN_DELAY * 2u32.pow(self.failures.min(MAX_REOPEN_DOUBLINGS))).await;
        self.failures += 1;
    }

    fn raise_checkpoint_alarm(&mut self, rejection: &Status) {
        let (member, reason) = (self.addressee.member_id, rejection.message());
        let text = format!(
            "member {member} cannot catch up: {reason}. The leader's files are probably damaged. \
             Run `anneal cluster transfer-leader`, then replace the data directory of the \
             previous leader. If there is no other voter, restore a backup"
        );
        self.alarms.raise(CHECKPOINT_ALARM, text);
        self.has_raised_alarm = true;
    }

    fn request<T>(&self, message: T, option: &RPCOption) -> Request<T> {
        let mut request = self.addressee.address(message);
        request.set_timeout(option.soft_ttl());
        request
    }
}

fn unreachable(status: &Status) -> Unreachable<TypeConfig> {
    Unreachable::from_string(format!("{:?}: {}", status.code(), status.message()))
}

fn too_old(error: &UnsupportedLevel) -> Unreachable<TypeConfig> {
    Unreachable::new(error)
}

fn malformed(error: &DecodeError) -> Unreachable<TypeConfig> {
    Unreachable::new(error)
}

impl NetBackoff<TypeConfig> for PeerConnection {
    fn backoff(&self) -> Option<Backoff> {
        None
    }
}

type AppendResults<'s> = BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>;

impl NetStreamAppend<TypeConfig> for PeerConnection {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendResults<'s>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            let sent = SentRequests::default();
            let counter = sent.clone();
            let requests = input.map(move |request| {
                counter.record();
                codec::peer::append_request(&request)
            });
            let timeout = option.soft_ttl().max(RESPONSE_TIMEOUT);
            let replies = match self.open(requests, timeout).await {
                Ok(replies) => replies,
                Err(error) => {
                    self.delay_reopen(&error).await;
                    return Err(error.into());
                }
            };
            if std::mem::take(&mut self.failures) > 0 {
                anneal_telemetry::info!(
                    member = self.addressee.member_id,
                    "member is reachable again"
                );
            }
            let replies = sent.require_replies(replies, APPEND_TIMEOUT).map(|reply| {
                let reply = reply.map_err(|status| unreachable(&status))?;
                let result = codec::peer::read_append_response(reply);
                Ok(result.map_err(|error| malformed(&error))?)
            });
            // Raft sends no other heartbeat to the peer until this stream ends, and a peer whose
            // disk hangs still answers keep-alive pings.
            let replies: AppendResults<'s> = match self.purpose {
                Purpose::Heartbeat => Box::pin(replies.take_until(tokio::time::sleep(timeout))),
                _ => Box::pin(replies),
            };
            Ok(replies)
        })
    }
}

impl NetVote<TypeConfig> for PeerConnection {
    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.check_voter(&option).await?;
        let request = self.request(codec::peer::vote_request(&request), &option);
        let reply = self
            .client()?
            .vote(request)
            .await
            .map_err(|status| unreachable(&status))?;
        let response = codec::peer::read_vote_response(reply.into_inner());
        Ok(response.map_err(|error| malformed(&error))?)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.check_voter(&option).await?;
        let request = self.request(codec::peer::vote_request(&request), &option);
        let mut client = self.client()?;
        let reply = client
            .pre_vote(request)
            .await
            .map_err(|status| unreachable(&status))?;
        let response = codec::peer::read_vote_response(reply.into_inner());
        Ok(response.map_err(|error| malformed(&error))?)
    }
}

impl NetTransferLeader<TypeConfig> for PeerConnection {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = self.request(codec::peer::transfer_request(&request), &option);
        let mut client = self.client()?;
        let reply = client
            .transfer_leader(request)
            .await
            .map_err(|status| unreachable(&status))?;
        let response = codec::peer::read_transfer_response(reply.into_inner());
        Ok(response.map_err(|error| malformed(&error))?)
    }
}

impl NetSnapshot<TypeConfig> for PeerConnection {
    type SnapshotData = CheckpointData;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, CheckpointData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let checkpoint = match snapshot.snapshot {
            CheckpointData::Local(checkpoint) => checkpoint,
            CheckpointData::Received(_) => {
                let reason = "internal error: cannot send a checkpoint that this member has not \
                     installed yet";
                return Err(Unreachable::from_string(reason).into());
            }
        };
        self.check_release(&option).await?;
        let index = checkpoint.position().index();
        let parts = send_checkpoint::parts(&vote, checkpoint);
        let request = self.addressee.address(parts);
        let mut client = self.client()?;
        let member_id = self.addressee.member_id;
        let recipients = self.recipients.clone();
        recipients.transfer_started(member_id, index, Instant::now());
        let transfer = async {
            let reply = client.install_snapshot(request).await;
            if let Err(status) = &reply
                && status.code() == Code::InvalidArgument
            {
                self.raise_checkpoint_alarm(status);
                tokio::time::sleep(REJECTED_CHECKPOINT_DELAY).await;
            }
            reply
        };
        let response = tokio::select! {
            closed = cancel => Err(closed.into()),
            () = tokio::time::sleep(option.hard_ttl()) => {
                let reason = format!("the checkpoint transfer did not finish within {:?}", option.hard_ttl());
                Err(Unreachable::from_string(reason).into())
            }
            reply = transfer => read_snapshot_response(reply),
        };
        if response.is_err() {
            recipients.transfer_failed(member_id);
        }
        response
    }
}

fn read_snapshot_response(
    reply: Result<tonic::Response<anneal_proto::peer::v1::SnapshotResponse>, Status>,
) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
    let reply = reply.map_err(|status| unreachable(&status))?.into_inner();
    let vote = codec::required(
        reply.vote,
        "the `vote` field of a Raft snapshot response is missing",
    );
    let vote = vote.map_err(|error| malformed(&error))?;
    Ok(SnapshotResponse::new(codec::raft::read_vote(vote)))
}

#[cfg(test)]
#[path = "client_tests.rs"]
mod tests;
