//! Detects renamed resources, so that they keep their existing objects.
//!
//! How an old resource is matched to a new one depends on its type:
//!
//! * If the type uses names as ids, the immutable properties (such as a path) must match.
//! * Otherwise, if objects of the type can conflict, either all properties must match, or the
//!   address that the provider derives from the properties (such as the URL of a PUT).
//! * Resources of any other type are recreated unless `moved` lists them.
//!
//! Two references match if they name the same resource, allowing for the renames in the change.

use std::collections::{HashMap, HashSet};

use anneal_definition::{Evaluator, Moved, rename::properties_with_renames};
use anneal_provider_core::{OnChange, Registry};
use anneal_statemachine::{
    command::{DeletionPolicy, Difference},
    id::Text,
};
use serde_json::json;

use super::define::UnknownValues;
use crate::submission::{
    error::SubmitError,
    reader::{CurrentStack, StackReader, each_desired},
};

/// Where the declarations of a change come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    Submission,
    EarlierRevision,
}

/// Sets `moved_from` on each new resource in `difference` that turns out to be a renamed version of
/// a removed resource. Explicit `moved` entries take precedence over matching by properties.
///
/// # Errors
///
/// Returns an error if a `moved` entry is invalid or necessary, or storage cannot be read.
pub(crate) fn detect_renames(
    evaluator: &dyn Evaluator,
    registry: &Registry,
    stored: &dyn StackReader,
    current: &CurrentStack,
    (moved, origin): (&Moved, Origin),
    difference: &mut Difference,
) -> Result<(), SubmitError> {
    if difference.remove.is_empty() && moved.is_empty() {
        return Ok(());
    }
    let types = new_types(stored, current, difference);
    let mut moves = explicit_moves(stored, current, moved, difference, &types)?;
    late_moves(stored, current, moved, &types, &mut moves, difference)?;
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
        // of B, move B back to A so that the object is kept. In a submission, an edited A may
        // instead be an unrelated resource, which must not receive a retained object.
        let before = desired.policy.as_ref().and_then(|it| it.moved_from.clone());
        let is_retained = (desired.policy.as_ref())
            .is_some_and(|policy| policy.deletion == DeletionPolicy::Retain);
        let is_unedited = |before: &Text| {
            let declared = difference.set.iter().find(|set| set.name == *before);
            declared
                .and_then(|set| set.definition.as_ref())
                .is_some_and(|new| new.body == definition_row.body)
        };
        let before = before.filter(|before| {
            types.get(before) == Some(&definition_row.type_name) && !moves.contains_key(before)
        });
        if let Some(before) = before {
            if is_retained && origin == Origin::Submission && !is_unedited(&before) {
                return Err(SubmitError::Argument(format!(
                    "cannot tell whether {before} is a new resource, or the retained object that was \
                     renamed to {name}: to keep managing that object, add `moved: {{{name}: \
                     {before}}}`; otherwise, remove {name} in a change of its own first"
                )));
            }
            moves.insert(before, name.clone());
        } else {
            let resource = (&**name, &definition_row.type_name, &*definition_row.body);
            for identity in identities(evaluator, registry, resource, &HashMap::new()) {
                by_identity.entry(identity).or_default().push(name.clone());
            }
        }
    }
    // `set` is in dependency order, so a resource is matched after the resources it references.
    let mut taken = HashSet::new();
    for set in &mut difference.set {
        let Some(definition) = set.definition.as_mut() else {
            continue;
        };
        if !types.contains_key(&set.name) {
            continue;
        }
        if !moves.contains_key(&set.name) && !by_identity.is_empty() {
            let resource = (&*set.name, &definition.type_name, &*definition.body);
            let mut candidates = identities(evaluator, registry, resource, &moves).into_iter();
            let before = candidates.find_map(|identity| {
                let names = by_identity.get_mut(&identity)?;
                std::iter::from_fn(|| names.pop()).find(|name| taken.insert(name.clone()))
            });
            moves.extend(before.map(|before| (set.name.clone(), before)));
        }
        definition.policy.moved_from = moves.get(&set.name).cloned();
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

/// Adds the `moved` entries whose old resource an earlier revision has removed without deleting its
/// object yet.
fn late_moves(
    stored: &dyn StackReader,
    current: &CurrentStack,
    moved: &Moved,
    types: &HashMap<Text, Text>,
    moves: &mut HashMap<Text, Text>,
    difference: &mut Difference,
) -> Result<(), SubmitError> {
    for (old, new) in moved {
        let (old, new) = (Text::from(old.as_str()), Text::from(new.as_str()));
        let old_type = stored.undeleted_type(current.id, &old);
        let Some(old_type) = old_type.filter(|_| !types.contains_key(&old)) else {
            continue;
        };
        let is_declared = || {
            let stored = stored
                .desired(current.id, &new)
                .and_then(|it| it.definition);
            stored.is_some() && !difference.remove.contains(&new)
        };
        let reason = match types.get(&new) {
            None if !is_declared() => continue,
            None => {
                "an earlier revision has declared it as a new resource; run `anneal stack \
                     rollback` first, or remove the entry to delete the old object"
            }
            Some(new_type) if *new_type != old_type => "the types differ",
            Some(_) if moves.contains_key(&new) => "another object moves there",
            Some(_) => {
                if !difference.remove.contains(&old) {
                    difference.remove.push(old.clone());
                }
                moves.insert(new, old);
                continue;
            }
        };
        return Err(SubmitError::Argument(format!(
            "moved.{old}: cannot move the object to {new}: {reason}"
        )));
    }
    Ok(())
}

/// A type name and the serialized properties that identify an object of that type.
type ObjectIdentity = (Text, String);

/// Returns the identities of the declared object, strictest first. `old_names` maps the new names
/// of renamed resources to their old names.
fn identities(
    evaluator: &dyn Evaluator,
    registry: &Registry,
    (name, type_name, body): (&str, &Text, &[u8]),
    old_names: &HashMap<Text, Text>,
) -> Vec<ObjectIdentity> {
    let schema = registry.schema(type_name);
    let Some(schema) = schema.filter(|schema| schema.capabilities.named || schema.may_share_name)
    else {
        return Vec::new();
    };
    let old_name = |name: &str| old_names.get(name).map(ToString::to_string);
    let (Ok(evaluated), Some(expressions)) = (
        evaluator.evaluate_partial(body, &UnknownValues),
        properties_with_renames(body, &old_name),
    ) else {
        return Vec::new();
    };
    let mut properties = evaluated.properties;
    for pointer in &evaluated.unknown {
        let top = pointer.split('/').nth(1).unwrap_or_default();
        let Some(expression) = expressions.get(top) else {
            return Vec::new();
        };
        properties.insert(top.to_owned(), expression.clone());
    }
    let provider = registry.provider(type_name);
    let address = provider.and_then(|provider| provider.object_address(type_name, &properties));
    let mut member_numbers = Vec::new();
    if schema.capabilities.named {
        let effect = |name: &str| schema.property(name).map(|property| property.update);
        properties.retain(|name, _| effect(name) == Some(OnChange::Replace));
    } else if !evaluated.unknown.is_empty() {
        // A group replaces a member by adding an identical member with another number.
        let is_number = |segment: &&str| segment.starts_with(|first: char| first.is_ascii_digit());
        member_numbers.extend(name.split('/').skip(1).filter(is_number));
    }
    let exact = (!properties.is_empty()).then(|| json!([properties, member_numbers]).to_string());
    let keys = exact.into_iter().chain(address);
    keys.map(|key| (type_name.clone(), key)).collect()
}
