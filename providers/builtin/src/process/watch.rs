//! Detects the exit of any supervised process on this host with a single inotify instance.
//!
//! Each process has a record directory, and every exit causes an inotify event in that directory:
//! either the supervisor writes its state, or the kernel closes the files of a killed process. The
//! watcher does no work while idle, and also covers processes that other engines started.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::DirBuilder;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::io::Errno;
use tokio::net::unix::pipe::Receiver;
use tokio::time::Instant;

use super::output::ResourceKey;
use super::record::{PROCESSES_DIR, ProcessRecord};
use anneal_provider_core::call::ChangeListener;
use anneal_provider_core::process_id::ProcessId;

/// How long to wait after an inotify event before checking whether the process has exited. A killed
/// process closes its files, which triggers the event, slightly before it is gone.
const EVENT_DELAY: Duration = Duration::from_millis(20);
/// How long to wait before checking again whether a process has exited. On a busy machine, a
/// process that is exiting can still appear to be running at the first check.
const RECHECK_DELAY: Duration = Duration::from_millis(500);
/// Number of records to check before yielding to other tasks.
const RECORDS_PER_YIELD: usize = 64;
/// Number of exited processes per resource whose records are kept for troubleshooting.
const RETAINED_RECORDS: usize = 2;

/// Requests a refresh of each instance whose process exits, starting with processes that exited
/// before the watch began. Returns only on error.
pub(super) async fn run(
    host_dir: &Path,
    listener: &dyn ChangeListener,
) -> io::Result<std::convert::Infallible> {
    let mut watch = ProcessWatcher::new(host_dir.join(PROCESSES_DIR), listener)?;
    let mut due = watch.watch_all()?;
    let mut to_recheck = BTreeSet::new();
    let mut recheck_at = Instant::now();
    loop {
        let still_running = watch.check_records(std::mem::take(&mut due)).await;
        if to_recheck.is_empty() {
            recheck_at = Instant::now() + RECHECK_DELAY;
        }
        to_recheck.extend(still_running);
        tokio::select! {
            changed = watch.changed() => {
                due = changed?;
                tokio::time::sleep(EVENT_DELAY).await;
            }
            () = tokio::time::sleep_until(recheck_at), if !to_recheck.is_empty() => {
                watch.check_records(std::mem::take(&mut to_recheck)).await;
            }
        }
    }
}

struct ProcessWatcher<'a> {
    dir: PathBuf,
    listener: &'a dyn ChangeListener,
    handle: Receiver,
    /// The watch descriptor of the directory that contains all records.
    root_watch: i32,
    records: BTreeMap<i32, PathBuf>,
    /// Maps the directory of each `ProcessRecord` to the process that was running at the last
    /// check. If the next check finds a different process, the old process exited unnoticed, and
    /// the watcher requests a refresh.
    running: BTreeMap<PathBuf, ProcessId>,
    /// The records of exited processes by resource, oldest first.
    ended: BTreeMap<ResourceKey, Vec<PathBuf>>,
    limit_reported: bool,
}

