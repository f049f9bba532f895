//! Stacks that several uncoordinated clients change concurrently.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anneal_client::{Client, Error, Read, RequestId, StackName};

use super::{
    content::{CloudConfig, CloudProtocol, Content, Item, Patch},
    history::{Outcome, StackRequest},
    load::{
        LONG_TIMEOUT, SHORT_TIMEOUT, contradicts, outcome_after_retry, pause, send,
        send_unless_aborted,
    },
    pacer::Quota,
    record::{ClientAction, ClientOperation, SharedRecords, lock_records, now_ns, summarize},
    settle::{MAX_UNSETTLED, Unsettled},
};
use anneal_test_harness::{ClusterConnector, SeededRng};

/// Names of the stacks that have several writers.
pub(super) const STACKS: [&str; 2] = ["m0", "m1"];

/// Number of writers per shared stack.
pub(super) const WRITERS: usize = 3;

/// Number of distinct object names. Kept small so that one writer's patches apply to another
/// writer's objects.
const NAMES: u64 = 5;

/// Range of the pause between two operations of a writer, in milliseconds.
const PAUSE_MS: (u64, u64) = (300, 2_000);

/// Counter that gives each write a unique value, so that a read can be traced to the write that it
/// observed.
static NEXT_VALUE: AtomicU64 = AtomicU64::new(1);

/// A client that writes to a shared stack.
pub(super) struct Writer {
    /// The client name used in recordings.
    pub(super) client_name: String,
    pub(super) client: Client,
    pub(super) timeout: Duration,
    pub(super) chance: SeededRng,
    pub(super) outside: CloudConfig,
    pub(super) name: StackName,
    pub(super) records: SharedRecords,
    /// Revisions acknowledged to this writer. Used as rollback targets.
    pub(super) revisions: Vec<u64>,
    unsettled: Unsettled,
}

impl Writer {
    /// Creates a writer. Odd-numbered writers use the short request timeout.
    ///
    /// # Errors
    ///
    /// Returns an error if the endpoints are invalid.
    pub(super) fn new(
        entrance: &ClusterConnector,
        chance: SeededRng,
        outside: &CloudConfig,
        stack: &str,
        number: usize,
        records: &SharedRecords,
    ) -> Result<Self, String> {
        let within = if number.is_multiple_of(2) {
            LONG_TIMEOUT
        } else {
            SHORT_TIMEOUT
        };
        let client = entrance.client(within)?;
        Ok(Self {
            client_name: format!("{stack}-writer-{number}"),
            client,
            timeout: within,
            chance,
            outside: outside.clone(),
            name: StackName::new(stack),
            records: Arc::clone(records),
            revisions: Vec::new(),
            unsettled: Unsettled::new(entrance.client(LONG_TIMEOUT)?),
        })
    }

    /// Sends writes until the pacer stops, and returns the violations found in the responses.
    pub(super) async fn run(mut self, mut quota: Quota) -> Vec<String> {
        let mut violations = Vec::new();
        while quota.acquire(pause(&mut self.chance, PAUSE_MS)).await {
            let stack_request = self.draw();
            let base = match stack_request {
                StackRequest::Patch(_) | StackRequest::Up(_) | StackRequest::Delete
                    if self.chance.per_mille(400) =>
                {
                    quota.unless_stopped(self.read_revision()).await.flatten()
                }
                _ => None,
            };
            violations.extend(self.execute(stack_request, base, &quota).await);
            violations.extend(self.settle(MAX_UNSETTLED - 1, &quota).await);
        }
        violations.extend(self.settle(0, &quota).await);
        violations
    }

    /// Asks the cluster for the outcomes of writes that got no definite response, oldest first, and
    /// updates the history. Stops when at most `keep` outcomes are unknown. Returns any errors.
    async fn settle(&mut self, keep: usize, quota: &Quota) -> Vec<String> {
        let mut failures = Vec::new();
        while let Some((position, settled)) = self.unsettled.settle_oldest(keep, quota).await {
            let record = &mut lock_records(&self.records).operations[position];
            match (settled, &mut record.did) {
                (Ok(settled), ClientAction::Changed { outcome, .. }) => {
                    *outcome = settled;
                    record.returned_ns = now_ns();
                }
                (Ok(_), read) => unreachable!("only writes are settled, not {read}"),
                (Err(reason), _) => failures.push(reason),
            }
        }
        failures
    }

    fn draw(&mut self) -> StackRequest {
        match self.chance.between(0, 100) {
            0..40 => StackRequest::Patch(self.draw_patch()),
            40..55 => StackRequest::Up(self.draw_content()),
            55..66 => StackRequest::Create(self.draw_content()),
            66..76 => match self.chance.choose(&self.revisions) {
                Some(to) => StackRequest::Rollback {
                    to: *to,
                    content: Content::new(),
                },
                None => StackRequest::Up(self.draw_content()),
            },
            76..83 => StackRequest::Pause,
            83..92 => StackRequest::Resume,
            _ => StackRequest::Delete,
        }
    }

