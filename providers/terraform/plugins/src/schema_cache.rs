//! The schemas of a provider build, cached on disk under the digest of its executable.
//!
//! The largest providers have thousands of types and take seconds to report their schemas. Each
//! schema is therefore stored undecoded in a separate file, and decoded only when it is used.

mod json;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message;

use crate::call_error::CallError;
use crate::client::{Client, Version};
use crate::diagnostics::error_summary;
use crate::schema::{FromWire, FunctionSchema, Schema};
use crate::wire::{Diagnostic, Function, ServerCapabilities, v5, v6};

/// The subdirectory of the host directory in which provider schemas are cached.
const CACHE_DIR: &str = "provider-schemas";
/// Version of the cache format. Increase the version when older cache files become unusable.
const CACHE_VERSION: &str = "3";
/// Name of the file that lists the cached schemas. The `$` prefix cannot collide with the name of a
/// resource type.
const INDEX: &str = "$names";

/// The purpose of a cached schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaKind {
    /// The schema of the provider configuration. A provider has only one such schema, which is
    /// looked up with an empty name.
    Config,
    /// The schema of the `provider_meta` block. A provider has at most one such schema, which is
    /// looked up with an empty name.
    Meta,
    /// A managed resource type.
    Resource,
    /// A data source.
    DataSource,
    /// An ephemeral resource type.
    Ephemeral,
    /// The schema of the filter arguments for listing the objects of a resource type.
    List,
    /// A provider function. See [`SchemaCache::function`].
    Function,
}

impl SchemaKind {
    fn file_name(self, name: &str) -> String {
        let prefix = match self {
            Self::Config => "$config",
            Self::Meta => "$meta",
            Self::Resource => "$resource.",
            Self::DataSource => "$data.",
            Self::Ephemeral => "$ephemeral.",
            Self::List => "$list.",
            Self::Function => "$function.",
        };
        format!("{prefix}{name}")
    }
}

/// A failure to fill the schema cache.
#[derive(Debug, thiserror::Error)]
pub enum FetchSchemasError {
    /// The provider did not respond.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The provider responded with errors.
    #[error("{0}")]
    Provider(String),
    /// The cache could not be written.
    #[error("cannot use the schema cache in {}: {error}", folder.display())]
    Write {
        /// The cache directory.
        folder: PathBuf,
        /// The I/O error that prevented writing the cache.
        error: io::Error,
    },
}

/// The cached schemas of a provider build. Methods read small files and block briefly.
#[derive(Debug)]
pub struct SchemaCache {
    folder: PathBuf,
    version: Version,
    index: Index,
}

#[derive(Clone, PartialEq, Message)]
struct Index {
    #[prost(uint32, tag = "1")]
    protocol: u32,
    #[prost(message, optional, tag = "2")]
    capabilities: Option<ServerCapabilities>,
    /// The expected length of each schema file, by name. Used to detect a damaged cache, because a
    /// power failure can leave a file empty.
    #[prost(btree_map = "string, uint64", tag = "3")]
    files: BTreeMap<String, u64>,
    #[prost(message, repeated, tag = "4")]
    warnings: Vec<Diagnostic>,
}

/// The schema response of either protocol version, with each schema left encoded.
#[derive(Clone, PartialEq, Message)]
struct EncodedSchemas {
    #[prost(bytes = "bytes", tag = "1")]
    provider: Bytes,
    #[prost(btree_map = "string, bytes", tag = "2")]
    resources: BTreeMap<String, Bytes>,
    #[prost(btree_map = "string, bytes", tag = "3")]
    data_sources: BTreeMap<String, Bytes>,
    #[prost(message, repeated, tag = "4")]
    diagnostics: Vec<Diagnostic>,
    #[prost(bytes = "bytes", optional, tag = "5")]
    provider_meta: Option<Bytes>,
    #[prost(message, optional, tag = "6")]
    capabilities: Option<ServerCapabilities>,
    #[prost(btree_map = "string, bytes", tag = "7")]
    functions: BTreeMap<String, Bytes>,
    #[prost(btree_map = "string, bytes", tag = "8")]
    ephemerals: BTreeMap<String, Bytes>,
    #[prost(btree_map = "string, bytes", tag = "9")]
    lists: BTreeMap<String, Bytes>,
}

impl EncodedSchemas {
    fn into_files(self) -> BTreeMap<String, Bytes> {
        let unnamed =
            |schema: Option<Bytes>| schema.map(|it| (String::new(), it)).into_iter().collect();
        let kinds = [
            (SchemaKind::Config, unnamed(Some(self.provider))),
            (SchemaKind::Meta, unnamed(self.provider_meta)),
            (SchemaKind::Resource, self.resources),
            (SchemaKind::DataSource, self.data_sources),
            (SchemaKind::Ephemeral, self.ephemerals),
            (SchemaKind::List, self.lists),
            (SchemaKind::Function, self.functions),
        ];
        let files = kinds.into_iter().flat_map(|(kind, schemas)| {
            (schemas.into_iter()).map(move |(name, schema)| (kind.file_name(&name), schema))
        });
        files.collect()
    }
}

impl SchemaCache {
    /// Opens the cache of the executable with the digest `sha256`, if the cache has been filled.
    pub fn open(host_dir: &Path, sha256: &str) -> Option<Self> {
        let folder = folder(host_dir, sha256);
        let index = Index::decode(&*std::fs::read(folder.join(INDEX)).ok()?).ok()?;
        // Treat an unsupported protocol version as a cache miss. This also covers an empty index
        // file, which protobuf decodes successfully with version 0.
        let version = Version::of(index.protocol)?;
        Some(Self {
            folder,
            version,
            index,
        })
    }

