//! Runs random jobs while hosts restart and fail, and then looks for what the jobs have left.

mod load;

use std::{
    thread,
    time::{Duration, Instant},
};

use anneal_test_harness::{SeededRng, TEST_TIMEOUT, eventually, hosts::HostGroup, poll};

use self::load::Load;
use super::{
    Flags,
    figure::{Figure, Unit, largest},
};
use crate::{Call, Fleet, Outcome, Usage};

/// A host is near its start if its usage is at most this factor times the start, plus the margin.
const GROWTH_FACTOR: f64 = 1.25;
/// Covers caches and the Raft log, which have fixed limits that an idle start does not reach.
const GROWTH_MARGIN_MIB: f64 = 64.0;

/// How long a host may keep a plugin that has no job's credentials. Anneal keeps it for 5 minutes.
const IDLE_PLUGIN_LIMIT: Duration = Duration::from_mins(6);
/// How long a member may keep a stored file that nothing needs. Anneal keeps it for 75 minutes.
const STORED_FILE_LIMIT: Duration = Duration::from_mins(80);

pub(super) fn measure(fleet: &Fleet, flags: &Flags) -> Vec<Figure> {
    thread::sleep(flags.rest());
    let before = fleet.measure(Usage::of);

    let load = &Load::new(fleet);
    let mut rng = SeededRng::from_seed(flags.seed);
    thread::scope(|scope| {
        let faults = scope.spawn(|| inject_faults(fleet, load, Duration::from_mins(flags.minutes)));
        for _ in 0..flags.runners {
            let rng = rng.split();
            scope.spawn(move || load.run_jobs(rng));
        }
        let result = faults.join();
        load.stop();
        result.expect("the hosts recover");
    });
    load.finish();
    // An ordinary apply must repair whatever the cancelled and interrupted jobs have left undone.
    fleet.apply_all(flags.runners());
    let differences = fleet.differences();

    thread::sleep(flags.rest());
    let after = fleet.measure(Usage::of);
    let mut figures = vec![
        Figure::count("jobs that succeeded", load.count(Outcome::Succeeded)),
        Figure::count("cancelled", load.count(Outcome::Cancelled)).at_least(1.0),
        Figure::count("superseded", load.count(Outcome::Superseded)).at_least(1.0),
        Figure::count("stale", load.count(Outcome::Stale)),
        Figure::count(
            "interrupted creates and provisioners",
            load.count(Outcome::Interrupted),
        ),
        Figure::none("failed", load.count(Outcome::Failed)),
        Figure::problems("roots that differ from the cloud", &differences),
        Figure::problems(
            "plans, processes and temporary files left",
            &fleet.leftovers(),
        ),
    ];
    figures.push(Figure::none(
        "idle plugins that never exit",
        lasting_programs(fleet),
    ));
    figures.extend(growth("memory", [&before, &after], |it| it.memory_mib));
    figures.extend(disk_growth([&before, &after], flags.rest()));
    figures
}

/// Waits until only the members are running, and returns the number of processes that remain.
fn lasting_programs(fleet: &Fleet) -> usize {
    let count = || fleet.measure(Usage::programs).into_iter().sum();
    let _ = poll(IDLE_PLUGIN_LIMIT, || count() == 0);
    count()
}

/// The stored files have a target only if the `rest` is long enough for their collection.
fn disk_growth(usages: [&[Usage]; 2], rest: Duration) -> Vec<Figure> {
    if rest >= STORED_FILE_LIMIT {
        return growth("disk", usages, |it| it.disk_mib).into();
    }
    let others = |it: &Usage| it.disk_mib - it.stored_files_mib;
    let mut figures = Vec::from(growth("disk without stored files", usages, others));
    for (time, hosts) in ["before", "afterwards, uncollected"]
        .into_iter()
        .zip(usages)
    {
        let mib = largest(hosts.iter().map(|it| it.stored_files_mib));
        figures.push(Figure::new(format!("stored files {time}"), mib, Unit::Mib));
    }
    figures
}

/// Compares the largest host before and after the jobs.
fn growth(name: &str, usages: [&[Usage]; 2], mib: fn(&Usage) -> f64) -> [Figure; 2] {
    let [before, after] = usages.map(|hosts| largest(hosts.iter().map(mib)));
    let limit = before * GROWTH_FACTOR + GROWTH_MARGIN_MIB;
    [
        Figure::new(format!("largest {name} before"), before, Unit::Mib),
        Figure::new(format!("largest {name} afterwards"), after, Unit::Mib).at_most(limit),
    ]
}

/// Restarts every host after a quarter of `duration`. At half time, loses the leader's host during
/// a change, and replaces the host an eighth of `duration` later.
fn inject_faults(fleet: &Fleet, load: &Load<'_>, duration: Duration) {
    let started = Instant::now();
    let sleep_until = |time: Duration| thread::sleep(time.saturating_sub(started.elapsed()));
    sleep_until(duration / 4);
    load.log("the rolling restart begins");
    fleet.change_hosts(restart_in_turn);
    load.log("the rolling restart ends");

    sleep_until(duration / 2);
    let hold = fleet.gate.hold(Call::is_change);
    // The plugin of a cancelled job may exit before its host is found.
    let lost = eventually("a host makes a change", TEST_TIMEOUT, || {
        let host = hold.calls().iter().find_map(|call| fleet.host_of(call));
        host.ok_or_else(|| "no change".to_owned())
    });
    make_leader(fleet, &lost);
    fleet.change_hosts(|hosts| hosts.host(&lost).lose());
    drop(hold);
    load.log(&format!("{lost} is lost"));
    thread::sleep(duration / 8);
    fleet.change_hosts(|hosts| {
        hosts.replace(&lost);
        hosts.wait_until_healthy();
    });
    load.log(&format!("{lost} is replaced"));
    sleep_until(duration);
}

/// Makes `host` the leader, through which the plans of all jobs pass, and lets the jobs find it.
fn make_leader(fleet: &Fleet, host: &str) {
    let addresses = fleet.measure(|it| (it.id() == host).then(|| it.address().to_owned()));
    let address = addresses.into_iter().flatten().next().expect("a host");
    eventually("the leadership is transferred", TEST_TIMEOUT, || {
        (fleet.admin()).json(&["cluster", "transfer-leader", &address])
    });
    thread::sleep(Duration::from_secs(1));
}

fn restart_in_turn(hosts: &mut HostGroup) {
    for position in 0..hosts.len() {
        hosts[position].stop();
        hosts[position].start();
        hosts.wait_until_healthy();
    }
}
