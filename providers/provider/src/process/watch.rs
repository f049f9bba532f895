//! Notices the end of every supervised process of this host, by one handle for all of them: what a supervisor writes down, and
//! what the kernel closes when a supervisor or a process is killed, are changes of files in the process's record.
//!
//! It costs nothing while nothing ends, and knows also the processes that other engines, or earlier ones, have started.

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

use super::output::Owner;
use super::record::{PROCESSES, Record};
use crate::call::Attention;
use crate::process_id::ProcessId;

/// What is killed closes its files a moment before it has ended.
const SETTLE: Duration = Duration::from_millis(20);
/// On a busy machine that moment may be longer: what seemed to run is looked at once more.
const ONCE_MORE: Duration = Duration::from_millis(500);
/// Records looked at in one go before others on this thread have their turn.
const RECORDS_PER_TURN: usize = 64;
/// So many records of ended processes are kept for each resource, for those who ask why they ended.
const KEPT_RECORDS: usize = 2;

/// Says of every process that has ended that its instance is to be looked at: first of those that ended while nobody watched.
/// Returns only if it can't go on.
pub(super) async fn run(
    host_dir: &Path,
    attention: &dyn Attention,
) -> io::Result<std::convert::Infallible> {
    let mut watch = Watch::begin(host_dir.join(PROCESSES), attention)?;
    let mut due = watch.all()?;
    let mut doubtful = BTreeSet::new();
    let mut once_more_at = Instant::now();
    loop {
        let seem_to_run = watch.look_at(std::mem::take(&mut due)).await;
        if doubtful.is_empty() {
            once_more_at = Instant::now() + ONCE_MORE;
        }
        doubtful.extend(seem_to_run);
        tokio::select! {
            changed = watch.changed() => {
                due = changed?;
                tokio::time::sleep(SETTLE).await;
            }
            () = tokio::time::sleep_until(once_more_at), if !doubtful.is_empty() => {
                watch.look_at(std::mem::take(&mut doubtful)).await;
            }
        }
    }
}

struct Watch<'a> {
    dir: PathBuf,
    attention: &'a dyn Attention,
    handle: Receiver,
    /// The watch of the directory of all records.
    of_all: i32,
    records: BTreeMap<i32, PathBuf>,
    /// The process of each record that was last seen to run: another one is told of, whether its end was seen or not.
    running: BTreeMap<PathBuf, ProcessId>,
    /// Records of processes that have ended, oldest first.
    ended: BTreeMap<Owner, Vec<PathBuf>>,
    told_of_limit: bool,
}

impl<'a> Watch<'a> {
    fn begin(dir: PathBuf, attention: &'a dyn Attention) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
        let handle = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC)?;
        let of_all = inotify::add_watch(
            &handle,
            &dir,
            WatchFlags::CREATE | WatchFlags::MOVED_TO | WatchFlags::ONLYDIR,
        )?;
        Ok(Self {
            dir,
            attention,
            // It is read as a pipe is, and the runtime has no other way to wait for it without unsafe code.
            handle: Receiver::from_owned_fd_unchecked(handle)?,
            of_all,
            records: BTreeMap::new(),
            running: BTreeMap::new(),
            ended: BTreeMap::new(),
            told_of_limit: false,
        })
    }

    /// Every record that there is.
    fn all(&mut self) -> io::Result<BTreeSet<PathBuf>> {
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
            // It has gone again.
            Err(Errno::NOENT | Errno::NOTDIR) => {}
            Err(error) => {
                if !std::mem::replace(&mut self.told_of_limit, true) {
                    self.attention.cannot_watch(&format!(
                        "the end of some processes is found at the next observation only: the kernel watches no more than {} \
                         of them ({error}); a larger fs.inotify.max_user_watches helps",
                        self.records.len()
                    ));
                }
            }
        }
    }

    /// Waits until something has happened to records, and says to which.
    async fn changed(&mut self) -> io::Result<BTreeSet<PathBuf>> {
        let mut changed = BTreeSet::new();
        let mut new = Vec::new();
        let mut lost = false;
        while changed.is_empty() && new.is_empty() && !lost {
            self.handle.readable().await?;
            let mut buffer = [0; 16 * 1024];
            let read = match self.handle.try_read(&mut buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
                read => read?,
            };
            for event in events(&buffer[..read]) {
                if event.what.contains(ReadFlags::QUEUE_OVERFLOW) {
                    lost = true;
                } else if event.what.contains(ReadFlags::IGNORED) {
                    if let Some(record) = self.records.remove(&event.watch) {
                        self.running.remove(&record);
                    }
                } else if event.watch == self.of_all {
                    new.push(self.dir.join(OsStr::from_bytes(event.name)));
                } else if matches!(event.name, b"state.json" | b"lock" | b"log") {
                    changed.extend(self.records.get(&event.watch).cloned());
                }
            }
        }
        if lost {
            return self.all();
        }
        for record in new {
            self.add(&record);
            // Something may have happened to it before it was watched.
            changed.insert(record);
        }
        Ok(changed)
    }

    /// Tells of those whose process has ended, or is another by now; returns those that run.
    async fn look_at(&mut self, records: BTreeSet<PathBuf>) -> Vec<PathBuf> {
        let mut run = Vec::new();
        for (seen, dir) in records.into_iter().enumerate() {
            if seen % RECORDS_PER_TURN == RECORDS_PER_TURN - 1 {
                tokio::task::yield_now().await;
            }
            let record = Record::at(dir);
            let state = record.state();
            let was_there = state.process.is_some() || state.ended.is_some();
            let alive = state.process.filter(ProcessId::is_alive);
            let running = alive.filter(|_| record.is_supervised().unwrap_or(true));
            if let Some(process) = running {
                let before = self.running.get(&record.dir);
                if before.is_some_and(|before| *before != process)
                    && let Some(terms) = record.terms()
                {
                    self.attention.look_at(&terms.instance_id);
                }
                self.running.insert(record.dir.clone(), process);
                run.push(record.dir);
            } else if was_there && let Some(terms) = record.terms() {
                self.attention.look_at(&terms.instance_id);
                self.keep_few(record);
            }
        }
        run
    }

    /// A resource whose process ends again and again leaves a record each time.
    fn keep_few(&mut self, record: Record) {
        let Some(owner) = Owner::of(&record) else {
            return;
        };
        let ended = self.ended.entry(owner).or_default();
        ended.retain(|other| *other != record.dir);
        ended.push(record.dir);
        if ended.len() > KEPT_RECORDS {
            let oldest = Record::at(ended.remove(0));
            let runs = oldest
                .state()
                .process
                .is_some_and(|process| process.is_alive());
            if !runs && !oldest.is_supervised().unwrap_or(true) {
                // One that stays is only looked at once more.
                let _ = oldest.remove();
            }
        }
    }
}

/// What the kernel tells: a watch, what has happened, and the name of the file within the watched directory.
struct Event<'a> {
    watch: i32,
    what: ReadFlags,
    name: &'a [u8],
}

/// The events in what was read, each a head of four numbers and a name that is filled up with zeros.
fn events(mut read: &[u8]) -> impl Iterator<Item = Event<'_>> {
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
        Some(Event {
            watch: number(0)?.cast_signed(),
            what: ReadFlags::from_bits_retain(number(4)?),
            name: name.split(|byte| *byte == 0).next().unwrap_or_default(),
        })
    })
}
