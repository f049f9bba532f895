//! Read-only clients, which read all stacks through every member.

use std::time::Duration;

use anneal_client::{Client, Error, Read, StackName};
use tokio::time::sleep;

use super::{
    load::pause,
    pacer::Quota,
    record::{
        ClientAction, ClientOperation, SharedRecords, lock_records, now_ns, summarize, values,
    },
};
use crate::checker::{LocalRead, Sample};
use anneal_test_harness::{ClusterConnector, SeededRng};

/// Range of the pause between two reads, in milliseconds.
const PAUSE_MS: (u64, u64) = (50, 400);

/// Interval between two status samples of all members.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(400);

/// Timeout for a read. Reads that time out are omitted from the history.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// Creates a client that connects only to the member at `address`.
///
/// # Errors
///
/// Returns an error if the address is invalid.
pub(super) fn client_of(entrance: &ClusterConnector, address: &str) -> Result<Client, String> {
    entrance.at(address).client(READ_TIMEOUT)
}

/// A client that reads from a single member.
pub(super) struct Reader {
    /// The client name used in recordings.
    pub(super) name: String,
    /// The member's address, as `HOST:PORT`.
    pub(super) member: String,
    pub(super) client: Client,
    pub(super) chance: SeededRng,
    /// Names of all stacks that may exist.
    pub(super) stacks: Vec<String>,
    pub(super) records: SharedRecords,
}

impl Reader {
    /// Sends random reads until the pacer stops.
    ///
    /// # Errors
    ///
    /// Returns an error if a stored template is malformed.
    pub(super) async fn run(mut self, mut quota: Quota) -> Result<(), String> {
        while quota.acquire(pause(&mut self.chance, PAUSE_MS)).await {
            quota.unless_stopped(self.read()).await.transpose()?;
        }
        Ok(())
    }

    async fn read(&mut self) -> Result<(), String> {
        let stack = self
            .chance
            .choose(&self.stacks)
            .cloned()
            .unwrap_or_default();
        let answered = match self.chance.between(0, 100) {
            0..30 => self.show(&stack).await,
            30..55 => self.template(&stack).await?,
            55..70 => self.list().await,
            70..85 => self.show_local(&stack).await,
            _ => self.list_local().await,
        };
        if answered.is_none() {
            lock_records(&self.records).unanswered += 1;
        }
        Ok(())
    }

    fn record(&self, called_ns: u64, stack: &str, did: ClientAction) {
        lock_records(&self.records)
            .operations
            .push(ClientOperation {
                client: self.name.clone(),
                stack: stack.to_owned(),
                called_ns,
                returned_ns: now_ns(),
                did,
            });
    }

    fn record_local(&self, called_ns: u64, stack: &str, found: Option<anneal_client::v1::Stack>) {
        lock_records(&self.records).local.push(LocalRead {
            client: self.name.clone(),
            member: self.member.clone(),
            stack: stack.to_owned(),
            called_ns,
            returned_ns: now_ns(),
            seen: found.as_ref().map(summarize),
        });
    }

    async fn show(&self, stack: &str) -> Option<()> {
        let (name, called_ns) = (StackName::new(stack), now_ns());
        let shown = self.client.show_stack(&name, Read::default());
        let found = optional_response(shown.await)?;
        self.record(
            called_ns,
            stack,
            ClientAction::Shown(found.as_ref().map(summarize)),
        );
        Some(())
    }

    async fn template(&self, stack: &str) -> Result<Option<()>, String> {
        let (name, called_ns) = (StackName::new(stack), now_ns());
        let text = self.client.stack_template(&name, Read::default());
        let Some(found) = optional_response(text.await) else {
            return Ok(None);
        };
        let read = found.map(|text| values(&text)).transpose()?;
        self.record(called_ns, stack, ClientAction::Read(read));
        Ok(Some(()))
    }

    async fn list(&self) -> Option<()> {
        let called_ns = now_ns();
        let listed = self
            .client
            .list_stacks(Some("default"), false)
            .all()
            .await
            .ok()?;
        for stack in &self.stacks {
            let found = listed.iter().find(|item| item.name == *stack);
            self.record(called_ns, stack, ClientAction::Shown(found.map(summarize)));
        }
        Some(())
    }

    async fn show_local(&self, stack: &str) -> Option<()> {
        let (name, called_ns) = (StackName::new(stack), now_ns());
        let local = Read {
            local: true,
            ..Read::default()
        };
        let shown = self.client.show_stack(&name, local);
        let found = optional_response(shown.await)?;
        self.record_local(called_ns, stack, found);
        Some(())
    }

    async fn list_local(&self) -> Option<()> {
        let called_ns = now_ns();
        let listed = self
            .client
            .list_stacks(Some("default"), true)
            .all()
            .await
            .ok()?;
        for stack in &self.stacks {
            let found = listed.iter().find(|item| item.name == *stack);
            self.record_local(called_ns, stack, found.cloned());
        }
        Some(())
    }
}

/// Converts the response to a read. Returns `Some(Some(item))` if the item exists, `Some(None)` for
/// `NotFound`, and `None` if the read failed for another reason.
fn optional_response<T>(response: Result<T, Error>) -> Option<Option<T>> {
    match response {
        Ok(item) => Some(Some(item)),
        Err(Error::NotFound(_)) => Some(None),
        Err(_) => None,
    }
}

/// Polls the local status of every member until cancelled.
pub(super) async fn sample(members: Vec<Client>, records: SharedRecords) {
    loop {
        for client in &members {
            let called_ns = now_ns();
            if let Ok(status) = client.cluster_status(true).await {
                lock_records(&records).samples.push(Sample {
                    called_ns,
                    returned_ns: now_ns(),
                    member_id: status.answered_by,
                    term: status.term,
                    leader: status.leader,
                    applied_index: status.applied_index,
                });
            }
        }
        sleep(SAMPLE_INTERVAL).await;
    }
}
