//! Moves a stack's directory between hosts that share nothing but a file store and a log.

mod quota;
mod refill;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use anneal_definition::Files;
use anneal_planner::{Bundle, FileStorage};
use anneal_proto::v1;
use tempfile::TempDir;

use super::*;
use crate::directory::copies::{Copies, Upload};
use crate::directory::head::Pin;
use crate::directory::layout::Layout;
use crate::directory::storage::{PLAN, PREVIEWS};

#[derive(Default)]
struct Memory {
    files: Mutex<BTreeMap<FileId, Vec<u8>>>,
    bundles: Mutex<BTreeMap<FileId, Bundle>>,
    puts: Mutex<usize>,
}

impl FileStorage for Memory {
    fn put(&self, content: &mut dyn Read) -> io::Result<(FileId, u64)> {
        let mut bytes = Vec::new();
        let size = content.read_to_end(&mut bytes)? as u64;
        let id = FileId(blake3::hash(&bytes).into());
        self.files.lock().unwrap().insert(id, bytes);
        *self.puts.lock().unwrap() += 1;
        Ok((id, size))
    }

    fn contains(&self, id: FileId) -> bool {
        self.files.lock().unwrap().contains_key(&id)
    }

    fn fetch(&self, ids: &[FileId]) -> io::Result<()> {
        let has_all = ids.iter().all(|id| self.contains(*id));
        has_all.then_some(()).ok_or(io::ErrorKind::NotFound.into())
    }

    fn copy_to(&self, id: FileId, out: &mut dyn Write) -> io::Result<()> {
        out.write_all(&self.files.lock().unwrap()[&id])
    }

    fn commit(&self, bundle: &Bundle) -> io::Result<FileId> {
        let id = FileId(blake3::hash(&bundle.data).into());
        self.files.lock().unwrap().insert(id, Vec::new());
        self.bundles.lock().unwrap().insert(id, bundle.clone());
        Ok(id)
    }

    fn bundle(&self, id: FileId) -> io::Result<Bundle> {
        let bundle = self.bundles.lock().unwrap().get(&id).cloned();
        bundle.ok_or(io::ErrorKind::NotFound.into())
    }

    fn usage(&self, _: &str) -> io::Result<u64> {
        Ok(0)
    }
}

struct Cluster {
    memory: Arc<Memory>,
    log: RefCell<DirectoryStore>,
    stack: StackKey,
    sandbox: Sandbox,
    /// The outputs and the room of the next plans.
    outputs: BTreeSet<PathBuf>,
    room: Cell<Room>,
    private_directories: BTreeMap<&'static Path, u32>,
    top: TempDir,
}

impl Cluster {
    fn new() -> Self {
        let memory = Arc::new(Memory::default());
        Self {
            log: RefCell::new(DirectoryStore {
                files: memory.clone(),
                cluster_id: "c".to_owned(),
                home: None,
                settled_revision: 0,
                has_equal_paths: true,
            }),
            memory,
            stack: StackKey {
                id: 7,
                ..StackKey::default()
            },
            sandbox: Sandbox::default(),
            outputs: BTreeSet::new(),
            room: Cell::new(Room::UNLIMITED),
            private_directories: BTreeMap::new(),
            top: TempDir::new().unwrap(),
        }
    }

    fn storage(&self, host: &str) -> Storage {
        Storage(self.top.path().join(host))
    }

    fn path(&self, host: &str, name: &str) -> PathBuf {
        self.storage(host).path(APPLY).join(name)
    }

