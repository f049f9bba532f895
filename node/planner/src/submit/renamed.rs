//! Detects renamed resources, so that they keep their existing objects.
//!
//! How an old resource is matched to a new one depends on its type:
//!
//! * If the type uses names as ids, the immutable properties (such as a path) must match.
//! * Otherwise, if objects of the type can conflict, all properties must match.
//! * Resources of any other type are recreated unless `moved` lists them.

use std::collections::{HashMap, HashSet};

use anneal_definition::{Evaluator, Moved};
use anneal_provider::{OnChange, Registry};
use anneal_statemachine::{command::Difference, id::Text};
use serde_json::Value;

use super::{
    define::UnknownValues,
    error::SubmitError,
    reader::{CurrentStack, StackReader, each_desired},
};

/// Sets `moved_from` on each new resource in `difference` that turns out to be a renamed version of
/// a removed resource. Explicit `moved` entries take precedence over matching by properties.
///
/// # Errors
///
/// Returns an error if a `moved` entry is invalid, or storage cannot be read.
pub(crate) fn detect_renames(
    evaluator: &dyn Evaluator,
    registry: &Registry,
    stored: &dyn StackReader,
    current: &CurrentStack,
    moved: &Moved,
    difference: &mut Difference,
) -> Result<(), SubmitError> {
    if difference.remove.is_empty() {
        return Ok(());
    }
    let types = new_types(stored, current, difference);
    let mut moves = explicit_moves(stored, current, moved, difference, &types)?;
    let moved_names: HashSet<Text> = moves.values().cloned().collect();
    let mut by_identity: HashMap<ObjectIdentity, Vec<Text>> = HashMap::new();
    for name in difference
        .remove
        .iter()
        .filter(|name| !moved_names.contains(*name))
    {
        let Some(desired) = stored.desired(current.id, name) else {
            continue;
        };
        let Some(digest) = desired.definition else {
            continue;
        };
        let definition_row = stored.definition(digest)?;
        // Detect an undone rename. If A was renamed to B, and the template now declares A instead
        // of B, move B back to A so that the object is kept.
        let before = desired.policy.as_ref().and_then(|it| it.moved_from.clone());
        let before = before.filter(|before| {
            types.get(before) == Some(&definition_row.type_name) && !moves.contains_key(before)
        });
        if let Some(before) = before {
            moves.insert(before, name.clone());
        } else if let Some(identity) = identity(
            evaluator,
            registry,
            &definition_row.type_name,
            &definition_row.body,
        ) {
            by_identity.entry(identity).or_default().push(name.clone());
        }
    }
    for set in &mut difference.set {
        let Some(definition) = set.definition.as_mut() else {
            continue;
        };
        if !types.contains_key(&set.name) {
            continue;
        }
        definition.policy.moved_from = moves.remove(&set.name);
        if definition.policy.moved_from.is_none()
            && let Some(identity) =
                identity(evaluator, registry, &definition.type_name, &definition.body)
            && let Some(names) = by_identity.get_mut(&identity)
        {
            definition.policy.moved_from = names.pop();
        }
    }
    Ok(())
}

/// Rejects the rename of a group or nested template whose contents are not known yet. The resources
/// inside are not yet declared under the new name, so they would be deleted instead of moved.
pub(super) fn check_deferred(
    stored: &dyn StackReader,
    current: &CurrentStack,
    moved: &Moved,
    deferred: &[String],
) -> Result<(), SubmitError> {
    for (old, new) in moved.iter().filter(|(_, new)| deferred.contains(new)) {
        let mut has_members = false;
        each_desired(stored, current.id, |name, _| {
            let inside = name
                .strip_prefix(old.as_str())
                .and_then(|it| it.strip_prefix('/'));
            has_members |= inside.is_some_and(|inside| !inside.starts_with('/'));
        });
        if has_members {
            return Err(SubmitError::Argument(format!(
                "cannot rename {old} to {new}: its nested resources depend on a value that is \
                 not known yet; rename the resource and change its properties in separate \
                 updates"
            )));
        }
    }
    Ok(())
}

