//! Online backups: a consistent copy of the cluster state and its stored files in a single file.
//!
//! Every member holds a full replica, so any member can write a backup. This module does not depend
//! on the API that requests the backup. The `member` module bootstraps a new cluster from a backup.

mod file;
mod names;
mod schedule;
mod stored_files;

use std::{
    fs::Permissions,
    io::{self, Write},
    os::unix::fs::PermissionsExt,
    path::Path,
};

use anneal_proto::backup::v1::Head;
use anneal_telemetry::{clock::now_ms, totals::Totals};

pub use file::BackupReader;
pub use names::unseal_names;
pub use schedule::{BackupSchedule, age, run};

use self::stored_files::Selection;
use crate::replica::Replica;

/// Writes a backup of this member's current state to `out` and returns the backup's header.
pub fn write(replica: &Replica, data_dir: &Path, out: &mut impl Write) -> io::Result<Head> {
    let (rows, bundles) = replica.export_rows()?;
    let files = Selection::of(replica.files(), bundles)?;
    let (position, is_sealed) = replica.checkpoints().contents(&rows)?;
    let totals = replica.read(Totals::of);
    let (stack_names, sealed_names) = if is_sealed {
        (Vec::new(), names::seal(replica))
    } else {
        (replica.read(names::qualified_names), Vec::new())
    };
    // Read the key file only after exporting the rows, fetching files and encrypting the stack
    // names. If a key was rotated in the meantime, the backup then includes the new key too.
    let keys = if is_sealed {
        std::fs::read(data_dir.join("KEYS"))?
    } else {
        Vec::new()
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
        rows_verified: true,
        stored_files: files.present.len() as u64,
        missing_files: files.missing,
    };
    let local = replica.files().local();
    let stored = files.present.iter().map(|id| local.open_stored(*id));
    file::write(out, head.clone(), rows.path(), stored)?;
    Ok(head)
}

/// Reads the whole backup, verifies every checksum and returns the header. A backup whose writer did
/// not verify its rows is extracted to a temporary directory to do so.
///
/// # Errors
///
/// Returns an error if the file is not a backup, or is truncated or corrupt.
pub fn inspect(path: &Path) -> io::Result<Head> {
    let (head, rest) = BackupReader::open(path)?;
    if head.rows_verified {
        rest.unpack(None)?;
        return Ok(head);
    }
    let mut builder = tempfile::Builder::new();
    let rows = builder.permissions(Permissions::from_mode(0o700)).tempdir();
    let rows = rows.map_err(|error| {
        let text = format!("cannot extract the backup: {error}; set TMPDIR to another directory");
        io::Error::new(error.kind(), text)
    })?;
    rest.extract_verified(rows.path())?;
    Ok(head)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::{checkpoint::Checkpoints, state::StateStore, tests::damaged_state};

    #[test]
    fn earlier_backup_is_rejected_only_if_a_table_is_damaged() {
        let root = tempfile::tempdir().unwrap();
        let inspect_backup_of = |state: &StateStore, name| {
            let checkpoints = Checkpoints::open(&root.path().join(name)).unwrap();
            let rows = checkpoints.create(state).unwrap();
            let backup = root.path().join("backup");
            let mut out = std::fs::File::create(&backup).unwrap();
            file::write(&mut out, Head::default(), rows.path(), []).unwrap();
            inspect(&backup).map(drop).map_err(|error| error.kind())
        };
        let intact = StateStore::open(&root.path().join("intact"), &["rows"]).unwrap();
        assert_eq!(inspect_backup_of(&intact, "first"), Ok(()));
        let damaged = damaged_state(&root.path().join("damaged"));
        let result = inspect_backup_of(&damaged, "second");
        assert_eq!(result, Err(io::ErrorKind::InvalidData));
    }
}
