//! Thousands of random histories on one thread: many engines, one log, lost, late and doubled reports, changes at
//! random moments, with every law checked after every entry and the world as the last judge.
//!
//! `ANNEAL_SIM_SEEDS=N` runs N seeds, from `ANNEAL_SIM_FIRST` on (0); `ANNEAL_SIM_SEED=S` runs one. A failing history is
//! shrunk and printed; with `ANNEAL_SIM_STORIES=DIR` it is written there too, and the run goes on.

use anneal_simulation::{config::Config, harness, leads::Leads};

/// Seeds of an ordinary test run: what fits well under two minutes on one core.
const ORDINARY_SEEDS: u64 = 2_000;

/// What must have happened at least once in a run of [`ORDINARY_SEEDS`]: a fault that never came was not survived.
const DEMANDED: &[&str] = &[
    "a call outlives its time",
    "a certificate is revoked",
    "a certificate is revoked once more",
    "a chunk is assigned",
    "a cone waits to be told",
    "a cone waits to hear",
    "a create stops half-way",
    "a deadline fires",
    "a delete is assigned",
    "a difference is observed",
    "a failed resource is retried by hand",
    "a failure is outwaited",
    "a host is being forgotten",
    "a host is forgotten",
    "a host vanishes",
    "a late effect lands",
    "a late physical id is kept",
    "a look ends without a verdict",
    "a look finds nothing",
    "a look finds something else",
    "a look finds what was aimed at",
    "a look is assigned",
    "a make is assigned",
    "a name is taken",
    "a person resolves what is on hold",
    "a provider demands a replacement",
    "a queue is carried on",
    "a report arrives twice",
    "a report counts",
    "a report is late",
    "a request is sent again",
    "a staged change is committed",
    "a stack is cancelled",
    "a stack is deleted",
    "a stack is paused",
    "a stack is resumed",
    "a stack is rolled back by hand",
    "a stack is rolled back by itself",
    "a stack is wanted back while it is being deleted",
    "a stale assign is proposed",
    "a stale observation is dropped",
    "a state is loaded from rows",
    "an access token is created",
    "an access token is revoked",
    "an assignment is declined",
    "a revocation is forgotten after the certificate's end",
    "a successor is looked at after its predecessor's deletion",
    "an earlier definition is made again",
    "an earlier leader's entry is committed late",
    "an engine comes back at once",
    "an engine drains",
    "an engine freezes or thaws",
    "an engine is expired",
    "an engine is lost",
    "an engine is lost after the effect",
    "an engine is lost before the effect",
    "an engine is lost, its effect lands later",
    "an expired access token is forgotten",
    "an inadmissible assign is refused",
    "an object is changed by hand",
    "an object vanishes",
    "an update finds nothing",
    "call aborted at the end of lease or time",
    "engine declines what was superseded",
    "history is being forgotten",
    "history is expired",
    "made, but not well",
    "no verdict after the effect",
    "no verdict, no effect",
    "no verdict, the effect comes later",
    "provider fails before any effect",
    "rejected: too many resources",
    "something happens while a cone waits to hear",
    "what was half told is settled no more",
];

/// Histories in which something was wrong once, and what.
const TOLD_BEFORE: &[(u64, &str)] = &[
    (113_913, "hard from early on"),
    (122_251, "hard from early on"),
    (133_018, "hard from early on"),
    (200_128, "hard from early on"),
    (
        231_933,
        "what was retained is reported once more, and is not to be deleted for that",
    ),
    (
        307_285,
        "a refused staged change, dropped item by item, was taken for a state that never rests",
    ),
    (
        313_935,
        "a revision that retains and the next one that removes are taken in by one entry",
    ),
    (
        330_655,
        "a deposed object is removed by hand while what is protected holds up its deletion",
    ),
    (
        294_017,
        "what is retained goes after those that go before it, in whatever order they are seen",
    ),
    (
        347_055,
        "a staged change that expired is dropped item by item",
    ),
    (
        438_622,
        "a look answers with one late id, and the other goes with its instance",
    ),
    (
        439_293,
        "a person's word overwrites an id that was heard of meanwhile",
    ),
    (
        479,
        "something settles upon what has yet to hear, and is about to move off it: a circle",
    ),
    (
        607_007,
        "a late report puts in doubt what runs, and the order of looks moves",
    ),
    (617_255, "an effect lands on a host that is gone for good"),
    (
        910_345,
        "what made way for a successor goes, though none is wanted any more",
    ),
    (
        947_752,
        "it settles within an entry that then takes in the next change",
    ),
    (
        733_985,
        "a create that may have been made keeps alive who holds its name, and waits for it",
    ),
    (
        5_007_759,
        "a second object of a call that outlived its time, of which nobody was told",
    ),
    (
        6_092_747,
        "a create stops half-way without a name for what it left, and the id of an earlier one is heard of",
    ),
    (
        6_114_625,
        "a name is held by what waits for a successor that can't have its own, and a person has removed it",
    ),
    (
        9_017_669,
        "a second object of a call that outlived its time is deleted, of two of which the other was stood on, and has vanished",
    ),
    (
        9_054_916,
        "a call has its effect in the last millisecond of its time, in which a look has seen nothing",
    ),
];

