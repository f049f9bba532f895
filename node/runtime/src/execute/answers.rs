//! What is kept on this host of calls that outlive their engine: needed until the log has their results, and forgotten then.

use std::sync::Arc;
use std::time::Duration;

use anneal_provider::Hosts;
use anneal_statemachine::StateMachine;
use anneal_statemachine::id::InstanceId;
use anneal_store::{cluster_id::when_made, replica::Replica};

use super::order::Surroundings;

/// A few answers more on disk do no harm.
const EVERY: Duration = Duration::from_secs(10 * 60);
/// The engine may not know of its results yet when it begins, or some calls still run: what is needed then is soon looked at again.
const AT_FIRST: Duration = Duration::from_secs(5);

/// Forgets them now and then, for as long as this engine runs.
pub(super) async fn keep_forgetting(replica: Replica, surroundings: Surroundings) {
    let Some(hosts) = surroundings.registry.hosts().cloned() else {
        return std::future::pending().await;
    };
    let mut wait = AT_FIRST;
    loop {
        let (hosts, replica) = (Arc::clone(&hosts), replica.clone());
        let surroundings = surroundings.clone();
        let forgotten =
            tokio::task::spawn_blocking(move || forget(&*hosts, &replica, &surroundings));
        if let Ok(Err(error)) = forgotten.await {
            anneal_telemetry::debug!(%error, "what is kept of calls can't be looked through");
        }
        tokio::time::sleep(wait).await;
        wait = (wait * 2).min(EVERY);
    }
}

fn forget(
    hosts: &dyn Hosts,
    replica: &Replica,
    surroundings: &Surroundings,
) -> std::io::Result<()> {
    hosts.forget_calls(&surroundings.host_dir, &|key| {
        let (_, applied_index) = replica.progress();
        replica.read(|machine| is_needed(machine, &surroundings.cluster_id, applied_index, key))
    })
}

/// Whether the result of the call with this key may be asked for, as far as this cluster can tell. An engine of the host may know
/// of later entries than this one.
fn is_needed(machine: &StateMachine, cluster_id: &str, applied_index: u64, key: &str) -> bool {
    let Some((instance, effect)) = parts(cluster_id, key) else {
        return true;
    };
    let instance = machine.instance(instance);
    let under_way = instance.and_then(|instance| instance.row.effect.as_ref());
    effect > applied_index || under_way.is_some_and(|it| it.key == effect)
}

/// The instance and the effect that a key is for; none if it is another cluster's.
fn parts(cluster_id: &str, key: &str) -> Option<(InstanceId, u64)> {
    let mut parts = key.rsplitn(4, '-');
    let effect = parts.next()?.parse().ok()?;
    let _action = parts.next()?;
    let instance = InstanceId(parts.next()?.parse().ok()?);
    let is_ours = parts.next()? == when_made(cluster_id, instance);
    is_ours.then_some((instance, effect))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_tells_what_it_is_for() {
        let id = "00ff";
        let ours = format!("{}-7-create-12", when_made(id, InstanceId(7)));
        assert_eq!(parts(id, &ours), Some((InstanceId(7), 12)));
        assert_eq!(parts(id, "11ee-7-create-12"), None);
        assert_eq!(parts(id, "00ff"), None);
        let machine = StateMachine::new();
        assert!(!is_needed(&machine, id, 12, &ours), "it is forgotten");
        assert!(is_needed(&machine, id, 11, &ours), "it is not known yet");
        assert!(is_needed(&machine, id, 12, "11ee-7-create-12"));
    }
}
