//! Finds the CLI configuration files and the default plugin directories, in the same places as
//! OpenTofu.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use super::error::Error;

/// Environment variables that override the path of the CLI configuration file.
const FILE_VARIABLES: [&str; 2] = ["TF_CLI_CONFIG_FILE", "TERRAFORM_CONFIG"];
/// The default value of `XDG_DATA_DIRS`.
const DATA_DIRS: &str = "/usr/local/share:/usr/share";

/// Environment variables by name.
pub(super) type Variables = BTreeMap<OsString, OsString>;

/// The CLI configuration files that apply to a process.
#[derive(Default)]
pub(super) struct ConfigFiles {
    /// The files in the order in which they are read.
    pub(super) paths: Vec<PathBuf>,
    /// Set if the file that an environment variable names does not exist, or if a default location
    /// cannot be searched.
    pub(super) warning: Option<String>,
}

impl ConfigFiles {
    pub(super) fn find(variables: &Variables) -> Result<Self, Error> {
        let mut found = Self::default();
        let named = FILE_VARIABLES
            .into_iter()
            .find_map(|name| Some((name, path_variable(variables, name)?)));
        if let Some((variable, file)) = named {
            // The variable disables the default locations, even if its file is missing.
            if matches!(file.try_exists(), Ok(false)) {
                found.warning = Some(format!(
                    "{variable} is set to {}, which does not exist; using the default provider \
                     installation settings",
                    file.display()
                ));
            } else {
                found.paths.push(file);
            }
            return Ok(found);
        }
        let home = home_dir(variables);
        let in_home = |name: &str| home.as_ref().map(|home| home.join(name));
        let xdg = path_variable(variables, "XDG_CONFIG_HOME").map(|dir| dir.join("opentofu"));
        let in_xdg = xdg.as_ref().map(|dir| dir.join("tofurc"));
        let main = found.first_existing([in_home(".tofurc"), in_home(".terraformrc"), in_xdg]);
        found.paths.extend(main);
        let dir = found.first_existing([in_home(".terraform.d"), xdg]);
        if let Some(dir) = dir.filter(|dir| dir.is_dir()) {
            let files = additional_files(&dir);
            let files = files.map_err(|error| Error::from_io("read directory", &dir, &error))?;
            found.paths.extend(files);
        }
        Ok(found)
    }

    /// Returns the first candidate that exists. An inaccessible location is only a warning, because
    /// a service often inherits another user's `HOME`.
    fn first_existing(
        &mut self,
        candidates: impl IntoIterator<Item = Option<PathBuf>>,
    ) -> Option<PathBuf> {
        candidates.into_iter().flatten().find(|path| {
            path.try_exists().unwrap_or_else(|error| {
                if error.kind() != io::ErrorKind::NotADirectory {
                    self.warning.get_or_insert_with(|| {
                        let path = path.display();
                        format!("cannot look for provider installation settings in {path}: {error}")
                    });
                }
                false
            })
        })
    }
}

/// Lists the `*.tfrc` and `*.tfrc.json` files in `dir`, where `tofu login` stores tokens.
fn additional_files(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let name = path.to_string_lossy();
        if name.ends_with(".tfrc") || name.ends_with(".tfrc.json") {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

/// Returns the directories that are searched if there is no `provider_installation` block.
/// Directories relative to the working directory are omitted, because they would differ between
/// members.
pub(super) fn implied_folders(variables: &Variables) -> Vec<PathBuf> {
    let home = home_dir(variables);
    let data_home = path_variable(variables, "XDG_DATA_HOME");
    let mut folders = Vec::new();
    folders.extend(home.iter().map(|dir| dir.join(".terraform.d/plugins")));
    folders.extend(data_home.iter().map(|dir| dir.join("opentofu/plugins")));
    let data_home = data_home.or_else(|| Some(home?.join(".local/share")));
    let data_dirs = path_variable(variables, "XDG_DATA_DIRS").unwrap_or_else(|| DATA_DIRS.into());
    let data = data_home.into_iter().chain(env::split_paths(&data_dirs));
    folders.extend(data.map(|dir| dir.join("terraform/plugins")));
    folders
}

/// Returns `HOME`. A process without that variable, such as a system service, uses the home
/// directory of its user account.
pub(super) fn home_dir(variables: &Variables) -> Option<PathBuf> {
    let has_no_home = || env::var_os("HOME").is_none_or(|home| home.is_empty());
    path_variable(variables, "HOME").or_else(|| env::home_dir().filter(|_| has_no_home()))
}

/// Returns the value of an environment variable as a path, unless the variable is unset or empty.
pub(super) fn path_variable(variables: &Variables, name: &str) -> Option<PathBuf> {
    let value = variables.get(&OsString::from(name))?;
    (!value.is_empty()).then(|| PathBuf::from(value))
}
