//! Folders of providers as Terraform lays them out, unpacked and packed.
//!
//! `HOST/NAMESPACE/TYPE/VERSION/OS_ARCH/terraform-provider-TYPE…`, and
//! `HOST/NAMESPACE/TYPE/terraform-provider-TYPE_VERSION_OS_ARCH.zip`.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use semver::Version;

use super::address::Address;
use super::error::Error;
use super::platform::Platform;

/// One version of a provider for one platform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Package {
    pub(super) version: Version,
    pub(super) platform: Platform,
    pub(super) form: Form,
}

/// How a package lies there, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// The directory of the program.
    Unpacked(PathBuf),
    /// The zip file.
    Packed(PathBuf),
    /// The program alone, beside what has nothing to do with it.
    Program(PathBuf),
}

/// Where a package lies in a folder once it is unpacked.
pub(super) fn place(folder: &Path, source: &Address, version: &Version, on: &Platform) -> PathBuf {
    let versions = folder.join(source.path());
    versions.join(version.to_string()).join(on.to_string())
}

/// All packages of a provider in a folder, for any platform; none if there is no such folder.
pub(super) fn packages(folder: &Path, source: &Address) -> Result<Vec<Package>, Error> {
    let mut found = Vec::new();
    for entry in entries(&folder.join(source.path()))? {
        let Some(name) = entry.file_name().and_then(|name| name.to_str()) else {
            continue;
        };
        if let Some((version, platform)) = packed_name(name, source) {
            let form = Form::Packed(entry);
            found.push(Package {
                version,
                platform,
                form,
            });
        } else if let Ok(version) = Version::parse(name) {
            for dir in entries(&entry)? {
                let name = dir.file_name().and_then(|name| name.to_str());
                let platform = name.and_then(Platform::parse);
                if let (Some(platform), Some(_)) = (platform, program_in(&dir, source)?) {
                    found.push(Package {
                        version: version.clone(),
                        platform,
                        form: Form::Unpacked(dir),
                    });
                }
            }
        }
    }
    Ok(found)
}

/// Packages that lie in a folder without any layout, as they are downloaded or built; or the one that this file is. A program
/// whose name has no version is of the version that is asked for.
pub(super) fn loose(
    folder: &Path,
    source: &Address,
    asked: Option<&Version>,
) -> Result<Vec<Package>, Error> {
    let files = match folder.is_file() {
        true => vec![folder.to_owned()],
        false => entries(folder)?,
    };
    let mut found = Vec::new();
    for file in files.into_iter().filter(|file| file.is_file()) {
        let Some(name) = file.file_name().and_then(|name| name.to_str()) else {
            continue;
        };
        if let Some((version, platform)) = packed_name(name, source) {
            let form = Form::Packed(file);
            found.push(Package {
                version,
                platform,
                form,
            });
        } else if is_program_name(name, source) && !name.ends_with(".zip") {
            let version = program_version(name, source).or_else(|| asked.cloned());
            let version = version.ok_or_else(|| {
                let message = format!("the name of {} says no version", file.display());
                Error::lasting(message, format!("name it: {source}@1.0.0"))
            })?;
            found.push(Package {
                version,
                platform: Platform::this(),
                form: Form::Program(file),
            });
        }
    }
    Ok(found)
}

/// The version in the name of a program: `terraform-provider-aws_v5.1.0_x5`.
fn program_version(name: &str, source: &Address) -> Option<Version> {
    let rest = name.strip_prefix(&source.program())?.strip_prefix("_v")?;
    Version::parse(rest.split('_').next()?).ok()
}

/// All providers that a folder has something of.
pub(super) fn sources(folder: &Path) -> Result<Vec<Address>, Error> {
    let mut found = Vec::new();
    for host in entries(folder)? {
        for namespace in entries(&host)? {
            for kind in entries(&namespace)? {
                let names = [&host, &namespace, &kind].map(|dir| dir.file_name()?.to_str());
                let [Some(host), Some(namespace), Some(kind)] = names else {
                    continue;
                };
                found.extend(format!("{host}/{namespace}/{kind}").parse::<Address>());
            }
        }
    }
    Ok(found)
}

/// What the name of a zip file says of the package in it.
pub(super) fn packed_name(name: &str, source: &Address) -> Option<(Version, Platform)> {
    let name = name.strip_suffix(".zip")?;
    let rest = name.strip_prefix(&source.program())?.strip_prefix('_')?;
    let (version, platform) = rest.split_once('_')?;
    Some((Version::parse(version).ok()?, Platform::parse(platform)?))
}

/// The program of a provider in the directory of its package: the first by name, as Terraform takes it.
pub(super) fn program_in(dir: &Path, source: &Address) -> Result<Option<PathBuf>, Error> {
    let is_program = |path: &PathBuf| {
        let name = path.file_name().and_then(|name| name.to_str());
        name.is_some_and(|name| is_program_name(name, source)) && path.is_file()
    };
    Ok(entries(dir)?.into_iter().find(is_program))
}

/// Whether a file with this name is the provider's program.
pub(super) fn is_program_name(name: &str, source: &Address) -> bool {
    let rest = name.strip_prefix(&source.program());
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['_', '.']))
}

/// What is in a directory, ordered by name; nothing if it is none.
fn entries(dir: &Path) -> Result<Vec<PathBuf>, Error> {
    let listed = fs::read_dir(dir).and_then(|entries| {
        let paths = entries.map(|entry| entry.map(|entry| entry.path()));
        paths.collect::<io::Result<Vec<_>>>()
    });
    let mut found = match listed {
        Ok(found) => found,
        Err(error) if is_no_directory(&error) => Vec::new(),
        Err(error) => return Err(Error::of_path("look into", dir, &error)),
    };
    found.sort();
    Ok(found)
}

fn is_no_directory(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
    )
}
