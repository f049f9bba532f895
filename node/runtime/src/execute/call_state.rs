//! Commits an object's state in the middle of a provider call, so that the state outlasts the host.

use anneal_provider_core::{Failure, FailureClass, ObjectState};
use anneal_statemachine::command::HostCommand;
use anneal_statemachine::view::AssignmentView;
use anneal_store::replica::Replica;
use tonic::Code;

use crate::lease::host_reports;

/// Returns once the log holds `object`. Waits for a leader for as long as the call lasts, which is
/// at most until the engine's lease expires.
pub(super) async fn record(
    replica: &Replica,
    assignment: &AssignmentView,
    object: &ObjectState,
) -> Result<(), Failure> {
    let command = HostCommand::RecordState {
        instance: assignment.instance,
        token: assignment.token,
        physical_id: object.physical_id.as_str().into(),
        private: object.private.clone(),
    };
    while let Err(error) = host_reports::report(replica, command.clone()).await {
        if error.code() != Code::Unavailable {
            let message = format!("cannot store the object's state: {}", error.message());
            return Err(Failure::nothing_done(FailureClass::Transient, message));
        }
        tokio::time::sleep(host_reports::RETRY_INTERVAL).await;
    }
    // This replica has applied the command, which had no effect if the assignment had ended.
    let is_running = replica.read(|state| {
        let instance = state.instance(assignment.instance);
        let running = instance.and_then(|instance| instance.row.in_flight());
        running.is_some_and(|running| running.token == assignment.token)
    });
    if is_running {
        Ok(())
    } else {
        let message = "the action lost its lease before it could store the object's state";
        Err(Failure::nothing_done(FailureClass::Aborted, message))
    }
}
