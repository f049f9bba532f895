//! Selects the provider package for a Terraform configuration, and verifies the package against
//! the hashes of a dependency lock file.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use semver::Version;

use super::address::Address;
use super::constraint::Constraint;
use super::error::Error;
use super::folder::{Package, PackageFormat};
use super::listing::Listing;
use super::obtain::{InstallRequest, commit_staged, from_servers, newest, no_match_error};
use super::provenance::{Provenance, is_locked};
use super::select::{FETCHING, dev_override, run_blocking};
use super::settings::InstallMethod;
use super::sources::ProviderSources;
use super::staged::StagedPackage;

/// A provider's entry in a dependency lock file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockedVersion {
    /// The selected version.
    pub version: Version,
    /// Hashes of the allowed packages, such as `h1:…` and `zh:…`. An empty set allows any package.
    pub hashes: BTreeSet<String>,
}

/// The provider that a configuration needs.
#[derive(Clone, Debug)]
pub struct Requirement {
    /// The provider's source address. An address in Terraform's registry is also looked up in
    /// OpenTofu's registry, and vice versa; see [`Address::counterpart`].
    pub source: Address,
    /// The versions that the configuration accepts.
    pub constraint: Constraint,
    /// The entry in the lock file, if any.
    pub locked: Option<LockedVersion>,
    /// Whether to search all directories and servers for the newest matching version, even if the
    /// lock file pins a version or a local package matches.
    pub upgrade: bool,
}

/// A verified provider package on this host.
#[derive(Clone, Debug)]
pub struct ProviderPackage {
    /// The absolute path of the executable.
    pub program: PathBuf,
    /// The SHA-256 digest of the executable.
    pub sha256: String,
    /// The entry for the lock file, or `None` for a build from `dev_overrides`.
    pub locked: Option<LockedVersion>,
}

/// Returns the package that satisfies `requirement`, installing the package if necessary. Other
/// members are asked only if no local package is acceptable. Servers are queried only for an upgrade,
/// or if no member supplies the package.
///
/// # Errors
///
/// Returns an error if no version matches, or if no package of the locked version has a locked
/// hash. The message does not name the provider.
pub async fn resolve(
    places: &ProviderSources,
    requirement: &Requirement,
) -> Result<ProviderPackage, Error> {
    let search = Search {
        places: places.clone(),
        wanted: requirement.clone(),
    };
    search.run().await
}

#[derive(Clone)]
struct Search {
    places: ProviderSources,
    wanted: Requirement,
}

/// The result of searching the local directories.
enum LocalMatch {
    Verified(ProviderPackage),
    /// The version is available, but none of its packages matches a hash in the lock file. Holds
    /// the location of a rejected package.
    Rejected(PathBuf),
    Missing,
}

impl Search {
    async fn run(self) -> Result<ProviderPackage, Error> {
        for source in self.sources() {
            if let Some((program, built)) = dev_override(&self.places, &source).await? {
                return Ok(ProviderPackage {
                    program: absolute(&program)?,
                    sha256: built.sha256,
                    locked: None,
                });
            }
        }
        let constraint = self.constraint()?;
        if let Some(package) = self.reusable(&constraint).await? {
            return Ok(package);
        }
        let _fetching = FETCHING.lock().await;
        // Another plan may have installed the package while this one waited.
        if let Some(package) = self.reusable(&constraint).await? {
            return Ok(package);
        }
        let borrowed = self.borrow(&constraint).await;
        if borrowed == Ok(true)
            && let Some(package) = self.reusable(&constraint).await?
        {
            return Ok(package);
        }
        let mut downloaded = self.download(&constraint).await;
        let found = self.find_local(&constraint).await?;
        if !matches!(found, LocalMatch::Verified(_)) {
            // A member has the package, so its failure says more than "not found" from a server.
            downloaded = borrowed.and(downloaded);
        }
        match (found, downloaded) {
            (LocalMatch::Rejected(location), downloaded) => {
                Err(self.hash_mismatch(&location, downloaded.err()))
            }
            (_, Err(error)) => Err(error),
            (LocalMatch::Verified(package), Ok(())) => Ok(package),
            (LocalMatch::Missing, Ok(())) => {
                let source = &self.wanted.source;
                let packages = self.packages()?;
                let request = self.request(source, &constraint);
                let servers = self.places.servers_for(source);
                let error = no_match_error(&self.places, &request, &packages, &servers);
                let Some(folder) = self.places.implied_folder_with(source)? else {
                    return Err(error);
                };
                let advice = format!(
                    "{}. To download another version, remove the provider from {}",
                    error.advice(),
                    folder.display()
                );
                Err(Error::permanent(error.message(), advice))
            }
        }
    }

