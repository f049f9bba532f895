//! Tests of the guarantees that the storage layer needs from RocksDB.

use std::{
    fs, io,
    path::{Path, PathBuf},
    thread,
};

use anneal_seal::Seals;
use bytes::Bytes;
use openraft::{EntryPayload, storage::RaftLogStorage};

use super::{
    checkpoint::Checkpoints,
    log::LogStore,
    reseal,
    state::{self, AppliedPosition, StateStore},
};
use crate::types::{Entry, LeadershipId, LogId, Vote};

const FAMILY: &str = "rows";
const ROWS: usize = 2_000;

/// Writes a state whose rows span many table files, and returns the paths of the files.
fn write_tables(root: &Path) -> Vec<PathBuf> {
    let path = root.join("1");
    let db = state::database(&path, &[FAMILY]).unwrap();
    let family = db.cf_handle(FAMILY).unwrap();
    db.set_options_cf(family, &[("target_file_size_base", "8192")])
        .unwrap();
    // Write and flush the same keys twice. The files then overlap, which forces the compaction
    // to rewrite the rows.
    for _ in 0..2 {
        for row in 0..ROWS {
            db.put_cf(family, row.to_be_bytes(), [7; 100]).unwrap();
        }
        db.flush_cf(family).unwrap();
    }
    db.compact_range_cf(family, None::<&[u8]>, None::<&[u8]>);
    let files = db.live_files().unwrap().into_iter();
    files
        .map(|file| path.join(file.name.trim_start_matches('/')))
        .collect()
}

fn count_rows(root: &Path) -> io::Result<usize> {
    let store = StateStore::open(root, &[FAMILY])?;
    let rows: io::Result<Vec<_>> = store.all_on_disk(FAMILY).collect();
    Ok(rows?.len())
}

#[test]
fn reencryption_rejects_a_damaged_table() {
    let root = tempfile::tempdir().unwrap();
    let table = &write_tables(root.path())[1];
    let mut bytes = fs::read(table).unwrap();
    bytes[20] ^= 0xff;
    fs::write(table, bytes).unwrap();
    let (source, target) = (root.path().join("1"), root.path().join("copy"));
    let seals = Seals::default();
    let error = reseal::copy(&source, &seals, &target, &seals).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
}

/// Returns a state with a damaged block that opening the state does not read.
pub(crate) fn damaged_state(root: &Path) -> std::sync::Arc<StateStore> {
    fs::create_dir_all(root).unwrap();
    let table = &write_tables(root)[1];
    let mut bytes = fs::read(table).unwrap();
    bytes[6_000] ^= 0xff;
    fs::write(table, bytes).unwrap();
    StateStore::open(root, &[FAMILY]).unwrap()
}

#[test]
fn damaged_table_is_not_exported_for_a_backup() {
    let root = tempfile::tempdir().unwrap();
    let store = damaged_state(root.path());
    let checkpoints = Checkpoints::open(&root.path().join("checkpoints")).unwrap();
    let error = checkpoints.export(&store).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
}

#[test]
fn damaged_table_is_reported_instead_of_dropping_rows() {
    let root = tempfile::tempdir().unwrap();
    let tables = write_tables(root.path());
    assert!(tables.len() > 16, "only {} tables", tables.len());
    // The last table may be too short to have a second block.
    for table in &tables[..tables.len() - 1] {
        let intact = fs::read(table).unwrap();
        // The first block, a later block, and the footer.
        for offset in [20, 6_000, intact.len() - 1] {
            let mut damaged = intact.clone();
            damaged[offset] ^= 0xff;
            fs::write(table, damaged).unwrap();
            let result = count_rows(root.path()).map_err(|error| error.kind());
            assert_eq!(
                result,
                Err(io::ErrorKind::InvalidData),
                "{table:?} at {offset}"
            );
        }
        fs::write(table, intact).unwrap();
    }
    assert_eq!(count_rows(root.path()).unwrap(), ROWS);
}

fn log_id(index: u64) -> LogId {
    let leader = LeadershipId {
        term: 1,
        node_id: 1,
    };
    LogId::new(leader, index)
}

/// The first family is written by every entry. Each of the others is idle most of the time, which
/// RocksDB 7.8 mistook for having nothing to flush.
const FAMILIES: [&str; 7] = ["busy", "a", "b", "c", "d", "e", "f"];

/// Returns the family of the row that the entry `index` inserts.
fn family_of(index: u64) -> &'static str {
    match index % 4 {
        0 => FAMILIES[1 + index as usize / 4 % 6],
        _ => FAMILIES[0],
    }
}

/// Applies the entry `index`, and waits until its row is in the database.
fn apply(store: &StateStore, index: u64) {
    let mut batch = store.batch();
    batch.put(family_of(index), index.to_be_bytes().into(), Bytes::new());
    for row in 0..200_u8 {
        batch.put(FAMILIES[0], vec![row], Bytes::new());
    }
    let position = AppliedPosition {
        last: Some(log_id(index)),
        ..AppliedPosition::default()
    };
    batch.write(&position).unwrap();
    store.rows().write_all().unwrap();
}

