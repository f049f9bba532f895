//! Rolls a member's data directory back to an earlier state. This simulates restoring a backup or a
//! VM snapshot, or a disk that loses writes.

use std::{
    fs, io,
    path::Path,
    time::{Duration, Instant},
};

use tokio::time::sleep;

use super::{
    super::run::{POLL_INTERVAL, Run},
    Failure, FaultEvidence, FaultKind,
};
use anneal_test_harness::copy_all;

/// Number of log entries to wait for after copying a member's data directory. Restoring the copy
/// then loses these acknowledged entries.
const ENTRIES: u64 = 20;

/// Time limit for writing [`ENTRIES`] entries under continuous load.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn kinds() -> Vec<FaultKind> {
    vec![
        // Restart a member from an outdated copy of its data directory. The member must refuse to
        // start, because the copy lacks log entries that the member had acknowledged. The harness
        // then replaces the member.
        FaultKind::new("restored_copy", &[], |run, hold| {
            Box::pin(run.restored_copy(hold))
        }),
    ]
}

impl Run {
    async fn restored_copy(&mut self, hold: Duration) -> Result<FaultEvidence, Failure> {
        let chosen = self.any_member();
        let id = self.member_info(chosen).await?.id;
        self.stop_for_restart(chosen).await?;
        let directory = self.cluster.members[chosen].data_dir().to_owned();
        let copy = directory.with_extension("copy");
        let describe_error = |error: io::Error| format!("{}: {error}", copy.display());
        fs::create_dir(&copy).map_err(describe_error)?;
        copy_all(&directory, &copy)?;
        self.cluster.members[chosen].restart();
        let entries = self.await_new_entries(chosen).await?;
        self.kill_now(chosen)?;
        restore_copy(&copy, &directory).map_err(describe_error)?;
        self.hold(hold).await;
        self.cluster.members[chosen].restart();
        let output = self.expect_startup_failure(chosen).await?;
        if !output.contains("cluster remove") {
            let reason = format!("member {chosen} exited without recovery instructions: {output}");
            return Err(Failure::Product(reason));
        }
        self.remove(id).await?;
        self.cluster.restart_as_new_member(chosen);
        Ok(format!(
            "member {id} refused to start from a copy of its directory that was {entries} \
             entries behind"
        ))
    }

    /// Waits until a restarted member has appended at least [`ENTRIES`] new entries, and returns
    /// how many it appended.
    async fn await_new_entries(&self, chosen: usize) -> Result<u64, Failure> {
        let client = self.client_of(chosen)?;
        let began = Instant::now();
        let mut first = None;
        while began.elapsed() < WRITE_TIMEOUT {
            if let Ok(status) = client.cluster_status(true).await {
                let entries = status
                    .last_log_index
                    .saturating_sub(*first.get_or_insert(status.last_log_index));
                if entries >= ENTRIES {
                    return Ok(entries);
                }
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(format!("member {chosen} appended too few entries in {WRITE_TIMEOUT:?}").into())
    }
}

fn restore_copy(copy: &Path, directory: &Path) -> io::Result<()> {
    fs::remove_dir_all(directory)?;
    fs::rename(copy, directory)
}
