//! Waits for a committed change to complete, showing progress along the way.
//!
//! This module decides when the wait is over. The commands submit the change, and a submodule
//! reports the result.

mod failures;
mod notes;
mod other_stacks;
mod refresh;
mod report;
mod summary;
mod tracker;

use std::pin::pin;
use std::time::Duration;

use anneal_client::{
    Client, Cursor, Ended, Error, Follow, From, Goal, Pages, Read, StackName, Step, Watch,
    WatchItem, v1,
};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until, timeout};

use crate::cli::{OutputFormat, WaitMode};
use crate::client_error::failure;
use crate::context::{CliContext, Session};
use crate::exit::Outcome;
use crate::interrupt::Interrupts;
use crate::output::progress::Progress;

pub(crate) use notes::{inspect_stack, note_held_actions};
pub(crate) use other_stacks::{reject_unfinished_stacks, warn_about_other_stacks};
use refresh::refresh_and_fetch;
pub(crate) use refresh::{RefreshResult, refresh_stack};
pub(crate) use report::{Headline, report_reached};
pub(crate) use summary::ChangeSummary;
use tracker::{ChangeTracker, RevisionEffect};

/// Interval at which the running actions are polled for the progress display.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for polling the running actions. No events are processed during a poll.
const POLL_TIMEOUT: Duration = Duration::from_secs(1);

/// Timeout for fetching the events that were missed during the wait.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// A committed change to a stack.
pub(crate) struct CommittedChange<'a> {
    pub(crate) stack: &'a StackName,
    /// ID of the stack, or 0 if unknown.
    pub(crate) id: u64,
    /// The stack's revision after the change.
    pub(crate) revision: u64,
    /// Log index of the change itself. The actions that it causes are logged at later indexes.
    pub(crate) index: u64,
    /// `false` if the request was a no-op.
    pub(crate) changed: bool,
    /// Describes the change in the output, such as `created` or `paused`.
    pub(crate) verb: &'static str,
    /// Whether to check for drift before reporting convergence, if the change looked up external
    /// objects. These are existing objects that Anneal reads but does not manage.
    pub(crate) refresh_external: bool,
    /// When deleting a stack, an event stream that was opened before the request was sent. A stream
    /// opened later could miss the events, which are deleted with the stack.
    pub(crate) deletion_watch: Option<Watch>,
}

impl<'a> CommittedChange<'a> {
    /// Creates a change from the reply to a stack or resource operation.
    pub(crate) fn from_reply(
        stack: &'a StackName,
        reply: v1::ChangeReply,
        verb: &'static str,
    ) -> Self {
        Self {
            stack,
            id: reply.stack_id,
            revision: reply.revision,
            index: reply.index,
            changed: reply.changed,
            verb,
            refresh_external: true,
            deletion_watch: None,
        }
    }

    /// Creates a change from the reply to a template submission.
    pub(crate) fn submitted(stack: &'a StackName, reply: &v1::SubmitReply) -> Self {
        Self {
            stack,
            id: reply.stack_id,
            revision: reply.revision,
            index: reply.index,
            changed: reply.changed,
            verb: if reply.created { "created" } else { "updated" },
            refresh_external: true,
            deletion_watch: None,
        }
    }

    /// Attaches the watch opened by [`watch_before_delete`].
    pub(crate) fn with_watch(self, deletion_watch: Option<Watch>) -> Self {
        Self {
            deletion_watch,
            ..self
        }
    }

    /// Returns `true` if `id` belongs to a different stack that has since been created with the
    /// same name.
    fn is_other_stack(&self, id: u64) -> bool {
        self.id > 0 && id > 0 && id != self.id
    }
}

/// Opens a watch before a stack is deleted. The stack and its events may otherwise be gone before
/// the wait begins.
pub(crate) async fn watch_before_delete(
    client: &Client,
    stack: &StackName,
    wait_mode: WaitMode,
) -> Outcome<Option<Watch>> {
    if wait_mode == WaitMode::UntilCommitted {
        return Ok(None);
    }
    let mut watch = client.watch(stack, From::Now, false);
    match watch.begin().await {
        Ok(()) => Ok(Some(watch)),
        Err(error @ Error::Unavailable(_)) => Err(failure(error)),
        // Ignore the error, because the delete request that follows will report the same error.
        Err(_) => Ok(None),
    }
}

