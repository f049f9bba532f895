//! Which provider has a type.

use std::collections::BTreeMap;
use std::sync::Arc;

use thiserror::Error;

use crate::companion::Companion;
use crate::heat::{NESTED, groups};
use crate::hosts::{HOSTS, Hosts, is_hosted};
use crate::provider::Provider;
use crate::schema::{TypeSchema, nearest};
use crate::{command, files, heat, http, process};

/// All providers of an engine, found by type name.
#[derive(Clone, Default)]
pub struct Registry {
    types: BTreeMap<String, Entry>,
    /// Who has the types that are not built in.
    hosts: Option<Hosted>,
}

#[derive(Clone)]
struct Hosted {
    hosts: Arc<dyn Hosts>,
    /// What carries out their calls.
    entry: Entry,
}

#[derive(Clone)]
struct Entry {
    provider: Arc<dyn Provider>,
    schema: usize,
}

/// Two providers claim one type.
#[derive(Debug, Error, PartialEq, Eq)]
#[error("two providers have the type {type_name}")]
pub struct DoubleType {
    /// The type that both have.
    pub type_name: String,
}

impl Registry {
    /// One with no provider.
    pub fn empty() -> Self {
        Self::default()
    }

    /// One with all built-in providers. The hidden modes that commands and processes need are started from
    /// `companion`.
    pub fn built_in(companion: &Companion) -> Self {
        let families = [
            files::providers(),
            command::providers(companion),
            process::providers(companion),
            http::providers(),
            heat::providers(),
        ];
        let mut registry = Self::empty();
        for provider in families.into_iter().flatten() {
            registry
                .add(provider)
                .expect("built-in providers have different types");
        }
        registry
    }

    /// Adds a provider with all its types, or none of them if one is taken.
    pub fn add(&mut self, provider: Arc<dyn Provider>) -> Result<(), DoubleType> {
        let taken = provider
            .schemas()
            .iter()
            .find(|schema| self.types.contains_key(&schema.name));
        if let Some(schema) = taken {
            return Err(DoubleType {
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

    /// Has somebody run the programs that bring types of their own.
    pub fn set_hosts(&mut self, hosts: Arc<dyn Hosts>) {
        let entry = Entry {
            provider: hosts.provider(),
            schema: 0,
        };
        self.hosts = Some(Hosted { hosts, entry });
    }

    /// Who runs the programs that bring types of their own, if anybody does.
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

    /// The provider of a type.
    pub fn provider(&self, type_name: &str) -> Option<&Arc<dyn Provider>> {
        self.entry(type_name).map(|entry| &entry.provider)
    }

    /// All providers, each once.
    pub fn providers(&self) -> impl Iterator<Item = &Arc<dyn Provider>> {
        let first_types = self.types.values().filter(|entry| entry.schema == 0);
        first_types.map(|entry| &entry.provider)
    }

    /// The schema of a type; of one that a program brings, what holds for all of these.
    pub fn schema(&self, type_name: &str) -> Option<&TypeSchema> {
        self.entry(type_name)
            .map(|entry| &entry.provider.schemas()[entry.schema])
    }

    /// What an engine with these providers can carry out: the names of types, and [`HOSTS`].
    pub fn offers(&self) -> Vec<String> {
        let hosts = self.hosts.as_ref().map(|_| HOSTS);
        let offers = self.type_names().chain(hosts);
        offers.map(str::to_owned).collect()
    }

    /// All types, by name.
    pub fn schemas(&self) -> impl Iterator<Item = &TypeSchema> {
        self.types
            .values()
            .map(|entry| &entry.provider.schemas()[entry.schema])
    }

    /// The types that templates may name, by name: also those whose resources only stand for others.
    pub fn listed(&self) -> impl Iterator<Item = &TypeSchema> {
        let own = self.schemas().filter(|schema| schema.name != NESTED);
        let all: BTreeMap<&str, &TypeSchema> = own
            .chain(groups())
            .map(|schema| (schema.name.as_str(), schema))
            .collect();
        all.into_values()
    }

    /// The names of all types, in order.
    pub fn type_names(&self) -> impl Iterator<Item = &str> {
        self.types.keys().map(String::as_str)
    }

    /// The type that was probably meant by an unknown name.
    pub fn nearest(&self, type_name: &str) -> Option<&str> {
        nearest(type_name, self.type_names())
    }

    /// The schema of a type, as `anneal provider schema` prints it.
    pub fn schema_json(&self, type_name: &str) -> Option<serde_json::Value> {
        self.schema(type_name).map(TypeSchema::json)
    }
}

impl TypeSchema {
    /// The same as `anneal provider schema` prints it.
    pub fn json(&self) -> serde_json::Value {
        serde_json::to_value(self).expect("a schema has only text keys")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_types_whose_old_object_goes_first_are_those_whose_names_are_not_their_own() {
        let companion = Companion {
            program: "/nonexistent".into(),
        };
        let registry = Registry::built_in(&companion);
        let share = registry.schemas().filter(|schema| schema.may_share_name);
        let names: Vec<&str> = share.map(|schema| schema.name.as_str()).collect();
        assert_eq!(
            names,
            ["Anneal::Command", "Anneal::Http", "Anneal::Process"]
        );
        let listed: Vec<&str> = registry.listed().map(|schema| &*schema.name).collect();
        assert!(listed.contains(&"OS::Heat::ResourceGroup"), "{listed:?}");
        assert!(listed.contains(&"OS::Heat::Value"), "{listed:?}");
        assert!(!listed.contains(&NESTED), "no template names it");
        assert!(listed.is_sorted(), "{listed:?}");
    }
}