/// Returns the type of each newly declared resource, by name.
fn new_types(
    stored: &dyn StackReader,
    current: &CurrentStack,
    difference: &Difference,
) -> HashMap<Text, Text> {
    let is_new = |name: &Text| {
        let before = stored.desired(current.id, name);
        before.is_none_or(|desired| desired.definition.is_none())
    };
    let declared = difference.set.iter().filter_map(|set| {
        let definition = set.definition.as_ref()?;
        is_new(&set.name).then(|| (set.name.clone(), definition.type_name.clone()))
    });
    declared.collect()
}

/// Returns the applicable `moved` entries as a map from new name to old name.
///
/// An entry whose old name no longer exists is ignored. Other stacks that use the same template may
/// still need that entry.
fn explicit_moves(
    stored: &dyn StackReader,
    current: &CurrentStack,
    moved: &Moved,
    difference: &Difference,
    types: &HashMap<Text, Text>,
) -> Result<HashMap<Text, Text>, SubmitError> {
    let mut moves = HashMap::new();
    if moved.is_empty() {
        return Ok(moves);
    }
    let removed: HashSet<&str> = difference.remove.iter().map(|name| &**name).collect();
    for (old, new) in moved {
        let old_type = stored.desired(current.id, old).and_then(|it| it.definition);
        let Some(old_type) = old_type.filter(|_| removed.contains(old.as_str())) else {
            continue;
        };
        let old_type = stored.definition(old_type)?.type_name;
        let reason = match types.get(new.as_str()) {
            Some(new_type) if *new_type == old_type => {
                moves.insert(new.as_str().into(), old.as_str().into());
                continue;
            }
            Some(new_type) => {
                format!("the object has type {old_type}, but {new} has type {new_type}")
            }
            None => {
                let existing = stored.desired(current.id, new).and_then(|it| it.definition);
                // If the move's target has no definition, a condition has disabled it. Ignore the
                // move in that case, so that the old resource is deleted.
                let Some(_) = existing else { continue };
                format!("a resource named {new} already exists")
            }
        };
        return Err(SubmitError::Argument(format!(
            "moved.{old}: cannot move the object to {new}: {reason}"
        )));
    }
    Ok(moves)
}

/// A type name and the serialized properties that identify an object of that type.
type ObjectIdentity = (Text, String);

/// Returns the identity of the declared object, or `None` if the known properties do not identify
/// an object.
fn identity(
    evaluator: &dyn Evaluator,
    registry: &Registry,
    type_name: &Text,
    body: &[u8],
) -> Option<ObjectIdentity> {
    let schema = registry.schema(type_name)?;
    let named = schema.capabilities.named;
    if !named && !schema.may_share_name {
        return None;
    }
    let evaluated = evaluator.evaluate_partial(body, &UnknownValues).ok()?;
    let mut properties = evaluated.properties;
    if named {
        let identifies = |name: &str| {
            let property = schema.property(name);
            property.is_some_and(|property| property.update == OnChange::Replace)
        };
        properties.retain(|name, _| identifies(name));
    }
    let within = |pointer: &String| {
        let top = pointer.split('/').nth(1).unwrap_or_default();
        properties.contains_key(top)
    };
    let is_known = !properties.is_empty() && !evaluated.unknown.iter().any(within);
    is_known.then(|| (type_name.clone(), Value::Object(properties).to_string()))
}

#[cfg(test)]
mod tests {
    use anneal_provider::Companion;
    use anneal_statemachine::command::SetResource;
    use anneal_template::Hot;

    use super::*;
    use crate::submit::{
        difference::{
            for_existing_stack, for_new_stack,
            tests::{declared, resource},
        },
        fake::FakeStore,
    };

    fn of_type(name: &str, type_name: &str, properties: &Value) -> SetResource {
        let mut set = resource(name, "");
        let definition = set
            .definition
            .as_mut()
            .expect("resource should have a definition");
        let body = serde_json::json!({ "properties": properties, "type": type_name, "v": 1 });
        let body = body.to_string().into_bytes();
        definition.digest = anneal_statemachine::digest::definition_digest(type_name, &body);
        definition.type_name = type_name.into();
        definition.body = body.into();
        set
    }

