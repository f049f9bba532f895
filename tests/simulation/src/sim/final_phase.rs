//! The final phase of a simulation run. Turns off fault injection and runs the cluster until no
//! work remains.
//!
//! The work must end within a limited number of rounds, and an extra round must write no rows. The
//! simulated objects must then match the users' declarations. The objects are inspected directly,
//! because the state machine's records could be wrong.

mod holds;
mod world_comparison;

use std::collections::BTreeSet;

use anneal_statemachine::command::{Change, CommandKind, Consent, Difference};
use anneal_statemachine::id::{InstanceId, ResourceId, RetrySubject, StackId};
use anneal_statemachine::row::{ObservedState, Role};

use crate::blueprint::Blueprint;
use crate::engines::{AssignmentStage, Faults};
use crate::invariants::{Violation, violated};
use crate::reference::{Obstacle, Phase, ReferenceModel};
use crate::rng::SimRng;
use crate::sim::Sim;
use crate::sim::permits::complete_plan;
use crate::users::ExpectedDeclaration;

/// Maximum number of rounds before the cluster must be quiescent.
///
/// In each round, every engine takes all available steps. Each resource needs at most a probe, a
/// delete and a create, so the number of rounds grows with the length of the longest dependency
/// chain.
const MAX_ROUNDS: usize = 400;
/// Maximum number of times that failed stacks are resubmitted before the remaining failures are
/// considered permanent.
const MAX_RESUBMISSIONS: usize = 4;
/// Maximum number of times that the simulation advances the clock to trigger automatic retries.
/// Applies to runs in which the simulated operator does not retry failed resources.
const MAX_RETRY_WAITS: usize = 12;
/// A delay longer than the longest backoff of a failed resource.
const NEXT_ATTEMPT_MS: u64 = 10 * 60 * 1000;

impl Sim {
    /// Turns off fault injection, runs the cluster to quiescence and checks the final state.
    pub fn finish(&mut self, seed: u64) -> Result<(), Violation> {
        self.trace(|| "--- fault injection is off ---".into());
        let overrun = self.faults.overrun;
        self.faults = Faults::default();
        let mut rng = SimRng::new(seed ^ 0xf1a1);
        let mut rounds = 0;
        if rng.percent(50) {
            // In half of the runs, let the cluster finish all its work before the delayed provider
            // calls run below. This tests calls that take effect when the cluster is already idle.
            self.run_until_quiescent(&mut rng, &mut rounds)?;
        }
        self.faults.overrun = overrun;
        while !self.late_calls.is_empty() {
            self.execute_late_call(&mut rng);
        }
        self.delayed.clear();
        // In half of the runs, the simulated operator does not retry failed resources. The stacks
        // must then converge through Anneal's automatic retries alone.
        let rely_on_retries = self.reference().level > 0 && SimRng::new(seed ^ 0x9a71).percent(50);
        // In half of the runs, the operator submits each template again instead of approving.
        let resubmits = SimRng::new(seed ^ 0x7e3b).percent(50);
        let (mut attempts, mut released) = (0, Vec::new());
        loop {
            self.run_until_quiescent(&mut rng, &mut rounds)?;
            if resubmits && self.resubmit_held_stacks(&mut released)? {
                continue;
            }
            if self.approve_held(&mut rng, 100)? {
                continue;
            }
            if self.plan_skipped_instances()? {
                continue;
            }
            if self.unblock_stacks(&mut attempts, rely_on_retries)? {
                continue;
            }
            if self.observe_all()? {
                released.clear();
                continue;
            }
            break;
        }
        self.check_idle_writes()?;
        self.check_final_state()?;
        self.reload_twin()?;
        self.replay()
    }

    fn run_until_quiescent(
        &mut self,
        rng: &mut SimRng,
        rounds: &mut usize,
    ) -> Result<(), Violation> {
        loop {
            *rounds += 1;
            if *rounds > MAX_ROUNDS {
                let stuck = self.describe_pending_work();
                return violated(
                    "the cluster becomes quiescent",
                    format!("still active after {MAX_ROUNDS} rounds: {stuck}"),
                );
            }
            if !self.run_round(rng)? {
                return Ok(());
            }
        }
    }

