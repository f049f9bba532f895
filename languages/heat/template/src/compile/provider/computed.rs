//! Handles provider settings that are computed from the attributes of resources or data sources.
//!
//! A non-secret expression is stored in each resource that uses the provider. If a referenced value
//! changes, those resources are updated.
//!
//! A secret expression is stored with the provider's other secrets. Resources wait for the
//! referenced values, but are not updated when those values change. Renewing an access token
//! therefore updates no resource.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::eval::function::Function;
use anneal_definition::provider::{DATA_SOURCE_PREFIX, is_location};
use anneal_definition::value::{Entries, Value};
use anneal_definition::{Catalog, CompiledOutput, CompiledResource, Reference, body, push_pointer};

use super::Providers;
use super::split::{has_secret, is_secret_name};
use crate::compile::fold::{Neighbour, Neighbours};
use crate::compile::nested::references_in;
use crate::environment::Environment;
use crate::tree::NodeRef;

/// The provider settings that reference resources. They are stored as expressions, and evaluated
/// when the provider is called.
#[derive(Clone, Default)]
pub(crate) struct Expressions {
    pub(super) public: Entries,
    pub(super) secret: Entries,
    /// The resource ids and attributes referenced by `self.public`.
    pub(crate) references: BTreeSet<Reference>,
    /// The resource ids and attributes referenced by `self.secret`.
    pub(super) secret_references: BTreeSet<Reference>,
}

impl Expressions {
    /// Moves the entries that depend on resources out of `config`.
    pub(super) fn take_from(config: &mut Entries, resources: &dyn Neighbours) -> Self {
        let (public, secret) = take_pending(config, &mut String::new(), false, resources);
        let references = |entries: &Entries| {
            let mut found = BTreeSet::new();
            (entries.values()).for_each(|value| references_in(value, &mut found));
            found
        };
        Self {
            references: references(&public),
            secret_references: references(&secret),
            public,
            secret,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.public.is_empty() && self.secret.is_empty()
    }

    /// Returns the names of the resources referenced by the provider's secret settings, excluding
    /// any also referenced by its public settings.
    pub(crate) fn secret_sources(&self) -> impl Iterator<Item = &String> {
        let sources = self.secret_references.iter().map(|it| &it.resource);
        sources.filter(|name| self.references.iter().all(|it| it.resource != **name))
    }

    /// Returns whether any expression reads the resource `name`.
    pub(crate) fn reads(&self, name: &str) -> bool {
        let mut references = self.references.iter().chain(&self.secret_references);
        references.any(|reference| reference.resource == name)
    }

    pub(super) fn depth(&self) -> usize {
        1 + body::resource_depth(&self.public).max(body::resource_depth(&self.secret))
    }

    /// Returns bytes that identify the provider's computed settings without revealing secrets.
    /// Non-secret expressions are encoded in full. For secret expressions, only the names of the
    /// referenced resources and attributes are included.
    pub(super) fn identity(&self) -> Vec<u8> {
        let name = |it: &Reference| {
            let parts = [&it.resource].into_iter().chain(&it.attribute);
            Value::List(parts.cloned().map(Value::Text).collect())
        };
        let sources = Value::List(self.secret_references.iter().map(name).collect());
        body::encode_output(&Value::List(vec![Value::Map(self.public.clone()), sources]))
    }
}

/// Moves the provider settings that reference resources out of `config`, and returns them as
/// `(public, secret)`.
///
/// The function recurses into nested maps. `pointer` is the JSON pointer of the current map.
/// `in_secret` is true below a key whose name suggests a secret, such as `password`.
fn take_pending(
    config: &mut Entries,
    pointer: &mut String,
    in_secret: bool,
    resources: &dyn Neighbours,
) -> (Entries, Entries) {
    let (mut public, mut secret) = (Entries::new(), Entries::new());
    for (key, mut value) in std::mem::take(config) {
        let (length, in_secret) = (pointer.len(), in_secret || is_secret_name(&key));
        push_pointer(pointer, &key);
        if !value.is_pending() {
            config.insert(key, value);
        } else if let Value::Map(inner) = &mut value {
            let found = take_pending(inner, pointer, in_secret, resources);
            for (all, part) in [(&mut public, found.0), (&mut secret, found.1)] {
                all.extend((!part.is_empty()).then(|| (key.clone(), Value::Map(part))));
            }
            config.insert(key, value);
        } else if in_secret
            || has_secret(&value)
            // A setting computed from a secret attribute is secret too, unless it is a location
            // such as a cluster's address. A new address must trigger resource updates, and changes
            // to secret settings never do.
            || (!is_location(pointer) && reads_secret(&value, resources))
        {
            secret.insert(key, value);
        } else {
            public.insert(key, value);
        }
        pointer.truncate(length);
    }
    (public, secret)
}

/// Returns whether `value` references an attribute that is declared secret in the resource's
/// schema.
fn reads_secret(value: &Value, resources: &dyn Neighbours) -> bool {
    let mut references = BTreeSet::new();
    references_in(value, &mut references);
    references.iter().any(|reference| {
        let Neighbour::Typed(schema) = resources.neighbour(&reference.resource) else {
            return false;
        };
        match &reference.attribute {
            Some(name) => schema.attributes.get(name).is_some_and(|it| it.secret),
            None => schema.secret_reference_id,
        }
    })
}

/// Returns whether the `providers` section of the template or the environment contains `get_attr`
/// or `get_resource`. Conditions are not evaluated, so a call in an untaken branch counts too.
pub(crate) fn may_read_resources(section: Option<NodeRef<'_>>, environment: &Environment) -> bool {
    let functions = [Function::GetAttr.name(), Function::GetResource.name()];
    let mut nodes = Vec::from_iter(section);
    while let Some(node) = nodes.pop() {
        if node.len() == 1 && functions.iter().any(|name| node.get(name).is_some()) {
            return true;
        }
        nodes.extend(node.items().into_iter().flatten());
        nodes.extend(node.entries().into_iter().flatten().map(|it| it.value));
    }
    let mut values = Vec::from_iter(environment.providers.values());
    while let Some(value) = values.pop() {
        if functions.iter().any(|name| value.get(name).is_some()) {
            return true;
        }
        values.extend(value.as_array().into_iter().flatten());
        values.extend(value.as_object().into_iter().flat_map(|it| it.values()));
    }
    false
}

impl Providers {
    fn secret_references(&self) -> impl Iterator<Item = &Reference> {
        let providers = self.by_name.values().flatten();
        providers.flat_map(|provider| &provider.expressions.secret_references)
    }

