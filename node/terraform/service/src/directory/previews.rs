//! Keeps the files that a preview's data sources wrote, until the plan is applied.
//!
//! Resources receive the results of the preview. The apply runs each program again, but a program
//! that generates a key or a file name then writes files that do not match those results.
//!
//! The files travel in the plan's record, so that they last as long as a saved plan or a review,
//! and reach any host. Files that do not fit stay in `previews/` on the host that planned.

use std::fs;
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anneal_provider_core::Sandbox;
use bytes::Bytes;

use super::handover::{Source, retarget};
use super::storage::{APPLY, Manifest, PREVIEWS, STAGED_LEVELS, Storage, copy_all};
use super::tree::{self, Entry, Tree};
use super::{check_relative, owner};

/// Maximum size of the files in a record, in bytes. Clients and members hold a record in memory.
pub(super) const MAX_RECORDED_BYTES: u64 = 16 << 20;
/// The size of an entry without its content, in bytes. Limits the number of entries in a record.
const ENTRY_BYTES: u64 = 1024;
/// How long `previews/` keeps the files of a preview: the longest lifetime of a review.
pub(super) const PREVIEW_TTL: Duration = Duration::from_secs(7 * 24 * 3600);
/// Maximum number of previews per stack in `previews/`. Each may hold a complete build.
const MAX_PREVIEWS: usize = 32;
/// The name of a copy until the copy is complete.
const PARTIAL: &str = "partial";

/// A file or directory in a plan's record. This is a stored format.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RecordedFile {
    /// The path from the top of the working directory.
    #[prost(string, tag = "1")]
    path: String,
    /// `None` for a directory.
    #[prost(bytes = "bytes", optional, tag = "2")]
    content: Option<Bytes>,
    #[prost(uint32, tag = "3")]
    mode: u32,
    /// Nanoseconds since the Unix epoch.
    #[prost(uint64, tag = "4")]
    modified_ns: u64,
}

/// The directory of a running plan.
pub(super) struct PlanFiles<'a> {
    pub(super) storage: &'a Storage,
    pub(super) top: &'a Path,
    /// The entries of `top` before the plan started.
    pub(super) before: &'a Tree,
    pub(super) sandbox: &'a Sandbox,
}

