//! Online backups: a consistent copy of the cluster state in a single file.
//!
//! Every member holds a full replica, so any member can write a backup. This module does not depend
//! on the API that requests the backup. The `member` module bootstraps a new cluster from a backup.

mod file;
mod names;
mod schedule;

use std::{
    io::{self, Write},
    path::Path,
};

use anneal_proto::backup::v1::Head;
use anneal_telemetry::{clock::now_ms, totals::Totals};

pub use file::BackupReader;
pub use names::unseal_names;
pub use schedule::{BackupSchedule, age, run};

use crate::replica::Replica;

/// Writes a backup of this member's current state to `out` and returns the backup's header.
pub fn write(replica: &Replica, data_dir: &Path, out: &mut impl Write) -> io::Result<Head> {
    let rows = replica.export_rows()?;
    let (position, is_sealed) = replica.checkpoints().contents(&rows)?;
    let totals = replica.read(Totals::of);
    let (stack_names, sealed_names) = match is_sealed {
        true => (Vec::new(), names::seal(replica)),
        false => (replica.read(names::qualified_names), Vec::new()),
    };
    // Read the key file only after exporting the rows and encrypting the stack names. If a key was
    // rotated in the meantime, the backup then includes the new key too.
    let keys = match is_sealed {
        true => std::fs::read(data_dir.join("KEYS"))?,
        false => Vec::new(),
    };
    let key_id = replica.checkpoints().seals().master_id();
    let members = position.membership.nodes();
    let head = Head {
        cluster_id: replica.addressee().cluster_id.clone(),
        index: position.index(),
        made_ms: now_ms(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        feature_level: position.level,
        stacks: totals.stacks,
        resources: totals.resources,
        members: members.map(|(_, node)| node.address.clone()).collect(),
        stack_names,
        sealed_names: sealed_names.into(),
        keys: keys.into(),
        key_id: key_id.filter(|_| is_sealed).unwrap_or_default(),
    };
    file::write(out, head.clone(), rows.path())?;
    Ok(head)
}

/// Reads the whole backup, verifies every checksum and returns the header.
///
/// # Errors
///
/// Returns an error if the file is not a backup, or is truncated or corrupt.
pub fn inspect(path: &Path) -> io::Result<Head> {
    let (head, rest) = BackupReader::open(path)?;
    rest.unpack(None)?;
    Ok(head)
}
