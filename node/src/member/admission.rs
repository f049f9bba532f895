//! Admits new members: allocates a member id through the log and adds the member to the Raft
//! membership.
//!
//! A follower forwards admission requests to the leader.

use anneal_proto::peer::v1::{
    AdmitRequest, AdmitResponse, EnlistRequest, EnlistResponse, IdentifyRequest, IdentifyResponse,
    Roster, TakeBackRequest, TakeBackResponse,
    admission_client::AdmissionClient,
    admission_server::{Admission, AdmissionServer},
};
use anneal_runtime::host::machine_fingerprint;
use anneal_statemachine::{StateMachine, command::CommandKind, id::RequestId, outcome::Outcome};
use anneal_store::{
    codec,
    network::{Addressee, Purpose},
    replica::{LeaderHint, MembershipError, ProposeError, Replica},
    types::MemberNode,
};
use tonic::{Request, Response, Status, transport::Channel};

use super::{
    clones,
    identity::FOUNDER,
    roster_exchange::{already_running_message, has_duplicate_at},
};

/// Header that marks a forwarded request, which must not be forwarded again.
const FORWARDED_HEADER: &str = "anneal-passed-on";

/// A member's implementation of the `Admission` gRPC service.
pub(super) struct AdmissionService {
    replica: Replica,
}

impl AdmissionService {
    pub(super) fn server(replica: Replica) -> AdmissionServer<Self> {
        AdmissionServer::new(Self { replica })
    }

    /// Prepares a request for forwarding to the leader, and returns it with a client for the
    /// leader. Fails if no leader is known or the request was already forwarded once.
    fn prepare_forward<T>(
        &self,
        leader: Option<LeaderHint>,
        forwarded: bool,
        message: T,
    ) -> Result<(AdmissionClient<Channel>, Request<T>), Status> {
        let leader = leader.filter(|_| !forwarded);
        let leader = leader.ok_or_else(|| Status::unavailable("no leader is known"))?;
        let channel = self.replica.channels().get(&leader.address, Purpose::Calls);
        let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
        let addressee = Addressee {
            cluster_id: self.replica.addressee().cluster_id.clone(),
            member_id: leader.member_id,
        };
        let mut request = addressee.address(message);
        let mark = "1".parse().expect("\"1\" is a valid header value");
        request.metadata_mut().insert(FORWARDED_HEADER, mark);
        Ok((AdmissionClient::new(channel), request))
    }

    /// Returns whether the request was forwarded, and checks that a forwarded request is addressed
    /// to this member.
    ///
    /// A former member's address may now belong to another cluster. Without the check, a join
    /// request forwarded to that address could be accepted by the wrong cluster.
    fn was_forwarded<T>(&self, request: &Request<T>) -> Result<bool, Status> {
        let forwarded = request.metadata().contains_key(FORWARDED_HEADER);
        if forwarded {
            self.replica.addressee().check(request.metadata())?;
        }
        Ok(forwarded)
    }

    /// Rejects the request if another process with the same member id is still running at that
    /// member's last known address.
    async fn reject_duplicate_process(
        &self,
        member_id: u64,
        process: u64,
        last_address: &str,
    ) -> Result<(), Status> {
        let cluster_id = &self.replica.addressee().cluster_id;
        let channels = self.replica.channels();
        if has_duplicate_at(channels, (cluster_id, member_id), process, last_address).await {
            Err(Status::already_exists(already_running_message(
                member_id,
                last_address,
            )))
        } else {
            Ok(())
        }
    }

    /// Allocates a member id that has never been used.
    async fn allocate_member_id(&self) -> Result<u64, ProposeError> {
        loop {
            let request = RequestId(uuid::Uuid::now_v7().into_bytes());
            let allocate = CommandKind::AllocateMemberId { request };
            match self.replica.propose(allocate).await? {
                Outcome::Member(id) if id > FOUNDER => return Ok(id),
                Outcome::Member(_) => {}
                other => {
                    let reason = format!(
                        "internal error: unexpected outcome when allocating a member id: {other:?}"
                    );
                    return Err(ProposeError::Unavailable(reason));
                }
            }
        }
    }
}

#[tonic::async_trait]
impl Admission for AdmissionService {
    async fn admit(
        &self,
        request: Request<AdmitRequest>,
    ) -> Result<Response<AdmitResponse>, Status> {
        let forwarded = self.was_forwarded(&request)?;
        let message = request.into_inner();
        self.replica.level().admit(message.newest_level)?;
        let conflict = clones::host_id_conflict(&self.replica, &message.host, &message.machine);
        if let Some(reason) = conflict.await {
            return Err(Status::already_exists(reason));
        }
        match self.allocate_member_id().await {
            Ok(member_id) => {
                tracing::info!(member_id, address = message.address, "admitted");
                let cluster_id = self.replica.addressee().cluster_id.clone();
                Ok(Response::new(AdmitResponse {
                    cluster_id,
                    member_id,
                }))
            }
            Err(ProposeError::NotLeader(leader)) => {
                let (mut client, request) = self.prepare_forward(leader, forwarded, message)?;
                client.admit(request).await
            }
            Err(error) => Err(Status::unavailable(error.to_string())),
        }
    }