/// Returns the position of a closed database, and the entries whose rows it contains.
fn applied_entries(path: &Path) -> (u64, Vec<u64>) {
    let db =
        rocksdb::DB::open_cf_for_read_only(&Default::default(), path, FAMILIES, false).unwrap();
    let rows = FAMILIES.iter().flat_map(|family| {
        db.iterator_cf(db.cf_handle(family).unwrap(), rocksdb::IteratorMode::Start)
    });
    let keys = rows.filter_map(|row| <[u8; 8]>::try_from(&*row.unwrap().0).ok());
    let mut entries: Vec<_> = keys.map(u64::from_be_bytes).collect();
    entries.sort_unstable();
    (state::read_metadata(path).unwrap().0.index(), entries)
}

#[test]
fn checkpoints_taken_during_writes_match_their_position() {
    let count = anneal_test_support::repetitions(30, 100);
    let root = tempfile::tempdir().unwrap();
    let store = StateStore::open(&root.path().join("state"), &FAMILIES).unwrap();
    let checkpoints = Checkpoints::open(&root.path().join("checkpoints")).unwrap();
    thread::scope(|scope| {
        let checker = scope.spawn(|| {
            let (mut checked, mut previous) = (0, 0);
            while checked < count {
                let copy = checkpoints.stage().unwrap();
                store.checkpoint_to(copy.path()).unwrap();
                let (position, entries) = applied_entries(copy.path());
                let missing = (1..=position).find(|index| entries.binary_search(index).is_err());
                assert_eq!(missing, None, "the checkpoint at {position} lacks a row");
                assert_eq!(
                    entries.len() as u64,
                    position,
                    "the checkpoint has later rows"
                );
                checked += usize::from(position > previous);
                previous = position;
            }
        });
        for index in (1..).take_while(|_| !checker.is_finished()) {
            apply(&store, index);
        }
    });
}

#[test]
fn checkpoint_of_old_rocksdb_is_discarded_unless_the_state_needs_it() {
    let root = tempfile::tempdir().unwrap();
    let open_state = |name| StateStore::open(&root.path().join(name), &FAMILIES).unwrap();
    let (state, empty) = (open_state("state"), open_state("empty"));
    apply(&state, 1);
    let checkpoints = Checkpoints::open(&root.path().join("checkpoints")).unwrap();
    let path = checkpoints.create(&state).unwrap().path().to_owned();
    checkpoints.discard_if_unreliable(&state).unwrap();
    assert!(checkpoints.current().is_some());

    let is_options = |file: &PathBuf| file.to_str().unwrap().contains("OPTIONS-");
    let options = files_under(&path).into_iter().find(is_options).unwrap();
    fs::write(options, b"# \xff\n[Version]\n  rocksdb_version=7.8.3\n").unwrap();
    checkpoints.discard_if_unreliable(&empty).unwrap();
    assert!(checkpoints.current().is_some());
    checkpoints.discard_if_unreliable(&state).unwrap();
    assert!(checkpoints.current().is_none() && !path.exists());
}

fn files_under(path: &Path) -> Vec<PathBuf> {
    if !path.is_dir() {
        return vec![path.to_owned()];
    }
    let entries = fs::read_dir(path).unwrap();
    let files = entries.flat_map(|entry| files_under(&entry.unwrap().path()));
    files.collect()
}

/// `make upgrade-test` has a released binary open such files.
#[tokio::test]
async fn every_table_has_the_format_that_earlier_releases_read() {
    let root = tempfile::tempdir().unwrap();
    let [state, copy, raft] = ["state", "copy", "raft"].map(|name| root.path().join(name));
    apply(&StateStore::open(&state, &FAMILIES).unwrap(), 1);
    let seals = Seals::default();
    reseal::copy(&state.join("1"), &seals, &copy, &seals).unwrap();
    let mut log = LogStore::open(&raft, 1 << 10).unwrap();
    let entry = Entry {
        log_id: log_id(0),
        payload: EntryPayload::Blank,
    };
    log.append_durably(vec![entry]).await.unwrap();
    log.save_vote(&Vote::new(1, 1)).await.unwrap();
    drop(log);
    // Opening the log moves the contents of its write-ahead log to tables.
    drop(LogStore::open(&raft, 1 << 10).unwrap());

    for database in [state, copy, raft] {
        let mut tables = files_under(&database);
        tables.retain(|file| file.extension().is_some_and(|extension| extension == "sst"));
        assert!(
            tables.len() >= 2,
            "no table for the rows or the metadata: {tables:?}"
        );
        for table in tables {
            let bytes = fs::read(&table).unwrap();
            // The footer ends with the format version and an 8-byte magic number.
            assert_eq!(
                bytes[bytes.len() - 12..][..4],
                5_u32.to_le_bytes(),
                "{table:?}"
            );
            assert!(
                !String::from_utf8_lossy(&bytes).contains("Snappy"),
                "{table:?}"
            );
        }
    }
}

#[tokio::test]
async fn directory_can_be_reopened_once_its_last_handle_is_dropped() {
    let root = tempfile::tempdir().unwrap();
    let open = |name| StateStore::open(&root.path().join(name), &["rows"]).unwrap();
    let (state, _unrelated) = (open("state"), open("state-2"));
    let directory = root.path().join("state");
    let mut closed = std::pin::pin!(super::wait_until_closed(&directory));
    assert_eq!(futures_util::FutureExt::now_or_never(&mut closed), None);
    drop(state);
    closed.await;
    open("state");
}
