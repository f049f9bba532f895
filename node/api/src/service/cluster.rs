//! The `Cluster` service: membership, status and cluster-wide operations.

use anneal_changes::submission::{SubmitError, request_id};
use anneal_proto::v1::{self, cluster_client::ClusterClient, cluster_server::Cluster};
use anneal_runtime::queue;
use anneal_statemachine::{
    access,
    command::CommandKind,
    id::{RequestId, Text},
    row::LeaseState,
    view::EngineView,
};
use anneal_store::{
    cluster_id,
    network::{
        Channels,
        identify::{find_member_with_leader, find_tls_server},
    },
    replica::{
        MemberView, MembershipError, ProposeError, RaiseError, ReadError, Role, blocking_members,
    },
};
use anneal_telemetry::{clock::now_ms, totals::Totals};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status};

use super::{
    Api,
    forward::{CallRoute, on_leader, route_call},
    reads::{begin_read, outage_status},
};
use crate::{
    access::permit::{Permit, authorize},
    status::{membership_error_status, read_error_status, status, storage_error_status, to_status},
};

/// Maximum number of unapplied log entries that a healthy member may have. Allows for short bursts
/// of load.
const MAX_HEALTHY_LAG: u64 = 1000;
/// Header set by a client that needs only the cluster's id, and no answer from other members.
const ID_ONLY: &str = "anneal-id-only";

#[tonic::async_trait]
impl Cluster for Api {
    type BackupStream = ReceiverStream<Result<v1::BackupChunk, Status>>;

    async fn members(
        &self,
        request: Request<v1::MembersRequest>,
    ) -> Result<Response<v1::MembersReply>, Status> {
        begin_read(&self.replica, authorize(request)?.local).await?;
        let drained = self.replica.read(|state| state.drained().to_vec());
        let members = self
            .replica
            .members()
            .await
            .into_iter()
            .map(|member| v1::Member {
                id: member.id,
                address: member.address,
                role: member.role.as_str().to_owned(),
                last_log_index: member.last_log_index,
                applied_index: member.applied_index,
                reachable: member.reachable,
                becomes_voter: member.becomes_voter,
                drained: drained.contains(&member.id),
            });
        let cluster = self.replica.cluster();
        Ok(Response::new(v1::MembersReply {
            members: members.collect(),
            cluster_id: cluster.cluster_id,
            leader: cluster.leader.unwrap_or_default(),
        }))
    }

    async fn status(
        &self,
        request: Request<v1::MembersRequest>,
    ) -> Result<Response<v1::ClusterStatus>, Status> {
        let permit = Permit::from_request(&request)?;
        let is_id_only = request.metadata().contains_key(ID_ONLY);
        begin_read(&self.replica, authorize(request)?.local).await?;
        let cluster = self.replica.cluster();
        if is_id_only {
            return Ok(Response::new(v1::ClusterStatus {
                cluster_id: cluster.cluster_id,
                ..Default::default()
            }));
        }
        let (totals, feature_level, paused) = self
            .replica
            .read(|state| (Totals::of(state), state.feature_level(), state.is_paused()));
        let behind = cluster.last_log_index.saturating_sub(cluster.applied_index);
        let (releases, mut alarms) = self.releases(feature_level).await;
        super::approvals::redact_alarms(&permit, &mut alarms);
        Ok(Response::new(v1::ClusterStatus {
            cluster_id: cluster.cluster_id,
            leader: cluster.leader.unwrap_or_default(),
            term: cluster.term,
            answered_by: cluster.answered_by,
            last_log_index: cluster.last_log_index,
            applied_index: cluster.applied_index,
            snapshot_index: cluster.checkpoint_index,
            voters: u32::try_from(cluster.voters).unwrap_or(u32::MAX),
            learners: u32::try_from(cluster.learners).unwrap_or(u32::MAX),
            stacks: totals.stacks,
            resources: totals.resources,
            in_flight: totals.running,
            feature_level,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            healthy: self.replica.has_active_leader()
                && self.replica.level().is_live()
                && behind <= MAX_HEALTHY_LAG,
            releases,
            paused,
            restored: Some(self.replica.read(|state| state.is_restored())),
            alarms,
        }))
    }

