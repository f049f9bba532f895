//! Scheduled backups. A member writes backups periodically and retains only the newest.

use std::{
    fs,
    io::{self, BufWriter},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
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
    loop {
        let elapsed =
            newest_backup_time(&backups.directory).and_then(|created| created.elapsed().ok());
        let wait = elapsed.map_or(Duration::ZERO, |elapsed| {
            backups.every.saturating_sub(elapsed)
        });
        tokio::time::sleep(wait).await;
        let alarms = replica.alarms();
        if !replica.has_active_leader() {
            // Do not back up without a leader: the state may be stale, but the backup's timestamp
            // would make it look recent.
            alarms.raise(
                BACKUP_FAILED_ALARM,
                "backups are suspended because no leader is known".into(),
            );
            tokio::time::sleep(RETRY_DELAY.min(backups.every)).await;
            continue;
        }
        let (replica, data_dir, to) = (replica.clone(), data_dir.to_owned(), backups.clone());
        let created =
            tokio::task::spawn_blocking(move || create_backup(&replica, &data_dir, &to)).await;
        match created.unwrap_or_else(|panic| Err(io::Error::other(panic))) {
            Ok(path) => {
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
    let mut existing = own_backups(directory, &suffix)?;
    existing.sort();
    let surplus = existing.len().saturating_sub(backups.keep.max(1));
    existing.drain(..surplus).try_for_each(fs::remove_file)?;
    Ok(path)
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
pub fn age(backups: &BackupSchedule) -> Option<Duration> {
    newest_backup_time(&backups.directory)?.elapsed().ok()
}

/// Returns the modification time of the newest backup in `directory`, from any member.
fn newest_backup_time(directory: &Path) -> Option<SystemTime> {
    let entries = fs::read_dir(directory).ok()?.flatten();
    let backups = entries.filter(|entry| {
        entry
            .file_name()
            .to_string_lossy()
            .ends_with(NAME_AFFIXES[1])
    });
    let backups = backups.filter_map(|entry| entry.metadata().ok()?.modified().ok());
    backups.max()
}
