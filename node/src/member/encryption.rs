//! Loads and reloads the keys for encryption at rest.
//!
//! The data keys of the data directory are stored in its `KEYS` file. Records shared with other
//! engines on the host use separate data keys, stored in a per-member file in the host directory.
//! This module knows nothing about the data that the keys protect.

pub(super) mod key;
mod key_command;

use std::{
    fs::{DirBuilder, Metadata},
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use anneal_provider::default_host_dir;
use anneal_seal::{KeyError as SealError, Master, Seals};
use tokio::{fs::File, io::AsyncReadExt, sync::Mutex};

use super::Config;
use super::config::KeySource;

/// Maximum number of bytes read from a key file or key command, far more than any key list needs.
pub(super) const MAX_KEY_BYTES: u64 = 64 << 10;
/// The options that supply a key, for use in error messages.
const KEY_OPTIONS: &str =
    "--encryption-key-file, --encryption-key-command or the variable ANNEAL_ENCRYPTION_KEY";

/// An error from loading or using an encryption key.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The key is missing, malformed, or does not match the stored data.
    #[error("{0} ({flags})", flags = KEY_OPTIONS)]
    Unfit(SealError),
    /// The backup was encrypted with a key that was not supplied.
    #[error(transparent)]
    Backup(key::MissingKey),
    /// The data key file cannot be read or written.
    #[error(transparent)]
    Keys(SealError),
    /// The key file cannot be read.
    #[error("--encryption-key-file {path}: {why}")]
    File {
        /// Path of the key file.
        path: String,
        /// Description of the failure.
        why: String,
    },
    /// The command given by `--encryption-key-command` failed.
    #[error("--encryption-key-command failed: {0}")]
    Command(String),
}

impl From<SealError> for KeyError {
    fn from(error: SealError) -> Self {
        match error {
            SealError::TooShort(_)
            | SealError::Empty
            | SealError::NoKey(_)
            | SealError::WrongKey(_) => Self::Unfit(error),
            _ => Self::Keys(error),
        }
    }
}

/// A member's encryption keys. Clones share the same keys.
#[derive(Clone, Default)]
pub struct Encryption {
    data: Seals,
    host: Seals,
    source: Option<Arc<ReloadableKey>>,
}

struct ReloadableKey {
    from: KeySource,
    /// The version of the key file at the last read. The lock is held for the duration of a reload.
    last_version: Mutex<Option<FileVersion>>,
    /// Whether the last attempt to load the keys failed.
    has_failed: AtomicBool,
}

/// File metadata that changes whenever the file is written or replaced.
#[derive(Clone, Copy, PartialEq, Eq)]
struct FileVersion {
    file: (u64, u64),
    bytes: u64,
    changed: (i64, i64),
}

impl FileVersion {
    fn of(file: &Metadata) -> Self {
        Self {
            file: (file.dev(), file.ino()),
            bytes: file.len(),
            changed: (file.ctime(), file.ctime_nsec()),
        }
    }
}

impl Encryption {
    /// Loads the master keys and uses them to decrypt the data keys. The caller must already have
    /// locked the data directory.
    pub(super) async fn open(config: &Config) -> Result<Self, KeyError> {
        let (masters, last_version) = match &config.encryption {
            None => (Vec::new(), None),
            Some(from) => {
                let last_version = key_file_version(from).await?;
                (read_keys(from).await?, last_version)
            }
        };
        let data_dir = config.data_dir.clone();
        let has_engine = config.capacity > 0;
        let (data, host) = run_blocking(move || {
            let data = Seals::open(&data_dir.join("KEYS"), &masters)?;
            let host = if data.is_on() && has_engine {
                host_seals(&default_host_dir(), &data, &masters)?
            } else {
                Seals::default()
            };
            Ok((data, host))
        })
        .await?;
        let source = config.encryption.clone().map(|from| {
            let last_version = Mutex::new(last_version);
            Arc::new(ReloadableKey {
                from,
                last_version,
                has_failed: AtomicBool::new(false),
            })
        });
        Ok(Self { data, host, source })
    }

    /// Returns the keys for the data directory.
    pub fn data(&self) -> &Seals {
        &self.data
    }

    /// Returns the keys for the directory shared by the host's engines. A member without an engine
    /// does not load these keys, and gets a `Seals` with encryption disabled.
    pub fn host(&self) -> &Seals {
        &self.host
    }

    /// Reloads the master key and returns whether it changed.
    ///
    /// New data is encrypted with the new key immediately. Existing data is re-encrypted when the
    /// member next starts. Unless `force` is set, an unchanged file is not read and a key command
    /// is not run.
    ///
    /// # Errors
    ///
    /// Returns an error if the keys are unreadable or malformed, or do not include the key in use.
    /// That key then stays in use. A file with wrong content is reported once per modification.
    pub async fn reload(&self, force: bool) -> Result<bool, KeyError> {
        let Some(source) = &self.source else {
            return Ok(false);
        };
        let Some(result) = self.reload_from(source, force).await.transpose() else {
            return Ok(false);
        };
        source.has_failed.store(result.is_err(), Ordering::Relaxed);
        result
    }

    /// Returns whether the last reload that read the keys has failed.
    pub(super) fn has_reload_failed(&self) -> bool {
        let source = self.source.as_ref();
        source.is_some_and(|source| source.has_failed.load(Ordering::Relaxed))
    }