    async fn upgrade(
        &self,
        request: Request<v1::UpgradeRequest>,
    ) -> Result<Response<v1::UpgradeReply>, Status> {
        // Check locally that an upgrade is possible, before forwarding the request to the leader. A
        // leader on the previous release does not know the next level. This member can report
        // which members need a newer release.
        begin_read(&self.replica, false).await?;
        self.replica
            .next_level()
            .await
            .map_err(upgrade_error_status)?;
        let v1::UpgradeRequest {} = on_leader!(self, request, ClusterClient, upgrade);
        let before = self.replica.level().get();
        let feature_level = self
            .replica
            .raise_level()
            .await
            .map_err(upgrade_error_status)?;
        Ok(Response::new(v1::UpgradeReply {
            feature_level,
            changed: feature_level != before,
        }))
    }

    async fn promote(
        &self,
        request: Request<v1::MemberVerbRequest>,
    ) -> Result<Response<v1::MemberVerbReply>, Status> {
        let message = on_leader!(
            self,
            request,
            ClusterClient,
            promote,
            forward_without_timeout
        );
        let member = self.find_member(&message).await?;
        let changed = member.role == Role::Learner;
        self.replica
            .promote(member.id)
            .await
            .map_err(membership_error_status)?;
        Ok(self.verb_reply(changed))
    }

    async fn demote(
        &self,
        request: Request<v1::MemberVerbRequest>,
    ) -> Result<Response<v1::MemberVerbReply>, Status> {
        let message = on_leader!(
            self,
            request,
            ClusterClient,
            demote,
            forward_without_timeout
        );
        let member = self.find_member(&message).await?;
        let changed = member.role != Role::Learner;
        self.replica
            .demote(member.id)
            .await
            .map_err(membership_error_status)?;
        Ok(self.verb_reply(changed))
    }

    async fn remove(
        &self,
        request: Request<v1::MemberVerbRequest>,
    ) -> Result<Response<v1::MemberVerbReply>, Status> {
        let message = on_leader!(
            self,
            request,
            ClusterClient,
            remove,
            forward_without_timeout
        );
        let id = self.find_member(&message).await?.id;
        // Drain the member first, so that no new work is assigned to its engine. The engine's lease
        // outlives the removal, so the engine could otherwise get work that it can never report
        // back.
        let was_drained = self.replica.read(|state| state.drained().contains(&id));
        if !was_drained && let Err(error) = self.drain_member(&message, true).await {
            // Remove the member anyway, because draining only avoids a delay.
            anneal_telemetry::debug!(%error, "failed to drain the member before removal");
        }
        match self.replica.remove(id).await {
            Ok(()) => Ok(self.verb_reply(true)),
            // Leave the member drained, because the client retries the removal on the new leader.
            Err(error @ MembershipError::NotLeader(_)) => Err(membership_error_status(error)),
            Err(error) => {
                if !was_drained {
                    self.drain_member(&message, false).await?;
                }
                Err(membership_error_status(error))
            }
        }
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::MemberVerbRequest>,
    ) -> Result<Response<v1::MemberVerbReply>, Status> {
        let message = on_leader!(
            self,
            request,
            ClusterClient,
            transfer_leader,
            forward_without_timeout
        );
        let to = if message.member == 0 && message.address.is_empty() {
            None
        } else {
            Some(self.find_member(&message).await?.id)
        };
        let before = self.replica.member_id();
        let leader = self
            .replica
            .transfer_leader(to)
            .await
            .map_err(membership_error_status)?;
        Ok(Response::new(v1::MemberVerbReply {
            leader: leader.member_id,
            changed: leader.member_id != before,
        }))
    }

    async fn activity(
        &self,
        request: Request<v1::MembersRequest>,
    ) -> Result<Response<v1::ActivityReply>, Status> {
        authorize(request)?;
        let queue_age = queue::age(&self.replica);
        Ok(Response::new(v1::ActivityReply {
            queue_age_ms: u64::try_from(queue_age.as_millis()).unwrap_or(u64::MAX),
            ..self.replica.activity().last_hour(now_ms())
        }))
    }

