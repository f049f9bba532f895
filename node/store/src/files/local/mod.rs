//! The files on this member's disk. This module knows nothing about other members.

mod import;
mod sweep;
mod sync;

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    fs::{self, File},
    io::{self, Write},
    path::Path,
    sync::Mutex,
};

use anneal_seal::Seals;
use bytes::Bytes;
use tempfile::NamedTempFile;
use tokio::sync::watch;

pub(super) use self::sweep::Sweep;
use super::{
    Bundle, FileId, Listing,
    encoding::{self, ChunkReader, is_last},
    layout::{Layout, Name},
    lock, not_found,
};
use crate::storage::directory::{FormatMarker, MIN_FILE_STORE_LEVEL};

pub(crate) struct LocalFiles {
    layout: Layout,
    seals: Seals,
    format_marker: FormatMarker,
    /// Returns the space that must stay free on a disk of the given size.
    pub(super) reserved_bytes: fn(u64) -> u64,
    /// Whether this process has made sure that the directories exist.
    is_created: Mutex<bool>,
    /// Files are renamed, removed and opened only under this lock.
    index: Mutex<Index>,
    /// The number of files that turned out to be damaged or missing.
    losses: watch::Sender<u64>,
}

#[derive(Default)]
struct Index {
    entries: HashMap<Name, Entry>,
    /// The number of files that this process has added.
    additions: u64,
}

struct Entry {
    stage: Stage,
    /// The number of consecutive sweeps that found the file unreferenced and unused.
    idle_sweeps: u32,
    /// Whether an earlier process stored the file, and this process has not used it.
    is_leftover: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Unsynced,
    /// The content is durable, but the file's name may not be.
    Renamed,
    Durable,
}

impl Index {
    /// Returns the stage of a file, and renews the file's grace period.
    fn touch(&mut self, name: Name) -> Option<Stage> {
        let entry = self.entries.get_mut(&name)?;
        (entry.idle_sweeps, entry.is_leftover) = (0, false);
        Some(entry.stage)
    }
}

impl LocalFiles {
    /// Opens the store at `root`. Files that are not encrypted with the current key of `seals` are
    /// re-encrypted first.
    pub(crate) fn open(root: &Path, seals: &Seals, marker: FormatMarker) -> io::Result<Self> {
        let layout = Layout::open(root, seals)?;
        let leftover = || Entry {
            stage: Stage::Renamed,
            idle_sweeps: 0,
            is_leftover: true,
        };
        let names = layout.names()?.into_iter();
        let index = Index {
            entries: names.map(|name| (name, leftover())).collect(),
            additions: 0,
        };
        let files = Self {
            layout,
            seals: seals.clone(),
            format_marker: marker,
            reserved_bytes,
            is_created: Mutex::new(false),
            index: Mutex::new(index),
            losses: watch::Sender::new(0),
        };
        for outdated in files.layout.outdated()? {
            files.import(&outdated)?;
        }
        Ok(files)
    }

    /// Returns whether the file is stored, and renews its grace period.
    pub(crate) fn contains(&self, id: FileId) -> bool {
        let name = self.layout.name(id);
        lock(&self.index).touch(name).is_some()
    }

    /// Returns a watch on the number of files that turned out to be damaged or missing.
    pub(crate) fn losses(&self) -> watch::Receiver<u64> {
        self.losses.subscribe()
    }

    /// Stores the file whose chunks `next_chunk` returns, without syncing it.
    pub(super) fn put(
        &self,
        mut next_chunk: impl FnMut() -> io::Result<Bytes>,
    ) -> io::Result<(FileId, u64)> {
        let mut hasher = blake3::Hasher::new();
        let mut chunk = next_chunk()?;
        hasher.update(&chunk);
        let identify = |hasher: &blake3::Hasher| (FileId(hasher.finalize().into()), hasher.count());
        if is_last(&chunk) && self.contains(identify(&hasher).0) {
            return Ok(identify(&hasher));
        }
        self.create_directories()?;
        let mut file = NamedTempFile::new_in(&self.layout.unsynced)?;
        loop {
            self.check_space(file.as_file())?;
            encoding::write_chunk(file.as_file_mut(), &self.seals, &chunk)?;
            if is_last(&chunk) {
                break;
            }
            chunk = next_chunk()?;
            hasher.update(&chunk);
        }
        let (id, bytes) = identify(&hasher);
        self.insert(self.layout.name(id), file)?;
        Ok((id, bytes))
    }

    fn create_directories(&self) -> io::Result<()> {
        let mut is_created = lock(&self.is_created);
        if !*is_created {
            // An older release would neither replicate, encrypt nor back up the files. A lagging
            // member can receive files before it has applied the new feature level.
            self.format_marker.raise(MIN_FILE_STORE_LEVEL)?;
            self.layout.create(&self.seals)?;
            *is_created = true;
        }
        Ok(())
    }

    fn check_space(&self, file: &File) -> io::Result<()> {
        let disk = rustix::fs::fstatvfs(file)?;
        if disk.f_bavail * disk.f_frsize >= (self.reserved_bytes)(disk.f_blocks * disk.f_frsize) {
            return Ok(());
        }
        let text = "the disk of the member's data directory is full: free some space";
        Err(io::Error::new(io::ErrorKind::StorageFull, text))
    }

    fn insert(&self, name: Name, file: NamedTempFile) -> io::Result<()> {
        let mut index = lock(&self.index);
        if index.touch(name).is_none() {
            file.persist(self.layout.path(name, false))?;
            let entry = Entry {
                stage: Stage::Unsynced,
                idle_sweeps: 0,
                is_leftover: false,
            };
            index.entries.insert(name, entry);
            index.additions += 1;
        }
        Ok(())
    }

