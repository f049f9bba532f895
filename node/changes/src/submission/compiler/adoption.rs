//! Detects changes that may adopt an existing object through a property such as `adopt: true`. Only
//! the provider can tell, during apply, whether such an object exists. When in doubt, this module
//! assumes that the change adopts an object.

use std::collections::{BTreeMap, HashMap, HashSet};

use anneal_definition::{KnownValue, Lookup, PartlyEvaluated};
use anneal_proto::v1;
use anneal_provider_core::OnChange;
use anneal_statemachine::{
    command::{Difference, OnFailure},
    digest::Digest,
    id::{Revision, Text},
};
use serde_json::Value;

use super::{
    define::{UnknownValues, property_path},
    import::rollback_disabled,
    prepare::Compiler,
};
use crate::submission::{
    error::SubmitError,
    reader::{CurrentStack, StackReader, each_desired},
};

/// Returns the name of the boolean property that allows a new resource of this type to adopt an
/// existing object.
pub fn adoption_property(type_name: &str) -> Option<&'static str> {
    match type_name {
        "Anneal::File" => Some("overwrite"),
        "Anneal::Directory" | "Anneal::Command" | "Anneal::Http" => Some("adopt"),
        _ => None,
    }
}

/// Returns whether the boolean `property` is true or not known yet.
pub fn may_be_enabled(values: &PartlyEvaluated, property: &str) -> bool {
    let is_enabled = match values.properties.get(property) {
        None | Some(Value::Null | Value::Bool(false)) => false,
        Some(Value::String(text)) => !text.eq_ignore_ascii_case("false"),
        Some(_) => true,
    };
    is_enabled || is_unknown(values, property)
}

fn is_unknown(values: &PartlyEvaluated, property: &str) -> bool {
    let mut unknown = values.unknown.iter();
    unknown.any(|pointer| property_path(&values.properties, pointer).top() == Some(property))
}

/// Changes `on_failure: rollback` to `halt` if the rollback of `difference` could delete an adopted
/// object. Returns a warning for the user.
///
/// # Errors
/// Returns an error if storage cannot be read.
pub(super) fn disable_rollback(
    compiler: &Compiler,
    stored: &dyn StackReader,
    base: Option<&CurrentStack>,
    difference: &mut Difference,
) -> Result<Option<v1::Problem>, SubmitError> {
    let previous = base.map(|current| &current.options);
    let options = difference.options.as_ref().or(previous);
    let Some(options) = options.filter(|it| it.on_failure == OnFailure::Rollback) else {
        return Ok(None);
    };
    let mut options = options.clone();
    let scope = RollbackScope::load(stored, base, difference)?;
    let Some(name) = scope.first_adopting(compiler, difference)? else {
        return Ok(None);
    };
    options.on_failure = OnFailure::Halt;
    difference.options = Some(options).filter(|options| Some(options) != previous);
    let objects = format!("an existing object that {name} may adopt");
    Ok(Some(rollback_disabled(&objects)))
}

/// The resources that may change if the stack is rolled back to the last revision that converged.
struct RollbackScope<'a> {
    stored: &'a dyn StackReader,
    base: Option<&'a CurrentStack>,
    /// The definition digests in the last converged revision, which a rollback would restore.
    /// Covers the changed resources and their transitive dependents. `None` means that a rollback
    /// would remove the resource.
    settled: BTreeMap<Text, Option<Digest>>,
}

impl<'a> RollbackScope<'a> {
    fn load(
        stored: &'a dyn StackReader,
        base: Option<&'a CurrentStack>,
        difference: &Difference,
    ) -> Result<Self, SubmitError> {
        let mut settled = BTreeMap::new();
        let stored_definition = |name: &str| stored.desired(base?.id, name)?.definition;
        if let Some(current) = base.filter(|it| it.settled_revision == Revision(0)) {
            // No revision has converged yet, so a rollback would remove every resource. List the
            // resources directly, because `resource_history` has no entries for the first revision.
            each_desired(stored, current.id, |name, _| {
                settled.insert(name, None);
            });
        } else if let Some(current) = base {
            for revision in (current.settled_revision.0 + 1..=current.revision.0).rev() {
                let history = stored.resource_history(current.id, Revision(revision))?;
                let history = history.into_iter();
                settled.extend(history.map(|(name, row)| (name, row.and_then(|it| it.definition))));
            }
        }
        for set in &difference.set {
            let definition = set.definition.as_ref();
            let old_name = definition.and_then(|it| it.policy.moved_from.as_ref());
            let before = |name: &Text| match settled.get(name) {
                Some(digest) => *digest,
                None => stored_definition(name),
            };
            let digest = before(&set.name).or_else(|| before(old_name?));
            settled.insert(set.name.clone(), digest);
        }
        let mut pending: Vec<Text> = settled.keys().cloned().collect();
        while let (Some(name), Some(current)) = (pending.pop(), base) {
            for dependent in stored.dependents(current.id, &name) {
                settled.entry(dependent).or_insert_with_key(|dependent| {
                    pending.push(dependent.clone());
                    stored_definition(dependent)
                });
            }
        }
        Ok(Self {
            stored,
            base,
            settled,
        })
    }

