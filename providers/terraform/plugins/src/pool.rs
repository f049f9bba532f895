//! Keeps the plugin processes of a host within a memory budget.
//!
//! Each plugin has a file in `HOST_DIRECTORY/terraform/pool/`, which names its process. Whoever uses
//! the plugin holds a shared lock on that file, so all members and commands on the host can tell
//! which plugins are idle. Before a plugin starts, the least recently used idle plugins are stopped
//! until it fits. A plugin is never stopped while it is in use.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, Instant, SystemTime};

use anneal_file_lock::FileLock;
use anneal_provider_core::blocking::blocking;
use anneal_provider_core::process_id::ProcessId;
use anneal_provider_core::process_tree;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};

/// The memory that a plugin is assumed to need until it has started. About that of the AWS provider.
const STARTING_BYTES: u64 = 128 << 20;
/// How long a plugin in use counts as starting. Large plugins grow while they load their schemas.
const STARTING_TIME: Duration = Duration::from_secs(10);
/// Maximum number of idle plugins, however small they are.
const MAX_IDLE: usize = 16;
/// A new plugin must leave one part in this many of the budget free. A plugin in use can grow to
/// twice its size, and an evicted plugin needs a moment to exit.
const HEADROOM_DIVISOR: u64 = 4;
/// How long a call waits for other calls to make room.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The default budget is the host's memory divided by this number.
const MEMORY_DIVISOR: u64 = 4;

static BUDGET: OnceLock<u64> = OnceLock::new();

/// Sets how many bytes of private memory the plugins on this host may use together. Has no effect
/// once this process has started a plugin.
pub fn set_plugin_memory(bytes: u64) {
    BUDGET.get_or_init(|| bytes);
}

/// Returns how many bytes of private memory the plugins on this host may use together.
pub fn plugin_memory() -> u64 {
    *BUDGET.get_or_init(|| {
        let memory = anneal_memory::MemoryMonitor::local(None).memory();
        memory.map_or(u64::MAX, |memory| memory.limit / MEMORY_DIVISOR)
    })
}

/// The content of a plugin's file. The file is empty until the plugin has started.
#[derive(Serialize, Deserialize)]
struct Registration {
    /// The plugin, or its supervisor. The process ends on `SIGTERM`.
    process: ProcessId,
    started: SystemTime,
}

/// A plugin's place in the pool.
#[derive(Debug)]
pub struct PoolEntry {
    path: PathBuf,
    /// Never locked. Has no name once the plugin has been evicted.
    file: File,
}

/// Keeps a plugin from being evicted.
#[derive(Debug)]
pub struct PluginLease(FileLock);

impl Drop for PluginLease {
    fn drop(&mut self) {
        // The time only orders evictions.
        let _ = self.0.file().set_modified(SystemTime::now());
    }
}

impl PoolEntry {
    /// Records the process of a plugin that has started, or that was already running.
    pub(crate) fn register(&self, pid: u32) -> io::Result<()> {
        let Some(process) = ProcessId::of(pid.cast_signed()) else {
            return Ok(());
        };
        if read_registration(&self.path).is_some_and(|known| known.process == process) {
            return Ok(());
        }
        let started = SystemTime::now();
        let content = serde_json::to_vec(&Registration { process, started })?;
        self.file.set_len(0)?;
        self.file.write_all_at(&content, 0)
    }

    /// Marks the plugin as in use. Returns `None` if it has been evicted.
    pub fn lease(&self) -> Option<PluginLease> {
        let file = File::open(&self.path).ok()?;
        // The exclusive lock is held only for the moment of an eviction.
        let lease = PluginLease(FileLock::shared(file).ok()?);
        (self.file.metadata().ok()?.nlink() > 0).then_some(lease)
    }
}

/// The plugins of one host directory.
pub(crate) struct Pool {
    directory: PathBuf,
    budget: u64,
}

/// A plugin that [`Pool::make_room`] has found.
struct Occupant {
    path: PathBuf,
    process: Option<ProcessId>,
    bytes: u64,
    /// When the plugin was last used, or `None` if it is in use.
    idle_since: Option<SystemTime>,
}

impl Pool {
    pub(crate) fn of(host_dir: &Path) -> Self {
        Self {
            directory: host_dir.join("terraform/pool"),
            budget: plugin_memory(),
        }
    }

    /// Makes room for the plugin `name`. Fails with `OutOfMemory` if other calls do not end in time.
    pub(crate) async fn enter(&self, name: &str) -> io::Result<(PoolEntry, PluginLease)> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            if let Some(entered) = blocking(|| self.try_enter(name, false))? {
                return Ok(entered);
            }
            if Instant::now() >= deadline {
                return Err(io::Error::new(
                    ErrorKind::OutOfMemory,
                    format!(
                        "waiting for memory to start a plugin: the plugins in use on this host leave \
                     no room in the {} MiB of --max-plugin-memory",
                        self.budget >> 20
                    ),
                ));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Like [`Self::enter`], but exceeds the budget instead of waiting. A plan needs all of its
    /// plugins at once, so it could wait for itself.
    pub(crate) fn enter_now(&self, name: &str) -> io::Result<(PoolEntry, PluginLease)> {
        let entered = self.try_enter(name, true)?;
        entered.ok_or_else(|| io::Error::other("the plugin pool was removed"))
    }

    fn try_enter(
        &self,
        name: &str,
        may_exceed: bool,
    ) -> io::Result<Option<(PoolEntry, PluginLease)>> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.directory)?;
        let _lock = FileLock::exclusive(File::open(&self.directory)?)?;
        let path = self.directory.join(name);
        let is_running = read_registration(&path).is_some_and(|known| known.process.is_alive());
        if !is_running && !self.make_room(&path)? && !may_exceed {
            return Ok(None);
        }
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)?;
        let entry = PoolEntry { path, file };
        Ok(entry.lease().map(|lease| (entry, lease)))
    }

    /// Stops idle plugins until another plugin fits, and returns whether it does.
    fn make_room(&self, newcomer: &Path) -> io::Result<bool> {
        let mut occupants = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let path = entry?.path();
            if path != newcomer {
                occupants.push(inspect(path)?);
            }
        }
        let mut bytes: u64 = occupants.iter().map(|occupant| occupant.bytes).sum();
        occupants.retain(|occupant| occupant.idle_since.is_some());
        occupants.sort_by_key(|occupant| occupant.idle_since);
        let limit = self.budget - self.budget / HEADROOM_DIVISOR;
        let fits = |bytes: u64| bytes == 0 || bytes + STARTING_BYTES <= limit;
        for (position, idle) in occupants.iter().enumerate() {
            let is_needless = idle.process.is_none() || occupants.len() - position >= MAX_IDLE;
            if (is_needless || !fits(bytes)) && evict(idle)? {
                bytes -= idle.bytes;
            }
        }
        Ok(fits(bytes))
    }
}

