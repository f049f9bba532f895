//! Test fixtures: a temporary host directory and plugin directories.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::io::{Cursor, Write};
use std::path::{Path, PathBuf};

use anneal_terraform::install::{
    Address, Constraint, Error, Platform, ProviderSources, SelectedProvider, choose,
};
use tempfile::TempDir;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

/// A temporary directory that simulates a host. Removed on drop.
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

    /// Returns provider sources that consist only of the given directories.
    pub(crate) fn places(&self, folders: &[&str]) -> ProviderSources {
        let folders = folders.iter().map(|name| self.path(name));
        ProviderSources::in_folders(&self.path("host"), folders)
    }

    /// Returns the provider sources for a CLI configuration file with the given contents.
    pub(crate) fn with_cli_config(&self, settings: &str) -> Result<ProviderSources, Error> {
        let file = self.path("settings.tfrc");
        fs::write(&file, settings).unwrap();
        self.with_environment(&[("TF_CLI_CONFIG_FILE", file.to_str().unwrap())])
    }

    /// Returns the provider sources for the given environment variables.
    pub(crate) fn with_environment(
        &self,
        variables: &[(&str, &str)],
    ) -> Result<ProviderSources, Error> {
        let variables: BTreeMap<OsString, OsString> = variables
            .iter()
            .map(|(name, value)| (name.into(), value.into()))
            .collect();
        ProviderSources::of_environment(&self.path("host"), &variables)
    }

    /// Recursively lists the files below the directory `name`, as relative paths. Includes any
    /// temporary files that an unfinished installation left behind.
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

/// Returns the current platform, such as `linux_amd64`.
pub(crate) fn current_platform() -> String {
    Platform::current().to_string()
}

/// Writes an unpacked provider into `folder` and returns the path of the executable.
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

/// Builds a zip archive from pairs of file name and content.
pub(crate) fn zip(files: &[(&str, &str)]) -> Vec<u8> {
    let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, text) in files {
        let options = SimpleFileOptions::default();
        zip.start_file(*name, options).unwrap();
        zip.write_all(text.as_bytes()).unwrap();
    }
    zip.finish().unwrap().into_inner()
}

/// Builds a zip archive of the provider `acme/box`.
pub(crate) fn packed(version: &str, program: &str) -> Vec<u8> {
    let name = format!("terraform-provider-box_v{version}_x5");
    zip(&[("LICENSE.txt", "free"), (&name, program)])
}

/// Writes a zip archive of `acme/box` into `folder`, at the path that a Terraform filesystem mirror
/// uses.
pub(crate) fn put_packed(folder: &Path, version: &str, platform: &str, bytes: &[u8]) -> PathBuf {
    let dir = folder.join("registry.terraform.io/acme/box");
    fs::create_dir_all(&dir).unwrap();
    let file = dir.join(format!("terraform-provider-box_{version}_{platform}.zip"));
    fs::write(&file, bytes).unwrap();
    file
}

/// Selects a version of `acme/box`.
pub(crate) async fn select_box(
    places: &ProviderSources,
    constraint: &str,
    before: Option<&SelectedProvider>,
) -> Result<SelectedProvider, Error> {
    let constraint: Constraint = constraint.parse().unwrap();
    choose(places, &"acme/box".parse().unwrap(), &constraint, before).await
}
