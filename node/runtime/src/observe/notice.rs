//! What providers notice by themselves, such as the end of a process: the instance is read at once, and not only at the next
//! observation.
//!
//! What differs is told to the leader unasked, as an answer to no request. Knows nothing of what has happened.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anneal_provider::Attention;
use anneal_statemachine::StateMachine;
use anneal_statemachine::id::InstanceId;
use anneal_store::cluster_id::when_made;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::read::{Outcome, Reader};

/// The sequence of an answer that nobody has asked for: requests begin with 1.
pub(super) const UNASKED: u64 = 0;
/// An instance is read once more after each of these: it may not be settled yet in this replica, and a leader that is about to
/// go may not hear of it.
const AGAIN_AFTER_MS: [u64; 8] = [0, 250, 500, 1_000, 2_000, 4_000, 8_000, 16_000];

/// Where providers say that something has happened.
struct Noticed {
    cluster_id: Arc<str>,
    instances: mpsc::UnboundedSender<InstanceId>,
}

impl Attention for Noticed {
    fn look_at(&self, instance_id: &str) {
        // Other clusters on this host have instances of their own.
        let Some((cluster, number)) = instance_id.rsplit_once('-') else {
            return;
        };
        let instance = number.parse().map(InstanceId);
        if let Ok(instance) = instance
            && when_made(&self.cluster_id, instance) == cluster
        {
            // None is read any more once the member stops.
            let _ = self.instances.send(instance);
        }
    }

    fn cannot_watch(&self, why: &str) {
        anneal_telemetry::warn!("{why}");
    }
}

/// Has every provider watch this host, and reads what they notice, for as long as the member runs.
pub(super) async fn run(reader: Arc<Reader>) {
    let (instances, mut noticed) = mpsc::unbounded_channel();
    // Kept here, so that the channel never ends.
    let attention = Arc::new(Noticed {
        cluster_id: reader.surroundings.cluster_id.clone(),
        instances,
    });
    let mut watches = JoinSet::new();
    for provider in reader.surroundings.registry.providers() {
        let provider = Arc::clone(provider);
        let host_dir = Arc::clone(&reader.surroundings.host_dir);
        let attention = Arc::clone(&attention);
        watches.spawn(async move { provider.watch(&host_dir, &*attention).await });
    }
    let mut reads = JoinSet::new();
    // Instances that are being read, and whether more has happened to them since that began.
    let mut under_way: BTreeMap<InstanceId, bool> = BTreeMap::new();
    loop {
        let instance = tokio::select! {
            Some(instance) = noticed.recv() => {
                if let Some(more) = under_way.get_mut(&instance) {
                    *more = true;
                    continue;
                }
                instance
            }
            Some(Ok(instance)) = reads.join_next() => {
                if under_way.remove(&instance) != Some(true) {
                    continue;
                }
                instance
            }
        };
        under_way.insert(instance, false);
        let reader = Arc::clone(&reader);
        reads.spawn(async move {
            until_told(&reader, instance).await;
            instance
        });
    }
}

/// Reads an instance until it is as it should be, or the log has what differs.
async fn until_told(reader: &Reader, instance: InstanceId) {
    let mut is_told = false;
    for wait_ms in AGAIN_AFTER_MS {
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
        let is_there = |machine: &StateMachine| machine.instance(instance).is_some();
        if !reader.replica.read(is_there) {
            return;
        }
        let room = reader.room.of(&reader.replica, instance);
        let Ok(_permit) = room.acquire_owned().await else {
            return;
        };
        let settled = match reader.settled(instance) {
            Ok(settled) => settled,
            // Told, and acted on by now.
            Err(_) if is_told => return,
            Err(_) => continue,
        };
        if is_told && settled.drifted {
            return;
        }
        match reader.read(&settled).await {
            Ok(Outcome::Same) => return,
            Ok(different @ Outcome::Different(..)) => {
                is_told = true;
                let seen = settled.last_change;
                reader.tell(UNASKED, instance, seen, different).await;
            }
            Ok(Outcome::Failed(_) | Outcome::PassedOver(_)) | Err(_) => {}
        }
    }
}
