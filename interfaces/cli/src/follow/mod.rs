//! After a change is committed: say so, or follow it to its end and say how it ended.
//!
//! Knows when a way has ended; nothing of how the change was asked for, or of how endings are told.

mod done;
mod ending;
mod failures;
mod look;
mod way;

use std::time::Duration;

use anneal_client::{
    Client, Ended, Error, Follow, From, Goal, Pages, Read, StackName, Step, Watch, WatchItem, v1,
};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until, timeout};

use crate::call::{Call, Session};
use crate::cli::{Form, Patience};
use crate::exit::Outcome;
use crate::interrupt::Interrupts;
use crate::output::progress::Progress;
use crate::refusal::failure;

pub(crate) use done::Done;
pub(crate) use ending::reached;
use look::look_anew;
pub(crate) use look::{Looked, look};
use way::{Turn, Way};

/// Between two looks at what runs now, for the bar.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// And it may take so long: meanwhile, nothing else is followed.
const LOOK_TIME: Duration = Duration::from_secs(1);

/// Events that were missed on the way are told if they come within this.
const MISSED_WITHIN: Duration = Duration::from_secs(10);

/// A change that was committed.
pub(crate) struct Change<'a> {
    /// Of this stack.
    pub(crate) stack: &'a StackName,
    /// Whose id is this.
    pub(crate) id: u64,
    /// Made this revision, or left it.
    pub(crate) revision: u64,
    /// The log index: everything after it follows from the change.
    pub(crate) index: u64,
    /// False: there was nothing to do.
    pub(crate) changed: bool,
    /// What became of the stack, for people: `created`, `paused`, …
    pub(crate) verb: &'static str,
    /// Whether it is looked at objects of others that the change finds, before they are said to be as declared.
    pub(crate) looks: bool,
    /// Of a stack that goes: what has happened to it since before the change.
    pub(crate) since: Option<Watch>,
}

impl<'a> Change<'a> {
    /// From the reply of a verb.
    pub(crate) fn of(stack: &'a StackName, reply: v1::ChangeReply, verb: &'static str) -> Self {
        Self {
            stack,
            id: reply.stack_id,
            revision: reply.revision,
            index: reply.index,
            changed: reply.changed,
            verb,
            looks: true,
            since: None,
        }
    }

    /// From the reply to a submission.
    pub(crate) fn submitted(stack: &'a StackName, reply: &v1::SubmitReply) -> Self {
        Self {
            stack,
            id: reply.stack_id,
            revision: reply.revision,
            index: reply.index,
            changed: reply.changed,
            verb: if reply.created { "created" } else { "updated" },
            looks: true,
            since: None,
        }
    }

    /// The same with what was begun by [`watch_it_go`].
    pub(crate) fn with(self, since: Option<Watch>) -> Self {
        Self { since, ..self }
    }

    /// Whether this id is that of another stack, which somebody has given the same name since.
    fn is_of_another(&self, id: u64) -> bool {
        self.id > 0 && id > 0 && id != self.id
    }
}

/// Begins to hear of a stack before it is told to go: it may be gone, and its history with it, before it could be followed.
pub(crate) async fn watch_it_go(
    client: &Client,
    stack: &StackName,
    patience: Patience,
) -> Outcome<Option<Watch>> {
    if patience == Patience::Committed {
        return Ok(None);
    }
    let mut watch = client.watch(stack, From::Now, false);
    match watch.begin().await {
        Ok(()) => Ok(Some(watch)),
        Err(error @ Error::Unavailable(_)) => Err(failure(error)),
        // The change itself is told why not.
        Err(_) => Ok(None),
    }
}

/// How the way ended, seen from here.
enum End {
    /// The goal was reached, with the stack as it was last seen.
    Reached(Box<v1::Stack>),
    /// The change failed, and the stack went back to what it was.
    WentBack(Box<v1::Stack>),
    /// It was reached, and something else was declared since.
    Passed,
    /// Something else was declared before it was reached; in words: what.
    Overtaken(String),
    /// Nothing can move any more.
    Failed(Box<v1::Stack>),
    /// The stack is gone.
    Gone,
    /// The patience is used up.
    TimeUp,
    /// The person at the keyboard has seen enough.
    Interrupted,
}

/// Says that the change is committed; with `--wait`, follows it until the stack has converged.
pub(crate) async fn follow_if_asked(
    call: &Call,
    session: &Session,
    change: Change<'_>,
    patience: Patience,
) -> Outcome {
    let goal = Goal::Converged {
        revision: change.revision,
    };
    conclude(call, session, change, goal, patience).await
}

/// Whether a stack is on its way out, before something is done to help it along: its end is then that it is gone.
pub(crate) struct Going(bool, Option<Watch>);

