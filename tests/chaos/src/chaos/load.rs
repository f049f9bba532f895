//! The client load. Each stack has one client, which sends requests sequentially and records every
//! outcome.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use anneal_client::{Client, Error, RequestId, StackName, Submission, Text, v1};
use tokio::time::timeout;

use super::{
    content::{CloudConfig, Content, Patch, draw_content, template},
    finish::lock,
    history::{ExpectedContent, Outcome, StackRequest, WriteRecord, in_commit_order},
    pacer::Quota,
    record::now_ns,
    settle::{MAX_UNSETTLED, Unsettled},
};
use anneal_test_harness::{ClusterConnector, SeededRng, cloud::now_us};

/// Request timeout, after which the outcome is unknown. Longer than any period without a leader.
pub(super) const LONG_TIMEOUT: Duration = Duration::from_secs(12);

/// Short request timeout that some clients use in order to produce more unknown outcomes.
pub(super) const SHORT_TIMEOUT: Duration = Duration::from_millis(800);

/// Maximum number of retries of a request whose outcome is unknown.
const MAX_RETRIES: u32 = 3;

/// Interval between background drift checks, in milliseconds. On a slow machine, a run takes longer
/// and so performs more checks. A much shorter interval would overload such a machine further.
pub(super) const OBSERVE_MS: u64 = 10_000;

/// Range of the pause between two operations on a stack, in milliseconds.
const PAUSE_MS: (u64, u64) = (200, 1_800);

/// The write history of a stack that has a single client.
#[derive(Debug)]
pub(super) struct StackHistory {
    pub(super) stack: String,
    /// Writes in call order.
    pub(super) writes: Vec<WriteRecord>,
    /// The states that the stack could be in after these writes.
    pub(super) expected: ExpectedContent,
    /// Responses that contradict the history. Each indicates a bug in Anneal.
    pub(super) violations: Vec<String>,
}

impl StackHistory {
    /// Creates an empty history for a stack that does not exist yet.
    pub(super) fn new(stack: &str) -> Self {
        Self {
            stack: stack.to_owned(),
            writes: Vec::new(),
            expected: ExpectedContent::default(),
            violations: Vec::new(),
        }
    }

    /// Records a write, and checks its outcome against the expected content.
    pub(super) fn record(&mut self, done: WriteRecord) {
        if let Err(reason) = self.expected.record(&done.asked, &done.outcome) {
            self.violations
                .push(format!("{}: {reason}", done.request_id));
        }
        self.writes.push(done);
    }

    /// Replaces the unknown outcome of the write at `position` with `outcome`, and recomputes
    /// `self.expected`.
    fn settle(&mut self, position: usize, outcome: Outcome) {
        let done = &mut self.writes[position];
        (done.answered_us, done.returned_ns) = (now_us(), now_ns());
        done.outcome = outcome;
        done.is_settled_late = true;
        self.expected = ExpectedContent::default();
        for done in in_commit_order(&self.writes) {
            if let Err(reason) = self.expected.record(&done.asked, &done.outcome) {
                let finding = format!("{}: {reason}", done.request_id);
                if !self.violations.contains(&finding) {
                    self.violations.push(finding);
                }
            }
        }
    }
}

/// The stack histories, shared between the clients and the run.
pub(super) type StackHistories = Vec<Arc<Mutex<StackHistory>>>;

/// A client that generates load for one stack, and is that stack's only writer.
#[derive(Debug)]
pub(super) struct Load {
    client: Client,
    timeout: Duration,
    chance: SeededRng,
    outside: CloudConfig,
    name: StackName,
    history: Arc<Mutex<StackHistory>>,
    /// The revisions that this client may roll back to, because it knows their exact content. Each
    /// entry is `(stack id, revision, content)`.
    revisions: Vec<(u64, u64, Content)>,
    paused: bool,
    unsettled: Unsettled,
}

impl Load {
    /// Creates the client for a stack that does not exist yet. About half of the clients use
    /// [`SHORT_TIMEOUT`].
    ///
    /// # Errors
    ///
    /// Returns an error if the endpoints are invalid.
    pub(super) fn new(
        entrance: &ClusterConnector,
        mut chance: SeededRng,
        outside: CloudConfig,
        stack: &str,
    ) -> Result<Self, String> {
        let within = if chance.per_mille(500) {
            LONG_TIMEOUT
        } else {
            SHORT_TIMEOUT
        };
        let client = entrance.client(within)?;
        Ok(Self {
            client,
            timeout: within,
            chance,
            outside,
            name: StackName::new(stack),
            history: Arc::new(Mutex::new(StackHistory::new(stack))),
            revisions: Vec::new(),
            paused: false,
            unsettled: Unsettled::new(entrance.client(LONG_TIMEOUT)?),
        })
    }

