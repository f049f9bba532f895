//! Keeps the cluster and this host's plugin supervisors informed about each other: the log learns
//! the id of the host directory, and the supervisors learn when the cluster stops waiting for them.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anneal_atomic_file::{Durability, Options};
use anneal_provider_core::{default_host_dir, host_lease::HostLease};
use anneal_statemachine::command::HostCommand;
use anneal_statemachine::id::EngineRef;
use anneal_statemachine::row::HostDirectory;
use anneal_store::replica::Replica;
use tokio::task::spawn_blocking;
use tonic::Status;

use super::Engine;
use super::clock::{BootTime, BootTimeExt as _};
use super::host_reports::report;

/// The file in the host directory that holds the directory's id.
const ID_FILE: &str = "id";
const ALARM: &str = "host_directory";

/// Records the host directory of the registered `engine` in the log, unless the log is up to date.
///
/// An unusable directory only raises an alarm, because many resource types do not need it.
pub(super) async fn describe(
    replica: &Replica,
    engine: EngineRef,
    takeover_after: Duration,
) -> Result<(), Status> {
    let read = spawn_blocking(move || read_directory(&default_host_dir(), takeover_after)).await;
    let directory = match read.unwrap_or_else(|panic| Err(panic.into())) {
        Ok(directory) => directory,
        Err(error) => {
            raise_alarm(replica, &error);
            return Ok(());
        }
    };
    if replica.read(|machine| machine.needs_description(engine, &directory)) {
        report(replica, HostCommand::Describe { engine, directory }).await?;
    }
    Ok(())
}

/// Passes each renewal of the lease on to the supervisors. Also describes the host again if the
/// directory was replaced under the running engine.
pub(crate) async fn run(replica: Replica, engine: Arc<Engine>, takeover_after: Duration) {
    let mut lease_end = engine.lease_end();
    while lease_end.changed().await.is_ok() {
        let incarnation = *engine.incarnation().borrow();
        let Some(incarnation) = incarnation.filter(|_| engine.holds_lease()) else {
            continue;
        };
        let (blocking_replica, engine) = (replica.clone(), Arc::clone(&engine));
        // A failure raises an alarm.
        let _ = spawn_blocking(move || publish_lease(&blocking_replica, &engine)).await;
        if let Err(error) = describe(&replica, incarnation, takeover_after).await {
            anneal_telemetry::debug!(%error, "failed to record the host directory; retrying");
        }
    }
}

/// Writes the engine's lease to its host's lease file. Returns that file if another host could take
/// over the engine's calls.
pub(crate) fn publish_lease(replica: &Replica, engine: &Engine) -> Option<PathBuf> {
    let lease_end = *engine.lease_end().borrow();
    let (path, lease, has_other_hosts) = replica.read(|machine| {
        let row = machine.engine(engine.profile.member)?.row;
        let directory = row.takeover.directory.as_ref()?;
        let cluster_id = &replica.addressee().cluster_id;
        let path = HostLease::path(Path::new(&*directory.path), cluster_id, &row.host);
        let has_other_hosts = machine.has_other_hosts(&row.host);
        let lease = HostLease {
            cancel_at: if has_other_hosts {
                lease_end.plus_ms(directory.takeover_ms)
            } else {
                BootTime::NEVER
            },
            cancel_before: row.takeover.index,
        };
        Some((path, lease, has_other_hosts))
    })?;
    if !lease_end.has_passed() && (has_other_hosts || path.exists()) {
        match lease.write(&path) {
            Ok(()) => replica.alarms().set(ALARM, None),
            Err(error) => raise_alarm(replica, &error),
        }
    }
    has_other_hosts.then_some(path)
}

fn raise_alarm(replica: &Replica, error: &io::Error) {
    let text = format!(
        "cannot use the host directory {}: {error}; other hosts cannot safely take over this \
         host's provider calls",
        default_host_dir().display()
    );
    replica.alarms().set(ALARM, Some(text));
}

/// Reads the directory's id, and chooses one if the directory is new.
fn read_directory(host_dir: &Path, takeover_after: Duration) -> io::Result<HostDirectory> {
    let file = host_dir.join(ID_FILE);
    if !file.try_exists()? {
        (DirBuilder::new().recursive(true).mode(0o700)).create(host_dir)?;
        let id = format!("{:016x}\n", rand::random::<u64>().max(1));
        let staged = Options::new(Durability::Full).stage(&file, id.as_bytes())?;
        match staged.commit_new() {
            // Another engine on this host was faster.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            written => written?,
        }
    }
    let id = u64::from_str_radix(fs::read_to_string(&file)?.trim(), 16).ok();
    let damaged = || io::Error::other(format!("{} is damaged; delete it", file.display()));
    Ok(HostDirectory {
        id: id.filter(|id| *id != 0).ok_or_else(damaged)?,
        path: std::path::absolute(host_dir)?.display().to_string().into(),
        takeover_ms: u64::try_from(takeover_after.as_millis()).unwrap_or(u64::MAX),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_keeps_its_id_until_it_is_rebuilt() {
        let top = tempfile::tempdir().unwrap();
        let host_dir = top.path().join("host");
        let id = || read_directory(&host_dir, Duration::ZERO).unwrap().id;
        let first = id();
        assert_eq!(id(), first);
        fs::remove_dir_all(&host_dir).unwrap();
        assert_ne!(id(), first);
    }
}
