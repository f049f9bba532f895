//! Writes a file under a temporary name in its directory, and renames it into place. A reader sees
//! the old content or the new content, never a part.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use tempfile::NamedTempFile;

/// The start of the random name of a temporary file. A crash can leave such a file behind.
pub const TEMPORARY_PREFIX: &str = ".unfinished-";

/// What a crash of the host can do to a finished write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// Nothing is synced, so the file may be lost or empty. For caches, and for data that is useless
    /// after a reboot.
    Unsynced,
    /// The content is synced, so the file is complete, but may be the previous version.
    Content,
    /// The content and the directory are synced, so the new version survives.
    Full,
}

/// Replaces `path` with a file that only its owner can read.
pub fn write(path: &Path, bytes: &[u8], durability: Durability) -> io::Result<()> {
    Options::new(durability).write(path, bytes)
}

/// Settings for writing a file.
#[derive(Clone, Debug)]
pub struct Options {
    durability: Durability,
    mode: u32,
    temporary: Option<PathBuf>,
}

impl Options {
    /// Returns the settings for a file that only its owner can read.
    pub fn new(durability: Durability) -> Self {
        Self {
            durability,
            mode: 0o600,
            temporary: None,
        }
    }

    /// Sets the mode that the file is created with. The umask applies.
    #[must_use]
    pub fn mode(self, mode: u32) -> Self {
        Self { mode, ..self }
    }

    /// Uses a fixed temporary path, so that the next write removes what a crash left behind. The
    /// file must not have concurrent writers.
    #[must_use]
    pub fn temporary(mut self, path: PathBuf) -> Self {
        self.temporary = Some(path);
        self
    }

    /// Replaces `path` with a file that contains `bytes`.
    pub fn write(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.stage(path, bytes)?.commit()
    }

    /// Writes `bytes` to the temporary file for `path`.
    pub fn stage(&self, path: &Path, bytes: &[u8]) -> io::Result<AtomicFile> {
        let mut file = self.open(path)?;
        file.write_all(bytes)?;
        Ok(file)
    }

    /// Creates an empty temporary file for `path`.
    pub fn open(&self, path: &Path) -> io::Result<AtomicFile> {
        let (mut builder, mut directory) = (tempfile::Builder::new(), directory_of(path));
        builder.prefix(TEMPORARY_PREFIX);
        if let Some(temporary) = &self.temporary {
            // A leftover is never reused, because it may be a symbolic link or readable by others.
            // If the removal fails, creating the file reports the error.
            let _ = fs::remove_file(temporary);
            builder.prefix(temporary.file_name().unwrap_or_default());
            builder.rand_bytes(0);
            directory = directory_of(temporary);
        }
        let mut options = OpenOptions::new();
        options.write(true).create_new(true).mode(self.mode);
        Ok(AtomicFile {
            file: builder.make_in(directory, |path| options.open(path))?,
            path: path.to_owned(),
            durability: self.durability,
        })
    }
}

/// A file that is not yet in place. Dropping the value removes the temporary file.
#[derive(Debug)]
#[must_use = "the file is discarded unless it is committed"]
pub struct AtomicFile {
    file: NamedTempFile,
    path: PathBuf,
    durability: Durability,
}

impl AtomicFile {
    /// Returns the open temporary file.
    pub fn as_file(&self) -> &File {
        self.file.as_file()
    }

    /// Returns the path of the temporary file.
    pub fn temporary_path(&self) -> &Path {
        self.file.path()
    }

    /// Moves the file into place. Replaces an existing file, or a symbolic link itself.
    pub fn commit(self) -> io::Result<()> {
        self.finish(|file, path| file.persist(path))
    }

    /// Like [`Self::commit`], but fails with `AlreadyExists` if the path exists.
    pub fn commit_new(self) -> io::Result<()> {
        self.finish(|file, path| file.persist_noclobber(path))
    }

    fn finish(
        self,
        rename: impl FnOnce(NamedTempFile, &Path) -> Result<File, tempfile::PersistError>,
    ) -> io::Result<()> {
        if self.durability != Durability::Unsynced {
            self.as_file().sync_all()?;
        }
        rename(self.file, &self.path)?;
        if self.durability == Durability::Full {
            File::open(directory_of(&self.path))?.sync_all()?;
        }
        Ok(())
    }
}

impl Write for AtomicFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.as_file().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn directory_of(path: &Path) -> &Path {
    let parent = path.parent().filter(|parent| *parent != Path::new(""));
    parent.unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt, symlink};

    use super::*;

    #[test]
    fn only_a_commit_changes_the_directory() {
        let directory = tempfile::tempdir().unwrap();
        let (path, options) = (directory.path().join("a"), Options::new(Durability::Full));
        options.stage(&path, b"old").unwrap().commit_new().unwrap();

        drop(options.stage(&path, b"dropped").unwrap());
        let refused = options.stage(&path, b"second").unwrap().commit_new();
        assert_eq!(refused.unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        let staged = options.stage(&path, b"new").unwrap();
        assert_eq!(staged.as_file().metadata().unwrap().mode() & 0o777, 0o600);
        assert_eq!(fs::read(&path).unwrap(), b"old");

        staged.commit().unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);
    }

    #[test]
    fn a_leftover_link_is_removed_and_not_followed() {
        let directory = tempfile::tempdir().unwrap();
        let [path, temporary, other] = ["a", "a.new", "b"].map(|name| directory.path().join(name));
        fs::write(&other, "unrelated").unwrap();
        symlink(&other, &temporary).unwrap();

        let options = Options::new(Durability::Content).mode(0o400);
        let staged = options.temporary(temporary.clone()).stage(&path, b"new");
        assert_eq!(fs::read(&temporary).unwrap(), b"new");
        staged.unwrap().commit().unwrap();
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o400);
        assert_eq!(fs::read(&other).unwrap(), b"unrelated");
    }
}
