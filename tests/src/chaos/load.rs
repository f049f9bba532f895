//! The client load: one client a stack, one operation after the other, every outcome written down.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use anneal_client::{Client, Error, RequestId, StackName, Submission, Text, v1};
use tokio::time::timeout;

use super::{
    content::{Content, Outside, Patch, draw_content, template},
    finish::lock,
    history::{Asked, Done, Known, Outcome, in_commit_order},
    pacer::Quota,
    record::now_ns,
    settle::{MAX_UNSETTLED, Unsettled},
};
use crate::{Chance, Entrance, cloud::now_us};

/// An operation that is not answered within this has an unknown outcome: longer than any leader is missing.
pub(super) const PATIENT: Duration = Duration::from_secs(12);

/// The same for clients in a hurry, who learn less of what became of their operations.
pub(super) const HASTY: Duration = Duration::from_millis(800);

/// An unknown outcome is asked for again this often, where it is.
const ASK_AGAIN: u32 = 3;

/// Interval of background drift detection, in milliseconds. Its cost grows with a run's duration, so a
/// much shorter interval overloads a slow machine further.
pub(super) const OBSERVE_MS: u64 = 10_000;

/// Between two operations on one stack. Milliseconds.
const PAUSE_MS: (u64, u64) = (200, 1_800);

/// One stack and what happened to it.
#[derive(Debug)]
pub(super) struct Story {
    /// Its name.
    pub(super) stack: String,
    /// In order.
    pub(super) done: Vec<Done>,
    /// What it may contain.
    pub(super) known: Known,
    /// Answers that can not be: each is a failure of the product.
    pub(super) broken: Vec<String>,
}

impl Story {
    /// Of a stack that does not exist yet.
    pub(super) fn of(stack: &str) -> Self {
        Self {
            stack: stack.to_owned(),
            done: Vec::new(),
            known: Known::default(),
            broken: Vec::new(),
        }
    }

    /// Takes in what was done to it.
    pub(super) fn take(&mut self, done: Done) {
        if let Err(why) = self.known.take(&done.asked, &done.outcome) {
            self.broken.push(format!("{}: {why}", done.request_id));
        }
        self.done.push(done);
    }

    /// Replaces the unknown outcome of the operation at `position`, and recomputes the stack's
    /// possible contents.
    fn settle(&mut self, position: usize, outcome: Outcome) {
        let done = &mut self.done[position];
        (done.answered_us, done.returned_ns) = (now_us(), now_ns());
        done.outcome = outcome;
        done.is_settled_late = true;
        self.known = Known::default();
        for done in in_commit_order(&self.done) {
            if let Err(why) = self.known.take(&done.asked, &done.outcome) {
                let finding = format!("{}: {why}", done.request_id);
                if !self.broken.contains(&finding) {
                    self.broken.push(finding);
                }
            }
        }
    }
}

/// The stories, shared between the clients and the run.
pub(super) type Stories = Vec<Arc<Mutex<Story>>>;

/// A client of one stack.
#[derive(Debug)]
pub(super) struct Load {
    client: Client,
    within: Duration,
    chance: Chance,
    outside: Outside,
    name: StackName,
    story: Arc<Mutex<Story>>,
    /// Revisions whose content is certain, of the present stack.
    revisions: Vec<(u64, u64, Content)>,
    paused: bool,
    unsettled: Unsettled,
}

impl Load {
    /// A client of a stack of that name, which does not exist yet. Every other is in a hurry.
    ///
    /// # Errors
    /// When the endpoints are none.
    pub(super) fn new(
        entrance: &Entrance,
        mut chance: Chance,
        outside: Outside,
        stack: &str,
    ) -> Result<Self, String> {
        let within = if chance.per_mille(500) {
            PATIENT
        } else {
            HASTY
        };
        let client = entrance.client(within)?;
        Ok(Self {
            client,
            within,
            chance,
            outside,
            name: StackName::new(stack),
            story: Arc::new(Mutex::new(Story::of(stack))),
            revisions: Vec::new(),
            paused: false,
            unsettled: Unsettled::new(entrance.client(PATIENT)?),
        })
    }

    /// What happened to it, as it happens.
    pub(super) fn story(&self) -> Arc<Mutex<Story>> {
        Arc::clone(&self.story)
    }

    /// Sends writes until the pacer stops, then settles the remaining unknown outcomes.
    pub(super) async fn run(mut self, mut quota: Quota) {
        while quota.acquire(pause(&mut self.chance, PAUSE_MS)).await {
            let asked = self.draw();
            self.carry_out(asked, &quota).await;
            self.settle(MAX_UNSETTLED - 1, &quota).await;
        }
        self.settle(0, &quota).await;
    }

    /// Settles unknown outcomes until at most `keep` remain.
    async fn settle(&mut self, keep: usize, quota: &Quota) {
        while let Some((position, settled)) = self.unsettled.settle_oldest(keep, quota).await {
            match settled {
                Ok(outcome) => lock(&self.story).settle(position, outcome),
                Err(why) => lock(&self.story).broken.push(why),
            }
        }
    }

