//! The model's state machine, which applies log entries to the replicated state.

use super::params::{InjectedBug, LATE_EFFECT_TICKS, Params};
use super::state::{
    Assignment, CallResult, ENGINES, INSTANCES, Index, Leadership, Observed, Proposal,
    Registration, Report, Row, State, Violation, Work,
};

impl State {
    fn next_index(&mut self) -> Index {
        self.index += 1;
        self.index
    }

    pub(crate) fn commit(&mut self, params: &Params, proposal: Proposal) {
        match proposal {
            Proposal::Expire {
                engine,
                incarnation,
            } => self.expire(params, engine, incarnation),
            Proposal::Register {
                engine,
                awaited,
                after,
            } => {
                let stale = self.registered[engine].incarnation != after;
                if stale && !params.has_bug(InjectedBug::RegistrationIgnoresPredecessor) {
                    self.engines[engine].registering &= !awaited;
                } else {
                    self.register(params, engine, awaited);
                }
            }
        }
        // Only the leader that has a quorum learns of the commit. A partitioned leader does not,
        // even if it proposed the entry.
        if let Some(leader) = self.active_leader() {
            self.sync_leader(leader);
        }
    }

    fn expire(&mut self, params: &Params, engine: usize, incarnation: Index) {
        let registered = self.registered[engine];
        let matches = registered.incarnation == incarnation
            || params.has_bug(InjectedBug::ExpiryOfAnyIncarnation);
        if matches && registered.live {
            self.next_index();
            self.lose_assignments(params, engine);
            self.registered[engine].live = false;
        }
    }

    fn register(&mut self, params: &Params, engine: usize, awaited: bool) {
        let incarnation = self.next_index();
        if !params.has_bug(InjectedBug::RegistrationKeepsAssignments) {
            self.lose_assignments(params, engine);
        }
        self.registered[engine] = Registration {
            incarnation,
            live: true,
            awaited,
        };
    }

    fn lose_assignments(&mut self, params: &Params, engine: usize) {
        for row in &mut self.rows {
            let held = row.active_assignment().filter(|held| held.engine == engine);
            if let (Some(held), Some(assignment)) = (held, &mut row.assignment) {
                assignment.lost = true;
                if held.work == Work::Create {
                    set_unknown(params, row);
                }
            }
        }
    }

    /// Synchronizes the leader's lease table with the registered engines.
    pub(crate) fn sync_leader(&mut self, leader: usize) {
        for engine in ENGINES {
            let registered = self.registered[engine];
            let table = &mut self.leaders[leader];
            let incarnation = if registered.live {
                registered.incarnation
            } else {
                0
            };
            if table.incarnation[engine] != incarnation {
                table.incarnation[engine] = incarnation;
                table.since_renewed[engine] = 0;
                table.expiring[engine] = false;
            }
        }
    }

    /// Returns whether the state machine would accept assigning `work` on `instance` to `engine`.
    /// The model checks this only when the log entry is applied, not when it is proposed.
    pub(crate) fn may_assign(
        &self,
        params: &Params,
        instance: usize,
        work: Work,
        engine: usize,
    ) -> bool {
        let row = &self.rows[instance];
        if row.active_assignment().is_some()
            || !self.registered[engine].live
            || self.leadership == Leadership::Partitioned
        {
            return false;
        }
        match work {
            Work::Probe => {
                row.observed == Observed::Unknown
                    && (!row.seen_absent || row.late_effect_ticks == 0)
            }
            Work::Create => {
                let dependencies = instance == 0 || {
                    let required = &self.rows[0];
                    let unknown = required.observed == Observed::Unknown;
                    required.settled()
                        || (params.has_bug(InjectedBug::RequiredMayBeUnknown) && unknown)
                };
                row.observed == Observed::Absent && dependencies
            }
        }
    }

    pub(crate) fn assign(&mut self, instance: usize, work: Work, engine: usize) {
        let token = self.next_index();
        let row = &mut self.rows[instance];
        if work == Work::Create && row.observed != Observed::Absent {
            self.violation = Some(Violation::CreatedOverUnknown);
        }
        row.assignment = Some(Assignment {
            engine,
            incarnation: self.registered[engine].incarnation,
            token,
            work,
            lost: false,
        });
    }

    /// Applies a report. Also checks that a report with a stale fencing token changes at most the
    /// physical id.
    pub(crate) fn apply_report(&mut self, params: &Params, report: Report) {
        let before = self.rows;
        let current = before[report.instance]
            .assignment
            .is_some_and(|current| current.token == report.token);
        self.next_index();
        let row = &mut self.rows[report.instance];
        if current || params.has_bug(InjectedBug::LateReportCounts) {
            apply_result(params, row, report.result);
        } else {
            apply_late_result(row, report.result);
        }
        if current {
            return;
        }
        for instance in INSTANCES {
            let (old, new) = (before[instance], self.rows[instance]);
            let id_kept = Row {
                observed: Observed::Unknown,
                id_known: true,
                seen_absent: false,
                ..old
            };
            let brought_id = !old.id_known && new == id_kept;
            self.reached.late_id |= brought_id;
            if new != old && !brought_id {
                self.violation = Some(Violation::LateReportChanged);
            }
        }
    }
}

fn apply_result(params: &Params, row: &mut Row, result: CallResult) {
    let work = row.assignment.take().map(|assignment| assignment.work);
    match result {
        CallResult::Created | CallResult::Found(true) => {
            *row = Row {
                observed: Observed::Present,
                id_known: true,
                seen_absent: false,
                late_effect_ticks: 0,
                assignment: None,
            };
        }
        CallResult::Indeterminate if work == Some(Work::Probe) => {}
        CallResult::Indeterminate => set_unknown(params, row),
        CallResult::Found(false) => {
            let certain = row.seen_absent
                || params.provider_fences
                || params.has_bug(InjectedBug::SingleProbeConfirmsAbsence);
            if certain {
                row.observed = Observed::Absent;
                row.seen_absent = false;
                row.late_effect_ticks = 0;
            } else {
                row.seen_absent = true;
            }
        }
    }
}

fn apply_late_result(row: &mut Row, result: CallResult) {
    if matches!(result, CallResult::Created | CallResult::Found(true)) && !row.id_known {
        row.id_known = true;
        row.observed = Observed::Unknown;
        row.seen_absent = false;
    }
}

fn set_unknown(params: &Params, row: &mut Row) {
    if params.has_bug(InjectedBug::UnknownAsAbsent) {
        row.observed = Observed::Absent;
        return;
    }
    if row.observed != Observed::Unknown {
        row.late_effect_ticks = LATE_EFFECT_TICKS;
    }
    row.observed = Observed::Unknown;
    row.seen_absent = false;
}
