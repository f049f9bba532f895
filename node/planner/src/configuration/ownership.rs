//! Decides whether an imported object is one that another resource already manages.

use std::collections::{HashMap, HashSet};
use std::path::Path;

use anneal_provider_core::{hosted_id, is_hosted, own_id};
use anneal_statemachine::command::Import;
use anneal_submission::{StackReader, SubmitError, difference::StackDeclaration};
use serde_json::Value;

use super::StoredStack;

/// Refuses an import that the state machine would reject as a duplicate, so that the plan fails and
/// names the resource. An object that only resembles the other one gets a distinct id instead.
pub(super) fn check(
    stored: &dyn StackReader,
    stack: Option<&StoredStack>,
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
    for Import { resource, object } in imports {
        let Some(definition) = definitions.get(&*resource) else {
            continue;
        };
        let (type_name, id) = (&definition.type_name, &object.physical_id);
        let is_distinct = !is_hosted(type_name) || own_id(id).is_some();
        if is_distinct || (stored.owner_states(type_name, definition.traits.realm, id)?).is_empty()
        {
            continue;
        }
        if !is_private_to_stack(type_name, &object.private) {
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

/// Returns whether an object with the exported `state` cannot be shared with another stack, even if
/// all attributes are equal: it is only a stored value, or a file in the stack's own directory.
fn is_private_to_stack(type_name: &str, state: &[u8]) -> bool {
    let has_relative_path = || {
        let state: Value = serde_json::from_slice(state).ok()?;
        let attributes: Value = serde_json::from_str(state["attributes"].as_str()?).ok()?;
        Some(Path::new(attributes["filename"].as_str()?).is_relative())
    };
    match type_name {
        "local_file" | "local_sensitive_file" => has_relative_path() == Some(true),
        _ => type_name.starts_with("random_") || type_name.starts_with("time_"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::is_private_to_stack;

    #[test]
    fn only_values_and_relative_files_may_equal_those_of_another_stack() {
        let is_private = |type_name, path| {
            let state = json!({"attributes": json!({"filename": path}).to_string()});
            is_private_to_stack(type_name, state.to_string().as_bytes())
        };
        assert!(is_private("local_file", "./out") && is_private("random_integer", ""));
        assert!(!is_private("local_file", "/etc/out") && !is_private("aws_lambda_function", "a"));
    }
}
