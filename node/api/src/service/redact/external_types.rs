//! Determines which properties of worker and Terraform types may be secret.
//!
//! The cluster stores the schemas of worker types. The schema of a Terraform type is only available
//! from its plugin, and a viewer's request must not start a plugin. Instead, this module uses the
//! stack's compiled definitions, in which secret properties are marked.
//!
//! Not every resource in a template has a compiled definition. For example, a condition may exclude
//! the resource, or its group may be empty. To be safe, a property of a Terraform type is masked
//! unless it appears in some compiled definition of that type.

use std::collections::{BTreeMap, BTreeSet};

use anneal_provider_core::{TypeSchema, is_hosted};
use anneal_template::is_composite_type;
use serde_json::{Map, Value};

/// The known properties of the types that are not built in.
pub(super) struct ExternalTypes {
    worker_secrets: BTreeMap<String, BTreeSet<String>>,
    /// For each Terraform type, the property keys that appear at any depth in its compiled
    /// definitions.
    compiled_keys: BTreeMap<String, BTreeSet<String>>,
}

impl ExternalTypes {
    pub(super) fn new(worker_types: impl Iterator<Item = TypeSchema>) -> Self {
        let worker_secrets = worker_types.map(|schema| {
            let secrets = schema.properties.into_iter().filter(|it| it.secret);
            (schema.name, secrets.map(|it| it.name).collect())
        });
        Self {
            worker_secrets: worker_secrets.collect(),
            compiled_keys: BTreeMap::new(),
        }
    }

    /// Records the properties of a compiled definition.
    pub(super) fn add_definition(&mut self, type_name: &str, properties: Map<String, Value>) {
        if is_terraform_type(type_name) {
            let keys = self.compiled_keys.entry(type_name.to_owned()).or_default();
            add_keys(Value::Object(properties), keys);
        }
    }

    /// Returns the secret properties of a worker type.
    pub(super) fn worker_secrets(&self, type_name: &str) -> impl Iterator<Item = &String> {
        self.worker_secrets.get(type_name).into_iter().flatten()
    }

    /// Returns whether `key` appears, at any depth, in the properties of a compiled resource of
    /// type `type_name`.
    pub(super) fn is_compiled(&self, type_name: &str, key: &str) -> bool {
        let keys = self.compiled_keys.get(type_name);
        keys.is_some_and(|keys| keys.contains(key))
    }
}

/// Returns whether `name` has the form `PROVIDER_TYPE` or `data.TYPE`. The name must be checked
/// because maps other than resources, such as a JSON schema in a request body, can also have `type`
/// and `properties` keys.
pub(super) fn is_terraform_type(name: &str) -> bool {
    is_hosted(name) && !is_composite_type(name) && (name.contains('_') || name.starts_with("data."))
}

fn add_keys(value: Value, keys: &mut BTreeSet<String>) {
    match value {
        Value::Array(items) => items.into_iter().for_each(|item| add_keys(item, keys)),
        Value::Object(entries) => {
            for (key, inner) in entries {
                keys.insert(key);
                add_keys(inner, keys);
            }
        }
        _ => {}
    }
}
