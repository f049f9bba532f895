//! Whose a file or directory is: the mark that tells an instance's own objects from all others.
//!
//! The mark is an extended attribute, so that it goes where the object goes. Where the file system has
//! none, it is a record beside the other records of the host, bound to the object's device, inode and birth. That holds no secret
//! and is never sealed: other clusters of the host, with other keys, have to read whose an object is.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anneal_seal::Seals;
use rustix::fs::{XattrFlags, fsetxattr, lgetxattr};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use crate::call::CallContext;
use crate::host_record::HostRecord;
use crate::read_values::digest;

/// The extended attribute's name.
const MARK_ATTRIBUTE: &str = "user.anneal.instance";
/// An instance id is far shorter; a longer mark is not one of ours.
const MARK_MAX_BYTES: usize = 1024;

/// Whose an object is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    /// The asking instance's.
    Ours,
    /// Another instance's.
    Other(String),
    /// It carries no mark.
    Nobody,
}

/// Reads and writes marks.
#[derive(Clone)]
pub(super) struct Marks<'a> {
    host_dir: &'a Path,
}

#[derive(Serialize, Deserialize)]
struct Record {
    path: PathBuf,
    instance_id: String,
    device: u64,
    inode: u64,
    /// When the object was made, where the file system tells: the number of one that is gone is soon another's.
    #[serde(default)]
    born: Option<SystemTime>,
}

impl<'a> Marks<'a> {
    pub(super) fn of(ctx: &'a CallContext) -> Self {
        Self {
            host_dir: &ctx.host_dir,
        }
    }

    /// Marks `object`, open and about to be put at `path`.
    pub(super) fn put(&self, object: &File, path: &Path, instance_id: &str) -> io::Result<()> {
        match fsetxattr(
            object,
            MARK_ATTRIBUTE,
            instance_id.as_bytes(),
            XattrFlags::empty(),
        ) {
            Ok(()) => Ok(()),
            Err(Errno::NOTSUP | Errno::PERM) => self.put_record(object, path, instance_id),
            Err(error) => Err(error.into()),
        }
    }

    /// Whose the object at `path` is, which must be there.
    pub(super) fn owner(&self, path: &Path, instance_id: &str) -> io::Result<Owner> {
        let mut buffer = vec![0; MARK_MAX_BYTES];
        let found = match lgetxattr(path, MARK_ATTRIBUTE, &mut buffer[..]) {
            Ok(length) => Some(String::from_utf8_lossy(&buffer[..length]).into_owned()),
            Err(Errno::RANGE) => Some("an unknown owner".to_owned()),
            Err(Errno::NODATA | Errno::NOTSUP | Errno::PERM) => self.recorded(path)?,
            Err(error) => return Err(error.into()),
        };
        Ok(match found {
            None => Owner::Nobody,
            Some(found) if found == instance_id => Owner::Ours,
            Some(found) => Owner::Other(found),
        })
    }

    /// Forgets the record of an object that was deleted.
    pub(super) fn forget(&self, path: &Path) {
        self.record(path).remove();
    }

    fn record(&self, path: &Path) -> HostRecord {
        let name = digest(path.as_os_str().as_encoded_bytes());
        HostRecord::at(self.host_dir, format!("marks/{name}"))
    }

    fn put_record(&self, object: &File, path: &Path, instance_id: &str) -> io::Result<()> {
        let is = object.metadata()?;
        let record = Record {
            path: path.to_owned(),
            instance_id: instance_id.to_owned(),
            device: is.dev(),
            inode: is.ino(),
            born: is.created().ok(),
        };
        self.record(path)
            .write(&Seals::default(), &serde_json::to_vec(&record)?)
    }

    fn recorded(&self, path: &Path) -> io::Result<Option<String>> {
        let Some(bytes) = self.record(path).read(&Seals::default())? else {
            return Ok(None);
        };
        let is = fs::symlink_metadata(path)?;
        let record = serde_json::from_slice::<Record>(&bytes).ok();
        let record = record.filter(|record| {
            let born = record.born.or(is.created().ok());
            (record.device, record.inode, born) == (is.dev(), is.ino(), is.created().ok())
        });
        Ok(record.map(|record| record.instance_id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_stands_in_for_the_attribute_and_is_bound_to_the_object() {
        let dir = tempfile::tempdir().unwrap();
        let seals = Seals::default();
        let marks = Marks {
            host_dir: dir.path(),
        };
        let path = dir.path().join("object");
        let object = File::create(&path).unwrap();
        marks.put_record(&object, &path, "cluster-7").unwrap();
        assert_eq!(marks.owner(&path, "cluster-7").unwrap(), Owner::Ours);
        assert_eq!(
            marks.owner(&path, "cluster-8").unwrap(),
            Owner::Other("cluster-7".to_owned())
        );

        // Somebody puts another file in its place, while the old one still has its inode.
        let other = dir.path().join("other");
        fs::write(&other, "theirs").unwrap();
        fs::rename(&other, &path).unwrap();
        assert_eq!(marks.owner(&path, "cluster-7").unwrap(), Owner::Nobody);

        // Somebody removes it and makes another, which gets its number.
        drop(object);
        let object = File::create(&path).unwrap();
        marks.put_record(&object, &path, "cluster-7").unwrap();
        let record = marks.record(&path).read(&seals).unwrap().unwrap();
        let mut record: Record = serde_json::from_slice(&record).unwrap();
        assert_eq!(marks.owner(&path, "cluster-7").unwrap(), Owner::Ours);
        record.born = Some(SystemTime::UNIX_EPOCH);
        let changed = serde_json::to_vec(&record).unwrap();
        marks.record(&path).write(&seals, &changed).unwrap();
        assert_eq!(marks.owner(&path, "cluster-7").unwrap(), Owner::Nobody);
    }
}