    /// Opens a file without verifying it. Returns `None` if the file is missing.
    pub(super) fn open_unverified(&self, id: FileId) -> io::Result<Option<ChunkReader>> {
        let name = self.layout.name(id);
        let mut index = lock(&self.index);
        let Some(stage) = index.touch(name) else {
            return Ok(None);
        };
        match File::open(self.layout.path(name, stage != Stage::Unsynced)) {
            Ok(file) => {
                let seals = self.seals.clone();
                Ok(Some(ChunkReader { file, seals }))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.discard(&mut index, name, &error);
                self.forget_deleted(&mut index)?;
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Verifies a file, and returns its first chunk with a reader for the rest. Returns `None` if
    /// the file is missing or unreadable. An unreadable file is removed, so that it is fetched again.
    pub(super) fn open_verified(&self, id: FileId) -> io::Result<Option<(Bytes, ChunkReader)>> {
        let Some(mut reader) = self.open_unverified(id)? else {
            return Ok(None);
        };
        match verify(id, &mut reader) {
            Ok(first) => Ok(Some((first, reader))),
            Err(error) => {
                self.discard(&mut lock(&self.index), self.layout.name(id), &error);
                Ok(None)
            }
        }
    }

    /// Returns whether the file is stored, and has the right digest.
    pub(crate) fn is_intact(&self, id: FileId) -> io::Result<bool> {
        Ok(self.open_verified(id)?.is_some())
    }

    /// Opens a file in its stored format, which is encrypted if this member has a key.
    pub(crate) fn open_stored(&self, id: FileId) -> io::Result<File> {
        let reader = self.open_unverified(id)?;
        Ok(reader.ok_or_else(encoding::damaged)?.file)
    }

    /// Writes a file's content to `out`. Returns `false`, without writing, if the file is missing or
    /// damaged.
    pub(super) fn copy_to(&self, id: FileId, out: &mut dyn Write) -> io::Result<bool> {
        let Some((mut chunk, mut reader)) = self.open_verified(id)? else {
            return Ok(false);
        };
        out.write_all(&chunk)?;
        while !is_last(&chunk) {
            chunk = reader.next_chunk()?;
            out.write_all(&chunk)?;
        }
        Ok(true)
    }

    /// Returns a bundle, or `None` if any part of its listing is missing or damaged.
    pub(crate) fn bundle(&self, id: FileId) -> io::Result<Option<Bundle>> {
        let append = |part, content: &mut Vec<u8>| {
            let is_found = self.copy_to(part, content)?;
            is_found.then_some(()).ok_or_else(|| not_found(&[part]))
        };
        match self.listing(id)?.map(|listing| listing.read(append)) {
            Some(Err(error)) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            bundle => bundle.transpose(),
        }
    }

    /// Returns the parts of the bundles' listings. Skips a listing that is missing or damaged.
    pub(crate) fn parts<'a>(
        &self,
        bundles: impl IntoIterator<Item = &'a FileId>,
    ) -> io::Result<BTreeSet<FileId>> {
        let mut parts = BTreeSet::new();
        for id in bundles {
            if let Some(listing) = self.listing(*id)? {
                parts.extend(listing.parts()?);
            }
        }
        Ok(parts)
    }

    fn listing(&self, id: FileId) -> io::Result<Option<Listing>> {
        let mut content = Vec::new();
        let is_found = self.copy_to(id, &mut content)?;
        is_found.then(|| Listing::decode(content)).transpose()
    }

    /// Forgets the files that are no longer on the disk. Whatever has deleted one file has probably
    /// deleted others, which would not be stored again while the index lists them.
    fn forget_deleted(&self, index: &mut Index) -> io::Result<()> {
        let present = HashSet::<Name>::from_iter(self.layout.names()?);
        (index.entries)
            .retain(|name, entry| entry.stage == Stage::Unsynced || present.contains(name));
        *lock(&self.is_created) = false;
        Ok(())
    }

    /// Forgets a file that cannot be trusted.
    fn discard(&self, index: &mut Index, name: Name, cause: &io::Error) {
        if let Some(entry) = index.entries.remove(&name) {
            let path = self.layout.path(name, entry.stage != Stage::Unsynced);
            anneal_telemetry::warn!(path = %path.display(), %cause, "discarded a stored file");
            // A file that remains is replaced by its next copy.
            let _ = fs::remove_file(path);
            self.losses.send_modify(|losses| *losses += 1);
        }
    }
}

/// Checks a file's digest and returns its first chunk. Leaves `reader` after that chunk.
fn verify(id: FileId, reader: &mut ChunkReader) -> io::Result<Bytes> {
    let first = reader.next_chunk()?;
    let (mut hasher, mut chunk) = (blake3::Hasher::new(), first.clone());
    hasher.update(&chunk);
    while !is_last(&chunk) {
        chunk = reader.next_chunk()?;
        hasher.update(&chunk);
    }
    if hasher.finalize() != id.0 {
        return Err(encoding::damaged());
    }
    if !is_last(&first) {
        reader.seek(1)?;
    }
    Ok(first)
}

/// Returns the free space that files never use, because a member exits when it cannot write its log.
/// This is a quarter of the space at which the cluster accepts only deletions, which store files too.
fn reserved_bytes(disk_bytes: u64) -> u64 {
    (disk_bytes / 80).min(256 << 20)
}
