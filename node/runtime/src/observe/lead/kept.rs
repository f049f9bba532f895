//! Checks that an entry of the log has begun, and another one ends: their result stays with the stack. They outlive the leader
//! that began them.

use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{Change, ChangeStack, CommandKind, StackAction};
use anneal_statemachine::id::{RequestId, StackId};
use anneal_statemachine::view::StackView;
use anneal_store::replica::ProposeError;

use super::{Asker, Lead};

impl Lead {
    /// A check that an entry has begun. It outlives the leader that began it: whoever leads makes it.
    pub(super) fn begin_asked(&mut self, stack: StackId, begun: u64) {
        let mut checks = self.checks.values();
        if !checks.any(|check| matches!(check.asker, Asker::Stack(known) if known == begun)) {
            self.begin_check(stack, Asker::Stack(begun));
        }
    }

    pub(super) async fn note_check(
        &self,
        stack: StackId,
        begun: u64,
        found: Option<String>,
    ) -> Result<(), ProposeError> {
        let names = self.replica.read(|machine| {
            let row = machine.stack(stack)?.row;
            Some((row.namespace.clone(), row.name.clone()))
        });
        let Some((namespace, name)) = names else {
            return Ok(());
        };
        let command = CommandKind::ChangeStack(ChangeStack {
            request: RequestId(*uuid::Uuid::now_v7().as_bytes()),
            namespace,
            name,
            by: None,
            change: Change::EndCheck {
                begun,
                found: found.map(Into::into),
            },
        });
        let noted = self.replica.insist(&self.leadership, command).await;
        noted.map(drop)
    }
}

/// Stacks whose check an entry has begun, and none has ended, with the index of the first.
pub(super) fn asked_for(machine: &StateMachine) -> Vec<(StackId, u64)> {
    let asked = |stack: StackView<'_>| {
        let last = stack.row.last_action?;
        let is_open = last.action == StackAction::Check && last.end.is_none();
        is_open.then_some((stack.id, last.since))
    };
    machine.stacks().filter_map(asked).collect()
}
