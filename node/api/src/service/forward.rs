//! Forwards leader-only calls to the leader.
//!
//! A call is forwarded at most once. A forwarded call names its intended recipient, because a
//! different member may have taken over the address.

use std::{future::Future, time::Duration};

use anneal_changes::submission::Unavailable;
use anneal_store::{
    attribution,
    network::{Addressee, Purpose},
    replica::{LeaderHint, LeadershipView, Replica},
};
use anneal_telemetry::traces;
use tokio::time::timeout;
use tonic::{
    Code, Request, Response, Status,
    metadata::{Ascii, Binary, MetadataMap, MetadataValue},
    transport::Channel,
};

use super::reads::outage_status;
use crate::{
    access::{caller::FORWARDED_CREDENTIAL, identity::FORWARDED_IDENTITY},
    status::unavailable,
};

/// Header that marks a call forwarded by another member.
const FORWARDED: &str = "anneal-forwarded";
/// Header set on an error if the connection to the leader closed during the call, for example in a
/// crash. Clients do not retry such a submission, because the submission may have crashed the
/// leader.
pub(super) const LEADER_LOST: &str = "anneal-leader-lost";
/// How long a member without a leader waits for an election before failing a call.
const ELECTION_WAIT: Duration = Duration::from_millis(1500);
/// Timeout for a forwarded call that should be fast. A leader that exceeds the timeout is assumed
/// to be hung or partitioned.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(5);

/// The member that must handle a leader-only call.
pub(crate) enum CallRoute {
    /// This member is the leader.
    Local,
    /// Another member is the leader.
    Forward(RemoteLeader),
}

/// The connection to a leader on another member.
pub(crate) struct RemoteLeader {
    leader: LeaderHint,
    addressee: Addressee,
    channel: Channel,
    /// The credential that the caller presented to this member.
    credential: Option<MetadataValue<Ascii>>,
    /// The header that tells the leader who the original caller is. A client cannot forge the
    /// header, because every handler that reads it first overwrites any value sent by a client.
    identity: Option<Box<MetadataValue<Binary>>>,
}

/// Determines whether to handle a leader-only call locally or to forward it.
///
/// # Errors
///
/// Returns `Unavailable` if no leader is known, or if the call was forwarded here but this member
/// is no longer the leader.
pub(crate) async fn route_call(
    replica: &Replica,
    metadata: &MetadataMap,
) -> Result<CallRoute, Status> {
    let was_forwarded = is_forwarded(replica, metadata)?;
    match leadership(replica).await? {
        // A newly elected leader can take the call before it is fully ready, because each handler
        // confirms that its state is current before responding.
        LeadershipView::Leading(_) | LeadershipView::Elected => Ok(CallRoute::Local),
        LeadershipView::None => Err(outage_status(replica, "no leader is known").await),
        LeadershipView::Follower(leader) if was_forwarded => Err(unavailable(Unavailable {
            reason: "not_leader",
            message: format!(
                "leadership has moved to member {} at {}",
                leader.member_id, leader.address
            ),
            leader: leader.member_id,
            leader_address: leader.address,
            outcome_unknown: false,
        })),
        LeadershipView::Follower(leader) => {
            let channel = replica.channels().get(&leader.address, Purpose::Calls);
            let addressee = Addressee {
                cluster_id: replica.addressee().cluster_id.clone(),
                member_id: leader.member_id,
            };
            match channel {
                Ok(channel) => Ok(CallRoute::Forward(RemoteLeader {
                    leader,
                    addressee,
                    channel,
                    credential: metadata.get(FORWARDED_CREDENTIAL).cloned(),
                    identity: metadata.get_bin(FORWARDED_IDENTITY).cloned().map(Box::new),
                })),
                Err(error) => Err(leader_unreachable(&leader, &error.to_string(), false)),
            }
        }
    }
}

/// Returns whether another member forwarded the call. Such a call must not be forwarded again.
///
/// # Errors
///
/// Returns an error if the call was addressed to a different member.
pub(crate) fn is_forwarded(replica: &Replica, metadata: &MetadataMap) -> Result<bool, Status> {
    let was_forwarded = metadata.contains_key(FORWARDED);
    if was_forwarded {
        replica.addressee().check(metadata).map_err(wrong_member)?;
    }
    Ok(was_forwarded)
}

/// Calls a specific member, with a timeout of [`FORWARD_TIMEOUT`].
///
/// # Errors
///
/// Returns the member's error, or `Unavailable` if the member cannot be reached.
pub(crate) async fn call_member<M, T, Answer>(
    replica: &Replica,
    member: (u64, &str),
    message: M,
    send: impl FnOnce(Channel, Request<M>) -> Answer,
) -> Result<Response<T>, Status>
where
    Answer: Future<Output = Result<Response<T>, Status>>,
{
    let response = call_member_without_timeout(replica, member, message, send);
    let timed_out = |_| {
        Status::unavailable(format!(
            "no response within {} s",
            FORWARD_TIMEOUT.as_secs()
        ))
    };
    timeout(FORWARD_TIMEOUT, response)
        .await
        .map_err(timed_out)?
}

