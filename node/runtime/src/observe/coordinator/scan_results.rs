//! Proposes the results of finished scans, so that every member can show them.

use std::time::Duration;

use anneal_proto::engine::v1::observation_answer::Found;
use anneal_statemachine::{
    command::CommandKind,
    id::{InstanceId, StackId},
};
use anneal_store::replica::ProposeError;

use super::{DriftCoordinator, MAX_ENTRY_ITEMS, PendingRead};
use crate::observe::ReadFailure;
use crate::observe::backoff::ReadResult;

impl DriftCoordinator {
    /// Counts a response towards its login, and towards the verification of its stack.
    pub(super) fn record_response(
        &mut self,
        instance: InstanceId,
        read: &PendingRead,
        found: Option<&Found>,
    ) {
        let result = match found {
            Some(Found::Failed(failed)) if failed.is_local => ReadResult::Inconclusive,
            Some(Found::Failed(failed)) if !failed.is_unhealthy => {
                ReadResult::Failed(&failed.reason)
            }
            Some(Found::Same(_) | Found::Different(_) | Found::Failed(_)) => {
                ReadResult::Succeeded(read.kind)
            }
            Some(Found::PassedOver(_)) | None => ReadResult::Inconclusive,
        };
        self.end_login_read(instance, read, result);
        if let Some(Found::PassedOver(_)) = found {
            if let Some(check) = read.check.and_then(|id| self.checks.get_mut(&id)) {
                check.is_partial = true;
            }
            if read.is_of_scan {
                self.verifications.skip_object(read.stack);
            }
        }
        let error = match found {
            Some(Found::Failed(failed)) => Some(failed.reason.as_str()),
            Some(_) => None,
            None => Some("the engine sent an empty response"),
        };
        self.end_scan_read(instance, read, error);
    }

    /// Counts the end of a read towards its background scan, if it belongs to one.
    pub(super) fn end_scan_read(
        &mut self,
        instance: InstanceId,
        read: &PendingRead,
        error: Option<&str>,
    ) {
        if read.is_of_scan {
            let failure = error.map(|message| ReadFailure {
                resource: read.resource.clone(),
                message: message.to_owned(),
                is_unhealthy: false,
            });
            self.verifications.end_read(read.stack, instance, failure);
            if error.is_some() {
                self.freshness.miss_object(read.stack);
            }
            self.end_scan_if_answered(read.stack);
        }
    }

    /// Lets plans rely on a scan once all of its reads are answered.
    pub(super) fn end_scan_if_answered(&self, stack: StackId) {
        if !self.verifications.is_scanning(stack) {
            self.freshness.end_scan(stack);
        }
    }

    /// Returns the time until more results may be due.
    pub(super) async fn propose_scan_results(&mut self) -> Result<Duration, ProposeError> {
        let (now_ms, replica) = (self.now_ms(), &self.replica);
        let mut due = self.verifications.take_due(now_ms, |stack| {
            replica.read(|state| {
                state
                    .stack(stack)
                    .map_or(0, |view| view.row.verification.unreadable)
            })
        });
        // A scan counts only once its findings are in the log, where the next leader needs both.
        due.retain(|scan| {
            let mut checks = self.checks.values();
            scan.unreadable > 0
                || !checks.any(|check| check.stack == scan.stack && !check.vanished.is_empty())
        });
        for scans in due.chunks(MAX_ENTRY_ITEMS) {
            let command = CommandKind::RecordScans {
                scans: scans.to_vec(),
            };
            replica
                .propose_until_applied(&self.leadership, command)
                .await?;
        }
        let due_ms = self.verifications.batch_due_ms();
        Ok(due_ms.map_or(Duration::MAX, |due_ms| {
            Duration::from_millis(due_ms.saturating_sub(now_ms))
        }))
    }
}