    /// Returns the first resource that could adopt an existing object when the change creates or
    /// replaces the resource. Adoption is possible if a property such as `adopt` is true or not
    /// known yet.
    fn first_adopting(
        &self,
        compiler: &Compiler,
        difference: &Difference,
    ) -> Result<Option<Text>, SubmitError> {
        let set = difference.set.iter();
        let set: HashMap<_, _> = set.map(|it| (&it.name, &it.definition)).collect();
        let removed: HashSet<&Text> = difference.remove.iter().collect();
        let current = (self.base).map(|it| self.stored.lookup(&compiler.registry, it.id));
        let lookup = UnaffectedValues {
            current: current.as_deref().unwrap_or(&UnknownValues),
            affected: &self.settled,
        };
        for (name, settled) in &self.settled {
            let declared = match set.get(name) {
                Some(it) => it
                    .as_ref()
                    .map(|it| (it.type_name.clone(), it.body.clone())),
                None if removed.contains(name) => None,
                None => {
                    let desired = self.base.and_then(|it| self.stored.desired(it.id, name));
                    let row = desired.and_then(|it| it.definition);
                    let row = row.map(|it| self.stored.definition(it)).transpose()?;
                    row.map(|it| (it.type_name, it.body))
                }
            };
            if let Some((type_name, body)) = declared
                && self.may_adopt(compiler, &lookup, (&type_name, &body), *settled)?
            {
                return Ok(Some(name.clone()));
            }
        }
        Ok(None)
    }

    fn may_adopt(
        &self,
        compiler: &Compiler,
        lookup: &dyn Lookup,
        (type_name, body): (&str, &[u8]),
        settled: Option<Digest>,
    ) -> Result<bool, SubmitError> {
        let schema = compiler.registry.schema(type_name);
        let (Some(property), Some(schema)) = (adoption_property(type_name), schema) else {
            return Ok(false);
        };
        // If evaluation fails, the adoption property is unknown, so assume that it is enabled. The
        // same evaluation may succeed at apply time, once the referenced values have changed.
        let evaluate = |body: &[u8]| compiler.frontend.evaluate_partial(body, lookup).ok();
        let Some(after) = evaluate(body) else {
            return Ok(true);
        };
        if !may_be_enabled(&after, property) {
            return Ok(false);
        }
        let settled = settled.map(|it| self.stored.definition(it)).transpose()?;
        let settled = settled.filter(|row| *row.type_name == *type_name);
        let Some(before) = settled.and_then(|row| evaluate(&row.body)) else {
            return Ok(true);
        };
        let mut properties = schema.properties.iter();
        Ok(properties.any(|it| {
            let differs = before.properties.get(&it.name) != after.properties.get(&it.name);
            it.update != OnChange::InPlace && (differs || is_unknown(&after, &it.name))
        }))
    }
}

/// A [`Lookup`] that returns the stack's current values, but reports every value of a resource in
/// `affected` as unknown.
struct UnaffectedValues<'a> {
    current: &'a dyn Lookup,
    affected: &'a BTreeMap<Text, Option<Digest>>,
}

impl Lookup for UnaffectedValues<'_> {
    fn stack_id(&self) -> Option<String> {
        self.current.stack_id()
    }

    fn reference_id(&self, resource: &str) -> Option<KnownValue> {
        let value = self.current.reference_id(resource);
        value.filter(|_| !self.affected.contains_key(resource))
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
        let value = self.current.attribute(resource, attribute);
        value.filter(|_| !self.affected.contains_key(resource))
    }
}

#[cfg(test)]
mod tests {
    use anneal_provider_core::{Companion, Registry};

    use super::*;

    #[test]
    fn every_built_in_adoption_property_is_listed() {
        let registry: Registry =
            anneal_provider::Registry::built_in(&Companion::this_program()).into();
        for schema in registry.schemas() {
            let mut names = ["adopt", "overwrite"].into_iter();
            let declared = names.find(|name| schema.property(name).is_some());
            assert_eq!(adoption_property(&schema.name), declared, "{}", schema.name);
        }
    }
}