    /// Requests all schemas from a running plugin, and fills the cache.
    ///
    /// # Errors
    ///
    /// Returns an error if the call fails or the cache cannot be written.
    pub async fn fetch(
        client: &Client,
        host_dir: &Path,
        sha256: &str,
    ) -> Result<Self, FetchSchemasError> {
        let schemas: EncodedSchemas = client.schemas_as().await?;
        if let Some(errors) = error_summary(&schemas.diagnostics) {
            return Err(FetchSchemasError::Provider(errors));
        }
        let (version, capabilities) = (client.version(), schemas.capabilities);
        let warnings = schemas.diagnostics.clone();
        let files = schemas.into_files();
        let lengths = files
            .iter()
            .map(|(name, it)| (name.clone(), it.len() as u64));
        let index = Index {
            protocol: if version == Version::V5 { 5 } else { 6 },
            capabilities,
            files: lengths.collect(),
            warnings,
        };
        let folder = folder(host_dir, sha256);
        let (into, encoded) = (folder.clone(), index.encode_to_vec());
        let written = tokio::task::spawn_blocking(move || write(&into, &encoded, files)).await;
        match written.map_err(io::Error::other).flatten() {
            Ok(()) => Ok(Self {
                folder,
                version,
                index,
            }),
            Err(error) => Err(FetchSchemasError::Write { folder, error }),
        }
    }

    /// Returns the optional protocol features that the provider supports.
    pub fn capabilities(&self) -> ServerCapabilities {
        self.index.capabilities.unwrap_or_default()
    }

    /// Returns the warnings that the provider sent with its schemas.
    pub fn warnings(&self) -> &[Diagnostic] {
        &self.index.warnings
    }

    /// Returns the names of all schemas of a kind, in sorted order.
    pub fn names(&self, kind: SchemaKind) -> Vec<String> {
        let prefix = kind.file_name("");
        let names = self.index.files.keys();
        names
            .filter_map(|name| Some(name.strip_prefix(&prefix)?.to_owned()))
            .collect()
    }

    /// Decodes a schema. Returns `None` if the provider has no such schema.
    ///
    /// # Errors
    ///
    /// Returns the reason if the cache is damaged or the schema is invalid.
    pub fn schema(&self, kind: SchemaKind, name: &str) -> Result<Option<Schema>, String> {
        match self.version {
            Version::V5 => self.decode::<v5::Schema, _>(kind, name),
            Version::V6 => self.decode::<v6::Schema, _>(kind, name),
        }
    }

    /// Decodes the signature of a function. Returns `None` if the provider has no such function.
    ///
    /// # Errors
    ///
    /// Returns the reason if the cache is damaged or the signature is invalid.
    pub fn function(&self, name: &str) -> Result<Option<FunctionSchema>, String> {
        self.decode::<Function, _>(SchemaKind::Function, name)
    }

    fn decode<M: Message + Default, T: FromWire<M>>(
        &self,
        kind: SchemaKind,
        name: &str,
    ) -> Result<Option<T>, String> {
        let message = self.message::<M>(kind, name)?;
        let decoded = message.as_ref().map(T::from_wire).transpose();
        decoded.map_err(|error| error.to_string())
    }

    fn message<M: Message + Default>(
        &self,
        kind: SchemaKind,
        name: &str,
    ) -> Result<Option<M>, String> {
        let file = kind.file_name(name);
        let Some(length) = self.index.files.get(&file) else {
            return Ok(None);
        };
        let damaged = |reason: &dyn std::fmt::Display| {
            let folder = self.folder.display();
            format!("the schema cache is damaged ({reason}); remove {folder}")
        };
        let bytes = std::fs::read(self.folder.join(file)).map_err(|error| damaged(&error))?;
        if bytes.len() as u64 != *length {
            return Err(damaged(
                &"a cached schema file does not have the size recorded in the index",
            ));
        }
        M::decode(&*bytes)
            .map(Some)
            .map_err(|error| error.to_string())
    }
}

fn folder(host_dir: &Path, sha256: &str) -> PathBuf {
    host_dir
        .join(CACHE_DIR)
        .join(format!("{sha256}-{CACHE_VERSION}"))
}

/// Writes the cache atomically by renaming a temporary directory. Losing the race against another
/// process is harmless, because the contents are identical.
fn write(folder: &Path, index: &[u8], files: BTreeMap<String, Bytes>) -> io::Result<()> {
    let parent_dir = folder.parent().expect("the cache directory has a parent");
    std::fs::create_dir_all(parent_dir)?;
    let prepared = tempfile::tempdir_in(parent_dir)?;
    for (name, schema) in files {
        // Type names come from the plugin, so prevent path traversal.
        if name.contains('/') {
            return Err(io::Error::other(format!(
                "{name:?} is not a valid type name"
            )));
        }
        std::fs::write(prepared.path().join(name), schema)?;
    }
    std::fs::write(prepared.path().join(INDEX), index)?;
    let has_index = || std::fs::metadata(folder.join(INDEX)).map(|it| it.len() > 0);
    if matches!(has_index(), Ok(false)) {
        std::fs::remove_dir_all(folder)?;
    }
    match std::fs::rename(prepared.path(), folder) {
        Ok(()) => drop(prepared.keep()),
        Err(_) if has_index().is_ok() => {}
        Err(error) => return Err(error),
    }
    Ok(())
}
