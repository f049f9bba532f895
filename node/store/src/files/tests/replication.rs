//! Commits, fetches and the wait before a membership change.

use std::{
    fs,
    io::ErrorKind,
    time::{Duration, Instant},
};

use super::{Fixture, assert_reads, bundle_of, commit, large_bundle, pattern, voters};
use crate::files::{FileId, encoding::CHUNK_BYTES, fetch::BATCH_FILES};

#[test]
fn committed_files_survive_the_loss_of_the_writer_and_a_restart() {
    let fixture = Fixture::new(&[&[1, 2, 3]]);
    let writer = fixture.start_with_keys(1, "a");
    fixture.start_with_keys(2, "b");
    fixture.dead(3);
    let sizes = [0, CHUNK_BYTES, 9 * CHUNK_BYTES + 1];
    let small = (0..=BATCH_FILES).map(|number| number.to_string().into_bytes());
    let contents: Vec<Vec<u8>> = small.chain(sizes.map(pattern)).collect();
    let bundle = bundle_of(&writer, &Vec::from_iter(contents.iter().map(Vec::as_slice)));
    let id = writer.commit(&bundle).unwrap();

    fixture.dead(1);
    let survivor = fixture.start_with_keys(2, "b");
    assert_eq!(survivor.bundle(id).unwrap(), bundle);
    for content in &contents {
        assert_reads(&survivor, content);
    }
}

#[test]
fn frozen_voter_delays_neither_commits_nor_fetches() {
    let fixture = Fixture::new(&[&[1, 2, 3]]);
    let _frozen = fixture.frozen(1);
    let (writer, _, learner) = (fixture.start(2), fixture.start(3), fixture.start(4));
    let started = Instant::now();
    commit(&writer, &[b"content"]);
    assert_reads(&learner, b"content");
    // A call to a frozen member fails after 5 seconds at the earliest.
    assert!(started.elapsed() < Duration::from_secs(5));
}

#[test]
fn commit_needs_a_majority_of_both_sets_of_voters() {
    let fixture = Fixture::new(&[&[1, 2, 3], &[1, 3, 4]]);
    let (writer, _, _learner) = (fixture.start(1), fixture.start(2), fixture.start(5));
    fixture.dead(3);
    fixture.dead(4);
    let bundle = bundle_of(&writer, &[b"content"]);
    let error = writer.commit(&bundle).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::HostUnreachable);
    let text = error.to_string();
    assert!(
        text.contains("quorum") && text.contains("member 4"),
        "{text}"
    );

    let voter = fixture.start(4);
    writer.commit(&bundle).unwrap();
    assert!(voter.contains(FileId::of(b"content")));
}

#[test]
fn full_disk_fails_a_commit_only_if_the_quorum_needs_that_disk() {
    let fixture = Fixture::new(&[&[1, 2, 3]]);
    let (writer, full) = (fixture.start(1), fixture.start_with_full_disk(2));
    fixture.dead(3);
    let bundle = bundle_of(&writer, &[b"content"]);
    let error = writer.commit(&bundle).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::StorageFull, "{error}");
    let error = full.put(&mut &b"content"[..]).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::StorageFull);
    fixture.start(3);
    writer.commit(&bundle).unwrap();
}

#[test]
fn commit_refuses_a_file_that_no_member_has() {
    let fixture = Fixture::new(&[&[1]]);
    let store = fixture.start(1);
    let mut bundle = bundle_of(&store, &[]);
    bundle.files.insert(FileId::of(b"never stored"), 12);
    assert_eq!(
        store.commit(&bundle).unwrap_err().kind(),
        ErrorKind::NotFound
    );
}

#[test]
fn damaged_file_is_fetched_again() {
    let fixture = Fixture::new(&[&[1, 2]]);
    let (first, second) = (fixture.start(1), fixture.start(2));
    let id = commit(&first, &[b"content"]);
    fixture.refer_to(&[("web", id)]);
    fs::write(fixture.path(1, b"content"), b"damaged").unwrap();
    assert_reads(&first, b"content");
    for store in [&first, &second] {
        assert!(store.fetch_referenced().unwrap().is_empty());
    }

    for member in [1, 2] {
        fs::write(fixture.path(member, b"content"), b"damaged").unwrap();
    }
    let mut read = Vec::new();
    let error = first
        .copy_to(FileId::of(b"content"), &mut read)
        .unwrap_err();
    assert_eq!((error.kind(), read.len()), (ErrorKind::NotFound, 0));
    assert_eq!(second.fetch_referenced().unwrap(), [id].into());

    commit(&first, &[b"content"]);
    assert!(second.fetch_referenced().unwrap().is_empty());
}

#[test]
fn membership_change_waits_until_the_new_voters_have_the_files() {
    let fixture = Fixture::new(&[&[1, 2, 3]]);
    let (writer, _) = (fixture.start(1), fixture.start(2));
    fixture.dead(3);
    let id = commit(&writer, &[b"content"]);
    fixture.refer_to(&[("web", id), ("web", FileId::of(b"lost for good"))]);
    let leader = fixture.start(3);
    let prepare = |limit| {
        let prepared = leader.prepare_voters(voters(&[&[3, 4]]), limit);
        fixture.runtime.block_on(prepared)
    };

    let _frozen = fixture.frozen(4);
    let error = prepare(Duration::from_millis(300)).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::TimedOut);

    fixture.start(4);
    prepare(Duration::from_secs(60)).unwrap();
    for member in [3, 4] {
        assert!(fixture.path(member, b"content").exists());
    }
}

#[test]
fn usage_counts_each_file_of_the_namespace_once() {
    let fixture = Fixture::new(&[&[1]]);
    let store = fixture.start(1);
    let [first, second] = [b"a", b"b"].map(|own| commit(&store, &[b"shared", own]));
    fixture.refer_to(&[("web", first), ("web", second), ("db", second)]);
    let usage = || ["web", "db", "other"].map(|name| store.usage(name).unwrap());
    assert_eq!(usage(), [8, 7, 0]);
    fixture.refer_to(&[("web", first)]);
    assert_eq!(usage(), [7, 0, 0]);
    let of_reviews = |bundles: &[FileId]| {
        let bundles = bundles.iter().copied().collect();
        store.review_usage("web", &bundles).unwrap()
    };
    assert_eq!(of_reviews(&[first, second]), 8);
    assert_eq!(of_reviews(&[second]), 7);
}

#[test]
fn small_change_to_a_large_bundle_stores_and_sends_little() {
    let fixture = Fixture::new(&[&[1, 2, 3]]);
    let writer = fixture.start(1);
    fixture.start(2);
    fixture.dead(3);
    let stored_bytes = || -> u64 {
        let paths = fixture.paths(2).into_iter();
        paths.map(|path| path.metadata().unwrap().len()).sum()
    };
    writer.commit(&large_bundle(&writer, b"one")).unwrap();
    let before = stored_bytes();

    let mut changed = large_bundle(&writer, b"two");
    changed.data.splice(500_000..500_000, *b"another path");
    let id = writer.commit(&changed).unwrap();
    assert!(stored_bytes() - before < before / 8);

    fixture.dead(1);
    fixture.start(2);
    assert!(fixture.start(3).bundle(id).unwrap() == changed);
}