    /// Generates a random declaration for the object `r{number}`. If `needs` is true, the object
    /// may depend on another object. The dependency always has a lower number, so no cycle can
    /// form.
    fn draw_item(&mut self, number: u64, needs: bool) -> (String, Item) {
        let mut needed = BTreeSet::new();
        if needs && number > 0 && self.chance.per_mille(300) {
            needed.insert(format!("r{}", self.chance.between(0, number)));
        }
        let dialect = match self.chance.between(0, 10) {
            0..7 => CloudProtocol::Fenced,
            _ => CloudProtocol::Keyed,
        };
        let item = Item {
            value: NEXT_VALUE.fetch_add(1, Ordering::Relaxed),
            needs: needed,
            mutable: self.chance.per_mille(700),
            dialect,
        };
        (format!("r{number}"), item)
    }

    fn draw_content(&mut self) -> Content {
        (0..self.chance.between(2, NAMES + 1))
            .map(|number| self.draw_item(number, true))
            .collect()
    }

    fn draw_patch(&mut self) -> Patch {
        let mut patch = Patch::default();
        let number = self.chance.between(0, NAMES);
        let needs = self.chance.per_mille(200);
        patch.set.extend([self.draw_item(number, needs)]);
        if self.chance.per_mille(200) {
            patch.remove.insert(format!("r{}", (number + 1) % NAMES));
        }
        patch
    }

    fn record(&self, called_ns: u64, did: ClientAction) {
        lock_records(&self.records)
            .operations
            .push(ClientOperation {
                client: self.client_name.clone(),
                stack: self.name.name.clone(),
                called_ns,
                returned_ns: now_ns(),
                did,
            });
    }

    /// Reads the stack's current revision, and records the read.
    async fn read_revision(&mut self) -> Option<u64> {
        let called_ns = now_ns();
        let shown = match self.client.show_stack(&self.name, Read::default()).await {
            Ok(stack) => Some(summarize(&stack)),
            Err(Error::NotFound(_)) => None,
            Err(_) => {
                lock_records(&self.records).unanswered += 1;
                return None;
            }
        };
        self.record(called_ns, ClientAction::Shown(shown.clone()));
        shown.map(|seen| seen.revision)
    }

    /// Sends a write and records its outcome. If the outcome is unknown, retries the write with a
    /// probability of 50%. Occasionally resends an acknowledged write to check idempotency, and
    /// returns a violation if the two responses conflict.
    async fn execute(
        &mut self,
        stack_request: StackRequest,
        base: Option<u64>,
        quota: &Quota,
    ) -> Option<String> {
        let request = RequestId::fresh();
        let called_ns = now_ns();
        let sent = || {
            send(
                &self.client,
                &self.outside,
                &self.name,
                &stack_request,
                base,
                &request,
            )
        };
        let mut outcome = send_unless_aborted(quota, self.timeout, sent()).await;
        if matches!(outcome, Outcome::Unknown(_)) && self.chance.per_mille(500) {
            let second = send_unless_aborted(quota, self.timeout, sent()).await;
            outcome = outcome_after_retry(outcome, second, &stack_request);
        }
        let returned = ClientOperation {
            client: self.client_name.clone(),
            stack: self.name.name.clone(),
            called_ns,
            returned_ns: now_ns(),
            did: ClientAction::Changed {
                asked: stack_request.clone(),
                base,
                outcome: outcome.clone(),
            },
        };
        let mut violation = None;
        // Occasionally resend an acknowledged write to test idempotency, but never a no-op
        // rollback. Such a rollback writes no log entry, so the cluster would treat the copy as a
        // new request. The copy could then create a revision that the recorded history does not
        // explain.
        let is_rollback = matches!(stack_request, StackRequest::Rollback { .. });
        let may_resend = matches!(outcome, Outcome::Ok { changed, .. } if changed || !is_rollback);
        if may_resend && self.chance.per_mille(100) {
            let second = send_unless_aborted(quota, self.timeout, sent()).await;
            if !is_rollback && contradicts(&outcome, &second) {
                let verb = stack_request.name();
                violation = Some(format!(
                    "{verb} {request}: first response was {outcome:?}, but the retry \
                     returned {second:?}"
                ));
            }
        }
        if let (Outcome::Ok { revision, .. }, true) =
            (&outcome, stack_request != StackRequest::Delete)
        {
            self.revisions.push(*revision);
        }
        let mut records = lock_records(&self.records);
        if matches!(outcome, Outcome::Unknown(_)) {
            self.unsettled.push(records.operations.len(), request);
        }
        records.operations.push(returned);
        violation
    }
}