/// The result of waiting for a change.
enum WaitResult {
    /// The goal was reached. Holds the last observed state of the stack.
    Reached(Box<v1::Stack>),
    /// The change failed and the stack was rolled back.
    RolledBack(Box<v1::Stack>),
    /// The goal was reached, and a newer revision has been submitted since.
    ReachedThenRevised,
    /// Another change was submitted before the goal was reached. Holds a description of that
    /// change.
    Superseded(String),
    /// The stack failed and cannot make further progress.
    Failed(Box<v1::Stack>),
    /// The stack no longer exists.
    Gone,
    /// The wait timed out.
    TimedOut,
    /// The user pressed Ctrl-C, or the process received SIGTERM.
    Interrupted,
    /// The process that ran the embedded member has exited.
    MemberStopped,
}

/// Reports the committed change or, with `--wait`, waits for the stack to converge.
pub(crate) async fn finish_change(
    ctx: &CliContext,
    session: &Session,
    change: CommittedChange<'_>,
    wait_mode: WaitMode,
) -> Outcome {
    let goal = Goal::Converged {
        revision: change.revision,
    };
    finish_with_goal(ctx, session, change, goal, wait_mode).await
}

/// Whether the stack was being deleted before an operation such as `resource retry`, and the watch
/// on that deletion. For such a stack, the command waits for the deletion instead of convergence.
pub(crate) struct DeletionState(bool, Option<Watch>);

/// Checks whether the stack is being deleted, and opens a watch if so.
pub(crate) async fn deletion_state(
    client: &Client,
    stack: &StackName,
    wait_mode: WaitMode,
) -> Outcome<DeletionState> {
    let result = client.show_stack(stack, Read::default()).await;
    Ok(match result.is_ok_and(|stack| stack.status == "deleting") {
        true => DeletionState(true, watch_before_delete(client, stack, wait_mode).await?),
        false => DeletionState(false, None),
    })
}

/// Reports a resource operation such as `retry` or, with `--wait`, waits for the stack to converge
/// or be deleted.
pub(crate) async fn finish_resource_change(
    ctx: &CliContext,
    session: &Session,
    change: CommittedChange<'_>,
    DeletionState(is_deleting, deletion_watch): DeletionState,
    wait_mode: WaitMode,
) -> Outcome {
    match is_deleting {
        true => {
            finish_with_goal(
                ctx,
                session,
                change.with_watch(deletion_watch),
                Goal::Deleted,
                wait_mode,
            )
            .await
        }
        false => finish_change(ctx, session, change, wait_mode).await,
    }
}

/// Reports the committed change or, depending on `wait_mode`, waits for `goal` and reports the
/// result.
pub(crate) async fn finish_with_goal(
    ctx: &CliContext,
    session: &Session,
    mut change: CommittedChange<'_>,
    goal: Goal,
    wait_mode: WaitMode,
) -> Outcome {
    if wait_mode == WaitMode::UntilCommitted {
        return report::report_committed(ctx, session, &change, goal).await;
    }
    warn_about_other_stacks(session, change.stack).await;
    session.start_executing();
    let progress = || match ctx.format() {
        OutputFormat::Table => Progress::on_stdout(ctx.progress_interval()),
        OutputFormat::Json => Progress::on_stderr(ctx.json_progress_interval()),
    };
    let started = Instant::now();
    let client = &session.client;
    let mut tracker = ChangeTracker::after(change.index, change.revision, goal);
    let mut end = wait_for_goal(
        session,
        &mut change,
        goal,
        wait_mode,
        progress(),
        &mut tracker,
    )
    .await?;
    // The change looked up external objects, which Anneal only reads, but did not compare them with
    // the template. Check them for drift before reporting convergence.
    if let WaitResult::Reached(observed) = &mut end
        && tracker.summary.found_external
        && change.refresh_external
        && let Some(now) = refresh_and_fetch(
            client,
            change.stack,
            wait_mode.remaining_after(started.elapsed()),
        )
        .await?
    {
        if now.status == observed.status {
            **observed = now;
        } else {
            // The refresh found drift, so wait for the repair.
            let remaining = wait_mode.remaining_after(started.elapsed());
            end = wait_for_goal(
                session,
                &mut change,
                goal,
                remaining,
                progress(),
                &mut tracker,
            )
            .await?;
        }
    }
    report::report_result(ctx, session, &change, goal, end, &tracker).await
}

/// Reports a change whose command was interrupted before the wait began.
pub(crate) async fn report_interrupted(
    ctx: &CliContext,
    session: &Session,
    change: &CommittedChange<'_>,
    goal: Goal,
) -> Outcome {
    let tracker = ChangeTracker::default();
    report::report_result(
        ctx,
        session,
        change,
        goal,
        WaitResult::Interrupted,
        &tracker,
    )
    .await
}