impl<'a> ProcessWatcher<'a> {
    fn new(dir: PathBuf, listener: &'a dyn ChangeListener) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
        let handle = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC)?;
        let root_watch = inotify::add_watch(
            &handle,
            &dir,
            WatchFlags::CREATE | WatchFlags::MOVED_TO | WatchFlags::ONLYDIR,
        )?;
        Ok(Self {
            dir,
            listener,
            // Wrap the inotify descriptor as a pipe, which lets Tokio poll the descriptor without
            // unsafe code.
            handle: Receiver::from_owned_fd_unchecked(handle)?,
            root_watch,
            records: BTreeMap::new(),
            running: BTreeMap::new(),
            ended: BTreeMap::new(),
            limit_reported: false,
        })
    }

    /// Adds a watch for every existing record and returns their paths.
    fn watch_all(&mut self) -> io::Result<BTreeSet<PathBuf>> {
        let entries = std::fs::read_dir(&self.dir)?;
        let records: BTreeSet<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
        for record in &records {
            self.add(record);
        }
        Ok(records)
    }

    fn add(&mut self, record: &Path) {
        let events = WatchFlags::CLOSE_WRITE | WatchFlags::MOVED_TO | WatchFlags::ONLYDIR;
        match inotify::add_watch(&self.handle, record, events) {
            Ok(watch) => drop(self.records.insert(watch, record.to_owned())),
            // The record has already been removed.
            Err(Errno::NOENT | Errno::NOTDIR) => {}
            Err(error) => {
                if !std::mem::replace(&mut self.limit_reported, true) {
                    self.listener.cannot_watch(&format!(
                        "cannot watch more than {} processes ({error}), so some exits are \
                         only detected by the next drift check; increase \
                         fs.inotify.max_user_watches",
                        self.records.len()
                    ));
                }
            }
        }
    }

    /// Waits for file events and returns the affected records.
    async fn changed(&mut self) -> io::Result<BTreeSet<PathBuf>> {
        let mut changed = BTreeSet::new();
        let mut new = Vec::new();
        let mut overflowed = false;
        while changed.is_empty() && new.is_empty() && !overflowed {
            self.handle.readable().await?;
            let mut buffer = [0; 16 * 1024];
            let read = match self.handle.try_read(&mut buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
                read => read?,
            };
            for event in parse_events(&buffer[..read]) {
                if event.flags.contains(ReadFlags::QUEUE_OVERFLOW) {
                    overflowed = true;
                } else if event.flags.contains(ReadFlags::IGNORED) {
                    if let Some(record) = self.records.remove(&event.watch) {
                        self.running.remove(&record);
                    }
                } else if event.watch == self.root_watch {
                    new.push(self.dir.join(OsStr::from_bytes(event.name)));
                } else if matches!(event.name, b"state.json" | b"lock" | b"log") {
                    changed.extend(self.records.get(&event.watch).cloned());
                }
            }
        }
        if overflowed {
            return self.watch_all();
        }
        for record in new {
            self.add(&record);
            // Treat a new record as changed, because writes that happened before its inotify watch
            // was added produced no event.
            changed.insert(record);
        }
        Ok(changed)
    }

    /// Checks the process of each `ProcessRecord` directory in `records`. If a process has exited
    /// or restarted, asks the engine to refresh its resource. Returns the directories of the
    /// processes that are running.
    async fn check_records(&mut self, records: BTreeSet<PathBuf>) -> Vec<PathBuf> {
        let mut running_dirs = Vec::new();
        for (index, dir) in records.into_iter().enumerate() {
            if index % RECORDS_PER_YIELD == RECORDS_PER_YIELD - 1 {
                tokio::task::yield_now().await;
            }
            let record = ProcessRecord::at(dir);
            let state = record.state();
            let has_started = state.process.is_some() || state.ended.is_some();
            let alive = state.process.filter(ProcessId::is_alive);
            let running = alive.filter(|_| record.is_supervised().unwrap_or(true));
            if let Some(process) = running {
                let before = self.running.get(&record.dir);
                if before.is_some_and(|before| *before != process)
                    && let Some(settings) = record.settings()
                {
                    self.listener.look_at(&settings.instance_id);
                }
                self.running.insert(record.dir.clone(), process);
                running_dirs.push(record.dir);
            } else if has_started && let Some(settings) = record.settings() {
                self.listener.look_at(&settings.instance_id);
                self.prune_records(record);
            }
        }
        running_dirs
    }

    /// Adds `record` to its resource's list of exited processes, and removes the oldest record if
    /// the list exceeds `RETAINED_RECORDS`. The limit keeps a crash loop from leaving a record
    /// directory behind for every crash.
    fn prune_records(&mut self, record: ProcessRecord) {
        let Some(owner) = ResourceKey::of(&record) else {
            return;
        };
        let ended = self.ended.entry(owner).or_default();
        ended.retain(|other| *other != record.dir);
        ended.push(record.dir);
        if ended.len() > RETAINED_RECORDS {
            let oldest = ProcessRecord::at(ended.remove(0));
            let runs = oldest
                .state()
                .process
                .is_some_and(|process| process.is_alive());
            if !runs && !oldest.is_supervised().unwrap_or(true) {
                // Ignore a failed removal. The only cost is that the watcher has an extra record to
                // check.
                let _ = oldest.remove();
            }
        }
    }
}

/// An inotify event: the watch descriptor, the event flags and the file name within the watched
/// directory.
struct InotifyEvent<'a> {
    watch: i32,
    flags: ReadFlags,
    name: &'a [u8],
}

/// Parses inotify events. Each event is a header of four 32-bit fields followed by a NUL-padded
/// name.
fn parse_events(mut read: &[u8]) -> impl Iterator<Item = InotifyEvent<'_>> {
    std::iter::from_fn(move || {
        let (head, rest) = read.split_at_checked(16)?;
        let number = |at: usize| {
            head[at..at + 4]
                .first_chunk()
                .map(|four| u32::from_ne_bytes(*four))
        };
        let length = usize::try_from(number(12)?).ok()?;
        let (name, rest) = rest.split_at_checked(length)?;
        read = rest;
        Some(InotifyEvent {
            watch: number(0)?.cast_signed(),
            flags: ReadFlags::from_bits_retain(number(4)?),
            name: name.split(|byte| *byte == 0).next().unwrap_or_default(),
        })
    })
}
