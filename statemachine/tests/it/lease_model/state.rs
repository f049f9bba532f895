//! The model's state: the replicated state, two engines, two leaders, messages in transit and the
//! external world.
//!
//! All times are relative (ticks remaining or elapsed). Only the order of log indexes matters, so
//! they are renumbered after every step. The state space is therefore finite without a bound on
//! time or log length.

use super::params::{Faults, InjectedBug, LEASE_TICKS, Params, SLOW_WINDOW};

pub(crate) const ENGINES: [usize; 2] = [0, 1];
pub(crate) const INSTANCES: [usize; 2] = [0, 1];

/// A log index, used as an incarnation or a fencing token. Zero means none.
pub(crate) type Index = u8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Work {
    Create,
    Probe,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Assignment {
    pub(crate) engine: usize,
    pub(crate) incarnation: Index,
    pub(crate) token: Index,
    pub(crate) work: Work,
    /// Whether the assigned engine was lost. Its report is still accepted until the instance is
    /// reassigned.
    pub(crate) lost: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Observed {
    Absent,
    Unknown,
    Present,
}

/// An instance in the replicated state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Row {
    pub(crate) observed: Observed,
    pub(crate) id_known: bool,
    /// Whether a probe has already found no object. An aborted call could still create the object,
    /// so absence is certain only after `late_effect_ticks` reaches zero and a second probe agrees.
    pub(crate) seen_absent: bool,
    /// Remaining ticks during which a lost call may still take effect.
    pub(crate) late_effect_ticks: u8,
    pub(crate) assignment: Option<Assignment>,
}

impl Row {
    /// Returns whether the instance is present with no action running.
    pub(crate) fn settled(&self) -> bool {
        self.observed == Observed::Present && self.active_assignment().is_none()
    }

    pub(crate) fn active_assignment(&self) -> Option<Assignment> {
        self.assignment.filter(|assignment| !assignment.lost)
    }
}

/// An engine in the replicated state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Registration {
    pub(crate) incarnation: Index,
    pub(crate) live: bool,
    /// Whether this registration resulted from the engine's latest request. `false` if it resulted
    /// from an earlier request that the engine has stopped waiting for.
    pub(crate) awaited: bool,
}

/// An engine's possibly stale copy of the replicated state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Replica {
    pub(crate) registered: [Registration; 2],
    pub(crate) assigned: [Option<Assignment>; 2],
    pub(crate) settled: [bool; 2],
}