/// Waits for `goal` without printing events or the final stack. Only failures are reported.
pub(crate) async fn wait_quietly(
    ctx: &CliContext,
    session: &Session,
    mut change: CommittedChange<'_>,
    goal: Goal,
    wait_mode: WaitMode,
) -> Outcome {
    let progress = Progress::on_stderr(ctx.json_progress_interval());
    let mut tracker = ChangeTracker::after(change.index, change.revision, goal);
    let end = wait_for_goal(
        session,
        &mut change,
        goal,
        wait_mode,
        progress,
        &mut tracker,
    )
    .await?;
    match end {
        WaitResult::Reached(_) => Ok(()),
        other => report::report_result(ctx, session, &change, goal, other, &tracker).await,
    }
}

/// Processes events from the tracker's current position until the wait is over.
async fn wait_for_goal(
    session: &Session,
    change: &mut CommittedChange<'_>,
    goal: Goal,
    wait_mode: WaitMode,
    mut progress: Progress,
    tracker: &mut ChangeTracker,
) -> Outcome<WaitResult> {
    let client = &session.client;
    let deadline = Instant::now() + wait_mode.limit();
    let mut interrupts = Interrupts::listen()?;
    let start_index = tracker.cursor().index.max(change.index);
    let mut follow = client.follow(change.stack, goal, start_index);
    let mut was_paused = false;
    let mut polls = interval(POLL_INTERVAL);
    polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let end = 'waiting: loop {
        let step = {
            // Keep the same future across polls. Restarting it would also restart its deadline, so
            // an unreachable cluster would never be reported.
            let mut next = pin!(follow.next());
            loop {
                tokio::select! {
                    step = &mut next => break step,
                    () = sleep_until(deadline) => break 'waiting WaitResult::TimedOut,
                    () = interrupts.next() => break 'waiting WaitResult::Interrupted,
                    _ = polls.tick(), if progress.needs_polling() => {
                        let running = match progress.can_list_running() {
                            true => running(client, change.stack).await,
                            false => None,
                        };
                        progress.running(running)?;
                    }
                }
            }
        };
        let is_other_stack = match &step {
            Ok(Step::Event(event)) => change.is_other_stack(event.stack_id),
            Ok(Step::Stack(stack)) => change.is_other_stack(stack.id),
            _ => false,
        };
        if is_other_stack && goal == Goal::Deleted {
            drain_deletion_events(change, tracker, &mut progress).await?;
            break WaitResult::Gone;
        }
        match step {
            Ok(Step::Event(event)) => {
                if tracker.record(&event) {
                    progress.event(&event)?;
                }
                match tracker.newer_revision() {
                    Some(RevisionEffect::AlreadyConverged) => break WaitResult::ReachedThenRevised,
                    Some(RevisionEffect::Superseded(by)) => {
                        break WaitResult::Superseded(by.clone());
                    }
                    // After a rollback, keep waiting until the earlier revision converges.
                    Some(RevisionEffect::RolledBack) | None => {}
                }
            }
            Ok(Step::Stack(stack)) => {
                let paused = stack.status == "paused" && goal != Goal::Quiet;
                if paused && !std::mem::replace(&mut was_paused, paused) {
                    progress.notice("the stack is paused; to continue, run `anneal stack resume`");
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
                    let missed = client.watch(change.stack, From::After(tracker.cursor()), false);
                    let replay = catch_up(missed, newest, tracker, &mut progress);
                    timeout(CATCH_UP_TIMEOUT, replay).await.unwrap_or(Ok(()))?;
                } else {
                    drain_deletion_events(change, tracker, &mut progress).await?;
                }
                break classify_result(ended, change, tracker);
            }
            // Another process was running the embedded member, and has stopped. Do not retry: even
            // if the member is restarted, it will listen on a different port.
            Err(Error::Unavailable(_)) if session.is_embedded() && !session.owns_member() => {
                break WaitResult::MemberStopped;
            }
            Err(Error::Unavailable(_)) => progress.notice("no member is reachable; retrying"),
            // The earlier events are no longer retained, so continue from the current state.
            Err(Error::HistoryGone(_)) => follow = follow_from_now(client, change, goal).await?,
            Err(error) => return Err(failure(error)),
        }
    };
    progress.finish();
    Ok(end)
}

