//! The random steps that a simulation run executes while fault injection is on.
//!
//! Each step has its own seed, so removing a step does not invalidate the others. A failing run can
//! therefore be shrunk to a minimal example by removing steps.

use anneal_statemachine::command::{
    CommandKind, HostCommand, HostDirectory, RegisterEngine, Settings,
};
use anneal_statemachine::id::{EngineRef, InstanceId, StackId};
use anneal_statemachine::outcome::Outcome;

use crate::config::{Config, LEASE_MS, MARGIN_MS};
use crate::invariants::{Violation, violated};
use crate::rng::SimRng;
use crate::sim::Sim;

/// The kinds of simulation step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StepKind {
    /// A user creates or updates a stack.
    Declare,
    /// A user deletes, pauses, resumes, cancels or rolls back a stack.
    Request,
    /// A user resends an earlier request.
    Resend,
    /// An operator intervenes on a resource: resolves its unknown state, retries a failed action,
    /// imports an object, or sends a signal.
    Intervene,
    /// The leader assigns work.
    Dispatch,
    /// The leader processes queued work, handles expired deadlines and starts automatic rollbacks.
    LeaderMaintenance,
    /// An engine makes progress on its assignments.
    Engine,
    /// Pending reports reach the leader.
    DeliverReports,
    /// The clock advances and leases are renewed.
    Time,
    /// An engine crashes, freezes, drains or registers.
    EngineFault,
    /// The leader expires overdue leases.
    Expire,
    /// An object is changed or deleted out of band.
    Tamper,
    /// A background drift check runs.
    Observe,
    /// A provider call takes effect after its engine has stopped waiting for the response.
    LateCall,
    /// A delayed proposal from a previous leader is committed after the leadership has changed.
    Delayed,
    /// Simulates a restart by rebuilding a second copy of the state machine (the twin) from the
    /// persisted rows. The copy must keep producing the same results as the original.
    Reload,
    /// A maintenance step: expires old requests or revisions, allocates a member id, or changes the
    /// access control settings.
    Housekeeping,
    /// Runs the cluster undisturbed for several rounds, so that stacks converge.
    Converge,
    /// A drift check reports drift that does not exist.
    FalseDrift,
    /// An operator approves some of the actions that are waiting for approval.
    Approve,
}

/// A single step of a simulation run.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    pub kind: StepKind,
    /// The seed for this step's random choices.
    pub seed: u64,
}

/// Generates the steps of the history for `seed`.
pub fn plan(config: &Config, seed: u64) -> Vec<Step> {
    let mut rng = SimRng::new(seed.wrapping_mul(0x5851_f42d_4c95_7f2d));
    let disruption = config.disruption;
    let weights = [
        (StepKind::Declare, 6),
        (StepKind::Request, 3),
        (StepKind::Resend, 1),
        (StepKind::Intervene, 3),
        (StepKind::Dispatch, 30),
        (StepKind::LeaderMaintenance, 8),
        (StepKind::Engine, 70),
        (StepKind::DeliverReports, 30),
        (StepKind::Time, 15),
        (StepKind::EngineFault, 2 + disruption / 4),
        (StepKind::Expire, 4 + disruption / 4),
        (StepKind::Tamper, disruption / 10),
        (StepKind::Observe, 4),
        (StepKind::LateCall, 4),
        (StepKind::Delayed, 3),
        (StepKind::Reload, 2),
        (StepKind::Housekeeping, 2),
        (StepKind::Converge, 14 * u64::from(config.consent)),
        (StepKind::FalseDrift, 10 * u64::from(config.consent)),
        (StepKind::Approve, 3 * u64::from(config.consent)),
    ];
    let weights = weights.map(|(kind, weight)| match kind {
        StepKind::Tamper | StepKind::Observe if config.deep => (kind, weight + 8),
        StepKind::LeaderMaintenance if config.deep => (kind, weight / 2),
        StepKind::Converge if config.chains => (kind, 14),
        StepKind::Intervene if config.signals => (kind, weight + 20),
        _ => (kind, weight),
    });
    let sum: u64 = weights.iter().map(|(_, weight)| weight).sum();
    let mut steps = Vec::new();
    for _ in 0..config.steps {
        let mut at = rng.below(sum);
        let kind = weights
            .iter()
            .find(|(_, weight)| {
                let here = at < *weight;
                at = at.saturating_sub(*weight);
                here
            })
            .expect("the drawn value should be below the total weight")
            .0;
        steps.push(Step {
            kind,
            seed: rng.next_u64(),
        });
    }
    steps
}

