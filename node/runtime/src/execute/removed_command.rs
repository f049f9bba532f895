//! Keeps the `delete` of a removed command from deleting the object of a new command.
//!
//! Renaming and editing a command removes one resource and adds another. Without `read`, the new
//! resource cannot see that its object exists, so its create must follow the deletion.

use std::time::Duration;

use anneal_provider_core::{Applied, ApplyRequest, Failure, Values};
use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{IdScope, ReplacementPolicy};
use anneal_statemachine::id::InstanceId;
use anneal_store::replica::Replica;
use serde_json::Value as Json;

use super::call::{ProviderOperation, ProviderResponse};

/// Interval between checks for the end of a deletion. Each check costs two log entries.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the response that delays or refuses a create, or `None` if the call should proceed.
pub(super) fn check(
    replica: &Replica,
    instance: InstanceId,
    scope: IdScope,
    operation: ProviderOperation<'_>,
) -> Option<ProviderResponse> {
    let ProviderOperation::Apply(ApplyRequest::Create {
        type_name: "Anneal::Command",
        properties,
    }) = operation
    else {
        return None;
    };
    if script(properties, "read").is_some() {
        return None;
    }
    let deletes_by_id = script(properties, "delete")?.contains("ANNEAL_PHYSICAL_ID");
    let declared = Json::from(properties.clone()).to_string();
    replica.read(|state| {
        state
            .removed_in_location(instance, scope)
            .into_iter()
            .find_map(|old| {
                let row = state.instance(old)?.row;
                let has_same_inputs = row.id_scope == scope;
                // Commands with the same inputs that print the same id share their object.
                let is_at_risk = if has_word(&declared, row.physical_id.as_deref()?) {
                    !has_same_inputs
                } else {
                    !deletes_by_id
                };
                is_at_risk.then(|| order(state, (old, instance), has_same_inputs))?
            })
    })
}

fn order(
    state: &StateMachine,
    (old, new): (InstanceId, InstanceId),
    has_same_inputs: bool,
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

fn has_word(text: &str, word: &str) -> bool {
    text.match_indices(word).any(|(start, _)| {
        !text[..start].ends_with(char::is_alphanumeric)
            && !text[start + word.len()..].starts_with(char::is_alphanumeric)
    })
}
