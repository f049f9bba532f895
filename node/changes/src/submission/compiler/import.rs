//! Builds imports. An import lets a resource adopt an existing object instead of creating a new
//! object.

use std::collections::{HashMap, HashSet};

use anneal_proto::v1;
use anneal_provider_core::{Registry, hosted_id, is_hosted};
use anneal_statemachine::{
    command::{Definition, Difference, ExistingObject, Import, OnFailure, StackOptions},
    id::Text,
};
use bytes::Bytes;

use crate::submission::{
    difference::StackDeclaration,
    error::SubmitError,
    reader::{CurrentStack, StackReader, each_desired},
    receive::export::ExportedState,
};

/// The `resource_data` of an exported object for which only the id is known.
const EMPTY_RESOURCE_DATA: &[u8] = b"{}";
/// Built-in types whose `resource_data` holds a secret that a read cannot return.
const WITH_SECRET_DATA: [&str; 3] = [
    "Anneal::Command",
    "OS::Nova::KeyPair",
    "OS::Heat::SwiftSignalHandle",
];

/// Converts the imports of a request.
///
/// # Errors
/// Returns an error if a resource name or physical id is empty.
pub fn imports_from_proto(given: &[v1::Import]) -> Result<Vec<Import>, SubmitError> {
    let import = |given: &v1::Import| {
        if given.resource.is_empty() || given.physical_id.is_empty() {
            let message = "an import requires a resource name and an object id";
            return Err(SubmitError::Argument(message.to_owned()));
        }
        Ok(Import {
            resource: given.resource.as_str().into(),
            object: ExistingObject {
                physical_id: given.physical_id.as_str().into(),
                private: Bytes::new(),
            },
        })
    };
    given.iter().map(import).collect()
}

/// Changes `on_failure: rollback` to `halt` if the change imports objects, because a rollback would
/// delete them. Returns a warning for the user.
///
/// A new stack created from an export keeps the option, because its rollback abandons the stack
/// without deleting anything.
pub(super) fn disable_rollback(
    header: &v1::SubmitHeader,
    is_new_export: bool,
    options: &mut StackOptions,
) -> Option<v1::Problem> {
    let imports = header.adopt || !header.imports.is_empty();
    if !imports || is_new_export || options.on_failure != OnFailure::Rollback {
        return None;
    }
    options.on_failure = OnFailure::Halt;
    Some(rollback_disabled("the imported objects"))
}

/// Returns the warning that `on_failure` was changed from `rollback` to `halt`. `objects` describes
/// the objects that a rollback would have deleted.
pub(super) fn rollback_disabled(objects: &str) -> v1::Problem {
    v1::Problem {
        severity: "warning".to_owned(),
        code: anneal_template::ProblemCode::RollbackDisabled.to_string(),
        message: format!(
            "Anneal changed on_failure from rollback to halt, because a rollback would delete \
             {objects}. To re-enable rollbacks, pass `--on-failure rollback` with the next change"
        ),
        ..Default::default()
    }
}

/// Lets the declared resources adopt objects left over from a cluster whose state was lost.
///
/// Applies only to resources that are known to have no object. If this cluster may already have
/// created a resource's object, a probe or an operator must determine whether that object exists.
pub(super) fn adopt_leftovers(
    stored: &dyn StackReader,
    current: Option<&CurrentStack>,
    difference: &mut Difference,
) {
    let has_instance =
        |name: &str| current.is_some_and(|current| stored.may_exist(current.id, name));
    let changed = difference.set.iter().filter(|set| {
        let definition = set.definition.as_ref();
        definition.is_some_and(|it| !it.traits.derived_id && it.policy.moved_from.is_none())
    });
    let mut candidates: Vec<Text> = changed.map(|set| set.name.clone()).collect();
    // Even a converged stack can lack an object, if the recreation of that object is held.
    if let Some(current) = current {
        let set = difference.set.iter().map(|set| &set.name);
        let changed: HashSet<&Text> = set.chain(&difference.remove).collect();
        each_desired(stored, current.id, |name, desired| {
            let is_object = desired.definition.is_some() && !desired.traits.derived_id;
            if is_object && !changed.contains(&name) {
                candidates.push(name);
            }
        });
    }
    let named = difference.imports.iter();
    let named: HashSet<Text> = named.map(|import| import.resource.clone()).collect();
    candidates.retain(|name| !named.contains(name) && !has_instance(name));
    difference
        .imports
        .extend(candidates.into_iter().map(|resource| Import {
            resource,
            object: ExistingObject::default(),
        }));
}

