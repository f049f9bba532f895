//! Runs a state file's providers on this machine to obtain their schemas and upgrade old object
//! states.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use anneal_provider_core::{Companion, Hosts as _};
use anneal_terraform::schema::Schema;
use anneal_terraform::state_file::Provider;
use anneal_terraform::{PortableState, TerraformProviders};
use anneal_tf_syntax::{Source, parse_native};
use serde_json::{Map, Value as Json};

use crate::Error;

const LOCK_FILE: &str = ".terraform.lock.hcl";

/// Cache of the resolved provider plugins, keyed by source address.
pub(crate) struct ProviderPlugins {
    providers: TerraformProviders,
    resolved: BTreeMap<String, Json>,
    /// The provider versions that `.terraform.lock.hcl` pins, by source address.
    locked: BTreeMap<String, String>,
}

impl ProviderPlugins {
    /// Reads the lock file in `directory`, if any. `warn` receives problems with Terraform's settings.
    pub(crate) fn new(directory: &Path, warn: fn(&str)) -> Self {
        let text = fs::read_to_string(directory.join(LOCK_FILE)).unwrap_or_default();
        let (body, mut errors) = parse_native(&Source::new(LOCK_FILE, text));
        let blocks = body.decode(&[], &[("provider", 1)], &mut errors).blocks;
        let locked = blocks.iter().filter_map(|block| {
            let content = block.body.decode(&["version"], &[], &mut errors);
            let version = content.expr("version")?.as_str()?.to_owned();
            Some((block.labels.first()?.to_string(), version))
        });
        Self {
            providers: TerraformProviders::with_warning_handler(&Companion::this_program(), warn),
            resolved: BTreeMap::new(),
            locked: locked.collect(),
        }
    }

    pub(crate) fn locked_version(&self, source: &str) -> Option<&String> {
        self.locked.get(source)
    }

    /// Resolves a provider's plugin, downloading the plugin if necessary.
    pub(crate) async fn plugin(&mut self, source: &str) -> Result<Json, Error> {
        if let Some(plugin) = self.resolved.get(source) {
            return Ok(plugin.clone());
        }
        let version = self.locked_version(source).map_or("", String::as_str);
        let plugin = self.providers.choose(source, version, None);
        let plugin = plugin.await.map_err(|reason| {
            Error::with_hint(
                format!("provider {source} is not available on this machine: {reason}"),
                format!("install the provider with `anneal provider install {source}`"),
            )
        })?;
        self.resolved.insert(source.to_owned(), plugin.clone());
        Ok(plugin)
    }

    /// Returns a type's schema if the provider's plugin is already resolved. `provider` is a
    /// provider address as written in a state file.
    pub(crate) async fn schema_if_loaded(
        &self,
        provider: &str,
        type_name: &str,
    ) -> Option<Arc<Schema>> {
        let plugin = self.resolved.get(&Provider::read(provider)?.source)?;
        self.providers.schema(plugin, type_name).await.ok()?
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