    /// Lets the leader and every engine take all available steps. Returns whether work may remain.
    pub(super) fn run_round(&mut self, rng: &mut SimRng) -> Result<bool, Violation> {
        for at in 0..self.engines.len() {
            self.engines[at].frozen = false;
            if self.engines[at].registration.is_none() || self.needs_registration(at) {
                self.register(at)?;
            }
            self.engines[at].lease_until_ms = self.now_ms + crate::config::LEASE_MS;
        }
        let mut progressed = self.run_leader_maintenance(rng)?;
        progressed |= self.dispatch_all(rng)?;
        progressed |= self.step_all_engines(rng)?;
        while !self.pending_reports.is_empty() {
            progressed = true;
            self.deliver_reports(rng)?;
        }
        Ok(progressed || self.reference().wants_advance() || self.advance_time_if_waiting())
    }

    fn dispatch_all(&mut self, rng: &mut SimRng) -> Result<bool, Violation> {
        if self.leader.is_some() {
            return self.dispatch_until_idle();
        }
        let mut progressed = false;
        while self.dispatch(rng, true)? {
            progressed = true;
        }
        Ok(progressed)
    }

    /// Returns whether the engine at index `at` must register with the cluster. This is the case if
    /// the engine has no live lease, or if the lease belongs to another incarnation of the engine
    /// process.
    fn needs_registration(&self, at: usize) -> bool {
        let model = self.reference();
        let engine = &self.engines[at];
        model.engines.get(&engine.member).is_none_or(|row| {
            row.lease != anneal_statemachine::row::LeaseState::Live
                || engine
                    .registration
                    .is_none_or(|name| name.incarnation != row.incarnation)
        })
    }

    fn step_all_engines(&mut self, rng: &mut SimRng) -> Result<bool, Violation> {
        let mut progressed = false;
        for at in 0..self.engines.len() {
            for _ in 0..40 {
                let busy = self.with_engine(at, false, |engine, env, _| {
                    engine.sync_assignments(env.rows);
                    engine
                        .running
                        .values()
                        .any(|r| !matches!(r.stage, AssignmentStage::Reported(_)))
                });
                if !busy {
                    break;
                }
                progressed = true;
                self.advance_engine(at, rng)?;
            }
            // Resend reports that were lost in transit.
            let unsent: Vec<_> = self.engines[at]
                .running
                .values()
                .filter_map(|running| match &running.stage {
                    AssignmentStage::Reported(report) => Some((**report).clone()),
                    _ => None,
                })
                .filter(|report| !self.pending_reports.contains(report))
                .collect();
            self.pending_reports.extend(unsent);
        }
        Ok(progressed)
    }

    /// Advances the clock if any work is running or waiting for a timer. Returns whether the clock
    /// advanced.
    fn advance_time_if_waiting(&mut self) -> bool {
        let model = self.reference();
        let work = crate::candidates::candidates(&model);
        let waits = work.iter().any(|c| {
            matches!(
                c.obstacle,
                Some(Obstacle::BackingOff | Obstacle::LateEffect)
            )
        });
        let running = model.instances.keys().any(|id| model.in_flight(*id));
        if waits || running {
            self.wait(200);
        }
        waits || running
    }

