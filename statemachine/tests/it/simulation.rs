//! Runs thousands of randomized simulations (histories) on a single thread. Each has multiple
//! engines, reports that are lost, late or duplicated, and changes at random times. All invariants
//! are checked after every log entry, and the simulated world is checked at the end.
//!
//! `ANNEAL_SIM_SEEDS=N` runs N seeds, starting at `ANNEAL_SIM_FIRST` (default 0).
//! `ANNEAL_SIM_SEED=S` runs a single seed. A failing history is shrunk and printed. With
//! `ANNEAL_SIM_STORIES=DIR`, its trace is written to that directory and the run continues.
//! `ANNEAL_SIM_SHRINK=0` skips the shrinking.

use anneal_simulation::{config::Config, dispatcher::SimDispatcher, harness};
use anneal_statemachine::level::NEWEST;

/// Number of seeds under `make test-long`, chosen to finish in well under two minutes on one core.
const SEEDS: u64 = 2_000;

/// Events that must occur at least once in a run of [`SEEDS`] histories.
const REQUIRED_EVENTS: &[&str] = &[
    "a call overruns its deadline",
    "a certificate is revoked",
    "a certificate is revoked again",
    "a chunk is assigned",
    "settle notifications are pending",
    "unsettle notifications are pending",
    "a create fails partway",
    "a deadline fires",
    "a delete is assigned",
    "drift is observed",
    "a failed resource is retried manually",
    "a failure is retried automatically",
    "a host is being forgotten",
    "a host is forgotten",
    "a host vanishes",
    "a late call takes effect",
    "a late physical id is recorded",
    "a probe is indeterminate",
    "a probe finds no object",
    "a probe finds a different state",
    "a probe finds the target state",
    "a probe is assigned",
    "a create or update is assigned",
    "a name is already in use",
    "an operator resolves an instance on hold",
    "a provider requires a replacement",
    "queued work is advanced",
    "a report arrives twice",
    "a report is applied",
    "a report is late",
    "a request is resent",
    "a staged change is committed",
    "a stack is cancelled",
    "a stack is deleted",
    "a stack is paused",
    "a stack is resumed",
    "a stack is rolled back manually",
    "a stack is rolled back automatically",
    "a stack is redeclared during its deletion",
    "a stale assignment is proposed",
    "a stale observation is dropped",
    "the state is reloaded from rows",
    "an access token is created",
    "an access token is revoked",
    "an assignment is declined",
    "the revocation of an expired certificate is removed",
    "a successor is probed after its predecessor's deletion",
    "a resource falls back to its previous definition",
    "a previous leader's entry is committed late",
    "an engine restarts immediately",
    "an engine drains",
    "an engine freezes or thaws",
    "an engine is expired",
    "an engine is lost",
    "an engine is lost after the effect",
    "an engine is lost before the effect",
    "an engine is lost and its call takes effect later",
    "an expired access token is removed",
    "an inadmissible assignment is rejected",
    "an object is changed out of band",
    "an object is deleted out of band",
    "an update finds no object",
    "a call is aborted at its lease end or deadline",
    "an engine declines a superseded assignment",
    "expired history is being removed",
    "history is expired",
    "an applied object is unhealthy",
    "an interrupted call has taken effect",
    "an interrupted call has no effect",
    "an interrupted call takes effect later",
    "a provider fails before any effect",
    "rejected: too many resources",
    "an instance's dependencies are paged",
    "declared dependencies have their own row",
    "an entry is applied while unsettle notifications are pending",
    "a resource unsettles while settle notifications are pending",
];