/// Returns whether the resource that `import` targets has a type that manages an external object.
/// Returns `true` if the type is unknown.
pub(super) fn has_object(import: &Import, declared: &StackDeclaration) -> bool {
    let mut resources = declared.resources.iter();
    let set = resources.find(|set| set.name == import.resource);
    let definition = set.and_then(|set| set.definition.as_ref());
    definition.is_none_or(|definition| !definition.traits.derived_id)
}

/// Drops each import whose target resource is no longer in the template, and returns a warning for
/// each. The objects are left untouched.
pub(super) fn drop_undeclared(
    imports: &mut Vec<Import>,
    declared: &StackDeclaration,
) -> Vec<v1::Problem> {
    let undeclared = |import: &mut Import| !is_declared(import, declared);
    let dropped = imports.extract_if(.., undeclared);
    let warnings = dropped.map(|import| v1::Problem {
        severity: "warning".to_owned(),
        field: format!("resources.{}", import.resource),
        code: anneal_template::ProblemCode::ImportSkipped.to_string(),
        message: format!(
            "{} is not imported and is left unchanged: the template has no such resource",
            import.object.physical_id
        ),
        ..Default::default()
    });
    warnings.collect()
}

/// Copies each resource's private provider state from `exported` to its import. Applies to
/// Terraform plugin types, which need more than an id to identify an object, and to the types in
/// [`WITH_SECRET_DATA`].
pub(super) fn attach_provider_state(
    imports: &mut [Import],
    exported: &ExportedState,
    declared: &StackDeclaration,
) {
    let definitions = declared.resources.iter();
    let definitions = definitions.filter_map(|set| Some((&set.name, set.definition.as_ref()?)));
    let with_state: HashSet<&Text> = definitions
        .filter(|(_, it)| is_hosted(&it.type_name) || WITH_SECRET_DATA.contains(&&*it.type_name))
        .map(|(name, _)| name)
        .collect();
    for import in imports {
        let known = exported.resource_data.get(&*import.resource);
        if let Some(known) = known.filter(|known| ***known != *EMPTY_RESOURCE_DATA)
            && with_state.contains(&import.resource)
        {
            import.object.private = known.clone();
        }
    }
}

/// Returns whether objects of `type_name` are only stored values. Two such objects are distinct even
/// if their ids and all attributes are equal.
fn is_stored_value(type_name: &str) -> bool {
    type_name.starts_with("random_") || type_name.starts_with("time_")
}