impl PlanFiles<'_> {
    /// Returns the entries that the plan has created or changed.
    pub(super) fn written(&self) -> io::Result<Tree> {
        let mut entries = owner::run_as(self.sandbox, || tree::scan(self.top))?;
        entries.retain(|path, entry| self.before.get(path) != Some(&*entry));
        Ok(entries)
    }

    /// Hashes the names and contents of the `written` files, except for Python's bytecode, which
    /// contains timestamps.
    pub(super) fn digest(&self, written: &Tree) -> io::Result<String> {
        owner::run_as(self.sandbox, || {
            let mut hasher = blake3::Hasher::new();
            for (path, entry) in written {
                if matches!(entry, Entry::File { .. })
                    && !path.iter().any(|part| part == "__pycache__")
                {
                    let content = tree::digest(&self.top.join(path), self.sandbox)?;
                    hasher.update(format!("{}\0{content}", path.display()).as_bytes());
                }
            }
            Ok(hasher.finalize().to_string())
        })
    }

    /// Returns the `written` entries for the record, if they fit into `room` bytes. Otherwise saves
    /// them on this host as the preview `id`, and returns none.
    pub(super) fn save(
        &self,
        id: &str,
        written: &Tree,
        room: u64,
    ) -> io::Result<Vec<RecordedFile>> {
        // A record comes back from the client, and so must hold no more than an upload can: no
        // link.
        let size = |(path, entry): (&PathBuf, &Entry)| match entry {
            _ if path.to_str().is_none() => None,
            Entry::Link(_) => None,
            Entry::Directory => Some(ENTRY_BYTES),
            Entry::File { bytes, .. } => Some(ENTRY_BYTES + bytes),
        };
        let bytes: Option<u64> = written.iter().map(size).sum();
        if bytes.is_some_and(|bytes| bytes <= room) {
            let entries = written.iter().map(|(path, entry)| self.record(path, entry));
            return owner::run_as(self.sandbox, || entries.collect());
        }
        self.save_on_host(id, written)?;
        Ok(Vec::new())
    }

    fn record(&self, path: &Path, entry: &Entry) -> io::Result<RecordedFile> {
        let mut recorded = RecordedFile {
            path: path.display().to_string(),
            ..RecordedFile::default()
        };
        if let Entry::File {
            bytes,
            modified,
            mode,
        } = *entry
        {
            let mut content = Vec::new();
            let file = tree::open(&self.top.join(path), self.sandbox)?;
            file.take(bytes).read_to_end(&mut content)?;
            let modified = modified.duration_since(UNIX_EPOCH).unwrap_or_default();
            recorded.content = Some(content.into());
            recorded.mode = mode;
            recorded.modified_ns = modified.as_nanos().try_into().unwrap_or(u64::MAX);
        } else {
            recorded.mode = fs::symlink_metadata(self.top.join(path))?.mode();
        }
        Ok(recorded)
    }

    fn save_on_host(&self, id: &str, written: &Tree) -> io::Result<()> {
        let previews = self.storage.path(PREVIEWS);
        let _lock = self.storage.lock_files()?;
        // A plan that is retried has read its data sources again.
        tree::remove(&previews.join(id))?;
        let partial = previews.join(PARTIAL);
        tree::remove(&partial)?;
        let saved = self.storage.previews()?;
        for (_, path) in saved.iter().rev().skip(MAX_PREVIEWS - 1) {
            tree::remove(path)?;
        }
        let files = partial.join("files");
        // The plan user never owns the copy, and so cannot alter the files of a finished plan.
        let keeper = self.sandbox.for_applies();
        owner::create(&files, &keeper)?;
        owner::allow_passage(&partial, STAGED_LEVELS, &keeper)?;
        let source = Source {
            top: self.top,
            owner: self.sandbox,
            withholds_tokens: false,
        };
        // The verifying plan has another copy, so saved links lead into `apply/`.
        let apply = self.storage.path(APPLY);
        owner::run_as(&keeper, || {
            written.iter().try_for_each(|(path, entry)| {
                let entry = retarget(entry, self.top, &apply, self.sandbox);
                source.copy(path, &entry, &files, path)
            })
        })?;
        fs::rename(partial, previews.join(id))
    }

    /// Replaces what the plan has written with the files of the preview `id`, whose record has the
    /// `recorded` files. Returns whether the preview's files were found.
    pub(super) fn restore(&self, id: &str, recorded: &[RecordedFile]) -> io::Result<bool> {
        if recorded.is_empty() {
            return self.restore_from_host(id);
        }
        check_recorded(recorded)?;
        owner::run_as(self.sandbox, || {
            self.remove_new_entries()?;
            for file in recorded {
                let path = Path::new(&file.path);
                let modified = UNIX_EPOCH + Duration::from_nanos(file.modified_ns);
                match &file.content {
                    Some(data) => tree::write(self.top, path, data, file.mode & 0o777, modified)?,
                    None => {
                        tree::create_directory(self.top, path)?;
                        // The records of earlier releases have no mode for a directory.
                        if file.mode != 0 {
                            tree::narrow_directory(&self.top.join(path), file.mode)?;
                        }
                    }
                }
            }
            Ok(true)
        })
    }

    fn restore_from_host(&self, id: &str) -> io::Result<bool> {
        let _lock = self.storage.lock_files()?;
        let preview = self.storage.path(PREVIEWS).join(id);
        if !preview.try_exists()? {
            return Ok(false);
        }
        let files = preview.join("files");
        owner::assign(&files, self.sandbox)?;
        owner::allow_passage(&preview, STAGED_LEVELS, self.sandbox)?;
        owner::run_as(self.sandbox, || {
            self.remove_new_entries()?;
            let apply = self.storage.path(APPLY);
            let mut entries = tree::scan(&files)?;
            for entry in entries.values_mut() {
                *entry = retarget(entry, &apply, self.top, self.sandbox);
            }
            copy_all(&files, self.top, &entries, self.sandbox)
        })?;
        Ok(true)
    }

    fn remove_new_entries(&self) -> io::Result<()> {
        let current = tree::scan(self.top)?.into_keys();
        let mut added = current.filter(|path| !self.before.contains_key(path));
        added.try_for_each(|path| tree::remove(&self.top.join(path)))
    }
}

/// Fails unless a preview could have recorded `files`. The client may have altered the record.
fn check_recorded(files: &[RecordedFile]) -> io::Result<()> {
    let size =
        |file: &RecordedFile| ENTRY_BYTES + file.content.as_ref().map_or(0, Bytes::len) as u64;
    let are_relative = files.iter().all(|file| check_relative(&file.path).is_ok());
    if are_relative && files.iter().map(size).sum::<u64>() <= MAX_RECORDED_BYTES {
        return Ok(());
    }
    let text = "the files in the plan's record are invalid; plan again";
    Err(io::Error::new(io::ErrorKind::InvalidData, text))
}

