//! Objects that resources take over instead of making their own.

use std::collections::{HashMap, HashSet};

use anneal_proto::v1;
use anneal_provider::{Registry, hosted_id, is_hosted};
use anneal_statemachine::{
    command::{Definition, Difference, Existing, Import, OnFailure, StackOptions},
    id::Text,
};
use bytes::Bytes;

use super::{
    difference::Declared,
    export::Left,
    reading::{StackNow, Stored, each_desired},
    refusal::Refused,
};

/// What an exported stack says of an object of which only the id is known.
const NOTHING_KNOWN: &[u8] = b"{}";

/// What resources are to take over.
///
/// # Errors
/// If it says so without a name or an id.
pub fn imports(given: &[v1::Import]) -> Result<Vec<Import>, Refused> {
    let import = |given: &v1::Import| {
        if given.resource.is_empty() || given.physical_id.is_empty() {
            let message = "an import needs the name of a resource, and the id of an object";
            return Err(Refused::Argument(message.to_owned()));
        }
        Ok(Import {
            resource: given.resource.as_str().into(),
            object: Existing {
                physical_id: given.physical_id.as_str().into(),
                private: Bytes::new(),
            },
        })
    };
    given.iter().map(import).collect()
}

/// Turns `on_failure: rollback` into `halt` for a change that imports objects, because the rollback
/// would delete them. Returns the warning for the user.
///
/// A new stack from an export keeps the option: its rollback abandons the stack and deletes nothing.
pub(super) fn no_rollback(
    header: &v1::SubmitHeader,
    is_new_export: bool,
    options: &mut StackOptions,
) -> Option<v1::Problem> {
    let imports = header.adopt || !header.imports.is_empty();
    if !imports || is_new_export || options.on_failure != OnFailure::Rollback {
        return None;
    }
    options.on_failure = OnFailure::Halt;
    Some(v1::Problem {
        severity: "warning".to_owned(),
        code: anneal_template::ProblemCode::RollbackDisabled.to_string(),
        message:
            "on_failure is set to halt, because a rollback would delete the imported objects. \
                  Pass `--on-failure rollback` again with the next change"
                .to_owned(),
        ..Default::default()
    })
}

/// Resources that are declared and have no object take over what a lost cluster has left of them. Those that may have one are left
/// out: the cluster finds out what became of it, or a person decides.
pub(super) fn adopt(stored: &dyn Stored, now: Option<&StackNow>, difference: &mut Difference) {
    let is_known = |name: &str| now.is_some_and(|now| stored.may_exist(now.id, name));
    let changed = difference.set.iter().filter(|set| {
        let definition = set.definition.as_ref();
        definition.is_some_and(|it| !it.traits.derived_id && it.policy.moved_from.is_none())
    });
    let mut left: Vec<Text> = changed.map(|set| set.name.clone()).collect();
    if let Some(now) = now.filter(|now| !stored.is_converged(now.id)) {
        let set = difference.set.iter().map(|set| &set.name);
        let changed: HashSet<&Text> = set.chain(&difference.remove).collect();
        each_desired(stored, now.id, |name, desired| {
            let is_object = desired.definition.is_some() && !desired.traits.derived_id;
            if is_object && !changed.contains(&name) {
                left.push(name);
            }
        });
    }
    let named = difference.imports.iter();
    let named: HashSet<Text> = named.map(|import| import.resource.clone()).collect();
    left.retain(|name| !named.contains(name) && !is_known(name));
    difference
        .imports
        .extend(left.into_iter().map(|resource| Import {
            resource,
            object: Existing::default(),
        }));
}

/// Whether what is declared under the import's name has an object of its own, or nothing is.
pub(super) fn has_object(import: &Import, declared: &Declared) -> bool {
    let mut resources = declared.resources.iter();
    let set = resources.find(|set| set.name == import.resource);
    let definition = set.and_then(|set| set.definition.as_ref());
    definition.is_none_or(|definition| !definition.traits.derived_id)
}

/// Leaves out what an exported stack had, and its template no longer declares: it stays where it is. Warnings say so.
pub(super) fn leave_undeclared(imports: &mut Vec<Import>, declared: &Declared) -> Vec<v1::Problem> {
    let undeclared = |import: &mut Import| !is_declared(import, declared);
    let left = imports.extract_if(.., undeclared);
    let told = left.map(|import| v1::Problem {
        severity: "warning".to_owned(),
        field: format!("resources.{}", import.resource),
        code: anneal_template::ProblemCode::ImportSkipped.to_string(),
        message: format!(
            "{} is left where it is: the template has no such resource",
            import.object.physical_id
        ),
        ..Default::default()
    });
    told.collect()
}