/// Adds a suffix to an import's physical id if a different object has the same id. Objects are told
/// apart by their provider state.
///
/// If another resource already owns the very same object, the id stays unchanged, so that the state
/// machine rejects the import as a duplicate.
///
/// # Errors
///
/// Returns an error if two resources would import the same object.
pub(super) fn disambiguate_ids(
    registry: &Registry,
    stored: &dyn StackReader,
    imports: &mut [Import],
    declared: &StackDeclaration,
) -> Result<(), SubmitError> {
    let definitions = declared.resources.iter();
    let definitions = definitions.filter_map(|set| Some((&set.name, set.definition.as_ref()?)));
    let definitions: HashMap<&Text, &Definition> = definitions.collect();
    // Maps `(type, realm, physical id)`, and then the object's provider state, to the name of the
    // importing resource. A realm is a location such as a region.
    let mut all: HashMap<(&Text, u32, Text), HashMap<Bytes, Text>> = HashMap::new();
    let mut known = Vec::new();
    for (index, Import { resource, object }) in imports.iter().enumerate() {
        let definition = definitions.get(resource).copied();
        let has_state = |it: &&Definition| is_hosted(&it.type_name) && !object.private.is_empty();
        let Some(definition) = definition.filter(has_state) else {
            continue;
        };
        let Some(provider) = registry.provider(&definition.type_name) else {
            continue;
        };
        let (type_name, realm) = (&definition.type_name, definition.traits.realm);
        let key = (type_name, realm, object.physical_id.clone());
        let same = all.entry(key.clone()).or_default();
        let distinction = if is_stored_value(type_name) {
            Bytes::copy_from_slice(resource.as_bytes())
        } else {
            object.private.clone()
        };
        if let Some(other) = same.insert(distinction, resource.clone()) {
            return Err(SubmitError::Argument(format!(
                "{other} and {resource} would import the same object, {}: remove one of them",
                object.physical_id
            )));
        }
        known.push((index, key, object.private.clone(), provider));
    }
    for (index, key, known, provider) in known {
        let owners = stored.owner_states(key.0, key.1, &key.2)?;
        let is_alone = owners.is_empty() && all.get(&key).is_none_or(|same| same.len() == 1);
        let is_same_object = |owner_state: &Bytes| {
            let owner_state = provider.handed_on(owner_state);
            let owner_state = owner_state
                .map(|owner_state| provider.identity(owner_state.to_string().as_bytes()));
            owner_state.is_none_or(|owner_state| owner_state == provider.identity(&known))
        };
        if !is_alone
            && !owners.iter().any(is_same_object)
            && let Some(import) = imports.get_mut(index)
        {
            import.object.physical_id = hosted_id(&key.2, "").into();
        }
    }
    Ok(())
}

/// Builds imports that restore the data of exported resources that have no external object. Each
/// resource also keeps the physical id listed in the `imports` argument, unless another resource
/// already uses that id.
pub(super) fn data_only_imports(
    registry: &Registry,
    stored: &dyn StackReader,
    (exported, imports): (&ExportedState, &[v1::Import]),
    declared: &StackDeclaration,
) -> Vec<Import> {
    let ids = imports.iter();
    let ids: HashMap<&str, &str> = ids
        .map(|import| (&*import.resource, &*import.physical_id))
        .collect();
    let mut used_ids = HashSet::new();
    let restored = declared.resources.iter().filter_map(|set| {
        let definition = set.definition.as_ref()?;
        let schema = registry.schema(&definition.type_name)?;
        let known = exported.resource_data.get(&*set.name)?;
        if !schema.known_elsewhere || definition.traits.is_reference() {
            return None;
        }
        let id = ids.get(&*set.name).copied();
        let id = id.filter(|id| !stored.is_id_in_use(&schema.name, id));
        let id = id.filter(|id| used_ids.insert((schema.name.clone(), *id)));
        Some(Import {
            resource: set.name.clone(),
            object: ExistingObject {
                // If there is no id to restore, use the resource name as a placeholder.
                physical_id: id.map_or_else(|| set.name.clone(), Into::into),
                private: known.clone(),
            },
        })
    });
    restored.collect()
}

fn is_declared(import: &Import, declared: &StackDeclaration) -> bool {
    let mut resources = declared.resources.iter();
    resources.any(|set| set.definition.is_some() && set.name == import.resource)
}

pub(super) fn check_declared(
    imports: &[Import],
    declared: &StackDeclaration,
) -> Result<(), SubmitError> {
    for import in imports {
        if !is_declared(import, declared) {
            return Err(SubmitError::Argument(format!(
                "cannot import {}: the template has no resource {}",
                import.object.physical_id, import.resource
            )));
        }
    }
    Ok(())
}
