//! Masks the copies of secrets that have lost their `sensitive` mark.
//!
//! A provider may copy a sensitive argument to a computed attribute, such as an id or the `output`
//! of a `terraform_data`. OpenTofu accepts such a copy in `for_each` and in a plain root output, so
//! a mark must not reach expressions. Instead, the copy's text is masked wherever it is displayed.

use std::collections::{BTreeMap, BTreeSet};

use anneal_hcl_config::address::ConfigResource;
use anneal_hcl_value::{Marks, Value};
use anneal_mask::SecretSet;

use crate::builtin::WithBuiltin;
use crate::changes::Plan;
use crate::providers::Providers;

/// Shortest string inside a sensitive collection that counts as a secret, in bytes. A shorter part,
/// such as a user name, would mask unrelated arguments.
const MIN_PART_BYTES: usize = 6;

/// The strings that are secret, although they have no mark.
#[derive(Default)]
pub struct SecretCopies(pub SecretSet);

impl SecretCopies {
    /// Finds the copies in the stored and the planned objects.
    pub fn of(plan: &Plan, providers: &dyn Providers) -> Self {
        let changes = plan.resources.iter().chain(&plan.drift);
        let changes = changes.map(|change| {
            let versions = [&change.before, &change.after];
            (&change.address, &change.provider, versions)
        });
        let stored = plan.prior_state.resources.iter();
        let stored =
            stored.map(|(address, object)| (address, &object.provider, [&object.value; 2]));
        let mut copies = Self::default();
        for (address, provider, versions) in changes.chain(stored) {
            if !versions.into_iter().any(Value::contains_marks) {
                continue;
            }
            let (provider, resource) = (&provider.config.provider, &address.resource);
            let schema = WithBuiltin(providers).resource_schema(
                provider,
                resource.mode,
                &resource.type_name,
            );
            let (schema, config) = (schema.ok().flatten(), plan.configs.get(address));
            copies.add(&versions, |name| {
                let attribute =
                    (schema.as_ref()).and_then(|schema| schema.block.attributes.get(name));
                attribute.is_some_and(|attribute| attribute.computed)
                    && config
                        .and_then(|config| config.get(name))
                        .is_none_or(Value::is_null)
            });
        }
        copies
    }

    /// Adds the unmarked strings that contain a secret of the same object. Searches only computed
    /// attributes, because masking an argument that equals a secret by chance would reveal the secret.
    pub fn add(&mut self, versions: &[&Value], is_computed: impl Fn(&str) -> bool) {
        let secrets = SecretSet::from_iter(sensitive_strings(versions.iter().copied()));
        let attributes = versions.iter().flat_map(|object| object.entries().iter());
        let computed = attributes.filter(|(name, _)| is_computed(name));
        let mut pending = Vec::from_iter(computed.map(|(_, value)| value));
        while let Some(value) = pending.pop() {
            match value.as_str() {
                _ if value.marks().sensitive => {}
                Some(text) if secrets.occurs_in(text) => self.0.add(text),
                _ => pending.extend(value.children()),
            }
        }
    }

    /// Marks each string in `value` that contains a copy.
    pub fn marked(&self, value: &Value) -> Value {
        match value.as_str() {
            _ if self.0.is_empty() => value.clone(),
            Some(text) if self.0.occurs_in(text) => value.clone().with_marks(Marks::SENSITIVE),
            _ => value.map_children(|_, child| self.marked(child)),
        }
    }

    /// Marks the changes of `plan`. Call this only to display the plan.
    pub fn mask(&self, plan: &mut Plan) {
        if self.0.is_empty() {
            return;
        }
        let readers = self.readers(plan);
        for change in plan.resources.iter_mut().chain(&mut plan.drift) {
            // An argument that no copy can reach matches only by chance. A mask would hide the
            // argument from reviewers, and tell whoever reads the source what the secret is.
            let public = (plan.configs.get(&change.address))
                .filter(|_| !readers.contains(&change.address.config_resource()));
            for object in [&mut change.before, &mut change.after] {
                *object = object.map_children(|step, value| {
                    if public.and_then(|config| config.child(&step)) == Some(value) {
                        value.clone()
                    } else {
                        self.marked(value)
                    }
                });
            }
        }
        let outputs = plan.outputs.values_mut();
        for value in outputs.flat_map(|change| [&mut change.before, &mut change.after]) {
            *value = self.marked(value);
        }
    }

    /// Returns the blocks that depend, directly or indirectly, on an object that may hold a copy.
    fn readers(&self, plan: &Plan) -> BTreeSet<ConfigResource> {
        let mut dependents = BTreeMap::<&ConfigResource, Vec<&ConfigResource>>::new();
        for (block, dependencies) in &plan.dependencies {
            for dependency in dependencies.iter() {
                dependents.entry(dependency).or_default().push(block);
            }
        }
        let planned = (plan.resources.iter()).map(|change| (&change.address, &change.after));
        let stored = plan.prior_state.resources.iter();
        let objects = planned.chain(stored.map(|(address, object)| (address, &object.value)));
        let holders =
            objects.filter(|(_, value)| has_string(value, &|text| self.0.occurs_in(text)));
        let mut pending = Vec::from_iter(holders.map(|(address, _)| address.config_resource()));
        pending.extend(plan.omitted.blocks.iter().cloned());
        let mut readers = BTreeSet::new();
        while let Some(block) = pending.pop() {
            let direct = dependents.get_mut(&block).map(std::mem::take);
            for reader in direct.into_iter().flatten() {
                readers.insert(reader.clone());
                pending.push(reader.clone());
            }
        }
        readers
    }
}

pub(crate) fn has_string(value: &Value, is_match: &dyn Fn(&str) -> bool) -> bool {
    value.as_str().is_some_and(is_match)
        || value.children().any(|child| has_string(child, is_match))
}

/// Returns the strings in the sensitive parts of `values`.
pub fn sensitive_strings<'a>(values: impl Iterator<Item = &'a Value>) -> Vec<&'a str> {
    let mut pending = Vec::from_iter(values.map(|value| (value, false)));
    let mut secrets = Vec::new();
    while let Some((value, is_part)) = pending.pop() {
        let is_marked = value.marks().sensitive;
        let is_secret = is_marked || is_part;
        let min_bytes = if is_marked { 1 } else { MIN_PART_BYTES };
        secrets.extend(
            value
                .as_str()
                .filter(|text| is_secret && text.len() >= min_bytes),
        );
        pending.extend(value.children().map(|child| (child, is_secret)));
    }
    secrets
}