/// Seeds that failed in the past, each with a description of the failure.
const REGRESSION_SEEDS: &[(u64, &str)] = &[
    (113_913, "early regression seed"),
    (122_251, "early regression seed"),
    (133_018, "early regression seed"),
    (200_128, "early regression seed"),
    (
        231_933,
        "a retained object is reported again and must not be deleted as a result",
    ),
    (
        307_285,
        "incrementally dropping a rejected staged change was mistaken for a livelock",
    ),
    (
        313_935,
        "a single entry applies both a revision that retains a resource and the next \
         revision, which removes it",
    ),
    (
        330_655,
        "a deposed object is deleted out of band while a protected resource blocks its deletion",
    ),
    (
        294_017,
        "a retained instance is released after the instances that precede it, in any \
         evaluation order",
    ),
    (347_055, "an expired staged change is dropped incrementally"),
    (
        438_622,
        "a probe returns one of two late ids, and the other id is removed with its instance",
    ),
    (
        439_293,
        "an operator's resolution overwrites an id that was reported in the meantime",
    ),
    (
        479,
        "a resource settles on a dependency that has not yet been notified of a change, \
         creating a cycle",
    ),
    (
        607_007,
        "a late report makes a running instance unknown, which changes the probe order",
    ),
    (
        617_255,
        "a late call takes effect on a permanently lost host",
    ),
    (
        910_345,
        "a delete-before-create continues although the replacement is no longer desired",
    ),
    (
        947_752,
        "a resource settles in an entry that then applies the next queued change",
    ),
    (
        733_985,
        "a create with an unknown outcome both waits for the holder of its name and blocks \
         that holder's deletion",
    ),
    (
        5_007_759,
        "a call overruns its deadline and creates a duplicate object that is never reported",
    ),
    (
        6_092_747,
        "a create fails partway without an id, and then the id of an earlier create is reported",
    ),
    (
        6_114_625,
        "a name is held by an instance that was deleted out of band and waits for a \
         successor whose own name is in use",
    ),
    (
        9_017_669,
        "a duplicate from an overrunning call is deleted after the object that dependents \
         used has vanished",
    ),
    (
        9_054_916,
        "a call takes effect in the last millisecond of its deadline, after a probe found no \
         object",
    ),
];

/// Selects the simulation's built-in random leader.
fn random_leader(_: &Config) -> Option<Box<dyn SimDispatcher>> {
    None
}

#[test]
fn regression_seeds_preserve_invariants() {
    for (seed, description) in REGRESSION_SEEDS {
        // These seeds failed before permits existed, and have other histories with them.
        for level in [0, 2, NEWEST] {
            let config = Config::from_seed(*seed).at_level(level);
            if let Err(trace) = harness::check_seed(*seed, &config, random_leader) {
                panic!("{description}: {trace}");
            }
        }
    }
}

/// A sample of the longer runs below, for `make test` and `make check`.
#[test]
fn short_mixed_run_preserves_invariants() {
    let make_config = |seed| {
        let config = Config::from_seed(seed);
        match seed % 5 {
            0 => config.with_consent(seed),
            1 => config.with_dictated_actions(seed),
            2 => config.with_replace_only_providers(seed),
            _ => config,
        }
    };
    let required = [
        "a create is permitted",
        "an engine is lost after the effect",
    ];
    harness::check_seeds(SEEDS / 20, make_config, random_leader, &required);
}

#[test]
fn imports_preserve_invariants() {
    let make_config = |seed| Config::from_seed(seed).with_imports();
    let required = ["an import is requested", "an object is imported"];
    harness::check_seeds(SEEDS / 4, make_config, random_leader, &required);
}

#[test]
fn recorded_objects_preserve_invariants() {
    let make_config = |seed| Config::from_seed(seed).with_recorded_objects(seed);
    let required = [
        "a current object is recorded",
        "a deposed object is recorded",
        "a postponed object is recorded",
        "a tainted object is recorded",
    ];
    harness::check_seeds(SEEDS / 8, make_config, random_leader, &required);
}

#[test]
fn equal_ids_in_different_scopes_preserve_invariants() {
    let make_config = |seed| Config::from_seed(seed).with_scoped_ids();
    let required = ["a late physical id is recorded", "a create fails partway"];
    harness::check_seeds(SEEDS / 4, make_config, random_leader, &required);
}

#[test]
fn renames_preserve_invariants() {
    let make_config = |seed| Config::from_seed(seed).with_renames();
    let required = ["an instance moves to a renamed resource"];
    harness::check_seeds(SEEDS / 4, make_config, random_leader, &required);
}

#[test]
fn cascading_replacements_preserve_invariants() {
    let make_config = |seed| Config::from_seed(seed).with_replace_only_providers(seed);
    let required = ["a dependent is deleted in a cascade"];
    harness::check_seeds(SEEDS / 2, make_config, random_leader, &required);
}

