//! A selected provider that is installed on this host: its executable and its cached schemas.
//!
//! The largest providers have thousands of types and take seconds to report their schemas. Each
//! schema is therefore cached in a separate file, and loaded when a template first uses the type.

use std::collections::{HashMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use anneal_provider::{Failure, FailureClass};
use prost::Message;

use crate::client::{Client, Schemas, Version};
use crate::diagnostics::{call_failure, error_summary};
use crate::host::{Executable, Host};
use crate::install::{ProviderSources, SelectedProvider, executable};
use crate::schema::Schema;
use crate::wire::{v5, v6};

/// The schema cache directory within the host directory.
const CACHE_DIR: &str = "provider-schemas";
/// Version of the cache format. Increase the version when older cache files become unreadable.
const CACHE_VERSION: &str = "2";
/// The configuration digest that identifies an unconfigured plugin process. Such a process can only
/// report schemas and validate properties.
pub(crate) const NOT_CONFIGURED: &str = "";
/// Cache file name for the provider configuration schema. No type name starts with `$`.
const CONFIG: &str = "$config";
/// Cache file name for the index of type names.
const NAMES: &str = "$names";

/// Maximum number of cached validation results (roughly 10 MiB). Evicted configurations are simply
/// validated again.
const VALIDATED_MAX: usize = 100_000;

/// A selected provider plugin that is available on this host.
pub(crate) struct InstalledPlugin {
    /// The provider's address and version, for messages.
    pub(crate) name: String,
    pub(crate) executable: Executable,
    version: Version,
    pub(crate) plans_deletions: bool,
    folder: PathBuf,
    schema_cache: Mutex<HashMap<String, Arc<Schema>>>,
    /// Digests of resource configurations that passed validation. Avoids revalidating every
    /// resource when a large stack is resubmitted unchanged.
    accepted: Mutex<HashSet<String>>,
}

/// The contents of the `$names` index file.
#[derive(Clone, PartialEq, Message)]
struct SchemaIndex {
    #[prost(uint32, tag = "1")]
    protocol: u32,
    #[prost(bool, tag = "2")]
    plans_deletions: bool,
    /// All resource types and data sources, under the names that templates use.
    #[prost(string, repeated, tag = "3")]
    names: Vec<String>,
}

/// Returns the template type name of a data source.
pub(crate) fn data_source(name: &str) -> String {
    format!("data.{name}")
}

/// Returns the cache file name of the schema that describes list requests for a resource type.
pub(crate) fn list_schema_name(name: &str) -> String {
    format!("$list.{name}")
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
        let folder = host_dir
            .join(CACHE_DIR)
            .join(format!("{}-{CACHE_VERSION}", chosen.sha256));
        let cache_error = |error: io::Error| {
            transient(format!(
                "{name}: cannot use the schema cache in {}: {error}",
                folder.display()
            ))
        };
        let names = match read_names(&folder).await {
            Some(names) => names,
            None => {
                let client = host.connect(&executable, NOT_CONFIGURED).await;
                let client = client.map_err(|error| transient(error.to_string()))?;
                let fetched = fetch_schemas(&client, &name).await?;
                let into = folder.clone();
                let written = tokio::task::spawn_blocking(move || write(&into, fetched));
                written
                    .await
                    .map_err(io::Error::other)
                    .flatten()
                    .map_err(cache_error)?
            }
        };
        let version = Version::of(names.protocol).ok_or_else(|| {
            cache_error(io::Error::other(
                "the cache was written by an incompatible release",
            ))
        })?;
        Ok(Self {
            name,
            executable,
            version,
            plans_deletions: names.plans_deletions,
            folder,
            schema_cache: Mutex::default(),
            accepted: Mutex::default(),
        })
    }

    /// Returns `true` if the resource configuration with this digest has already passed validation.
    pub(crate) fn is_validated(&self, digest: &str) -> bool {
        let accepted = self.accepted.lock();
        accepted
            .unwrap_or_else(PoisonError::into_inner)
            .contains(digest)
    }

    /// Records that the resource configuration with this digest passed validation.
    pub(crate) fn mark_validated(&self, digest: String) {
        let accepted = self.accepted.lock();
        let mut accepted = accepted.unwrap_or_else(PoisonError::into_inner);
        if accepted.len() >= VALIDATED_MAX {
            accepted.clear();
        }
        accepted.insert(digest);
    }

    /// Returns the names of all resource types and data sources, as written in templates.
    pub(crate) async fn names(&self) -> Vec<String> {
        let names = read_names(&self.folder).await;
        names.map(|names| names.names).unwrap_or_default()
    }

    /// Returns the schema of the provider configuration.
    pub(crate) async fn config_schema(&self) -> Result<Arc<Schema>, Failure> {
        let schema = self.schema(CONFIG).await?;
        schema.ok_or_else(|| {
            Failure::refused(format!(
                "{}: the provider has no configuration schema",
                self.name
            ))
        })
    }

    /// Returns the schema for a template type name, or `None` if the provider has no such type.
    pub(crate) async fn schema(&self, type_name: &str) -> Result<Option<Arc<Schema>>, Failure> {
        let known = |read: &Mutex<HashMap<String, Arc<Schema>>>| {
            let read = read.lock().unwrap_or_else(PoisonError::into_inner);
            read.get(type_name).cloned()
        };
        if let Some(schema) = known(&self.schema_cache) {
            return Ok(Some(schema));
        }
        let unreadable = |reason: String| {
            let message = format!(
                "{}: cannot load the schema of {type_name}: {reason}",
                self.name
            );
            Failure::nothing_done(FailureClass::Transient, message)
        };
        let bytes = match tokio::fs::read(self.folder.join(type_name)).await {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(unreadable(error.to_string())),
        };
        let schema = decode_schema(self.version, &bytes).map_err(unreadable)?;
        let schema = Arc::new(schema);
        let mut read = self
            .schema_cache
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        read.insert(type_name.to_owned(), Arc::clone(&schema));
        Ok(Some(schema))
    }
}

