//! A selected provider that is installed on this host: its executable and its cached schemas.

use std::collections::{BTreeMap, HashSet};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use anneal_provider_core::{Failure, FailureClass, Values};
use tokio::sync::OnceCell;

use crate::diagnostics::{call_failure, format_problems};
use crate::empty_plans::EmptyPlans;
use crate::host::{Executable, Host};
use crate::install::{ProviderSources, SelectedProvider, executable};
use crate::reserved;
use crate::schema::Schema;
use crate::schema_cache::{FetchSchemasError, SchemaCache, SchemaKind};
use crate::typed::configuration;
use crate::value::ValueExt as _;
use crate::wire::{DynamicValue, IdentitySchema};

/// The placeholder for the configuration digest when connecting to a plugin that will not be
/// configured. Such a plugin process can only report schemas and validate properties.
pub(crate) const NOT_CONFIGURED: &str = "";

/// Maximum size of a [`CheckedDigests`] (roughly 10 MiB). Evicted values are simply checked again.
const CHECKED_MAX: usize = 100_000;

/// The digests of values that the provider need not check again.
#[derive(Default)]
pub(crate) struct CheckedDigests(Mutex<HashSet<String>>);

impl CheckedDigests {
    pub(crate) fn contains(&self, digest: &str) -> bool {
        let digests = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        digests.contains(digest)
    }

    pub(crate) fn insert(&self, digest: String) {
        let mut digests = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if digests.len() >= CHECKED_MAX {
            digests.clear();
        }
        digests.insert(digest);
    }
}

/// A selected provider plugin that is available on this host.
pub(crate) struct InstalledPlugin {
    /// The provider's address and version, for messages.
    pub(crate) name: String,
    pub(crate) executable: Executable,
    pub(crate) plans_deletions: bool,
    schemas: SchemaCache,
    /// A cache of decoded schemas, by kind and name. Each schema is decoded on first use.
    decoded: Mutex<BTreeMap<(SchemaKind, String), Arc<Schema>>>,
    /// Digests of resource configurations that passed validation. Avoids revalidating every
    /// resource when a large stack is resubmitted unchanged.
    pub(crate) validated: CheckedDigests,
    /// Digests of the stored states that an upgrade by this provider leaves unchanged.
    pub(crate) current_states: CheckedDigests,
    /// The types whose lookup before a create has crashed the plugin.
    pub(crate) crashing_lookups: CheckedDigests,
    pub(crate) empty_plans: EmptyPlans,
    /// The identity schemas that the first configured process has reported.
    pub(crate) identities: OnceCell<Arc<BTreeMap<String, IdentitySchema>>>,
}

/// Returns the type name by which templates refer to a data source, such as `data.aws_ami` for
/// `aws_ami`.
pub(crate) fn data_source(name: &str) -> String {
    format!("data.{name}")
}

/// Splits a type name from a template into `(the provider's type name, is_data_source)`.
pub(crate) fn split_type_name(type_name: &str) -> (&str, bool) {
    match type_name.strip_prefix("data.") {
        Some(name) => (name, true),
        None => (type_name, false),
    }
}

impl InstalledPlugin {
    /// Locates the plugin and fills the schema cache if necessary.
    ///
    /// # Errors
    ///
    /// Returns an error if the executable cannot be obtained or the schemas cannot be loaded.
    pub(crate) async fn load(
        host: &Host,
        host_dir: &Path,
        places: &ProviderSources,
        chosen: &SelectedProvider,
        schema_key: &str,
    ) -> Result<Self, Failure> {
        let transient = |message: String| Failure::nothing_done(FailureClass::Transient, message);
        let path = executable(places, chosen).await;
        let path = path.map_err(|error| transient(error.to_string()))?;
        let name = format!("{} {}", chosen.source, chosen.version);
        let executable = Executable {
            name: name.clone(),
            path,
            digest: chosen.sha256.clone(),
        };
        let schemas = match SchemaCache::open(host_dir, schema_key) {
            Some(schemas) => schemas,
            None => {
                let client = host.connect(&executable, NOT_CONFIGURED).await;
                let client = client.map_err(|error| transient(error.to_string()))?;
                let fetched = SchemaCache::fetch(&client, host_dir, schema_key).await;
                fetched.map_err(|error| match &error {
                    FetchSchemasError::Call(error) => call_failure(&name, error),
                    FetchSchemasError::Provider(_) => Failure::refused(format!("{name}: {error}")),
                    FetchSchemasError::Write { .. } => transient(format!("{name}: {error}")),
                })?
            }
        };
        Ok(Self {
            name,
            executable,
            plans_deletions: schemas.capabilities().plan_destroy,
            schemas,
            decoded: Mutex::default(),
            validated: CheckedDigests::default(),
            current_states: CheckedDigests::default(),
            crashing_lookups: CheckedDigests::default(),
            empty_plans: EmptyPlans::default(),
            identities: OnceCell::new(),
        })
    }