    /// Builds the error for a package that the lock file does not allow. `download_error` is the
    /// reason why no other copy could be tried.
    fn hash_mismatch(&self, location: &Path, download_error: Option<Error>) -> Error {
        let platform = self.places.platform();
        let download = download_error.map_or_else(String::new, |error| {
            format!(", and downloading another copy failed: {}", error.message())
        });
        Error::permanent(
            format!(
                "the {platform} package {} matches none of the hashes in \
                 .terraform.lock.hcl{download}",
                location.display()
            ),
            format!(
                "if the lock file was written on another platform, add the hashes for {platform} \
                 with `tofu providers lock -platform={platform}`, or remove the provider's entry \
                 and run `anneal init` to trust this copy. Otherwise delete this copy, which may \
                 be damaged"
            ),
        )
    }

    fn sources(&self) -> Vec<Address> {
        let source = &self.wanted.source;
        [source.clone()]
            .into_iter()
            .chain(source.counterpart())
            .collect()
    }

    fn constraint(&self) -> Result<Constraint, Error> {
        let constraint = &self.wanted.constraint;
        match self.wanted.locked.as_ref().filter(|_| !self.wanted.upgrade) {
            None => Ok(constraint.clone()),
            Some(locked) if constraint.allows(&locked.version) => {
                Ok(Constraint::exactly(&locked.version))
            }
            Some(LockedVersion { version, .. }) => Err(Error::permanent(
                format!(
                    ".terraform.lock.hcl selects version {version}, but the configuration requires \
                     {constraint}"
                ),
                "run `anneal init -upgrade` to select another version",
            )),
        }
    }

    fn request(&self, source: &Address, constraint: &Constraint) -> InstallRequest {
        let hashes = constraint.exact().and_then(|it| self.locked_hashes(it));
        InstallRequest {
            locked_hashes: hashes.cloned().unwrap_or_default(),
            ..InstallRequest::new(source, constraint)
        }
    }

    /// Returns the local package that makes a download unnecessary, if there is one.
    async fn reusable(&self, constraint: &Constraint) -> Result<Option<ProviderPackage>, Error> {
        if !self.wanted.upgrade
            && let LocalMatch::Verified(package) = self.find_local(constraint).await?
        {
            return Ok(Some(package));
        }
        Ok(None)
    }

