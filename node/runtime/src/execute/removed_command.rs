//! Keeps the `delete` of a removed command from deleting the object of a new command.
//!
//! Renaming and editing a command removes one resource and adds another. Commands that print the
//! same id and have the same inputs share their object, and need no help. Otherwise, a create
//! without `read` follows the deletion, or the deletion leaves the object to its successor.

use std::time::Duration;

use anneal_provider_core::{Applied, ApplyRequest, CallContext, Failure, Values};
use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{IdScope, ReplacementPolicy};
use anneal_statemachine::id::InstanceId;
use anneal_store::replica::Replica;

use super::call::{ProviderOperation, ProviderResponse};
use super::overwritten::KEPT_AS_UNKNOWN;

const COMMAND: &str = "Anneal::Command";

/// Interval between checks for the end of a deletion. Each check costs two log entries.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the response that takes the place of the call, or `None` if the call should proceed.
pub(super) fn check(
    replica: &Replica,
    ctx: &CallContext,
    instance: InstanceId,
    scope: IdScope,
    operation: ProviderOperation<'_>,
) -> Option<ProviderResponse> {
    match operation {
        ProviderOperation::Apply(ApplyRequest::Create {
            type_name: COMMAND,
            properties,
        }) => before_create(replica, instance, scope, properties),
        ProviderOperation::Apply(ApplyRequest::Delete {
            type_name: COMMAND, ..
        }) => {
            replica.read(|state| successor(state, instance))?;
            ctx.remark(KEPT_AS_UNKNOWN);
            Some(ProviderResponse::Applied(Ok(Applied::Deleted)))
        }
        _ => None,
    }
}

fn before_create(
    replica: &Replica,
    instance: InstanceId,
    scope: IdScope,
    properties: &Values,
) -> Option<ProviderResponse> {
    let deletes_by_id = script(properties, "delete")?.contains("ANNEAL_PHYSICAL_ID");
    if script(properties, "read").is_some() {
        return None;
    }
    replica.read(|state| {
        let removed = state.removed_in_location(instance, scope);
        removed.into_iter().find_map(|old| {
            let row = Some(state.instance(old)?.row).filter(|row| row.physical_id.is_some())?;
            let has_same_inputs = row.id_scope == scope;
            let has_id = row
                .outputs
                .iter()
                .any(|it| it.name.as_deref() == Some("id"));
            // Either the ids decide whether the objects are the same, or each id is unique.
            if (has_id && has_same_inputs) || (!has_id && deletes_by_id) {
                return None;
            }
            order(state, (old, instance), has_same_inputs, deletes_by_id)
        })
    })
}

/// Returns an instance that the current revision has created with the id and the `delete` command
/// of the removed instance `old`. The rest of its environment may or may not select another object.
fn successor(state: &StateMachine, old: InstanceId) -> Option<InstanceId> {
    let row = state.instance(old)?.row;
    let removed = state.resource(row.resource)?;
    let revision = state.stack(removed.stack)?.row.revision;
    if removed.desired.is_some() || !row.id_scope.is_scoped() {
        return None;
    }
    let scope = IdScope {
        account: 0,
        ..row.id_scope
    };
    let is_successor = |new: InstanceId| {
        let new = state.instance(new).filter(|it| it.id > old)?.row;
        let resource = state.resource(new.resource)?;
        let is_new = resource.desired?.revision == revision && new.updated_s == 0;
        Some(is_new && resource.stack == removed.stack)
    };
    let mut holders = state.other_holders(old, row.physical_id.as_deref()?, scope);
    holders.find(|new| is_successor(*new) == Some(true))
}

fn order(
    state: &StateMachine,
    (old, new): (InstanceId, InstanceId),
    has_same_inputs: bool,
    deletes_by_id: bool,
) -> Option<ProviderResponse> {
    let policy_of = |id| {
        let policy = state.resource(state.instance(id)?.row.resource)?.policy?;
        Some(policy.replacement).filter(|policy| *policy != ReplacementPolicy::ByType)
    };
    // In a rollback, the resource that chose the order is the removed one.
    let policy = policy_of(new).or_else(|| policy_of(old));
    if policy == Some(ReplacementPolicy::CreateFirst) && !has_same_inputs {
        return None;
    }
    let row = state.instance(old)?.row;
    let name = state.resource(row.resource)?.name;
    let message = format!("the removed resource {name} has the same `delete` command");
    let is_held = state.hold_reason(old).is_some();
    let outcome = if !is_held && (row.delete_begun || !state.is_in_use(old)) {
        Err(Failure::pending(message, POLL_INTERVAL))
    } else if deletes_by_id {
        // The deletion comes later, and leaves the object if the create prints the same id.
        return None;
    } else if is_held || has_same_inputs || policy == Some(ReplacementPolicy::DeleteFirst) {
        // After a conflict, the create waits for the deletion, and the deletion for no dependent.
        let physical_id = row.physical_id.as_deref()?.to_owned();
        Ok(Applied::Conflict {
            physical_id,
            message,
        })
    } else {
        Err(Failure::refused(format!(
            "{message}, which could delete the new object, so `create` was not run. Set \
             `replacement_policy` to `delete_first` if both resources name the same object, and \
             otherwise to `create_first`"
        )))
    };
    Some(ProviderResponse::Applied(outcome))
}

/// Returns the text of the command `name`, unless the command is missing or does nothing.
fn script(properties: &Values, name: &str) -> Option<String> {
    let text = properties.get(name)?.to_string();
    let bare = text.trim_matches(['[', ']', '"']);
    (!matches!(bare, "null" | "true" | ":" | "exit 0" | "/bin/true")).then_some(text)
}