    /// Returns the names of all resource types and data sources, as written in templates.
    pub(crate) fn names(&self) -> Vec<String> {
        let mut names = self.schemas.names(SchemaKind::Resource);
        let data_sources = self.schemas.names(SchemaKind::DataSource);
        names.extend(data_sources.iter().map(|name| data_source(name)));
        names
    }

    /// Returns the schema of the provider configuration.
    pub(crate) fn config_schema(&self) -> Result<Arc<Schema>, Failure> {
        let schema = self.schema_of(SchemaKind::Config, "")?;
        schema.ok_or_else(|| {
            Failure::refused(format!(
                "{}: the provider has no configuration schema",
                self.name
            ))
        })
    }

    /// Encodes the `provider_meta` block in `properties`, if the resource's module has that block.
    pub(crate) fn provider_meta(
        &self,
        properties: Option<&Values>,
    ) -> Result<Option<DynamicValue>, Failure> {
        let meta = properties.and_then(|it| reserved::metadata(it, "provider_meta")?.as_object());
        let Some(meta) = meta else {
            return Ok(None);
        };
        // Ignore the block if the provider has no schema for it. A newer provider version may have
        // dropped `provider_meta`, but must still be able to read and delete older objects.
        let Some(schema) = self.schema_of(SchemaKind::Meta, "")? else {
            return Ok(None);
        };
        let invalid =
            |reason| Failure::refused(format!("{}: invalid provider_meta: {reason}", self.name));
        let value = configuration(&schema.block, meta, &[])
            .map_err(|found| invalid(format_problems(&found)))?;
        let encoded = value.to_wire(&schema.block.implied_type());
        encoded
            .map(Some)
            .map_err(|error| invalid(error.to_string()))
    }

    /// Returns whether each process of this plugin sets itself up only when asked for its schemas.
    pub(crate) fn needs_schema_request(&self) -> bool {
        !self.schemas.capabilities().get_provider_schema_optional
    }

    /// Returns the schema for a template type name, or `None` if the provider has no such type.
    pub(crate) fn schema(&self, type_name: &str) -> Result<Option<Arc<Schema>>, Failure> {
        match split_type_name(type_name) {
            (name, true) => self.schema_of(SchemaKind::DataSource, name),
            (name, false) => self.schema_of(SchemaKind::Resource, name),
        }
    }

    /// Returns the schema with this kind and name, or `None` if the provider has no such schema.
    /// `name` is the provider's name for the type, without the `data.` prefix that templates use.
    pub(crate) fn schema_of(
        &self,
        kind: SchemaKind,
        name: &str,
    ) -> Result<Option<Arc<Schema>>, Failure> {
        let key = (kind, name.to_owned());
        let mut decoded = self.decoded.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(schema) = decoded.get(&key) {
            return Ok(Some(Arc::clone(schema)));
        }
        let schema = self.schemas.schema(kind, name).map_err(|reason| {
            let name = match kind {
                SchemaKind::Config => "the configuration".to_owned(),
                SchemaKind::DataSource => data_source(name),
                _ => name.to_owned(),
            };
            let message = format!("{}: cannot load the schema of {name}: {reason}", self.name);
            Failure::nothing_done(FailureClass::Transient, message)
        })?;
        Ok(schema.map(|schema| Arc::clone(decoded.entry(key).or_insert(Arc::new(schema)))))
    }
}