impl Storage {
    /// Lists the previews on this host with the times at which they were saved, oldest first.
    fn previews(&self) -> io::Result<Vec<(SystemTime, PathBuf)>> {
        let mut saved = Vec::new();
        let entries = tree::if_exists(fs::read_dir(self.path(PREVIEWS)))?;
        for entry in entries.into_iter().flatten() {
            let entry = entry?;
            if let Some(metadata) = tree::if_exists(entry.metadata())? {
                saved.push((metadata.modified()?, entry.path()));
            }
        }
        saved.sort();
        Ok(saved)
    }

    /// Removes the previews that were saved before `time`.
    pub(super) fn remove_previews_before(&self, time: SystemTime) -> io::Result<()> {
        let mut expired = self.previews()?;
        expired.retain(|(saved, _)| *saved < time);
        if expired.is_empty() {
            return Ok(());
        }
        let _lock = self.lock_files()?;
        for (_, path) in expired {
            tree::remove(&path)?;
        }
        // Fails harmlessly while newer previews remain.
        let _ = fs::remove_dir(self.path(PREVIEWS));
        Ok(())
    }

    /// Removes the files of the previews that the upload `installed` has made stale.
    pub(super) fn remove_stale_previews(&self, installed: &Manifest) -> io::Result<()> {
        if installed.is_idle {
            return Ok(());
        }
        tree::remove(&self.path(PREVIEWS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `work` for a plan on `host` whose programs have written `files`.
    fn plan<T>(host: &Path, files: &[(&str, &str)], work: impl FnOnce(&PlanFiles<'_>) -> T) -> T {
        let top = tempfile::tempdir_in(host).unwrap();
        for (path, content) in files {
            let path = Path::new(path);
            tree::write(top.path(), path, content.as_bytes(), 0o750, UNIX_EPOCH).unwrap();
        }
        work(&PlanFiles {
            storage: &Storage(host.to_owned()),
            top: top.path(),
            before: &Tree::new(),
            sandbox: &Sandbox::default(),
        })
    }

    fn preview(host: &Path, id: &str, room: u64) -> (Tree, Vec<RecordedFile>) {
        plan(host, &[("out/key", id)], |files| {
            let written = files.written().unwrap();
            let recorded = files.save(id, &written, room).unwrap();
            (written, recorded)
        })
    }

    /// Returns the entries and the key that the apply gets, if it finds the preview's files.
    fn apply(host: &Path, id: &str, recorded: &[RecordedFile]) -> Option<(Tree, String)> {
        plan(host, &[("out/key", "again"), ("rerun", "")], |files| {
            let is_found = files.restore(id, recorded).unwrap();
            let key = fs::read_to_string(files.top.join("out/key")).unwrap();
            is_found.then(|| (files.written().unwrap(), key))
        })
    }

    #[test]
    fn recorded_files_reach_another_host() {
        let [first, second] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (written, recorded) = preview(first.path(), "id", MAX_RECORDED_BYTES);
        assert!(!first.path().join(PREVIEWS).exists());
        let restored = apply(second.path(), "id", &recorded);
        assert_eq!(restored, Some((written, "id".to_owned())));
    }

    #[test]
    fn larger_files_stay_on_the_host_until_they_expire() {
        let host = tempfile::tempdir().unwrap();
        let storage = Storage(host.path().to_owned());
        let (written, recorded) = preview(host.path(), "first", 0);
        assert!(recorded.is_empty());
        preview(host.path(), "second", 0);
        let now = SystemTime::now();
        storage.remove_previews_before(now - PREVIEW_TTL).unwrap();
        let restored = apply(host.path(), "first", &[]);
        assert_eq!(restored, Some((written, "first".to_owned())));

        storage.remove_previews_before(now + PREVIEW_TTL).unwrap();
        assert_eq!(apply(host.path(), "first", &[]), None);
        assert!(!storage.path(PREVIEWS).exists());
    }

    #[test]
    fn altered_record_cannot_write_outside_the_copy() {
        let host = tempfile::tempdir().unwrap();
        let recorded = [RecordedFile {
            path: "../escaped".to_owned(),
            content: Some(Bytes::new()),
            ..RecordedFile::default()
        }];
        assert!(plan(host.path(), &[], |files| files.restore("id", &recorded)).is_err());
        assert!(!host.path().join("escaped").exists());
    }
}