fn read_registration(path: &Path) -> Option<Registration> {
    serde_json::from_slice(&fs::read(path).ok()?).ok()
}

/// Returns the file with an exclusive lock, or `None` if the plugin is in use or gone.
fn lock_if_idle(path: &Path) -> io::Result<Option<FileLock>> {
    let file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    FileLock::try_exclusive(file)
}

fn inspect(path: PathBuf) -> io::Result<Occupant> {
    let idle_since = match lock_if_idle(&path)? {
        Some(lock) => Some(lock.file().metadata()?.modified()?),
        None => None,
    };
    let known = read_registration(&path).filter(|known| known.process.is_alive());
    let is_young =
        |known: &Registration| known.started.elapsed().is_ok_and(|age| age < STARTING_TIME);
    let is_starting = idle_since.is_none() && known.as_ref().is_none_or(is_young);
    let process = known.map(|known| known.process);
    let bytes = (process.as_ref()).map_or(0, |process| process_tree::usage(process).bytes);
    Ok(Occupant {
        path,
        process,
        bytes: if is_starting {
            bytes.max(STARTING_BYTES)
        } else {
            bytes
        },
        idle_since,
    })
}

/// Stops a plugin unless it has come into use. A supervisor first finishes the calls whose engine
/// has died.
fn evict(occupant: &Occupant) -> io::Result<bool> {
    let Some(_lock) = lock_if_idle(&occupant.path)? else {
        return Ok(false);
    };
    fs::remove_file(&occupant.path)?;
    if let Some(process) = &occupant.process {
        process.signal(Signal::TERM);
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt as _;
    use std::process::{Child, Command};

    use super::*;

    struct Plugin {
        child: Child,
        entry: PoolEntry,
    }

    impl Drop for Plugin {
        fn drop(&mut self) {
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
    }

    fn start(pool: &Pool, name: &str) -> Option<(Plugin, PluginLease)> {
        let (entry, lease) = pool.try_enter(name, false).unwrap()?;
        let child = Command::new("sleep").arg("600").spawn().unwrap();
        entry.register(child.id()).unwrap();
        Some((Plugin { child, entry }, lease))
    }

    fn pool(directory: &Path, budget: u64) -> Pool {
        let directory = directory.join("pool");
        Pool { directory, budget }
    }

    #[test]
    fn plugin_waits_for_room_and_only_an_idle_plugin_is_evicted() {
        let directory = tempfile::tempdir().unwrap();
        // Exactly two starting plugins fit beside the headroom.
        let pool = pool(directory.path(), 2 * STARTING_BYTES * 4 / 3);
        let (busy, _lease) = start(&pool, "busy").unwrap();
        let (mut idle, lease) = start(&pool, "idle").unwrap();
        assert!(start(&pool, "new").is_none());
        assert!(
            pool.try_enter("busy", false).unwrap().is_some(),
            "a running plugin needs no room"
        );

        drop(lease);
        let _new = start(&pool, "new").unwrap();
        assert_eq!(idle.child.wait().unwrap().signal(), Some(15));
        assert!(idle.entry.lease().is_none());
        assert!(busy.entry.lease().is_some());
    }

    #[test]
    fn idle_plugin_gives_way_before_the_budget_is_reached() {
        let directory = tempfile::tempdir().unwrap();
        let pool = pool(directory.path(), STARTING_BYTES * 5 / 4);
        let (idle, _) = start(&pool, "idle").unwrap();
        let _new = start(&pool, "new").unwrap();
        assert!(idle.entry.lease().is_none());
    }

    #[test]
    fn plugins_in_use_leave_headroom() {
        let directory = tempfile::tempdir().unwrap();
        let pool = pool(directory.path(), 2 * STARTING_BYTES);
        let _busy = start(&pool, "busy").unwrap();
        assert!(start(&pool, "new").is_none());
    }

    #[test]
    fn least_recently_used_plugin_gives_way_to_the_limit_on_idle_plugins() {
        let directory = tempfile::tempdir().unwrap();
        let pool = pool(directory.path(), u64::MAX);
        let start_idle = |number: usize| start(&pool, &number.to_string()).unwrap().0;
        let plugins: Vec<_> = (0..MAX_IDLE).map(start_idle).collect();
        drop(plugins[0].entry.lease());
        let _last = start_idle(MAX_IDLE);
        let evicted = (0..MAX_IDLE).filter(|number| plugins[*number].entry.lease().is_none());
        assert_eq!(Vec::from_iter(evicted), [1]);
    }
}
