//! Requests a review of a stack's stored source when the outputs that the stack reads have changed.
//!
//! Only the leader does so, and only for stacks with `reviews_when_out_of_date`. The review is an
//! ordinary one: this module never approves or applies anything. Every decision follows from the
//! log, so a new leader continues where the last one stopped. Only the backoff is kept in memory.

mod decision;
mod observe;
mod request;
mod scheduler;

use std::time::Duration;

use anneal_statemachine::id::StackId;
use anneal_telemetry::clock::now_ms;
use tokio::{task::spawn_blocking, time::Instant};
use tonic::Status;

use self::{
    decision::{Decision, LastRequest, decide},
    observe::{Inputs, Observation},
};
pub(super) use self::{
    request::{describe, one_line},
    scheduler::run,
};
use super::request_record::RequestRecord;
use crate::{service::Api, status::to_status};

/// Delay before a reader is reconciled again after the log could not be read or written.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// Delay between the first two plans with the same inputs. Each further delay is twice as long.
const FIRST_BACKOFF: Duration = Duration::from_secs(2);
const MAX_BACKOFF: Duration = Duration::from_secs(15 * 60);

/// What the leader remembers about a reader.
#[derive(Default)]
struct Progress {
    attempts: Option<Attempts>,
    /// When to reconcile the reader even if nothing changes.
    wake_at: Option<Instant>,
}

/// The plans that were started with the same inputs.
struct Attempts {
    inputs: Inputs,
    count: u32,
    next_at: Instant,
}

fn backoff(attempts: u32) -> Duration {
    let factor = 2u32.saturating_pow(attempts.saturating_sub(1));
    FIRST_BACKOFF.saturating_mul(factor).min(MAX_BACKOFF)
}

impl Api {
    async fn reconcile_reader(
        &self,
        namespace: &str,
        id: StackId,
        mut progress: Progress,
    ) -> Progress {
        let step = self.take_step(namespace, id, &mut progress.attempts).await;
        progress.wake_at = step.unwrap_or_else(|error| {
            let (stack, code) = (id.0, error.code());
            anneal_telemetry::warn!(%namespace, stack, %code, "cannot update the stack's review");
            Some(Instant::now() + RETRY_DELAY)
        });
        progress
    }

    /// Carries out one decision, and returns when the next one is due.
    async fn take_step(
        &self,
        namespace: &str,
        id: StackId,
        attempts: &mut Option<Attempts>,
    ) -> Result<Option<Instant>, Status> {
        let (record, review) = self.replica.read(|state| {
            let record = RequestRecord::find(state, namespace, id);
            let review = record.review(state);
            (record, review)
        });
        let observation = self.observe_in_background(id).await?;
        let last = record.request.as_ref().map(|request| LastRequest {
            cause: &request.cause,
            state: review.as_ref().map(|it| it.review.state()),
        });
        match (decide(observation.need(), last), observation, review) {
            (Decision::Close, observation, Some(mut entry)) => {
                // A changed output is the more precise reason, and is kept.
                entry = self.check_review_reads(entry).await?;
                let reason = match observation {
                    Observation::OutOfDate(reader) => reader.refusal,
                    Observation::Current | Observation::Applying => None,
                };
                entry.mark_stale(reason.unwrap_or_else(|| {
                    "the change that led the cluster to request it no longer stands".to_owned()
                }));
                self.update_review(&mut entry, None).await?;
            }
            (Decision::Forget, ..) => {
                self.write_reviews(vec![record.replace(None)], None).await?;
                *attempts = None;
            }
            (Decision::Request, Observation::OutOfDate(reader), _) => {
                let earlier = attempts.as_ref().filter(|it| it.inputs == reader.inputs);
                if let Some(earlier) = earlier.filter(|it| it.next_at > Instant::now()) {
                    return Ok(Some(earlier.next_at));
                }
                let count = earlier.map_or(1, |it| it.count.saturating_add(1));
                let result = Box::pin(self.request_review(id, &reader, &record, count)).await;
                *attempts = Some(Attempts {
                    inputs: reader.inputs,
                    count,
                    next_at: Instant::now() + backoff(count),
                });
                result?;
            }
            (_, _, review) => {
                // No log entry announces that a review has expired.
                let expires_ms = review.filter(|it| it.is_open());
                let expires_ms = expires_ms.map(|it| it.review.expires_ms);
                let left = expires_ms.map(|it| Duration::from_millis(it.saturating_sub(now_ms())));
                return Ok(left.map(|left| Instant::now() + left));
            }
        }
        Ok(Some(Instant::now()))
    }

    async fn observe_in_background(&self, id: StackId) -> Result<Observation, Status> {
        let api = self.clone();
        let observed = spawn_blocking(move || api.observe_reader(id)).await;
        let observed = observed.map_err(|error| Status::internal(error.to_string()))?;
        observed.map_err(to_status)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_its_limit() {
        let seconds = [1, 2, 3, u32::MAX].map(|attempts| backoff(attempts).as_secs());
        assert_eq!(seconds, [2, 4, 8, 900]);
    }
}
