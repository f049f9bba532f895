//! Detects cloned machines. Clones share a machine id, so Anneal would treat them as one host and
//! look for one clone's local resources on the other.
//!
//! A clone that tries to join is rejected. Clones that are already members only cause a warning,
//! because they may own resources.

use std::{collections::BTreeSet, time::Duration};

use anneal_runtime::host::{Host, machine_fingerprint};
use anneal_statemachine::{id::EngineRef, row::LeaseState};
use anneal_store::{network::identify::identify, replica::Replica};
use tokio::sync::broadcast::error::RecvError;

use super::Context;

/// Delay before contacting an unreachable member again.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// How long a join request waits for existing members to report their machine fingerprint, which
/// reveals a cloned host. Members that respond too late are covered by the background check.
const ADMISSION_CHECK_TIMEOUT: Duration = Duration::from_millis(500);

/// An engine whose host id matches the host being checked.
struct SameHostEngine {
    engine: EngineRef,
    address: String,
    host: String,
}

/// Returns the unexpired engines whose host id satisfies `is_host`.
fn engines_on_host(replica: &Replica, is_host: impl Fn(&str) -> bool) -> Vec<SameHostEngine> {
    replica.read(|machine| {
        let engines = machine.engines();
        let live = engines.filter(|found| found.row.lease != LeaseState::Expired);
        let matching =
            live.filter(|found| is_host(&found.row.host) && !found.row.address.is_empty());
        let matching = matching.map(|found| SameHostEngine {
            engine: found.engine,
            address: found.row.address.to_string(),
            host: found.row.host.to_string(),
        });
        matching.collect()
    })
}

/// Returns whether the engine's member runs on a machine other than `machine`, or `None` if the
/// member is unreachable.
async fn is_on_other_machine(
    replica: &Replica,
    candidate: &SameHostEngine,
    machine: &str,
) -> Option<bool> {
    let peer = identify(replica.channels(), &candidate.address)
        .await
        .ok()?;
    // A fingerprint is empty if unavailable. Do not report a different machine in that case.
    let known = !peer.machine.is_empty() && !machine.is_empty();
    let is_expected_member = peer.member_id == candidate.engine.member;
    is_expected_member.then_some(known && peer.machine != machine)
}

/// Checks whether a different machine already uses a joining member's host id, and returns the
/// rejection message if so.
pub(super) async fn host_id_conflict(
    replica: &Replica,
    host: &str,
    machine: &str,
) -> Option<String> {
    if host.is_empty() {
        return None;
    }
    let candidates = engines_on_host(replica, |known| Host::matches_detected_id(known, host));
    let checks = candidates.iter().map(async |candidate| {
        let result = is_on_other_machine(replica, candidate, machine);
        let result = tokio::time::timeout(ADMISSION_CHECK_TIMEOUT, result).await;
        (result == Ok(Some(true))).then_some(candidate)
    });
    let results = futures_util::future::join_all(checks).await;
    let other = results.into_iter().flatten().next()?;
    Some(format!(
        "this machine has the same id as the machine on which member {} runs ({}). Cloned \
         machines share /etc/machine-id: start this member with --host-id NAME, or generate \
         a new id (remove /etc/machine-id, then run systemd-machine-id-setup)",
        other.engine.member, other.address
    ))
}

/// Logs a warning for every member that has this member's host id but runs on a different machine.
pub(super) async fn detect(context: Context) {
    if context.host.detected_id().is_none() {
        return;
    }
    tokio::select! {
        () = context.stop.cancelled() => {}
        () = compare_machines(&context) => {}
    }
}

async fn compare_machines(context: &Context) {
    let replica = &context.replica;
    let me = replica.member_id();
    let own = machine_fingerprint();
    let mut changes = replica.changes();
    let mut compared = BTreeSet::new();
    loop {
        let host = replica.read(|machine| Some(machine.engine(me)?.row.host.clone()));
        let here = engines_on_host(replica, |known| {
            host.as_ref().is_some_and(|host| **host == *known)
        });
        let others = here.into_iter().filter(|other| other.engine.member != me);
        let mut any_unreachable = false;
        for other in others {
            if compared.contains(&other.engine) {
                continue;
            }
            let Some(is_clone) = is_on_other_machine(replica, &other, &own).await else {
                any_unreachable = true;
                continue;
            };
            if is_clone {
                warn_about_clone(me, &other);
            }
            compared.insert(other.engine);
        }
        let engines_change = async {
            loop {
                match changes.recv().await {
                    Ok(changes) if !changes.engines && !changes.all => {}
                    Ok(_) | Err(RecvError::Lagged(_)) => return,
                    Err(RecvError::Closed) => std::future::pending().await,
                }
            }
        };
        tokio::select! {
            () = engines_change => {}
            () = tokio::time::sleep(RETRY_INTERVAL), if any_unreachable => {}
        }
    }
}

fn warn_about_clone(me: u64, other: &SameHostEngine) {
    tracing::warn!(
        "members {me} and {} (at {}) run on different machines with the same host id {}, so \
         Anneal may look for files, processes and commands on the wrong machine. Cloned \
         machines share /etc/machine-id: start one of the members with --host-id NAME",
        other.engine.member,
        other.address,
        other.host
    );
}