/// Adds what was known elsewhere of objects whose programs need more than an id to know them again.
pub(super) fn add_known(imports: &mut [Import], exported: &Left, declared: &Declared) {
    let definitions = declared.resources.iter();
    let definitions = definitions.filter_map(|set| Some((&set.name, set.definition.as_ref()?)));
    let hosted: HashSet<&Text> = definitions
        .filter(|(_, definition)| is_hosted(&definition.type_name))
        .map(|(name, _)| name)
        .collect();
    for import in imports {
        let known = exported.known.get(&*import.resource);
        if let Some(known) = known.filter(|known| ***known != *NOTHING_KNOWN)
            && hosted.contains(&import.resource)
        {
            import.object.private = known.clone();
        }
    }
}

/// Tells objects apart that have the same id and are not the same, by what was known of them elsewhere. Whose object a resource has
/// already keeps the bare id, by which the cluster refuses it.
///
/// # Errors
/// If two resources are to take over one object.
pub(super) fn tell_apart(
    registry: &Registry,
    stored: &dyn Stored,
    imports: &mut [Import],
    declared: &Declared,
) -> Result<(), Refused> {
    let definitions = declared.resources.iter();
    let definitions = definitions.filter_map(|set| Some((&set.name, set.definition.as_ref()?)));
    let definitions: HashMap<&Text, &Definition> = definitions.collect();
    // By type, realm and id: what was known, and whose it is.
    let mut all: HashMap<(&Text, u32, Text), HashMap<Bytes, Text>> = HashMap::new();
    let mut known = Vec::new();
    for (at, Import { resource, object }) in imports.iter().enumerate() {
        let definition = definitions.get(resource).copied();
        let Some(definition) = definition.filter(|_| !object.private.is_empty()) else {
            continue;
        };
        let Some(provider) = registry.provider(&definition.type_name) else {
            continue;
        };
        let (type_name, realm) = (&definition.type_name, definition.traits.realm);
        let key = (type_name, realm, object.physical_id.clone());
        let same = all.entry(key.clone()).or_default();
        if let Some(other) = same.insert(object.private.clone(), resource.clone()) {
            return Err(Refused::Argument(format!(
                "{other} and {resource} are to take over the same object, {}: leave one of them out",
                object.physical_id
            )));
        }
        known.push((at, key, object.private.clone(), provider));
    }
    for (at, key, known, provider) in known {
        let held = stored.held(key.0, key.1, &key.2)?;
        let is_alone = held.is_empty() && all.get(&key).is_none_or(|same| same.len() == 1);
        let is_it = |kept: &Bytes| {
            let kept = provider.handed_on(kept);
            let kept = kept.map(|kept| provider.identity(kept.to_string().as_bytes()));
            kept.is_none_or(|kept| kept == provider.identity(&known))
        };
        if !is_alone
            && !held.iter().any(is_it)
            && let Some(import) = imports.get_mut(at)
        {
            import.object.physical_id = hosted_id(&key.2, "").into();
        }
    }
    Ok(())
}

/// What resources without an object of their own take over of an exported stack. `imports`: the ids that they had; each keeps its own if
/// nobody else has it.
pub(super) fn known_elsewhere(
    registry: &Registry,
    stored: &dyn Stored,
    (exported, imports): (&Left, &[v1::Import]),
    declared: &Declared,
) -> Vec<Import> {
    let ids = imports.iter();
    let ids: HashMap<&str, &str> = ids
        .map(|import| (&*import.resource, &*import.physical_id))
        .collect();
    let mut taken = HashSet::new();
    let takes = declared.resources.iter().filter_map(|set| {
        let definition = set.definition.as_ref()?;
        let schema = registry.schema(&definition.type_name)?;
        let known = exported.known.get(&*set.name)?;
        if !schema.known_elsewhere || definition.traits.is_reference() {
            return None;
        }
        let id = ids.get(&*set.name).copied();
        let id = id.filter(|id| !stored.is_held(&schema.name, id));
        let id = id.filter(|id| taken.insert((schema.name.clone(), *id)));
        Some(Import {
            resource: set.name.clone(),
            object: Existing {
                // Its own name says that it has none.
                physical_id: id.map_or_else(|| set.name.clone(), Into::into),
                private: known.clone(),
            },
        })
    });
    takes.collect()
}

fn is_declared(import: &Import, declared: &Declared) -> bool {
    let mut resources = declared.resources.iter();
    resources.any(|set| set.definition.is_some() && set.name == import.resource)
}

pub(super) fn check_declared(imports: &[Import], declared: &Declared) -> Result<(), Refused> {
    for import in imports {
        if !is_declared(import, declared) {
            return Err(Refused::Argument(format!(
                "{} can't be imported: the template has no resource {}",
                import.object.physical_id, import.resource
            )));
        }
    }
    Ok(())
}
