//! Client methods for the `Cluster` service. Membership changes are idempotent, so they carry no
//! request id.

use anneal_proto::v1::{self, cluster_client::ClusterClient};
use tonic::Streaming;

use crate::{
    call::{ResponseTimeout, SideEffect},
    client::{Client, MAX_RESPONSE_BYTES},
    endpoint::Connection,
    error::Error,
    name::RequestId,
    pages::Pages,
    stacks::stream_error,
};

/// gRPC metadata key that lets `Status` return only the cluster's id.
const ID_ONLY: &str = "anneal-id-only";

/// A backup file, streamed in chunks.
#[derive(Debug)]
pub struct Backup(Streaming<v1::BackupChunk>);

impl Backup {
    /// Returns the next chunk, or `None` at the end of the backup.
    ///
    /// # Errors
    ///
    /// Returns an error if the stream breaks. A backup cannot be resumed and must be requested
    /// again.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>, Error> {
        let chunk = self
            .0
            .message()
            .await
            .map_err(|status| stream_error(&status))?;
        Ok(chunk.map(|chunk| chunk.data.to_vec()))
    }
}

fn cluster_stub(channel: Connection) -> ClusterClient<Connection> {
    ClusterClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES)
}

macro_rules! member_verb {
    ($(#[$doc:meta])* $name:ident, $call:ident) => {
        $(#[$doc])*
        pub async fn $name(&self, member: v1::MemberVerbRequest) -> Result<v1::MemberVerbReply, Error> {
            self.read_unbounded(|channel| {
                let member = member.clone();
                async move { cluster_stub(channel).$call(member).await }
            })
            .await
            .map(tonic::Response::into_inner)
        }
    };
}

impl Client {
    /// Lists the cluster's members and their replication progress.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Unavailable`] if no member can serve the request.
    pub async fn members(&self, local: bool) -> Result<v1::MembersReply, Error> {
        self.read(|channel| async move {
            cluster_stub(channel)
                .members(v1::MembersRequest { local })
                .await
        })
        .await
    }

    /// Returns the cluster's id, without waiting for other members than the responding one.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Unavailable`] if no member can serve the request.
    pub async fn cluster_id(&self) -> Result<String, Error> {
        let status: v1::ClusterStatus = self
            .read(|channel| async move {
                let mut request = tonic::Request::new(v1::MembersRequest { local: true });
                let value = tonic::metadata::MetadataValue::from_static("1");
                request.metadata_mut().insert(ID_ONLY, value);
                cluster_stub(channel).status(request).await
            })
            .await?;
        Ok(status.cluster_id)
    }

    /// Returns the cluster's status as seen by the responding member.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Unavailable`] if no member can serve the request.
    pub async fn cluster_status(&self, local: bool) -> Result<v1::ClusterStatus, Error> {
        self.read(|channel| async move {
            cluster_stub(channel)
                .status(v1::MembersRequest { local })
                .await
        })
        .await
    }

    member_verb! {
        /// Promotes a learner to voter once it has caught up with the log.
        ///
        /// # Errors
        ///
        /// Returns an error if the member does not exist or does not catch up.
        promote, promote
    }
    member_verb! {
        /// Demotes a voter to learner.
        ///
        /// # Errors
        ///
        /// Returns an error if the member does not exist or the cluster would lose its quorum.
        demote, demote
    }
    member_verb! {
        /// Removes a member from the cluster permanently.
        ///
        /// # Errors
        ///
        /// Returns an error if the member does not exist or the cluster would lose its quorum.
        remove_member, remove
    }
    member_verb! {
        /// Transfers leadership to the given member, or to any eligible voter if the member id is 0
        /// and the address is empty.
        ///
        /// # Errors
        ///
        /// Returns an error if the member does not exist, is not a voter, or does not become leader
        /// in time.
        transfer_leader, transfer_leader
    }

    member_verb! {
        /// Drains a member, so that its engine receives no new assignments. The setting persists
        /// across restarts.
        ///
        /// # Errors
        ///
        /// Returns [`Error::NotFound`] if the member does not exist.
        drain_member, drain
    }
    member_verb! {
        /// Returns a drained member's engine to service.
        ///
        /// # Errors
        ///
        /// Returns [`Error::NotFound`] if the member does not exist.
        undrain_member, undrain
    }

    /// Clears an alarm on the given member, or on all members if `member` is 0.
    ///
    /// # Errors
    ///
    /// Returns an error if the cluster is unavailable or the caller lacks permission.
    pub async fn clear_alarm(&self, name: &str, member: u64) -> Result<bool, Error> {
        let request = v1::ClearAlarmRequest {
            name: name.to_owned(),
            member,
        };
        let reply = self.read(|channel| {
            let request = request.clone();
            async move { cluster_stub(channel).clear_alarm(request).await }
        });
        Ok(reply.await?.changed)
    }

    /// Lists the running and queued plans of `namespace`, or else of all namespaces in which the
    /// caller is an operator.
    ///
    /// # Errors
    ///
    /// Returns an error if the cluster is unavailable or the caller lacks permission.
    pub async fn active_plans(&self, namespace: Option<&str>) -> Result<v1::PlansReply, Error> {
        let request = &v1::PlansRequest {
            namespace: namespace.unwrap_or_default().to_owned(),
            all_namespaces: namespace.is_none(),
        };
        // The member waits for the other members, of which some may be unreachable.
        let send = |channel| async move { cluster_stub(channel).plans(request.clone()).await };
        let reply = (self.caller).call(ResponseTimeout::Unbounded, SideEffect::None, send);
        Ok(reply.await?.into_inner())
    }

    /// Cancels one of the [`Self::active_plans`].
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the plan has ended, or is not in `namespace`.
    pub async fn cancel_plan(&self, namespace: Option<&str>, id: &str) -> Result<(), Error> {
        let request = &v1::CancelPlanRequest {
            id: id.to_owned(),
            namespace: namespace.unwrap_or_default().to_owned(),
            all_namespaces: namespace.is_none(),
            by: self.by.to_string(),
        };
        let send =
            |channel| async move { cluster_stub(channel).cancel_plan(request.clone()).await };
        let reply = (self.caller).call(ResponseTimeout::Unbounded, SideEffect::None, send);
        reply.await.map(drop)
    }

    /// Lists audit log entries, newest first.
    ///
    /// Without a `namespace`, the listing covers all namespaces and cluster-wide operations. An
    /// empty `stack` matches every stack.
    pub fn audit(&self, namespace: Option<&str>, stack: &str) -> Pages<v1::AuditEntry> {
        let client = self.clone();
        let base_request = v1::AuditRequest {
            namespace: namespace.unwrap_or_default().to_owned(),
            all_namespaces: namespace.is_none(),
            stack: stack.to_owned(),
            ..Default::default()
        };
        Pages::new(move |page_token| {
            let client = client.clone();
            let request = v1::AuditRequest {
                before_index: page_token.parse().unwrap_or_default(),
                ..base_request.clone()
            };
            async move {
                let reply = client.read(|channel| {
                    let request = request.clone();
                    async move { cluster_stub(channel).audit(request).await }
                });
                let reply = reply.await?;
                let next = match reply.next_before_index {
                    0 => String::new(),
                    next => next.to_string(),
                };
                Ok((reply.entries, next))
            }
        })
    }

    /// Raises the cluster's feature level to the highest level that all members support.
    ///
    /// # Errors
    ///
    /// Returns an error if a member is too old or unreachable.
    pub async fn upgrade(&self) -> Result<v1::UpgradeReply, Error> {
        self.read_unbounded(|channel| async move {
            cluster_stub(channel).upgrade(v1::UpgradeRequest {}).await
        })
        .await
        .map(tonic::Response::into_inner)
    }

    /// Lists the engines and their leases.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Unavailable`] if no member can serve the request.
    pub async fn engines(&self, local: bool) -> Result<Vec<v1::Engine>, Error> {
        let reply = self
            .read(|channel| async move {
                cluster_stub(channel)
                    .engines(v1::MembersRequest { local })
                    .await
            })
            .await?;
        Ok(reply.engines)
    }

    /// Changes the settings that `wanted` specifies, and returns all settings of the cluster.
    ///
    /// # Errors
    ///
    /// Returns an error if the cluster is unavailable or the caller is not an administrator.
    pub async fn configure_cluster(
        &self,
        wanted: v1::ClusterConfiguration,
    ) -> Result<v1::ClusterConfiguration, Error> {
        // Repeating the call has no further effect.
        self.read(|channel| async move { cluster_stub(channel).configure(wanted).await })
            .await
    }

    /// Lists the objects that [`Self::forget_host`] would give up.
    ///
    /// # Errors
    ///
    /// Returns an error if the cluster is unavailable.
    pub async fn preview_forget_host(&self, host_id: &str) -> Result<v1::ForgetHostPreview, Error> {
        self.read(|channel| {
            let request = v1::ForgetHostRequest {
                host_id: host_id.to_owned(),
                ..Default::default()
            };
            async move { cluster_stub(channel).preview_forget_host(request).await }
        })
        .await
    }

    /// Declares a host permanently lost, so that its resources are recreated on other hosts.
    ///
    /// # Errors
    ///
    /// Returns an error if the host is unknown or still has a live engine.
    pub async fn forget_host(
        &self,
        request_id: &RequestId,
        host_id: &str,
    ) -> Result<v1::ChangeReply, Error> {
        let request = v1::ForgetHostRequest {
            request_id: request_id.to_string(),
            host_id: host_id.to_owned(),
        };
        self.change(request_id, |channel| {
            let request = request.clone();
            async move { cluster_stub(channel).forget_host(request).await }
        })
        .await
    }

    /// Streams a backup of the entire cluster state as a single file. Requires a cluster
    /// administrator.
    ///
    /// # Errors
    ///
    /// Returns an error if the cluster is unavailable or the caller lacks permission.
    pub async fn backup(&self) -> Result<Backup, Error> {
        let request = v1::MembersRequest { local: false };
        self.read_unbounded(|channel| async move {
            let chunks = cluster_stub(channel).backup(request).await?.into_inner();
            Ok(Backup(chunks))
        })
        .await
    }

    /// Pauses all creates, updates and deletes in every stack until [`Client::resume_cluster`] is
    /// called.
    ///
    /// # Errors
    ///
    /// Returns an error if the cluster is unavailable or the caller lacks permission.
    pub async fn pause_cluster(&self, request_id: &RequestId) -> Result<v1::ChangeReply, Error> {
        self.set_paused(request_id, true).await
    }

    /// Resumes convergence after [`Client::pause_cluster`].
    ///
    /// # Errors
    ///
    /// Returns an error if the cluster is unavailable or the caller lacks permission.
    pub async fn resume_cluster(&self, request_id: &RequestId) -> Result<v1::ChangeReply, Error> {
        self.set_paused(request_id, false).await
    }

    async fn set_paused(
        &self,
        request_id: &RequestId,
        paused: bool,
    ) -> Result<v1::ChangeReply, Error> {
        let request = v1::ClusterVerbRequest {
            request_id: request_id.to_string(),
        };
        self.change(request_id, |channel| {
            let request = request.clone();
            async move {
                if paused {
                    cluster_stub(channel).pause(request).await
                } else {
                    cluster_stub(channel).resume(request).await
                }
            }
        })
        .await
    }

    /// Returns the schemas of all resource types, or only of the type named by `only`.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the named type does not exist.
    pub async fn provider_types(&self, only: Option<&str>) -> Result<Vec<v1::ProviderType>, Error> {
        self.provider_types_in("", only).await
    }

    /// Like [`Self::provider_types`], including the types of the workers of `namespace`.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the named type does not exist.
    pub async fn provider_types_in(
        &self,
        namespace: &str,
        only: Option<&str>,
    ) -> Result<Vec<v1::ProviderType>, Error> {
        let request = v1::ProvidersRequest {
            r#type: only.unwrap_or_default().to_owned(),
            namespace: namespace.to_owned(),
        };
        let reply = self
            .read(|channel| {
                let request = request.clone();
                async move { cluster_stub(channel).providers(request).await }
            })
            .await?;
        Ok(reply.types)
    }
}
