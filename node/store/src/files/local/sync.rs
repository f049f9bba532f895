//! Makes files durable, in batches.
//!
//! A file leaves the `unsynced` directory only after its content is on the disk. A power loss thus
//! never leaves a truncated file that would count as a copy.

use std::{
    fs::{self, File},
    io,
};

use super::{LocalFiles, Stage};
use crate::{
    files::{FileId, layout::Name, lock, not_found},
    storage::files::flush_directory,
};

/// Above this number of files, the whole file system is synced instead. That takes a single call,
/// but also waits for the writes of other programs.
#[cfg(target_os = "linux")]
const MAX_SEPARATE_SYNCS: usize = 64;

impl LocalFiles {
    /// Returns once the files are durable. Fails if any file is missing.
    pub(in crate::files) fn sync(&self, ids: &[FileId]) -> io::Result<()> {
        let (mut unsynced, mut pending) = (Vec::new(), Vec::new());
        for id in ids {
            let name = self.layout.name(*id);
            let stage = lock(&self.index).touch(name);
            let stage = stage.ok_or_else(|| not_found(&[*id]))?;
            unsynced.extend((stage == Stage::Unsynced).then_some(name));
            pending.extend((stage != Stage::Durable).then_some(name));
        }
        if pending.is_empty() {
            return Ok(());
        }
        if let Err(error) = self.sync_contents(&unsynced) {
            // The kernel reports lost writes only once, so a second attempt would succeed.
            let mut index = lock(&self.index);
            for name in unsynced {
                let entry = index.entries.get(&name);
                if entry.is_some_and(|entry| entry.stage == Stage::Unsynced) {
                    self.discard(&mut index, name, &error);
                }
            }
            return Err(error);
        }
        unsynced.iter().try_for_each(|name| self.rename(*name))?;
        flush_directory(&self.layout.synced)?;
        let mut index = lock(&self.index);
        for name in pending {
            match index.entries.get_mut(&name) {
                Some(entry) if entry.stage != Stage::Unsynced => entry.stage = Stage::Durable,
                _ => return Err(io::Error::other("a file was damaged while it was stored")),
            }
        }
        Ok(())
    }

    fn sync_contents(&self, names: &[Name]) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        if names.len() > MAX_SEPARATE_SYNCS {
            return Ok(rustix::fs::syncfs(File::open(&self.layout.unsynced)?)?);
        }
        for name in names {
            match File::open(self.layout.path(*name, false)) {
                // A concurrent call has synced and renamed the file.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                file => file?.sync_data()?,
            }
        }
        Ok(())
    }

    fn rename(&self, name: Name) -> io::Result<()> {
        let mut index = lock(&self.index);
        let entry = index.entries.get_mut(&name);
        let Some(entry) = entry.filter(|entry| entry.stage == Stage::Unsynced) else {
            return Ok(());
        };
        let renamed = fs::rename(self.layout.path(name, false), self.layout.path(name, true));
        match &renamed {
            Ok(()) => entry.stage = Stage::Renamed,
            Err(error) => self.discard(&mut index, name, error),
        }
        renamed
    }
}
