//! Assigns a permanent cluster id and member id to a new data directory.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use anneal_proto::{
    log::v1::{Identity, Standing},
    peer::v1::AdmitRequest,
};
use anneal_runtime::host::{Host, machine_fingerprint};
use anneal_statemachine::level::NEWEST;
use anneal_store::network::{Channels, identify::connect_admission};
use tonic::{Code, Status};

use super::{Config, MemberError, roster_exchange::root_cause};

/// The member id of a cluster's first member. All later members get larger ids.
pub(crate) const FOUNDER: u64 = 1;
/// Timeout for an admission request to a single member.
const ADMIT_TIMEOUT: Duration = Duration::from_secs(2);
/// Minimum interval between repeated log messages about the same join error.
pub(super) const LOG_REPEAT_INTERVAL: Duration = Duration::from_secs(30);
/// Delay between attempts to join the cluster.
pub(super) const JOIN_RETRY_DELAY: Duration = Duration::from_millis(500);

pub(super) fn founder_identity() -> Identity {
    Identity {
        cluster_id: uuid::Uuid::new_v4().simple().to_string(),
        member_id: FOUNDER,
        founder: true,
        becomes_voter: true,
        ..Identity::default()
    }
}

/// Requests admission from the `--join` addresses until a member accepts or permanently rejects the
/// request.
pub(super) async fn join(
    config: &Config,
    address: &str,
    channels: &Channels,
) -> Result<Identity, MemberError> {
    let mut logged: HashMap<&str, (String, Instant)> = HashMap::new();
    loop {
        for join_address in &config.join {
            let reason = match request_admission(config, address, join_address, channels).await? {
                Ok(identity) => return Ok(identity),
                Err(status) => root_cause(&status),
            };
            let last_logged = logged.get(join_address.as_str());
            if last_logged
                .is_none_or(|(of, at)| *of != reason || at.elapsed() > LOG_REPEAT_INTERVAL)
            {
                tracing::warn!(
                    asked = join_address,
                    error = reason,
                    "failed to join the cluster; retrying"
                );
                logged.insert(join_address, (reason, Instant::now()));
            }
        }
        tokio::time::sleep(JOIN_RETRY_DELAY).await;
    }
}

/// Asks `peer` once to admit the member at `address`. Returns `Ok(Err(status))` if a later attempt
/// may succeed.
pub(super) async fn request_admission(
    config: &Config,
    address: &str,
    peer: &str,
    channels: &Channels,
) -> Result<Result<Identity, Status>, MemberError> {
    let host = Host::detect(config.host_id.as_deref());
    let host = host.detected_id().filter(|_| config.capacity > 0);
    let request = AdmitRequest {
        address: address.to_owned(),
        newest_level: NEWEST,
        host: host.unwrap_or_default().to_owned(),
        machine: machine_fingerprint(),
    };
    match admit(channels, peer, request).await {
        Ok((cluster_id, member_id)) => Ok(Ok(Identity {
            cluster_id,
            member_id,
            founder: false,
            join: config.contacts().cloned().collect(),
            becomes_voter: !config.learner,
            before: Vec::new(),
            standing: Standing::Joins.into(),
        })),
        Err(status) if matches!(status.code(), Code::Unimplemented | Code::AlreadyExists) => {
            Err(MemberError::NotLetIn(status.message().into()))
        }
        Err(status) => Ok(Err(status)),
    }
}

async fn admit(
    channels: &Channels,
    address: &str,
    request: AdmitRequest,
) -> Result<(String, u64), Status> {
    let mut client = connect_admission(channels, address)?;
    let response = tokio::time::timeout(ADMIT_TIMEOUT, client.admit(request)).await;
    let response = response
        .map_err(|_| Status::deadline_exceeded("request timed out"))??
        .into_inner();
    Ok((response.cluster_id, response.member_id))
}
