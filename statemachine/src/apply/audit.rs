//! Writes the audit log.
//!
//! Each record is written atomically with the change it describes, so no change lacks a record.
//! Records outlive their stack.

use crate::command::{Change, CommandKind, CommitStaged, StackAction};
use crate::context::ApplyContext;
use crate::id::{StackId, Text};
use crate::level::Feature;
use crate::outcome::Outcome;
use crate::row::{AuditRow, RowKey, RowValue};
use crate::state::State;
use crate::state::audit::SIGNAL;

impl ApplyContext<'_> {
    /// Applies a command and writes an audit record, unless the command was rejected, had no
    /// effect, or repeats an earlier request.
    pub(crate) fn apply_audited(&mut self, caller: Text, kind: CommandKind) -> Outcome {
        let row = audit_target(self.state, &kind).map(|(action, target)| AuditRow {
            wall_ms: self.stamp.wall_ms,
            caller,
            action: action.into(),
            ..target
        });
        let is_duplicate = kind
            .request()
            .is_some_and(|request| self.state.requests.contains_key(&request));
        let outcome = self.dispatch(kind);
        let has_changed = match &outcome {
            Outcome::Rejected(_) => false,
            Outcome::Stack(response) => !response.unchanged,
            _ => true,
        };
        if let Some(row) = row
            && has_changed
            && !is_duplicate
        {
            let expired = self.state.audit.insert(self.index, &row.action);
            self.put(RowKey::Audit(self.index), RowValue::Audit(row.into()));
            if let Some(oldest) = expired {
                self.remove(RowKey::Audit(oldest));
            }
        }
        outcome
    }
}

fn audit_action_name(change: &Change) -> Option<&'static str> {
    let action = match change {
        Change::Create { difference }
        | Change::Update { difference, .. }
        | Change::Rollback { difference, .. } => difference.action,
        _ => None,
    };
    Some(match (change, action) {
        (_, Some(StackAction::Suspend)) => "suspend",
        (_, Some(StackAction::Resume)) => "resume",
        (_, Some(StackAction::Adopt)) => "adopt",
        (_, Some(StackAction::Restore)) => "restore_snapshot",
        // Do not audit `Expand` or the end of a drift check. The cluster initiates both, not a
        // user.
        (_, Some(StackAction::Expand)) | (Change::EndCheck { .. }, _) => return None,
        (Change::Create { .. }, _) => "create",
        (Change::Update { .. }, _) => "update",
        (Change::Rollback { .. }, _) => "rollback",
        (Change::Delete { .. }, _) => "delete",
        (Change::Abandon { .. }, _) => "abandon",
        (Change::Pause, _) => "pause",
        (Change::Resume, _) => "resume",
        (Change::Cancel { .. } | Change::Stop { .. }, _) => "cancel",
        (Change::BeginCheck, _) => "check",
        (Change::TakeSnapshot { .. }, _) => "take_snapshot",
        (Change::DeleteSnapshot { .. }, _) => "delete_snapshot",
    })
}

/// Returns the action name and target for a command's audit record, or `None` if the command is
/// not audited.
fn audit_target<'a>(state: &State, kind: &'a CommandKind) -> Option<(&'a str, AuditRow)> {
    let cluster_target = |target: Text| AuditRow {
        target,
        ..AuditRow::default()
    };
    let stack_target = |id: &StackId, target: &Text| {
        let stack = state.stacks.get(id).map(|stack| &stack.row);
        AuditRow {
            namespace: stack.map_or_else(Text::default, |row| row.namespace.clone()),
            stack: stack.map_or_else(Text::default, |row| row.name.clone()),
            target: target.clone(),
            ..AuditRow::default()
        }
    };
    let empty = Text::default();
    Some(match kind {
        CommandKind::ChangeStack(change)
        | CommandKind::CommitStaged(CommitStaged { change, .. }) => {
            let target = AuditRow {
                namespace: change.namespace.clone(),
                stack: change.name.clone(),
                ..AuditRow::default()
            };
            (audit_action_name(&change.change)?, target)
        }
        CommandKind::Retry {
            stack, resource, ..
        } => ("retry", stack_target(stack, resource)),
        CommandKind::Resolve {
            stack, resource, ..
        } => ("resolve", stack_target(stack, resource)),
        CommandKind::MarkHealth {
            stack, resource, ..
        } => ("mark", stack_target(stack, resource)),
        CommandKind::ClearHook {
            stack, resource, ..
        } => ("clear_hook", stack_target(stack, resource)),
        CommandKind::Approve {
            stack, approval, ..
        } => {
            let first = approval.destroy.iter().chain(&approval.repair).next();
            let first = first.and_then(|id| state.instances.get(id));
            let name = first.map(|it| &state.resource(it.row.resource).row.name);
            ("approve", stack_target(stack, name.unwrap_or(&empty)))
        }
        // The signal's id and body are left out: they may contain secrets.
        CommandKind::Signal { instance, .. } if state.has(Feature::SignalsAreAudited) => {
            if let Some(stack) = instance.inbox_owner() {
                (SIGNAL, stack_target(&stack, &empty))
            } else {
                let instance = state.instances.get(instance)?;
                let resource = &state.resource(instance.row.resource).row;
                (SIGNAL, stack_target(&resource.stack, &resource.name))
            }
        }
        CommandKind::Import { stack, items, .. } => {
            let first = items.first().map_or(&empty, |item| &item.resource);
            ("import", stack_target(stack, first))
        }
        CommandKind::ForgetHost { host, .. } => ("forget_host", cluster_target(host.clone())),
        CommandKind::PauseCluster { paused: true, .. } => ("pause_cluster", cluster_target(empty)),
        CommandKind::PauseCluster { paused: false, .. } => {
            ("resume_cluster", cluster_target(empty))
        }
        CommandKind::DrainMember {
            member, drained, ..
        } => {
            let audit_action_name = if *drained { "drain" } else { "undrain" };
            (
                audit_action_name,
                cluster_target(format!("member {member}").into()),
            )
        }
        CommandKind::AuditNote { action, target, .. } => (action, cluster_target(target.clone())),
        CommandKind::WriteRecords { audit, .. } => {
            let audit = audit.as_ref()?;
            let target = AuditRow {
                namespace: audit.namespace.clone(),
                stack: audit.stack.clone(),
                target: audit.target.clone(),
                ..AuditRow::default()
            };
            (&audit.action, target)
        }
        CommandKind::ClusterSettings { .. } => ("settings", cluster_target(empty)),
        CommandKind::CreateToken { token, .. } => {
            ("create_token", cluster_target(token.name.clone()))
        }
        CommandKind::RevokeToken { id, .. } => ("revoke_token", cluster_target(id.clone())),
        CommandKind::RevokeCertificate { certificate, .. } => {
            let fingerprint = certificate.fingerprint.to_string();
            ("revoke_certificate", cluster_target(fingerprint.into()))
        }
        _ => return None,
    })
}
