//! Logs that earlier releases wrote, replayed: every row has to come out as the release that wrote the log left it, byte
//! for byte. Otherwise a member that was upgraded would hold another state than its log says, and than the other members.
//!
//! The directories are those of `tests/released/`; the README there says how a release adds its own.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    fs, io,
    path::{Path, PathBuf},
    process::Command,
};

use bytes::Bytes;
use openraft::{
    EntryPayload,
    storage::{RaftLogReader, RaftStateMachine},
};
use rocksdb::Direction;
use tempfile::TempDir;

use super::machine::{Machine, Shared};
use crate::{
    codec::{self, key},
    storage::{
        checkpoint::Checkpoints, directory::DataDirectory, log::LogStore, state::StateStore,
    },
    types::Entry,
};

const CACHE_BYTES: usize = 1 << 20;
/// Rows that a failure is explained by. More of them say nothing new.
const EXPLAINED: usize = 5;

/// Family and key, and the bytes of the row.
type Rows = BTreeMap<(&'static str, Vec<u8>), Vec<u8>>;

/// The rows that a release had written when it stopped, and the entry that they had come to.
struct Written {
    index: u64,
    rows: Rows,
}

#[tokio::test]
async fn logs_of_earlier_releases_replay_to_the_rows_that_those_had() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released");
    let mut compared = 0;
    for release in directories(&root).unwrap() {
        let unpacked = tempfile::tempdir().unwrap();
        let archive = release.join("directories.tar.xz");
        let tar = Command::new("tar")
            .arg("xJf")
            .arg(&archive)
            .arg("-C")
            .arg(unpacked.path())
            .status();
        assert!(tar.unwrap().success(), "{}", archive.display());
        for directory in directories(unpacked.path()).unwrap() {
            let name = format!("{} {}", release.display(), directory.display());
            compared += replayed(&directory)
                .await
                .unwrap_or_else(|why| panic!("{name}: {why}"));
        }
    }
    assert!(compared > 0, "nothing was recorded");
}

fn directories(root: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(root)?.map(|entry| Ok(entry?.path()));
    let mut paths = entries.collect::<io::Result<Vec<PathBuf>>>()?;
    paths.retain(|path| path.is_dir());
    paths.sort();
    Ok(paths)
}

/// Replays the log of a directory, and compares rows wherever the release left its own: where it stopped last, and where
/// it had stopped before. How often that was.
async fn replayed(directory: &Path) -> Result<usize, String> {
    let told = |error: io::Error| error.to_string();
    let mut states = vec![directory.join("data/state")];
    if directory.join("stops").exists() {
        states.extend(directories(&directory.join("stops")).map_err(told)?);
    }
    let written = states
        .iter()
        .map(|path| written(path))
        .collect::<io::Result<Vec<_>>>();
    let mut written = written.map_err(told)?;
    written.sort_by_key(|written| written.index);

    let log = LogStore::open(&directory.join("data/raft"), CACHE_BYTES).map_err(told)?;
    assert_eq!(log.purged(), None, "a log is kept from its first entry on");
    let mut replay = Replay::new(log.clone()).map_err(told)?;
    for then in &written {
        replay.through(then.index).await.map_err(told)?;
        let now = replay.rows().map_err(told)?;
        let mut differ: Vec<_> = then.rows.keys().chain(now.keys()).collect();
        differ.retain(|key| then.rows.get(*key) != now.get(*key));
        differ.sort();
        differ.dedup();
        if !differ.is_empty() {
            return Err(explain(log, then, &now, &differ).await.map_err(told)?);
        }
    }
    let last = log.last().map_or(0, |last| last.index);
    replay.through(last).await.map_err(told)?;
    Ok(written.len())
}

fn written(state: &Path) -> io::Result<Written> {
    let store = StateStore::open(state, &key::FAMILIES)?;
    Ok(Written {
        index: store.position()?.index(),
        rows: all_rows(&store)?,
    })
}

fn all_rows(store: &StateStore) -> io::Result<Rows> {
    let pinned = store.pin();
    let mut rows = Rows::new();
    for family in key::FAMILIES {
        for row in pinned.rows(Direction::Forward, family, &[], Vec::new()) {
            let (key, value) = row?;
            rows.insert((family, key.into_vec()), value);
        }
    }
    Ok(rows)
}