    /// Acts as an operator to unblock every stack. Returns whether any action was taken.
    ///
    /// Cancels failed imports, sends signals, clears hooks, resolves instances whose state is
    /// unknown, and resumes paused stacks. Also resubmits failed stacks. With `rely_on_retries`,
    /// failures are left to the automatic retries where possible.
    fn unblock_stacks(
        &mut self,
        attempts: &mut usize,
        rely_on_retries: bool,
    ) -> Result<bool, Violation> {
        let model = self.reference();
        let held: Vec<InstanceId> = model
            .instances
            .keys()
            .filter(|id| model.needs_operator(**id) && !model.in_flight(**id))
            .copied()
            .collect();
        let paused: Vec<String> = model
            .stacks
            .values()
            .filter(|row| row.paused && row.owns_name)
            .map(|row| row.name.to_string())
            .collect();
        let mut done = self.cancel_failed_imports()?;
        done |= self.release_all_waiters()?;
        for instance in held {
            if self
                .reference()
                .instances
                .get(&instance)
                .is_some_and(|row| row.observed == ObservedState::Unknown)
            {
                self.resolve(instance)?;
                done = true;
            }
        }
        for name in paused {
            let wall_ms = self.wall_ms();
            let entry = self.users.change(&name, Change::Resume, wall_ms);
            self.submit(
                vec![entry],
                &ExpectedDeclaration {
                    stack: name,
                    blueprint: None,
                },
            )?;
            done = true;
        }
        let max_attempts = if rely_on_retries {
            MAX_RETRY_WAITS
        } else {
            MAX_RESUBMISSIONS
        };
        if done || *attempts >= max_attempts {
            return Ok(done);
        }
        *attempts += 1;
        // Advance the clock with `wait_for_retries` even if a stack was resubmitted. Otherwise, a
        // stack that is resubmitted in every round would freeze the clock, and the automatic
        // retries of other stacks would never become due.
        let resubmitted = self.resubmit_failed_stacks(rely_on_retries)?;
        Ok((rely_on_retries && self.wait_for_retries()) || resubmitted)
    }

    /// Advances the clock until failed work is due for an automatic retry. Returns `false` if no
    /// retry is scheduled.
    fn wait_for_retries(&mut self) -> bool {
        let model = self.reference();
        let work = crate::candidates::candidates(&model);
        let waits = work
            .iter()
            .any(|candidate| candidate.obstacle == Some(Obstacle::FailedUntilRetry));
        if waits {
            self.coverage.record("a failure is retried automatically");
            self.wait(NEXT_ATTEMPT_MS);
        }
        waits
    }

    /// Resubmits stopped and failed stacks unchanged, so that their failed actions are tried again.
    /// If `rely_on_retries` is set, skips the stacks that Anneal's automatic retries can recover.
    fn resubmit_failed_stacks(&mut self, rely_on_retries: bool) -> Result<bool, Violation> {
        let model = self.reference();
        let needs_resubmit = |id: StackId| match rely_on_retries {
            _ if self.has_fallback(id) || self.awaits_user(id) => true,
            true => false,
            false => self.has_failures(id),
        };
        let failing: Vec<(StackId, String)> = model
            .stacks
            .iter()
            .filter(|(id, row)| {
                row.owns_name && !row.deleting && (row.stop.is_some() || needs_resubmit(**id))
            })
            .map(|(id, row)| (*id, row.name.to_string()))
            .collect();
        let deleting: Vec<String> = model
            .stacks
            .iter()
            .filter(|(id, row)| {
                row.owns_name && row.deleting && (row.stop.is_some() || needs_resubmit(**id))
            })
            .map(|(_, row)| row.name.to_string())
            .collect();
        let done = !failing.is_empty() || !deleting.is_empty();
        for (id, name) in failing {
            self.resubmit(id, name)?;
            self.coverage.record("failures are reset by a resubmission");
        }
        for name in deleting {
            let wall_ms = self.wall_ms();
            let entry = self.users.change(
                &name,
                Change::Delete {
                    base: None,
                    is_planned: false,
                },
                wall_ms,
            );
            let declaration = ExpectedDeclaration {
                stack: name,
                blueprint: Some(Blueprint::new()),
            };
            self.submit(vec![entry], &declaration)?;
        }
        Ok(done)
    }

    /// Submits the stack's unchanged template, or a complete plan of its configuration.
    fn resubmit(&mut self, id: StackId, name: String) -> Result<(), Violation> {
        let model = self.reference();
        let (base, wall_ms) = (model.stacks[&id].revision, self.wall_ms());
        let mut difference = Difference::new(Consent::TEMPLATE);
        if model.has_permits() && model.stacks[&id].is_configuration() {
            difference.consent = complete_plan(&model, &name);
        }
        let change = Change::Update { base, difference };
        let entry = self.users.change(&name, change, wall_ms);
        let declaration = ExpectedDeclaration {
            blueprint: Some(self.users.blueprint_at(id, base)),
            stack: name,
        };
        match self.submit(vec![entry], &declaration)? {
            Some(_) => Ok(()),
            None => violated("an unchanged update is accepted", declaration.stack),
        }
    }