/// The leader of the simulation itself, which proposes at random.
fn own_leader(_: &Config) -> Option<Box<dyn Leads>> {
    None
}

#[test]
fn histories_that_failed_once_keep_every_law() {
    for (seed, what) in TOLD_BEFORE {
        for config in [Config::draw(*seed), Config::draw(*seed).at_first_level()] {
            if let Err(story) = harness::examine(*seed, &config, own_leader) {
                panic!("{what}: {story}");
            }
        }
    }
}

#[test]
fn histories_in_which_objects_are_taken_over_keep_every_law() {
    let draw = |seed| Config::draw(seed).with_imports();
    let (coverage, _) = harness::examine_many(ORDINARY_SEEDS / 4, draw, own_leader);
    let demanded = ["an import is asked for", "an object is taken over"];
    assert_eq!(coverage.missing(&demanded), Vec::<&str>::new());
}

#[test]
fn histories_with_equal_ids_in_different_scopes_keep_every_law() {
    let draw = |seed| Config::draw(seed).with_scoped_ids();
    let (coverage, _) = harness::examine_many(ORDINARY_SEEDS / 4, draw, own_leader);
    let demanded = ["a late physical id is kept", "a create stops half-way"];
    assert_eq!(coverage.missing(&demanded), Vec::<&str>::new());
}

#[test]
fn histories_in_which_resources_are_renamed_keep_every_law() {
    let draw = |seed| Config::draw(seed).with_renames();
    let (coverage, _) = harness::examine_many(ORDINARY_SEEDS / 4, draw, own_leader);
    let demanded = ["an object stays under another name"];
    assert_eq!(coverage.missing(&demanded), Vec::<&str>::new());
}

#[test]
fn histories_in_which_objects_are_made_anew_keep_every_law() {
    let draw = |seed| Config::draw(seed).with_objects_made_anew(seed);
    let (coverage, _) = harness::examine_many(ORDINARY_SEEDS / 2, draw, own_leader);
    let demanded = ["an object goes before what it refers to"];
    assert_eq!(coverage.missing(&demanded), Vec::<&str>::new());
}

#[test]
fn histories_in_which_calls_outlive_engines_keep_every_law() {
    let draw = |seed| Config::draw(seed).with_calls_that_outlive_engines(seed);
    let (coverage, _) = harness::examine_many(ORDINARY_SEEDS / 2, draw, own_leader);
    let demanded = ["a lost call is waited for", "a host is forgotten"];
    assert_eq!(coverage.missing(&demanded), Vec::<&str>::new());
}

#[test]
fn histories_in_which_actions_end_with_signals_and_resources_wait_at_hooks_keep_every_law() {
    let draw = |seed| Config::draw(seed).with_signals();
    let (coverage, _) = harness::examine_many(ORDINARY_SEEDS / 4, draw, own_leader);
    let demanded = [
        "a hook after a create is cleared",
        "a hook after a deletion is cleared",
        "a hook after an update is cleared",
        "a hook before a create is cleared",
        "a hook before a deletion is cleared",
        "a hook before an update is cleared",
        "an action ends with a signal",
        "an action waits for a signal",
        "an instance is signalled",
        "no signal comes in time",
    ];
    assert_eq!(coverage.missing(&demanded), Vec::<&str>::new());
}

#[test]
fn histories_in_which_stacks_are_operated_keep_every_law() {
    let draw = |seed| Config::draw(seed).with_operations();
    let (coverage, _) = harness::examine_many(ORDINARY_SEEDS / 4, draw, own_leader);
    let demanded = ["a stack is abandoned", "an object is marked"];
    assert_eq!(coverage.missing(&demanded), Vec::<&str>::new());
}

#[test]
fn random_histories_keep_every_law() {
    let (coverage, count) = harness::examine_many(ORDINARY_SEEDS, Config::draw, own_leader);
    if count >= ORDINARY_SEEDS {
        assert_eq!(
            coverage.missing(DEMANDED),
            Vec::<&str>::new(),
            "never happened"
        );
    }
}
