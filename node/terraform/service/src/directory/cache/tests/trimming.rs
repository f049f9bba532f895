//! Trims a stack's directory, and uses it again.

use super::*;
use crate::directory::spared::NamedPaths;
use crate::directory::storage::TRIMMED;

impl Cluster {
    /// Applies an upload that is large enough to be trimmed, with `note` in `lib/note`.
    fn apply_large(&self, host: &str, note: &str) {
        let large = "x".repeat(300_000);
        let files = [("large", &*large), ("lib/note", note), ("run.sh", "1")];
        self.apply(host, &files);
    }

    /// Returns the paths that remain.
    fn trim(&self, host: &str, spared: &[&str]) -> Vec<String> {
        let spared = || {
            let mut named = NamedPaths::default();
            named
                .absolute
                .extend(spared.iter().map(ToString::to_string));
            Ok(named)
        };
        self.on(host, |cache| cache.trim(&self.log.borrow(), spared));
        Vec::from_iter(self.tree(host).keys().map(|it| it.display().to_string()))
    }

    fn tree(&self, host: &str) -> Tree {
        tree::scan(&self.path(host, "")).unwrap()
    }

    fn read(&self, host: &str, name: &str) -> String {
        self.update(host);
        fs::read_to_string(self.path(host, name)).unwrap()
    }
}

#[test]
fn only_unchanged_uploads_go_and_they_come_back_as_they_were() {
    let cluster = Cluster::new();
    cluster.apply_large("a", "1");
    cluster.generate("a", "key", "stored");
    cluster.generate("a", "run.sh", "edited by an action");
    fs::write(cluster.path("a", "late"), "unstored").unwrap();
    let whole = cluster.tree("a");
    assert_eq!(cluster.trim("a", &[]), ["key", "late", "run.sh"]);
    cluster.update("a");
    assert_eq!(cluster.tree("a"), whole);
    assert_eq!(cluster.read("a", "lib/note"), "1");
}

#[test]
fn edit_that_keeps_the_size_and_time_stays() {
    let cluster = Cluster::new();
    cluster.apply_large("a", "1");
    let path = cluster.path("a", "lib/note");
    let modified = fs::metadata(&path).unwrap().modified().unwrap();
    tree::write(
        &cluster.path("a", ""),
        Path::new("lib/note"),
        b"2",
        0o644,
        modified,
    )
    .unwrap();
    assert_eq!(cluster.trim("a", &[]), ["lib", "lib/note"]);
}

#[test]
fn small_uploads_named_paths_and_files_that_the_store_lacks_stay() {
    let cluster = Cluster::new();
    cluster.apply("a", &[("small", "1")]);
    assert_eq!(cluster.trim("a", &[]), ["small"]);
    cluster.apply_large("a", "note");
    let script = FileId(blake3::hash(b"1").into());
    cluster.memory.files.lock().unwrap().remove(&script);
    assert_eq!(cluster.trim("a", &["lib"]), ["lib", "lib/note", "run.sh"]);
}

#[test]
fn trimming_deletes_nothing_from_the_stack() {
    let cluster = Cluster::new();
    cluster.apply_large("a", "1");
    cluster.capture("a", u64::MAX);
    let home = cluster.log.borrow().home.clone();
    cluster.trim("a", &[]);
    cluster.capture("a", u64::MAX);
    cluster.trim("a", &[]);
    cluster.apply_large("a", "1");
    let after = cluster.log.borrow().home.clone().unwrap();
    assert_eq!(
        (after.upload, after.snapshot),
        home.map(|it| (it.upload, it.snapshot)).unwrap()
    );
}

#[test]
fn file_that_an_action_has_deleted_does_not_come_back() {
    let cluster = Cluster::new();
    cluster.apply_large("a", "1");
    fs::remove_file(cluster.path("a", "run.sh")).unwrap();
    cluster.capture("a", u64::MAX);
    cluster.trim("a", &[]);
    assert_eq!(cluster.read("a", "lib/note"), "1");
    assert!(!cluster.path("a", "run.sh").exists());
}

#[test]
fn upload_that_was_staged_before_the_trim_is_installed_whole() {
    let cluster = Cluster::new();
    cluster.apply_large("a", "1");
    let bundle = cluster.plan("a", &[("lib/note", "2"), ("run.sh", "1")]);
    cluster.trim("a", &[]);
    cluster.commit(|home| home.upload = bundle);
    assert_eq!(cluster.files("a"), ["lib/note=2", "run.sh=1"]);
}

#[test]
fn earlier_home_follows_without_its_collected_files_and_stays_trimmed() {
    let cluster = Cluster::new();
    cluster.apply_large("a", "old");
    cluster.trim("a", &[]);
    cluster.apply_large("b", "new");
    cluster.generate("b", "key", "secret");
    let old = FileId(blake3::hash(b"old").into());
    cluster.memory.files.lock().unwrap().remove(&old);
    cluster.on("a", |cache| cache.follow(&cluster.log.borrow()));
    assert_eq!(
        Vec::from_iter(cluster.tree("a").into_keys()),
        [Path::new("key")]
    );
    assert!(cluster.on("a", |cache| cache.is_stored()));
    assert_eq!(cluster.read("a", "lib/note"), "new");
}

#[test]
fn next_apply_replaces_lost_files_and_keeps_the_generated_ones() {
    let cluster = Cluster::new();
    cluster.apply_large("a", "1");
    cluster.generate("a", "key", "secret");
    cluster.trim("a", &[]);
    cluster.memory.files.lock().unwrap().clear();
    let updated = cluster.on("a", |cache| Ok(cache.update(&cluster.log.borrow())));
    assert_eq!(updated.unwrap_err().kind(), io::ErrorKind::NotFound);
    cluster.apply_large("a", "2");
    assert_eq!(cluster.read("a", "key"), "secret");
    assert_eq!(cluster.read("a", "large").len(), 300_000);
}

#[test]
fn files_that_a_power_loss_has_emptied_are_restored_again() {
    let cluster = Cluster::new();
    cluster.apply_large("a", "1");
    cluster.trim("a", &[]);
    cluster.update("a");
    fs::write(cluster.path("a", "lib/note"), "").unwrap();
    assert_eq!(
        cluster.read("a", "lib/note"),
        "",
        "an action may empty a file"
    );
    fs::write(
        cluster.storage("a").path(TRIMMED),
        "restored in another boot",
    )
    .unwrap();
    assert_eq!(cluster.read("a", "lib/note"), "1");
}