    async fn engines(
        &self,
        request: Request<v1::MembersRequest>,
    ) -> Result<Response<v1::EnginesReply>, Status> {
        begin_read(&self.replica, authorize(request)?.local).await?;
        let membership = self.replica.membership();
        let unreachable = self.unreachable_without_leader().await;
        let engines = self.replica.read(|state| {
            // Hide an engine if its lease has expired and its member has left the cluster. Keep
            // showing the engine while resources remain on its host, because the operator must then
            // run `anneal engine forget` for that host.
            let is_relevant = |view: &EngineView<'_>| {
                view.row.lease != LeaseState::Expired
                    || membership.get_node(&view.engine.member).is_some()
                    || state.is_host_lost(&view.row.host)
            };
            // A restored member reuses a member id, and so replaces the engine of a lost host.
            let hosts = state.hosts_without_engine().map(|host| v1::Engine {
                host_id: host.to_string(),
                lease: LeaseState::Expired.as_str().to_owned(),
                ..v1::Engine::default()
            });
            state
                .engines()
                .filter(is_relevant)
                .map(|view| v1::Engine {
                    member_id: view.engine.member,
                    incarnation: view.engine.incarnation,
                    address: view.row.address.to_string(),
                    host_id: view.row.host.to_string(),
                    lease: view.row.lease.as_str().to_owned(),
                    capacity: match view.row.lease {
                        LeaseState::Expired => 0,
                        LeaseState::Live | LeaseState::Draining => view.row.capacity,
                    },
                    in_flight: u32::try_from(view.in_flight).unwrap_or(u32::MAX),
                    labels: labels(&view.row.labels),
                    unreachable: view.row.lease != LeaseState::Expired
                        && unreachable.contains(&view.engine.member),
                })
                .chain(hosts)
                .collect()
        });
        Ok(Response::new(v1::EnginesReply { engines }))
    }

    async fn forget_host(
        &self,
        request: Request<v1::ForgetHostRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, ClusterClient, forget_host);
        let request = request_id(&message.request_id).map_err(to_status)?;
        let host = message.host_id.into();
        let kind = CommandKind::ForgetHost { request, host };
        let committed = self
            .submitter
            .commit_accepted(kind)
            .await
            .map_err(to_status)?;
        Ok(Response::new(v1::ChangeReply {
            changed: true,
            index: committed.index,
            ..Default::default()
        }))
    }

    async fn preview_forget_host(
        &self,
        request: Request<v1::ForgetHostRequest>,
    ) -> Result<Response<v1::ForgetHostPreview>, Status> {
        let host = authorize(request)?.host_id;
        begin_read(&self.replica, false).await?;
        let preview = self
            .replica
            .read(|state| super::forget_host::preview(state, &host));
        preview
            .map(Response::new)
            .map_err(|rejection| to_status(rejection.into()))
    }

    async fn backup(
        &self,
        request: Request<v1::MembersRequest>,
    ) -> Result<Response<Self::BackupStream>, Status> {
        begin_read(&self.replica, authorize(request)?.local).await?;
        super::backup::check_hides_signing_key(self).await?;
        Ok(Response::new(super::backup::chunks(self)))
    }

    async fn plans(
        &self,
        request: Request<v1::PlansRequest>,
    ) -> Result<Response<v1::PlansReply>, Status> {
        self.list_plans(request).await.map(Response::new)
    }

    async fn cancel_plan(
        &self,
        request: Request<v1::CancelPlanRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        self.cancel_active_plan(request).await.map(Response::new)
    }

    async fn clear_alarm(
        &self,
        request: Request<v1::ClearAlarmRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = authorize(request)?;
        let (mut changed, mut failure) = (false, None);
        for member in self.replica.members().await {
            if message.member == 0 || message.member == member.id {
                let name = message.name.clone();
                let cleared = self.replica.clear_alarm(member.id, &member.address, name);
                match cleared.await {
                    Ok(was) => changed |= was,
                    Err(error) => failure = Some((member.id, error)),
                }
            }
        }
        // A member that could not be asked may be the one that has the alarm.
        if let Some((member, error)) = failure.filter(|_| !changed) {
            let text = format!(
                "cannot ask member {member} to clear the alarm: {}",
                error.message()
            );
            return Err(status(
                Code::FailedPrecondition,
                "member_unreachable",
                &text,
            ));
        }
        Ok(Response::new(v1::ChangeReply {
            changed,
            ..Default::default()
        }))
    }

    async fn audit(
        &self,
        request: Request<v1::AuditRequest>,
    ) -> Result<Response<v1::AuditReply>, Status> {
        let permit = Permit::from_request(&request)?;
        let message = authorize(request)?;
        begin_read(&self.replica, false).await?;
        super::audit::page(&self.replica, &permit, &message).map(Response::new)
    }

    async fn drain(
        &self,
        request: Request<v1::MemberVerbRequest>,
    ) -> Result<Response<v1::MemberVerbReply>, Status> {
        let message = on_leader!(self, request, ClusterClient, drain);
        self.drain_member(&message, true).await
    }

    async fn undrain(
        &self,
        request: Request<v1::MemberVerbRequest>,
    ) -> Result<Response<v1::MemberVerbReply>, Status> {
        let message = on_leader!(self, request, ClusterClient, undrain);
        self.drain_member(&message, false).await
    }

    async fn configure(
        &self,
        request: Request<v1::ClusterConfiguration>,
    ) -> Result<Response<v1::ClusterConfiguration>, Status> {
        let message = on_leader!(self, request, ClusterClient, configure);
        self.change_settings(message).await.map(Response::new)
    }

    async fn pause(
        &self,
        request: Request<v1::ClusterVerbRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, ClusterClient, pause);
        self.set_cluster_paused(&message, true).await
    }

    async fn resume(
        &self,
        request: Request<v1::ClusterVerbRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, ClusterClient, resume);
        self.check_previous_cluster_stopped().await?;
        self.set_cluster_paused(&message, false).await
    }

    async fn providers(
        &self,
        request: Request<v1::ProvidersRequest>,
    ) -> Result<Response<v1::ProvidersReply>, Status> {
        let caller = Permit::from_request(&request)?.caller;
        let v1::ProvidersRequest {
            r#type: type_filter,
            namespace,
        } = authorize(request)?;
        let namespace =
            Some(&*namespace).filter(|name| caller.has_role(access::Role::Viewer, Some(name)));
        let registry = self
            .submitter
            .compiler(namespace.unwrap_or_default())
            .registry;
        let types = super::provider_types::list(&registry, &type_filter)?;
        Ok(Response::new(v1::ProvidersReply { types }))
    }
}

