//! With what a member encrypts: where its key comes from, and when it is another one.
//!
//! The data keys of its own directory are in the file KEYS there. Those of what it leaves for other engines on the same host
//! are in a file of its own in the directory that they share. Knows nothing of what is encrypted.

use std::{
    fmt,
    fs::{DirBuilder, Metadata},
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::{Path, PathBuf},
    sync::Arc,
};

use anneal_provider::default_host_dir;
use anneal_seal::{KeyError as SealError, Master, Seals};
use tokio::{fs::File, io::AsyncReadExt, sync::Mutex};

use super::{Config, key_command};

/// Bytes of a file or an output that keys are read from: more than any list of them has.
pub(super) const MOST_BYTES: u64 = 64 << 10;
/// The flags that name a key, for whoever has to give one.
const FLAGS: &str =
    "--encryption-key-file, --encryption-key-command or the variable ANNEAL_ENCRYPTION_KEY";

/// Where a key comes from: one a line, of which the first encrypts, and all of them open.
#[derive(Clone)]
pub enum KeySource {
    /// From a file, which is read again when it changes.
    File(PathBuf),
    /// It is what this shell command prints.
    Command(String),
    /// This is it.
    Text(String),
}

impl fmt::Debug for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => f.debug_tuple("File").field(path).finish(),
            Self::Command(command) => f.debug_tuple("Command").field(command).finish(),
            Self::Text(_) => f.write_str("Text(…)"),
        }
    }
}

/// Why there is no key, or why it is of no use.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// It is no key, or not the one for what is there.
    #[error("{0} ({flags})", flags = FLAGS)]
    Unfit(SealError),
    /// A backup was encrypted with a key that was not given.
    #[error(transparent)]
    Backup(super::key::MissingKey),
    /// The data keys beside the data can't be read or written.
    #[error(transparent)]
    Keys(SealError),
    /// Its file can't be read.
    #[error("--encryption-key-file {path}: {why}")]
    File {
        /// The file.
        path: String,
        /// What is wrong.
        why: String,
    },
    /// The command that gives it has failed.
    #[error("--encryption-key-command has failed: {0}")]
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

/// What a member encrypts with; clones share it.
#[derive(Clone, Default)]
pub struct Encryption {
    data: Seals,
    host: Seals,
    source: Option<Arc<Source>>,
}

struct Source {
    from: KeySource,
    /// The file as it was when it was read last. Held while the key is read.
    seen: Mutex<Option<Stamp>>,
}

/// Changes when a file is written or replaced.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Stamp {
    file: (u64, u64),
    bytes: u64,
    changed: (i64, i64),
}

impl Stamp {
    fn of(file: &Metadata) -> Self {
        Self {
            file: (file.dev(), file.ino()),
            bytes: file.len(),
            changed: (file.ctime(), file.ctime_nsec()),
        }
    }
}

impl Encryption {
    /// Of a member that has its data directory.
    pub(super) async fn open(config: &Config) -> Result<Self, KeyError> {
        let (masters, seen) = match &config.encryption {
            None => (Vec::new(), None),
            Some(from) => {
                let seen = stamp(from).await?;
                (read_keys(from).await?, seen)
            }
        };
        let data_dir = config.data_dir.clone();
        let has_engine = config.capacity > 0;
        let (data, host) = off_the_runtime(move || {
            let data = Seals::open(&data_dir.join("KEYS"), &masters)?;
            let host = match data.is_on() && has_engine {
                true => host_seals(&default_host_dir(), &data, &masters)?,
                false => Seals::default(),
            };
            Ok((data, host))
        })
        .await?;
        let source = config.encryption.clone().map(|from| {
            let seen = Mutex::new(seen);
            Arc::new(Source { from, seen })
        });
        Ok(Self { data, host, source })
    }

    /// For what is in the data directory.
    pub fn data(&self) -> &Seals {
        &self.data
    }

    /// For what is in the directory that all engines of a host share. Off where no engine runs.
    pub fn host(&self) -> &Seals {
        &self.host
    }

    /// Takes another key if there is one: what is written from now on is encrypted with it, and the rest when the member starts
    /// the next time. Whether there was one. A file that has not changed is not read, and a command is run only if this is
    /// forced.
    ///
    /// # Errors
    /// If the key can't be read or is none; the present one stays. Of a file this is said once, until it changes again.
    pub async fn reload(&self, force: bool) -> Result<bool, KeyError> {
        let Some(source) = &self.source else {
            return Ok(false);
        };
        let mut seen = source.seen.lock().await;
        let now = match &source.from {
            KeySource::Text(_) => return Ok(false),
            KeySource::Command(_) if !force => return Ok(false),
            KeySource::Command(_) => None,
            KeySource::File(_) => match stamp(&source.from).await? {
                now if now == *seen && !force => return Ok(false),
                now => now,
            },
        };
        let masters = match read_keys(&source.from).await {
            Err(KeyError::Unfit(why)) => {
                *seen = now;
                return Err(KeyError::Unfit(why));
            }
            read => read?,
        };
        if now.is_some() && stamp(&source.from).await? != now {
            // Somebody is writing it. It is looked at again.
            return Ok(false);
        }
        let (host, data) = (self.host.clone(), self.data.clone());
        let renewed = off_the_runtime(move || {
            let Some(first) = masters.first() else {
                return Ok(false);
            };
            let host = host.renew(first)?;
            Ok(data.renew(first)? || host)
        })
        .await?;
        *seen = now;
        Ok(renewed)
    }
}

/// The data keys of this member in the directory of the host. Its file is called after the first data key of the data directory:
/// members with other keys may share the host.
fn host_seals(host_dir: &Path, data: &Seals, masters: &[Master]) -> Result<Seals, SealError> {
    let made = DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(host_dir);
    made.map_err(|source| SealError::Io {
        path: host_dir.display().to_string(),
        source,
    })?;
    let file = format!("KEYS-{:08x}", data.first());
    Seals::open(&host_dir.join(file), masters)
}

/// What a file is like before it is read; `None`: there is no file.
async fn stamp(from: &KeySource) -> Result<Option<Stamp>, KeyError> {
    let KeySource::File(path) = from else {
        return Ok(None);
    };
    let found = tokio::fs::metadata(path).await;
    let found = found.map_err(|error| unreadable(path, error))?;
    Ok(Some(Stamp::of(&found)))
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
            let file = file.map_err(|error| unreadable(path, error))?;
            let read = file.take(MOST_BYTES).read_to_string(&mut text).await;
            read.map_err(|error| unreadable(path, error))?;
            text
        }
    };
    Ok(Master::list(&text)?)
}

fn unreadable(path: &Path, why: impl ToString) -> KeyError {
    KeyError::File {
        path: path.display().to_string(),
        why: why.to_string(),
    }
}

/// Files of keys are small, but flushed.
async fn off_the_runtime<T: Send + 'static>(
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
    async fn a_command_is_run_again_only_if_that_is_forced() {
        let directory = tempfile::tempdir().unwrap();
        let runs = directory.path().join("runs");
        let command = format!(
            "echo >> {0}; wc -l < {0} | sed 's/$/{1}/'",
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

    #[test]
    fn a_key_is_not_printed() {
        let mut config = Config::new("unused");
        config.encryption = Some(KeySource::Text("secret".into()));
        assert!(!format!("{config:?}").contains("secret"));
    }
}
