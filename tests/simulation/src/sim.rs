//! The state of one simulation run (a history): the state machine with its log and rows, the
//! engines, the users, the leader and the external world.
//!
//! Every log entry passes through [`Sim::propose`], which checks all invariants. This module must
//! not make any decision that belongs to the state machine.

pub mod access;
pub mod approvals;
pub mod chains;
pub mod dispatch;
pub mod faults;
pub mod final_phase;
pub mod imports;
pub mod late_calls;
pub mod leader;
pub mod operations;
pub mod permits;
pub mod plans;
pub mod recorded;
pub mod requests;
pub mod signals;
pub mod steps;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use anneal_statemachine::command::{
    Command, CommandKind, DeletionPolicy, ObserveItem, ReportItem, Stamp,
};
use anneal_statemachine::id::{InstanceId, RequestId, ResourceId, StackId};
use anneal_statemachine::outcome::{Applied, Outcome};
use anneal_statemachine::row::{
    InstanceRow, ObservedState, Role, RowKey, RowValue, StagedRow, UnsettleCursor,
};

use super::blueprint::{BlueprintGenerator, definition};
use super::config::Config;
use super::consent::{ConsentOracle, Entry};
use super::coverage::Coverage;
use super::engines::{Engine, EngineEnv, Faults, dependency_instances};
use super::incremental::{MachineUnderTest, compare};
use super::invariants::{
    InvariantHistory, Violation, check_declared, check_running_actions, check_state, violated,
};
use super::transitions::check_entry;
use super::users::{ExpectedDeclaration, Users};
use super::world::{Call, World};
use crate::dispatcher::SimDispatcher;
use crate::edges::join_edges;
use crate::old_levels;
use crate::permits::PermitOracle;
use crate::reference::{ReferenceModel, Rows, apply_row_changes};
use crate::sim::dispatch::DispatcherState;

/// A running simulation.
pub struct Sim {
    pub config: Config,
    /// The state machine under test.
    pub machine: MachineUnderTest,
    /// A second state machine that applies the same commands, but is periodically rebuilt from the
    /// persisted rows, as after a restart. Both state machines must produce identical results.
    twin: Option<MachineUnderTest>,
    /// The rows as a store would persist them.
    stored: Rows,
    /// The stored rows, with every dependency list in its owner's row.
    pub rows: Rc<Rows>,
    /// All committed entries with their log indexes.
    pub log: Vec<(u64, Command)>,
    /// The last log index.
    pub index: u64,
    /// The current time on the state machine's clock.
    pub now_ms: u64,
    /// The wall-clock time at which the state machine's clock reads zero.
    wall_base_ms: u64,
    pub world: World,
    /// The engines, one per member.
    pub engines: Vec<Engine>,
    /// Reports in transit to the leader.
    pub pending_reports: Vec<ReportItem>,
    /// Drift observations in transit to the leader.
    pub observations: Vec<ObserveItem>,
    /// Proposals from a previous leader that may still be committed.
    pub delayed: Vec<CommandKind>,
    /// Abandoned provider calls that may still take effect.
    pub late_calls: Vec<Call>,
    pub users: Users,
    /// The current fault injection rates.
    pub faults: Faults,
    pub coverage: Coverage,
    /// The trace so far, if tracing is enabled.
    pub trace_lines: Option<Vec<String>>,
    /// Instances whose objects were deliberately left in place (retained or abandoned).
    pub retained_instances: BTreeSet<u64>,
    /// Whether the entry being applied abandons a stack, leaving its objects in place.
    pub is_abandoning: bool,
    /// Number of rows written by the last entry.
    pub rows_written: usize,
    invariant_history: InvariantHistory,
    consent: ConsentOracle,
    permits: PermitOracle,
    /// The external dispatcher, or `None` to use the simulation's random leader.
    pub leader: Option<DispatcherState>,
}

/// Wall-clock time at which every simulation run starts, in milliseconds since the Unix epoch. The
/// value is arbitrary.
const WALL_BASE_MS: u64 = 1_700_000_000_000;

