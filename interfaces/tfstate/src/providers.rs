//! Runs a state file's providers on this machine to obtain their schemas and upgrade old object
//! states.

use std::collections::BTreeMap;
use std::sync::Arc;

use anneal_provider::{Companion, Hosts as _};
use anneal_terraform::schema::Schema;
use anneal_terraform::{PortableState, TerraformProviders};
use serde_json::{Map, Value as Json};

use crate::error::Error;

/// Cache of the resolved provider plugins, keyed by source address.
pub struct ProviderPlugins {
    providers: TerraformProviders,
    resolved: BTreeMap<String, Json>,
}

impl ProviderPlugins {
    /// Creates an empty cache. `warn` receives problems with Terraform's settings.
    pub fn new(warn: fn(&str)) -> Self {
        Self {
            providers: TerraformProviders::new(&Companion::this_program(), warn),
            resolved: BTreeMap::new(),
        }
    }

    /// Resolves a provider's plugin, downloading the plugin if necessary.
    pub(crate) async fn plugin(
        &mut self,
        source: &str,
        version: Option<&str>,
    ) -> Result<Json, Error> {
        if let Some(plugin) = self.resolved.get(source) {
            return Ok(plugin.clone());
        }
        let plugin = self
            .providers
            .choose(source, version.unwrap_or_default(), None);
        let plugin = plugin.await.map_err(|reason| {
            Error::with_hint(
                format!("provider {source} is not available on this machine: {reason}"),
                format!("install the provider with `anneal provider install {source}`"),
            )
        })?;
        self.resolved.insert(source.to_owned(), plugin.clone());
        Ok(plugin)
    }

    /// Returns the schema of a provider's configuration.
    pub(crate) async fn config_schema(&self, plugin: &Json) -> Result<Arc<Schema>, String> {
        self.providers.config_schema(plugin).await
    }

    /// Returns a type's schema, and the object's state upgraded to that schema.
    pub(crate) async fn read(
        &self,
        plugin: &Json,
        type_name: &str,
        stored_state: &PortableState,
    ) -> Result<(Arc<Schema>, Map<String, Json>), String> {
        let schema = self.providers.schema(plugin, type_name).await?;
        let schema = schema.ok_or(format!("the provider has no type {type_name}"))?;
        let values = self
            .providers
            .upgraded(plugin, type_name, stored_state)
            .await?;
        Ok((schema, values))
    }
}