    /// Installs an acceptable package from another member. Returns whether a member had one.
    async fn borrow(&self, constraint: &Constraint) -> Result<bool, Error> {
        if self.wanted.upgrade {
            return Ok(false);
        }
        for source in self.sources() {
            let request = self.request(&source, constraint);
            let installed = self.places.peers().install(&self.places, &request).await?;
            if installed.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Downloads and installs the newest version that satisfies `constraint`. Tries the provider's
    /// registry addresses in order until the provider is found.
    async fn download(&self, constraint: &Constraint) -> Result<(), Error> {
        let hosts = &self.places.services().hosts;
        let is_redirected = hosts.contains_key(self.wanted.source.host());
        for source in self.sources() {
            // As in OpenTofu, a provider in a default directory is never downloaded. Such providers
            // are often private, and their address may name a host that is not a registry.
            if self.places.implied_folder_with(&source)?.is_some() {
                break;
            }
            let mut servers = self.places.servers_for(&source);
            // If a `host` block redirects one public registry, the other registry must not bypass
            // that block.
            if is_redirected && !hosts.contains_key(source.host()) {
                servers.retain(|server| *server != InstallMethod::Registry);
            }
            let request = self.request(&source, constraint);
            if from_servers(&self.places, &request, &servers)
                .await?
                .is_some()
            {
                break;
            }
        }
        Ok(())
    }

    fn packages(&self) -> Result<Vec<Package>, Error> {
        let mut packages = Vec::new();
        for source in self.sources() {
            packages.extend(self.places.packages(&source)?);
        }
        Ok(packages)
    }

    async fn find_local(&self, constraint: &Constraint) -> Result<LocalMatch, Error> {
        let (search, constraint) = (self.clone(), constraint.clone());
        run_blocking(move || search.verify_newest(&constraint)).await
    }

    fn verify_newest(&self, constraint: &Constraint) -> Result<LocalMatch, Error> {
        let mut packages = self.packages()?;
        let Some(newest) = newest(&self.places, constraint, &packages).cloned() else {
            return Ok(LocalMatch::Missing);
        };
        packages.retain(|it| (&it.version, &it.platform) == (&newest.version, &newest.platform));
        // Try unpacked packages first. Unpacking is slow, and any archive that was used before
        // already has an unpacked copy.
        packages.sort_by_key(|it| !matches!(it.form, PackageFormat::Unpacked(_)));
        let mut found = LocalMatch::Missing;
        for Package { version, form, .. } in packages {
            let (verified, location) = match form {
                PackageFormat::Unpacked(dir) => (self.verify(&version, &dir)?, dir),
                PackageFormat::Packed(zip) => (self.unpack(&version, &zip)?, zip),
                PackageFormat::Program(_) => continue,
            };
            match verified {
                Some(package) => return Ok(LocalMatch::Verified(package)),
                None => found = LocalMatch::Rejected(location),
            }
        }
        Ok(found)
    }

    /// Returns the hashes of the lock file for `version`, or `None` if any package is allowed.
    fn locked_hashes(&self, version: &Version) -> Option<&BTreeSet<String>> {
        let locked = self.wanted.locked.as_ref()?;
        Some(&locked.hashes).filter(|hashes| locked.version == *version && !hashes.is_empty())
    }

    /// Returns `true` if the lock file allows the package whose files have the `h1:` hash
    /// `contents`.
    ///
    /// If the lock file lists no hashes for `version`, any package is allowed. Otherwise the list
    /// must contain either `contents` or the `zh:` hash of the package's original zip archive.
    fn is_allowed(&self, version: &Version, contents: &str) -> bool {
        self.locked_hashes(version).is_none_or(|hashes| {
            let archives = Provenance::read(&self.places, contents).archives;
            is_locked(hashes, contents, &archives)
        })
    }

    fn unpack(&self, version: &Version, zip: &Path) -> Result<Option<ProviderPackage>, Error> {
        let (places, source) = (&self.places, &self.wanted.source);
        let sha256 = places.digests().sha256_of(zip)?;
        let staged = StagedPackage::unpack(zip, &zip.display(), source, &places.install_dir())?;
        Provenance::record(places, &staged.contents, sha256, &[]);
        if !self.is_allowed(version, &staged.contents) {
            return Ok(None);
        }
        let request = self.request(source, &Constraint::exactly(version));
        let program = commit_staged(places, &request, version, staged)?.program;
        self.verify(version, program.parent().unwrap_or(&program))
    }

    fn verify(&self, version: &Version, dir: &Path) -> Result<Option<ProviderPackage>, Error> {
        let files = Listing::read(&self.places, dir)?;
        let contents = files.contents();
        let Some((name, program)) = files.executable(&self.wanted.source) else {
            return Ok(None);
        };
        if !self.is_allowed(version, &contents) {
            return Ok(None);
        }
        let listed = Provenance::read(&self.places, &contents).listed.into_iter();
        let mut hashes = self.locked_hashes(version).cloned().unwrap_or_default();
        hashes.extend(
            listed
                .map(|digest| format!("zh:{digest}"))
                .chain([contents]),
        );
        let version = version.clone();
        Ok(Some(ProviderPackage {
            program: absolute(dir)?.join(name),
            sha256: program.sha256.clone(),
            locked: Some(LockedVersion { version, hashes }),
        }))
    }
}

fn absolute(path: &Path) -> Result<PathBuf, Error> {
    fs::canonicalize(path).map_err(|error| Error::from_io("read", path, &error))
}
