//! Cleans up the on-disk records of provider calls.
//!
//! Some calls keep running after their engine dies, and leave a record on the host from which their
//! outcome can be recovered. The record is obsolete once the call's result is in the Raft log.

use std::sync::Arc;
use std::time::Duration;

use anneal_provider_core::Hosts;
use anneal_statemachine::StateMachine;
use anneal_statemachine::id::InstanceId;
use anneal_store::{cluster_id::id_at_creation, replica::Replica};

use super::request::ProviderEnv;

/// Maximum interval between cleanups. A few stale records on disk are harmless.
const MAX_INTERVAL: Duration = Duration::from_secs(10 * 60);
/// Initial interval between cleanups of the on-disk records of provider calls.
///
/// The cleanup at startup cannot remove the records of calls that are still running or whose
/// results are not applied yet. A short interval removes those records soon afterwards.
const INITIAL_INTERVAL: Duration = Duration::from_secs(5);

/// Periodically removes obsolete call records. Runs until the executor stops.
pub(super) async fn run_cleanup(replica: Replica, env: ProviderEnv) {
    let Some(hosts) = env.registry.hosts().cloned() else {
        return std::future::pending().await;
    };
    let mut wait = INITIAL_INTERVAL;
    loop {
        let (hosts, replica) = (Arc::clone(&hosts), replica.clone());
        let env = env.clone();
        let cleanup = tokio::task::spawn_blocking(move || remove_obsolete(&*hosts, &replica, &env));
        if let Err(error) = cleanup.await.unwrap_or_else(|panic| Err(panic.into())) {
            anneal_telemetry::warn!(%error, "failed to clean up call records");
        }
        tokio::time::sleep(wait).await;
        wait = (wait * 2).min(MAX_INTERVAL);
    }
}

fn remove_obsolete(hosts: &dyn Hosts, replica: &Replica, env: &ProviderEnv) -> std::io::Result<()> {
    hosts.forget_calls(&env.host_dir, &|key| {
        let (_, applied_index) = replica.progress();
        replica.read(|machine| is_needed(machine, &env.cluster_id, applied_index, key))
    })
}

/// Returns whether the on-disk record of the call with this idempotency key must be kept, because a
/// probe may still need the call's outcome.
///
/// Records of other clusters are always kept. So are records of calls assigned after
/// `applied_index`: another engine on the host may have started a call that this replica does not
/// know of yet.
fn is_needed(machine: &StateMachine, cluster_id: &str, applied_index: u64, key: &str) -> bool {
    let Some((instance, effect)) = parse_key(cluster_id, key) else {
        return true;
    };
    let pending = (machine.instance(instance)).and_then(|instance| instance.row.effect.as_ref());
    effect > applied_index
        || pending.is_some_and(|it| it.key == effect)
        || machine.is_call_lost(instance, effect)
}

/// Parses an idempotency key of the form `CLUSTER-INSTANCE-ACTION-EFFECT` into the instance id and
/// the effect number. Returns `None` if the key is malformed or belongs to another cluster.
fn parse_key(cluster_id: &str, key: &str) -> Option<(InstanceId, u64)> {
    let mut parts = key.rsplitn(4, '-');
    let effect = parts.next()?.parse().ok()?;
    let _action = parts.next()?;
    let instance = InstanceId(parts.next()?.parse().ok()?);
    let is_ours = parts.next()? == id_at_creation(cluster_id, instance);
    is_ours.then_some((instance, effect))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idempotency_key_identifies_instance_and_effect() {
        let id = "00ff";
        let ours = format!("{}-7-create-12", id_at_creation(id, InstanceId(7)));
        assert_eq!(parse_key(id, &ours), Some((InstanceId(7), 12)));
        assert_eq!(parse_key(id, "11ee-7-create-12"), None);
        assert_eq!(parse_key(id, "00ff"), None);
        let machine = StateMachine::new();
        assert!(
            !is_needed(&machine, id, 12, &ours),
            "the effect is finished"
        );
        assert!(
            is_needed(&machine, id, 11, &ours),
            "the entry is not applied yet"
        );
        assert!(is_needed(&machine, id, 12, "11ee-7-create-12"));
    }
}
