//! Digests with which a client and a member compare their variables and files. Both sides must
//! compute the same digest, so every release keeps these rules.

use std::ffi::OsStr;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use crate::file_access::FileAccess;

/// Maximum number of a directory's entries that a digest covers, at all depths.
const MAX_ENTRIES: usize = 4096;
/// Maximum number of bytes that one digest reads. Of further files, only the names and sizes count.
const MAX_BYTES: u64 = 64 << 20;

/// Returns the digest of an environment variable.
pub fn variable_digest(name: &str, value: &OsStr) -> [u8; 32] {
    let variable = [name.as_bytes(), b"=", value.as_encoded_bytes()].concat();
    blake3::derive_key("anneal caller variable 1", &variable)
}

/// Returns the digest of the regular file at `path`, or of the regular files below `path`.
///
/// # Errors
///
/// Fails if `path` is neither a readable file nor a readable directory.
pub fn path_digest(files: &FileAccess, path: &Path) -> io::Result<[u8; 32]> {
    let mut digest = PathDigest {
        files,
        hasher: blake3::Hasher::new_derive_key("anneal caller path 1"),
        entries_left: MAX_ENTRIES,
        bytes_left: MAX_BYTES,
    };
    if files.metadata(path)?.is_dir() {
        digest.add_directory(path)?;
    } else {
        digest.add_file(path)?;
    }
    Ok(digest.hasher.finalize().into())
}

struct PathDigest<'a> {
    files: &'a FileAccess,
    hasher: blake3::Hasher,
    entries_left: usize,
    bytes_left: u64,
}

impl PathDigest<'_> {
    fn add_directory(&mut self, top: &Path) -> io::Result<()> {
        let mut directories = vec![PathBuf::new()];
        while let Some(directory) = directories.pop() {
            let mut entries = match self.files.list(&top.join(&directory)) {
                Err(error) if directory.as_os_str().is_empty() => return Err(error),
                listed => listed.unwrap_or_default(),
            };
            entries.sort_by(|a, b| a.0.cmp(&b.0));
            entries.truncate(self.entries_left);
            self.entries_left -= entries.len();
            for (name, file_type) in entries {
                let name = directory.join(name);
                if file_type.is_dir() {
                    directories.push(name);
                } else if self.add_file(&top.join(&name)).is_ok() {
                    self.hasher.update(name.as_os_str().as_encoded_bytes());
                    self.hasher.update(b"\0");
                }
            }
        }
        Ok(())
    }

    fn add_file(&mut self, path: &Path) -> io::Result<()> {
        let metadata = self.files.metadata(path)?;
        // Opening a pipe would block.
        if !metadata.is_file() {
            return Err(io::Error::other("not a regular file"));
        }
        let file = self.files.open(path)?;
        let length = metadata.len().min(self.bytes_left);
        self.bytes_left -= length;
        self.hasher.update(&metadata.len().to_le_bytes());
        self.hasher.update_reader(file.take(length))?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn digest_follows_the_names_and_contents_below_a_directory() {
        let digest = |name: &str, content: &str| {
            let top = tempfile::tempdir().unwrap();
            fs::create_dir(top.path().join("keys")).unwrap();
            fs::write(top.path().join(name), content).unwrap();
            std::os::unix::fs::symlink(top.path(), top.path().join("cycle")).unwrap();
            path_digest(&FileAccess::default(), top.path()).unwrap()
        };
        assert_eq!(digest("keys/a", "one"), digest("keys/a", "one"));
        assert_ne!(digest("keys/a", "one"), digest("keys/a", "two"));
        assert_ne!(digest("keys/a", "one"), digest("keys/b", "one"));
        assert!(path_digest(&FileAccess::default(), Path::new("/dev/zero")).is_err());
    }
}