    fn draw(&mut self) -> Asked {
        let certain = {
            let story = self.story.lock().unwrap_or_else(PoisonError::into_inner);
            story.known.certain().cloned()
        };
        if self.paused && self.chance.per_mille(700) {
            return Asked::Resume;
        }
        let (chance, has_provider) = (&mut self.chance, self.outside.has_provider);
        match certain {
            // What says everything makes it certain again.
            None if chance.per_mille(200) => Asked::Delete,
            None => Asked::Up(draw_content(chance, has_provider)),
            Some(None) if chance.per_mille(500) => {
                Asked::Create(draw_content(chance, has_provider))
            }
            Some(None) => Asked::Up(draw_content(chance, has_provider)),
            Some(Some(content)) => match chance.between(0, 100) {
                0..45 => Asked::Patch(Patch::draw(chance, &content, has_provider)),
                45..65 => Asked::Up(draw_content(chance, has_provider)),
                65..70 => Asked::Up(content),
                70..80 => match chance.one(&self.revisions) {
                    Some((_, to, content)) => Asked::Rollback {
                        to: *to,
                        content: content.clone(),
                    },
                    None => Asked::Up(content),
                },
                80..88 => Asked::Pause,
                88..92 => Asked::Create(draw_content(chance, has_provider)),
                _ => Asked::Delete,
            },
        }
    }

    async fn carry_out(&mut self, asked: Asked, quota: &Quota) {
        let request = RequestId::fresh();
        let (asked_us, called_ns) = (now_us(), now_ns());
        let mut outcome = self.ask(&asked, &request, quota).await;
        // Retry half of the requests with an unknown outcome under the same id; settle the rest later.
        let mut again = if self.chance.per_mille(500) {
            ASK_AGAIN
        } else {
            0
        };
        while matches!(outcome, Outcome::Unknown(_)) && again > 0 {
            again -= 1;
            outcome = again_after_unknown(outcome, self.ask(&asked, &request, quota).await, &asked);
        }
        let (answered_us, returned_ns) = (now_us(), now_ns());
        let second = if matches!(outcome, Outcome::Ok { .. }) && self.chance.per_mille(100) {
            Some(self.ask(&asked, &request, quota).await)
        } else {
            None
        };
        let mut story = self.story.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(second) = second.filter(|second| contradicts(&outcome, second)) {
            story.broken.push(format!(
                "{} {request}: first answered {outcome:?}, then {second:?}",
                asked.word()
            ));
        }
        if matches!(outcome, Outcome::Unknown(_)) {
            self.unsettled.push(story.done.len(), request.clone());
        }
        story.take(Done {
            asked_us,
            answered_us,
            called_ns,
            returned_ns,
            request_id: request.to_string(),
            asked: asked.clone(),
            outcome: outcome.clone(),
            is_settled_late: false,
        });
        match (&asked, &outcome) {
            (Asked::Pause, Outcome::Ok { .. } | Outcome::Unknown(_)) => self.paused = true,
            (Asked::Pause, _) => {}
            (_, Outcome::Ok { .. }) => self.paused = false,
            _ => {}
        }
        if let (
            true,
            Outcome::Ok {
                stack_id, revision, ..
            },
            Some(Some(content)),
        ) = (asked.revises(), &outcome, story.known.certain())
        {
            self.revisions.retain(|(id, ..)| id == stack_id);
            self.revisions.push((*stack_id, *revision, content.clone()));
        } else if asked == Asked::Delete {
            self.revisions.clear();
        }
    }

    async fn ask(&self, asked: &Asked, request: &RequestId, quota: &Quota) -> Outcome {
        let sent = send(
            &self.client,
            &self.outside,
            &self.name,
            asked,
            None,
            request,
        );
        send_unless_aborted(quota, self.within, sent).await
    }
}

/// Draws a pause from a range of milliseconds.
pub(super) fn pause(chance: &mut Chance, (shortest, longest): (u64, u64)) -> Duration {
    Duration::from_millis(chance.between(shortest, longest))
}

/// Like [`ask`], but gives up as soon as the cluster is gone.
pub(super) async fn send_unless_aborted(
    quota: &Quota,
    within: Duration,
    sent: impl Future<Output = Result<Outcome, Error>>,
) -> Outcome {
    let outcome = quota.unless_aborted(ask(within, sent)).await;
    outcome.unwrap_or_else(|| Outcome::Unknown("the cluster is gone".to_owned()))
}

/// What comes of a request within a time.
pub(super) async fn ask(
    within: Duration,
    sent: impl Future<Output = Result<Outcome, Error>>,
) -> Outcome {
    match timeout(within, sent).await {
        Ok(Ok(outcome)) => outcome,
        Ok(Err(error)) => outcome(&error),
        Err(_) => Outcome::Unknown("no answer in time".to_owned()),
    }
}

