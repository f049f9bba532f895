//! The files that only a run needs, such as those of a review that Git ignores.

use std::time::Duration;

use super::{Fixture, bundle_of, voters};
use crate::files::{Bundle, FileId, FileStore, lock};

const IGNORED: &[u8] = b"ignored by Git";

/// Commits a bundle with a temporary file, and makes the state refer to the bundle.
fn commit_run(fixture: &Fixture, writer: &FileStore) -> FileId {
    let bundle = Bundle {
        temporary: bundle_of(writer, &[IGNORED]).files,
        ..bundle_of(writer, &[b"tracked"])
    };
    let id = writer.commit(&bundle).unwrap();
    fixture.refer_to(&[("web", id)]);
    id
}

/// Fetches the bundle `id` as a member does that considers its run finished. That leaves the same
/// files and marks as a background fetch of release 0.4.0.
fn fetch_as_finished(fixture: &Fixture, store: &FileStore, id: FileId) {
    lock(&fixture.cluster.finished).insert(id);
    assert!(store.fetch_referenced().unwrap().is_empty());
    assert!(store.contains(FileId::of(b"tracked")) && !store.contains(FileId::of(IGNORED)));
}

fn prepare(fixture: &Fixture, leader: &FileStore, members: &[u64]) {
    let prepared = leader.prepare_voters(voters(&[members]), Duration::from_secs(60));
    fixture.runtime.block_on(prepared).unwrap();
}

#[test]
fn member_fetches_temporary_files_only_while_their_bundle_runs() {
    let fixture = Fixture::new(&[&[1]]);
    let id = commit_run(&fixture, &fixture.start(1));
    let learner = fixture.start(2);
    fetch_as_finished(&fixture, &learner, id);
    lock(&fixture.cluster.finished).clear();
    learner.fetch_referenced().unwrap();
    assert!(fixture.path(2, IGNORED).exists());
}

#[test]
fn promotion_copies_temporary_files_to_a_member_that_has_marked_their_bundle() {
    let fixture = Fixture::new(&[&[1]]);
    let leader = fixture.start(1);
    let id = commit_run(&fixture, &leader);
    // The learner has a state of its own, in which the run stays finished.
    let other = Fixture::new(&[&[1]]);
    *lock(&other.cluster.members) = lock(&fixture.cluster.members).clone();
    other.refer_to(&[("web", id)]);
    fetch_as_finished(&other, &other.start(2), id);
    *lock(&fixture.cluster.members) = lock(&other.cluster.members).clone();

    prepare(&fixture, &leader, &[1, 2]);
    assert!(other.path(2, IGNORED).exists());
}

#[test]
fn removal_repeats_a_search_that_failed_while_the_leaving_member_was_away() {
    let fixture = Fixture::new(&[&[1]]);
    let id = commit_run(&fixture, &fixture.start(1));
    let leader = fixture.start(2);
    fetch_as_finished(&fixture, &leader, id);
    lock(&fixture.cluster.finished).clear();
    *lock(&fixture.cluster.voters) = voters(&[&[1, 2, 3]]);
    fixture.dead(1);
    fixture.start(3);
    // A restored cluster lacks such files for good, so their loss raises no alarm.
    assert!(leader.fetch_referenced().unwrap().is_empty());
    prepare(&fixture, &leader, &[1, 2, 3]);

    fixture.start(1);
    prepare(&fixture, &leader, &[2, 3]);
    for member in [2, 3] {
        assert!(fixture.path(member, IGNORED).exists());
    }
}

#[test]
fn change_of_voters_leaves_the_temporary_files_of_finished_runs_behind() {
    let fixture = Fixture::new(&[&[1]]);
    let leader = fixture.start(1);
    let id = commit_run(&fixture, &leader);
    lock(&fixture.cluster.finished).insert(id);
    fixture.start(2);
    prepare(&fixture, &leader, &[1, 2]);
    assert!(fixture.path(2, b"tracked").exists() && !fixture.path(2, IGNORED).exists());
}

#[test]
fn repeated_commit_copies_the_temporary_files_of_a_finished_run() {
    let fixture = Fixture::new(&[&[1]]);
    let writer = fixture.start(1);
    let id = commit_run(&fixture, &writer);
    fetch_as_finished(&fixture, &fixture.start(2), id);
    *lock(&fixture.cluster.voters) = voters(&[&[1, 2]]);
    assert_eq!(commit_run(&fixture, &writer), id);
    assert!(fixture.path(2, IGNORED).exists());
}