    async fn enlist(
        &self,
        request: Request<EnlistRequest>,
    ) -> Result<Response<EnlistResponse>, Status> {
        let forwarded = self.was_forwarded(&request)?;
        let message = request.into_inner();
        if message.cluster_id != self.replica.addressee().cluster_id {
            return Err(Status::failed_precondition(
                "the request is addressed to a different cluster",
            ));
        }
        self.replica.level().admit(message.newest_level)?;
        let EnlistRequest {
            member_id,
            address,
            becomes_voter,
            moves,
            process,
            ..
        } = message.clone();
        let is_leader = self.replica.leadership().borrow().leading().is_some();
        let listed = self.replica.membership().get_node(&member_id).cloned();
        if let Some(listed) = listed.filter(|listed| is_leader && listed.address != address) {
            self.reject_duplicate_process(member_id, process, &listed.address)
                .await?;
        }
        match self
            .replica
            .add_or_update_member(
                member_id,
                MemberNode {
                    address,
                    becomes_voter,
                },
                moves,
            )
            .await
        {
            Ok(()) => Ok(Response::new(EnlistResponse {})),
            Err(MembershipError::NotLeader(leader)) => {
                let (mut client, request) = self.prepare_forward(leader, forwarded, message)?;
                client.enlist(request).await
            }
            Err(error) => Err(error.status()),
        }
    }

    async fn identify(
        &self,
        _: Request<IdentifyRequest>,
    ) -> Result<Response<IdentifyResponse>, Status> {
        let addressee = self.replica.addressee();
        let leader = self.replica.leader();
        let (leader_id, leader_address) = leader.map_or((0, String::new()), |leader| {
            (leader.member_id, leader.address)
        });
        Ok(Response::new(IdentifyResponse {
            cluster_id: addressee.cluster_id.clone(),
            member_id: addressee.member_id,
            leader_id,
            leader_address,
            process: self.replica.roster().process(),
            machine: machine_fingerprint(),
            is_led: self.replica.has_active_leader(),
            is_paused: self.replica.read(StateMachine::is_paused),
        }))
    }

    async fn meet(&self, request: Request<Roster>) -> Result<Response<Roster>, Status> {
        let peer_roster = request.into_inner();
        let addressee = self.replica.addressee();
        if peer_roster.cluster_id != addressee.cluster_id {
            // Do not reveal the roster to a member of another cluster. Return only the cluster id
            // and member id.
            return Ok(Response::new(Roster {
                cluster_id: addressee.cluster_id.clone(),
                member_id: addressee.member_id,
                ..Roster::default()
            }));
        }
        let roster = self.replica.roster();
        let sender = peer_roster.sightings.iter();
        let mut sender = sender.filter(|it| it.member_id == peer_roster.member_id);
        let (process, address) = sender
            .next()
            .map_or((0, ""), |it| (it.process, &it.address));
        let known = roster.sighting(peer_roster.member_id);
        if known.process != process && known.address != address {
            self.reject_duplicate_process(peer_roster.member_id, process, &known.address)
                .await?;
        }
        let failed = |error: &dyn std::fmt::Display| {
            self.replica.fail(error);
            Status::unavailable(error.to_string())
        };
        roster.check(&peer_roster).map_err(|error| failed(&error))?;
        let merged = self.replica.record_promises().and_then(|()| {
            let known = roster.message();
            roster.merge(peer_roster).map(|()| known)
        });
        merged.map(Response::new).map_err(|error| failed(&error))
    }

    async fn take_back(
        &self,
        request: Request<TakeBackRequest>,
    ) -> Result<Response<TakeBackResponse>, Status> {
        let TakeBackRequest { cluster_id, after } = request.into_inner();
        if cluster_id != self.replica.addressee().cluster_id {
            return Err(Status::failed_precondition(
                "the request is addressed to a different cluster",
            ));
        }
        let after = after
            .ok_or_else(|| Status::invalid_argument("the request does not specify a log entry"))?;
        let following = self
            .replica
            .log()
            .entries_after(codec::raft::read_log_id(after));
        let following = following.map_err(|error| Status::unavailable(error.to_string()))?;
        let following = following
            .ok_or_else(|| Status::not_found("the requested entry is not in this member's log"))?;
        let entries = following.iter().map(codec::raft::entry).collect();
        Ok(Response::new(TakeBackResponse { entries }))
    }
}
