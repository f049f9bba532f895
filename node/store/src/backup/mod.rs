//! Backups: all that a cluster knows at one moment, in one file, made while it works.
//!
//! Every member has all of it, so any makes them. Knows nothing of who asks. How a cluster begins with one: `member/anew.rs`.

mod file;
mod names;
mod schedule;

use std::{
    io::{self, Write},
    path::Path,
};

use anneal_proto::backup::v1::Head;
use anneal_telemetry::{clock::now_ms, totals::Totals};

pub use file::Reading;
pub use names::unseal_names;
pub use schedule::{Backups, age, run};

use crate::replica::Replica;

/// Writes a backup of what this member knows now.
pub fn write(replica: &Replica, data_dir: &Path, out: &mut impl Write) -> io::Result<Head> {
    let rows = replica.rows_apart()?;
    let (position, is_sealed) = replica.checkpoints().contents(&rows)?;
    let totals = replica.read(Totals::of);
    let (stack_names, sealed_names) = match is_sealed {
        true => (Vec::new(), names::seal(replica)),
        false => (replica.read(names::of), Vec::new()),
    };
    // Read after what is sealed, so that it has the keys of all.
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

/// What a backup says of itself, once all of it was read and every checksum fits.
///
/// # Errors
/// If it is none, or not whole.
pub fn inspect(path: &Path) -> io::Result<Head> {
    let (head, rest) = Reading::open(path)?;
    rest.unpack(None)?;
    Ok(head)
}
