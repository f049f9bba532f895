//! Records which clusters have a data directory on this host.
//!
//! An ownership tag names a cluster, but does not show whether that cluster still exists. Checking
//! for a running process would not help, because a cluster with local state runs only during a
//! command. A cluster therefore counts as live for as long as its data directory exists.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anneal_atomic_file::{Durability, Options};
use anneal_store::cluster_id::descends_from;
use serde::{Deserialize, Serialize};

/// Subdirectory of the host directory that lists the clusters on this host. Each file maps a data
/// directory to its cluster id.
const RECORDS: &str = "clusters";

#[derive(Serialize, Deserialize)]
struct Record {
    cluster_id: String,
    data_dir: PathBuf,
}

impl Record {
    /// Returns whether the data directory still exists. An unreadable directory is assumed to
    /// exist.
    fn is_live(&self) -> bool {
        fs::exists(self.data_dir.join("VERSION")).unwrap_or(true)
    }
}

/// Records that `data_dir` belongs to this cluster, and removes the records of deleted directories.
pub(crate) fn register(host_dir: &Path, cluster_id: &str, data_dir: &Path) {
    for (path, _) in records(host_dir).filter(|(_, record)| !record.is_live()) {
        // Ignore a failed removal. A record of a deleted directory is harmless, and the removal is
        // retried when a member next starts.
        let _ = fs::remove_file(path);
    }
    if let Err(error) = write(host_dir, cluster_id, data_dir) {
        anneal_telemetry::warn!(%error, "cannot record this cluster in the host directory");
    }
}

/// Finds an existing data directory on this host that belongs to `cluster_id`, or to a cluster
/// restored from that cluster.
pub(super) fn data_dir_of(host_dir: &Path, cluster_id: &str) -> Option<PathBuf> {
    let mut all = records(host_dir).map(|(_, record)| record);
    let found = all.find(|record| {
        (record.cluster_id == cluster_id || descends_from(&record.cluster_id, cluster_id))
            && record.is_live()
    });
    found.map(|record| record.data_dir)
}

fn write(host_dir: &Path, cluster_id: &str, data_dir: &Path) -> io::Result<()> {
    let record = Record {
        cluster_id: cluster_id.to_owned(),
        data_dir: fs::canonicalize(data_dir)?,
    };
    let directory = host_dir.join(RECORDS);
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&directory)?;
    let name = blake3::hash(record.data_dir.as_os_str().as_encoded_bytes());
    let path = directory.join(name.to_hex().as_str());
    Options::new(Durability::Unsynced)
        .mode(0o666)
        .temporary(path.with_extension("unfinished"))
        .write(&path, &serde_json::to_vec(&record)?)
}

fn records(host_dir: &Path) -> impl Iterator<Item = (PathBuf, Record)> {
    let entries = fs::read_dir(host_dir.join(RECORDS)).into_iter().flatten();
    entries.filter_map(|entry| {
        let path = entry.ok()?.path();
        let record = serde_json::from_slice(&fs::read(&path).ok()?).ok()?;
        Some((path, record))
    })
}