fn labels(labels: &[(Text, Text)]) -> Vec<String> {
    let one = |(name, value): &(Text, Text)| format!("{name}={value}");
    labels.iter().map(one).collect()
}

fn upgrade_error_status(error: RaiseError) -> Status {
    let message = error.to_string();
    match error {
        RaiseError::HeldBack { .. } => {
            status(Code::FailedPrecondition, "level_held_back", &message)
        }
        RaiseError::Propose(ProposeError::NotLeader(hint)) => {
            read_error_status(ReadError::NotLeader(hint))
        }
        RaiseError::Propose(_) => status(Code::Unavailable, "no_quorum", &message),
        RaiseError::Storage(_) => storage_error_status(message),
    }
}

impl Api {
    /// Returns the unreachable members if the cluster has no active leader, and an empty list
    /// otherwise. Only a leader can expire leases, so without a leader the engines of these members
    /// would still appear to be live.
    async fn unreachable_without_leader(&self) -> Vec<u64> {
        if self.replica.has_active_leader() {
            return Vec::new();
        }
        let members = self.replica.members().await.into_iter();
        let unreachable = members.filter(|member| !member.reachable);
        unreachable.map(|member| member.id).collect()
    }

    /// Checks that the cluster this one was restored from has stopped. Otherwise both clusters
    /// would manage the same resources.
    async fn check_previous_cluster_stopped(&self) -> Result<(), Status> {
        let own = &self.replica.addressee().cluster_id;
        let Some(before) = cluster_id::predecessor_id(own) else {
            return Ok(());
        };
        let addresses = || self.previous_addresses.iter().cloned();
        let refuse = |text: String| {
            Err(status(
                Code::FailedPrecondition,
                "cluster_before_works",
                &text,
            ))
        };
        let mut running =
            find_member_with_leader(self.replica.channels(), before, addresses()).await;
        if running.is_none() && self.has_tls {
            running = find_member_with_leader(&Channels::new(None), before, addresses()).await;
        }
        if let Some(address) = running {
            return refuse(format!(
                "the cluster from which this cluster was restored is still running: {address} is \
                 reachable and has a leader. Both clusters would manage the same resources. Stop \
                 all members of the old cluster first, or leave this cluster paused"
            ));
        }
        if !self.has_tls
            && let Some(address) = find_tls_server(addresses()).await
        {
            return refuse(format!(
                "the cluster from which this cluster was restored may still be running: the \
                 address {address} of its member answers with TLS, but this member has no TLS \
                 settings. Stop all members of the old cluster first, or restart this member with \
                 the old cluster's TLS settings"
            ));
        }
        Ok(())
    }