/// Looks for that, and begins to hear of the stack if so.
pub(crate) async fn going(
    client: &Client,
    stack: &StackName,
    patience: Patience,
) -> Outcome<Going> {
    let shown = client.show_stack(stack, Read::default()).await;
    Ok(match shown.is_ok_and(|stack| stack.status == "deleting") {
        true => Going(true, watch_it_go(client, stack, patience).await?),
        false => Going(false, None),
    })
}

/// After `retry`, `resolve`: returns, or follows the stack to where it was going.
pub(crate) async fn follow_along(
    call: &Call,
    session: &Session,
    change: Change<'_>,
    Going(goes, since): Going,
    patience: Patience,
) -> Outcome {
    match goes {
        true => conclude(call, session, change.with(since), Goal::Deleted, patience).await,
        false => follow_if_asked(call, session, change, patience).await,
    }
}

/// Says that the change is committed, or follows it to `goal` and tells the end.
pub(crate) async fn conclude(
    call: &Call,
    session: &Session,
    mut change: Change<'_>,
    goal: Goal,
    patience: Patience,
) -> Outcome {
    if patience == Patience::Committed {
        return ending::committed(call, session, &change, goal).await;
    }
    session.begin_work();
    let progress = || match call.form() {
        Form::Table => Progress::for_people(call.progress_interval()),
        Form::Json => Progress::aside(call.interval_for_programs()),
    };
    let began = Instant::now();
    let client = &session.client;
    let mut way = Way::after(change.index, change.revision, goal);
    let mut end = to_end(client, &mut change, goal, patience, progress(), &mut way).await?;
    // Objects of others are as these want them: whether that is as declared, nobody has looked yet.
    if let End::Reached(seen) = &mut end
        && way.done.found
        && change.looks
        && let Some(now) = look_anew(client, change.stack, patience.less(began.elapsed())).await?
    {
        if now.status == seen.status {
            **seen = now;
        } else {
            // A difference was found, and is being mended.
            let left = patience.less(began.elapsed());
            end = to_end(client, &mut change, goal, left, progress(), &mut way).await?;
        }
    }
    ending::tell(call, session, &change, goal, end, &way).await
}

/// After a change that nobody follows, since the command was interrupted before.
pub(crate) async fn interrupted(
    call: &Call,
    session: &Session,
    change: &Change<'_>,
    goal: Goal,
) -> Outcome {
    let way = Way::default();
    ending::tell(call, session, change, goal, End::Interrupted, &way).await
}

/// Follows without showing the way or the stack at its end; only the exit code and failures tell.
pub(crate) async fn quietly(
    call: &Call,
    session: &Session,
    mut change: Change<'_>,
    goal: Goal,
    patience: Patience,
) -> Outcome {
    let progress = Progress::aside(call.interval_for_programs());
    let mut way = Way::after(change.index, change.revision, goal);
    let client = &session.client;
    let end = to_end(client, &mut change, goal, patience, progress, &mut way).await?;
    match end {
        End::Reached(_) => Ok(()),
        other => ending::tell(call, session, &change, goal, other, &way).await,
    }
}

/// Follows from where the way has been seen.
async fn to_end(
    client: &Client,
    change: &mut Change<'_>,
    goal: Goal,
    patience: Patience,
    mut progress: Progress,
    way: &mut Way,
) -> Outcome<End> {
    let deadline = Instant::now() + patience.limit();
    let mut interrupts = Interrupts::listen()?;
    let begins = way.seen().index.max(change.index);
    let mut follow = client.follow(change.stack, goal, begins);
    let mut was_paused = false;
    let mut looks = interval(LOOK_EVERY);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let end = loop {
        let step = tokio::select! {
            step = follow.next() => step,
            () = sleep_until(deadline) => break End::TimeUp,
            () = interrupts.next() => break End::Interrupted,
            _ = looks.tick(), if progress.wants_looks() => {
                let running = match progress.names_running() {
                    true => running(client, change.stack).await,
                    false => None,
                };
                progress.running(running)?;
                continue;
            }
        };
        let is_of_another = match &step {
            Ok(Step::Event(event)) => change.is_of_another(event.stack_id),
            Ok(Step::Stack(stack)) => change.is_of_another(stack.id),
            _ => false,
        };
        if is_of_another && goal == Goal::Deleted {
            hear_it_out(change, way, &mut progress).await?;
            break End::Gone;
        }
        match step {
            Ok(Step::Event(event)) => {
                if way.event(&event) {
                    progress.event(&event)?;
                }
                match way.turned() {
                    Some(Turn::Later) => break End::Passed,
                    Some(Turn::Overtaken(by)) => break End::Overtaken(by.clone()),
                    // It is followed back to where it goes.
                    Some(Turn::WentBack) | None => {}
                }
            }
            Ok(Step::Stack(stack)) => {
                let paused = stack.status == "paused" && goal != Goal::Quiet;
                if paused && !std::mem::replace(&mut was_paused, paused) {
                    progress.remark("it is paused, and goes on with: anneal stack resume");
                }
                progress.stack(&stack)?;
            }
            Ok(Step::Ended(ended)) => {
                let is_gone = match goal {
                    Goal::Deleted => !matches!(ended, Ended::Failed(_)),
                    _ => matches!(ended, Ended::Gone),
                };
                if !is_gone {
                    let newest = follow.stack().map_or(0, |stack| stack.revision);
                    let newest = newest.max(change.revision);
                    let missed = client.watch(change.stack, From::After(way.seen()), false);
                    let told = catch_up(missed, newest, way, &mut progress);
                    timeout(MISSED_WITHIN, told).await.unwrap_or(Ok(()))?;
                } else {
                    hear_it_out(change, way, &mut progress).await?;
                }
                break end_of(ended, change, way);
            }
            Err(Error::Unavailable(_)) => progress.remark("no member answers; trying again"),
            // So much has happened that the beginning is forgotten: go on from what is.
            Err(Error::HistoryGone(_)) => follow = from_now(client, change, goal).await?,
            Err(error) => return Err(failure(error)),
        }
    };
    progress.done();
    Ok(end)
}

