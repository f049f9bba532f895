//! Ownership tags, which record the instance that owns a file or directory.
//!
//! The tag is an extended attribute, so it moves with the object. File systems without extended
//! attributes use a record in the host directory instead, bound to the object's device, inode and
//! creation time. Such records contain no secrets and are never encrypted, because clusters with
//! different keys on the same host must be able to read them.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anneal_seal::Seals;
use rustix::fs::{XattrFlags, fsetxattr, lgetxattr};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use crate::host_record::HostRecord;
use anneal_provider_core::call::CallContext;
use anneal_provider_core::read_values::digest;
use anneal_provider_core::sandbox::{PinnedPath, is_switched};

/// The extended attribute that holds the ownership tag.
const TAG_ATTRIBUTE: &str = "user.anneal.instance";
/// Maximum tag length. Instance ids are much shorter, so a longer tag was not written by Anneal.
const TAG_MAX_BYTES: usize = 1024;

/// The owner of a file or directory, according to its ownership tag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TagOwner {
    /// The object's ownership tag names the resource instance that this call is for.
    Ours,
    /// The object's ownership tag names a different resource instance. Holds that instance's id.
    Other(String),
    Untagged,
}

/// Reads and writes ownership tags.
#[derive(Clone)]
pub(super) struct OwnershipTags<'a> {
    host_dir: &'a Path,
}

#[derive(Serialize, Deserialize)]
struct TagRecord {
    path: PathBuf,
    instance_id: String,
    device: u64,
    inode: u64,
    /// The creation time, if the file system reports one. Needed because inode numbers are reused
    /// soon after a deletion.
    #[serde(default)]
    born: Option<SystemTime>,
}

impl<'a> OwnershipTags<'a> {
    pub(super) fn new(ctx: &'a CallContext) -> Self {
        Self {
            host_dir: &ctx.host_dir,
        }
    }

    /// Tags the open `object`, whose final location is `path`.
    pub(super) fn set(&self, object: &File, path: &Path, instance_id: &str) -> io::Result<()> {
        match fsetxattr(
            object,
            TAG_ATTRIBUTE,
            instance_id.as_bytes(),
            XattrFlags::empty(),
        ) {
            Ok(()) => Ok(()),
            Err(Errno::NOTSUP | Errno::PERM) => self.write_record(object, path, instance_id),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the owner of the object at `path`. Fails if the object does not exist.
    pub(super) fn owner(&self, path: &Path, instance_id: &str) -> io::Result<TagOwner> {
        let mut buffer = vec![0; TAG_MAX_BYTES];
        let found = match lgetxattr(&*PinnedPath::new(path)?, TAG_ATTRIBUTE, &mut buffer[..]) {
            Ok(length) => Some(String::from_utf8_lossy(&buffer[..length]).into_owned()),
            Err(Errno::RANGE) => Some("an unknown owner".to_owned()),
            Err(Errno::NODATA | Errno::NOTSUP | Errno::PERM) => self.read_record(path)?,
            Err(error) => return Err(error.into()),
        };
        Ok(match found {
            None => TagOwner::Untagged,
            Some(found) if found == instance_id => TagOwner::Ours,
            Some(found) => TagOwner::Other(found),
        })
    }

    /// Removes the ownership record of a deleted file or directory. Such a record exists only if
    /// the file system could not store the tag in an extended attribute.
    pub(super) fn remove(&self, path: &Path) {
        self.record(path).remove();
    }

    fn record(&self, path: &Path) -> HostRecord {
        let name = digest(path.as_os_str().as_encoded_bytes());
        HostRecord::at(self.host_dir, format!("marks/{name}"))
    }

    fn write_record(&self, object: &File, path: &Path, instance_id: &str) -> io::Result<()> {
        let metadata = object.metadata()?;
        // When running as a namespace's Unix user, refuse to tag another user's file as managed.
        // File permissions do not prevent that here, because this function stores the ownership tag
        // in a separate file, using Anneal's own privileges.
        if is_switched() && metadata.uid() != rustix::process::geteuid().as_raw() {
            return Err(Errno::PERM.into());
        }
        let record = TagRecord {
            path: path.to_owned(),
            instance_id: instance_id.to_owned(),
            device: metadata.dev(),
            inode: metadata.ino(),
            born: metadata.created().ok(),
        };
        self.record(path)
            .write(&Seals::default(), &serde_json::to_vec(&record)?)
    }

    fn read_record(&self, path: &Path) -> io::Result<Option<String>> {
        let Some(bytes) = self.record(path).read(&Seals::default())? else {
            return Ok(None);
        };
        let metadata = fs::symlink_metadata(PinnedPath::new(path)?)?;
        let record = serde_json::from_slice::<TagRecord>(&bytes).ok();
        let record = record.filter(|record| {
            let born = record.born.or(metadata.created().ok());
            (record.device, record.inode, born)
                == (metadata.dev(), metadata.ino(), metadata.created().ok())
        });
        Ok(record.map(|record| record.instance_id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fallback_record_is_bound_to_the_object() {
        let dir = tempfile::tempdir().unwrap();
        let seals = Seals::default();
        let tags = OwnershipTags {
            host_dir: dir.path(),
        };
        let path = dir.path().join("object");
        let object = File::create(&path).unwrap();
        tags.write_record(&object, &path, "cluster-7").unwrap();
        assert_eq!(tags.owner(&path, "cluster-7").unwrap(), TagOwner::Ours);
        assert_eq!(
            tags.owner(&path, "cluster-8").unwrap(),
            TagOwner::Other("cluster-7".to_owned())
        );

        // Replace the file while the open handle keeps the old inode allocated.
        let other = dir.path().join("other");
        fs::write(&other, "theirs").unwrap();
        fs::rename(&other, &path).unwrap();
        assert_eq!(tags.owner(&path, "cluster-7").unwrap(), TagOwner::Untagged);

        // Simulate a new file that reuses the inode number: only the creation time differs.
        drop(object);
        let object = File::create(&path).unwrap();
        tags.write_record(&object, &path, "cluster-7").unwrap();
        let record = tags.record(&path).read(&seals).unwrap().unwrap();
        let mut record: TagRecord = serde_json::from_slice(&record).unwrap();
        assert_eq!(tags.owner(&path, "cluster-7").unwrap(), TagOwner::Ours);
        record.born = Some(SystemTime::UNIX_EPOCH);
        let changed = serde_json::to_vec(&record).unwrap();
        tags.record(&path).write(&seals, &changed).unwrap();
        assert_eq!(tags.owner(&path, "cluster-7").unwrap(), TagOwner::Untagged);
    }
}
