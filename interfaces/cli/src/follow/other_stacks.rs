//! Reports the unfinished work of other stacks in the local state.
//!
//! The embedded member executes the actions of every stack, so a command that changes one stack
//! also continues the others.

use anneal_client::{StackName, v1};

use crate::context::Session;
use crate::exit::{Failure, Outcome};
use crate::output::{self, text};

/// Warns about each stack other than `stack` that has unfinished work, because the embedded member
/// will resume that work too. Prints at most one warning per session.
pub(crate) async fn warn_about_other_stacks(session: &Session, stack: &StackName) {
    if !session.owns_member() || session.other_stacks_checked.set(()).is_err() {
        return;
    }
    for (name, work) in unfinished_stacks(session, stack).await {
        output::note(&format!(
            "warning: stack {name} {work}\n  \
             with local state, that work continues while {stack} is changed\n  \
             to prevent this, first run: anneal stack pause {}",
            text::stack_arguments(&name)
        ));
    }
}

/// Fails if another stack in the local state has unfinished work, which changing `stack` would
/// resume with this command's credentials. Those may be the wrong credentials: the workspaces of a
/// Terraform configuration share one local state, but usually need different credentials.
pub(crate) async fn reject_unfinished_stacks(session: &Session, stack: &StackName) -> Outcome {
    if !session.owns_member() {
        return Ok(());
    }
    let Some((name, work)) = unfinished_stacks(session, stack).await.into_iter().next() else {
        return Ok(());
    };
    Err(Failure::with_hint(
        format!(
            "stack {name} {work}; with local state, that work would resume now and use this \
             command's environment variables, so nothing was changed"
        ),
        format!(
            "finish that change first, or run: anneal stack pause {}",
            text::stack_arguments(&name)
        ),
    ))
}

/// Returns each stack other than `stack` that has pending work, with a description of the work.
async fn unfinished_stacks(session: &Session, stack: &StackName) -> Vec<(StackName, String)> {
    // Ignore errors here. If the member is unavailable, the command's own requests report the
    // error.
    let stacks = session.client.list_stacks(None, true).all().await;
    let unfinished = stacks.unwrap_or_default().into_iter().filter_map(|other| {
        let name = StackName::within(&other.namespace, &other.name);
        let work = pending_work(&other).filter(|_| name != *stack)?;
        Some((name, work))
    });
    unfinished.collect()
}

/// Describes the work that `stack` would start, or returns `None` if the stack is idle.
fn pending_work(stack: &v1::Stack) -> Option<String> {
    let counts = stack.counts.unwrap_or_default();
    let resources = |count| text::pluralize(count, "resource");
    let unsettled = counts.total.saturating_sub(counts.settled);
    match stack.status.as_str() {
        _ if stack.paused => None,
        "deleting" => Some(format!(
            "has an unfinished deletion ({} left)",
            resources(counts.total)
        )),
        "converging" => Some(format!(
            "has an unfinished change ({} pending, {} to delete)",
            resources(unsettled),
            counts.unwanted
        )),
        // Do not count deletions that await approval, because they do not start on their own.
        "failed" if counts.failed > 0 || counts.unwanted > stack.held => Some(format!(
            "has failed actions to retry ({} pending)",
            resources(unsettled)
        )),
        _ => None,
    }
}