fn decode_schema(version: Version, bytes: &[u8]) -> Result<Schema, String> {
    match version {
        Version::V5 => {
            let schema = v5::Schema::decode(bytes).map_err(|error| error.to_string())?;
            Schema::try_from(&schema).map_err(|error| error.to_string())
        }
        Version::V6 => {
            let schema = v6::Schema::decode(bytes).map_err(|error| error.to_string())?;
            Schema::try_from(&schema).map_err(|error| error.to_string())
        }
    }
}

/// The schemas fetched from a provider: the index, and `(file name, encoded schema)` pairs.
type FetchedSchemas = (SchemaIndex, Vec<(String, Vec<u8>)>);

async fn fetch_schemas(client: &Client, provider: &str) -> Result<FetchedSchemas, Failure> {
    macro_rules! collect_schemas {
        ($answer:expr, $protocol:expr) => {{
            let answer = $answer;
            if let Some(complaint) = error_summary(&answer.diagnostics) {
                return Err(Failure::refused(format!("{provider}: {complaint}")));
            }
            let mut schemas = vec![(
                CONFIG.to_owned(),
                answer.provider.unwrap_or_default().encode_to_vec(),
            )];
            let resources = answer.resource_schemas.into_iter();
            let data_sources = answer.data_source_schemas.into_iter();
            let data_sources = data_sources.map(|(name, schema)| (data_source(&name), schema));
            let listings = answer.list_resource_schemas.into_iter();
            let listings = listings.map(|(name, schema)| (list_schema_name(&name), schema));
            for (name, schema) in resources.chain(data_sources).chain(listings) {
                schemas.push((name, schema.encode_to_vec()));
            }
            let able = answer.server_capabilities.unwrap_or_default();
            (schemas, $protocol, able.plan_destroy)
        }};
    }
    let answer = client.schemas().await;
    let answer = answer.map_err(|error| call_failure(provider, &error))?;
    let (schemas, protocol, plans_deletions) = match answer {
        Schemas::V5(answer) => collect_schemas!(answer, 5),
        Schemas::V6(answer) => collect_schemas!(answer, 6),
    };
    let names = schemas.iter().map(|(name, _)| name.clone());
    let names = SchemaIndex {
        protocol,
        plans_deletions,
        names: names.filter(|name| !name.starts_with('$')).collect(),
    };
    Ok((names, schemas))
}

async fn read_names(folder: &Path) -> Option<SchemaIndex> {
    let bytes = tokio::fs::read(folder.join(NAMES)).await.ok()?;
    // A power failure can leave an empty file. It decodes successfully, but has protocol version 0.
    SchemaIndex::decode(&*bytes)
        .ok()
        .filter(|names| names.protocol > 0)
}

/// Writes the schema cache atomically by renaming a temporary directory. Losing the race against
/// another engine is harmless, because the contents are identical.
fn write(folder: &Path, (names, schemas): FetchedSchemas) -> io::Result<SchemaIndex> {
    let parent_dir = folder.parent().expect("the cache directory has a parent");
    std::fs::create_dir_all(parent_dir)?;
    let prepared = tempfile::tempdir_in(parent_dir)?;
    for (name, schema) in schemas {
        // Type names come from the plugin, so prevent path traversal.
        if name.contains('/') || name.starts_with('.') {
            return Err(io::Error::other(format!(
                "{name:?} is not a valid type name"
            )));
        }
        std::fs::write(prepared.path().join(name), schema)?;
    }
    std::fs::write(prepared.path().join(NAMES), names.encode_to_vec())?;
    match std::fs::rename(prepared.path(), folder) {
        Ok(()) => drop(prepared.keep()),
        Err(_) if folder.join(NAMES).exists() => {}
        Err(error) => return Err(error),
    }
    Ok(names)
}