    /// Pauses or resumes the whole cluster.
    async fn set_cluster_paused(
        &self,
        message: &v1::ClusterVerbRequest,
        paused: bool,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let request = request_id(&message.request_id).map_err(to_status)?;
        let was = self.replica.read(|state| state.is_paused());
        let kind = CommandKind::PauseCluster { request, paused };
        let committed = self.submitter.commit_accepted(kind).await;
        let committed = committed.map_err(to_status)?;
        let stored = self.submitter.accepted_request(request);
        Ok(Response::new(v1::ChangeReply {
            changed: stored.map_or(was != paused, |row| !row.details.is_unchanged),
            index: committed.index,
            ..Default::default()
        }))
    }

    /// Queries each cluster member for its software version, the feature levels that it supports,
    /// and its active alarms.
    async fn releases(&self, feature_level: u32) -> (Vec<v1::MemberRelease>, Vec<v1::Alarm>) {
        let mut members = self.replica.releases().await;
        let mut alarms = Vec::new();
        for member in &mut members {
            alarms.extend(member.alarms.drain(..).map(|alarm| v1::Alarm {
                member: member.id,
                name: alarm.name,
                since_ms: alarm.since_ms,
                text: alarm.text,
            }));
        }
        let differing = self.replica.diverged_members();
        let holding_back = blocking_members(&members, feature_level);
        let holding_back: Vec<u64> = holding_back.iter().map(|member| member.id).collect();
        let releases = members.into_iter().map(|member| {
            let reachable = member.release.is_some();
            let (version, newest_level) = member.release.map_or_else(Default::default, |release| {
                (release.version, release.newest_level)
            });
            v1::MemberRelease {
                id: member.id,
                address: member.address,
                reachable,
                version,
                newest_level,
                holds_back: holding_back.contains(&member.id),
                differs_at: differing.get(&member.id).copied().unwrap_or_default(),
            }
        });
        (releases.collect(), alarms)
    }

    /// Drains a member's engine, or returns the engine to service.
    async fn drain_member(
        &self,
        message: &v1::MemberVerbRequest,
        drained: bool,
    ) -> Result<Response<v1::MemberVerbReply>, Status> {
        let member = self.find_member(message).await?.id;
        let was = self.replica.read(|state| state.drained().contains(&member));
        let request = RequestId(uuid::Uuid::now_v7().into_bytes());
        let kind = CommandKind::DrainMember {
            request,
            member,
            drained,
        };
        let committed = self.submitter.commit_accepted(kind).await;
        committed.map_err(to_status)?;
        Ok(self.verb_reply(was != drained))
    }

    /// Finds the member that a request identifies by id or address.
    async fn find_member(&self, message: &v1::MemberVerbRequest) -> Result<MemberView, Status> {
        if message.member == 0 && message.address.is_empty() {
            let text = "specify a member by id or by address".to_owned();
            return Err(to_status(SubmitError::Argument(text)));
        }
        let members = self.replica.members().await;
        if members.is_empty() {
            return Err(outage_status(
                &self.replica,
                "this member has not received the cluster membership yet",
            )
            .await);
        }
        let found = members.into_iter().find(|member| match message.member {
            0 => member.address == message.address,
            id => member.id == id,
        });
        found.ok_or_else(|| {
            let which = match message.member {
                0 => message.address.clone(),
                id => id.to_string(),
            };
            let text = format!("there is no member {which}");
            status(Code::NotFound, "no_such_member", &text)
        })
    }

    fn verb_reply(&self, changed: bool) -> Response<v1::MemberVerbReply> {
        let leader = self.replica.cluster().leader.unwrap_or_default();
        Response::new(v1::MemberVerbReply { leader, changed })
    }
}
