//! Drift checks whose start and end are recorded in the Raft log. Such a check survives a leader
//! change, and its result is stored with the stack. Like a check in Heat, it repairs nothing.

use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{Change, ChangeStack, CommandKind, DriftPolicy, StackAction};
use anneal_statemachine::id::{InstanceId, RequestId, StackId};
use anneal_statemachine::view::StackView;
use anneal_store::replica::ProposeError;

use super::{CheckRequester, DriftCoordinator};
use crate::observe::CheckMode;

impl DriftCoordinator {
    /// Starts a drift check that was requested through the Raft log, unless the check is already
    /// running. `begun` is the log index of the request. A new leader also calls this for each
    /// unfinished check.
    pub(super) fn begin_persistent_check(&mut self, stack: StackId, begun: u64) {
        let mut checks = self.checks.values();
        if !checks
            .any(|check| matches!(check.requester, CheckRequester::Stack(known) if known == begun))
        {
            self.begin_check(
                stack,
                CheckMode::CommitUnrepaired,
                CheckRequester::Stack(begun),
            );
        }
    }

    /// Returns whether a check in `mode` commits a difference of `instance`.
    pub(super) fn commits(&self, mode: CheckMode, instance: InstanceId) -> bool {
        match mode {
            CheckMode::Commit => true,
            CheckMode::CommitUnrepaired => {
                self.replica.read(|state| state.drift_policy(instance)) == Some(DriftPolicy::Report)
            }
            CheckMode::ReportOnly => false,
        }
    }

    pub(super) async fn propose_check_result(
        &self,
        stack: StackId,
        begun: u64,
        found: Option<String>,
    ) -> Result<(), ProposeError> {
        let names = self.replica.read(|machine| {
            let StackView { row, counts, .. } = machine.stack(stack)?;
            Some((row.namespace.clone(), row.name.clone(), counts.failed))
        });
        let Some((namespace, name, failed)) = names else {
            return Ok(());
        };
        // Fail the check if the stack has failed resources. They may have no object to read, so the
        // reads alone would not report them.
        let found = found.or_else(|| (failed > 0).then(|| format!("failed resources: {failed}")));
        let command = CommandKind::ChangeStack(ChangeStack {
            request: RequestId(*uuid::Uuid::now_v7().as_bytes()),
            namespace,
            name,
            author: None,
            change: Change::EndCheck {
                start_index: begun,
                findings: found.map(Into::into),
            },
            credentials: None,
        });
        let proposed = self
            .replica
            .propose_until_applied(&self.leadership, command)
            .await;
        proposed.map(drop)
    }
}

/// Returns the stacks with an unfinished check, each with the log index of the entry that started
/// the check.
pub(super) fn unfinished_checks(machine: &StateMachine) -> Vec<(StackId, u64)> {
    let unfinished = |stack: StackView<'_>| {
        let last = stack.row.last_action?;
        let is_open = last.action == StackAction::Check && last.result.is_none();
        is_open.then_some((stack.id, last.since))
    };
    machine.stacks().filter_map(unfinished).collect()
}
