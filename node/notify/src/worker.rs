//! The leader's task for a single webhook. Webhooks share no queue or connection, so a slow
//! receiver delays only its own notifications.

use std::{convert::Infallible, io, sync::Arc, time::Duration};

use anneal_proto::v1::WebhookConfig;
use anneal_statemachine::{command::CommandKind, outcome::Outcome};
use anneal_store::replica::{Leadership, ProposeError, Replica};
use anneal_telemetry::clock::now_ms;
use futures_util::future::{BoxFuture, OptionFuture};
use tokio::{
    sync::broadcast::{self, error::RecvError},
    time::{Instant, sleep, sleep_until},
};

use crate::{
    occurrence::{self, Occurrence},
    outbox::Outbox,
    records::{self, WebhookId},
    send::{self, DeliveryError},
};

/// How long changes to a webhook's queue are buffered before they are committed. The delay merges a
/// burst of events into one notification, and limits the rate of Raft log entries.
const COMMIT_DELAY: Duration = Duration::from_secs(1);
/// Delay before a webhook's delivery task restarts after an interruption. The task then reloads its
/// queue from the replicated state.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// How often a worker with pending notifications checks whether a paused cluster has resumed.
const RESUME_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The events and record changes that a batch of applied log entries produced in a namespace.
///
/// A webhook has always processed either all of an `Update` or none of it. This holds even after
/// the webhook catches up from storage, because a batch becomes visible in storage atomically.
#[derive(Default)]
pub(crate) struct Update {
    /// The log index of the last entry in this batch.
    pub(crate) index: u64,
    pub(crate) occurrences: Vec<Occurrence>,
    /// Number of events in the batch, including those that webhooks do not report.
    pub(crate) event_count: u64,
    /// Whether a webhook or a review has changed.
    pub(crate) has_record_changes: bool,
    /// Whether earlier batches of log entries were missed. If so, the webhook task must read their
    /// events from storage.
    pub(crate) is_gap: bool,
}

pub(crate) type Updates = broadcast::Receiver<Arc<Update>>;

#[derive(Debug, thiserror::Error)]
enum Interruption {
    #[error("the webhook was removed, or its delivery queue was modified concurrently")]
    Outdated,
    #[error("cannot read events: {0}")]
    Storage(#[from] io::Error),
    #[error("cannot save the webhook's delivery queue: {0}")]
    Propose(#[from] ProposeError),
}

/// Delivers a webhook's notifications until the task is aborted.
pub(crate) async fn run(
    replica: Replica,
    leadership: Leadership,
    id: WebhookId,
    mut updates: Updates,
) {
    loop {
        if let Some(worker) = Worker::load(&replica, &leadership, &id) {
            let Err(error) = worker.run(&mut updates).await;
            anneal_telemetry::warn!(namespace = %id.namespace, webhook = %id.name, %error, "reloading webhook");
        }
        sleep(RESTART_DELAY).await;
    }
}

struct AttemptResult {
    sequence: u64,
    /// The time of the notification's event.
    time_ms: u64,
    result: Result<(), DeliveryError>,
}

struct Worker<'a> {
    replica: &'a Replica,
    leadership: &'a Leadership,
    id: &'a WebhookId,
    config: WebhookConfig,
    config_version: u64,
    outbox: Outbox,
    outbox_version: u64,
    attempt: Option<BoxFuture<'static, AttemptResult>>,
    attempt_at: Instant,
}

impl<'a> Worker<'a> {
    fn load(replica: &'a Replica, leadership: &'a Leadership, id: &'a WebhookId) -> Option<Self> {
        replica.read(|state| {
            let config = id.config(state)?;
            Some(Self {
                replica,
                leadership,
                id,
                outbox: Outbox::new(id.outbox(state)?, config.events.clone(), send::random_id()),
                outbox_version: records::version(state, &id.outbox_key()),
                config,
                config_version: records::version(state, &id.config_key()),
                attempt: None,
                attempt_at: Instant::now(),
            })
        })
    }

