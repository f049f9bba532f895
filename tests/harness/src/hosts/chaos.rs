//! A seeded run that makes hosts fail during provider calls and provisioners.
//!
//! In each round, every stack is edited and applied. The cloud holds a call of one stack, and the
//! fault hits the host of that call. The other stacks meet the fault wherever they happen to be.

use std::{thread, time::Duration};

use super::{
    cloud::{HeldCall, Stage},
    fleet::{Fleet, LEASE, Programs, TAKEOVER},
    journal::{Action, Call, Event, Kind},
    stack::{Client, Stack},
};
use crate::{SeededRng, TEST_TIMEOUT, eventually, poll};

/// The members' `--drain-timeout`. A held call always outlasts it.
const DRAIN: Duration = Duration::from_secs(5);
/// The time within which another host must take a lost call over.
const TAKEOVER_LIMIT: Duration = Duration::from_secs(90);
/// How long a host stays frozen after the takeover, so that a premature create can happen.
const FROZEN_AFTER_TAKEOVER: Duration = Duration::from_secs(3);
/// The longest time that a change takes to finish, unless it is held.
const MAX_PACE_MS: u64 = 600;

const CALLS: [(Kind, Action); 8] = [
    (Kind::Database, Action::Create),
    (Kind::Database, Action::Update),
    (Kind::Database, Action::Delete),
    (Kind::Script, Action::Create),
    (Kind::Script, Action::Delete),
    (Kind::Server, Action::Create),
    (Kind::Server, Action::Update),
    (Kind::Server, Action::Delete),
];

/// The fault that a held call meets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
#[value(rename_all = "snake_case")]
pub enum Fault {
    /// The call outlasts the lease and the takeover time on a healthy host.
    SlowCall,
    /// The host is lost, and a new host replaces it.
    LostForEver,
    /// The host is lost, and returns with the same host id and an empty disk.
    RebuiltEmpty,
    /// The member gets `SIGTERM`, its plugins die with it, and the host starts again.
    PodStop,
    /// The host is frozen until its call has been taken over.
    Frozen,
}

struct Run {
    fleet: Fleet,
    stacks: Vec<Stack>,
    rng: SeededRng,
}

/// Injects `faults` in a random order into a cluster that runs `stacks` stacks, and then destroys
/// the stacks. Prints each fault and each failure of a client.
///
/// # Panics
///
/// Panics at the first violation.
pub fn run_chaos(programs: Programs<'_>, seed: u64, stacks: usize, faults: &[Fault]) {
    let mut run = Run {
        fleet: Fleet::start(programs, DRAIN),
        stacks: Vec::from_iter((0..stacks).map(|it| Stack::new(&format!("shop{it}")))),
        rng: SeededRng::from_seed(seed),
    };
    let mut faults = faults.to_vec();
    run.rng.shuffle(&mut faults);
    run.request_without_faults();
    for fault in faults {
        run.round(fault);
    }
    run.stacks.retain(|stack| !stack.is_destroyed());
    run.stacks.iter_mut().for_each(Stack::destroy);
    run.request_without_faults();
}

impl Run {
    fn request(&self) -> Vec<Client> {
        Vec::from_iter(self.stacks.iter().map(|stack| stack.request(&self.fleet)))
    }

    fn request_without_faults(&self) {
        for client in self.request() {
            client.succeed();
        }
        self.fleet.assert_no_violations();
    }

    fn round(&mut self, fault: Fault) {
        self.rng.shuffle(&mut self.stacks);
        let ((kind, action), stage) = self.draw_target(fault);
        for stack in &mut self.stacks[1..] {
            edit(stack, &mut self.rng);
        }
        let waits_for_takeover = self.rng.per_mille(500);
        let cloud = self.fleet.cloud.clone();
        cloud.set_pace(Duration::from_millis(self.rng.between(0, MAX_PACE_MS)));

        let held = cloud.hold(self.stacks[0].name(), kind, action, stage);
        let mut clients = self.request().into_iter();
        let client = clients.next().expect("there is a stack");
        let call = held.wait();
        let title = format!("{fault:?} on {}: {kind:?} {action:?}, {stage:?}", call.host);
        println!("{} meets {title}", call.stack);
        self.fleet.note(&title);
        self.inject(fault, held, &call, &client, waits_for_takeover);
        self.fleet.wait_until_healthy();

        let (mut retries, mut resolved) = self.stacks[0].finish(&self.fleet, client);
        // Only a lost create or provisioner has an unknown outcome.
        let may_fail =
            fault != Fault::SlowCall && (action == Action::Create || kind == Kind::Script);
        assert!(may_fail || retries == 0, "{title}: the client failed");
        for (stack, client) in self.stacks[1..].iter().zip(clients) {
            let more = stack.finish(&self.fleet, client);
            (retries, resolved) = (retries + more.0, resolved + more.1);
        }
        // A late request must not undo a success.
        wait_for_calls(&self.fleet, |_| true);
        for stack in &self.stacks {
            cloud.record(stack.expectation());
        }
        self.fleet.assert_no_violations();
        println!("  requests repeated: {retries}, creates resolved: {resolved}");
    }

