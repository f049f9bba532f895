//! The provisioners that use an SSH connection.

mod connection;
mod exec;
mod file;
mod session;

use std::path::Path;
use std::time::Duration;

use anneal_provider_core::{CallContext, Failure, FailureClass, Sandbox, TIMED_OUT};
use anneal_terraform::{FileAccess, ProvisionRequest};

use self::connection::Connection;
use self::exec::RemoteExec;
use self::file::FileCopy;
use crate::stored::Provisioner;
use crate::transcript::Transcript;

/// How often an SSH provisioner checks that the engine still holds its lease. The connection must
/// close within a second after the lease expires.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Runs a `remote-exec` or `file` provisioner. An interruption closes the connection.
pub(crate) async fn run(
    ctx: &CallContext,
    provisioner: &Provisioner,
    own: &ProvisionRequest<'_>,
    directory: &Path,
    transcript: &mut Transcript,
) -> Result<(), Failure> {
    let block = provisioner.connection.as_ref();
    let block = block.ok_or_else(|| Failure::refused("a `connection` block is required"))?;
    let connection: Connection = block.evaluate(own, transcript)?;
    let files = FileAccess::new(Sandbox::current(), &ctx.host_dir, &[directory]);
    let work = async {
        let arguments = &provisioner.arguments;
        let result = if provisioner.type_name == "file" {
            let copy: FileCopy = arguments.evaluate(own, transcript)?;
            copy.run(&connection, &files, directory, transcript).await
        } else {
            let exec: RemoteExec = arguments.evaluate(own, transcript)?;
            exec.run(&connection, &files, directory, transcript).await
        };
        result.map_err(Failure::refused)
    };
    tokio::select! {
        biased;
        failure = interruption(ctx) => Err(failure),
        result = work => result,
    }
}

async fn interruption(ctx: &CallContext) -> Failure {
    while ctx.may_act() {
        let _ = tokio::time::timeout(POLL_INTERVAL, ctx.cancel.cancelled()).await;
    }
    let (class, reason) = if ctx.cancel.is_cancelled() {
        (FailureClass::Aborted, "cancelled")
    } else if ctx.not_after.has_passed() {
        (FailureClass::Transient, TIMED_OUT)
    } else {
        (FailureClass::Aborted, "the engine's lease ended")
    };
    Failure::unknown_outcome(class, format!("{reason}; the SSH connection was closed"))
}
