//! The SHA-256 of programs. They are large, so each is read once and remembered until it changes.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;

use super::error::Error;

/// Where they are remembered, below the host directory.
const FILE: &str = "provider-digests.json";
/// So much is read at a time.
const BLOCK_BYTES: usize = 1024 * 1024;
/// A file that changed less than this ago may change again without a later time: file systems count in ticks, the coarsest
/// of them in seconds.
const SETTLED_AFTER: Duration = Duration::from_secs(2);

/// One program is read at a time: whoever else wants the same one then finds it remembered.
static READING: Mutex<()> = Mutex::new(());

/// What is remembered of the programs of a host.
#[derive(Clone, Debug)]
pub(super) struct Digests {
    file: PathBuf,
}

/// What tells one state of a file from another, and the digest of that state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Remembered {
    size_bytes: u64,
    inode: u64,
    modified_ns: i128,
    /// Nobody can set this one back.
    changed_ns: i128,
    sha256: String,
}

impl Remembered {
    fn new(file: &Metadata, sha256: String) -> Self {
        let in_ns = |seconds: i64, ns: i64| i128::from(seconds) * 1_000_000_000 + i128::from(ns);
        Self {
            size_bytes: file.len(),
            inode: file.ino(),
            modified_ns: in_ns(file.mtime(), file.mtime_nsec()),
            changed_ns: in_ns(file.ctime(), file.ctime_nsec()),
            sha256,
        }
    }
}

impl Digests {
    /// Those of the host with this directory.
    pub(super) fn of_host(host_dir: &Path) -> Self {
        Self {
            file: host_dir.join(FILE),
        }
    }

    /// The SHA-256 of a program, in hexadecimal digits. Takes as long as reading it does, if it is not remembered.
    pub(super) fn of(&self, program: &Path) -> Result<String, Error> {
        self.find(program)
            .map_err(|error| Error::of_path("read", program, &error))
    }

    fn find(&self, program: &Path) -> io::Result<String> {
        let _reading = READING.lock().unwrap_or_else(PoisonError::into_inner);
        let mut file = File::open(program)?;
        let before = file.metadata()?;
        let known = program.to_str().and_then(|path| self.read().remove(path));
        let same = |known: &Remembered| *known == Remembered::new(&before, known.sha256.clone());
        if let Some(known) = known.filter(same) {
            return Ok(known.sha256);
        }
        let sha256 = digest(&mut file)?;
        let after = Remembered::new(&file.metadata()?, sha256.clone());
        let changed = before.modified()?.max(changed(&before));
        let is_settled = SystemTime::now()
            .duration_since(changed)
            .is_ok_and(|since| since > SETTLED_AFTER);
        if is_settled && after == Remembered::new(&before, sha256.clone()) {
            self.put(program, after);
        }
        Ok(sha256)
    }

    /// Remembers the digest of a program that nobody else can have changed since it was written.
    pub(super) fn remember(&self, program: &Path, sha256: &str) {
        let _reading = READING.lock().unwrap_or_else(PoisonError::into_inner);
        if let Ok(file) = fs::metadata(program) {
            self.put(program, Remembered::new(&file, sha256.to_owned()));
        }
    }

    fn read(&self) -> BTreeMap<String, Remembered> {
        let text = fs::read(&self.file).unwrap_or_default();
        serde_json::from_slice(&text).unwrap_or_default()
    }

    /// What cannot be written is read again next time, so it is no failure. Another process may write at the same time: what
    /// it knew more is then read again as well.
    fn put(&self, program: &Path, remembered: Remembered) {
        let Some(path) = program.to_str() else {
            return;
        };
        let mut all = self.read();
        all.retain(|path, _| Path::new(path).exists());
        all.insert(path.to_owned(), remembered);
        if let Err(error) = self.write(&all) {
            let file = self.file.display();
            tracing::debug!("digests of providers are not remembered in {file}: {error}");
        }
    }

    fn write(&self, all: &BTreeMap<String, Remembered>) -> io::Result<()> {
        let dir = self.file.parent().unwrap_or(Path::new("."));
        fs::create_dir_all(dir)?;
        let mut file = NamedTempFile::new_in(dir)?;
        file.write_all(&serde_json::to_vec(all)?)?;
        file.persist(&self.file)?;
        Ok(())
    }
}

fn changed(file: &Metadata) -> SystemTime {
    let seconds = Duration::from_secs(file.ctime().unsigned_abs());
    SystemTime::UNIX_EPOCH + seconds
}

/// The SHA-256 of all that can be read, in hexadecimal digits.
fn digest(from: &mut impl Read) -> io::Result<String> {
    let mut context = Context::new(&SHA256);
    let mut block = vec![0; BLOCK_BYTES];
    loop {
        match from.read(&mut block)? {
            0 => return Ok(hex(context.finish().as_ref())),
            read => context.update(&block[..read]),
        }
    }
}

/// Bytes as hexadecimal digits.
pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sets the time of its last change back, as if it had been there for long.
    fn age(path: &Path) {
        let long_ago = SystemTime::now() - Duration::from_secs(3600);
        let file = File::options().write(true).open(path).unwrap();
        file.set_modified(long_ago).unwrap();
    }

    #[test]
    fn a_changed_program_has_another_digest() {
        let dir = tempfile::tempdir().unwrap();
        let digests = Digests::of_host(dir.path());
        let program = dir.path().join("program");
        fs::write(&program, "one").unwrap();
        age(&program);
        let one = digests.of(&program).unwrap();
        assert_eq!(
            one,
            "7692c3ad3540bb803c020b3aee66cd8887123234ea0c6e7143c0add73ff431ed"
        );
        fs::write(&program, "two").unwrap();
        age(&program);
        assert_ne!(digests.of(&program).unwrap(), one);
    }

    #[test]
    fn what_is_remembered_is_not_read_again() {
        let dir = tempfile::tempdir().unwrap();
        let digests = Digests::of_host(&dir.path().join("host"));
        let program = dir.path().join("program");
        fs::write(&program, "one").unwrap();
        digests.remember(&program, "known");
        assert_eq!(digests.of(&program).unwrap(), "known");
        fs::write(&program, "longer").unwrap();
        assert_ne!(digests.of(&program).unwrap(), "known");
    }

    #[test]
    fn memories_that_make_no_sense_are_none() {
        let dir = tempfile::tempdir().unwrap();
        let digests = Digests::of_host(dir.path());
        fs::write(&digests.file, "{").unwrap();
        let program = dir.path().join("program");
        fs::write(&program, "").unwrap();
        assert!(digests.of(&program).unwrap().starts_with("e3b0c442"));
    }
}
