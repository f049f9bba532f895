//! Keeps a stack's working directory on this host in step with the cluster: the directory is brought
//! up to date before a call, and its changes are stored before the call's result is reported.

use std::io;
use std::sync::Arc;

use anneal_statemachine::command::ActionResult;
use anneal_statemachine::id::{ResourceId, Text};
use anneal_statemachine::view::AssignmentView;
use anneal_store::replica::Replica;
use tokio::task::spawn_blocking;

use super::executor::Executor;
use super::outcome;
use super::request::ProviderEnv;

/// The working directories on this host. The methods take a stack's namespace and name, and block.
pub trait HostFiles: Send + Sync {
    /// Brings the stack's directory up to date.
    ///
    /// # Errors
    ///
    /// Returns an error if a file cannot be fetched or written.
    fn prepare(&self, namespace: &str, name: &str) -> io::Result<()>;

    /// Stores the changes of the stack's directory on a quorum. Returns a warning for the user if
    /// new files exist only on this host.
    fn store(&self, namespace: &str, name: &str) -> Option<String>;
}

/// Prepares the directory of the resource's stack, if the resource is placed on a host.
pub(crate) async fn prepare(
    replica: &Replica,
    env: &ProviderEnv,
    resource: ResourceId,
) -> Result<(), String> {
    let Some((namespace, name)) = placed_stack(replica, resource) else {
        return Ok(());
    };
    let files = Arc::clone(&env.host_files);
    let prepared = spawn_blocking(move || files.prepare(&namespace, &name)).await;
    (prepared.unwrap_or_else(|panic| Err(panic.into()))).map_err(|error| {
        let host = replica.read(|state| state.placement_host(resource).cloned());
        let host = host.map_or_else(String::new, |host| format!(" on host {host}"));
        format!("cannot update the stack's working directory{host}: {error}")
    })
}

/// Stores the files that an action may have written, and adds any warning to its `result`.
pub(super) async fn store(
    shared: &Executor,
    assignment: &AssignmentView,
    result: ActionResult,
) -> ActionResult {
    let has_home = (shared.replica).read(|state| state.home(assignment.stack).is_some());
    let was_called = !matches!(
        result,
        ActionResult::Declined { .. }
            | ActionResult::NeedsPermit { .. }
            | ActionResult::NeedsReplace { .. }
    );
    let stack =
        (has_home && was_called).then(|| placed_stack(&shared.replica, assignment.resource));
    let Some((namespace, name)) = stack.flatten() else {
        return result;
    };
    let files = Arc::clone(&shared.env.host_files);
    match spawn_blocking(move || files.store(&namespace, &name)).await {
        Ok(Some(warning)) => with_warning(result, format!("warning: {warning}")),
        _ => result,
    }
}

/// Puts `warning` before the result's remark, which may be a provisioner's command.
fn with_warning(mut result: ActionResult, warning: String) -> ActionResult {
    let (earlier, is_gone) = match &mut result {
        ActionResult::Done(done) => (done.remark.take(), false),
        other => (None, *other == ActionResult::Gone),
    };
    let result = outcome::with_remarks(result, warning.into(), is_gone);
    earlier.into_iter().fold(result, |result, remark| {
        outcome::with_remarks(result, remark, false)
    })
}

/// Returns the namespace and name of the resource's stack, if the resource is placed on a host.
fn placed_stack(replica: &Replica, resource: ResourceId) -> Option<(Text, Text)> {
    replica.read(|state| {
        state.placement_host(resource)?;
        let row = state.stack(state.resource(resource)?.stack)?.row;
        Some((row.namespace.clone(), row.name.clone()))
    })
}
