//! Who asked for what. It is written down with the change itself, so that none is without, and outlives the stack.

use crate::command::{Change, CommandKind, StackAction};
use crate::context::ApplyContext;
use crate::id::{StackId, Text};
use crate::level::Feature;
use crate::outcome::Outcome;
use crate::row::{AskedRow, RowKey, RowValue};
use crate::state::audit::SIGNAL;

impl ApplyContext<'_> {
    /// Does what was asked, and notes it unless it was refused, has changed nothing, or was done before.
    pub(crate) fn asked(&mut self, by: Text, kind: CommandKind) -> Outcome {
        let row = self.about(&kind).map(|(action, about)| AskedRow {
            wall_ms: self.stamp.wall_ms,
            by,
            action: action.into(),
            ..about
        });
        let repeats = kind
            .request()
            .is_some_and(|it| self.state.requests.contains_key(&it));
        let outcome = self.dispatch(kind);
        let has_changed = match &outcome {
            Outcome::Rejected(_) => false,
            Outcome::Stack(answer) => !answer.unchanged,
            _ => true,
        };
        if let Some(row) = row
            && has_changed
            && !repeats
        {
            let expired = self.state.audit.insert(self.index, &row.action);
            self.put(RowKey::Asked(self.index), RowValue::Asked(row.into()));
            if let Some(oldest) = expired {
                self.remove(RowKey::Asked(oldest));
            }
        }
        outcome
    }

    /// What a request does, in a word, and to what. `None`: it is nothing that anybody asks about later.
    fn about<'a>(&self, kind: &'a CommandKind) -> Option<(&'a str, AskedRow)> {
        let of_cluster = |about: Text| AskedRow {
            about,
            ..AskedRow::default()
        };
        let of = |id: &StackId, about: &Text| {
            let stack = self.state.stacks.get(id).map(|stack| &stack.row);
            AskedRow {
                namespace: stack.map_or_else(Text::default, |row| row.namespace.clone()),
                stack: stack.map_or_else(Text::default, |row| row.name.clone()),
                about: about.clone(),
                ..AskedRow::default()
            }
        };
        let nothing = Text::default();
        Some(match kind {
            CommandKind::ChangeStack(change) => {
                let about = AskedRow {
                    namespace: change.namespace.clone(),
                    stack: change.name.clone(),
                    ..AskedRow::default()
                };
                (word(&change.change)?, about)
            }
            CommandKind::CommitStaged(commit) => {
                let change = &commit.change;
                let about = AskedRow {
                    namespace: change.namespace.clone(),
                    stack: change.name.clone(),
                    ..AskedRow::default()
                };
                (word(&change.change)?, about)
            }
            CommandKind::Retry {
                stack, resource, ..
            } => ("retry", of(stack, resource)),
            CommandKind::Resolve {
                stack, resource, ..
            } => ("resolve", of(stack, resource)),
            CommandKind::MarkHealth {
                stack, resource, ..
            } => ("mark", of(stack, resource)),
            CommandKind::ClearHook {
                stack, resource, ..
            } => ("clear_hook", of(stack, resource)),
            // The signal's id and body are left out: they may contain secrets.
            CommandKind::Signal { instance, .. } if self.state.has(Feature::SignalsAreAudited) => {
                let instance = self.state.instances.get(instance)?;
                let resource = &self.state.resource(instance.row.resource).row;
                (SIGNAL, of(&resource.stack, &resource.name))
            }
            CommandKind::Import { stack, items, .. } => {
                let first = items.first().map_or(&nothing, |item| &item.resource);
                ("import", of(stack, first))
            }
            CommandKind::ForgetHost { host, .. } => ("forget_host", of_cluster(host.clone())),
            CommandKind::PauseCluster { paused: true, .. } => {
                ("pause_cluster", of_cluster(nothing))
            }
            CommandKind::PauseCluster { paused: false, .. } => {
                ("resume_cluster", of_cluster(nothing))
            }
            CommandKind::DrainMember {
                member, drained, ..
            } => {
                let word = if *drained { "drain" } else { "undrain" };
                (word, of_cluster(format!("member {member}").into()))
            }
            CommandKind::TakeNote { action, about, .. } => (action, of_cluster(about.clone())),
            CommandKind::ClusterSettings { .. } => ("settings", of_cluster(nothing)),
            CommandKind::CreateToken { token, .. } => {
                ("create_token", of_cluster(token.name.clone()))
            }
            CommandKind::RevokeToken { id, .. } => ("revoke_token", of_cluster(id.clone())),
            CommandKind::RevokeCertificate { certificate, .. } => {
                let fingerprint = certificate.fingerprint.to_string();
                ("revoke_certificate", of_cluster(fingerprint.into()))
            }
            _ => return None,
        })
    }
}

fn word(change: &Change) -> Option<&'static str> {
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
        // The cluster does that by itself.
        (_, Some(StackAction::Expand)) | (Change::EndCheck { .. }, _) => return None,
        (Change::Create { .. }, _) => "create",
        (Change::Update { .. }, _) => "update",
        (Change::Rollback { .. }, _) => "rollback",
        (Change::Delete { .. }, _) => "delete",
        (Change::Abandon { .. }, _) => "abandon",
        (Change::Pause, _) => "pause",
        (Change::Resume, _) => "resume",
        (Change::Cancel { .. }, _) => "cancel",
        (Change::BeginCheck, _) => "check",
        (Change::TakeSnapshot { .. }, _) => "take_snapshot",
        (Change::DeleteSnapshot { .. }, _) => "delete_snapshot",
    })
}