/// A state machine of today on its way through a log.
struct Replay {
    log: LogStore,
    machine: Machine,
    next: u64,
    _directory: (DataDirectory, TempDir),
}

impl Replay {
    fn new(log: LogStore) -> io::Result<Self> {
        let root = tempfile::tempdir()?;
        let directory = DataDirectory::open(root.path()).map_err(io::Error::other)?;
        let checkpoints = Checkpoints::open(&directory.checkpoints())?;
        let mark = directory.mark().clone();
        let shared = Shared::open(directory.state(), checkpoints, mark)?;
        Ok(Self {
            log,
            machine: Machine { shared },
            next: 0,
            _directory: (directory, root),
        })
    }

    async fn through(&mut self, index: u64) -> io::Result<Vec<Entry>> {
        let entries = self.log.try_get_log_entries(self.next..=index).await?;
        self.next = index + 1;
        let given = entries.iter().cloned().map(|entry| Ok((entry, None)));
        self.machine
            .apply(futures_util::stream::iter(given))
            .await?;
        Ok(entries)
    }

    fn rows(&self) -> io::Result<Rows> {
        self.machine.shared.read(|state| all_rows(&state.store))
    }

    fn row(&self, (family, key): &(&'static str, Vec<u8>)) -> io::Result<Option<Vec<u8>>> {
        self.machine
            .shared
            .read(|state| state.store.get(family, key))
    }
}

/// Goes through the log once more, entry by entry, to tell which of them made the rows that differ, the first one first.
async fn explain(
    log: LogStore,
    then: &Written,
    now: &Rows,
    differ: &[&(&'static str, Vec<u8>)],
) -> io::Result<String> {
    let mut replay = Replay::new(log)?;
    // Of an event that is missing, the key tells.
    let unmade = differ.iter().map(|(family, key)| match *family {
        key::EVENTS => key::decode_event(key).map_or(u64::MAX, |(_, index, _)| index),
        _ => u64::MAX,
    });
    let mut last_change: Vec<_> = unmade.map(|index| (index, "as it was then")).collect();
    let mut values = vec![None; differ.len()];
    for index in 0..=then.index {
        let entry = replay.through(index).await?.pop();
        for (place, key) in differ.iter().enumerate() {
            let value = replay.row(key)?;
            if value != values[place] {
                values[place] = value;
                last_change[place] = (index, entry.as_ref().map_or("nothing", command));
            }
        }
    }
    let mut order: Vec<usize> = (0..differ.len()).collect();
    order.sort_by_key(|place| last_change[*place]);
    let mut text = format!(
        "after entry {}, {} rows are not as the release left them that wrote this log. A change of what an entry does, \
         or of how a row is encoded, holds only from a new level on: see statemachine/src/level.rs. The first of them:",
        then.index,
        differ.len()
    );
    for place in order.into_iter().take(EXPLAINED) {
        let (index, command) = last_change[place];
        let key = differ[place];
        let _ = write!(
            text,
            "\n{}, last changed by entry {index} ({command})\n  then: {}\n  now:  {}",
            key::decode(&key.1)
                .map_or_else(|_| format!("events {:?}", key.1), |row| format!("{row:?}")),
            shown(key, then.rows.get(key)),
            shown(key, now.get(key)),
        );
    }
    Ok(text)
}

fn command(entry: &Entry) -> &'static str {
    match &entry.payload {
        EntryPayload::Normal(proposal) => codec::decode_command(proposal.command.clone())
            .map_or("a command that can't be read", |command| {
                command.kind.name()
            }),
        EntryPayload::Blank | EntryPayload::Membership(_) => "no command",
    }
}

fn shown((family, key): &(&'static str, Vec<u8>), value: Option<&Vec<u8>>) -> String {
    let Some(value) = value else {
        return "no such row".to_owned();
    };
    let bytes = Bytes::copy_from_slice(value);
    let read = if *family == key::EVENTS {
        codec::decode_events(key, bytes).map(|events| format!("{events:?}"))
    } else {
        key::decode(key)
            .and_then(|row| codec::decode_row(&row, bytes))
            .map(|row| format!("{row:?}"))
    };
    read.unwrap_or_else(|_| format!("{value:?}"))
}
