//! Replays logs written by earlier releases and checks that the resulting rows are byte-for-byte
//! identical.
//!
//! A difference means that an upgraded member would diverge from the other members. The fixtures
//! are in `tests/released/`, whose README explains how to add a release.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    fs, io,
    path::{Path, PathBuf},
    process::Command,
};

use anneal_seal::{Master, Seals};
use bytes::Bytes;
use openraft::{
    EntryPayload,
    storage::{RaftLogReader, RaftStateMachine},
};
use rocksdb::Direction;
use tempfile::TempDir;

use super::machine::{RaftMachine, SharedState};
use crate::{
    codec::{self, key},
    storage::{
        checkpoint::Checkpoints, directory::DataDirectory, log::LogStore, state::StateStore,
    },
    types::Entry,
};

const CACHE_BYTES: usize = 1 << 20;
/// Maximum number of differing rows shown in a failure message.
const MAX_REPORTED_ROWS: usize = 5;

/// Row values keyed by column family and row key.
type Rows = BTreeMap<(&'static str, Vec<u8>), Vec<u8>>;

/// A test fixture: the rows that an earlier release left on disk at shutdown, and the index of the
/// last log entry that the release had applied.
struct RecordedState {
    index: u64,
    rows: Rows,
}

#[tokio::test]
async fn released_logs_replay_to_identical_rows() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released");
    let versions = fs::read_to_string(root.join("versions.txt")).unwrap();
    let commits: Vec<&str> = versions.split_whitespace().skip(1).step_by(2).collect();
    assert!(!commits.is_empty(), "no release is recorded");
    for commit in commits {
        let unpacked = tempfile::tempdir().unwrap();
        let archive = root.join(commit).join("directories.tar.xz");
        let tar = Command::new("tar")
            .arg("xJf")
            .arg(&archive)
            .arg("-C")
            .arg(unpacked.path())
            .status();
        assert!(tar.unwrap().success(), "{}", archive.display());
        let mut unapplied = 0;
        for directory in directories(unpacked.path()).unwrap() {
            unapplied += replay_and_compare(&directory)
                .await
                .unwrap_or_else(|reason| panic!("{commit} {}: {reason}", directory.display()));
        }
        // Otherwise the tests that start members on these directories would apply no old entry.
        assert!(unapplied > 0, "no log of {commit} has an unapplied tail");
    }
}

fn directories(root: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(root)?.map(|entry| Ok(entry?.path()));
    let mut paths = entries.collect::<io::Result<Vec<PathBuf>>>()?;
    paths.retain(|path| path.is_dir());
    paths.sort();
    Ok(paths)
}

/// Replays the log that an earlier release wrote to `directory`, and compares the resulting rows
/// with each state snapshot from that release. Returns the number of entries after the last
/// snapshot, which a member applies when it starts.
async fn replay_and_compare(directory: &Path) -> Result<u64, String> {
    let to_message = |error: io::Error| error.to_string();
    let seals = open_seals(directory).map_err(to_message)?;
    let mut states = vec![directory.join("data/state")];
    if directory.join("stops").exists() {
        states.extend(directories(&directory.join("stops")).map_err(to_message)?);
    }
    let written = states
        .iter()
        .map(|path| read_recorded_state(path, &seals))
        .collect::<io::Result<Vec<_>>>();
    let mut written = written.map_err(to_message)?;
    written.sort_by_key(|written| written.index);

    let log = LogStore::open_sealed(&directory.join("data/raft"), CACHE_BYTES, &seals)
        .map_err(to_message)?;
    assert_eq!(
        log.purged(),
        None,
        "a recorded log must start at its first entry"
    );
    let mut replay = Replay::new(log.clone()).map_err(to_message)?;
    for expected in &written {
        replay
            .apply_through(expected.index)
            .await
            .map_err(to_message)?;
        let actual = replay.rows().map_err(to_message)?;
        let mut differ: Vec<_> = expected.rows.keys().chain(actual.keys()).collect();
        differ.retain(|key| expected.rows.get(*key) != actual.get(*key));
        differ.sort();
        differ.dedup();
        if !differ.is_empty() {
            return Err(explain(log, expected, &actual, &differ)
                .await
                .map_err(to_message)?);
        }
    }
    let last = log.last().map_or(0, |last| last.index);
    replay.apply_through(last).await.map_err(to_message)?;
    Ok(last - written.last().map_or(0, |state| state.index))
}

