//! Prepares this host's files before an action runs on a resource that is pinned to the host.

use std::io;
use std::sync::Arc;

use anneal_statemachine::view::AssignmentView;
use tokio::task::spawn_blocking;

use super::executor::Executor;

/// Brings the files that a stack keeps on this host up to date with the stack's newest revision.
/// The arguments are the stack's namespace and name. The function blocks.
pub type PrepareHost = Arc<dyn Fn(&str, &str) -> io::Result<()> + Send + Sync>;

/// If the resource must run on a specific host, calls [`PrepareHost`] to bring its stack's files on
/// this host up to date.
pub(super) async fn prepare_host(shared: &Executor, assignment: &AssignmentView) -> io::Result<()> {
    let stack = shared.replica.read(|state| {
        let policy = state.resource(assignment.resource)?.policy?;
        policy.placement.host.as_ref()?;
        let row = state.stack(assignment.stack)?.row;
        Some((row.namespace.clone(), row.name.clone()))
    });
    let Some((namespace, name)) = stack else {
        return Ok(());
    };
    let prepare = Arc::clone(&shared.env.prepare_host);
    spawn_blocking(move || prepare(&namespace, &name)).await?
}
