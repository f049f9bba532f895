//! Whose a data directory is: settled when it is fresh, and for good.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use anneal_proto::{
    log::v1::{Identity, Standing},
    peer::v1::AdmitRequest,
};
use anneal_runtime::host::{Host, machine};
use anneal_statemachine::level::NEWEST;
use anneal_store::{
    network::{Channels, identify::client},
    storage::log::LogStore,
};
use tonic::{Code, Status};

use super::{Config, MemberError, meet::innermost};

/// The id of a cluster's first member. No later one gets it: those are larger.
pub(crate) const FOUNDER: u64 = 1;
/// One member is asked for no longer.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);
/// Why it is not let in is said again after this.
const TELL_AGAIN: Duration = Duration::from_secs(30);
/// Before all are asked again.
const ASK_AGAIN: Duration = Duration::from_millis(500);

/// The identity of a fresh directory, given before anything else is in it.
pub(super) async fn settle(
    log: &LogStore,
    config: &Config,
    address: &str,
    channels: &Channels,
) -> Result<Identity, MemberError> {
    if log.last().is_some() {
        return Err(MemberError::Nameless);
    }
    let identity = if config.join.is_empty() {
        found()
    } else {
        join(config, address, channels).await?
    };
    log.set_identity(&identity)?;
    Ok(identity)
}

fn found() -> Identity {
    Identity {
        cluster_id: uuid::Uuid::new_v4().simple().to_string(),
        member_id: FOUNDER,
        founder: true,
        becomes_voter: true,
        ..Identity::default()
    }
}

/// Asks until somebody lets it in, or says that it never will be.
async fn join(
    config: &Config,
    address: &str,
    channels: &Channels,
) -> Result<Identity, MemberError> {
    let host = Host::of(config.host_id.as_deref());
    let host = host.found().filter(|_| config.capacity > 0);
    let request = AdmitRequest {
        address: address.to_owned(),
        newest_level: NEWEST,
        host: host.unwrap_or_default().to_owned(),
        machine: machine(),
    };
    let mut told: HashMap<&str, (String, Instant)> = HashMap::new();
    loop {
        for asked in &config.join {
            match admit(channels, asked, request.clone()).await {
                Ok((cluster_id, member_id)) => {
                    return Ok(Identity {
                        cluster_id,
                        member_id,
                        founder: false,
                        join: config.join.clone(),
                        becomes_voter: !config.learner,
                        before: Vec::new(),
                        standing: Standing::Joins.into(),
                    });
                }
                Err(status)
                    if matches!(status.code(), Code::Unimplemented | Code::AlreadyExists) =>
                {
                    return Err(MemberError::NotLetIn(status.message().into()));
                }
                Err(status) => {
                    let why = innermost(&status);
                    let known = told.get(asked.as_str());
                    if known.is_none_or(|(of, at)| *of != why || at.elapsed() > TELL_AGAIN) {
                        tracing::warn!(asked, error = why, "not let in yet; asking on");
                        told.insert(asked, (why, Instant::now()));
                    }
                }
            }
        }
        tokio::time::sleep(ASK_AGAIN).await;
    }
}

async fn admit(
    channels: &Channels,
    asked: &str,
    request: AdmitRequest,
) -> Result<(String, u64), Status> {
    let mut client = client(channels, asked)?;
    let answer = tokio::time::timeout(ASK_TIMEOUT, client.admit(request)).await;
    let answer = answer
        .map_err(|_| Status::deadline_exceeded("no answer"))??
        .into_inner();
    Ok((answer.cluster_id, answer.member_id))
}