impl Sim {
    /// Initializes the cluster: sets small limits and the feature level, and registers the engines.
    pub fn bootstrap(&mut self) -> Result<(), Violation> {
        let request = self.next_request();
        let settings = Settings {
            request_window_ms: 60_000,
            stage_lifetime_ms: 5_000,
            retry_base_ms: 50,
            retry_max_ms: 1_000,
            transient_attempts: 3,
            quota_attempts: 4,
            permanent_attempts: 1,
            conflict_attempts: 2,
            items_per_entry: self.config.items_per_entry.unwrap_or(self.config.per_entry),
            tells_per_entry: self.config.per_entry,
            max_resources: self.config.max_resources,
            heat_reports_drift: false,
            heat_recreates_missing: false,
        };
        self.propose(CommandKind::ClusterSettings { request, settings })?;
        if self.config.level > 0 {
            let level = self.config.level;
            self.propose(CommandKind::FeatureLevel { level })?;
        }
        for at in 0..self.engines.len() {
            self.register(at)?;
        }
        Ok(())
    }

    pub fn next_request(&mut self) -> anneal_statemachine::id::RequestId {
        let wall_ms = self.wall_ms();
        self.users.request(wall_ms)
    }

    /// Executes a step.
    pub fn step(&mut self, step: Step) -> Result<(), Violation> {
        let mut rng = SimRng::new(step.seed);
        let rng = &mut rng;
        match step.kind {
            StepKind::Declare => self.declare(rng),
            StepKind::Request => self.send_random_request(rng),
            StepKind::Resend => self.resend(rng),
            StepKind::Intervene => self.intervene(rng),
            StepKind::Dispatch if self.leader.is_some() => {
                for _ in 0..rng.between(1, 3) {
                    self.leader_step(rng)?;
                }
                Ok(())
            }
            StepKind::Dispatch => {
                for _ in 0..rng.between(1, 3) {
                    self.dispatch(rng, false)?;
                }
                Ok(())
            }
            StepKind::LeaderMaintenance => self.run_leader_maintenance(rng).map(|_| ()),
            StepKind::Engine => self.engine_step(rng),
            StepKind::DeliverReports => self.deliver_reports(rng),
            StepKind::Time => self.pass_time(rng),
            StepKind::EngineFault => self.inject_engine_fault(rng),
            StepKind::Expire => self.expire(rng),
            StepKind::Tamper => self.tamper(rng),
            StepKind::Observe => self.observe(rng),
            StepKind::LateCall => {
                self.execute_late_call(rng);
                Ok(())
            }
            StepKind::Delayed => self.commit_delayed(rng),
            StepKind::Reload => self.reload_twin(),
            StepKind::Housekeeping => self.run_housekeeping(rng),
            StepKind::Converge => {
                (0..rng.between(1, 10)).try_for_each(|_| self.run_round(rng).map(drop))
            }
            StepKind::FalseDrift => self.report_false_drift(rng),
            StepKind::Approve => self.approve_held(rng, 60).map(drop),
        }
    }

    /// Starts a new engine process and registers it.
    pub fn register(&mut self, at: usize) -> Result<(), Violation> {
        let engine = &self.engines[at];
        let present = self.reference().engines.get(&engine.member).copied();
        let register = RegisterEngine {
            previous_incarnation: Some(present.map_or(0, |present| present.incarnation)),
            retry_policies: Vec::new(),
            member: engine.member,
            host: engine.host.as_str().into(),
            address: "127.0.0.1:7400".into(),
            capacity: self.config.capacity,
            offers: self
                .config
                .kinds
                .iter()
                .map(|kind| kind.name.as_str().into())
                .collect(),
            labels: Vec::new(),
        };
        let before = self.machine.state().engine(register.member);
        let before = before.map(|found| found.engine);
        let outcome = self.propose(CommandKind::RegisterEngine(register))?;
        let Outcome::Registered(name) = outcome else {
            return violated(
                "registration returns an incarnation",
                format!("{outcome:?}"),
            );
        };
        if let Some(before) = before {
            self.check_late_expiry(before)?;
        }
        let now_ms = self.now_ms;
        let engine = &mut self.engines[at];
        engine.running.clear();
        engine.replica = std::rc::Rc::clone(&self.rows);
        engine.registration = Some(name);
        engine.frozen = false;
        engine.lease_until_ms = now_ms + LEASE_MS;
        // The reference model knows no takeover, which needs a second host with a directory.
        if self.config.replaces_lost_creates && self.engines[at].host == self.engines[0].host {
            self.describe_host(name)?;
        }
        Ok(())
    }