/// A heartbeat whose response is in transit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PendingHeartbeat {
    /// Ticks since the heartbeat was sent, on the engine's clock.
    pub(crate) age: u8,
    /// Ticks since a quorum last acknowledged the leader, as reported in the response.
    pub(crate) quorum_age: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Call {
    pub(crate) instance: usize,
    pub(crate) token: Index,
    pub(crate) work: Work,
    /// Set once the provider has executed the call. The value is whether the object exists.
    pub(crate) response: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Engine {
    /// The engine's current incarnation, or 0 while unregistered.
    pub(crate) incarnation: Index,
    /// Whether the engine is waiting for its registration to be committed. The wait ends when the
    /// engine sees an incarnation (registration number) above `floor`. Other numbers belong to
    /// earlier registrations.
    pub(crate) registering: bool,
    pub(crate) floor: Index,
    /// Remaining lease ticks, on the engine's clock.
    pub(crate) lease: u8,
    pub(crate) since_slow: u8,
    pub(crate) beat: Option<PendingHeartbeat>,
    pub(crate) replica: Replica,
    pub(crate) started_tokens: [Index; 2],
    pub(crate) call: Option<Call>,
}

/// A leader's in-memory view of the two engines' leases. Each array is indexed by engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Leader {
    pub(crate) incarnation: [Index; 2],
    pub(crate) since_renewed: [u8; 2],
    pub(crate) expiring: [bool; 2],
    pub(crate) quorum_age: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Leadership {
    First,
    /// The first leader has lost its quorum but has not noticed.
    Partitioned,
    Second,
}

/// A command that has been proposed but not committed yet.
///
/// Assignments and reports never appear here. The state machine validates them when they are
/// applied, so the model proposes and applies them in a single step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Proposal {
    Expire {
        engine: usize,
        incarnation: Index,
    },
    Register {
        engine: usize,
        awaited: bool,
        /// The engine's previous registration (incarnation), as seen in the engine's possibly stale
        /// replica. The new registration expects to replace that registration.
        after: Index,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum CallResult {
    Created,
    Indeterminate,
    Found(bool),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Report {
    pub(crate) instance: usize,
    pub(crate) token: Index,
    pub(crate) engine: usize,
    pub(crate) result: CallResult,
    /// Whether the engine still holds the report and would resend it.
    pub(crate) will_resend: bool,
}

/// An aborted call that may still reach the provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct LateCall {
    pub(crate) instance: usize,
    pub(crate) token: Index,
    /// The number of ticks during which the aborted call may still take effect. 255 means forever.
    pub(crate) ticks_left: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct World {
    pub(crate) objects: [u8; 2],
    /// For each instance, the highest fencing token of any call that took effect.
    pub(crate) newest: [Index; 2],
    /// For each instance, the highest fencing token that the provider has seen.
    pub(crate) fence: [Index; 2],
}

/// An invariant violation detected during a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Violation {
    TokenWentBack,
    CreatedWithoutRequired,
    LateReportChanged,
    CreatedOverUnknown,
}

/// Records which rare situations occurred on the way to this state. The test requires these
/// situations to be reachable, which shows that the model exercises the protocol's fault handling.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Reached {
    pub(crate) late_effect: bool,
    pub(crate) late_id: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct State {
    pub(crate) index: Index,
    pub(crate) registered: [Registration; 2],
    pub(crate) rows: [Row; 2],
    pub(crate) engines: [Engine; 2],
    pub(crate) leaders: [Leader; 2],
    pub(crate) leadership: Leadership,
    pub(crate) proposals: Vec<Proposal>,
    pub(crate) reports: Vec<Report>,
    pub(crate) late_calls: Vec<LateCall>,
    pub(crate) world: World,
    pub(crate) fault_budget: Faults,
    pub(crate) violation: Option<Violation>,
    pub(crate) reached: Reached,
}

impl State {
    /// Returns the initial state: both engines are registered, with no leases and no objects.
    pub(crate) fn initial(params: &Params) -> Self {
        let registered = [1, 2].map(|incarnation| Registration {
            incarnation,
            live: true,
            awaited: false,
        });
        let row = Row {
            observed: Observed::Absent,
            id_known: false,
            seen_absent: false,
            late_effect_ticks: 0,
            assignment: None,
        };
        let replica = Replica {
            registered,
            assigned: [None; 2],
            settled: [false; 2],
        };
        let engine = |incarnation| Engine {
            incarnation,
            registering: false,
            floor: 0,
            lease: 0,
            since_slow: SLOW_WINDOW,
            beat: None,
            replica,
            started_tokens: [0; 2],
            call: None,
        };
        let leader = |incarnation| Leader {
            incarnation,
            since_renewed: [0; 2],
            expiring: [false; 2],
            quorum_age: 0,
        };
        Self {
            index: 2,
            registered,
            rows: [row; 2],
            engines: [engine(1), engine(2)],
            leaders: [leader([1, 2]), leader([0, 0])],
            leadership: Leadership::First,
            proposals: Vec::new(),
            reports: Vec::new(),
            late_calls: Vec::new(),
            world: World::default(),
            fault_budget: params.faults,
            violation: None,
            reached: Reached::default(),
        }
    }

    /// Returns a fully caught-up replica.
    pub(crate) fn replica(&self) -> Replica {
        Replica {
            registered: self.registered,
            assigned: self.rows.map(|row| row.active_assignment()),
            settled: self.rows.map(|row| row.settled()),
        }
    }

    /// Returns the leader that can commit entries, if any.
    pub(crate) fn active_leader(&self) -> Option<usize> {
        match self.leadership {
            Leadership::First => Some(0),
            Leadership::Partitioned => None,
            Leadership::Second => Some(1),
        }
    }

    /// Converts the state to a canonical form, so that equivalent states compare equal.
    pub(crate) fn normalize(&mut self, params: &Params) {
        let replica = self.replica();
        for (number, engine) in self.engines.iter_mut().enumerate() {
            if params.is_reliable(number) {
                engine.replica = replica;
            }
            if self.fault_budget.slow_ticks == 0 {
                engine.since_slow = 0;
            }
            if !engine.registering {
                engine.floor = 0;
            }
            // Drop a heartbeat response in transit if it would not extend the engine's lease. Each
            // tick shortens the offered lease and the current lease equally, so the response cannot
            // become useful later.
            let (lease, exact) = (engine.lease, params.computes_lease_correctly());
            engine.beat = engine.beat.filter(|beat| {
                !exact || (beat.age + beat.quorum_age).saturating_add(lease) < LEASE_TICKS
            });
            for instance in INSTANCES {
                let token = engine.replica.assigned[instance].map(|assigned| assigned.token);
                if token != Some(engine.started_tokens[instance]) {
                    engine.started_tokens[instance] = 0;
                }
            }
        }
        for leader in &mut self.leaders {
            for engine in ENGINES {
                let known = leader.incarnation[engine] != 0 && !params.is_reliable(engine);
                if !known || self.fault_budget.expiries == 0 {
                    leader.since_renewed[engine] = 0;
                }
            }
        }
        let fence = self.world.fence;
        // A call with a stale fencing token can never take effect.
        self.late_calls.retain(|late_call| {
            !params.provider_fences || late_call.token >= fence[late_call.instance]
        });
        let rows = self.rows;
        // Drop reports that cannot affect the state. If a report's fencing token is stale, only its
        // physical id matters, so a stale report without an id can go.
        self.reports.retain(|report| {
            let row = &rows[report.instance];
            let counts = row
                .assignment
                .is_some_and(|current| current.token == report.token);
            let has_id = matches!(report.result, CallResult::Created | CallResult::Found(true));
            counts || has_id || params.has_bug(InjectedBug::LateReportCounts)
        });
        if params.has_bug(InjectedBug::RegistrationIgnoresPredecessor) {
            for proposal in &mut self.proposals {
                if let Proposal::Register { after, .. } = proposal {
                    *after = 0;
                }
            }
        }
        self.proposals.sort();
        self.reports.sort();
        self.reports.dedup();
        self.late_calls.sort();
        let mut used = [false; 256];
        used[0] = true;
        self.each_index(&mut |index| used[usize::from(*index)] = true);
        let mut rank = [0_u8; 256];
        let mut next = 0;
        for (index, used) in used.into_iter().enumerate() {
            rank[index] = next;
            next += u8::from(used);
        }
        self.each_index(&mut |index| *index = rank[usize::from(*index)]);
        self.index = next - 1;
    }

    /// Visits every log index stored in the state.
    fn each_index(&mut self, visit: &mut impl FnMut(&mut Index)) {
        let assignment = |assignment: &mut Option<Assignment>,
                          visit: &mut dyn FnMut(&mut Index)| {
            if let Some(assignment) = assignment {
                visit(&mut assignment.incarnation);
                visit(&mut assignment.token);
            }
        };
        for row in &mut self.rows {
            assignment(&mut row.assignment, visit);
        }
        for registration in &mut self.registered {
            visit(&mut registration.incarnation);
        }
        for engine in &mut self.engines {
            visit(&mut engine.incarnation);
            visit(&mut engine.floor);
            for registration in &mut engine.replica.registered {
                visit(&mut registration.incarnation);
            }
            for assigned in &mut engine.replica.assigned {
                assignment(assigned, visit);
            }
            engine.started_tokens.iter_mut().for_each(&mut *visit);
            if let Some(call) = &mut engine.call {
                visit(&mut call.token);
            }
        }
        for leader in &mut self.leaders {
            leader.incarnation.iter_mut().for_each(&mut *visit);
        }
        for proposal in &mut self.proposals {
            match proposal {
                Proposal::Expire { incarnation, .. } => visit(incarnation),
                Proposal::Register { after, .. } => visit(after),
            }
        }
        for report in &mut self.reports {
            visit(&mut report.token);
        }
        for late_call in &mut self.late_calls {
            visit(&mut late_call.token);
        }
        self.world.newest.iter_mut().for_each(&mut *visit);
        self.world.fence.iter_mut().for_each(&mut *visit);
    }
}