/// Calls a specific member and waits for as long as the connection stays alive.
///
/// # Errors
///
/// Returns the member's error, or `Unavailable` if the member cannot be reached.
pub(crate) async fn call_member_without_timeout<M, T, Answer>(
    replica: &Replica,
    (member_id, address): (u64, &str),
    message: M,
    send: impl FnOnce(Channel, Request<M>) -> Answer,
) -> Result<Response<T>, Status>
where
    Answer: Future<Output = Result<Response<T>, Status>>,
{
    let channel = replica.channels().get(address, Purpose::Calls);
    let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
    let addressee = Addressee {
        cluster_id: replica.addressee().cluster_id.clone(),
        member_id,
    };
    send(channel, forwarded_request(&addressee, message)).await
}

fn forwarded_request<M>(addressee: &Addressee, message: M) -> Request<M> {
    let mut request = addressee.address(message);
    let mark = MetadataValue::from_static("1");
    request.metadata_mut().insert(FORWARDED, mark);
    request
}

/// Returns the current leadership, waiting briefly for an election if no leader is known.
async fn leadership(replica: &Replica) -> Result<LeadershipView, Status> {
    let mut leadership = replica.leadership();
    let known = leadership.wait_for(|view| *view != LeadershipView::None);
    let view = match timeout(ELECTION_WAIT, known).await {
        Ok(Ok(view)) => Some(view.clone()),
        Ok(Err(_)) | Err(_) => None,
    };
    match view {
        Some(view) => Ok(view),
        None => Err(outage_status(replica, "no leader is known").await),
    }
}

impl RemoteLeader {
    /// Forwards a call to the leader, with a timeout of [`FORWARD_TIMEOUT`].
    ///
    /// # Errors
    ///
    /// Returns the leader's error, or `Unavailable` if the leader cannot be reached.
    pub(crate) async fn forward<M, T, Answer>(
        self,
        message: M,
        send: impl FnOnce(Channel, Request<M>) -> Answer,
    ) -> Result<Response<T>, Status>
    where
        Answer: Future<Output = Result<Response<T>, Status>>,
    {
        let leader = self.leader.clone();
        match timeout(FORWARD_TIMEOUT, self.forward_without_timeout(message, send)).await {
            Ok(response) => response,
            Err(_) => {
                let reason = format!("no response within {} s", FORWARD_TIMEOUT.as_secs());
                Err(leader_unreachable(&leader, &reason, true))
            }
        }
    }

    /// Forwards a call to the leader and waits for as long as the connection stays alive.
    ///
    /// # Errors
    ///
    /// Returns the leader's error, or `Unavailable` if the leader cannot be reached.
    pub(crate) async fn forward_without_timeout<M, T, Answer>(
        self,
        message: M,
        send: impl FnOnce(Channel, Request<M>) -> Answer,
    ) -> Result<Response<T>, Status>
    where
        Answer: Future<Output = Result<Response<T>, Status>>,
    {
        let mut request = forwarded_request(&self.addressee, message);
        if let Some(caller) = self.credential {
            request.metadata_mut().insert(FORWARDED_CREDENTIAL, caller);
        }
        if let Some(identity) = self.identity {
            let metadata = request.metadata_mut();
            metadata.insert_bin(FORWARDED_IDENTITY, *identity);
        }
        attribution::propagate(request.metadata_mut());
        traces::propagate(request.metadata_mut());
        let response = send(self.channel, request).await;
        response.map_err(|status| {
            if !status.details().is_empty() {
                return status;
            }
            let mut error = leader_unreachable(&self.leader, status.message(), was_sent(&status));
            // The transport reports failed connects and keep-alive timeouts as `Unavailable`.
            if status.code() != Code::Unavailable {
                let mark = MetadataValue::from_static("1");
                error.metadata_mut().insert(LEADER_LOST, mark);
            }
            error
        })
    }
}

/// Returns a retryable status for a call that reached the wrong member. Retrying is safe because
/// the call had no effect, and by then the sender will know the current leader.
fn wrong_member(status: Status) -> Status {
    unavailable(Unavailable {
        reason: "wrong_member",
        message: status.message().to_owned(),
        ..Unavailable::default()
    })
}

/// Returns whether the call failed after a connection was established. If so, the leader may have
/// received the call.
fn was_sent(status: &Status) -> bool {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if error.is::<tonic::ConnectError>() {
            return false;
        }
        source = error.source();
    }
    true
}

/// Returns the status for an unreachable leader. The leader hint omits the address, because the
/// client would fail to reach that address too.
fn leader_unreachable(leader: &LeaderHint, reason: &str, outcome_unknown: bool) -> Status {
    unavailable(Unavailable {
        reason: "leader_unreachable",
        message: format!(
            "leader {} at {}: {reason}",
            leader.member_id, leader.address
        ),
        leader: leader.member_id,
        leader_address: String::new(),
        outcome_unknown,
    })
}

/// Authorizes a request. On the leader, the macro evaluates to the request's message. On any other
/// member, it forwards the call and returns the leader's response from the enclosing function.
macro_rules! on_leader {
    ($api:expr, $request:expr, $client:ident, $call:ident) => {
        on_leader!($api, $request, $client, $call, forward)
    };
    ($api:expr, $request:expr, $client:ident, $call:ident, $how:ident) => {{
        let mut request = $request;
        crate::access::permit::check(&mut request)?;
        match route_call(&$api.replica, request.metadata()).await? {
            CallRoute::Local => request.into_inner(),
            CallRoute::Forward(leader) => {
                return leader
                    .$how(request.into_inner(), |channel, request| async move {
                        $client::new(channel).$call(request).await
                    })
                    .await;
            }
        }
    }};
}
pub(crate) use on_leader;
