//! Passes the logs of this process's provider plugins to the clients that have set `TF_LOG`.
//!
//! A log may contain secrets, so it exists only in memory, and only while someone reads it. A plugin
//! that starts for a stack with a reader gets that reader's level, and registers a [`Source`]. Each
//! [`read`] then collects the new lines from the sources.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::Sandbox;

/// How long a reader counts after its last request.
const READER_LIFETIME: Duration = Duration::from_secs(15);
/// Maximum number of readers in a namespace. Each may have [`MAX_UNREAD_BYTES`] waiting.
const MAX_READERS: usize = 32;
/// Maximum size of the lines that wait in one place, in bytes. Later lines are dropped.
pub const MAX_UNREAD_BYTES: usize = 16 << 20;
/// The size after which a read leaves the rest to the next, in bytes.
const READ_BYTES: usize = 1 << 20;
/// Stands for dropped lines.
pub const GAP: &str = "[ERROR] log lines were dropped, because they were not read in time\n";

/// How much a plugin logs, from least to most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    Error,
    Warn,
    Info,
    Debug,
    Trace,
}

impl Level {
    pub fn parse(name: &str) -> Option<Self> {
        let mut all = [
            Self::Error,
            Self::Warn,
            Self::Info,
            Self::Debug,
            Self::Trace,
        ]
        .into_iter();
        all.find(|level| level.name().eq_ignore_ascii_case(name))
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warn => "warn",
            Self::Info => "info",
            Self::Debug => "debug",
            Self::Trace => "trace",
        }
    }
}

/// Returns the whole lines that a plugin has logged since the last call, or `None` once it has ended.
pub type Source = dyn Fn() -> Pin<Box<dyn Future<Output = Option<String>> + Send>> + Send + Sync;

/// The name of a provider, and lines that its plugin has logged.
pub type Lines = (String, String);

/// The log of a stack that has a reader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProviderLog {
    stack: (String, String),
    /// Changes whenever the stack has had no reader, and so has lost its sources.
    id: u64,
    pub level: Level,
}

#[derive(Clone)]
struct Plugin {
    name: String,
    sandbox: Sandbox,
    source: Arc<Source>,
}

struct Reader {
    level: Level,
    last_read: Instant,
    unread: VecDeque<Lines>,
    bytes: usize,
}

struct Stack {
    id: u64,
    readers: BTreeMap<String, Reader>,
    plugins: Vec<Plugin>,
}

/// Too many clients read the logs of a namespace.
#[derive(Debug, thiserror::Error)]
#[error("more than {MAX_READERS} commands read provider logs in this namespace; try again later")]
pub struct TooManyReaders;

type Stacks = BTreeMap<(String, String), Stack>;

/// Returns the stacks that have a reader.
fn stacks() -> MutexGuard<'static, Stacks> {
    static STACKS: Mutex<Stacks> = Mutex::new(BTreeMap::new());
    let mut stacks = STACKS.lock().unwrap_or_else(PoisonError::into_inner);
    stacks.retain(|_, stack| {
        (stack.readers).retain(|_, reader| reader.last_read.elapsed() < READER_LIFETIME);
        !stack.readers.is_empty()
    });
    stacks
}

impl ProviderLog {
    /// Returns the log of a stack, if someone reads it.
    pub fn of(namespace: &str, name: &str) -> Option<Self> {
        let stacks = stacks();
        let (key, stack) = stacks
            .iter()
            .find(|(key, _)| key.0 == namespace && key.1 == name)?;
        Some(Self {
            stack: key.clone(),
            id: stack.id,
            level: stack.readers.values().map(|reader| reader.level).max()?,
        })
    }

    /// Adds the lines of the provider `name`, in which the secrets of `sandbox` are masked.
    pub fn attach(&self, name: &str, sandbox: &Sandbox, source: Arc<Source>) {
        if let Some(stack) = stacks().get_mut(&self.stack) {
            let (name, sandbox) = (name.to_owned(), sandbox.clone());
            stack.plugins.push(Plugin {
                name,
                sandbox,
                source,
            });
        }
    }
}

