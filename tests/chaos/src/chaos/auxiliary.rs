//! Clients that run alongside the main load: writers of shared stacks, readers and watchers. They
//! are started and stopped as a group.

use std::{sync::Arc, time::Duration};

use tokio::task::JoinHandle;

use super::{
    content::CloudConfig,
    pacer::Pacer,
    reads::{Reader, client_of, sample},
    record::{Records, SharedRecords, lock_records},
    shared::{STACKS, WRITERS, Writer},
    watch::{Watcher, follow},
};
use crate::checker::{Recording, Scope};
use anneal_test_harness::{ClusterConnector, SeededRng};

/// Call timeout, equal to the client library's default.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

const READERS_PER_MEMBER: usize = 1;

/// The clients that run alongside the main load until the cluster has converged: writers of shared
/// stacks, readers, event watchers and a status sampler.
pub(super) struct AuxiliaryClients {
    pub(super) records: SharedRecords,
    /// Limits the request rate of the readers, the status sampler and the watchers, and signals
    /// them to stop. The writers are controlled by the `Pacer` of the main load instead.
    pub(super) pacer: Pacer,
    writers: Vec<JoinHandle<Vec<String>>>,
    readers: Vec<JoinHandle<Result<(), String>>>,
    sampler: JoinHandle<Option<()>>,
    watchers: Vec<JoinHandle<Vec<Recording>>>,
}

/// The members, cloud and stacks that the auxiliary clients use.
pub(super) struct ClientTargets<'a> {
    /// The address of every member, as `HOST:PORT`.
    pub(super) members: Vec<String>,
    /// Connection settings for the whole cluster.
    pub(super) entrance: ClusterConnector,
    /// The cloud that holds the objects.
    pub(super) outside: &'a CloudConfig,
    /// Names of the stacks that the main workload writes to.
    pub(super) stacks: Vec<String>,
}

impl AuxiliaryClients {
    /// Starts the clients. Writers run until the `load` pacer is stopped. All other clients run
    /// until [`Self::finish`].
    ///
    /// # Errors
    ///
    /// Returns an error if an address is invalid.
    pub(super) fn start(
        targets: &ClientTargets<'_>,
        chance: &mut SeededRng,
        load: &Pacer,
    ) -> Result<Self, String> {
        let records = SharedRecords::default();
        let pacer = Pacer::new(load.is_bounded());
        let watchers = watchers(targets, chance, &pacer)?;
        let mut writers = Vec::new();
        for stack in STACKS {
            for number in 0..WRITERS {
                let split = chance.split();
                let writer = Writer::new(
                    &targets.entrance,
                    split,
                    targets.outside,
                    stack,
                    number,
                    &records,
                )?;
                writers.push(tokio::spawn(writer.run(load.quota())));
            }
        }
        let mut stacks = targets.stacks.clone();
        stacks.extend(STACKS.map(str::to_owned));
        let mut readers = Vec::new();
        let mut clients = Vec::new();
        for (n, member) in targets.members.iter().enumerate() {
            for number in 0..READERS_PER_MEMBER {
                let reader = Reader {
                    name: format!("reader-{n}-{number}"),
                    member: member.clone(),
                    client: client_of(&targets.entrance, member)?,
                    chance: chance.split(),
                    stacks: stacks.clone(),
                    records: Arc::clone(&records),
                };
                readers.push(tokio::spawn(reader.run(pacer.quota())));
            }
            clients.push(client_of(&targets.entrance, member)?);
        }
        let sampler = sample(clients, Arc::clone(&records));
        let sampler = tokio::spawn(pacer.quota().unless_stopped(sampler));
        Ok(Self {
            records,
            pacer,
            writers,
            readers,
            sampler,
            watchers,
        })
    }

    /// Waits for the writers to finish and returns the violations that they found. The caller must
    /// signal them to stop first.
    ///
    /// # Errors
    ///
    /// Returns an error if a writer task failed.
    pub(super) async fn join_writers(&mut self) -> Result<Vec<String>, String> {
        let mut violations = Vec::new();
        for writer in self.writers.drain(..) {
            violations.extend(writer.await.map_err(|e| format!("a writer failed: {e}"))?);
        }
        Ok(violations)
    }

    /// Stops the readers and watchers, and returns their recordings.
    ///
    /// # Errors
    ///
    /// Returns an error if a task failed.
    pub(super) async fn finish(self) -> Result<(Records, Vec<Recording>), String> {
        self.pacer.stop();
        for reader in self.readers {
            reader
                .await
                .map_err(|e| format!("a reader failed: {e}"))??;
        }
        self.sampler.await.map_err(|e| e.to_string())?;
        let mut recordings = Vec::new();
        for watcher in self.watchers {
            let ended = watcher.await;
            recordings.extend(ended.map_err(|e| format!("a watcher failed: {e}"))?);
        }
        let records = std::mem::take(&mut *lock_records(&self.records));
        Ok((records, recordings))
    }
}

/// Starts the clients that watch the event stream. Each member gets its own watcher. Further
/// watchers cover special cases: using the client library, disconnecting, reading slowly, and
/// watching only a single stack.
fn watchers(
    targets: &ClientTargets<'_>,
    chance: &mut SeededRng,
    pacer: &Pacer,
) -> Result<Vec<JoinHandle<Vec<Recording>>>, String> {
    let client = targets.entrance.client(CALL_TIMEOUT)?;
    let mut tasks = vec![tokio::spawn(follow(client, pacer.quota()))];
    let mut watch = |name: String, scope, members, breaks, is_slow| {
        let watcher = Watcher {
            name,
            scope,
            entrance: targets.entrance.clone(),
            members,
            chance: chance.split(),
            disconnects: breaks,
            is_slow,
            idle_connection: None,
        };
        tasks.push(tokio::spawn(watcher.run(pacer.quota())));
    };
    for member in &targets.members {
        let name = format!("all-of-{member}");
        watch(name, Scope::All, vec![member.clone()], false, false);
    }
    let all = || targets.members.clone();
    watch("breaks".to_owned(), Scope::All, all(), true, false);
    watch("slow".to_owned(), Scope::All, all(), false, true);
    for stack in STACKS
        .iter()
        .copied()
        .chain(targets.stacks.first().map(String::as_str))
    {
        let scope = Scope::Named(stack.to_owned());
        watch(format!("of-{stack}"), scope.clone(), all(), false, false);
        watch(format!("breaks-of-{stack}"), scope, all(), true, false);
    }
    Ok(tasks)
}
