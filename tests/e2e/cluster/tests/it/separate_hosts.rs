//! Tests that a Terraform configuration with files survives the loss of the host that applies it.
//! Use `make chaos-hosts` for longer runs.

use std::{path::Path, thread, time::Duration};

use anneal_test_harness::{
    TEST_TIMEOUT, eventually,
    hosts::{
        Action, Event, Fault, Fleet, Host, Kind, Programs, Stack, Stage, rolling_restart, run_chaos,
    },
    provider,
};

const DRAIN: Duration = Duration::from_secs(5);

fn programs() -> Programs<'static> {
    Programs {
        hosts: Path::new(env!("CARGO_BIN_EXE_hosts")),
        provider: provider(),
    }
}

/// Returns the hosts whose requests for this change have arrived.
fn senders(fleet: &Fleet, kind: Kind, action: Action) -> Vec<String> {
    let events = fleet.cloud.journal().into_iter();
    Vec::from_iter(events.filter_map(|event| match event {
        Event::Arrived(call, _) if (call.kind, call.action) == (kind, action) => Some(call.host),
        _ => None,
    }))
}

#[test]
fn update_and_delete_finish_unattended_after_host_loss() {
    let (mut fleet, mut stack) = (Fleet::start(programs(), DRAIN), Stack::new("shop"));
    stack.request(&fleet).succeed();

    // The server's update reads the file that the provisioner has just generated on the lost host.
    stack.edit(Kind::Script, Action::Create);
    let held = (fleet.cloud).hold("shop", Kind::Server, Action::Update, Stage::BeforeEffect);
    let client = stack.request(&fleet);
    let lost = held.wait().host;
    fleet.host(&lost).lose();
    drop(held);
    client.succeed();
    let updaters = senders(&fleet, Kind::Server, Action::Update);
    assert!(updaters.len() == 1 && updaters[0] != lost, "{updaters:?}");
    assert_eq!(senders(&fleet, Kind::Script, Action::Create), [&*lost; 2]);

    fleet.replace(&lost);
    fleet.wait_until_healthy();
    stack.destroy();
    let held = (fleet.cloud).hold("shop", Kind::Server, Action::Delete, Stage::BeforeEffect);
    let client = stack.request(&fleet);
    fleet.host(&held.wait().host).lose();
    drop(held);
    client.succeed();
    fleet.assert_no_violations();
}

#[test]
fn update_that_shows_its_values_is_repeated_after_a_stop_and_a_loss() {
    let (mut fleet, mut stack) = (Fleet::start(programs(), DRAIN), Stack::new("shop"));
    stack.request(&fleet).succeed();
    stack.edit(Kind::Database, Action::Update);
    stack.edit(Kind::Server, Action::Update);
    let cloud = fleet.cloud.clone();
    let hold = || cloud.hold("shop", Kind::Database, Action::Update, Stage::AfterEffect);
    let held = hold();
    let client = stack.request(&fleet);
    let stopped = held.wait().host;
    fleet.host(&stopped).stop();
    drop(held);
    client.succeed();
    fleet.host(&stopped).start();
    fleet.wait_until_healthy();

    stack.edit(Kind::Database, Action::Update);
    let held = hold();
    let client = stack.request(&fleet);
    fleet.host(&held.wait().host).lose();
    drop(held);
    client.succeed();
    fleet.assert_no_violations();
    assert_eq!(senders(&fleet, Kind::Database, Action::Update).len(), 4);
}

#[test]
fn stopped_delete_moves_without_a_takeover() {
    let (mut fleet, mut stack) = (Fleet::start(programs(), DRAIN), Stack::new("shop"));
    stack.request(&fleet).succeed();
    stack.edit(Kind::Server, Action::Delete);
    let held = (fleet.cloud).hold("shop", Kind::Server, Action::Delete, Stage::AfterEffect);
    let client = stack.request(&fleet);
    fleet.host(&held.wait().host).stop();
    drop(held);
    let output = client.succeed().out;
    assert!(!output.contains("takes over"), "{output}");
    assert_eq!(senders(&fleet, Kind::Server, Action::Delete).len(), 2);
    fleet.assert_no_violations();
}

#[test]
fn rebuilt_host_does_not_repeat_a_create() {
    let (mut fleet, stack) = (Fleet::start(programs(), DRAIN), Stack::new("shop"));
    let held = (fleet.cloud).hold("shop", Kind::Server, Action::Create, Stage::AfterEffect);
    let client = stack.request(&fleet);
    let lost = held.wait().host;
    fleet.host(&lost).lose();
    drop(held);
    fleet.rebuild(&lost);

    assert_eq!(stack.finish(&fleet, client), (1, 1));
    fleet.assert_no_violations();
}

#[test]
fn recreation_waits_for_the_delete_of_a_frozen_host() {
    let (mut fleet, mut stack) = (Fleet::start(programs(), DRAIN), Stack::new("shop"));
    stack.request(&fleet).succeed();
    stack.edit(Kind::Database, Action::Delete);
    let held = (fleet.cloud).hold("shop", Kind::Database, Action::Delete, Stage::BeforeEffect);
    let client = stack.request(&fleet);
    let frozen = held.wait().host;
    fleet.host(&frozen).freeze();
    drop(held);

    eventually("the create waits for the lost call", TEST_TIMEOUT, || {
        let show = ["resource", "show", "shop", "rehearsal_database.main"];
        let database = fleet.anneal(Path::new("/")).json(&show)?;
        let mut reasons = database["reason_details"].as_array().into_iter().flatten();
        (reasons.any(|it| it["code"] == "lost_call").then_some(())).ok_or(database.to_string())
    });
    assert_eq!(senders(&fleet, Kind::Database, Action::Create).len(), 1);
    fleet.host(&frozen).thaw();
    client.succeed();
    let deleters = senders(&fleet, Kind::Database, Action::Delete);
    assert!(deleters.len() == 2 && deleters[1] == frozen, "{deleters:?}");
    fleet.assert_no_violations();
}

#[test]
fn provisioner_that_succeeds_late_keeps_its_files() {
    let (mut fleet, mut stack) = (Fleet::start(programs(), DRAIN), Stack::new("shop"));
    stack.request(&fleet).succeed();
    stack.edit(Kind::Script, Action::Create);
    let held = (fleet.cloud).hold("shop", Kind::Script, Action::Create, Stage::AfterEffect);
    let client = stack.request(&fleet);
    let home = held.wait().host;

    // The provisioner succeeds while no quorum can store its file. The home's progress cannot be
    // observed, but too short a pause only makes this an ordinary interruption.
    let others = |host: &&mut Host| host.id() != home;
    fleet.hosts.iter_mut().filter(others).for_each(Host::freeze);
    drop(held);
    thread::sleep(Duration::from_secs(1));
    fleet.host(&home).freeze();
    fleet.hosts.iter_mut().filter(others).for_each(Host::thaw);
    assert_ne!(client.wait().code, 0);

    fleet.host(&home).thaw();
    fleet.wait_until_healthy();
    stack.finish(&fleet, stack.request(&fleet));
    fleet.assert_no_violations();
}

#[test]
fn rolling_restart_fails_no_client() {
    let plans = rolling_restart(programs(), 3);
    assert!(plans.len() > 1, "a single member ran all plans: {plans:?}");
}

#[test]
fn short_chaos_run_duplicates_and_orphans_nothing() {
    let faults = [
        Fault::LostForEver,
        Fault::RebuiltEmpty,
        Fault::PodStop,
        Fault::Frozen,
    ];
    run_chaos(programs(), 1, 1, &faults);
}