    /// Returns a dummy stack output that holds all references from the providers' secret settings.
    ///
    /// The compiler drops a nested template's output unless a resource or stack output references
    /// it. The dummy output preserves the values that only secret settings use.
    pub(crate) fn secret_readers(&self) -> Option<CompiledOutput> {
        let references: Vec<Reference> = self.secret_references().cloned().collect();
        (!references.is_empty()).then(|| CompiledOutput {
            name: String::new(),
            description: None,
            body: Vec::new(),
            references,
        })
    }

    /// Keeps renewed access tokens from counting as drift. A data source that supplies a provider's
    /// token returns a new value on every read. Changes are therefore ignored for data source
    /// attributes that are used exclusively in secret provider settings.
    pub(crate) fn ignore_renewals(
        &self,
        resources: &mut [CompiledResource],
        catalog: &dyn Catalog,
    ) {
        let mut tokens: BTreeSet<&Reference> = self.secret_references().collect();
        if tokens.is_empty() {
            return;
        }
        for definition in resources.iter().filter_map(|it| it.definition.as_ref()) {
            for reference in &definition.references {
                tokens.remove(reference);
            }
        }
        let mut by_resource: BTreeMap<&str, Vec<&String>> = BTreeMap::new();
        for token in tokens {
            let attributes = by_resource.entry(&token.resource).or_default();
            attributes.extend(&token.attribute);
        }
        for resource in resources {
            let (Some(attributes), Some(definition)) =
                (by_resource.get(&*resource.name), &mut resource.definition)
            else {
                continue;
            };
            let schema = catalog.resource_type(&definition.type_name);
            let is_data_source = definition.type_name.starts_with(DATA_SOURCE_PREFIX);
            let is_result = |name: &&&String| {
                is_data_source && schema.is_some_and(|it| !it.properties.contains_key(**name))
            };
            for name in attributes.iter().filter(is_result) {
                let mut pointer = String::new();
                push_pointer(&mut pointer, name);
                let meta = Arc::make_mut(&mut definition.meta);
                meta.ignore_changes.insert(pointer.into());
            }
        }
    }
}
