//! Handles the reads for which no response has arrived in time.

use std::time::Instant;

use anneal_proto::engine::v1::{self as proto, from_leader};
use anneal_statemachine::id::{EngineRef, InstanceId};

use super::{DriftCoordinator, RESPONSE_TIMEOUT};
use crate::observe::ReadFailure;
use crate::observe::backoff::ReadResult;
use crate::observe::limits::PLUGIN_READ_TIMEOUT;

/// A request for a read through a plugin, which may take much longer than [`RESPONSE_TIMEOUT`].
///
/// The request is repeated at that interval. A lost engine is thus noticed early, and a request or
/// response that was lost with a connection is replaced.
pub(super) struct SlowRequest {
    pub(super) engine: EngineRef,
    pub(super) request: proto::ObservationRequest,
    pub(super) sent: Instant,
}

impl DriftCoordinator {
    pub(super) fn expire_pending_reads(&mut self) {
        let now = Instant::now();
        let mut expired: Vec<InstanceId> = Vec::new();
        let late = self.pending.iter_mut();
        for (instance, pending) in late.filter(|(_, pending)| pending.deadline <= now) {
            let is_repeated = pending.slow.as_ref().is_some_and(|slow| {
                let mut engines = vec![slow.engine];
                self.hub.retain_available(&mut engines);
                let request = from_leader::Message::Observe(slow.request.clone());
                now < slow.sent + PLUGIN_READ_TIMEOUT
                    && !engines.is_empty()
                    && self.hub.send(slow.engine, request)
            });
            if is_repeated {
                pending.deadline = now + RESPONSE_TIMEOUT;
            } else {
                expired.push(*instance);
            }
        }
        for instance in expired {
            let Some(pending) = self.remove_pending(instance) else {
                continue;
            };
            let message = "the engine did not respond";
            self.end_login_read(instance, &pending, ReadResult::Inconclusive);
            self.freshness.fail(pending.stack);
            self.end_scan_read(instance, &pending, Some(message));
            if let Some(check) = pending.check.and_then(|id| self.checks.get_mut(&id)) {
                check.pending_reads -= 1;
                check.report.failures.push(ReadFailure {
                    resource: pending.resource,
                    message: message.into(),
                    is_unhealthy: false,
                });
            }
        }
    }
}
