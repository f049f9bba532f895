//! The model's transitions, which may occur in any order.
//!
//! Pauses and message loss need no transitions of their own. A paused engine simply takes no step
//! for several ticks, and a lost message is simply never delivered.

use super::params::{InjectedBug, LATE_EFFECT_TICKS, LEASE_TICKS, Params, SLOW_WINDOW};
use super::state::{
    Call, CallResult, ENGINES, Index, LateCall, Leader, Leadership, PendingHeartbeat, Proposal,
    Report, State, Violation, Work,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Step {
    /// Time advances by one tick. The clock of engine `slow`, if given, misses the tick.
    Tick {
        slow: Option<usize>,
    },
    /// An engine sends a heartbeat and the leader accepts it.
    ///
    /// The model delivers the heartbeat immediately, which is the worst case for safety. The engine
    /// measures its lease from when the heartbeat is sent, and the leader from when it arrives. A
    /// delay would only widen the safety margin.
    Heartbeat {
        leader: usize,
        engine: usize,
    },
    /// The heartbeat response arrives, after an arbitrary delay.
    ReceiveHeartbeatResponse(usize),
    ProposeExpiry(usize),
    Commit(Proposal),
    PartitionLeader,
    Elect,
    Assign {
        instance: usize,
        work: Work,
        engine: usize,
    },
    ApplyReport {
        report: Report,
        again: bool,
    },
    /// The engine's replica catches up with the log.
    CatchUp(usize),
    BeginCall {
        engine: usize,
        instance: usize,
    },
    /// The provider executes the engine's call.
    ExecuteCall(usize),
    EndCall(usize),
    InterruptCall(usize),
    ExecuteLateCall(LateCall),
    Crash(usize),
    RequestRegistration(usize),
}

impl State {
    pub(crate) fn steps(&self, params: &Params, steps: &mut Vec<Step>) {
        steps.push(Step::Tick { slow: None });
        for engine in ENGINES {
            self.lease_steps(params, engine, steps);
            self.call_steps(params, engine, steps);
            for (instance, work) in
                (0..params.instances).flat_map(|i| [(i, Work::Create), (i, Work::Probe)])
            {
                if self.may_assign(params, instance, work, engine) {
                    steps.push(Step::Assign {
                        instance,
                        work,
                        engine,
                    });
                }
            }
        }
        if self.leadership == Leadership::First && self.fault_budget.elections > 0 {
            steps.push(Step::PartitionLeader);
        }
        if self.leadership == Leadership::Partitioned {
            steps.push(Step::Elect);
        }
        steps.extend(self.proposals.iter().copied().map(Step::Commit));
        if self.leadership != Leadership::Partitioned {
            for report in self.reports.iter().copied() {
                let again = false;
                steps.push(Step::ApplyReport { report, again });
                if self.fault_budget.duplicate_reports > 0 {
                    let again = true;
                    steps.push(Step::ApplyReport { report, again });
                }
            }
        }
        let can_take_effect =
            |late_call: &&LateCall| self.accepts(params, late_call.instance, late_call.token);
        steps.extend(
            self.late_calls
                .iter()
                .filter(can_take_effect)
                .copied()
                .map(Step::ExecuteLateCall),
        );
    }

    fn lease_steps(&self, params: &Params, engine: usize, steps: &mut Vec<Step>) {
        let local = &self.engines[engine];
        if self.fault_budget.slow_ticks > 0
            && local.since_slow >= SLOW_WINDOW
            && local.incarnation != 0
            && !params.is_reliable(engine)
        {
            steps.push(Step::Tick { slow: Some(engine) });
        }
        for leader in [0, 1] {
            // Do not explore a second heartbeat in the same tick, because its response would be
            // identical to the first.
            let fresh = local.beat.is_some_and(|beat| beat.age == 0);
            if !fresh && self.would_renew(params, leader, engine) {
                steps.push(Step::Heartbeat { leader, engine });
            }
        }
        if local.beat.is_some() {
            steps.push(Step::ReceiveHeartbeatResponse(engine));
        }
        if self.fault_budget.expiries > 0 && self.expiry_is_due(params, engine) {
            steps.push(Step::ProposeExpiry(engine));
        }
        if !params.is_reliable(engine) && local.replica != self.replica() {
            steps.push(Step::CatchUp(engine));
        }
        if local.incarnation != 0 && self.fault_budget.crashes > 0 && !params.is_reliable(engine) {
            steps.push(Step::Crash(engine));
        }
        if local.incarnation == 0
            && (!local.registering || self.fault_budget.registration_retries > 0)
        {
            steps.push(Step::RequestRegistration(engine));
        }
    }

    fn call_steps(&self, params: &Params, engine: usize, steps: &mut Vec<Step>) {
        for instance in 0..params.instances {
            if self.may_begin(params, engine, instance) {
                steps.push(Step::BeginCall { engine, instance });
            }
        }
        let Some(call) = self.engines[engine].call else {
            return;
        };
        match call.response {
            Some(_) => steps.push(Step::EndCall(engine)),
            None if self.accepts(params, call.instance, call.token) => {
                steps.push(Step::ExecuteCall(engine));
            }
            None => {}
        }
        if self.fault_budget.interrupted_calls > 0 {
            steps.push(Step::InterruptCall(engine));
        }
    }

    pub(crate) fn apply_step(&mut self, params: &Params, step: Step) {
        match step {
            Step::Tick { slow } => self.tick(params, slow),
            Step::Heartbeat { leader, engine } => self.heartbeat(leader, engine),
            Step::ReceiveHeartbeatResponse(engine) => {
                self.receive_heartbeat_response(params, engine)
            }
            Step::ProposeExpiry(engine) => {
                self.fault_budget.expiries -= 1;
                self.propose_expiry(engine);
            }
            Step::Commit(proposal) => {
                self.proposals.retain(|other| *other != proposal);
                self.commit(params, proposal);
            }
            Step::PartitionLeader => {
                self.fault_budget.elections -= 1;
                self.leadership = Leadership::Partitioned;
            }
            Step::Elect => self.elect(params),
            Step::Assign {
                instance,
                work,
                engine,
            } => self.assign(instance, work, engine),
            Step::ApplyReport { report, again } => {
                if again {
                    self.fault_budget.duplicate_reports -= 1;
                } else {
                    self.reports.retain(|other| *other != report);
                }
                self.apply_report(params, report);
            }
            Step::CatchUp(engine) => self.catch_up(params, engine),
            Step::BeginCall { engine, instance } => self.begin(engine, instance),
            Step::ExecuteCall(engine) => self.execute_call(engine),
            Step::EndCall(engine) => self.end_call(params, engine),
            Step::InterruptCall(engine) => {
                self.fault_budget.interrupted_calls -= 1;
                self.abort(params, engine, true);
            }
            Step::ExecuteLateCall(late_call) => {
                self.late_calls.retain(|other| *other != late_call);
                self.reached.late_effect = true;
                self.create_object(late_call.instance, late_call.token);
            }
            Step::Crash(engine) => self.crash(params, engine),
            Step::RequestRegistration(engine) => {
                self.fault_budget.registration_retries -=
                    u8::from(self.engines[engine].registering);
                self.request_registration(engine);
            }
        }
        self.normalize(params);
    }

    pub(crate) fn tick(&mut self, params: &Params, slow: Option<usize>) {
        self.fault_budget.slow_ticks -= u8::from(slow.is_some());
        for row in &mut self.rows {
            row.late_effect_ticks = row.late_effect_ticks.saturating_sub(1);
        }
        for late_call in &mut self.late_calls {
            late_call.ticks_left -= u8::from(late_call.ticks_left != u8::MAX);
        }
        self.late_calls.retain(|late_call| late_call.ticks_left > 0);
        if let Some(leader) = self.active_leader() {
            for since in &mut self.leaders[leader].since_renewed {
                *since = (*since + 1).min(params.expiry_ticks());
            }
        }
        if self.leadership != Leadership::First {
            let age = &mut self.leaders[0].quorum_age;
            *age = (*age + 1).min(LEASE_TICKS);
        }
        for engine in ENGINES {
            self.tick_engine(params, engine, slow == Some(engine));
        }
    }

    fn tick_engine(&mut self, params: &Params, engine: usize, slow: bool) {
        if params.is_reliable(engine) {
            return;
        }
        let local = &mut self.engines[engine];
        if slow {
            local.since_slow = 0;
            return;
        }
        local.since_slow = (local.since_slow + 1).min(SLOW_WINDOW);
        if let Some(beat) = &mut local.beat {
            beat.age = (beat.age + 1).min(LEASE_TICKS);
        }
        local.lease = local.lease.saturating_sub(1);
        if local.lease == 0
            && local.call.is_some()
            && !params.has_bug(InjectedBug::SkipOwnLeaseCheck)
        {
            self.abort(params, engine, true);
        }
    }

    pub(crate) fn would_renew(&self, params: &Params, leader: usize, engine: usize) -> bool {
        let (incarnation, table) = (self.engines[engine].incarnation, &self.leaders[leader]);
        let known = incarnation != 0 && incarnation == table.incarnation[engine];
        let renews =
            !table.expiring[engine] || params.has_bug(InjectedBug::RenewAfterProposedExpiry);
        let has_quorum =
            table.quorum_age < LEASE_TICKS || params.has_bug(InjectedBug::NoQuorumCheck);
        known && renews && has_quorum && !params.is_reliable(engine)
    }

    pub(crate) fn heartbeat(&mut self, leader: usize, engine: usize) {
        let table = &mut self.leaders[leader];
        table.since_renewed[engine] = 0;
        self.engines[engine].beat = Some(PendingHeartbeat {
            age: 0,
            quorum_age: table.quorum_age,
        });
    }

    pub(crate) fn receive_heartbeat_response(&mut self, params: &Params, engine: usize) {
        let local = &mut self.engines[engine];
        let Some(beat) = local.beat.take() else {
            return;
        };
        let age = if params.has_bug(InjectedBug::LeaseFromReceipt) {
            0
        } else {
            beat.age
        };
        let quorum_age = if params.has_bug(InjectedBug::NoQuorumCheck) {
            0
        } else {
            beat.quorum_age
        };
        local.lease = local
            .lease
            .max(LEASE_TICKS.saturating_sub(age + quorum_age));
    }

    pub(crate) fn expiry_is_due(&self, params: &Params, engine: usize) -> bool {
        self.active_leader().is_some_and(|leader| {
            let table = &self.leaders[leader];
            table.incarnation[engine] != 0
                && !params.is_reliable(engine)
                && !table.expiring[engine]
                && table.since_renewed[engine] >= params.expiry_ticks()
        })
    }

    pub(crate) fn propose_expiry(&mut self, engine: usize) {
        if let Some(leader) = self.active_leader() {
            let table = &mut self.leaders[leader];
            table.expiring[engine] = true;
            let incarnation = table.incarnation[engine];
            self.proposals.push(Proposal::Expire {
                engine,
                incarnation,
            });
        }
    }

    /// Elects the second leader. The first leader's uncommitted proposals are lost.
    pub(crate) fn elect(&mut self, params: &Params) {
        self.leadership = Leadership::Second;
        for proposal in std::mem::take(&mut self.proposals) {
            if let Proposal::Register {
                engine, awaited, ..
            } = proposal
            {
                self.engines[engine].registering &= !awaited;
            }
        }
        let since = if params.has_bug(InjectedBug::NoFullPeriodForNewLeader) {
            params.expiry_ticks()
        } else {
            0
        };
        self.leaders[1] = Leader {
            incarnation: [0; 2],
            since_renewed: [0; 2],
            expiring: [false; 2],
            quorum_age: 0,
        };
        self.sync_leader(1);
        self.leaders[1].since_renewed = [since; 2];
    }

    pub(crate) fn may_begin(&self, params: &Params, engine: usize, instance: usize) -> bool {
        let local = &self.engines[engine];
        let leased = local.lease > 0
            || params.is_reliable(engine)
            || params.has_bug(InjectedBug::SkipOwnLeaseCheck);
        let is_assigned = local.replica.assigned[instance].is_some_and(|assigned| {
            let dependencies = assigned.work == Work::Probe
                || instance == 0
                || local.replica.settled[0]
                || params.has_bug(InjectedBug::RequiredMayBeUnknown);
            assigned.engine == engine
                && assigned.incarnation == local.incarnation
                && assigned.token != local.started_tokens[instance]
                && dependencies
        });
        local.incarnation != 0 && local.call.is_none() && leased && is_assigned
    }

    pub(crate) fn begin(&mut self, engine: usize, instance: usize) {
        let local = &mut self.engines[engine];
        if let Some(assigned) = local.replica.assigned[instance] {
            local.started_tokens[instance] = assigned.token;
            local.call = Some(Call {
                instance,
                token: assigned.token,
                work: assigned.work,
                response: None,
            });
        }
    }

    /// Returns whether the provider accepts a call with this fencing token.
    pub(crate) fn accepts(&self, params: &Params, instance: usize, token: Index) -> bool {
        !params.provider_fences || token >= self.world.fence[instance]
    }

    pub(crate) fn execute_call(&mut self, engine: usize) {
        let Some(call) = self.engines[engine].call else {
            return;
        };
        let world = &mut self.world;
        world.fence[call.instance] = world.fence[call.instance].max(call.token);
        let found = world.objects[call.instance] > 0;
        if call.work == Work::Create {
            self.create_object(call.instance, call.token);
        }
        self.engines[engine].call = Some(Call {
            response: Some(found || call.work == Work::Create),
            ..call
        });
    }

    /// Creates an object. The provider ignores idempotency keys, so a repeated create produces a
    /// duplicate.
    fn create_object(&mut self, instance: usize, token: Index) {
        let world = &mut self.world;
        world.objects[instance] = (world.objects[instance] + 1).min(2);
        if token < world.newest[instance] {
            self.violation = Some(Violation::TokenWentBack);
        }
        if instance == 1 && world.objects[0] == 0 {
            self.violation = Some(Violation::CreatedWithoutRequired);
        }
        world.newest[instance] = world.newest[instance].max(token);
    }

    pub(crate) fn end_call(&mut self, params: &Params, engine: usize) {
        if let Some(call) = self.engines[engine].call.take() {
            let result = match (call.work, call.response) {
                (Work::Create, Some(_)) => CallResult::Created,
                (Work::Probe, Some(found)) => CallResult::Found(found),
                (_, None) => CallResult::Indeterminate,
            };
            self.report(params, engine, call, result);
        }
    }

    /// Aborts the engine's call with an indeterminate result. A create that has not executed yet
    /// may still take effect later.
    fn abort(&mut self, params: &Params, engine: usize, send_report: bool) {
        let Some(call) = self.engines[engine].call.take() else {
            return;
        };
        if call.work == Work::Create && call.response.is_none() {
            self.late_calls.push(LateCall {
                instance: call.instance,
                token: call.token,
                ticks_left: if params.effects_outlive_lease {
                    u8::MAX
                } else {
                    LATE_EFFECT_TICKS
                },
            });
        }
        if send_report {
            self.report(params, engine, call, CallResult::Indeterminate);
        }
    }

    fn report(&mut self, params: &Params, engine: usize, call: Call, result: CallResult) {
        self.reports.push(Report {
            instance: call.instance,
            token: call.token,
            engine,
            result,
            will_resend: !params.has_bug(InjectedBug::ReportSentOnce),
        });
    }

    pub(crate) fn catch_up(&mut self, params: &Params, engine: usize) {
        self.engines[engine].replica = self.replica();
        let local = &mut self.engines[engine];
        let registered = local.replica.registered[engine];
        if local.incarnation != 0
            && (registered.incarnation != local.incarnation || !registered.live)
        {
            // The registration has ended. Drop the lease and abort the call before registering
            // again.
            local.incarnation = 0;
            local.lease = 0;
            local.beat = None;
            self.abort(params, engine, true);
        } else if local.registering && registered.awaited && registered.incarnation > local.floor {
            local.registering = false;
            local.incarnation = registered.incarnation;
        } else if local.registering && !self.has_pending_registration(engine) {
            // The registration request is no longer pending, yet the engine is not registered.
            // Clear the flag so that the engine sends a new request.
            self.engines[engine].registering = false;
        }
    }

    fn has_pending_registration(&self, engine: usize) -> bool {
        self.proposals.iter().any(|proposal| {
            matches!(proposal, Proposal::Register { engine: of, awaited: true, .. } if *of == engine)
        })
    }

    fn crash(&mut self, params: &Params, engine: usize) {
        self.fault_budget.crashes -= 1;
        self.abort(params, engine, false);
        for report in self
            .reports
            .iter_mut()
            .filter(|report| report.engine == engine)
        {
            report.will_resend = false;
        }
        let local = &mut self.engines[engine];
        local.incarnation = 0;
        local.registering = false;
        local.lease = 0;
        local.beat = None;
        local.started_tokens = [0; 2];
    }

    pub(crate) fn request_registration(&mut self, engine: usize) {
        for proposal in &mut self.proposals {
            if let Proposal::Register {
                engine: of,
                awaited,
                ..
            } = proposal
            {
                *awaited &= *of != engine;
            }
        }
        self.engines[engine].registering = true;
        self.engines[engine].floor = self.index;
        self.proposals.push(Proposal::Register {
            engine,
            awaited: true,
            after: self.engines[engine].replica.registered[engine].incarnation,
        });
    }
}