    fn moved(before: Vec<SetResource>, after: Vec<SetResource>) -> Vec<(String, Option<String>)> {
        let found = diff_with_renames(before, after, &[]).expect("rename detection should succeed");
        let to_pair = |set: &SetResource| {
            let policy = &set
                .definition
                .as_ref()
                .expect("resource should have a definition")
                .policy;
            let from = policy.moved_from.as_ref().map(|name| name.to_string());
            (set.name.to_string(), from)
        };
        found.set.iter().map(to_pair).collect()
    }

    fn diff_with_renames(
        before: Vec<SetResource>,
        after: Vec<SetResource>,
        moved: &[(&str, &str)],
    ) -> Result<Difference, SubmitError> {
        let registry = Registry::built_in(&Companion::this_program());
        let store = FakeStore::with(for_new_stack(declared(before)));
        let current = store.stack("default", "web").expect("stack should exist");
        let mut difference = for_existing_stack(&store, &current, declared(after));
        let moved = moved
            .iter()
            .map(|(old, new)| ((*old).into(), (*new).into()));
        detect_renames(
            &Hot,
            &registry,
            &store,
            &current,
            &moved.collect(),
            &mut difference,
        )?;
        Ok(difference)
    }

    #[test]
    fn moved_entries_take_precedence_and_are_validated() {
        let random = |name: &str| of_type(name, "OS::Heat::RandomString", &serde_json::json!({}));
        let nothing = |name: &str| of_type(name, "OS::Heat::None", &serde_json::json!({}));
        let from = |found: &Difference| {
            let definition = found.set[0]
                .definition
                .as_ref()
                .expect("resource should have a definition");
            definition.policy.moved_from.as_deref().map(str::to_owned)
        };
        let before = || vec![random("a"), random("b")];

        let found = diff_with_renames(before(), vec![random("c")], &[("a", "c"), ("earlier", "c")]);
        assert_eq!(
            from(&found.expect("the move should be valid")),
            Some("a".to_owned())
        );
        let found = diff_with_renames(before(), vec![random("c")], &[]);
        assert_eq!(
            from(&found.expect("rename detection should succeed")),
            None,
            "random strings have no identifying properties"
        );

        let other_type = diff_with_renames(before(), vec![nothing("c")], &[("a", "c")]);
        let target_exists = diff_with_renames(before(), vec![random("b")], &[("a", "b")]);
        let message = |refused: Result<Difference, SubmitError>| match refused {
            Err(refused) => refused.to_string(),
            Ok(_) => "taken".to_owned(),
        };
        assert_eq!(
            message(other_type),
            "moved.a: cannot move the object to c: the object has type OS::Heat::RandomString, but \
             c has type OS::Heat::None"
        );
        assert_eq!(
            message(target_exists),
            "moved.a: cannot move the object to b: a resource named b already exists"
        );
    }

    #[test]
    fn renames_are_detected_by_identifying_properties() {
        let file = |name: &str, path: &str, content: &str| {
            let properties = serde_json::json!({ "path": path, "content": content });
            of_type(name, "Anneal::File", &properties)
        };
        let process = |name: &str, command: &str| {
            let properties = serde_json::json!({ "command": command });
            of_type(name, "Anneal::Process", &properties)
        };
        let nothing = |name: &str| of_type(name, "OS::Heat::None", &serde_json::json!({}));
        let found = moved(
            vec![
                file("a", "/a", "1"),
                file("b", "/b", "1"),
                process("p", "x"),
                nothing("n"),
            ],
            vec![
                file("c", "/a", "2"),
                file("d", "/d", "1"),
                process("q", "x"),
                nothing("m"),
            ],
        );
        let expected = [("c", Some("a")), ("d", None), ("q", Some("p")), ("m", None)];
        let expected = expected.map(|(name, from)| (name.to_owned(), from.map(str::to_owned)));
        assert_eq!(found, expected);
    }
}