    /// Returns a shared handle to the stack's history, which the client keeps updating.
    pub(super) fn history(&self) -> Arc<Mutex<StackHistory>> {
        Arc::clone(&self.history)
    }

    /// Sends writes until the pacer stops, then determines the outcome of any requests that got no
    /// definite response.
    pub(super) async fn run(mut self, mut quota: Quota) {
        while quota.acquire(pause(&mut self.chance, PAUSE_MS)).await {
            let stack_request = self.draw();
            self.execute(stack_request, &quota).await;
            self.settle(MAX_UNSETTLED - 1, &quota).await;
        }
        self.settle(0, &quota).await;
    }

    /// Determines the outcome of unresolved requests until at most `keep` remain unknown.
    async fn settle(&mut self, keep: usize, quota: &Quota) {
        while let Some((position, settled)) = self.unsettled.settle_oldest(keep, quota).await {
            match settled {
                Ok(outcome) => lock(&self.history).settle(position, outcome),
                Err(reason) => lock(&self.history).violations.push(reason),
            }
        }
    }

    fn draw(&mut self) -> StackRequest {
        let certain = {
            let history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
            history.expected.certain().cloned()
        };
        if self.paused && self.chance.per_mille(700) {
            return StackRequest::Resume;
        }
        let (chance, has_provider) = (&mut self.chance, self.outside.has_provider);
        match certain {
            // The client does not know the stack's current content. Send a delete or a full
            // template, because their result does not depend on the previous content.
            None if chance.per_mille(200) => StackRequest::Delete,
            None => StackRequest::Up(draw_content(chance, has_provider)),
            Some(None) if chance.per_mille(500) => {
                StackRequest::Create(draw_content(chance, has_provider))
            }
            Some(None) => StackRequest::Up(draw_content(chance, has_provider)),
            Some(Some(content)) => match chance.between(0, 100) {
                0..45 => StackRequest::Patch(Patch::draw(chance, &content, has_provider)),
                45..65 => StackRequest::Up(draw_content(chance, has_provider)),
                65..70 => StackRequest::Up(content),
                70..80 => match chance.choose(&self.revisions) {
                    Some((_, to, content)) => StackRequest::Rollback {
                        to: *to,
                        content: content.clone(),
                    },
                    None => StackRequest::Up(content),
                },
                80..88 => StackRequest::Pause,
                88..92 => StackRequest::Create(draw_content(chance, has_provider)),
                _ => StackRequest::Delete,
            },
        }
    }

    async fn execute(&mut self, stack_request: StackRequest, quota: &Quota) {
        let request = RequestId::fresh();
        let (asked_us, called_ns) = (now_us(), now_ns());
        let mut outcome = self.send_request(&stack_request, &request, quota).await;
        // If the outcome is unknown, retry with the same request id half of the time. Otherwise
        // look up the outcome later.
        let mut retries_left = if self.chance.per_mille(500) {
            MAX_RETRIES
        } else {
            0
        };
        while matches!(outcome, Outcome::Unknown(_)) && retries_left > 0 {
            retries_left -= 1;
            outcome = outcome_after_retry(
                outcome,
                self.send_request(&stack_request, &request, quota).await,
                &stack_request,
            );
        }
        let (answered_us, returned_ns) = (now_us(), now_ns());
        let second = if matches!(outcome, Outcome::Ok { .. }) && self.chance.per_mille(100) {
            Some(self.send_request(&stack_request, &request, quota).await)
        } else {
            None
        };
        let mut history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(second) = second.filter(|second| contradicts(&outcome, second)) {
            history.violations.push(format!(
                "{} {request}: first response was {outcome:?}, but the retry returned {second:?}",
                stack_request.name()
            ));
        }
        if matches!(outcome, Outcome::Unknown(_)) {
            self.unsettled.push(history.writes.len(), request.clone());
        }
        history.record(WriteRecord {
            asked_us,
            answered_us,
            called_ns,
            returned_ns,
            request_id: request.to_string(),
            asked: stack_request.clone(),
            outcome: outcome.clone(),
            is_settled_late: false,
        });
        match (&stack_request, &outcome) {
            (StackRequest::Pause, Outcome::Ok { .. } | Outcome::Unknown(_)) => self.paused = true,
            (StackRequest::Pause, _) => {}
            (_, Outcome::Ok { .. }) => self.paused = false,
            _ => {}
        }
        if let (
            true,
            Outcome::Ok {
                stack_id, revision, ..
            },
            Some(Some(content)),
        ) = (
            stack_request.revises(),
            &outcome,
            history.expected.certain(),
        ) {
            self.revisions.retain(|(id, ..)| id == stack_id);
            self.revisions.push((*stack_id, *revision, content.clone()));
        } else if stack_request == StackRequest::Delete {
            self.revisions.clear();
        }
    }

