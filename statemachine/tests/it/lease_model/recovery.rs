//! The liveness check. Starting from any reachable state, if no more faults occur and every
//! participant keeps taking steps, each instance must end up settled and created exactly once.

use super::params::{InjectedBug, Params};
use super::state::{ENGINES, Engine, Leadership, State, Work};

/// Maximum number of rounds before the model must converge. This is ample for one lease expiry, two
/// probes per instance and two creates.
const MAX_ROUNDS: usize = 40;

impl State {
    pub(crate) fn converged(&self, params: &Params) -> bool {
        (0..params.instances)
            .all(|instance| self.rows[instance].settled() && self.world.objects[instance] == 1)
    }

    /// Returns whether the state has converged, no call or report is in flight, and no aborted call
    /// can still take effect.
    pub(crate) fn is_quiescent(&self, params: &Params) -> bool {
        let replica = self.replica();
        let idle = |engine: &Engine| engine.call.is_none() && engine.replica == replica;
        let idle = self.engines.iter().all(idle);
        self.converged(params) && idle && self.reports.is_empty() && self.late_calls.is_empty()
    }

    pub(crate) fn recovers(&self, params: &Params) -> bool {
        let mut state = self.clone();
        (0..MAX_ROUNDS).any(|_| {
            state.recovery_round(params);
            state.converged(params)
        })
    }

    fn recovery_round(&mut self, params: &Params) {
        if self.leadership == Leadership::Partitioned {
            self.elect(params);
        }
        for proposal in std::mem::take(&mut self.proposals) {
            self.commit(params, proposal);
        }
        for engine in ENGINES {
            self.catch_up(params, engine);
            if self.engines[engine].incarnation == 0 && !self.engines[engine].registering {
                self.request_registration(engine);
            }
            self.maintain_lease(params, engine);
            for instance in 0..params.instances {
                if self.may_begin(params, engine, instance) {
                    self.begin(engine, instance);
                }
                let call = self.engines[engine].call;
                if call.is_some_and(|call| self.accepts(params, call.instance, call.token)) {
                    if call.is_some_and(|call| call.response.is_none()) {
                        self.execute_call(engine);
                    }
                    self.end_call(params, engine);
                }
            }
        }
        // Reports from a crashed engine are never resent, so assume that they are lost.
        for report in std::mem::take(&mut self.reports) {
            if report.will_resend {
                self.apply_report(params, report);
            }
        }
        for (instance, engine) in (0..params.instances).flat_map(|i| ENGINES.map(|e| (i, e))) {
            for work in [Work::Probe, Work::Create] {
                if self.may_assign(params, instance, work, engine) {
                    self.assign(instance, work, engine);
                }
            }
        }
        self.tick(params, None);
        self.normalize(params);
    }

    fn maintain_lease(&mut self, params: &Params, engine: usize) {
        if let Some(leader) = self.active_leader()
            && self.would_renew(params, leader, engine)
        {
            self.heartbeat(leader, engine);
            self.receive_heartbeat_response(params, engine);
        }
        if self.expiry_is_due(params, engine)
            && !params.has_bug(InjectedBug::NoFullPeriodForNewLeader)
        {
            self.propose_expiry(engine);
        }
    }
}
