//! What members say of themselves when another asks: how far they are, and what they run.

use std::time::Duration;

use anneal_proto::peer::v1::{
    ClearAlarmRequest, MemberAlarm, ProgressRequest, ProgressResponse, StateDigest,
    peer_client::PeerClient,
};
use anneal_statemachine::level::NEWEST;
use anneal_telemetry::alarms::Alarm;

use super::Replica;
use crate::network::{Addressee, Purpose};

/// A listing does not wait longer for one member.
const PATIENCE: Duration = Duration::from_millis(500);

impl Replica {
    /// What this member says.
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

    /// Clears an alarm of a member. Whether it was there.
    ///
    /// # Errors
    /// It does not answer, or its release has no alarms.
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
        let answer = tokio::time::timeout(PATIENCE, client.clear_alarm(request)).await;
        let answer = answer.map_err(|_| tonic::Status::unavailable("it does not answer"))?;
        Ok(answer?.into_inner().changed)
    }

    /// What a member says; `None`: it does not answer.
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
        let answer = tokio::time::timeout(PATIENCE, client.progress(request)).await;
        Some(answer.ok()?.ok()?.into_inner())
    }
}

fn alarm(alarm: Alarm) -> MemberAlarm {
    MemberAlarm {
        name: alarm.name.to_owned(),
        since_ms: alarm.since_ms,
        text: alarm.text,
    }
}