impl Sim {
    /// Creates an empty cluster.
    pub fn new(config: Config, leader: Option<Box<dyn SimDispatcher>>, record_trace: bool) -> Self {
        let engines = config
            .members
            .iter()
            .enumerate()
            .map(|(at, host)| Engine {
                member: at as u64 + 1,
                host: host.clone(),
                registration: None,
                lease_until_ms: 0,
                frozen: false,
                replica: Rc::default(),
                running: BTreeMap::new(),
            })
            .collect();
        Sim {
            machine: MachineUnderTest::default(),
            twin: Some(MachineUnderTest::default()),
            stored: Rows::new(),
            rows: Rc::default(),
            log: Vec::new(),
            index: 0,
            now_ms: 0,
            wall_base_ms: WALL_BASE_MS,
            world: World::new(config.kinds.clone()),
            engines,
            pending_reports: Vec::new(),
            observations: Vec::new(),
            delayed: Vec::new(),
            late_calls: Vec::new(),
            users: Users::default(),
            faults: config.faults,
            coverage: Coverage::default(),
            trace_lines: record_trace.then(Vec::new),
            retained_instances: BTreeSet::new(),
            is_abandoning: false,
            rows_written: 0,
            invariant_history: InvariantHistory::default(),
            consent: ConsentOracle::default(),
            permits: PermitOracle::default(),
            leader: leader.map(|dispatcher| DispatcherState {
                dispatcher,
                pending: VecDeque::new(),
            }),
            config,
        }
    }

    /// Appends a line to the trace, if tracing is enabled.
    pub fn trace(&mut self, line: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace_lines {
            trace.push(line());
        }
    }

    /// Returns the current wall-clock time.
    pub fn wall_ms(&self) -> u64 {
        self.wall_base_ms + self.now_ms
    }

