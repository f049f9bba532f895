//! A host directory, and folders of providers beside it, for one test.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::io::{Cursor, Write};
use std::path::{Path, PathBuf};

use anneal_terraform::install::{Address, Chosen, Constraint, Error, Places, Platform, choose};
use tempfile::TempDir;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

/// Gone when dropped.
pub(crate) struct Host {
    dir: TempDir,
}

impl Host {
    pub(crate) fn new() -> Self {
        Self {
            dir: tempfile::tempdir().unwrap(),
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Only these folders.
    pub(crate) fn places(&self, folders: &[&str]) -> Places {
        let folders = folders.iter().map(|name| self.path(name));
        Places::in_folders(&self.path("host"), folders)
    }

    /// What a CLI configuration file says, and nothing else.
    pub(crate) fn told(&self, settings: &str) -> Result<Places, Error> {
        let file = self.path("settings.tfrc");
        fs::write(&file, settings).unwrap();
        self.told_by(&[("TF_CLI_CONFIG_FILE", file.to_str().unwrap())])
    }

    /// What an environment says.
    pub(crate) fn told_by(&self, variables: &[(&str, &str)]) -> Result<Places, Error> {
        let variables: BTreeMap<OsString, OsString> = variables
            .iter()
            .map(|(name, value)| (name.into(), value.into()))
            .collect();
        Places::of_environment(&self.path("host"), &variables)
    }

    /// What is below a folder, whatever is on its way there included.
    pub(crate) fn files_in(&self, name: &str) -> Vec<String> {
        let top = self.path(name);
        let (mut open, mut found) = (vec![top.clone()], Vec::new());
        while let Some(dir) = open.pop() {
            for entry in fs::read_dir(dir).into_iter().flatten() {
                let path = entry.unwrap().path();
                if path.is_dir() {
                    open.push(path);
                } else {
                    let path = path.strip_prefix(&top).unwrap();
                    found.push(path.display().to_string());
                }
            }
        }
        found.sort();
        found
    }
}

/// This machine's platform.
pub(crate) fn here() -> String {
    Platform::this().to_string()
}

/// Puts an unpacked provider into a folder; gives its program.
pub(crate) fn put(
    folder: &Path,
    source: &str,
    version: &str,
    platform: &str,
    program: &str,
) -> PathBuf {
    let source: Address = source.parse().unwrap();
    let dir = folder.join(format!("{source}/{version}/{platform}"));
    fs::create_dir_all(&dir).unwrap();
    let file = dir.join(format!(
        "terraform-provider-{}_v{version}_x5",
        source.kind()
    ));
    fs::write(&file, program).unwrap();
    fs::write(dir.join("LICENSE.txt"), "free").unwrap();
    file
}

/// A zip file with these files.
pub(crate) fn zip(files: &[(&str, &str)]) -> Vec<u8> {
    let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, text) in files {
        let options = SimpleFileOptions::default();
        zip.start_file(*name, options).unwrap();
        zip.write_all(text.as_bytes()).unwrap();
    }
    zip.finish().unwrap().into_inner()
}

/// The packed provider `acme/box`.
pub(crate) fn packed(version: &str, program: &str) -> Vec<u8> {
    let name = format!("terraform-provider-box_v{version}_x5");
    zip(&[("LICENSE.txt", "free"), (&name, program)])
}

/// Puts a packed provider into a folder.
pub(crate) fn put_packed(folder: &Path, version: &str, platform: &str, bytes: &[u8]) -> PathBuf {
    let dir = folder.join("registry.terraform.io/acme/box");
    fs::create_dir_all(&dir).unwrap();
    let file = dir.join(format!("terraform-provider-box_{version}_{platform}.zip"));
    fs::write(&file, bytes).unwrap();
    file
}

/// Chooses `acme/box`.
pub(crate) async fn choice(
    places: &Places,
    constraint: &str,
    before: Option<&Chosen>,
) -> Result<Chosen, Error> {
    let constraint: Constraint = constraint.parse().unwrap();
    choose(places, &"acme/box".parse().unwrap(), &constraint, before).await
}
