//! Scheduled backups. A member writes backups periodically and retains only the newest.

use std::{
    fs,
    io::{self, BufWriter},
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime},
};

use anneal_atomic_file::{Durability, Options};
use tokio_util::sync::CancellationToken;

use crate::replica::Replica;

/// File name prefix and suffix of scheduled backups. Files with other names are never removed.
const NAME_AFFIXES: [&str; 2] = ["anneal-", ".backup"];
/// Name of the alarm that stays raised while backups are failing.
const BACKUP_FAILED_ALARM: &str = "backup_failed";
/// Maximum delay before a failed backup is retried.
const RETRY_DELAY: Duration = Duration::from_secs(60);
/// How long a due backup waits for a leader before the alarm is raised. Longer than a member needs
/// to find the leader after a restart or an election.
const LEADER_GRACE_PERIOD: Duration = Duration::from_secs(30);
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Schedule and destination of a member's automatic backups.
#[derive(Clone, Debug)]
pub struct BackupSchedule {
    /// Directory to which backups are written.
    pub directory: PathBuf,
    /// Time between consecutive backups.
    pub every: Duration,
    /// Number of backups to retain.
    pub keep: usize,
}

/// Writes scheduled backups until the member shuts down.
pub async fn run(
    replica: Replica,
    data_dir: PathBuf,
    backups: BackupSchedule,
    stop: CancellationToken,
) {
    tokio::select! {
        () = stop.cancelled() => {}
        never = backup_loop(&replica, &data_dir, &backups) => match never {},
    }
}

async fn backup_loop(
    replica: &Replica,
    data_dir: &Path,
    backups: &BackupSchedule,
) -> std::convert::Infallible {
    let mut last_written: Option<Instant> = None;
    loop {
        // File times alone cannot pace the backups, because they come from a clock that may be wrong.
        let ages = [age(backups), last_written.map(|at| at.elapsed())];
        if let Some(age) = ages.into_iter().flatten().min() {
            tokio::time::sleep(backups.every.saturating_sub(age)).await;
        }
        wait_for_leader(replica).await;
        let alarms = replica.alarms();
        let (replica, data_dir, to) = (replica.clone(), data_dir.to_owned(), backups.clone());
        let created =
            tokio::task::spawn_blocking(move || create_backup(&replica, &data_dir, &to)).await;
        match created.unwrap_or_else(|panic| Err(io::Error::other(panic))) {
            Ok(path) => {
                last_written = Some(Instant::now());
                alarms.clear(BACKUP_FAILED_ALARM);
                anneal_telemetry::info!(path = %path.display(), "created a backup");
            }
            Err(error) => {
                let directory = backups.directory.display();
                alarms.raise(
                    BACKUP_FAILED_ALARM,
                    format!("failed to create a backup in {directory}: {error}"),
                );
                tokio::time::sleep(RETRY_DELAY.min(backups.every)).await;
            }
        }
    }
}

/// Waits until this member knows an active leader. Without a leader the state may be stale, but the
/// backup's timestamp would make it look recent.
async fn wait_for_leader(replica: &Replica) {
    let started = Instant::now();
    while !replica.has_active_leader() {
        if started.elapsed() >= LEADER_GRACE_PERIOD {
            let text = "backups are suspended because no leader is known";
            replica.alarms().raise(BACKUP_FAILED_ALARM, text.into());
        }
        tokio::time::sleep(LEADER_POLL_INTERVAL).await;
    }
}

fn create_backup(
    replica: &Replica,
    data_dir: &Path,
    backups: &BackupSchedule,
) -> io::Result<PathBuf> {
    let directory = &backups.directory;
    fs::create_dir_all(directory)?;
    let now = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
    let now = now.replace([':', '-'], "");
    // Include the cluster and member IDs in the name, because members may share the directory.
    let identity = replica.addressee();
    let suffix = format!(
        "-{}-{}{}",
        short_cluster_id(&identity.cluster_id),
        identity.member_id,
        NAME_AFFIXES[1]
    );
    let path = directory.join(format!("{}{now}{suffix}", NAME_AFFIXES[0]));
    let options = Options::new(Durability::Full).temporary(path.with_extension("unfinished"));
    let mut out = BufWriter::new(options.open(&path)?);
    super::write(replica, data_dir, &mut out)?;
    out.into_inner()
        .map_err(io::IntoInnerError::into_error)?
        .commit()?;
    prune(backups, &suffix, &path)?;
    Ok(path)
}

/// Removes this member's oldest backups, after it has written `newest`.
///
/// A backup with a later date than `newest` was named by a different clock setting. Such a backup
/// is neither counted nor removed until that date, so that it cannot displace the others.
fn prune(backups: &BackupSchedule, suffix: &str, newest: &Path) -> io::Result<()> {
    let mut existing = own_backups(&backups.directory, suffix)?;
    existing.retain(|path| path.as_path() <= newest);
    existing.sort();
    let surplus = existing.len().saturating_sub(backups.keep.max(1));
    existing.drain(..surplus).try_for_each(fs::remove_file)
}

/// Abbreviates a cluster ID for use in file names.
///
/// The suffix that a restore appends to the ID is kept, so that a restored cluster does not prune
/// the backups of the original cluster.
fn short_cluster_id(cluster_id: &str) -> String {
    let (first, suffix) = cluster_id.split_at(cluster_id.find('.').unwrap_or(cluster_id.len()));
    format!("{}{suffix}", &first[..first.len().min(8)])
}

fn own_backups(directory: &Path, suffix: &str) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if name.starts_with(NAME_AFFIXES[0]) && name.ends_with(suffix) {
            found.push(entry.path());
        }
    }
    Ok(found)
}

/// Returns the age of the newest backup in the directory, regardless of which member wrote it.
/// Ignores a backup whose modification time is in the future, because its age is unknown.
pub fn age(backups: &BackupSchedule) -> Option<Duration> {
    let entries = fs::read_dir(&backups.directory).ok()?.flatten();
    let backups = entries.filter(|entry| {
        entry
            .file_name()
            .to_string_lossy()
            .ends_with(NAME_AFFIXES[1])
    });
    let times = backups.filter_map(|entry| entry.metadata().ok()?.modified().ok());
    times.filter_map(|time| time.elapsed().ok()).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn backup_from_the_future_affects_neither_age_nor_pruning() {
        let directory = tempfile::tempdir().unwrap();
        let backups = BackupSchedule {
            directory: directory.path().to_owned(),
            every: HOUR,
            keep: 2,
        };
        let now = SystemTime::now();
        let times = [
            now - 3 * HOUR,
            now - 2 * HOUR,
            now - HOUR,
            now + HOUR,
            now + 2 * HOUR,
        ];
        let path = |number: usize| directory.path().join(format!("anneal-{number}-m.backup"));
        for (number, time) in times.into_iter().enumerate() {
            let file = fs::File::create(path(number)).unwrap();
            file.set_modified(time).unwrap();
        }
        assert!((HOUR / 2..2 * HOUR).contains(&age(&backups).unwrap()));

        prune(&backups, "-m.backup", &path(2)).unwrap();
        let kept: Vec<usize> = (0..5).filter(|number| path(*number).exists()).collect();
        assert_eq!(kept, [1, 2, 3, 4]);
    }
}
