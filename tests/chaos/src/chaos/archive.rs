//! Records the complete event history of a cluster during a chaos run.
//!
//! Watches alone can miss events. A namespace watch does not replay the events of deleted stacks,
//! so those events are missed if a stack is deleted while every watcher is disconnected. This
//! module lists events by stack id instead, which works for the last 1,000 deleted stacks.

use std::{collections::BTreeMap, error::Error, time::Instant};

use anneal_client::v1::{self, events_client::EventsClient};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

use super::{
    record::now_ns,
    run::{CALL_TIMEOUT, HANG_GUARD, POLL_INTERVAL, Run},
    watch::listed,
};
use crate::checker::{Archive, ArchivedStack, Recording};

/// The namespace of the stacks whose histories are checked.
const NAMESPACE: &str = "default";

type Fallible<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// Collects each stack's events from the current cluster, so that the checkers can examine them
/// afterwards.
#[derive(Debug, Default)]
pub(super) struct Archiver {
    /// The log index at which the clients started to use the current cluster. A stack's id is the
    /// log index of its creation. A smaller id therefore means that the stack was recovered from an
    /// earlier cluster.
    first_index: u64,
    /// The most recently fetched events of each stack, by stack id.
    listings: BTreeMap<u64, (ArchivedStack, Recording)>,
}

impl Archiver {
    pub(super) fn starting_at(first_index: u64) -> Self {
        Self {
            first_index,
            ..Self::default()
        }
    }

    /// Returns whether the stack's events must be fetched. A deleted stack is fetched only once.
    fn needs_listing(&self, id: u64) -> bool {
        let known = self.listings.get(&id);
        id > self.first_index && known.is_none_or(|(stack, _)| !stack.is_deleted)
    }
}

impl Run {
    /// Returns a log index that is at least as high as that of every request acknowledged so far.
    pub(super) async fn committed_index(&self) -> Result<u64, String> {
        let status = self.client.cluster_status(false).await;
        let status =
            status.map_err(|error| format!("cannot read the cluster's status: {error}"))?;
        Ok(status.applied_index)
    }

    /// Saves the events of deleted stacks. The cluster retains them for a limited number of stacks,
    /// which a long run can exceed.
    pub(super) async fn archive_deleted_stacks(&mut self) {
        // A failure is harmless: the next call lists the same stacks again.
        let _ = self.list_stack_events(true).await;
    }

    /// Saves all events up to the current log index for the checkers.
    pub(super) async fn archive_history(&mut self) {
        let began = Instant::now();
        loop {
            match self.try_archive_history().await {
                Ok(()) => return,
                Err(error) if began.elapsed() > HANG_GUARD => {
                    return self.violation(&format!("cannot list the event history: {error}"));
                }
                Err(_) => sleep(POLL_INTERVAL).await,
            }
        }
    }

    async fn try_archive_history(&mut self) -> Fallible<()> {
        let started_ns = now_ns();
        let index = self.committed_index().await?;
        // List live stacks before deleted stacks, so that a stack deleted between the two calls is
        // not missed.
        self.list_stack_events(false).await?;
        self.list_stack_events(true).await?;
        let listings = std::mem::take(&mut self.archiver.listings).into_values();
        let (stacks, recordings): (_, Vec<_>) = listings.unzip();
        self.evidence.watches.extend(recordings);
        self.evidence.archive = Some(Archive {
            started_ns,
            index,
            stacks,
        });
        Ok(())
    }

    async fn list_stack_events(&mut self, deleted: bool) -> Fallible<()> {
        let request = v1::ListStacksRequest {
            namespace: NAMESPACE.to_owned(),
            deleted,
            ..Default::default()
        };
        let mut stacks = self.client.find_stacks(request).all().await?;
        stacks.retain(|stack| self.archiver.needs_listing(stack.id));
        if stacks.is_empty() {
            return Ok(());
        }
        // Bypass the client library, which looks up stacks by name only and so cannot find deleted
        // ones.
        let leader = self.leader().await.map_err(|error| error.to_string())?;
        let address = self.cluster.members[leader].address();
        let entrance = self.cluster.connector().at(address);
        let mut client = EventsClient::new(timeout(CALL_TIMEOUT, entrance.connect()).await??);
        for stack in stacks {
            let events = timeout(CALL_TIMEOUT, events_of(&mut client, stack.id)).await??;
            let recording = listed("archive", &stack.name, &events);
            let archived = ArchivedStack {
                id: stack.id,
                name: stack.name,
                revision: stack.revision,
                is_deleted: deleted,
            };
            self.archiver
                .listings
                .insert(archived.id, (archived, recording));
        }
        Ok(())
    }
}

async fn events_of(client: &mut EventsClient<Channel>, id: u64) -> Fallible<Vec<v1::Event>> {
    let mut request = v1::ListEventsRequest {
        stack: Some(v1::StackRef {
            namespace: NAMESPACE.to_owned(),
            id,
            ..Default::default()
        }),
        ..Default::default()
    };
    let mut events = Vec::new();
    loop {
        let page = client.list(request.clone()).await?.into_inner();
        events.extend(page.events);
        if page.next_page_token.is_empty() {
            return Ok(events);
        }
        request.page_token = page.next_page_token;
    }
}