    /// Gives the engine a host directory, without which none of its creates is replaced.
    fn describe_host(&mut self, engine: EngineRef) -> Result<(), Violation> {
        let directory = HostDirectory {
            id: 1,
            path: "/host".into(),
            takeover_ms: 60_000,
        };
        let describe = HostCommand::Describe { engine, directory };
        self.propose(CommandKind::Host(describe)).map(drop)
    }

    /// Checks that a stale `ExpireEngine` command cannot expire an engine that has since registered
    /// again. `earlier` is the engine's previous registration.
    fn check_late_expiry(&self, earlier: EngineRef) -> Result<(), Violation> {
        let expiry = self.command(CommandKind::ExpireEngine(earlier));
        let mut machine = self.machine.state().clone();
        let applied = machine.apply(self.index + 1, expiry);
        let rejected = matches!(applied.outcome, Outcome::Rejected(_));
        if rejected && applied.rows.is_empty() {
            return Ok(());
        }
        let text = format!("{earlier}: {:?}", applied.outcome);
        violated("an expiry affects only its own incarnation", text)
    }

    /// Performs the leader's duties other than dispatching. Returns whether a deadline fired, which
    /// may have created more work.
    pub fn run_leader_maintenance(&mut self, rng: &mut SimRng) -> Result<bool, Violation> {
        if self.reference().wants_advance() {
            self.coverage.record("queued work is advanced");
            self.propose(CommandKind::Advance)?;
        } else if rng.percent(10) {
            self.propose(CommandKind::Advance)?;
        }
        let fired = self.propose(CommandKind::FireDeadlines)?;
        let fired = matches!(fired, Outcome::Fired { count } if count > 0);
        if fired {
            self.coverage.record("a deadline fires");
        }
        if rng.percent(10) {
            self.propose_undue_rollback(rng)?;
        }
        let model = self.reference();
        let due: Vec<StackId> = model
            .stacks
            .iter()
            .filter(|(_, row)| row.stop == Some(anneal_statemachine::row::StopReason::RollbackDue))
            .map(|(id, _)| *id)
            .collect();
        for stack in due {
            self.roll_back_automatically(stack)?;
        }
        Ok(fired)
    }

    /// Proposes an unnecessary automatic rollback for a random stack, and checks that the state
    /// machine rejects it. Does nothing if the chosen stack is actually due for a rollback.
    pub fn propose_undue_rollback(&mut self, rng: &mut SimRng) -> Result<(), Violation> {
        let Some(stack) = self.random_stack(rng) else {
            return Ok(());
        };
        let mut users = std::mem::take(&mut self.users);
        let model = self.reference();
        let wall_ms = self.wall_ms();
        let due =
            model.stacks[&stack].stop == Some(anneal_statemachine::row::StopReason::RollbackDue);
        let (entry, _) = users.roll_back(stack, None, &model, &self.config.kinds, wall_ms);
        self.users = users;
        if due {
            return Ok(());
        }
        self.coverage
            .record("a rollback that is not due is rejected");
        match self.propose(entry)? {
            Outcome::Rejected(_) => Ok(()),
            outcome => violated(
                "a rollback that is not due is rejected",
                format!("{outcome:?}"),
            ),
        }
    }

    pub fn roll_back_automatically(&mut self, stack: StackId) -> Result<(), Violation> {
        let mut users = std::mem::take(&mut self.users);
        let model = self.reference();
        let (entry, declaration) =
            users.roll_back(stack, None, &model, &self.config.kinds, self.wall_ms());
        self.users = users;
        let again = entry.clone();
        let accepted = self.submit(vec![entry], &declaration)?.is_some();
        if !accepted {
            let outcome = &self
                .users
                .sent
                .last()
                .expect("the request should have been recorded")
                .outcome;
            return violated(
                "a due rollback is accepted",
                format!("stack {stack}: {outcome:?}"),
            );
        }
        self.coverage.record("a stack is rolled back automatically");
        // Propose the same rollback again with a new request id, as a newly elected leader might.
        // The state machine must reject the duplicate.
        let CommandKind::ChangeStack(mut again) = again else {
            unreachable!("a rollback is always a `ChangeStack` command")
        };
        again.request = self.next_request();
        match self.propose(CommandKind::ChangeStack(again))? {
            Outcome::Rejected(_) => Ok(()),
            outcome => violated(
                "an automatic rollback is accepted only once",
                format!("{outcome:?}"),
            ),
        }
    }

