//! Executes provider calls that take effect after their engine has abandoned them.

use anneal_statemachine::command::{ActionResult, ReportItem};
use anneal_statemachine::id::{EngineRef, InstanceId, Token};

use crate::rng::SimRng;
use crate::sim::Sim;
use crate::world::{CallKind, CallResponse};

impl Sim {
    /// Picks a random provider call whose engine has stopped waiting for it, and either lets the
    /// call take effect now or drops it.
    pub fn execute_late_call(&mut self, rng: &mut SimRng) {
        if self.late_calls.is_empty() {
            return;
        }
        let call = self
            .late_calls
            .remove(rng.below(self.late_calls.len() as u64) as usize);
        let mut call = call;
        if self.world.kinds[call.kind].outlives_engine {
            call.not_after_ms = call.not_after_ms.max(self.now_ms);
        }
        if self.now_ms > call.not_after_ms {
            // Calls past their deadline are usually dropped. Occasionally let a create run anyway,
            // which may produce a duplicate object. The cluster can learn that object's id from the
            // engine's late report.
            let capabilities = &self.world.kinds[call.kind];
            let possible =
                call.verb == CallKind::Create && !capabilities.fences && !capabilities.id_is_name;
            if !possible || !rng.percent(self.faults.overrun) {
                return;
            }
            self.coverage.record("a call overruns its deadline");
            self.world.overrun(call.instance);
            call.not_after_ms = self.now_ms;
        }
        let is_reported = call.not_after_ms == self.now_ms || rng.percent(60);
        let answer = self.world.perform(&call, self.now_ms);
        self.coverage.record("a late call takes effect");
        self.trace(|| {
            format!(
                "  world: late {:?} of i{}: {answer:?}",
                call.verb, call.instance
            )
        });
        if let (CallResponse::Present(id, _), CallKind::Create, true) =
            (&answer, call.verb, is_reported)
        {
            self.pending_reports.push(ReportItem {
                id_scope: crate::engines::calls::scope_of(&call),
                instance: InstanceId(call.instance),
                token: Token(call.token),
                engine: EngineRef {
                    member: call.caller.0,
                    incarnation: call.caller.1,
                },
                result: ActionResult::LatePhysicalId {
                    physical_id: id.as_str().into(),
                },
            });
        }
    }
}
