//! Resources that only got another name: what was made under the old one stays theirs. Found by what identifies an object
//! outside: for types whose ids are names the properties that no update can change, such as a path; for others whose objects
//! may be in each other's way, everything that is declared. Objects that have nothing to do with names are made anew.

use std::collections::{HashMap, HashSet};

use anneal_definition::{Evaluator, Moved};
use anneal_provider::{OnChange, Registry};
use anneal_statemachine::{command::Difference, id::Text};
use serde_json::Value;

use super::{
    define::NothingKnown,
    reading::{StackNow, Stored, each_desired},
    refusal::Refused,
};

/// Notes in a difference which of the new resources are removed ones under another name: what a text says itself (`moved`) before
/// what is found by comparison.
///
/// # Errors
/// If what is said can't be, or rows can't be read.
pub(crate) fn note_renamed(
    evaluator: &dyn Evaluator,
    registry: &Registry,
    stored: &dyn Stored,
    now: &StackNow,
    moved: &Moved,
    difference: &mut Difference,
) -> Result<(), Refused> {
    if difference.remove.is_empty() {
        return Ok(());
    }
    let types = new_types(stored, now, difference);
    let mut said = said(stored, now, moved, difference, &types)?;
    let told: HashSet<Text> = said.values().cloned().collect();
    let mut alike: HashMap<Identity, Vec<Text>> = HashMap::new();
    for name in difference
        .remove
        .iter()
        .filter(|name| !told.contains(*name))
    {
        let Some(desired) = stored.desired(now.id, name) else {
            continue;
        };
        let Some(digest) = desired.definition else {
            continue;
        };
        let kept = stored.definition(digest)?;
        // Whoever goes back calls it by its old name again.
        let before = desired.policy.and_then(|policy| policy.moved_from);
        let before = before.filter(|before| {
            types.get(before) == Some(&kept.type_name) && !said.contains_key(before)
        });
        if let Some(before) = before {
            said.insert(before, name.clone());
        } else if let Some(identity) = identity(evaluator, registry, &kept.type_name, &kept.body) {
            alike.entry(identity).or_default().push(name.clone());
        }
    }
    for set in &mut difference.set {
        let Some(definition) = set.definition.as_mut() else {
            continue;
        };
        if !types.contains_key(&set.name) {
            continue;
        }
        definition.policy.moved_from = said.remove(&set.name);
        if definition.policy.moved_from.is_none()
            && let Some(identity) =
                identity(evaluator, registry, &definition.type_name, &definition.body)
            && let Some(names) = alike.get_mut(&identity)
        {
            definition.policy.moved_from = names.pop();
        }
    }
    Ok(())
}

/// Refuses to rename a group or template while its contents are unknown. They would have no new
/// names to move to, and would be deleted.
pub(super) fn check_deferred(
    stored: &dyn Stored,
    now: &StackNow,
    moved: &Moved,
    deferred: &[String],
) -> Result<(), Refused> {
    for (old, new) in moved.iter().filter(|(_, new)| deferred.contains(new)) {
        let mut has_members = false;
        each_desired(stored, now.id, |name, _| {
            let inside = name
                .strip_prefix(old.as_str())
                .and_then(|it| it.strip_prefix('/'));
            has_members |= inside.is_some_and(|inside| !inside.starts_with('/'));
        });
        if has_members {
            return Err(Refused::Argument(format!(
                "cannot rename {old} to {new}: its contents depend on a value that is not known \
                 yet; rename it and change its properties in separate updates"
            )));
        }
    }
    Ok(())
}

/// The types of what is declared for the first time, by name.
fn new_types(stored: &dyn Stored, now: &StackNow, difference: &Difference) -> HashMap<Text, Text> {
    let is_new = |name: &Text| {
        let before = stored.desired(now.id, name);
        before.is_none_or(|desired| desired.definition.is_none())
    };
    let declared = difference.set.iter().filter_map(|set| {
        let definition = set.definition.as_ref()?;
        is_new(&set.name).then(|| (set.name.clone(), definition.type_name.clone()))
    });
    declared.collect()
}

/// What a text says of resources that are there under their old names, as (name now, name before). Of others it has been true
/// before, and stays in the text for stacks that are still to follow.
fn said(
    stored: &dyn Stored,
    now: &StackNow,
    moved: &Moved,
    difference: &Difference,
    types: &HashMap<Text, Text>,
) -> Result<HashMap<Text, Text>, Refused> {
    let mut said = HashMap::new();
    if moved.is_empty() {
        return Ok(said);
    }
    let removed: HashSet<&str> = difference.remove.iter().map(|name| &**name).collect();
    for (old, new) in moved {
        let was = stored.desired(now.id, old).and_then(|it| it.definition);
        let Some(was) = was.filter(|_| removed.contains(old.as_str())) else {
            continue;
        };
        let was = stored.definition(was)?.type_name;
        let because = match types.get(new.as_str()) {
            Some(is) if *is == was => {
                said.insert(new.as_str().into(), old.as_str().into());
                continue;
            }
            Some(is) => format!("it is {was}, and {new} is {is}"),
            None => {
                let there = stored.desired(now.id, new).and_then(|it| it.definition);
                // Left out by a condition: both go.
                let Some(_) = there else { continue };
                format!("{new} is there already, with an object of its own")
            }
        };
        return Err(Refused::Argument(format!(
            "moved.{old}: what was made for it can't become {new}'s: {because}"
        )));
    }
    Ok(said)
}

