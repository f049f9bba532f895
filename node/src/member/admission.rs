//! Letting members in: an id from the log, and a place in the membership.
//!
//! Whoever is asked passes it on to the leader.

use anneal_proto::peer::v1::{
    AdmitRequest, AdmitResponse, EnlistRequest, EnlistResponse, IdentifyRequest, IdentifyResponse,
    Roster, TakeBackRequest, TakeBackResponse,
    admission_client::AdmissionClient,
    admission_server::{Admission, AdmissionServer},
};
use anneal_runtime::host::machine;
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
    meet::{runs_already, runs_at},
};

/// Marks a call that was passed on: it is not passed on again.
const PASSED_ON: &str = "anneal-passed-on";

/// Lets members in, through one member.
pub(super) struct AdmissionService {
    replica: Replica,
}

impl AdmissionService {
    pub(super) fn server(replica: Replica) -> AdmissionServer<Self> {
        AdmissionServer::new(Self { replica })
    }

    /// The leader, and the call to be passed on to it.
    fn pass_on<T>(
        &self,
        leader: Option<LeaderHint>,
        passed_on: bool,
        message: T,
    ) -> Result<(AdmissionClient<Channel>, Request<T>), Status> {
        let leader = leader.filter(|_| !passed_on);
        let leader = leader.ok_or_else(|| Status::unavailable("no leader is known"))?;
        let channel = self.replica.channels().get(&leader.address, Purpose::Calls);
        let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
        let addressee = Addressee {
            cluster_id: self.replica.addressee().cluster_id.clone(),
            member_id: leader.member_id,
        };
        let mut request = addressee.address(message);
        let mark = "1".parse().expect("a digit is a header value");
        request.metadata_mut().insert(PASSED_ON, mark);
        Ok((AdmissionClient::new(channel), request))
    }

    /// Whether a call was passed on; one that was is for this member. Another cluster, at what was a member's address, would
    /// let in whom this one meant to.
    fn was_passed_on<T>(&self, request: &Request<T>) -> Result<bool, Status> {
        let passed_on = request.metadata().contains_key(PASSED_ON);
        if passed_on {
            self.replica.addressee().check(request.metadata())?;
        }
        Ok(passed_on)
    }

    /// Refuses a process of a member that runs elsewhere already, where it was seen last.
    async fn check_alone(
        &self,
        member_id: u64,
        process: u64,
        elsewhere: &str,
    ) -> Result<(), Status> {
        let cluster_id = &self.replica.addressee().cluster_id;
        let channels = self.replica.channels();
        match runs_at(channels, (cluster_id, member_id), process, elsewhere).await {
            true => Err(Status::already_exists(runs_already(member_id, elsewhere))),
            false => Ok(()),
        }
    }

    /// An id that no member has had.
    async fn allocate(&self) -> Result<u64, ProposeError> {
        loop {
            let request = RequestId(uuid::Uuid::now_v7().into_bytes());
            let allocate = CommandKind::AllocateMemberId { request };
            match self.replica.propose(allocate).await? {
                Outcome::Member(id) if id > FOUNDER => return Ok(id),
                Outcome::Member(_) => {}
                other => {
                    let why = format!("no member id was given: {other:?}");
                    return Err(ProposeError::Unavailable(why));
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
        let passed_on = self.was_passed_on(&request)?;
        let message = request.into_inner();
        self.replica.level().admit(message.newest_level)?;
        let refusal = clones::refusal(&self.replica, &message.host, &message.machine);
        if let Some(why) = refusal.await {
            return Err(Status::already_exists(why));
        }
        match self.allocate().await {
            Ok(member_id) => {
                tracing::info!(member_id, address = message.address, "admitted");
                let cluster_id = self.replica.addressee().cluster_id.clone();
                Ok(Response::new(AdmitResponse {
                    cluster_id,
                    member_id,
                }))
            }
            Err(ProposeError::NotLeader(leader)) => {
                let (mut client, request) = self.pass_on(leader, passed_on, message)?;
                client.admit(request).await
            }
            Err(error) => Err(Status::unavailable(error.to_string())),
        }
    }

    async fn enlist(
        &self,
        request: Request<EnlistRequest>,
    ) -> Result<Response<EnlistResponse>, Status> {
        let passed_on = self.was_passed_on(&request)?;
        let message = request.into_inner();
        if message.cluster_id != self.replica.addressee().cluster_id {
            return Err(Status::failed_precondition("this is another cluster"));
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
        let leads = self.replica.leadership().borrow().leading().is_some();
        let listed = self.replica.membership().get_node(&member_id).cloned();
        if let Some(listed) = listed.filter(|listed| leads && listed.address != address) {
            self.check_alone(member_id, process, &listed.address)
                .await?;
        }
        match self
            .replica
            .enlist(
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
                let (mut client, request) = self.pass_on(leader, passed_on, message)?;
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
            machine: machine(),
            is_led: self.replica.is_led(),
            is_paused: self.replica.read(StateMachine::is_paused),
        }))
    }

    async fn meet(&self, request: Request<Roster>) -> Result<Response<Roster>, Status> {
        let told = request.into_inner();
        let addressee = self.replica.addressee();
        if told.cluster_id != addressee.cluster_id {
            // That much anybody may know.
            return Ok(Response::new(Roster {
                cluster_id: addressee.cluster_id.clone(),
                member_id: addressee.member_id,
                ..Roster::default()
            }));
        }
        let roster = self.replica.roster();
        let asks = told.sightings.iter();
        let mut asks = asks.filter(|it| it.member_id == told.member_id);
        let (process, address) = asks.next().map_or((0, ""), |it| (it.process, &it.address));
        let known = roster.sighting(told.member_id);
        if known.process != process && known.address != address {
            self.check_alone(told.member_id, process, &known.address)
                .await?;
        }
        let failed = |error: &dyn std::fmt::Display| {
            self.replica.fail(error);
            Status::unavailable(error.to_string())
        };
        roster.check(&told).map_err(|error| failed(&error))?;
        let kept = self.replica.note_promises().and_then(|()| {
            let known = roster.message();
            roster.learn(told).map(|()| known)
        });
        kept.map(Response::new).map_err(|error| failed(&error))
    }

    async fn take_back(
        &self,
        request: Request<TakeBackRequest>,
    ) -> Result<Response<TakeBackResponse>, Status> {
        let TakeBackRequest { cluster_id, after } = request.into_inner();
        if cluster_id != self.replica.addressee().cluster_id {
            return Err(Status::failed_precondition("this is another cluster"));
        }
        let after = after.ok_or_else(|| Status::invalid_argument("no entry is named"))?;
        let following = self
            .replica
            .log()
            .following(codec::raft::read_log_id(after));
        let following = following.map_err(|error| Status::unavailable(error.to_string()))?;
        let following = following.ok_or_else(|| Status::not_found("that entry is not here"))?;
        let entries = following.iter().map(codec::raft::entry).collect();
        Ok(Response::new(TakeBackResponse { entries }))
    }
}
