//! Where providers may be: the folders of this host, in the order in which they are looked at, and the servers to ask.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anneal_provider::Lenders;

use super::address::Address;
use super::digest::Digests;
use super::error::Error;
use super::folder::{self, Package};
use super::lent::Others;
use super::platform::Platform;
use super::reach::Reach;
use super::settings::{Method, Services, Settings, Variables, given};

/// What Anneal itself has installed, below the host directory.
const OWN_FOLDER: &str = "providers";
/// Where systems keep data for all users, if they don't say otherwise.
const DATA_DIRS: &str = "/usr/local/share:/usr/share";

/// Where the providers of a host are looked for.
#[derive(Clone, Debug)]
pub struct Places {
    host_dir: PathBuf,
    platform: Platform,
    overrides: BTreeMap<Address, PathBuf>,
    /// The first is Anneal's own.
    folders: Vec<(PathBuf, Reach)>,
    servers: Vec<(Method, Reach)>,
    services: Services,
    others: Others,
    warning: Option<String>,
}

impl Places {
    /// Those of this host: what Anneal has installed there, and what Terraform's settings say. The host directory is that of
    /// [`anneal_provider::default_host_dir`], or of a call's context.
    ///
    /// # Errors
    /// If the settings cannot be understood.
    pub fn of_this_host(host_dir: &Path) -> Result<Self, Error> {
        Self::of_environment(host_dir, &env::vars_os().collect())
    }

    /// As [`Places::of_this_host`], for the environment that these variables are.
    ///
    /// # Errors
    /// If the settings cannot be understood.
    pub fn of_environment(
        host_dir: &Path,
        variables: &BTreeMap<OsString, OsString>,
    ) -> Result<Self, Error> {
        let settings = Settings::read(variables)?;
        let mut places = Self::in_folders(host_dir, settings.cache);
        places.overrides = settings.overrides;
        places.services = settings.services;
        places.warning = settings.warning;
        match settings.methods {
            None => {
                let implied = implied_folders(variables).into_iter();
                let implied = implied.map(|folder| (folder, Reach::default()));
                places.folders.extend(implied);
                places.servers.push((Method::Registry, Reach::default()));
            }
            Some(methods) => {
                for (method, reach) in methods {
                    match method {
                        Method::Folder(folder) => places.folders.push((folder, reach)),
                        server => places.servers.push((server, reach)),
                    }
                }
            }
        }
        Ok(places)
    }

    /// Only what Anneal has installed there, and these folders. Nothing else is looked at or asked.
    pub fn in_folders(host_dir: &Path, folders: impl IntoIterator<Item = PathBuf>) -> Self {
        let own = host_dir.join(OWN_FOLDER);
        let folders = std::iter::once(own).chain(folders);
        Self {
            host_dir: host_dir.to_owned(),
            platform: Platform::this(),
            overrides: BTreeMap::new(),
            folders: folders.map(|folder| (folder, Reach::default())).collect(),
            servers: Vec::new(),
            services: Services::default(),
            others: Others::default(),
            warning: None,
        }
    }

    /// A problem with Terraform's settings that does not prevent their use.
    pub fn warning(&self) -> Option<&str> {
        self.warning.as_deref()
    }

    /// The same, and the other machines of the cluster. They are asked before any server.
    #[must_use]
    pub fn and_others(self, lenders: Option<Arc<dyn Lenders>>) -> Self {
        Self {
            others: Others::new(lenders),
            ..self
        }
    }

    pub(super) fn others(&self) -> &Others {
        &self.others
    }

    /// Where Anneal itself installs providers.
    pub fn own(&self) -> PathBuf {
        self.host_dir.join(OWN_FOLDER)
    }

    /// The providers that there is something of on this host, by name. No server is asked.
    ///
    /// # Errors
    /// If a folder cannot be read.
    pub fn sources(&self) -> Result<BTreeSet<Address>, Error> {
        let mut found: BTreeSet<Address> = self.overrides.keys().cloned().collect();
        for (folder, reach) in &self.folders {
            let there = folder::sources(folder)?.into_iter();
            found.extend(there.filter(|source| reach.has(source)));
        }
        Ok(found)
    }

    /// What has to run here.
    pub(super) fn platform(&self) -> &Platform {
        &self.platform
    }

    pub(super) fn services(&self) -> &Services {
        &self.services
    }

    pub(super) fn digests(&self) -> Digests {
        Digests::of_host(&self.host_dir)
    }

    /// The program that a developer of this provider builds, if settings name its directory.
    pub(super) fn override_of(&self, source: &Address) -> Result<Option<PathBuf>, Error> {
        let Some(dir) = self.overrides.get(source) else {
            return Ok(None);
        };
        let program = folder::program_in(dir, source)?;
        program.map(Some).ok_or_else(|| {
            let message = format!("{} of `dev_overrides` has no program of it", dir.display());
            Error::lasting(message, "build it, or take it out of Terraform's settings")
        })
    }

    /// All packages of a provider in the folders, in their order, for any platform.
    pub(super) fn packages(&self, source: &Address) -> Result<Vec<Package>, Error> {
        let mut found = Vec::new();
        for folder in self.folders_for(source) {
            found.extend(folder::packages(folder, source)?);
        }
        Ok(found)
    }

    /// The same without Anneal's own.
    pub(super) fn others_packages(&self, source: &Address) -> Result<Vec<Package>, Error> {
        let mut found = Vec::new();
        for folder in self.folders_for(source).skip(1) {
            found.extend(folder::packages(folder, source)?);
        }
        Ok(found)
    }

    /// The servers that may be asked for a provider.
    pub(super) fn servers_for(&self, source: &Address) -> Vec<Method> {
        let meant = self.servers.iter().filter(|(_, reach)| reach.has(source));
        meant.map(|(server, _)| server.clone()).collect()
    }

    fn folders_for(&self, source: &Address) -> impl Iterator<Item = &Path> {
        let meant = self.folders.iter().filter(|(_, reach)| reach.has(source));
        meant.map(|(folder, _)| folder.as_path())
    }

    /// Where a provider was looked for, for people.
    pub(super) fn looked_in(&self, source: &Address) -> String {
        let folders = self.folders_for(source);
        let folders: Vec<_> = folders.map(|folder| folder.display().to_string()).collect();
        folders.join(", ")
    }
}

/// Where Terraform looks if nothing is said. What lies below the working directory is left out: no two members have the same.
fn implied_folders(variables: &Variables) -> Vec<PathBuf> {
    let home = given(variables, "HOME");
    let share = home.as_ref().map(|home| home.join(".local/share"));
    let data_home = given(variables, "XDG_DATA_HOME").or(share);
    let data_dirs = given(variables, "XDG_DATA_DIRS").unwrap_or_else(|| DATA_DIRS.into());
    let data = data_home.into_iter().chain(env::split_paths(&data_dirs));
    let mut folders: Vec<_> = home
        .map(|home| home.join(".terraform.d/plugins"))
        .into_iter()
        .collect();
    folders.extend(data.map(|data| data.join("terraform/plugins")));
    folders
}