    /// Returns whether the master key changed, or `None` if there was nothing new to load.
    async fn reload_from(
        &self,
        source: &ReloadableKey,
        force: bool,
    ) -> Result<Option<bool>, KeyError> {
        let mut last_version = source.last_version.lock().await;
        let previous = last_version.take();
        let current = key_file_version(&source.from).await?;
        let is_fixed = matches!(source.from, KeySource::Text(_));
        if is_fixed || (current == previous && !force) {
            *last_version = previous;
            return Ok(None);
        }
        let masters = match read_keys(&source.from).await {
            Err(KeyError::Unfit(reason)) => {
                *last_version = current;
                return Err(KeyError::Unfit(reason));
            }
            read => read?,
        };
        if current.is_some() && key_file_version(&source.from).await? != current {
            // The file changed during the read. The next reload retries.
            return Ok(None);
        }
        // Any text of sufficient length parses as a key, even a vault's error page. Only the key in
        // use shows that the list is the operator's.
        let in_use = self.data.master_id().unwrap_or_default();
        if !masters.iter().any(|master| master.id() == in_use) {
            *last_version = current;
            return Err(missing_key_error(&source.from, &in_use));
        }
        let (host, data) = (self.host.clone(), self.data.clone());
        let renewed = run_blocking(move || {
            let Some(first) = masters.first() else {
                return Ok(false);
            };
            let host = host.renew(first)?;
            Ok(data.renew(first)? || host)
        })
        .await?;
        *last_version = current;
        Ok(Some(renewed))
    }
}

/// Opens this member's data keys in the host directory.
///
/// Members on the same host may have different master keys, so each needs its own file. The file
/// name includes the id of the data directory's first data key.
fn host_seals(host_dir: &Path, data: &Seals, masters: &[Master]) -> Result<Seals, SealError> {
    let created = DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(host_dir);
    created.map_err(|source| SealError::Io {
        path: host_dir.display().to_string(),
        source,
    })?;
    let file = format!("KEYS-{:08x}", data.first());
    Seals::open(&host_dir.join(file), masters)
}

/// Returns the current version of the key file, or `None` if the key does not come from a file.
async fn key_file_version(from: &KeySource) -> Result<Option<FileVersion>, KeyError> {
    let KeySource::File(path) = from else {
        return Ok(None);
    };
    let found = tokio::fs::metadata(path).await;
    let found = found.map_err(|error| key_file_error(path, error))?;
    Ok(Some(FileVersion::of(&found)))
}

pub(crate) async fn read_keys(from: &KeySource) -> Result<Vec<Master>, KeyError> {
    let text = match from {
        KeySource::Text(text) => text.clone(),
        KeySource::Command(command) => {
            key_command::run(command).await.map_err(KeyError::Command)?
        }
        KeySource::File(path) => {
            let mut text = String::new();
            let file = File::open(path).await;
            let file = file.map_err(|error| key_file_error(path, error))?;
            let read = file.take(MAX_KEY_BYTES).read_to_string(&mut text).await;
            read.map_err(|error| key_file_error(path, error))?;
            text
        }
    };
    Ok(Master::parse_list(&text)?)
}

fn missing_key_error(from: &KeySource, key_id: &str) -> KeyError {
    let reason = format!(
        "the key in use (id {key_id}) is missing; to rotate the key, list the new key on the first \
         line and the key in use below it"
    );
    match from {
        KeySource::File(path) => key_file_error(path, reason),
        KeySource::Command(_) | KeySource::Text(_) => KeyError::Command(reason),
    }
}

fn key_file_error(path: &Path, reason: impl ToString) -> KeyError {
    KeyError::File {
        path: path.display().to_string(),
        why: reason.to_string(),
    }
}

/// Runs key file I/O on a blocking thread. The files are small, but writes are flushed to disk.
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, SealError> + Send + 'static,
) -> Result<T, KeyError> {
    let done = tokio::task::spawn_blocking(work).await;
    let done = done.unwrap_or_else(|panic| {
        Err(SealError::Io {
            path: "KEYS".into(),
            source: std::io::Error::other(panic),
        })
    });
    Ok(done?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn key_command_reruns_only_on_forced_reload() {
        let directory = tempfile::tempdir().unwrap();
        let runs = directory.path().join("runs");
        let command = format!(
            "echo >> {0}; seq $(wc -l < {0}) -1 1 | sed 's/$/{1}/'",
            runs.display(),
            "k".repeat(32)
        );
        let mut config = Config::new(directory.path());
        config.capacity = 0;
        config.encryption = Some(KeySource::Command(command));
        let encryption = Encryption::open(&config).await.unwrap();
        let before = encryption.data().current();
        assert!(!encryption.reload(false).await.unwrap());
        assert_eq!(encryption.data().current(), before);
        assert!(encryption.reload(true).await.unwrap());
        assert_ne!(encryption.data().current(), before);
    }

    #[tokio::test]
    async fn reload_refuses_keys_without_the_key_in_use() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("key");
        let key = "k".repeat(32);
        let command = KeySource::Command(format!("cat {}", file.display()));
        for source in [KeySource::File(file.clone()), command] {
            std::fs::write(&file, &key).unwrap();
            let mut config = Config::new(directory.path());
            config.capacity = 0;
            config.encryption = Some(source);
            let encryption = Encryption::open(&config).await.unwrap();

            std::fs::write(&file, "<html>503 Service Temporarily Unavailable</html>").unwrap();
            let error = encryption.reload(true).await.unwrap_err().to_string();
            assert!(error.contains("the key in use"), "{error}");
            assert!(!encryption.reload(false).await.unwrap());
            assert!(encryption.has_reload_failed());

            std::fs::write(&file, &key).unwrap();
            Encryption::open(&config).await.unwrap();
            assert!(!encryption.reload(true).await.unwrap());
            assert!(!encryption.has_reload_failed());
        }
    }

    #[test]
    fn debug_output_omits_the_key() {
        let mut config = Config::new("unused");
        config.encryption = Some(KeySource::Text("secret".into()));
        assert!(!format!("{config:?}").contains("secret"));
    }
}
