//! The clients beside the load: writers that share stacks, readers, watchers. They begin and end together.

use std::{sync::Arc, time::Duration};

use tokio::task::JoinHandle;

use super::{
    content::Outside,
    pacer::Pacer,
    reads::{Reader, client_of, sample},
    record::{Records, Shared, open},
    shared::{STACKS, WRITERS, Writer},
    watch::{Watcher, follow},
};
use crate::{
    Chance, Entrance,
    judge::{Recording, Scope},
};

/// As long as a client waits by itself.
const CALL_WITHIN: Duration = Duration::from_secs(10);

/// Readers that each member has.
const READERS_A_MEMBER: usize = 1;

/// Those that go on until the cluster has converged.
pub(super) struct Witnesses {
    pub(super) records: Shared,
    /// Controls the readers, the sampler and the watchers. The writers share the pacer of the load.
    pub(super) pacer: Pacer,
    writers: Vec<JoinHandle<Vec<String>>>,
    readers: Vec<JoinHandle<Result<(), String>>>,
    sampler: JoinHandle<Option<()>>,
    watchers: Vec<JoinHandle<Vec<Recording>>>,
}

/// Where everything is.
pub(super) struct Place<'a> {
    /// HOST:PORT of every member.
    pub(super) members: Vec<String>,
    /// To all of them.
    pub(super) entrance: Entrance,
    /// Where the objects are.
    pub(super) outside: &'a Outside,
    /// Names of the stacks of the load.
    pub(super) stacks: Vec<String>,
}

impl Witnesses {
    /// Starts them. The writers end with the load, the others when they are told to.
    ///
    /// # Errors
    /// When the addresses are none.
    pub(super) fn begin(
        place: &Place<'_>,
        chance: &mut Chance,
        load: &Pacer,
    ) -> Result<Self, String> {
        let records = Shared::default();
        let pacer = Pacer::new(load.is_bounded());
        let watchers = watchers(place, chance, &pacer)?;
        let mut writers = Vec::new();
        for stack in STACKS {
            for number in 0..WRITERS {
                let split = chance.split();
                let writer = Writer::new(
                    &place.entrance,
                    split,
                    place.outside,
                    stack,
                    number,
                    &records,
                )?;
                writers.push(tokio::spawn(writer.run(load.quota())));
            }
        }
        let mut stacks = place.stacks.clone();
        stacks.extend(STACKS.map(str::to_owned));
        let mut readers = Vec::new();
        let mut clients = Vec::new();
        for (n, member) in place.members.iter().enumerate() {
            for number in 0..READERS_A_MEMBER {
                let reader = Reader {
                    called: format!("reader-{n}-{number}"),
                    member: member.clone(),
                    client: client_of(&place.entrance, member)?,
                    chance: chance.split(),
                    stacks: stacks.clone(),
                    records: Arc::clone(&records),
                };
                readers.push(tokio::spawn(reader.run(pacer.quota())));
            }
            clients.push(client_of(&place.entrance, member)?);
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

    /// Waits for the writers, whose end was said; what they were answered that can not be.
    ///
    /// # Errors
    /// When one failed.
    pub(super) async fn written(&mut self) -> Result<Vec<String>, String> {
        let mut broken = Vec::new();
        for writer in self.writers.drain(..) {
            broken.extend(writer.await.map_err(|e| format!("a writer failed: {e}"))?);
        }
        Ok(broken)
    }

    /// Ends the others; what they recorded.
    ///
    /// # Errors
    /// When one failed.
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
        let records = std::mem::take(&mut *open(&self.records));
        Ok((records, recordings))
    }
}

/// One of each member, one of the library, one that breaks off, one that is slow, and some of one stack.
fn watchers(
    place: &Place<'_>,
    chance: &mut Chance,
    pacer: &Pacer,
) -> Result<Vec<JoinHandle<Vec<Recording>>>, String> {
    let client = place.entrance.client(CALL_WITHIN)?;
    let mut tasks = vec![tokio::spawn(follow(client, pacer.quota()))];
    let mut watch = |called: String, scope, members, breaks, is_slow| {
        let watcher = Watcher {
            called,
            scope,
            entrance: place.entrance.clone(),
            members,
            chance: chance.split(),
            breaks,
            is_slow,
            idle_connection: None,
        };
        tasks.push(tokio::spawn(watcher.run(pacer.quota())));
    };
    for member in &place.members {
        let called = format!("all-of-{member}");
        watch(called, Scope::All, vec![member.clone()], false, false);
    }
    let all = || place.members.clone();
    watch("breaks".to_owned(), Scope::All, all(), true, false);
    watch("slow".to_owned(), Scope::All, all(), false, true);
    for stack in STACKS
        .iter()
        .copied()
        .chain(place.stacks.first().map(String::as_str))
    {
        let scope = Scope::Named(stack.to_owned());
        watch(format!("of-{stack}"), scope.clone(), all(), false, false);
        watch(format!("breaks-of-{stack}"), scope, all(), true, false);
    }
    Ok(tasks)
}
