//! Warns that a command will also resume unfinished work on other stacks.
//!
//! With local state, the CLI runs a cluster member in its own process. That member works on every
//! stack in the state, not only on the stack that the command names.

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
            "warning: {work}\n  \
             with local state, changing stack {stack} also resumes the actions of stack \
             {name}\n  \
             to prevent this, first run: anneal stack pause {}",
            text::stack_arguments(&name)
        ));
    }
}

/// Fails if any other stack in the local state has unfinished work.
///
/// Changing `stack` would also resume that work, using this command's credentials, which may be
/// wrong for the other stack. For example, Terraform workspaces share a local state but usually
/// need different credentials.
pub(crate) async fn reject_unfinished_stacks(session: &Session, stack: &StackName) -> Outcome {
    if !session.owns_member() {
        return Ok(());
    }
    let Some((name, work)) = unfinished_stacks(session, stack).await.into_iter().next() else {
        return Ok(());
    };
    Err(Failure::with_hint(
        format!(
            "{work}; nothing was changed. With local state, all stacks share one process, so \
             this command would also resume stack {name}, possibly with the wrong credentials"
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
        let work = pending_work(&name, &other).filter(|_| name != *stack)?;
        Some((name, work))
    });
    unfinished.collect()
}

/// Describes the unfinished work that a running member would resume on `stack`. Returns `None` if
/// the stack has no such work.
fn pending_work(name: &StackName, stack: &v1::Stack) -> Option<String> {
    let counts = stack.counts.unwrap_or_default();
    let resources = |count| text::pluralize(count, "resource");
    let unsettled = counts.total.saturating_sub(counts.settled);
    match stack.status.as_str() {
        _ if stack.paused => None,
        "deleting" => Some(format!(
            "stack {name} has an unfinished deletion ({} left)",
            resources(counts.total)
        )),
        "converging" => Some(format!(
            "stack {name} has an unfinished change ({} pending, {} to delete)",
            resources(unsettled),
            counts.unwanted
        )),
        // `unwanted` counts the resources to delete, and `held` counts the actions that await
        // approval. Deletions that await approval do not start on their own, so exclude them.
        "failed" if counts.failed > 0 || counts.unwanted > stack.held => Some(format!(
            "stack {name} has actions that failed and will be retried ({} pending)",
            resources(unsettled)
        )),
        _ => None,
    }
}
