//! Reads and writes `modules.json`, in which Terraform and OpenTofu record installed modules.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use anneal_atomic_file::{Durability, Options};
use serde::{Deserialize, Serialize};

pub(super) const FILE_NAME: &str = "modules.json";

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Record {
    /// Identifies the module by the names of the `module` blocks that lead to it from the root
    /// module, such as `network.subnets`.
    pub(super) key: String,
    pub(super) source: String,
    /// Empty unless the module comes from a registry.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) version: String,
    /// The module's directory, relative to the root module.
    pub(super) dir: PathBuf,
}

/// The contents of `modules.json`: the installed modules, keyed by module path, such as
/// `network.subnets`.
pub(super) type Manifest = BTreeMap<String, Record>;

#[derive(Default, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Document {
    modules: Vec<Record>,
}

/// Reads the manifest in `directory`. A missing or damaged manifest is empty, so that the modules
/// are installed again.
pub(super) fn read(directory: &Path) -> Manifest {
    let bytes = fs::read(directory.join(FILE_NAME)).unwrap_or_default();
    let document: Document = serde_json::from_slice(&bytes).unwrap_or_default();
    let records = document.modules.into_iter();
    records.map(|record| (record.key.clone(), record)).collect()
}

/// Replaces the manifest atomically. The caller must hold the lock on `directory`.
pub(super) fn write(directory: &Path, manifest: &Manifest) -> io::Result<()> {
    let root = Record {
        dir: ".".into(),
        ..Record::default()
    };
    let children = manifest.values().filter(|record| !record.key.is_empty());
    let modules = [root].into_iter().chain(children.cloned()).collect();
    let bytes = serde_json::to_vec(&Document { modules })?;
    let options = Options::new(Durability::Content).mode(0o666);
    options.write(&directory.join(FILE_NAME), &bytes)
}