/// The stack as it was seen may be ahead of the events that led to it. They are told all the same, and decide how its end is to be
/// understood. What came after the `newest` revision that was seen is not looked at, and what can't be had any more is not waited
/// for.
async fn catch_up(
    mut missed: Watch,
    newest: u64,
    way: &mut Way,
    progress: &mut Progress,
) -> Outcome {
    while let Ok(Some(item)) = missed.next().await {
        match item {
            WatchItem::Event(event) if event.kind == "revised" && event.revision > newest => break,
            WatchItem::Event(event) if way.event(&event) => progress.event(&event)?,
            // Once it is told how far they go, all that were there have been seen.
            WatchItem::Progress(_) => break,
            WatchItem::Event(_) | WatchItem::Stack { .. } => {}
        }
    }
    Ok(())
}

/// Tells the last events of a stack that is gone, as far as they were not told yet.
async fn hear_it_out(change: &mut Change<'_>, way: &mut Way, progress: &mut Progress) -> Outcome {
    let Some(mut since) = change.since.take() else {
        return Ok(());
    };
    let told = async {
        while let Ok(Some(item)) = since.next().await {
            match item {
                WatchItem::Event(event) if change.is_of_another(event.stack_id) => break,
                WatchItem::Event(event) if way.event(&event) => progress.event(&event)?,
                _ => {}
            }
        }
        Ok(())
    };
    timeout(MISSED_WITHIN, told).await.unwrap_or(Ok(()))
}

fn end_of(ended: Ended, change: &Change<'_>, way: &Way) -> End {
    match (ended, way.turned()) {
        (Ended::Reached(stack), Some(Turn::WentBack)) if stack.revision > change.revision => {
            End::WentBack(stack)
        }
        (Ended::Reached(_) | Ended::Failed(_), Some(Turn::Later)) => End::Passed,
        (Ended::Reached(_) | Ended::Failed(_), Some(Turn::Overtaken(by))) => {
            End::Overtaken(by.clone())
        }
        // What came in between is not known any more.
        (Ended::Reached(stack) | Ended::Failed(stack), None)
            if change.revision > 0 && stack.revision > change.revision.max(way.went_on_to) =>
        {
            End::Overtaken(format!("revision {}", stack.revision))
        }
        (ended, _) => plain_end(ended),
    }
}

fn plain_end(ended: Ended) -> End {
    match ended {
        Ended::Reached(stack) => End::Reached(stack),
        Ended::Failed(stack) => End::Failed(stack),
        Ended::Gone => End::Gone,
        Ended::DeadlinePassed(_) => End::TimeUp,
    }
}

async fn from_now(client: &Client, change: &Change<'_>, goal: Goal) -> Outcome<Follow> {
    let status = client.cluster_status(false).await.map_err(failure)?;
    Ok(client.follow(change.stack, goal, status.applied_index))
}

/// The resources that are acted on now, or soon again. Nobody waits for a better answer than the next look's.
async fn running(client: &Client, stack: &StackName) -> Option<Vec<v1::Resource>> {
    let mut pages: Pages<v1::Resource> = client.list_resources(stack, Read::default(), true);
    let page = timeout(LOOK_TIME, pages.next()).await.ok()?;
    let mut page = page.ok()?.unwrap_or_default();
    page.retain(|resource| !resource.action.is_empty() || resource.retry_at_ms > 0);
    Some(page)
}
