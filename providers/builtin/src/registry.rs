//! The registry that programs pass to a member.

use std::sync::Arc;

use anneal_provider_core::{Companion, DuplicateTypeError, Hosts, Provider, TypeSchema};

use crate::{command, files, heat, http, process};

/// The providers of an engine, indexed by type name.
// A wrapper, because only this crate can define `built_in`.
#[derive(Clone, Default)]
pub struct Registry(anneal_provider_core::Registry);

impl Registry {
    /// Creates a registry without providers.
    pub fn empty() -> Self {
        Self::default()
    }

    /// Creates a registry with all built-in providers. Command guards and process supervisors are
    /// started from `companion`.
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

    /// Registers all types of a provider. If any type is already registered, fails without changing
    /// the registry.
    pub fn add(&mut self, provider: Arc<dyn Provider>) -> Result<(), DuplicateTypeError> {
        self.0.add(provider)
    }

    /// Sets the plugin host, which serves the types that come from provider plugins.
    pub fn set_hosts(&mut self, hosts: Arc<dyn Hosts>) {
        self.0.set_hosts(hosts);
    }

    /// Wraps the provider that handles the calls for all plugin types, if a plugin host is set.
    pub fn wrap_hosted(&mut self, wrap: impl FnOnce(Arc<dyn Provider>) -> Arc<dyn Provider>) {
        self.0.wrap_hosted(wrap);
    }

    /// Returns the plugin host, if configured.
    pub fn hosts(&self) -> Option<&Arc<dyn Hosts>> {
        self.0.hosts()
    }

    /// Returns the provider that implements a type.
    pub fn provider(&self, type_name: &str) -> Option<&Arc<dyn Provider>> {
        self.0.provider(type_name)
    }

    /// Returns each registered provider once.
    pub fn providers(&self) -> impl Iterator<Item = &Arc<dyn Provider>> {
        self.0.providers()
    }

    /// Returns the schema of a type. For a plugin type, returns the generic schema shared by all
    /// plugin types.
    pub fn schema(&self, type_name: &str) -> Option<&TypeSchema> {
        self.0.schema(type_name)
    }

    /// Returns the names that the engine advertises to show which resources it can manage: every
    /// registered type name, plus the marker [`HOSTS`](crate::HOSTS) if the engine can run
    /// provider plugins.
    pub fn offers(&self) -> Vec<String> {
        self.0.offers()
    }

    /// Returns the schemas of all registered types, sorted by name.
    pub fn schemas(&self) -> impl Iterator<Item = &TypeSchema> {
        self.0.schemas()
    }

    /// Returns the schemas of the types that templates may use, sorted by name. Includes the
    /// resource group types, although no provider is registered for them.
    pub fn listed(&self) -> impl Iterator<Item = &TypeSchema> {
        self.0.listed()
    }

    /// Returns the names of all registered types, sorted.
    pub fn type_names(&self) -> impl Iterator<Item = &str> {
        self.0.type_names()
    }

    /// Returns the closest registered type name, as a suggestion for a misspelled name.
    pub fn nearest(&self, type_name: &str) -> Option<&str> {
        self.0.nearest(type_name)
    }

    /// Returns the schema of a type as JSON, in the format of `anneal provider schema`.
    pub fn schema_json(&self, type_name: &str) -> Option<serde_json::Value> {
        self.0.schema_json(type_name)
    }
}

impl From<Registry> for anneal_provider_core::Registry {
    fn from(registry: Registry) -> Self {
        registry.0
    }
}

#[cfg(test)]
mod tests {
    use anneal_provider_core::groups::NESTED;

    use super::*;

    #[test]
    fn built_in_types_that_share_names_are_stateful_and_are_listed() {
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
        let stateful = registry.listed().filter(|it| it.json()["stateful"] == true);
        let names: Vec<&str> = stateful.map(|schema| schema.name.as_str()).collect();
        assert_eq!(
            names,
            ["Anneal::Command", "Anneal::Directory", "Anneal::Http"]
        );
        let listed: Vec<&str> = registry.listed().map(|schema| &*schema.name).collect();
        assert!(listed.contains(&"OS::Heat::ResourceGroup"), "{listed:?}");
        assert!(listed.contains(&"OS::Heat::Value"), "{listed:?}");
        assert!(
            !listed.contains(&NESTED),
            "the internal placeholder type should not be listed"
        );
        assert!(listed.is_sorted(), "{listed:?}");
    }
}