    /// Edits the first stack, and returns the call to hold.
    fn draw_target(&mut self, fault: Fault) -> ((Kind, Action), Stage) {
        let stack = &mut self.stacks[0];
        // Only the late delete of a reused id can destroy a newer object, so make that case common.
        if fault == Fault::Frozen && !stack.is_destroyed() && self.rng.per_mille(300) {
            stack.edit(Kind::Database, Action::Delete);
            return ((Kind::Database, Action::Delete), Stage::BeforeEffect);
        }
        let stage = self.rng.choose(&[Stage::BeforeEffect, Stage::AfterEffect]);
        let stage = *stage.expect("there are stages");
        (edit(stack, &mut self.rng), stage)
    }

    /// Injects the fault, releases the call, and restores the cluster.
    fn inject(&mut self, fault: Fault, held: HeldCall, call: &Call, client: &Client, waits: bool) {
        let fleet = &mut self.fleet;
        match fault {
            Fault::SlowCall => thread::sleep(LEASE + TAKEOVER * 2),
            Fault::LostForEver | Fault::RebuiltEmpty => fleet.host(&call.host).lose(),
            Fault::PodStop => fleet.host(&call.host).stop(),
            Fault::Frozen => fleet.host(&call.host).freeze(),
        }
        drop(held);
        if fault == Fault::Frozen || (waits && fault != Fault::SlowCall) {
            wait_for_takeover(fleet, call, client);
        }
        match fault {
            Fault::SlowCall => {}
            Fault::LostForEver => fleet.replace(&call.host),
            Fault::RebuiltEmpty => fleet.rebuild(&call.host),
            Fault::PodStop => fleet.host(&call.host).start(),
            Fault::Frozen => {
                thread::sleep(FROZEN_AFTER_TAKEOVER);
                fleet.note(&format!("{} thaws", call.host));
                let late = fleet.cloud.running();
                fleet.host(&call.host).thaw();
                // The user cannot resolve a create whose request is still on its way.
                wait_for_calls(fleet, |call| late.contains(call));
            }
        }
    }
}

/// Edits the stack at random, and returns a call that the next request makes.
fn edit(stack: &mut Stack, rng: &mut SeededRng) -> (Kind, Action) {
    let draw = |rng: &mut SeededRng| *rng.choose(&CALLS).expect("there are calls");
    let (kind, mut action) = draw(rng);
    if stack.is_destroyed() {
        action = Action::Create;
    }
    stack.edit(kind, action);
    if action == Action::Delete && rng.per_mille(250) {
        stack.destroy();
    } else if let other = draw(rng)
        && other.0 != kind
    {
        stack.edit(other.0, other.1);
    }
    (kind, action)
}

/// Waits until another host reads or changes an object of the call's stack, or the client exits.
fn wait_for_takeover(fleet: &Fleet, lost: &Call, client: &Client) {
    let is_takeover = |event: &Event| match event {
        Event::Read { host, id } => *host != lost.host && *id == lost.id,
        Event::Began(call) => call.host != lost.host && call.stack == lost.stack,
        _ => false,
    };
    let result = poll(TAKEOVER_LIMIT, || {
        client.has_exited() || fleet.cloud.journal()[lost.number..].iter().any(is_takeover)
    });
    assert!(result.is_ok(), "no host took over {lost:?}");
}

/// Waits until no running call matches `filter`.
fn wait_for_calls(fleet: &Fleet, filter: impl Fn(&Call) -> bool) {
    eventually("the calls end", TEST_TIMEOUT, || {
        let running = fleet.cloud.running().into_iter().find(&filter);
        running.map_or(Ok(()), |call| Err(format!("{call:?}")))
    });
}