    /// Builds the reference model from the current rows.
    pub fn reference(&self) -> ReferenceModel<'_> {
        ReferenceModel::new(&self.rows, self.now_ms)
    }

    /// Returns a generator of random stack declarations (blueprints), set up from `config`.
    pub fn blueprint_generator<'a>(&self, config: &'a Config) -> BlueprintGenerator<'a> {
        BlueprintGenerator {
            kinds: &config.kinds,
            max_stack_size: config.max_stack_size,
            object_names: config.object_names,
            density: config.density,
            delete_first: config.delete_first,
            renames: config.renames,
            hooks: config.signals,
            chains: config.chains,
            consent: config.consent,
        }
    }

    /// Commits a log entry and checks all invariants.
    pub fn propose(&mut self, kind: CommandKind) -> Result<Outcome, Violation> {
        self.record_follower_coverage(&kind);
        self.index += 1;
        let level = self.machine.state().feature_level();
        let command = self.command(old_levels::downgrade(kind, level, self.config.consent));
        self.log.push((self.index, command.clone()));
        let index = self.index;
        self.trace(|| format!("{index}: {}", super::trace::format_entry(&command.kind)));
        let applied = self.machine.apply(index, &command);
        self.trace(|| format!("     => {}", super::trace::format_outcome(&applied.outcome)));
        self.check_twin(&command, &applied)?;
        let old = Rc::clone(&self.rows);
        apply_row_changes(&mut self.stored, &applied.rows);
        self.rows = Rc::new(join_edges(&self.stored, &mut self.coverage)?);
        if let Some(trace) = &mut self.trace_lines {
            super::trace::append_row_changes(trace, &old, &self.rows);
        }
        self.check(&old, &command, &applied)?;
        self.rows_written = applied.rows.len();
        if let Some(leader) = &mut self.leader {
            leader
                .dispatcher
                .applied(self.machine.state(), &applied, self.now_ms);
            leader.dispatcher.check(self.machine.state())?;
        }
        Ok(applied.outcome)
    }

    /// Builds a command stamped with the current time.
    pub fn command(&self, kind: CommandKind) -> Command {
        let stamp = Stamp {
            state_ms: self.now_ms,
            wall_ms: self.wall_ms(),
        };
        Command { stamp, kind }
    }

    fn check_twin(&mut self, command: &Command, applied: &Applied) -> Result<(), Violation> {
        let Some(twin) = &mut self.twin else {
            return Ok(());
        };
        let same = twin.apply(self.index, command);
        if same == *applied {
            return Ok(());
        }
        let text = format!(
            "entry {}: running {applied:#?}\n reloaded {same:#?}",
            self.index
        );
        violated("a reloaded state machine behaves identically", text)
    }

    fn check(&mut self, old: &Rows, command: &Command, applied: &Applied) -> Result<(), Violation> {
        let before = ReferenceModel::new(old, self.now_ms);
        let after = ReferenceModel::new(&self.rows, self.now_ms);
        let entry = Entry {
            kind: &command.kind,
            applied,
            before: &before,
            after: &after,
        };
        if !after.has_permits() {
            (self.consent).check(&entry, &mut self.world, &mut self.coverage)?;
        }
        (self.permits).check(self.index, &entry, &mut self.world, &mut self.coverage)?;
        check_entry(
            &mut self.invariant_history,
            &before,
            command,
            self.index,
            applied,
            &after,
        )?;
        check_state(&self.rows, &after)?;
        check_running_actions(&after)?;
        compare(&self.machine, &after)?;
        // Collect each up-to-date (settled) resource's dependencies for `self.world`, which uses
        // them to check the order of provider calls. The world sees only provider calls, but
        // dependencies can also change without a call.
        let dependency_updates: Vec<_> = after
            .settled
            .iter()
            .filter(|(_, settled)| **settled)
            .filter_map(|(resource, _)| {
                Some((
                    after.current.get(resource)?.0,
                    dependency_instances(&after, *resource),
                ))
            })
            .collect();
        // Also collect the dependencies of instances that were up to date only briefly. Within one
        // log entry, an instance can become up to date and then be outdated by a queued change.
        // `dependency_updates` misses such instances.
        let briefly_settled: Vec<_> = match &command.kind {
            CommandKind::Advance => after
                .instances
                .iter()
                .filter(|(id, row)| {
                    let name = &after.resources[&row.resource].name;
                    let was = before.instances.get(id);
                    !after.in_flight(**id)
                        && was.is_some_and(|was| {
                            was.fingerprint == row.fingerprint && was.assignment.is_none()
                        })
                        && self.applied_staged_items(old, name).next().is_some()
                })
                .map(|(id, row)| {
                    (
                        id.0,
                        row.requires.iter().map(|upstream| upstream.0).collect(),
                    )
                })
                .collect(),
            _ => Vec::new(),
        };
        let dependency_updates: Vec<_> = dependency_updates
            .into_iter()
            .chain(briefly_settled)
            .collect();
        for object in self.world.objects.values_mut() {
            if let Some((_, dependencies)) = dependency_updates
                .iter()
                .find(|(instance, _)| *instance == object.tag)
            {
                object.dependencies = dependencies.clone();
            }
        }
        let stack_pairs = after.stacks.iter().filter_map(|(id, row)| {
            let was = before.stacks.get(id)?;
            Some((was, row))
        });
        for (was, row) in stack_pairs {
            if !row.settling.is_empty() {
                self.coverage.record("settle notifications are pending");
            }
            if !row.unsettling.is_empty() {
                self.coverage.record("unsettle notifications are pending");
            }
            if row
                .unsettling
                .iter()
                .any(|cursor| cursor.through.0 < u64::MAX)
            {
                self.coverage
                    .record("a resource unsettles while settle notifications are pending");
            }
            let still_pending = |cursor: &UnsettleCursor| {
                row.unsettling.iter().any(|r| r.resource == cursor.resource)
            };
            if was.unsettling.iter().any(still_pending)
                && !matches!(command.kind, CommandKind::Advance)
            {
                self.coverage
                    .record("an entry is applied while unsettle notifications are pending");
            }
        }
        let in_fallback = |model: &ReferenceModel, id| model.fallback(id).is_some();
        let mut resources = after.resources.keys();
        if resources.any(|id| in_fallback(&after, *id) && !in_fallback(&before, *id)) {
            self.coverage
                .record("a resource falls back to its previous definition");
        }
        let renamed = |(id, row): (&InstanceId, &&InstanceRow)| {
            let was = before.instances.get(id);
            was.is_some_and(|was| was.resource != row.resource)
        };
        if after.instances.iter().any(renamed) {
            self.coverage
                .record("an instance moves to a renamed resource");
        }
        let became_unknown = |(id, row): (&InstanceId, &&InstanceRow)| {
            let was = before.instances.get(id);
            let was_present =
                was.is_some_and(|was| matches!(was.observed, ObservedState::Present { .. }));
            was_present && row.observed == ObservedState::Unknown && row.effect.is_none()
        };
        if after.instances.iter().any(became_unknown) {
            self.coverage
                .record("a successor is probed after its predecessor's deletion");
        }
        if !after.forgetting.is_empty() {
            self.coverage.record("a host is being forgotten");
        }
        if after.expired_undo_records().next().is_some() {
            self.coverage.record("expired history is being removed");
        }
        self.record_exceptions(old);
        match self.world.violations.first() {
            None => Ok(()),
            Some(violation) => violated("the world detects no violation", violation.clone()),
        }
    }

    /// Records legitimate exceptions, so that the simulation's checks do not report them as
    /// violations. Examples are an object that is deliberately left in place, and an object that
    /// may be deleted before its dependents.
    fn record_exceptions(&mut self, old: &Rows) {
        self.record_plan_coverage();
        let after = ReferenceModel::new(&self.rows, self.now_ms);
        for (id, row) in &after.instances {
            if row.traits.derived_id {
                self.world.allow_missing_object(id.0);
            }
            if !after.in_flight(*id) {
                let downstream = after.dependents.get(id).into_iter().flatten();
                let downstream =
                    downstream.filter(|downstream| after.is_deleted_before(**downstream, *id));
                let downstream = downstream.map(|downstream| after.instances[downstream].origin.0);
                self.world
                    .cascade_deletes
                    .insert(id.0, downstream.collect());
            } else if after.is_deleting(*id) && after.is_cascade_deleted(*id) {
                self.coverage.record("a dependent is deleted in a cascade");
            }
            let first = matches!(
                row.role,
                Role::Deposed {
                    before_successor: true,
                    ..
                }
            );
            // Deleting an object that still has dependents is a violation, except in a
            // delete-before-create replacement. Once the delete has begun, keep the exemption even
            // if the desired state changes, because the dependents have already lost their link to
            // the object.
            if first || after.deletes_before_create(*id) {
                self.world.early_delete_allowed.insert(id.0);
            } else if row.assignment.is_none() && !row.delete_begun {
                self.world.early_delete_allowed.remove(&id.0);
            }
        }
        let before = ReferenceModel::new(old, self.now_ms);
        for (id, row) in &before.instances {
            if !self.rows.contains_key(&RowKey::Instance(*id)) {
                self.world.release(row.origin.0, id.0);
                let after = ReferenceModel::new(&self.rows, self.now_ms);
                let name = &before.resources[&row.resource].name;
                let is_retained_as = |id: &ResourceId| {
                    after.policy(*id).moved_from.as_ref() == Some(name) && after.is_retained(*id)
                };
                if before.is_retained(row.resource)
                    || after.resources.keys().any(is_retained_as)
                    || self.is_abandoning
                    || self.retained_by_staged_change(old, name)
                    || (after.resources.contains_key(&row.resource)
                        && after.is_retained(row.resource))
                {
                    self.retained_instances.insert(row.origin.0);
                }
            }
        }
    }

    /// Returns whether the last log entry set the deletion policy of resource `name` to `retain`.
    /// Considers only staged changes, which are applied gradually over several log entries.
    fn retained_by_staged_change(&self, old: &Rows, name: &str) -> bool {
        self.applied_staged_items(old, name).any(|staged| {
            let desired = staged.desired.as_ref();
            let policy = desired.and_then(|desired| desired.policy.as_ref());
            policy.is_some_and(|policy| policy.deletion == DeletionPolicy::Retain)
        })
    }

    /// Returns the staged changes to resource `name` that took effect in the last log entry. A
    /// large change is stored (staged) first, and then applied over several entries. `old` holds
    /// the rows from before the last entry.
    fn applied_staged_items<'o>(
        &'o self,
        old: &'o Rows,
        name: &'o str,
    ) -> impl Iterator<Item = &'o StagedRow> {
        let done = |rows: &Rows, stage: RequestId| match rows.get(&RowKey::Stage(stage)) {
            Some(RowValue::Stage(row)) => row.done,
            _ => u32::MAX,
        };
        let parts = old
            .iter()
            .filter_map(move |(key, value)| match (key, value) {
                (RowKey::Staged(stage, first), RowValue::Staged(items)) => {
                    let new = done(old, *stage)..done(&self.rows, *stage);
                    let items = (*first..).zip(items);
                    Some(items.filter(move |(position, _)| new.contains(position)))
                }
                _ => None,
            });
        let items = parts.flatten().map(|(_, item)| item);
        items.filter(move |item| *item.name == *name)
    }

    /// Rebuilds `twin`, the second state machine, from the persisted rows as a restart would.
    /// Checks the result against the reference model.
    pub fn reload_twin(&mut self) -> Result<(), Violation> {
        self.coverage.record("the state is reloaded from rows");
        self.trace(|| "(twin reloaded from the rows)".into());
        let twin = MachineUnderTest::load(&self.stored)?;
        compare(&twin, &self.reference())?;
        self.twin = Some(twin);
        Ok(())
    }

    /// Replays the whole log into a new state machine and checks that the rows are identical.
    pub fn replay(&self) -> Result<(), Violation> {
        let mut machine = MachineUnderTest::default();
        let mut rows = Rows::new();
        for (index, command) in &self.log {
            apply_row_changes(&mut rows, &machine.apply(*index, command).rows);
        }
        if rows == self.stored {
            return Ok(());
        }
        violated(
            "replaying the log produces the same rows",
            "the replayed rows differ",
        )
    }

    /// Checks that the state machine stores exactly the resources that the simulated user declared
    /// for each stack. Skips stacks whose changes are still being processed.
    pub fn check_declared(&self) -> Result<(), Violation> {
        let model = self.reference();
        for (id, row) in &model.stacks {
            if crate::reference::has_pending_changes(row) || !row.owns_name {
                continue;
            }
            let Some(blueprint) = self.users.archive.get(&(*id, row.revision)) else {
                continue;
            };
            let declared = blueprint.iter().map(|(name, declared)| {
                let digest = definition(declared, &self.config.kinds).digest;
                (name.as_str().into(), (!declared.disabled).then_some(digest))
            });
            check_declared(&model, *id, &declared.collect())?;
        }
        Ok(())
    }

    /// Proposes the entries of a user request and records the outcomes. Returns the stack's id if
    /// the change was accepted.
    pub fn submit(
        &mut self,
        entries: Vec<CommandKind>,
        declaration: &ExpectedDeclaration,
    ) -> Result<Option<StackId>, Violation> {
        let mut stack = None;
        for kind in entries {
            let outcome = self.propose(kind.clone())?;
            if let Outcome::Stack(answer) = &outcome {
                self.users.record(*answer, declaration);
                stack = Some(answer.stack);
            }
            self.coverage.record_outcome(&outcome);
            let wall_ms = self.wall_ms();
            self.users.sent.push(super::users::SentRequest {
                kind,
                outcome,
                wall_ms,
            });
        }
        self.check_declared()?;
        Ok(stack)
    }

    /// Calls `act` with an engine and its environment. The engine's replica catches up first unless
    /// `stale` is set.
    pub fn with_engine<T>(
        &mut self,
        at: usize,
        stale: bool,
        act: impl FnOnce(&mut Engine, &mut EngineEnv, &ReferenceModel) -> T,
    ) -> T {
        if !stale {
            self.engines[at].replica = Rc::clone(&self.rows);
        }
        let replica = Rc::clone(&self.engines[at].replica);
        let reference = ReferenceModel::new(&replica, self.now_ms);
        let mut env = EngineEnv {
            now_ms: self.now_ms,
            world: &mut self.world,
            late_calls: &mut self.late_calls,
            rows: &replica,
            faults: self.faults,
            coverage: &mut self.coverage,
        };
        act(&mut self.engines[at], &mut env, &reference)
    }

    /// Advances the clock.
    pub fn wait(&mut self, ms: u64) {
        self.now_ms += ms;
    }
}
