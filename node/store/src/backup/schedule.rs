//! Backups that a member makes by itself, and of which it keeps the newest.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, BufWriter},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use tokio_util::sync::CancellationToken;

use crate::{replica::Replica, storage::files};

/// Begins and ends the names of those that are made here: nothing else is ever removed.
const NAME: [&str; 2] = ["anneal-", ".backup"];
/// The alarm for as long as none can be made.
const FAILED: &str = "backup_failed";
/// After one that failed, another is tried no later than this.
const TRY_AGAIN: Duration = Duration::from_secs(60);

/// When a member makes backups, and where.
#[derive(Clone, Debug)]
pub struct Backups {
    /// The directory.
    pub directory: PathBuf,
    /// The time from one to the next.
    pub every: Duration,
    /// So many are kept.
    pub keep: usize,
}

/// Makes them for as long as the member runs.
pub async fn run(replica: Replica, data_dir: PathBuf, backups: Backups, stop: CancellationToken) {
    tokio::select! {
        () = stop.cancelled() => {}
        never = make_all(&replica, &data_dir, &backups) => match never {},
    }
}

async fn make_all(
    replica: &Replica,
    data_dir: &Path,
    backups: &Backups,
) -> std::convert::Infallible {
    loop {
        let since = newest(&backups.directory).and_then(|made| made.elapsed().ok());
        let wait = since.map_or(Duration::ZERO, |since| backups.every.saturating_sub(since));
        tokio::time::sleep(wait).await;
        let alarms = replica.alarms();
        if !replica.is_led() {
            // It would look like a new one, and hold what is old.
            alarms.raise(FAILED, "no backup is made while no leader is known".into());
            tokio::time::sleep(TRY_AGAIN.min(backups.every)).await;
            continue;
        }
        let (replica, data_dir, to) = (replica.clone(), data_dir.to_owned(), backups.clone());
        let made = tokio::task::spawn_blocking(move || make(&replica, &data_dir, &to)).await;
        match made.unwrap_or_else(|panic| Err(io::Error::other(panic))) {
            Ok(path) => {
                alarms.clear(FAILED);
                anneal_telemetry::info!(path = %path.display(), "a backup was made");
            }
            Err(error) => {
                let directory = backups.directory.display();
                alarms.raise(
                    FAILED,
                    format!("no backup could be made in {directory}: {error}"),
                );
                tokio::time::sleep(TRY_AGAIN.min(backups.every)).await;
            }
        }
    }
}

fn make(replica: &Replica, data_dir: &Path, backups: &Backups) -> io::Result<PathBuf> {
    let directory = &backups.directory;
    fs::create_dir_all(directory)?;
    let now = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
    let now = now.replace([':', '-'], "");
    // Members may share the directory.
    let of = replica.addressee();
    let whose = format!("-{}-{}{}", short(&of.cluster_id), of.member_id, NAME[1]);
    let path = directory.join(format!("{}{now}{whose}", NAME[0]));
    save(&path, |out| super::write(replica, data_dir, out).map(drop))?;
    let mut kept = made_here(directory, &whose)?;
    kept.sort();
    let surplus = kept.len().saturating_sub(backups.keep.max(1));
    kept.drain(..surplus).try_for_each(fs::remove_file)?;
    Ok(path)
}

/// Writes a file for nobody else's eyes: whole under its name, or not there.
fn save(path: &Path, write: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>) -> io::Result<()> {
    let unfinished = path.with_extension("unfinished");
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&unfinished)?;
    let mut out = BufWriter::new(file);
    let written = write(&mut out)
        .and_then(|()| out.into_inner().map_err(io::IntoInnerError::into_error))
        .and_then(|file| file.sync_all());
    if let Err(error) = written {
        // There may be no room for anything else either.
        let _ = fs::remove_file(&unfinished);
        return Err(error);
    }
    files::rename_directory(&unfinished, path)
}

/// Enough of a cluster's id to tell it from others: a new one in its place must not take the backups of the one before for its own.
fn short(cluster_id: &str) -> String {
    let (first, anew) = cluster_id.split_at(cluster_id.find('.').unwrap_or(cluster_id.len()));
    format!("{}{anew}", &first[..first.len().min(8)])
}

fn made_here(directory: &Path, whose: &str) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if name.starts_with(NAME[0]) && name.ends_with(whose) {
            found.push(entry.path());
        }
    }
    Ok(found)
}

/// The time since the newest backup was made, whichever member has made it.
pub fn age(backups: &Backups) -> Option<Duration> {
    newest(&backups.directory)?.elapsed().ok()
}

/// When the newest backup of any member was made.
fn newest(directory: &Path) -> Option<SystemTime> {
    let entries = fs::read_dir(directory).ok()?.flatten();
    let made = entries.filter(|entry| entry.file_name().to_string_lossy().ends_with(NAME[1]));
    let made = made.filter_map(|entry| entry.metadata().ok()?.modified().ok());
    made.max()
}
