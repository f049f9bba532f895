//! Maps resource type names to providers.

use std::collections::BTreeMap;
use std::sync::Arc;

use thiserror::Error;

use crate::groups::{NESTED, groups};
use crate::hosts::{HOSTS, Hosts, is_hosted};
use crate::provider::Provider;
use crate::schema::{TypeSchema, nearest};

/// The providers of an engine, indexed by type name.
#[derive(Clone, Default)]
pub struct Registry {
    types: BTreeMap<String, Entry>,
    /// The plugin host, which serves the types that come from provider plugins.
    hosts: Option<Hosted>,
}

#[derive(Clone)]
struct Hosted {
    hosts: Arc<dyn Hosts>,
    /// The provider that handles calls for all plugin types.
    entry: Entry,
}

#[derive(Clone)]
struct Entry {
    provider: Arc<dyn Provider>,
    schema: usize,
}

/// The error returned when two providers register the same type.
#[derive(Debug, Error, PartialEq, Eq)]
#[error("type {type_name} is already registered by another provider")]
pub struct DuplicateTypeError {
    /// The name of the duplicate type.
    pub type_name: String,
}

impl Registry {
    /// Creates a registry without providers.
    pub fn empty() -> Self {
        Self::default()
    }

    /// Registers all types of a provider. If any type is already registered, fails without changing
    /// the registry.
    pub fn add(&mut self, provider: Arc<dyn Provider>) -> Result<(), DuplicateTypeError> {
        let taken = provider
            .schemas()
            .iter()
            .find(|schema| self.types.contains_key(&schema.name));
        if let Some(schema) = taken {
            return Err(DuplicateTypeError {
                type_name: schema.name.clone(),
            });
        }
        for (schema, found) in provider.schemas().iter().enumerate() {
            self.types.insert(
                found.name.clone(),
                Entry {
                    provider: Arc::clone(&provider),
                    schema,
                },
            );
        }
        Ok(())
    }

    /// Sets the plugin host, which serves the types that come from provider plugins.
    pub fn set_hosts(&mut self, hosts: Arc<dyn Hosts>) {
        let entry = Entry {
            provider: hosts.provider(),
            schema: 0,
        };
        self.hosts = Some(Hosted { hosts, entry });
    }

    /// Wraps the provider that handles the calls for all plugin types, if a plugin host is set.
    pub fn wrap_hosted(&mut self, wrap: impl FnOnce(Arc<dyn Provider>) -> Arc<dyn Provider>) {
        if let Some(hosted) = &mut self.hosts {
            hosted.entry.provider = wrap(Arc::clone(&hosted.entry.provider));
        }
    }

    /// Returns the plugin host, if configured.
    pub fn hosts(&self) -> Option<&Arc<dyn Hosts>> {
        self.hosts.as_ref().map(|hosted| &hosted.hosts)
    }

    fn entry(&self, type_name: &str) -> Option<&Entry> {
        let hosted = || {
            let hosted = self.hosts.as_ref().filter(|_| is_hosted(type_name))?;
            Some(&hosted.entry)
        };
        self.types.get(type_name).or_else(hosted)
    }

    /// Returns the provider that implements a type.
    pub fn provider(&self, type_name: &str) -> Option<&Arc<dyn Provider>> {
        self.entry(type_name).map(|entry| &entry.provider)
    }

    /// Returns each registered provider once.
    pub fn providers(&self) -> impl Iterator<Item = &Arc<dyn Provider>> {
        let first_types = self.types.values().filter(|entry| entry.schema == 0);
        first_types.map(|entry| &entry.provider)
    }

    /// Returns the schema of a type. For a plugin type, returns the generic schema shared by all
    /// plugin types.
    pub fn schema(&self, type_name: &str) -> Option<&TypeSchema> {
        self.entry(type_name)
            .map(|entry| &entry.provider.schemas()[entry.schema])
    }

    /// Returns the names that the engine advertises to show which resources it can manage: every
    /// registered type name, plus the marker [`HOSTS`] if the engine can run provider plugins.
    pub fn offers(&self) -> Vec<String> {
        let hosts = self.hosts.as_ref().map(|_| HOSTS);
        let offers = self.type_names().chain(hosts);
        offers.map(str::to_owned).collect()
    }

    /// Returns the schemas of all registered types, sorted by name.
    pub fn schemas(&self) -> impl Iterator<Item = &TypeSchema> {
        self.types
            .values()
            .map(|entry| &entry.provider.schemas()[entry.schema])
    }

    /// Returns the schemas of the types that templates may use, sorted by name. Includes the
    /// resource group types, although no provider is registered for them.
    pub fn listed(&self) -> impl Iterator<Item = &TypeSchema> {
        let own = self.schemas().filter(|schema| schema.name != NESTED);
        let all: BTreeMap<&str, &TypeSchema> = own
            .chain(groups())
            .map(|schema| (schema.name.as_str(), schema))
            .collect();
        all.into_values()
    }

    /// Returns the names of all registered types, sorted.
    pub fn type_names(&self) -> impl Iterator<Item = &str> {
        self.types.keys().map(String::as_str)
    }

    /// Returns the closest registered type name, as a suggestion for a misspelled name.
    pub fn nearest(&self, type_name: &str) -> Option<&str> {
        nearest(type_name, self.type_names())
    }

    /// Returns the schema of a type as JSON, in the format of `anneal provider schema`.
    pub fn schema_json(&self, type_name: &str) -> Option<serde_json::Value> {
        self.schema(type_name).map(TypeSchema::json)
    }
}

impl TypeSchema {
    /// Returns the schema as JSON, in the format of `anneal provider schema`.
    pub fn json(&self) -> serde_json::Value {
        let mut json = serde_json::to_value(self).expect("a schema always serializes to JSON");
        json["stateful"] = self.is_stateful().into();
        json
    }
}
