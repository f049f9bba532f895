//! Asks which member of which cluster listens at an address.

use std::{collections::BTreeSet, time::Duration};

use anneal_proto::peer::v1::{IdentifyRequest, Roster as Told, admission_client::AdmissionClient};
use tonic::{Status, transport::Channel};

use super::{Channels, Purpose};

/// Whoever is there, and does not say who it is within this, counts as away.
const IDENTIFY_WITHIN: Duration = Duration::from_secs(2);

/// Who answered at an address.
pub struct Met {
    pub cluster_id: String,
    pub member_id: u64,
    /// 0: its release does not say.
    pub process: u64,
    /// As in `IdentifyResponse`; only there.
    pub machine: String,
    /// Its cluster works; only there.
    pub is_led: bool,
    /// Its cluster does nothing before somebody says so; only there.
    pub is_paused: bool,
    /// What it knows; `None`: its release has no roster.
    pub roster: Option<Told>,
}

/// Asks who is at an address, and tells it nothing.
pub async fn identify(channels: &Channels, address: &str) -> Result<Met, Status> {
    let mut client = client(channels, address)?;
    let answer = tokio::time::timeout(IDENTIFY_WITHIN, client.identify(IdentifyRequest {})).await;
    let answer = answer.map_err(|_| Status::deadline_exceeded("no answer"))?;
    let answer = answer?.into_inner();
    Ok(Met {
        cluster_id: answer.cluster_id,
        member_id: answer.member_id,
        process: answer.process,
        machine: answer.machine,
        is_led: answer.is_led,
        is_paused: answer.is_paused,
        roster: None,
    })
}

/// The way to a member that is known by its address only.
pub fn client(channels: &Channels, address: &str) -> Result<AdmissionClient<Channel>, Status> {
    let channel = channels.get(address, Purpose::Calls);
    let channel = channel.map_err(|error| Status::invalid_argument(error.to_string()))?;
    Ok(AdmissionClient::new(channel))
}

/// One of these addresses at which a member of this cluster answers, and the cluster works.
pub async fn where_it_works(
    channels: &Channels,
    cluster_id: &str,
    addresses: impl IntoIterator<Item = String>,
) -> Option<String> {
    let addresses: BTreeSet<String> = addresses.into_iter().collect();
    let asked = addresses.into_iter().filter(|it| !it.is_empty());
    let asked = asked.map(async |address| {
        let met = identify(channels, &address).await.ok()?;
        (met.is_led && met.cluster_id == cluster_id).then_some(address)
    });
    let answers = futures_util::future::join_all(asked).await;
    answers.into_iter().flatten().next()
}