/// Returns the data keys of a recording, which has none unless it includes a master key. Rows are
/// compared after decryption.
fn open_seals(directory: &Path) -> io::Result<Seals> {
    let key_file = directory.join("root/key");
    if !key_file.exists() {
        return Ok(Seals::default());
    }
    let masters = Master::parse_list(&fs::read_to_string(key_file)?).map_err(io::Error::other)?;
    Seals::open(&directory.join("data/KEYS"), &masters).map_err(io::Error::other)
}

fn read_recorded_state(state: &Path, seals: &Seals) -> io::Result<RecordedState> {
    let store = StateStore::open_sealed(state, &key::FAMILIES, seals)?;
    Ok(RecordedState {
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

/// Replays a recorded log through the current state machine.
struct Replay {
    log: LogStore,
    machine: RaftMachine,
    next: u64,
    _directory: (DataDirectory, TempDir),
}

impl Replay {
    fn new(log: LogStore) -> io::Result<Self> {
        let root = tempfile::tempdir()?;
        let directory = DataDirectory::open(root.path()).map_err(io::Error::other)?;
        let checkpoints = Checkpoints::open(&directory.checkpoints())?;
        let mark = directory.format_marker().clone();
        let shared = SharedState::open(directory.state(), checkpoints, mark)?;
        Ok(Self {
            log,
            machine: RaftMachine { shared },
            next: 0,
            _directory: (directory, root),
        })
    }

    async fn apply_through(&mut self, index: u64) -> io::Result<Vec<Entry>> {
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

/// Replays the log entry by entry to find which entry last changed each differing row. The earliest
/// difference is listed first.
async fn explain(
    log: LogStore,
    expected: &RecordedState,
    actual: &Rows,
    differ: &[&(&'static str, Vec<u8>)],
) -> io::Result<String> {
    let mut replay = Replay::new(log)?;
    // For each differing row, find the index of the log entry that last changed the row. The
    // initial values below apply to rows that the replay never writes: an event has a log index in
    // its key, and any other row gets `u64::MAX`.
    let missing = differ.iter().map(|(family, key)| match *family {
        key::EVENTS => key::decode_event(key).map_or(u64::MAX, |(_, index, _)| index),
        _ => u64::MAX,
    });
    let mut last_change: Vec<_> = missing
        .map(|index| (index, "recorded by the release"))
        .collect();
    let mut values = vec![None; differ.len()];
    for index in 0..=expected.index {
        let entry = replay.apply_through(index).await?.pop();
        for (position, key) in differ.iter().enumerate() {
            let value = replay.row(key)?;
            if value != values[position] {
                values[position] = value;
                last_change[position] = (index, entry.as_ref().map_or("nothing", command_name));
            }
        }
    }
    let mut order: Vec<usize> = (0..differ.len()).collect();
    order.sort_by_key(|position| last_change[*position]);
    let mut text = format!(
        "after entry {}, {} rows differ between this build and the release that recorded the \
         log. Changes to command behavior or row encoding require a new feature level; see \
         statemachine/model/src/level.rs. First differences:",
        expected.index,
        differ.len()
    );
    for position in order.into_iter().take(MAX_REPORTED_ROWS) {
        let (index, command) = last_change[position];
        let key = differ[position];
        let _ = write!(
            text,
            "\n{}, last changed by entry {index} ({command})\n  expected: {}\n  actual:   {}",
            key::decode(&key.1)
                .map_or_else(|_| format!("events {:?}", key.1), |row| format!("{row:?}")),
            format_row(key, expected.rows.get(key)),
            format_row(key, actual.get(key)),
        );
    }
    Ok(text)
}

fn command_name(entry: &Entry) -> &'static str {
    match &entry.payload {
        EntryPayload::Normal(proposal) => codec::decode_command(proposal.command.clone())
            .map_or("an undecodable command", |command| command.kind.name()),
        EntryPayload::Blank | EntryPayload::Membership(_) => "no command",
    }
}

fn format_row((family, key): &(&'static str, Vec<u8>), value: Option<&Vec<u8>>) -> String {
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
