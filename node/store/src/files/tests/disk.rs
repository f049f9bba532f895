//! Collection, encryption and the format of the data directory.

use std::{
    fs::{self, File},
    time::{Duration, SystemTime},
};

use super::{Fixture, assert_reads, bundle_of, commit, large_bundle, pattern};
use crate::files::{Collector, FileId, collect::GRACE_PASSES, encoding::CHUNK_BYTES};

#[test]
fn file_is_collected_a_grace_period_after_its_last_reference_or_use() {
    let fixture = Fixture::new(&[&[1]]);
    let (store, mut collector) = (fixture.start(1), Collector::default());
    assert!(!collector.is_due(&store));
    let old = commit(&store, &[b"shared", b"old", b"used"]);
    let new = commit(&store, &[b"shared"]);
    let mut run = |passes| (0..passes).for_each(|_| collector.collect(&store).unwrap());
    let exist = || [&b"shared"[..], b"old", b"used"].map(|it| fixture.path(1, it).exists());
    fixture.refer_to(&[("web", old)]);
    run(GRACE_PASSES);
    fixture.refer_to(&[("web", new)]);
    run(GRACE_PASSES);
    assert_eq!(exist(), [true; 3]);

    assert!(store.contains(FileId::of(b"used")));
    run(1);
    assert_eq!(exist(), [true, false, true]);
    run(GRACE_PASSES);
    assert_eq!(exist(), [true, false, false]);
    assert_eq!(fixture.paths(1).len(), 2);
    assert!(!collector.is_due(&store), "an idle store needs no pass");
    bundle_of(&store, &[b"never committed"]);
    assert!(collector.is_due(&store));
}

#[test]
fn missing_listing_suspends_collection() {
    let fixture = Fixture::new(&[&[1]]);
    let (store, mut collector) = (fixture.start(1), Collector::default());
    commit(&store, &[b"content"]);
    fixture.refer_to(&[("web", FileId::of(b"not fetched yet"))]);
    for _ in 0..=GRACE_PASSES {
        collector.collect(&store).unwrap();
    }
    assert_reads(&store, b"content");
}

#[test]
fn parts_of_a_listing_last_as_long_as_their_bundle() {
    let fixture = Fixture::new(&[&[1]]);
    let (store, mut collector) = (fixture.start(1), Collector::default());
    let mut run = || (0..=GRACE_PASSES).for_each(|_| collector.collect(&store).unwrap());
    let bundle = large_bundle(&store, b"content");
    let id = store.commit(&bundle).unwrap();
    fixture.refer_to(&[("web", id)]);
    run();
    assert!(store.bundle(id).unwrap() == bundle);

    fixture.refer_to(&[]);
    run();
    assert_eq!(fixture.paths(1).len(), 0);
}

#[test]
fn files_are_stored_again_after_their_directory_was_deleted() {
    let fixture = Fixture::new(&[&[1]]);
    let store = fixture.start(1);
    let id = commit(&store, &[b"content"]);
    fs::remove_dir_all(fixture.root.path().join("1/files")).unwrap();
    assert!(store.bundle(id).is_err());
    commit(&store, &[b"content"]);
    assert_reads(&store, b"content");
}

#[test]
fn only_a_member_without_peers_collects_old_files_at_startup() {
    for has_peer in [false, true] {
        let fixture = Fixture::new(&[&[1]]);
        commit(&fixture.start(1), &[b"old", b"used", b"recent"]);
        let yesterday = SystemTime::now() - Duration::from_secs(24 * 3600);
        for content in [&b"old"[..], b"used"] {
            let file = File::open(fixture.path(1, content)).unwrap();
            file.set_modified(yesterday).unwrap();
        }
        if has_peer {
            fixture.dead(2);
        }
        let store = fixture.start(1);
        assert!(store.contains(FileId::of(b"used")));
        Collector::default().collect(&store).unwrap();
        let exist = [&b"old"[..], b"used", b"recent"].map(|it| fixture.path(1, it).exists());
        assert_eq!(exist, [has_peer, true, true]);
    }
}

#[test]
fn first_file_raises_the_format_and_only_committed_files_survive_a_restart() {
    let fixture = Fixture::new(&[&[1]]);
    let store = fixture.start(1);
    let format = || fs::read_to_string(fixture.root.path().join("1/VERSION")).unwrap();
    assert_eq!(format(), "1\n");
    assert!(!fixture.root.path().join("1/files").exists());
    commit(&store, &[b"committed"]);
    bundle_of(&store, &[b"only put"]);
    assert_eq!(format(), "5\n");
    let store = fixture.start(1);
    assert_reads(&store, b"committed");
    assert!(!store.contains(FileId::of(b"only put")));
}

#[test]
fn new_key_replaces_the_content_and_the_name_of_every_file() {
    let fixture = Fixture::new(&[&[1]]);
    let (secret, large) = (b"correct-horse-battery-staple", pattern(CHUNK_BYTES + 1));
    let id = commit(&fixture.start(1), &[secret, &large]);
    let mut previous = fixture.paths(1);
    for keys in ["a", "ba"] {
        let store = fixture.start_with_keys(1, keys);
        assert_eq!(store.bundle(id).unwrap().files.len(), 2);
        assert_reads(&store, secret);
        assert_reads(&store, &large);
        let paths = fixture.paths(1);
        assert_eq!(paths.len(), 4, "{paths:?}");
        for path in paths.iter().filter(|path| !path.ends_with("NAMES")) {
            assert!(
                previous
                    .iter()
                    .all(|old| old.file_name() != path.file_name())
            );
            let stored = fs::read(path).unwrap();
            for plain in [&secret[..], &FileId::of(secret).0] {
                assert!(!stored.windows(plain.len()).any(|part| part == plain));
            }
        }
        previous = paths;
    }
    assert_reads(&fixture.start_with_keys(1, "b"), secret);
    assert!(previous.iter().all(|path| path.exists()));
}