    async fn send_request(
        &self,
        stack_request: &StackRequest,
        request: &RequestId,
        quota: &Quota,
    ) -> Outcome {
        let sent = send(
            &self.client,
            &self.outside,
            &self.name,
            stack_request,
            None,
            request,
        );
        send_unless_aborted(quota, self.timeout, sent).await
    }
}

/// Picks a random pause from a range given in milliseconds.
pub(super) fn pause(chance: &mut SeededRng, (shortest, longest): (u64, u64)) -> Duration {
    Duration::from_millis(chance.between(shortest, longest))
}

/// Like [`await_outcome`], but stops waiting and returns an unknown outcome if the client is
/// aborted. The harness aborts all clients when it destroys the cluster.
pub(super) async fn send_unless_aborted(
    quota: &Quota,
    within: Duration,
    sent: impl Future<Output = Result<Outcome, Error>>,
) -> Outcome {
    let outcome = quota.unless_aborted(await_outcome(within, sent)).await;
    outcome.unwrap_or_else(|| Outcome::Unknown("the cluster is gone".to_owned()))
}

/// Waits up to `within` for a response, and converts errors and timeouts to an [`Outcome`].
pub(super) async fn await_outcome(
    within: Duration,
    sent: impl Future<Output = Result<Outcome, Error>>,
) -> Outcome {
    match timeout(within, sent).await {
        Ok(Ok(outcome)) => outcome,
        Ok(Err(error)) => outcome(&error),
        Err(_) => Outcome::Unknown("timed out".to_owned()),
    }
}

/// Sends a request. If `base` is set, a request that changes the content is rejected unless the
/// stack is at that revision.
///
/// # Errors
///
/// Returns the client's error unchanged.
pub(super) async fn send(
    client: &Client,
    outside: &CloudConfig,
    name: &StackName,
    stack_request: &StackRequest,
    base: Option<u64>,
    request: &RequestId,
) -> Result<Outcome, Error> {
    let (verb, text) = match stack_request {
        StackRequest::Create(content) => (v1::Verb::Create, template(content, &name.name, outside)),
        StackRequest::Up(content) => (v1::Verb::Up, template(content, &name.name, outside)),
        StackRequest::Patch(patch) => (v1::Verb::Patch, patch.document(&name.name, outside)),
        StackRequest::Rollback { to, .. } => {
            return Ok(ok(client.rollback(request, name, Some(*to), base).await?));
        }
        StackRequest::Delete => return Ok(ok(client.delete_stack(request, name, base).await?)),
        StackRequest::Pause => return Ok(ok(client.pause(request, name).await?)),
        StackRequest::Resume => return Ok(ok(client.resume(request, name).await?)),
    };
    let mut submission = Submission::new(verb, name.clone(), Text::new("chaos.json", text));
    submission.request_id = request.clone();
    submission.base_revision = base;
    heal_often(&mut submission);
    let reply = client.submit(&submission).await?;
    Ok(Outcome::Ok {
        stack_id: reply.stack_id,
        revision: reply.revision,
        changed: reply.changed,
        index: reply.index,
    })
}

/// Makes the stack repair all drift soon, including the objects that a fault has deleted.
pub(super) fn heal_often(submission: &mut Submission) {
    submission.options.set_drift(v1::DriftPolicy::Heal);
    submission.options.observe_interval_ms = Some(OBSERVE_MS);
}

pub(super) fn ok(reply: v1::ChangeReply) -> Outcome {
    Outcome::Ok {
        stack_id: reply.stack_id,
        revision: reply.revision,
        changed: reply.changed,
        index: reply.index,
    }
}

