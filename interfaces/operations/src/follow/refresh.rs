//! Checks a stack for drift before the command reports that the stack is up to date. The check covers
//! the objects that the stack manages, and the external objects that the stack only reads.

use std::pin::pin;
use std::time::Duration;

use anneal_client::{StackName, v1};
use anneal_report::address::with_addresses;
use anneal_report::exit::Outcome;
use anneal_report::text;
use tokio::time::timeout;

use crate::cluster::Cluster;
use crate::context::Context;
use crate::options::WaitMode;
use crate::session::Listening;
use crate::session::Session;
use crate::terminal::Notice;

/// Maximum number of resources for which the command checks drift while the user waits. A larger stack
/// would take too long, and is left to the cluster's background drift checks.
const MAX_REFRESHED_RESOURCES: u64 = 10_000;
/// Maximum number of resources listed as drifted. The same limit applies to unreadable resources.
const MAX_LISTED_RESOURCES: usize = 5;
/// Delay after which a notice explains that the command is waiting for a refresh.
const NOTICE_DELAY: Duration = Duration::from_secs(2);

/// The result of checking a stack's resources for drift.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct RefreshResult {
    /// Whether any resource differs from the template.
    pub(crate) has_drift: bool,
    /// Whether any object is gone.
    pub(crate) has_vanished: bool,
    /// Whether the drift check skipped or failed to read any resource. If so, drift may exist even
    /// if `has_drift` is `false`.
    pub(crate) is_incomplete: bool,
}

impl RefreshResult {
    const SKIPPED: Self = Self {
        has_drift: false,
        has_vanished: false,
        is_incomplete: true,
    };
}

/// Checks the stack's resources for drift, for at most the time limit in `wait_mode`.
///
/// The stack's drift policy decides whether drift is repaired or only reported. A resource that
/// cannot be read is not an error: a note is shown, and its last known state is kept.
pub(crate) async fn refresh_stack(
    ctx: &Context<'_>,
    client: &dyn Cluster,
    stack: &StackName,
    wait_mode: WaitMode,
) -> RefreshResult {
    let limit = wait_mode.limit();
    let mut refreshed = pin!(check_stack(ctx, client, stack));
    if let Ok(refreshed) = timeout(limit.min(NOTICE_DELAY), &mut refreshed).await {
        return refreshed;
    }
    if limit > NOTICE_DELAY {
        ctx.note("refreshing existing resources; use --no-refresh to skip this step");
        if let Ok(refreshed) = timeout(limit - NOTICE_DELAY, refreshed).await {
            return refreshed;
        }
    }
    ctx.note("note: timed out before all resources were refreshed");
    RefreshResult::SKIPPED
}

/// Refreshes the stack and returns its new state. Returns `None` if the user interrupts or the
/// stack cannot be fetched.
pub(super) async fn refresh_and_fetch(
    ctx: &Context<'_>,
    session: &dyn Session,
    stack: &StackName,
    wait_mode: WaitMode,
) -> Outcome<Option<v1::Stack>> {
    let client = session.cluster();
    let interrupts = session.listen(Listening::Refresh)?;
    tokio::select! {
        _ = refresh_stack(ctx, client, stack, wait_mode) => {}
        signal = interrupts.next() => return signal.map(|()| None),
    }
    Ok(client.show_stack(stack).await.ok())
}

async fn check_stack(ctx: &Context<'_>, client: &dyn Cluster, stack: &StackName) -> RefreshResult {
    let result = client.show_stack(stack).await;
    let counts = result.ok().and_then(|stack| stack.counts);
    let total = counts.map_or(0, |counts| counts.total);
    if total > MAX_REFRESHED_RESOURCES {
        ctx.note(&format!(
            "note: skipped refreshing {total} resources because the stack is too large; to \
             refresh them, run `anneal stack check {}`",
            stack.name
        ));
        return RefreshResult::SKIPPED;
    }
    let checked = match client.check(stack).await {
        Ok(checked) => checked,
        Err(error) => {
            ctx.note(&format!("note: cannot refresh the stack: {error}"));
            return RefreshResult::SKIPPED;
        }
    };
    list(ctx, &checked.failures, |failure| {
        let resource = with_addresses(&failure.resource);
        let reason = text::indented(&failure.message, 2);
        ctx.note(&format!("note: cannot refresh {resource}: {reason}"));
    });
    list(ctx, &checked.drifts, |drift| {
        ctx.notify(Notice::Drift(drift))
    });
    RefreshResult {
        has_drift: !checked.drifts.is_empty(),
        has_vanished: checked.drifts.iter().any(|drift| drift.vanished),
        is_incomplete: !checked.failures.is_empty(),
    }
}

fn list<T>(ctx: &Context<'_>, items: &[T], show: impl Fn(&T)) {
    items.iter().take(MAX_LISTED_RESOURCES).for_each(show);
    if let Some(more @ 1..) = items.len().checked_sub(MAX_LISTED_RESOURCES) {
        ctx.note(&format!("note: and {more} more"));
    }
}