    pub fn engine_step(&mut self, rng: &mut SimRng) -> Result<(), Violation> {
        let active: Vec<usize> = (0..self.engines.len())
            .filter(|at| self.engines[*at].registration.is_some() && !self.engines[*at].frozen)
            .collect();
        let Some(at) = rng.pick(&active).copied() else {
            return Ok(());
        };
        for _ in 0..rng.between(1, 4) {
            self.advance_engine(at, rng)?;
        }
        Ok(())
    }

    /// Synchronizes an engine with its replica and advances a random assignment by one stage.
    pub fn advance_engine(&mut self, at: usize, rng: &mut SimRng) -> Result<(), Violation> {
        if self.engines[at].registration.is_none() || self.engines[at].frozen {
            return Ok(());
        }
        let stale = rng.percent(self.faults.stale);
        let result = self.with_engine(at, stale, |engine, env, reference| {
            engine.sync_assignments(env.rows);
            let mut order: Vec<InstanceId> = engine.running.keys().copied().collect();
            order.sort_by_key(|id| engine.running[id].chunk);
            let chosen = rng.pick(&order).copied()?;
            Some(engine.step(chosen, env, reference, rng))
        });
        let Some(result) = result else { return Ok(()) };
        if let Some(line) = result.trace_line {
            self.trace(|| line);
        }
        self.pending_reports.extend(result.report);
        match self.world.violations.first() {
            None => Ok(()),
            Some(violation) => violated("the world detects no violation", violation.clone()),
        }
    }

    /// Delivers up to three random pending reports.
    pub fn deliver_reports(&mut self, rng: &mut SimRng) -> Result<(), Violation> {
        let mut items = Vec::new();
        for _ in 0..rng.between(1, 3) {
            if self.pending_reports.is_empty() {
                break;
            }
            let at = rng.below(self.pending_reports.len() as u64) as usize;
            let report = self.pending_reports[at].clone();
            if rng.percent(self.faults.duplicate_report) {
                self.coverage.record("a report arrives twice");
            } else {
                self.pending_reports.remove(at);
            }
            if let Some(physical) = report.result.physical_id() {
                self.world
                    .record_reported_id(report.id_scope.scope.location, physical);
            }
            items.push(report);
        }
        if items.is_empty() {
            return Ok(());
        }
        if let Outcome::Reported(outcomes) = self.propose(CommandKind::Report { items })? {
            for outcome in outcomes {
                use anneal_statemachine::outcome::ReportOutcome;
                self.coverage.record(match outcome {
                    ReportOutcome::Counts => "a report is applied",
                    ReportOutcome::Late => "a report is late",
                    ReportOutcome::IdKept => "a late physical id is recorded",
                    ReportOutcome::UnknownInstance => "a report names an unknown instance",
                });
            }
        }
        Ok(())
    }

    pub fn pass_time(&mut self, rng: &mut SimRng) -> Result<(), Violation> {
        self.wait(rng.between(1, 300));
        self.heartbeats(rng);
        // A supervisor restarts crashed engines.
        for at in 0..self.engines.len() {
            if self.engines[at].registration.is_none() && rng.percent(20) {
                self.register(at)?;
            }
        }
        Ok(())
    }

    /// Renews the lease of each running engine, except for a random 5% whose heartbeat is lost. A
    /// lease that ended more than `MARGIN_MS` ago cannot be renewed.
    pub fn heartbeats(&mut self, rng: &mut SimRng) {
        let now_ms = self.now_ms;
        for engine in &mut self.engines {
            let in_time = now_ms <= engine.lease_until_ms + MARGIN_MS;
            if engine.registration.is_some() && !engine.frozen && in_time && !rng.percent(5) {
                engine.lease_until_ms = now_ms + LEASE_MS;
            }
        }
    }
}