    async fn run(mut self, updates: &mut Updates) -> Result<Infallible, Interruption> {
        self.replay().await?;
        let mut commit_at: Option<Instant> = None;
        loop {
            let due_in = self.outbox.commit_due_in(now_ms());
            let due_at = due_in.map(|delay| Instant::now() + delay + COMMIT_DELAY);
            commit_at = commit_at.into_iter().chain(due_at).min();
            let can_send = self.attempt.is_none() && self.outbox.next().is_some();
            tokio::select! {
                update = updates.recv() => match update {
                    Ok(update) if !update.is_gap => self.apply(&update)?,
                    Ok(_) | Err(RecvError::Lagged(_)) => {
                        // This task missed some updates, so replay the events from storage. Discard
                        // the buffered updates first, because the replay covers them too.
                        *updates = updates.resubscribe();
                        self.replay().await?;
                    }
                    Err(RecvError::Closed) => return Err(Interruption::Outdated),
                },
                Some(()) = OptionFuture::from(commit_at.map(sleep_until)) => {
                    self.commit().await?;
                    commit_at = None;
                }
                () = sleep_until(self.attempt_at), if can_send => self.start_attempt()?,
                Some(result) = OptionFuture::from(self.attempt.as_mut()) => {
                    self.finish_attempt(result);
                }
            }
        }
    }

    fn apply(&mut self, update: &Update) -> Result<(), Interruption> {
        if update.has_record_changes {
            self.read_records()?;
        }
        if update.index > self.outbox.cursor() {
            let now_ms = now_ms();
            for occurrence in &update.occurrences {
                self.outbox.observe(occurrence, now_ms);
            }
            self.outbox.advance(update.index, update.event_count);
        }
        Ok(())
    }

    async fn replay(&mut self) -> Result<(), Interruption> {
        self.read_records()?;
        let (replica, namespace) = (self.replica.clone(), self.id.namespace.clone());
        let mut outbox = std::mem::take(&mut self.outbox);
        let task = tokio::task::spawn_blocking(move || {
            let (cursor, now_ms) = (outbox.cursor(), now_ms());
            let observe = |occurrence| outbox.observe(&occurrence, now_ms);
            let replayed = occurrence::replay(&replica, &namespace, cursor, observe)?;
            outbox.advance(replayed.index, replayed.event_count);
            io::Result::Ok(outbox)
        });
        self.outbox = task.await.map_err(io::Error::other)??;
        Ok(())
    }

    /// Reloads the webhook's configuration if it has changed, and checks for new plan reviews to
    /// report.
    fn read_records(&mut self) -> Result<(), Interruption> {
        self.replica.read(|state| {
            if records::version(state, &self.id.outbox_key()) != self.outbox_version {
                return Err(Interruption::Outdated);
            }
            let config_version = records::version(state, &self.id.config_key());
            if config_version != self.config_version {
                self.config = self.id.config(state).ok_or(Interruption::Outdated)?;
                self.config_version = config_version;
                self.outbox.subscribe(self.config.events.clone());
                self.attempt = None;
                self.attempt_at = Instant::now();
            }
            self.outbox
                .observe_reviews(records::reviews(state, &self.id.namespace));
            Ok(())
        })
    }

    async fn commit(&mut self) -> Result<(), Interruption> {
        let command = CommandKind::WriteRecords {
            request: None,
            writes: self
                .outbox
                .take_writes(self.id, self.outbox_version, now_ms()),
            audit: None,
        };
        let committed = self
            .replica
            .propose_until_applied(self.leadership, command)
            .await?;
        if matches!(committed.outcome, Outcome::Rejected(_)) {
            return Err(Interruption::Outdated);
        }
        self.outbox_version = committed.index;
        Ok(())
    }

    fn start_attempt(&mut self) -> Result<(), Interruption> {
        // Send nothing while the cluster is paused. A cluster restored from a backup starts paused,
        // and may be only a copy of a cluster that is still running.
        if self.replica.read(|state| state.is_paused()) {
            self.attempt_at = Instant::now() + RESUME_POLL_INTERVAL;
            return Ok(());
        }
        let Some(sequence) = self.outbox.next() else {
            return Ok(());
        };
        let notification = self
            .replica
            .read(|state| self.id.notification(state, sequence));
        let notification = notification.ok_or(Interruption::Outdated)?;
        let (config, namespace) = (self.config.clone(), self.id.namespace.clone());
        self.attempt = Some(Box::pin(async move {
            let result = send::send(&config, &namespace, &notification).await;
            AttemptResult {
                sequence,
                time_ms: notification.time_ms,
                result,
            }
        }));
        Ok(())
    }

    fn finish_attempt(&mut self, attempt: AttemptResult) {
        self.attempt = None;
        let Err(error) = attempt.result else {
            return self.outbox.record_delivery(attempt.sequence, now_ms());
        };
        let backoff =
            self.outbox
                .record_failure(attempt.sequence, attempt.time_ms, &error, now_ms());
        self.attempt_at = Instant::now() + backoff;
        let WebhookId { namespace, name } = self.id;
        anneal_telemetry::warn!(%namespace, webhook = %name, %error, ?backoff, "webhook delivery failed");
    }
}