/// Processes the events that had not arrived yet when the wait ended.
///
/// The watch can deliver the stack's final state before the events that led to that state. Those
/// events are needed to tell success from a rollback or a superseding change. Events after revision
/// `newest` are ignored, and events that are no longer available are skipped.
async fn catch_up(
    mut missed: Watch,
    newest: u64,
    tracker: &mut ChangeTracker,
    progress: &mut Progress,
) -> Outcome {
    while let Ok(Some(item)) = missed.next().await {
        match item {
            WatchItem::Event(event) if event.kind == "revised" && event.revision > newest => break,
            WatchItem::Event(event) if tracker.record(&event) => progress.event(&event)?,
            // The watch sends `Progress` after delivering all existing events, so no missed events
            // remain.
            WatchItem::Progress(_) => break,
            WatchItem::Event(_) | WatchItem::Stack { .. } => {}
        }
    }
    Ok(())
}

/// Returns `true` if the events after the log entry `index` show that no resource was created,
/// updated or deleted. Returns `false` if the events are unavailable.
pub(crate) async fn is_untouched_since(client: &Client, stack: &StackName, index: u64) -> bool {
    // The loop below needs a `Progress` item to finish, and a watch yields that item only when its
    // cursor advances. Start before `index`, so that the cursor advances even if the log has no
    // later entries.
    let start = Cursor::through(index.saturating_sub(1));
    let mut watch = client.watch(stack, From::After(start), false);
    let replay = async {
        while let Ok(Some(item)) = watch.next().await {
            match item {
                WatchItem::Event(event) if summary::changes_resource(&event) => break,
                WatchItem::Progress(_) => return true,
                WatchItem::Event(_) | WatchItem::Stack { .. } => {}
            }
        }
        false
    };
    timeout(CATCH_UP_TIMEOUT, replay).await.unwrap_or(false)
}

/// Prints the remaining events of a deleted stack, using the watch that was opened before the
/// deletion.
async fn drain_deletion_events(
    change: &mut CommittedChange<'_>,
    tracker: &mut ChangeTracker,
    progress: &mut Progress,
) -> Outcome {
    let Some(mut deletion_watch) = change.deletion_watch.take() else {
        return Ok(());
    };
    let replay = async {
        while let Ok(Some(item)) = deletion_watch.next().await {
            match item {
                WatchItem::Event(event) if change.is_other_stack(event.stack_id) => break,
                WatchItem::Event(event) if tracker.record(&event) => progress.event(&event)?,
                _ => {}
            }
        }
        Ok(())
    };
    timeout(CATCH_UP_TIMEOUT, replay).await.unwrap_or(Ok(()))
}

fn classify_result(
    ended: Ended,
    change: &CommittedChange<'_>,
    tracker: &ChangeTracker,
) -> WaitResult {
    match (ended, tracker.newer_revision()) {
        (Ended::Reached(stack), Some(RevisionEffect::RolledBack))
            if stack.revision > change.revision =>
        {
            WaitResult::RolledBack(stack)
        }
        (Ended::Reached(_) | Ended::Failed(_), Some(RevisionEffect::AlreadyConverged)) => {
            WaitResult::ReachedThenRevised
        }
        (Ended::Reached(_) | Ended::Failed(_), Some(RevisionEffect::Superseded(by))) => {
            WaitResult::Superseded(by.clone())
        }
        // The stack has a newer revision, but the events that would explain that revision are no
        // longer available. Treat the change as superseded.
        (Ended::Reached(stack) | Ended::Failed(stack), None)
            if change.revision > 0
                && stack.revision > change.revision.max(tracker.continued_revision) =>
        {
            WaitResult::Superseded(format!("revision {}", stack.revision))
        }
        (ended, _) => to_wait_result(ended),
    }
}

fn to_wait_result(ended: Ended) -> WaitResult {
    match ended {
        Ended::Reached(stack) => WaitResult::Reached(stack),
        Ended::Failed(stack) => WaitResult::Failed(stack),
        Ended::Gone => WaitResult::Gone,
        Ended::DeadlinePassed(_) => WaitResult::TimedOut,
    }
}

async fn follow_from_now(
    client: &Client,
    change: &CommittedChange<'_>,
    goal: Goal,
) -> Outcome<Follow> {
    let status = client.cluster_status(false).await.map_err(failure)?;
    Ok(client.follow(change.stack, goal, status.applied_index))
}

/// Returns the resources that have a running action or a scheduled retry. Returns `None` on error
/// or timeout, since the next poll tries again.
async fn running(client: &Client, stack: &StackName) -> Option<Vec<v1::Resource>> {
    let mut pages: Pages<v1::Resource> = client.list_resources(stack, Read::default(), true);
    let page = timeout(POLL_TIMEOUT, pages.next()).await.ok()?;
    let mut page = page.ok()?.unwrap_or_default();
    page.retain(|resource| !resource.action.is_empty() || resource.retry_at_ms > 0);
    Some(page)
}