    /// Returns whether any resource of the stack has fallen back to its previous definition after a
    /// failed replacement.
    fn has_fallback(&self, stack: StackId) -> bool {
        let model = self.reference();
        let mut resources = model.resources.iter();
        resources.any(|(id, row)| row.stack == stack && model.fallback(*id).is_some())
    }

    /// Returns whether the stack has a failure that is never retried automatically.
    fn awaits_user(&self, stack: StackId) -> bool {
        let model = self.reference();
        let mut instances = model.instances_of_stack(stack);
        model
            .resources_of(stack)
            .any(|id| model.has_ended(RetrySubject::Resource(id)))
            || instances.any(|id| {
                model.has_ended(RetrySubject::Instance(id))
                    || model.delete_obstacle(id) == Some(Obstacle::Tainted)
            })
    }

    fn has_failures(&self, stack: StackId) -> bool {
        let model = self.reference();
        let of_stack = |resource: ResourceId| {
            model
                .resources
                .get(&resource)
                .is_some_and(|r| r.stack == stack)
        };
        let resources = model
            .resources
            .iter()
            .filter(|(_, row)| row.stack == stack)
            .map(|(id, _)| *id);
        let instances = model
            .instances
            .iter()
            .filter(|(_, row)| of_stack(row.resource))
            .map(|(id, _)| *id);
        let subjects = resources
            .map(RetrySubject::Resource)
            .chain(instances.map(RetrySubject::Instance));
        subjects
            .into_iter()
            .any(|subject| model.retry_state(subject).is_some_and(|t| t.failed))
    }

    /// Runs a final drift check on all settled resources. Returns whether new drift was found.
    fn observe_all(&mut self) -> Result<bool, Violation> {
        self.observations.clear();
        let model = self.reference();
        let mut items: Vec<_> = model
            .current
            .iter()
            .filter(|(resource, _)| model.settled[resource])
            .filter_map(|(_, instance)| self.check_drift(&model, *instance))
            .collect();
        items.retain(|item| {
            let row = model.instances[&item.instance];
            let same = item.observation == anneal_statemachine::command::DriftObservation::InSync;
            !same && row.drift.is_none()
        });
        let any = !items.is_empty();
        for item in items {
            self.report_observation(item)?;
        }
        Ok(any)
    }

    fn check_idle_writes(&mut self) -> Result<(), Violation> {
        for kind in [
            CommandKind::Advance,
            CommandKind::FireDeadlines,
            CommandKind::Assign { items: Vec::new() },
            CommandKind::Report { items: Vec::new() },
        ] {
            let command = format!("{kind:?}");
            self.propose(kind)?;
            if self.rows_written > 0 {
                return violated("a converged state writes no rows", command);
            }
        }
        Ok(())
    }

    fn describe_pending_work(&self) -> String {
        let model = self.reference();
        let work = crate::candidates::candidates(&model);
        let open: Vec<String> = work
            .iter()
            .filter(|c| c.obstacle != Some(Obstacle::NotNeeded))
            .map(|c| format!("{:?}: {:?}", c.work, c.obstacle))
            .collect();
        format!("{open:#?}")
    }