#[test]
fn deferred_instances_preserve_invariants() {
    let make_config = |seed| Config::from_seed(seed).with_deferred_instances(seed);
    let required = [
        "a dependent's replacement is deferred",
        "a resource is deferred",
        "a stored row lists a removed dependency",
        "an instance is deferred",
    ];
    harness::check_seeds(SEEDS / 8, make_config, random_leader, &required);
}

/// Returns the settings of a run in which each log entry applies only one queued change.
fn with_long_queues(seed: u64) -> Config {
    let config = Config::from_seed(seed);
    let config = match seed % 4 {
        0 => config.with_consent(seed),
        1 => config.with_calls_that_outlive_engines(seed),
        2 => config.with_dictated_actions(seed),
        _ => config,
    };
    Config {
        per_entry: 1,
        max_stack_size: 7,
        ..config.with_replace_only_providers(seed)
    }
}

/// Runs each seed at feature level 3, where it once failed, and at the newest level.
fn assert_seeds_pass(seeds: &[u64], make_config: fn(u64) -> Config) {
    for &seed in seeds {
        for config in [make_config(seed).at_level(3), make_config(seed)] {
            if let Err(trace) = harness::check_seed(seed, &config, random_leader) {
                panic!("{trace}");
            }
        }
    }
}

#[test]
fn long_queues_preserve_invariants() {
    let required = ["an ordered plan is applied in batches"];
    harness::check_seeds(SEEDS / 40, with_long_queues, random_leader, &required);
}

#[test]
fn protection_holds_deletions_while_changes_are_queued() {
    assert_seeds_pass(&[1_469, 1_923, 2_396], with_long_queues);
}

#[test]
fn skipped_instance_is_not_deleted_early() {
    assert_seeds_pass(&[54], with_long_queues);
    let make_config = |seed| Config::from_seed(seed).with_deferred_instances(seed);
    assert_seeds_pass(&[302, 398, 730], make_config);
}

#[test]
fn create_does_not_wait_for_deletion_of_missing_name_holder() {
    assert_seeds_pass(&[2_088], with_long_queues);
}

#[test]
fn rollback_inherits_no_permit_to_replace() {
    assert_seeds_pass(&[2_337], with_long_queues);
    let make_config = |seed| Config::from_seed(seed).with_deferred_instances(seed);
    assert_seeds_pass(&[103], make_config);
}

#[test]
fn permitted_replacement_includes_its_create() {
    assert_seeds_pass(&[2_626], with_long_queues);
    let make_config = |seed| Config::from_seed(seed).with_deferred_instances(seed);
    assert_seeds_pass(&[1_098], make_config);
}

#[test]
fn calls_that_outlive_engines_preserve_invariants() {
    let make_config = |seed| Config::from_seed(seed).with_calls_that_outlive_engines(seed);
    let required = ["a lost call is waited for", "a host is forgotten"];
    harness::check_seeds(SEEDS / 4, make_config, random_leader, &required);
}

#[test]
fn signals_and_hooks_preserve_invariants() {
    let make_config = |seed| Config::from_seed(seed).with_signals();
    let required = [
        "a post-create hook is cleared",
        "a post-delete hook is cleared",
        "a post-update hook is cleared",
        "a pre-create hook is cleared",
        "a pre-delete hook is cleared",
        "a pre-update hook is cleared",
        "a signal completes an action",
        "an action waits for a signal",
        "an instance is signalled",
        "a signal wait times out",
    ];
    harness::check_seeds(SEEDS / 4, make_config, random_leader, &required);
}

#[test]
fn stack_operations_preserve_invariants() {
    let make_config = |seed| Config::from_seed(seed).with_operations();
    let required = ["a stack is abandoned", "an object's health is marked"];
    harness::check_seeds(SEEDS / 4, make_config, random_leader, &required);
}

/// Returns the settings of a run at feature level 2, where consent took the place of permits. Every
/// fifth run begins at level 1, which has neither.
fn with_consent_of_level_2(seed: u64) -> Config {
    let config = Config::from_seed(seed).with_consent(seed).at_level(2);
    match seed % 5 {
        1 => config.upgraded_from(1, seed),
        _ => config,
    }
}

