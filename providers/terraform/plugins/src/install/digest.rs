//! Caches the SHA-256 digests of provider executables, which are large and slow to hash.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use anneal_atomic_file::Durability;
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

use super::error::Error;

/// Name of the cache file in the host directory.
const CACHE_FILE: &str = "provider-digests.json";
const BLOCK_BYTES: usize = 1024 * 1024;
/// Minimum age of a file before its digest is cached. Timestamps can be as coarse as seconds, so a
/// newer file could change again and keep the same timestamp.
const CACHE_MIN_AGE: Duration = Duration::from_secs(2);

/// Allows only one executable to be hashed at a time. A concurrent request for the same file waits,
/// and then finds the digest in the cache.
static HASH_LOCK: Mutex<()> = Mutex::new(());

/// The on-disk digest cache of a host.
#[derive(Clone, Debug)]
pub(super) struct DigestCache {
    file: PathBuf,
}

/// A cached digest, with the file metadata used to detect changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct CachedDigest {
    size_bytes: u64,
    inode: u64,
    modified_ns: i128,
    /// The inode change time (`ctime`). Unlike the modification time, it cannot be backdated.
    changed_ns: i128,
    sha256: String,
}

impl CachedDigest {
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

impl DigestCache {
    /// Returns the cache stored in `host_dir`.
    pub(super) fn in_host_dir(host_dir: &Path) -> Self {
        Self {
            file: host_dir.join(CACHE_FILE),
        }
    }

    /// Returns the hex SHA-256 digest of `program`. Reads the whole file on a cache miss.
    pub(super) fn sha256_of(&self, program: &Path) -> Result<String, Error> {
        self.find(program)
            .map_err(|error| Error::from_io("read", program, &error))
    }

    fn find(&self, program: &Path) -> io::Result<String> {
        let _reading = HASH_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
        let mut file = File::open(program)?;
        let before = file.metadata()?;
        let cached = program.to_str().and_then(|path| self.read().remove(path));
        let same =
            |cached: &CachedDigest| *cached == CachedDigest::new(&before, cached.sha256.clone());
        if let Some(cached) = cached.filter(same) {
            return Ok(cached.sha256);
        }
        let sha256 = digest(&mut file)?;
        let after = CachedDigest::new(&file.metadata()?, sha256.clone());
        let changed = before.modified()?.max(changed(&before));
        let is_settled = SystemTime::now()
            .duration_since(changed)
            .is_ok_and(|since| since > CACHE_MIN_AGE);
        if is_settled && after == CachedDigest::new(&before, sha256.clone()) {
            self.put(program, after);
        }
        Ok(sha256)
    }

    /// Caches the digest of a freshly installed executable, which no other process can have
    /// modified yet.
    pub(super) fn remember(&self, program: &Path, sha256: &str) {
        let _reading = HASH_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
        if let Ok(file) = fs::metadata(program) {
            self.put(program, CachedDigest::new(&file, sha256.to_owned()));
        }
    }

    fn read(&self) -> BTreeMap<String, CachedDigest> {
        let text = fs::read(&self.file).unwrap_or_default();
        serde_json::from_slice(&text).unwrap_or_default()
    }

    /// Adds a cache entry. A failed write is only logged, and an entry from a concurrent process
    /// may be overwritten. In both cases the file is simply hashed again later.
    fn put(&self, program: &Path, entry: CachedDigest) {
        let Some(path) = program.to_str() else {
            return;
        };
        let mut all = self.read();
        all.retain(|path, _| Path::new(path).exists());
        all.insert(path.to_owned(), entry);
        if let Err(error) = self.write(&all) {
            let file = self.file.display();
            tracing::debug!("cannot write the provider digest cache {file}: {error}");
        }
    }

    fn write(&self, all: &BTreeMap<String, CachedDigest>) -> io::Result<()> {
        let dir = self.file.parent().unwrap_or(Path::new("."));
        fs::create_dir_all(dir)?;
        anneal_atomic_file::write(&self.file, &serde_json::to_vec(all)?, Durability::Unsynced)
    }
}

fn changed(file: &Metadata) -> SystemTime {
    let seconds = Duration::from_secs(file.ctime().unsigned_abs());
    SystemTime::UNIX_EPOCH + seconds
}

/// Reads `from` to the end and returns the hex SHA-256 digest.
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

/// Encodes `bytes` as lowercase hex.
pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Backdates the file's modification time by an hour.
    fn backdate(path: &Path) {
        let long_ago = SystemTime::now() - Duration::from_secs(3600);
        let file = File::options().write(true).open(path).unwrap();
        file.set_modified(long_ago).unwrap();
    }

    #[test]
    fn digest_changes_with_file_contents() {
        let dir = tempfile::tempdir().unwrap();
        let digests = DigestCache::in_host_dir(dir.path());
        let program = dir.path().join("program");
        fs::write(&program, "one").unwrap();
        backdate(&program);
        let one = digests.sha256_of(&program).unwrap();
        assert_eq!(
            one,
            "7692c3ad3540bb803c020b3aee66cd8887123234ea0c6e7143c0add73ff431ed"
        );
        fs::write(&program, "two").unwrap();
        backdate(&program);
        assert_ne!(digests.sha256_of(&program).unwrap(), one);
    }

    #[test]
    fn cached_digest_is_used_until_file_changes() {
        let dir = tempfile::tempdir().unwrap();
        let digests = DigestCache::in_host_dir(&dir.path().join("host"));
        let program = dir.path().join("program");
        fs::write(&program, "one").unwrap();
        digests.remember(&program, "known");
        assert_eq!(digests.sha256_of(&program).unwrap(), "known");
        fs::write(&program, "longer").unwrap();
        assert_ne!(digests.sha256_of(&program).unwrap(), "known");
    }

    #[test]
    fn corrupt_cache_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let digests = DigestCache::in_host_dir(dir.path());
        fs::write(&digests.file, "{").unwrap();
        let program = dir.path().join("program");
        fs::write(&program, "").unwrap();
        assert!(digests.sha256_of(&program).unwrap().starts_with("e3b0c442"));
    }
}