    /// Checks that every resource matches its declaration or has a valid reason not to converge.
    fn check_final_state(&mut self) -> Result<(), Violation> {
        self.check_declared()?;
        self.check_actions()?;
        let model = self.reference();
        let exempt = self.exempt_resources(&model);
        for (id, row) in &model.resources {
            let phase = model.phase(*id);
            if phase.is_some_and(|phase| phase != Phase::Settled) && !exempt.contains(id) {
                let text = format!(
                    "r{id} ({}) ended in phase {phase:?}: {:?}; {}",
                    row.name,
                    model.apply_obstacle(*id),
                    self.describe_pending_work()
                );
                return violated("all resources converge", text);
            }
        }
        for (id, row) in &model.instances {
            if matches!(row.role, Role::Deposed { .. }) && !exempt.contains(&row.resource) {
                return violated(
                    "obsolete instances are deleted",
                    format!("i{id} still exists: {row:?}"),
                );
            }
        }
        for (id, row) in &model.stacks {
            if !row.owns_name {
                return violated(
                    "nameless stacks are removed",
                    format!("stack {id} still exists: {row:?}"),
                );
            }
            if row.deleting && model.resources.values().all(|r| r.stack != *id) {
                return violated(
                    "a deleted stack is removed once empty",
                    format!("stack {id} still exists: {row:?}"),
                );
            }
        }
        self.compare_with_world(&model, &exempt)
    }

    /// Returns the resources that have a valid reason not to converge by the end of the run.
    ///
    /// The valid reasons are: the resource is protected, its stack is stopped, another object has
    /// its name, or its dependencies are on different hosts. A resource that waits for such a
    /// resource is included too.
    fn exempt_resources(&self, model: &ReferenceModel) -> BTreeSet<ResourceId> {
        let mut exempt: BTreeSet<ResourceId> = BTreeSet::new();
        for (id, row) in &model.resources {
            let stopped = model.stacks[&row.stack].stop.is_some();
            let differ = model.is_desired(*id) && model.hosts_differ(*id);
            let protected = model.is_protected(*id);
            if self.is_name_taken(model, *id) || differ || stopped || protected {
                exempt.insert(*id);
            }
        }
        loop {
            let more: Vec<ResourceId> = model
                .resources
                .keys()
                .filter(|id| !exempt.contains(id))
                .filter(|id| self.is_blocked_by(model, **id, &exempt))
                .copied()
                .collect();
            if more.is_empty() {
                return exempt;
            }
            exempt.extend(more);
        }
    }

    /// Returns whether resource `id` is blocked by a resource in `exempt`, the set of resources
    /// that have a valid reason not to converge.
    ///
    /// A create or update is blocked if `id` depends on an exempt resource, or needs a name that an
    /// exempt resource holds. A deletion is blocked if an exempt resource still depends on the
    /// instance, or if a plan orders an action on an exempt resource first.
    fn is_blocked_by(
        &self,
        model: &ReferenceModel,
        id: ResourceId,
        exempt: &BTreeSet<ResourceId>,
    ) -> bool {
        let upstream = model.resources[&id]
            .requires
            .iter()
            .any(|upstream| exempt.contains(upstream));
        let downstream = model
            .instances
            .iter()
            .filter(|(_, row)| row.resource == id)
            .any(|(instance, _)| {
                model.dependents.get(instance).is_some_and(|downstream| {
                    downstream
                        .iter()
                        .any(|a| exempt.contains(&model.instances[a].resource))
                })
            });
        let name = match model.apply_obstacle(id) {
            // The resource needs a name that the replaced instance `holder` still has. Drift checks
            // skip replaced instances, so the cluster considers the name taken even if `holder`'s
            // object has disappeared.
            Some(Obstacle::NameHeld(holder)) => exempt.contains(&model.instances[&holder].resource),
            _ => false,
        };
        let planned = model.delays_last_deletion(id);
        upstream || downstream || name || planned.iter().any(|it| exempt.contains(it))
    }

    /// Returns whether another object already has the name that this resource declares.
    fn is_name_taken(&self, model: &ReferenceModel, id: ResourceId) -> bool {
        let row = model.resources[&id];
        let blueprint = self.users.newest(row.stack, model);
        let Some(declared) = blueprint.get(&*row.name) else {
            return false;
        };
        let Some(name) = declared.name.as_ref().filter(|_| model.is_desired(id)) else {
            return false;
        };
        let own_tag = model.current.get(&id).map(|i| model.instances[i].origin.0);
        self.world
            .objects
            .values()
            .any(|o| o.kind == declared.kind && &o.physical == name && Some(o.tag) != own_tag)
    }
}
