//! A chosen provider on this host: its program, and the schemas of its types.
//!
//! The largest providers have thousands of types and take seconds to tell them, so each schema is written to a file of its own
//! once, and read when a template first names its type.

use std::collections::{HashMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use anneal_provider::{Failure, FailureClass};
use prost::Message;

use crate::client::{Client, Schemas, Version};
use crate::host::{Executable, Host};
use crate::install::{Chosen, Places, executable};
use crate::said::{complaint, unanswered};
use crate::schema::Schema;
use crate::wire::{v5, v6};

/// The folder of schemas, below the host directory.
const FOLDER: &str = "provider-schemas";
/// Changes when files of earlier releases can't be read any more.
const RELEASE: &str = "2";
/// What a provider is configured with that has no configuration: it can tell schemas and check properties.
pub(crate) const NOT_CONFIGURED: &str = "";
/// The name under which the schema of the configuration is kept. No type has it.
const CONFIG: &str = "$config";
/// The name under which all names are kept.
const NAMES: &str = "$names";

/// Configurations that are remembered at a time: some ten MiB. Whatever is forgotten is only asked again.
const MOST_ACCEPTED: usize = 100_000;

/// One chosen provider.
pub(crate) struct Program {
    /// Its name and version, for messages.
    pub(crate) name: String,
    pub(crate) executable: Executable,
    version: Version,
    pub(crate) plans_deletions: bool,
    folder: PathBuf,
    read: Mutex<HashMap<String, Arc<Schema>>>,
    /// Digests of configurations that it has found right. An unchanged declaration of a large stack is no reason to ask for each of
    /// its resources again.
    accepted: Mutex<HashSet<String>>,
}

/// What `$names` has.
#[derive(Clone, PartialEq, Message)]
struct Names {
    #[prost(uint32, tag = "1")]
    protocol: u32,
    #[prost(bool, tag = "2")]
    plans_deletions: bool,
    /// Types of resources, and data sources as templates name them.
    #[prost(string, repeated, tag = "3")]
    names: Vec<String>,
}

/// The name by which templates know a data source.
pub(crate) fn data_source(name: &str) -> String {
    format!("data.{name}")
}

/// The name under which the schema is kept by which a type's objects are listed.
pub(crate) fn listing(name: &str) -> String {
    format!("$list.{name}")
}

/// The provider's own name of a type, and whether it is a data source.
pub(crate) fn own_name(type_name: &str) -> (&str, bool) {
    match type_name.strip_prefix("data.") {
        Some(name) => (name, true),
        None => (type_name, false),
    }
}

impl Program {
    /// # Errors
    /// If there is no such program here, or it can't tell what it has.
    pub(crate) async fn of(
        host: &Host,
        host_dir: &Path,
        places: &Places,
        chosen: &Chosen,
    ) -> Result<Self, Failure> {
        let waits = |message: String| Failure::nothing_done(FailureClass::Transient, message);
        let path = executable(places, chosen).await;
        let path = path.map_err(|error| waits(error.to_string()))?;
        let name = format!("{} {}", chosen.source, chosen.version);
        let executable = Executable {
            name: name.clone(),
            path,
            digest: chosen.sha256.clone(),
        };
        let folder = host_dir
            .join(FOLDER)
            .join(format!("{}-{RELEASE}", chosen.sha256));
        let cannot =
            |error: io::Error| waits(format!("{name}: schemas in {}: {error}", folder.display()));
        let names = match read_names(&folder).await {
            Some(names) => names,
            None => {
                let client = host.connect(&executable, NOT_CONFIGURED).await;
                let client = client.map_err(|error| waits(error.to_string()))?;
                let told = tell(&client, &name).await?;
                let into = folder.clone();
                let written = tokio::task::spawn_blocking(move || write(&into, told));
                written
                    .await
                    .map_err(io::Error::other)
                    .flatten()
                    .map_err(cannot)?
            }
        };
        let version = Version::of(names.protocol)
            .ok_or_else(|| cannot(io::Error::other("they are of another release")))?;
        Ok(Self {
            name,
            executable,
            version,
            plans_deletions: names.plans_deletions,
            folder,
            read: Mutex::default(),
            accepted: Mutex::default(),
        })
    }

    /// Whether it has found this configuration of a resource right before.
    pub(crate) fn has_accepted(&self, digest: &str) -> bool {
        let accepted = self.accepted.lock();
        accepted
            .unwrap_or_else(PoisonError::into_inner)
            .contains(digest)
    }

    /// Remembers that it has.
    pub(crate) fn accepts(&self, digest: String) {
        let accepted = self.accepted.lock();
        let mut accepted = accepted.unwrap_or_else(PoisonError::into_inner);
        if accepted.len() >= MOST_ACCEPTED {
            accepted.clear();
        }
        accepted.insert(digest);
    }

    /// The names of all types, as templates know them.
    pub(crate) async fn names(&self) -> Vec<String> {
        let names = read_names(&self.folder).await;
        names.map(|names| names.names).unwrap_or_default()
    }

    /// The schema of the configuration.
    pub(crate) async fn config_schema(&self) -> Result<Arc<Schema>, Failure> {
        let schema = self.schema(CONFIG).await?;
        schema.ok_or_else(|| Failure::refused(format!("{}: it has no configuration", self.name)))
    }

    /// The schema of a type, by the name that templates know; none if there is no such type.
    pub(crate) async fn schema(&self, type_name: &str) -> Result<Option<Arc<Schema>>, Failure> {
        let known = |read: &Mutex<HashMap<String, Arc<Schema>>>| {
            let read = read.lock().unwrap_or_else(PoisonError::into_inner);
            read.get(type_name).cloned()
        };
        if let Some(schema) = known(&self.read) {
            return Ok(Some(schema));
        }
        let unreadable = |why: String| {
            let message = format!("{}: the schema of {type_name}: {why}", self.name);
            Failure::nothing_done(FailureClass::Transient, message)
        };
        let bytes = match tokio::fs::read(self.folder.join(type_name)).await {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(unreadable(error.to_string())),
        };
        let schema = decoded(self.version, &bytes).map_err(unreadable)?;
        let schema = Arc::new(schema);
        let mut read = self.read.lock().unwrap_or_else(PoisonError::into_inner);
        read.insert(type_name.to_owned(), Arc::clone(&schema));
        Ok(Some(schema))
    }
}

fn decoded(version: Version, bytes: &[u8]) -> Result<Schema, String> {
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

/// What a provider has told: the names, and each schema as it came.
type Told = (Names, Vec<(String, Vec<u8>)>);

async fn tell(client: &Client, provider: &str) -> Result<Told, Failure> {
    macro_rules! told {
        ($answer:expr, $protocol:expr) => {{
            let answer = $answer;
            if let Some(complaint) = complaint(&answer.diagnostics) {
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
            let listings = listings.map(|(name, schema)| (listing(&name), schema));
            for (name, schema) in resources.chain(data_sources).chain(listings) {
                schemas.push((name, schema.encode_to_vec()));
            }
            let able = answer.server_capabilities.unwrap_or_default();
            (schemas, $protocol, able.plan_destroy)
        }};
    }
    let answer = client.schemas().await;
    let answer = answer.map_err(|error| unanswered(provider, &error))?;
    let (schemas, protocol, plans_deletions) = match answer {
        Schemas::V5(answer) => told!(answer, 5),
        Schemas::V6(answer) => told!(answer, 6),
    };
    let names = schemas.iter().map(|(name, _)| name.clone());
    let names = Names {
        protocol,
        plans_deletions,
        names: names.filter(|name| !name.starts_with('$')).collect(),
    };
    Ok((names, schemas))
}

async fn read_names(folder: &Path) -> Option<Names> {
    let bytes = tokio::fs::read(folder.join(NAMES)).await.ok()?;
    // An empty file is what a power cut may leave.
    Names::decode(&*bytes)
        .ok()
        .filter(|names| names.protocol > 0)
}

/// All or nothing: they are written beside their place. Another engine may have been first, with the same.
fn write(folder: &Path, (names, schemas): Told) -> io::Result<Names> {
    let beside = folder.parent().expect("it was joined to a directory");
    std::fs::create_dir_all(beside)?;
    let prepared = tempfile::tempdir_in(beside)?;
    for (name, schema) in schemas {
        // No name that a provider gives leads anywhere else.
        if name.contains('/') || name.starts_with('.') {
            return Err(io::Error::other(format!("{name:?} is no name of a type")));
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