/// Tests the rules that replay a log of feature level 2.
#[test]
fn nothing_is_destroyed_without_consent() {
    let required = [
        "a drift check falsely finds no object",
        "a provider falsely finds no object",
        "a provider falsely requires a replacement",
        "a held cascade is approved",
        "a held deletion is approved",
        "a held recreation is approved",
        "a held repair is approved",
        "a held replacement is approved",
        "a mark destroys a stateful object",
        "a removal destroys a stateful object",
        "a submission destroys a stateful object",
        "an approval destroys a stateful object",
        "an opt-in destroys a stateful object",
    ];
    harness::check_seeds(SEEDS / 8, with_consent_of_level_2, random_leader, &required);
}

#[test]
fn nothing_changes_without_a_permit() {
    let make_config = |seed| Config::from_seed(seed).with_consent(seed);
    let required = [
        "a create is permitted",
        "a held cascade is approved",
        "a held create is approved",
        "a held deletion is approved",
        "a held replacement is approved",
        "a held update is approved",
        "a permit destroys a stateful object",
        "a plan is staged",
        "a rollback destroys a new object",
        "a successor replaces a missing object",
        "a whole template replaces a hold",
        "an error ends its action",
        "an opt-in destroys a stateful object",
        "an unproven leftover is deleted as shown",
        "an update needs a permit",
        "the leftover of a failed create is deleted",
        "the recreation of a missing object is approved",
    ];
    harness::check_seeds(SEEDS / 4, make_config, random_leader, &required);
}

#[test]
fn lost_creates_are_replaced_only_as_planned() {
    let make_config = |seed| Config::from_seed(seed).with_replaced_creates(seed);
    let required = [
        "a lost create is replaced",
        "the object of a lost create is deleted",
    ];
    harness::check_seeds(SEEDS / 2, make_config, random_leader, &required);
}

/// Starts at each earlier feature level, and raises the level to the newest while work is running.
#[test]
fn upgrades_preserve_invariants() {
    let make_config = |seed| {
        let config = Config::from_seed(seed);
        let first = (seed % u64::from(NEWEST)) as u32;
        let config = match first {
            // Level 0 has none of the optional features that `with_consent` enables.
            0 => config,
            _ if seed % 5 == 0 => config.with_dictated_actions(seed),
            _ => config.with_consent(seed),
        };
        config.upgraded_from(first, seed)
    };
    let required = [
        "a held deletion is approved",
        "a held replacement is approved",
        "a permit destroys a stateful object",
        "a rollback destroys a new object",
        "a successor replaces a missing object",
    ];
    harness::check_seeds(SEEDS / 4, make_config, random_leader, &required);
}

#[test]
fn dictated_actions_preserve_invariants() {
    let make_config = |seed| Config::from_seed(seed).with_dictated_actions(seed);
    let required = [
        "a delete waits for a step",
        "an update waits for its group",
        "a deletion is postponed",
        "a failed deletion is undone",
        "a plan deletes an instance first",
        "a skipped instance is not updated",
        "an update waits for a step",
    ];
    harness::check_seeds(SEEDS / 2, make_config, random_leader, &required);
}

#[test]
fn chains_of_updates_preserve_invariants() {
    let make_config = |seed| Config::from_seed(seed).with_chains(seed);
    let required = [
        "a chain of updates is assigned",
        "a follower fails",
        "a follower has unexpected inputs",
        "a follower is declined",
        "a follower is lost",
        "a follower needs a replacement",
        "a follower needs no update",
        "a follower succeeds",
    ];
    harness::check_seeds(SEEDS / 2, make_config, random_leader, &required);
}

#[test]
fn consent_regression_seeds_preserve_invariants() {
    let seeds = [
        (3_197, "an import does not finish a drift repair"),
        (
            20_346,
            "a plan forces the replacement of a protected resource",
        ),
        (24_347, "a type change and a cascade coincide at a restart"),
        (26_738, "a failed create becomes healthy without a report"),
    ];
    for (seed, description) in seeds {
        let config = with_consent_of_level_2(seed);
        if let Err(trace) = harness::check_seed(seed, &config, random_leader) {
            panic!("{description}: {trace}");
        }
    }
}

#[test]
fn random_histories_preserve_invariants() {
    harness::check_seeds(SEEDS, Config::from_seed, random_leader, REQUIRED_EVENTS);
}
