//! Status RPCs between members: log progress, release, state digests and alarms.

use std::time::Duration;

use anneal_proto::peer::v1::{
    ClearAlarmRequest, MemberAlarm, ProgressRequest, ProgressResponse, StateDigest,
    peer_client::PeerClient,
};
use anneal_statemachine::level::NEWEST;
use anneal_telemetry::alarms::Alarm;

use super::Replica;
use crate::network::{Addressee, Purpose};

/// Timeout per member, so that an unreachable member does not stall a listing.
const RPC_TIMEOUT: Duration = Duration::from_millis(500);

impl Replica {
    /// Returns this member's own status.
    pub(crate) fn own_progress(&self) -> ProgressResponse {
        let (last_log_index, applied_index) = self.progress();
        let digests = self.digests().into_iter();
        ProgressResponse {
            last_log_index,
            applied_index,
            newest_level: NEWEST,
            release: env!("CARGO_PKG_VERSION").to_owned(),
            digests: digests
                .map(|(index, digest)| StateDigest { index, digest })
                .collect(),
            alarms: self.alarms().all().into_iter().map(alarm).collect(),
            encryption: Some(
                self.checkpoints()
                    .seals()
                    .mark(&self.addressee().cluster_id),
            ),
        }
    }

    /// Clears an alarm on the given member. Returns `true` if the alarm was active.
    ///
    /// # Errors
    ///
    /// Returns an error if the member is unreachable.
    pub async fn clear_alarm(
        &self,
        member_id: u64,
        address: &str,
        name: String,
    ) -> Result<bool, tonic::Status> {
        if member_id == self.member_id() {
            return Ok(self.alarms().clear(&name));
        }
        let cluster_id = self.addressee().cluster_id.clone();
        let request = Addressee {
            cluster_id,
            member_id,
        }
        .address(ClearAlarmRequest { name });
        let channel = self.channels().get(address, Purpose::Calls);
        let channel = channel.map_err(|error| tonic::Status::unavailable(error.to_string()))?;
        let mut client = PeerClient::new(channel);
        let response = tokio::time::timeout(RPC_TIMEOUT, client.clear_alarm(request)).await;
        let response = response
            .map_err(|_| tonic::Status::unavailable("the member did not respond in time"))?;
        Ok(response?.into_inner().changed)
    }

    /// Queries a member's status. Returns `None` if the member does not respond.
    pub async fn progress_of(&self, member_id: u64, address: &str) -> Option<ProgressResponse> {
        if member_id == self.member_id() {
            return Some(self.own_progress());
        }
        let cluster_id = self.addressee().cluster_id.clone();
        let request = Addressee {
            cluster_id,
            member_id,
        }
        .address(ProgressRequest {});
        let mut client = PeerClient::new(self.channels().get(address, Purpose::Calls).ok()?);
        let response = tokio::time::timeout(RPC_TIMEOUT, client.progress(request)).await;
        Some(response.ok()?.ok()?.into_inner())
    }
}

fn alarm(alarm: Alarm) -> MemberAlarm {
    MemberAlarm {
        name: alarm.name.to_owned(),
        since_ms: alarm.since_ms,
        text: alarm.text,
    }
}