/// Returns the overall outcome of a request that was sent twice. `first` is the unknown outcome of
/// the first attempt, and `second` is the outcome of the retry.
///
/// Normally returns `second`. The outcome stays unknown if the retry found the cluster unavailable,
/// or was a rollback that changed nothing. Such a rollback bypasses the log, so its response does
/// not show whether the first attempt was applied.
pub(super) fn outcome_after_retry(
    first: Outcome,
    second: Outcome,
    request: &StackRequest,
) -> Outcome {
    match &second {
        Outcome::Refused(reason) if reason == "unavailable" => first,
        Outcome::Ok { changed: false, .. } if matches!(request, StackRequest::Rollback { .. }) => {
            first
        }
        _ => second,
    }
}

/// Submits `content` once, with the same options that the load-generating clients use. The reply
/// shows whether a revision was created.
///
/// # Errors
///
/// Returns the client's error unchanged.
pub(super) async fn submit_once(
    client: &Client,
    stack: &str,
    content: &Content,
    outside: &CloudConfig,
) -> Result<v1::SubmitReply, Error> {
    let name = StackName::new(stack);
    let text = template(content, stack, outside);
    let mut submission = Submission::up(name, "chaos.json", text);
    heal_often(&mut submission);
    client.submit(&submission).await
}

fn outcome(error: &Error) -> Outcome {
    match error {
        Error::OutcomeUnknown { .. } => Outcome::Unknown(error.to_string()),
        // An internal error does not guarantee that the request had no effect.
        Error::Internal(_) => Outcome::Unknown(format!("internal: {error}")),
        Error::Unavailable(_) => Outcome::Refused("unavailable".to_owned()),
        other => {
            let reason = other.refusal().map_or("", |refusal| &refusal.reason);
            Outcome::Refused(if reason.is_empty() {
                other.to_string()
            } else {
                reason.to_owned()
            })
        }
    }
}

/// Returns whether two responses to the same request id conflict. A retry must either repeat the
/// first response or be inconclusive.
pub(super) fn contradicts(first: &Outcome, second: &Outcome) -> bool {
    match (first, second) {
        (_, Outcome::Unknown(_)) => false,
        (_, Outcome::Refused(reason)) if reason == "unavailable" => false,
        (
            Outcome::Ok {
                stack_id,
                revision,
                changed,
                ..
            },
            Outcome::Ok {
                stack_id: second_id,
                revision: second_revision,
                changed: second_changed,
                ..
            },
        ) => (stack_id, revision, changed) != (second_id, second_revision, second_changed),
        (first, second) => first != second,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chaos::settle::NEVER_APPLIED;

    fn applied(revision: u64) -> Outcome {
        Outcome::Ok {
            stack_id: 5,
            revision,
            changed: true,
            index: revision,
        }
    }

    /// Builds a history of three `up` requests with distinct contents. The second has an unknown
    /// outcome, and the third is acknowledged as `last_revision`.
    fn story(last_revision: u64) -> (StackHistory, Vec<Option<Content>>) {
        let (mut history, mut chance) = (StackHistory::new("s"), SeededRng::from_seed(1));
        let mut contents = Vec::new();
        let unknown = Outcome::Unknown("timeout".to_owned());
        for outcome in [applied(1), unknown, applied(last_revision)] {
            let content = draw_content(&mut chance, false);
            contents.push(Some(content.clone()));
            history.record(WriteRecord {
                asked_us: 0,
                answered_us: 0,
                called_ns: 0,
                returned_ns: 0,
                request_id: contents.len().to_string(),
                asked: StackRequest::Up(content),
                outcome,
                is_settled_late: false,
            });
        }
        (history, contents)
    }

    #[test]
    fn settled_write_is_ordered_by_its_revision() {
        for (settled, last, winner) in [(2, 3, 2), (3, 2, 1)] {
            let (mut story, contents) = story(last);
            story.settle(1, applied(settled));
            assert_eq!(story.violations, [""; 0]);
            let expected = vec![contents[winner].clone()];
            assert_eq!(story.expected.final_contents(Some((5, 3))), Ok(expected));
        }
    }

    #[test]
    fn write_that_was_never_applied_no_longer_explains_the_final_content() {
        let (mut story, contents) = story(2);
        let explains = |story: &StackHistory| {
            let possible = story.expected.final_contents(Some((5, 3)));
            possible.is_ok_and(|possible| possible.contains(&contents[1]))
        };
        assert!(explains(&story));
        story.settle(1, Outcome::Refused(NEVER_APPLIED.to_owned()));
        assert!(!explains(&story));
    }

    #[test]
    fn settled_write_that_claims_the_revision_of_another_is_reported() {
        let (mut story, _) = story(2);
        story.settle(1, applied(2));
        assert_eq!(story.violations.len(), 1);
    }
}