/// Returns the new lines of the stack `name` for `reader`. Without a `level`, the reader stops.
///
/// # Errors
///
/// Fails if the reader is new, and the namespace has too many.
pub async fn read(
    (namespace, name): (&str, &str),
    reader: &str,
    level: Option<Level>,
) -> Result<Vec<Lines>, TooManyReaders> {
    let key = (namespace.to_owned(), name.to_owned());
    let Some(level) = level else {
        stacks()
            .get_mut(&key)
            .map(|stack| stack.readers.remove(reader));
        drop(stacks());
        return Ok(Vec::new());
    };
    for plugin in renew(&key, reader, level)? {
        let text = (plugin.source)()
            .await
            .map(|text| plugin.sandbox.mask(&text));
        let mut stacks = stacks();
        match (stacks.get_mut(&key), text) {
            (Some(stack), Some(text)) => {
                (stack.readers.values_mut()).for_each(|it| it.add(&plugin.name, &text))
            }
            (Some(stack), None) => {
                (stack.plugins).retain(|it| !Arc::ptr_eq(&it.source, &plugin.source))
            }
            (None, _) => {}
        }
    }
    let mut stacks = stacks();
    let reader = stacks
        .get_mut(&key)
        .and_then(|stack| stack.readers.get_mut(reader));
    Ok(reader.map(Reader::take).unwrap_or_default())
}

/// Adds or renews a reader, and returns the stack's plugins.
fn renew(
    key: &(String, String),
    reader: &str,
    level: Level,
) -> Result<Vec<Plugin>, TooManyReaders> {
    static NEXT_ID: AtomicU64 = AtomicU64::new(0);
    let mut stacks = stacks();
    let is_new = stacks
        .get(key)
        .is_none_or(|stack| !stack.readers.contains_key(reader));
    let neighbours = stacks.iter().filter(|(other, _)| other.0 == key.0);
    if is_new
        && neighbours
            .map(|(_, stack)| stack.readers.len())
            .sum::<usize>()
            >= MAX_READERS
    {
        return Err(TooManyReaders);
    }
    let stack = stacks.entry(key.clone()).or_insert_with(|| {
        tokio::spawn(expire(key.clone()));
        Stack {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            readers: BTreeMap::new(),
            plugins: Vec::new(),
        }
    });
    let reader = stack
        .readers
        .entry(reader.to_owned())
        .or_insert_with(|| Reader {
            level,
            last_read: Instant::now(),
            unread: VecDeque::new(),
            bytes: 0,
        });
    reader.last_read = Instant::now();
    Ok(stack.plugins.clone())
}

/// Releases the plugins and the credentials of a stack whose readers have vanished.
async fn expire(key: (String, String)) {
    while stacks().contains_key(&key) {
        tokio::time::sleep(READER_LIFETIME).await;
    }
}

impl Reader {
    fn add(&mut self, provider: &str, text: &str) {
        let text = if self.bytes < MAX_UNREAD_BYTES {
            text
        } else {
            GAP
        };
        let repeats_gap = text == GAP && self.unread.back().is_some_and(|last| last.1 == GAP);
        if !(text.is_empty() || repeats_gap) {
            self.bytes += text.len();
            self.unread
                .push_back((provider.to_owned(), text.to_owned()));
        }
    }

    fn take(&mut self) -> Vec<Lines> {
        let (mut taken, before) = (Vec::new(), self.bytes);
        while before - self.bytes < READ_BYTES
            && let Some(lines) = self.unread.pop_front()
        {
            self.bytes -= lines.1.len();
            taken.push(lines);
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_reader_of_a_stack_gets_each_line_once() {
        let next = async |name, reader, level| read(("team", name), reader, level).await.unwrap();
        assert_eq!(ProviderLog::of("team", "web"), None);
        next("web", "a", Some(Level::Info)).await;
        next("web", "b", Some(Level::Debug)).await;
        let log = ProviderLog::of("team", "web").unwrap();
        assert_eq!(log.level, Level::Debug);
        let text = Mutex::new(Some("line\n".to_owned()));
        let source = move || Box::pin(std::future::ready(text.lock().unwrap().take())) as _;
        log.attach("aws", &Sandbox::default(), Arc::new(source));
        assert_eq!(next("db", "a", Some(Level::Trace)).await, []);
        for reader in ["a", "b"] {
            let expected = [("aws".to_owned(), "line\n".to_owned())];
            assert_eq!(next("web", reader, Some(Level::Info)).await, expected);
            assert_eq!(next("web", reader, Some(Level::Info)).await, []);
            next("web", reader, None).await;
        }
        assert_eq!(ProviderLog::of("team", "web"), None);
    }
}