/// The type, and what tells its objects apart.
type Identity = (Text, String);

/// None: nothing that is declared tells which object it is.
fn identity(
    evaluator: &dyn Evaluator,
    registry: &Registry,
    type_name: &Text,
    body: &[u8],
) -> Option<Identity> {
    let schema = registry.schema(type_name)?;
    let named = schema.capabilities.named;
    if !named && !schema.may_share_name {
        return None;
    }
    let partly = evaluator.evaluate_partial(body, &NothingKnown).ok()?;
    let mut properties = partly.properties;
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
    let is_known = !properties.is_empty() && !partly.unknown.iter().any(within);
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
            from_nothing, from_now,
            tests::{declared, resource},
        },
        fake::Shelf,
    };

    fn of_type(name: &str, type_name: &str, properties: &Value) -> SetResource {
        let mut set = resource(name, "");
        let definition = set.definition.as_mut().expect("it has one");
        let body = serde_json::json!({ "properties": properties, "type": type_name, "v": 1 });
        let body = body.to_string().into_bytes();
        definition.digest = anneal_statemachine::digest::definition_digest(type_name, &body);
        definition.type_name = type_name.into();
        definition.body = body.into();
        set
    }

    fn moved(before: Vec<SetResource>, after: Vec<SetResource>) -> Vec<(String, Option<String>)> {
        let found = noted(before, after, &[]).expect("nothing is said that can't be");
        let told = |set: &SetResource| {
            let policy = &set.definition.as_ref().expect("it has one").policy;
            let from = policy.moved_from.as_ref().map(|name| name.to_string());
            (set.name.to_string(), from)
        };
        found.set.iter().map(told).collect()
    }

    fn noted(
        before: Vec<SetResource>,
        after: Vec<SetResource>,
        moved: &[(&str, &str)],
    ) -> Result<Difference, Refused> {
        let registry = Registry::built_in(&Companion::this_program());
        let shelf = Shelf::with(from_nothing(declared(before)));
        let now = shelf.stack("default", "web").expect("it is there");
        let mut difference = from_now(&shelf, &now, declared(after));
        let moved = moved
            .iter()
            .map(|(old, new)| ((*old).into(), (*new).into()));
        note_renamed(
            &Hot,
            &registry,
            &shelf,
            &now,
            &moved.collect(),
            &mut difference,
        )?;
        Ok(difference)
    }

    #[test]
    fn what_a_text_says_comes_first_and_what_can_not_be_is_refused() {
        let random = |name: &str| of_type(name, "OS::Heat::RandomString", &serde_json::json!({}));
        let nothing = |name: &str| of_type(name, "OS::Heat::None", &serde_json::json!({}));
        let from = |found: &Difference| {
            let definition = found.set[0].definition.as_ref().expect("it has one");
            definition.policy.moved_from.as_deref().map(str::to_owned)
        };
        let before = || vec![random("a"), random("b")];

        let found = noted(before(), vec![random("c")], &[("a", "c"), ("earlier", "c")]);
        assert_eq!(from(&found.expect("it can be")), Some("a".to_owned()));
        let found = noted(before(), vec![random("c")], &[]);
        assert_eq!(
            from(&found.expect("it can be")),
            None,
            "nothing tells them apart"
        );

        let other_type = noted(before(), vec![nothing("c")], &[("a", "c")]);
        let is_there = noted(before(), vec![random("b")], &[("a", "b")]);
        let message = |refused: Result<Difference, Refused>| match refused {
            Err(refused) => refused.to_string(),
            Ok(_) => "taken".to_owned(),
        };
        assert_eq!(
            message(other_type),
            "moved.a: what was made for it can't become c's: it is OS::Heat::RandomString, and c is OS::Heat::None"
        );
        assert_eq!(
            message(is_there),
            "moved.a: what was made for it can't become b's: b is there already, with an object of its own"
        );
    }

    #[test]
    fn the_same_path_or_the_same_process_is_the_same_object_and_two_networks_are_two() {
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
        let wanted = [("c", Some("a")), ("d", None), ("q", Some("p")), ("m", None)];
        let wanted = wanted.map(|(name, from)| (name.to_owned(), from.map(str::to_owned)));
        assert_eq!(found, wanted);
    }
}
