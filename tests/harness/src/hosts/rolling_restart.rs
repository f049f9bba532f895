//! Restarts every host in turn while clients apply their stacks.

use std::{collections::BTreeMap, time::Duration};

use super::{
    fleet::{Fleet, Programs},
    journal::{Action, Event, Kind},
    stack::{Client, Stack},
};
use crate::{TEST_TIMEOUT, poll};

/// The members' `--drain-timeout`, which no call reaches even on a busy machine.
const DRAIN: Duration = Duration::from_secs(60);
/// How long each call takes.
const PACE: Duration = Duration::from_millis(500);

/// Applies each of `stacks` stacks once during the restart of each of the three hosts. Returns the
/// number of plans that each host ran.
///
/// # Panics
///
/// Panics if a client fails, or if the journal shows a violation.
pub fn rolling_restart(programs: Programs<'_>, stacks: usize) -> BTreeMap<String, usize> {
    let mut fleet = Fleet::start(programs, DRAIN);
    fleet.cloud.set_pace(PACE);
    let mut stacks = Vec::from_iter((0..stacks).map(|it| Stack::new(&format!("shop{it}"))));
    for position in 0..fleet.hosts.len() {
        let clients = Vec::from_iter(stacks.iter().map(|stack| stack.request(&fleet)));
        let id = fleet.hosts[position].id().to_owned();
        // A host that is the home of no stack never makes a call. That host stops once the stacks
        // have reached their last resource.
        let _ = poll(TEST_TIMEOUT, || {
            let mut calls = fleet.cloud.running().into_iter();
            calls.any(|call| call.host == id || call.kind == Kind::Server)
                || clients.iter().any(Client::has_exited)
        });
        fleet.note(&format!("{id} stops"));
        fleet.host(&id).stop();
        fleet.note(&format!("{id} starts"));
        fleet.host(&id).start();
        fleet.wait_until_healthy();
        for (stack, client) in stacks.iter_mut().zip(clients) {
            client.succeed();
            stack.edit(Kind::Database, Action::Update);
            stack.edit(Kind::Script, Action::Create);
        }
    }
    fleet.assert_no_violations();
    let mut plans = BTreeMap::new();
    for event in fleet.cloud.journal() {
        if let Event::Planned { host, .. } = event {
            *plans.entry(host).or_default() += 1;
        }
    }
    plans
}
