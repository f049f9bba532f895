//! Decides whether an imported object is one that another resource already manages.

use std::collections::{HashMap, HashSet};
use std::path::PathBuf;

use crate::submission::{StackReader, SubmitError, difference::StackDeclaration, is_stored_value};
use anneal_provider_core::{Registry, hosted_id, is_hosted, own_id, shown_id};
use anneal_statemachine::command::Import;
use serde_json::Value;

use super::{InstanceAction, PlannedInstance, StoredInstance, StoredStack};

/// Refuses an import that the state machine would reject as a duplicate, so that the plan fails and
/// names the resource. An object that only resembles the other one, or whose owner the plan forgets,
/// gets a distinct id instead.
pub(super) fn check(
    registry: &Registry,
    stored: &dyn StackReader,
    stack: Option<&StoredStack>,
    planned: &[PlannedInstance],
    imports: &mut [Import],
    declared: &StackDeclaration,
) -> Result<(), SubmitError> {
    if imports.is_empty() {
        return Ok(());
    }
    let instances = stack.iter().flat_map(|stack| &stack.instances);
    let existing: HashSet<&str> = instances.map(|instance| &*instance.name).collect();
    let definitions = (declared.resources.iter())
        .filter(|set| !existing.contains(&*set.name))
        .filter_map(|set| Some((&set.name, set.definition.as_ref()?)));
    let definitions: HashMap<_, _> = definitions.collect();
    let forgotten = forgotten_objects(stack, planned);
    for Import { resource, object } in imports {
        let Some(definition) = definitions.get(&*resource) else {
            continue;
        };
        let (type_name, id) = (&definition.type_name, &object.physical_id);
        if !is_hosted(type_name) || own_id(id).is_some() {
            continue;
        }
        let mut owners = stored.owner_states(type_name, definition.traits.realm, id)?;
        if owners.is_empty() {
            continue;
        }
        // An owner in another stack may have an equal state, so each instance cancels one owner.
        for instance in forgotten.get(&(&**type_name, &**id)).into_iter().flatten() {
            if let Some(index) = owners.iter().position(|state| *state == instance.private) {
                owners.swap_remove(index);
            }
        }
        let provider = registry.provider(type_name);
        let state = serde_json::from_slice(&object.private).unwrap_or_default();
        owners.retain(|owner| {
            let owner = provider
                .as_ref()
                .and_then(|provider| provider.handed_on(owner));
            may_be_shared(type_name, &state, owner.as_ref())
        });
        if !owners.is_empty() {
            return Err(SubmitError::Argument(format!(
                "cannot import {resource}: another resource in this cluster already manages the \
                 {type_name} with the same id; if both are one object, remove it from one of the \
                 two states first"
            )));
        }
        object.physical_id = hosted_id(id, "").into();
    }
    Ok(())
}

/// Returns the instances that the plan forgets, by the type and id of their objects.
fn forgotten_objects<'a>(
    stack: Option<&'a StoredStack>,
    planned: &[PlannedInstance],
) -> HashMap<(&'a str, &'a str), Vec<&'a StoredInstance>> {
    let ids: HashSet<u64> = (planned.iter())
        .filter(|planned| matches!(planned.action, InstanceAction::Forget))
        .filter_map(|planned| planned.instance)
        .collect();
    let mut objects: HashMap<_, Vec<_>> = HashMap::new();
    for instance in stack.into_iter().flat_map(|stack| &stack.instances) {
        if let Some(id) = &instance.physical_id
            && ids.contains(&instance.id)
        {
            let key = (instance.type_name.as_str(), shown_id(id));
            objects.entry(key).or_default().push(instance);
        }
    }
    objects
}

/// Returns whether an object with the exported `state` may be the object of `owner`, which has the
/// same id. A stored value and a file in the stack's own directory are never shared, and the id of a
/// file is only a digest of the content.
fn may_be_shared(type_name: &str, state: &Value, owner: Option<&Value>) -> bool {
    let path = |state: &Value| {
        let attributes: Value = serde_json::from_str(state["attributes"].as_str()?).ok()?;
        attributes["filename"].as_str().map(PathBuf::from)
    };
    match type_name {
        "local_file" | "local_sensitive_file" => path(state).is_none_or(|ours| {
            ours.is_absolute() && owner.and_then(path).is_none_or(|theirs| theirs == ours)
        }),
        _ => !is_stored_value(type_name),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::may_be_shared;

    #[test]
    fn only_values_and_other_files_may_have_the_id_of_a_managed_object() {
        let state = |path: &str| json!({"attributes": json!({"filename": path}).to_string()});
        for (type_name, ours, theirs, expected) in [
            ("random_integer", "", "", false),
            ("time_sleep", "", "", false),
            ("local_file", "./out", "./out", false),
            ("local_file", "/etc/a", "/etc/b", false),
            ("local_file", "/etc/a", "/etc/a", true),
            ("aws_lambda_function", "a", "b", true),
        ] {
            let is_shared = may_be_shared(type_name, &state(ours), Some(&state(theirs)));
            assert_eq!(is_shared, expected, "{type_name} {ours} {theirs}");
        }
        assert!(may_be_shared("local_file", &state("/etc/a"), None));
    }
}