    fn on<T>(&self, host: &str, work: impl FnOnce(Cache<'_>) -> io::Result<T>) -> T {
        let cache = Cache {
            storage: &self.storage(host),
            stack: &self.stack,
            sandbox: &self.sandbox,
        };
        work(cache).unwrap()
    }

    fn commit(&self, edit: impl FnOnce(&mut StoredHome)) {
        let mut log = self.log.borrow_mut();
        let home = log.home.get_or_insert_default();
        edit(home);
        home.version += 1;
    }

    /// Plans on `host`, and returns the bundle to commit.
    fn plan(&self, host: &str, files: &[(&str, &str)]) -> Option<FileId> {
        self.plan_with(host, files, &[])
    }

    fn plan_with(
        &self,
        host: &str,
        files: &[(&str, &str)],
        metadata: &[v1::FileMetadata],
    ) -> Option<FileId> {
        self.stage(host, files, metadata, true)
    }

    fn stage(
        &self,
        host: &str,
        files: &[(&str, &str)],
        metadata: &[v1::FileMetadata],
        has_actions: bool,
    ) -> Option<FileId> {
        let files = files.iter();
        let files: Files = (files.map(|it| (it.0.to_owned(), it.1.as_bytes().into()))).collect();
        let store = self.log.borrow().clone();
        let upload = Upload {
            stack: self.stack.clone(),
            revision: 1,
            outputs: BTreeSet::new(),
            is_clean: false,
            layout: Layout::new(None, None, None),
            files: &files,
            metadata,
            directories: BTreeSet::new(),
            private_directories: self.private_directories.clone(),
            is_destroy: false,
            sandbox: &self.sandbox,
            apply_sandbox: self.sandbox.for_applies(),
            executables: BTreeSet::from(["run.sh"]),
            store: &store,
            waits: false,
        };
        let pin = Pin {
            host: String::new(),
            upload: String::new(),
        };
        let pin = store.home.as_ref().map(|_| &pin);
        let copies = Copies::prepare(self.storage(host), upload, pin).unwrap();
        let staged = copies.stage(
            has_actions,
            false,
            self.outputs.clone(),
            BTreeSet::new(),
            self.room.get(),
        );
        staged.unwrap().bundle
    }

    fn apply(&self, host: &str, files: &[(&str, &str)]) {
        let bundle = self.plan(host, files);
        self.commit(|home| home.upload = bundle.or(home.upload));
        self.update(host);
    }

    fn update(&self, host: &str) {
        self.on(host, |cache| cache.update(&self.log.borrow()));
    }

    fn capture(&self, host: &str, others: u64) -> Vec<String> {
        let room = Room {
            others,
            ..self.room.get()
        };
        let record = |snapshot: Snapshot| {
            self.commit(|home| home.snapshot = Some(snapshot.id));
            Ok(())
        };
        let read = || self.log.borrow().clone();
        self.on(host, |cache| cache.capture(read, || Ok(room), record))
    }

    /// Runs an action that writes a file.
    fn generate(&self, host: &str, name: &str, content: &str) {
        self.update(host);
        fs::write(self.path(host, name), content).unwrap();
        assert_eq!(self.capture(host, u64::MAX), [""; 0]);
    }

    fn files(&self, host: &str) -> Vec<String> {
        self.update(host);
        let entries = tree::scan(&self.storage(host).path(APPLY)).unwrap();
        let files = entries.keys().filter_map(|path| {
            let name = path.to_str()?;
            let content = fs::read_to_string(self.path(host, name)).ok()?;
            Some(format!("{name}={content}"))
        });
        files.collect()
    }
}

#[test]
fn another_host_gets_the_same_tree() {
    let cluster = Cluster::new();
    cluster.apply("a", &[("run.sh", "1"), ("lib/x", "2")]);
    fs::create_dir(cluster.path("a", "empty")).unwrap();
    fs::set_permissions(cluster.path("a", "empty"), Permissions::from_mode(0o700)).unwrap();
    std::os::unix::fs::symlink("lib/x", cluster.path("a", "link")).unwrap();
    cluster.generate("a", "key", "secret");
    assert_eq!(
        cluster.files("b"),
        ["key=secret", "lib/x=2", "link=2", "run.sh=1"]
    );
    let [a, b] = ["a", "b"].map(|host| tree::scan(&cluster.path(host, "")).unwrap());
    assert_eq!(a, b);
    cluster.apply("b", &[("other", "1")]);
    cluster.update("c");
    let empty = fs::metadata(cluster.path("c", "empty")).unwrap();
    assert_eq!(empty.permissions().mode() & 0o777, 0o700);
}

#[test]
fn directories_are_as_private_as_in_the_checkout() {
    let mut cluster = Cluster::new();
    for mode in [0o700, 0o755, 0o750] {
        cluster.private_directories.clear();
        if mode != 0o755 {
            cluster.private_directories.insert(Path::new("keys"), mode);
        }
        cluster.apply("a", &[("keys/id", "1")]);
        for host in ["a", "b", &format!("new-{mode}")] {
            cluster.update(host);
            let found = fs::metadata(cluster.path(host, "keys")).unwrap();
            assert_eq!(found.permissions().mode() & 0o777, mode, "{host}");
        }
    }
}

#[test]
fn files_of_earlier_previews_last_until_an_apply_with_actions() {
    let cluster = Cluster::new();
    cluster.apply("a", &[("x", "1")]);
    let previews = cluster.storage("a").path(PREVIEWS);
    fs::create_dir(&previews).unwrap();
    let bundle = cluster.stage("a", &[("x", "comment")], &[], false);
    cluster.commit(|home| home.upload = bundle);
    assert_eq!(cluster.files("a"), ["x=comment"]);
    assert!(previews.exists());
    cluster.apply("a", &[("x", "2")]);
    assert!(!previews.exists());
}

#[test]
fn unchanged_files_are_not_stored_again() {
    let cluster = Cluster::new();
    cluster.apply("a", &[("x", "1"), ("y", "2")]);
    let home = cluster.log.borrow().home.clone();
    cluster.capture("a", u64::MAX);
    assert_eq!(cluster.log.borrow().home, home);
    assert_eq!(cluster.plan("b", &[("x", "1"), ("y", "2")]), None);
    cluster.generate("b", "z", "3");
    cluster.apply("b", &[("x", "1"), ("y", "changed")]);
    assert_eq!(*cluster.memory.puts.lock().unwrap(), 4);
}

#[test]
fn upload_with_the_same_size_and_time_is_stored() {
    let cluster = Cluster::new();
    let metadata = [v1::FileMetadata {
        name: "x".to_owned(),
        mode: 0o644,
        modified_ns: 1_000_000_000,
        ..Default::default()
    }];
    for content in ["1", "2"] {
        let bundle = cluster.plan_with("a", &[("x", content)], &metadata);
        cluster.commit(|home| home.upload = bundle);
        assert_eq!(cluster.files("b"), [format!("x={content}")]);
    }
}

#[test]
fn generated_file_with_the_same_size_and_time_is_stored_and_planned_with() {
    let cluster = Cluster::new();
    cluster.apply("a", &[]);
    for content in ["1", "2"] {
        let apply = cluster.storage("a").path(APPLY);
        tree::write(
            &apply,
            Path::new("x"),
            content.as_bytes(),
            0o644,
            UNIX_EPOCH,
        )
        .unwrap();
        cluster.capture("a", u64::MAX);
        assert_eq!(cluster.files("b"), [format!("x={content}")]);
        cluster.plan("a", &[]);
        let planned = fs::read_to_string(cluster.storage("a").path(PLAN).join("x"));
        assert_eq!(planned.unwrap(), content);
    }
}

#[test]
fn file_that_an_action_writes_during_a_plan_survives_the_upload() {
    let cluster = Cluster::new();
    cluster.apply("a", &[("x", "1"), ("dropped", "2"), ("edited", "3")]);
    let bundle = cluster.plan("a", &[("x", "new"), ("edited", "3")]);
    cluster.generate("a", "key", "secret");
    cluster.generate("a", "edited", "by the action");
    cluster.commit(|home| home.upload = bundle);
    for host in ["a", "b"] {
        assert_eq!(
            cluster.files(host),
            ["edited=by the action", "key=secret", "x=new"]
        );
    }
}

#[test]
fn file_that_stops_being_temporary_survives_the_cleanup_of_the_earlier_run() {
    let cluster = Cluster::new();
    let files = [("built", "1")];
    let metadata = |is_temporary| v1::FileMetadata {
        name: "built".to_owned(),
        mode: 0o644,
        modified_ns: 1_000_000_000,
        is_temporary,
        ..Default::default()
    };
    let bundle = cluster.plan_with("a", &files, &[metadata(true)]);
    cluster.commit(|home| home.upload = bundle);
    cluster.update("a");
    cluster.log.borrow_mut().settled_revision = 1;

    let bundle = cluster.plan_with("a", &files, &[metadata(false)]);
    cluster.on("a", |cache| cache.remove_temporary(&cluster.log.borrow()));
    cluster.commit(|home| home.upload = bundle);
    assert_eq!(cluster.files("a"), ["built=1"]);
}

#[test]
fn returning_host_catches_up_and_keeps_what_it_has_not_stored() {
    let cluster = Cluster::new();
    cluster.apply("a", &[("x", "1")]);
    cluster.generate("a", "old", "1");
    cluster.generate("a", "key", "first");
    fs::write(cluster.path("a", "late"), "unstored").unwrap();
    cluster.apply("b", &[("y", "2")]);
    fs::remove_file(cluster.path("b", "old")).unwrap();
    cluster.generate("b", "key", "second");
    assert_eq!(cluster.files("a"), ["key=second", "late=unstored", "y=2"]);
}

#[test]
fn snapshot_that_commits_late_reverts_nothing() {
    let cluster = Cluster::new();
    cluster.apply("a", &[("x", "1")]);
    fs::write(cluster.path("a", "log"), "first").unwrap();
    let mut delayed = None;
    let record = |snapshot: Snapshot| {
        delayed = Some(snapshot.id);
        Err(io::ErrorKind::HostUnreachable.into())
    };
    let read = || cluster.log.borrow().clone();
    assert!(cluster.on("a", |cache| Ok(
        cache.capture(read, || Ok(Room::UNLIMITED), record).is_err()
    )));
    fs::write(cluster.path("a", "log"), "second").unwrap();
    cluster.commit(|home| home.snapshot = delayed);
    assert_eq!(cluster.files("a"), ["log=second", "x=1"]);
}

#[test]
fn files_past_the_quota_are_named_once_and_stay() {
    let cluster = Cluster::new();
    cluster.apply("a", &[("x", "an upload has its own limit")]);
    fs::write(cluster.path("a", "build"), "0123456789").unwrap();
    fs::write(cluster.path("a", "key"), "k").unwrap();
    assert_eq!(cluster.capture("a", 10), ["build"]);
    fs::write(cluster.path("a", "other"), "o").unwrap();
    assert_eq!(cluster.capture("a", 9), [""; 0]);
    cluster.apply("b", &[("x", "2")]);
    assert_eq!(cluster.files("b"), ["key=k", "other=o", "x=2"]);
    assert_eq!(
        cluster.files("a"),
        ["build=0123456789", "key=k", "other=o", "x=2"]
    );
}

#[test]
fn restored_log_takes_the_directory_back_and_retains_the_newer_files() {
    let cluster = Cluster::new();
    cluster.apply("a", &[("x", "1")]);
    cluster.generate("a", "key", "first");
    let mut backup = cluster.log.borrow().clone();
    cluster.generate("a", "key", "second");
    cluster.apply("a", &[("x", "2")]);
    backup.cluster_id.push_str(".1");
    cluster.log.replace(backup);
    assert_eq!(cluster.files("a"), ["key=first", "x=1"]);
    let retained = cluster.storage("a").retained(cluster.stack.id).join("key");
    assert_eq!(fs::read_to_string(retained).unwrap(), "second");
}

#[test]
fn plan_starts_afresh_if_no_member_has_the_files() {
    let cluster = Cluster::new();
    cluster.apply("a", &[("x", "1")]);
    cluster.generate("a", "key", "lost");
    cluster.memory.bundles.lock().unwrap().clear();
    cluster.apply("b", &[("x", "1")]);
    assert_eq!(cluster.files("c"), ["x=1"]);
}

#[test]
fn home_stores_its_files_again_if_the_store_has_lost_them() {
    let cluster = Cluster::new();
    cluster.apply("a", &[("x", "1")]);
    cluster.generate("a", "key", "secret");
    cluster.memory.bundles.lock().unwrap().clear();
    cluster.memory.files.lock().unwrap().clear();
    cluster.capture("a", u64::MAX);
    let snapshot = cluster.log.borrow().home.as_ref().unwrap().snapshot;
    assert!(cluster.memory.contains(snapshot.unwrap()));
    cluster.apply("a", &[("x", "1")]);
    assert_eq!(cluster.files("b"), ["key=secret", "x=1"]);
}

#[test]
fn late_create_brings_its_files_to_the_new_home() {
    let cluster = Cluster::new();
    cluster.apply("a", &[("x", "1")]);
    cluster.generate("a", "image", "old");
    fs::write(cluster.path("a", "image"), "written before the freeze").unwrap();
    cluster.generate("b", "key", "stored");
    fs::write(cluster.path("b", "running"), "unstored").unwrap();
    cluster.capture("a", u64::MAX);
    let all = [
        "image=written before the freeze",
        "key=stored",
        "running=unstored",
        "x=1",
    ];
    assert_eq!(cluster.files("b"), all);
}