/// Sends a request; with a base, one that is a submission is refused if the stack is not at it.
///
/// # Errors
/// As the client says.
pub(super) async fn send(
    client: &Client,
    outside: &Outside,
    name: &StackName,
    asked: &Asked,
    base: Option<u64>,
    request: &RequestId,
) -> Result<Outcome, Error> {
    let (verb, text) = match asked {
        Asked::Create(content) => (v1::Verb::Create, template(content, &name.name, outside)),
        Asked::Up(content) => (v1::Verb::Up, template(content, &name.name, outside)),
        Asked::Patch(patch) => (v1::Verb::Patch, patch.document(&name.name, outside)),
        Asked::Rollback { to, .. } => {
            return Ok(ok(client.rollback(request, name, Some(*to), base).await?));
        }
        Asked::Delete => return Ok(ok(client.delete_stack(request, name, base).await?)),
        Asked::Pause => return Ok(ok(client.pause(request, name).await?)),
        Asked::Resume => return Ok(ok(client.resume(request, name).await?)),
    };
    let mut submission = Submission::new(verb, name.clone(), Text::new("chaos.json", text));
    submission.request_id = request.clone();
    submission.base_revision = base;
    submission.options.observe_interval_ms = Some(OBSERVE_MS);
    let reply = client.submit(&submission).await?;
    Ok(Outcome::Ok {
        stack_id: reply.stack_id,
        revision: reply.revision,
        changed: reply.changed,
        index: reply.index,
    })
}

pub(super) fn ok(reply: v1::ChangeReply) -> Outcome {
    Outcome::Ok {
        stack_id: reply.stack_id,
        revision: reply.revision,
        changed: reply.changed,
        index: reply.index,
    }
}

/// What is known after a request whose outcome was unknown was asked for again. That nobody can be asked now says nothing
/// of the first time; nor does a rollback that finds nothing to do, for that is answered without the log.
pub(super) fn again_after_unknown(first: Outcome, second: Outcome, asked: &Asked) -> Outcome {
    match &second {
        Outcome::Refused(why) if why == "unavailable" => first,
        Outcome::Ok { changed: false, .. } if matches!(asked, Asked::Rollback { .. }) => first,
        _ => second,
    }
}

/// Submits a content once, as the load would, and says whether it made a revision.
///
/// # Errors
/// As the client says.
pub(super) async fn submit_once(
    client: &Client,
    stack: &str,
    content: &Content,
    outside: &Outside,
) -> Result<v1::SubmitReply, Error> {
    let name = StackName::new(stack);
    let text = template(content, stack, outside);
    let mut submission = Submission::up(name, "chaos.json", text);
    submission.options.observe_interval_ms = Some(OBSERVE_MS);
    client.submit(&submission).await
}

fn outcome(error: &Error) -> Outcome {
    match error {
        Error::OutcomeUnknown { .. } => Outcome::Unknown(error.to_string()),
        // Its words say that it failed inside, not that nothing was done.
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

/// The same request id must get the first answer, or none.
pub(super) fn contradicts(first: &Outcome, second: &Outcome) -> bool {
    match (first, second) {
        (_, Outcome::Unknown(_)) => false,
        (_, Outcome::Refused(why)) if why == "unavailable" => false,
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

    /// Three `up` requests with distinct contents. The second outcome is unknown, and the third
    /// request is acknowledged as `last_revision`.
    fn story(last_revision: u64) -> (Story, Vec<Option<Content>>) {
        let (mut story, mut chance) = (Story::of("s"), Chance::of(1));
        let mut contents = Vec::new();
        let unknown = Outcome::Unknown("timeout".to_owned());
        for outcome in [applied(1), unknown, applied(last_revision)] {
            let content = draw_content(&mut chance, false);
            contents.push(Some(content.clone()));
            story.take(Done {
                asked_us: 0,
                answered_us: 0,
                called_ns: 0,
                returned_ns: 0,
                request_id: contents.len().to_string(),
                asked: Asked::Up(content),
                outcome,
                is_settled_late: false,
            });
        }
        (story, contents)
    }

    #[test]
    fn settled_write_is_ordered_by_its_revision() {
        for (settled, last, winner) in [(2, 3, 2), (3, 2, 1)] {
            let (mut story, contents) = story(last);
            story.settle(1, applied(settled));
            assert_eq!(story.broken, [""; 0]);
            let expected = vec![contents[winner].clone()];
            assert_eq!(story.known.finally(Some((5, 3))), Ok(expected));
        }
    }

    #[test]
    fn write_that_was_never_applied_no_longer_explains_the_final_content() {
        let (mut story, contents) = story(2);
        let explains = |story: &Story| {
            let possible = story.known.finally(Some((5, 3)));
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
        assert_eq!(story.broken.len(), 1);
    }
}
