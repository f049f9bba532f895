//! Which version of a provider is taken, and the program that this is.

use std::path::PathBuf;

use semver::{Prerelease, Version};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use super::address::Address;
use super::constraint::Constraint;
use super::error::Error;
use super::folder::{self, Form, Package};
use super::obtain::{Wish, another, from_servers, newest, none_known, nowhere, take};
use super::places::Places;

/// One provider is fetched at a time: whoever else wants the same one then finds it in its folder.
static FETCHING: Mutex<()> = Mutex::const_new(());

/// A provider that was chosen once, and stays the same on all hosts until another is chosen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chosen {
    /// Its full name.
    pub source: Address,
    /// Its version; 0.0.0-dev for one that its developer builds.
    pub version: Version,
    /// The SHA-256 of its program, in small hexadecimal digits.
    pub sha256: String,
}

/// Chooses a provider: the one that was chosen before as long as it fits, else the newest that there is for this platform.
/// Servers are asked only if no folder has one that fits. What settings name as `dev_overrides` goes before all.
///
/// # Errors
/// If there is none that fits. The message names those that there are.
pub async fn choose(
    places: &Places,
    source: &Address,
    constraint: &Constraint,
    before: Option<&Chosen>,
) -> Result<Chosen, Error> {
    let wish = Wish {
        source: source.clone(),
        constraint: constraint.clone(),
        sha256: None,
        replace: false,
    };
    let fits = |before: &&Chosen| before.source == *source && constraint.allows(&before.version);
    let chosen = match (overridden(places, source).await, before.filter(fits)) {
        (Ok(None), Some(before)) => Ok(before.clone()),
        (Ok(None), None) => choose_anew(places, &wish).await,
        (Ok(Some((_, built))), _) => Ok(built),
        (Err(error), _) => Err(error),
    };
    chosen.map_err(|error| error.about(source))
}

/// The program of a chosen provider, with exactly the digest that was chosen, wherever it is.
///
/// # Errors
/// If there is none, or only others of the same version.
pub async fn executable(places: &Places, chosen: &Chosen) -> Result<PathBuf, Error> {
    let program = match overridden(places, &chosen.source).await {
        Ok(Some((program, built))) if built == *chosen => return Ok(program),
        Ok(_) if chosen.version == built_version() => Err(Error::lasting(
            "its developer has built another since it was chosen",
            "submit the stack again to choose that one",
        )),
        Ok(_) => same(places, chosen).await,
        Err(error) => Err(error),
    };
    program.map_err(|error| error.about(format!("{} {}", chosen.source, chosen.version)))
}

/// Runs what waits for disks, and may do so for long, where nothing else waits for it.
pub(super) async fn aside<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|error| Err(Error::passing(format!("it was given up: {error}"), "")))
}

/// The version of what its developer builds.
fn built_version() -> Version {
    Version {
        pre: Prerelease::new("dev").expect("it is a word"),
        ..Version::new(0, 0, 0)
    }
}

/// The program that settings name in place of any version, as it is now.
async fn overridden(places: &Places, source: &Address) -> Result<Option<(PathBuf, Chosen)>, Error> {
    let (places, source) = (places.clone(), source.clone());
    aside(move || {
        let Some(program) = places.override_of(&source)? else {
            return Ok(None);
        };
        let built = Chosen {
            source,
            version: built_version(),
            sha256: places.digests().of(&program)?,
        };
        Ok(Some((program, built)))
    })
    .await
}

async fn choose_anew(places: &Places, wish: &Wish) -> Result<Chosen, Error> {
    if let Some(chosen) = newest_here(places, wish).await? {
        return Ok(chosen);
    }
    if let Some(chosen) = places.others().newest(wish).await {
        return Ok(chosen);
    }
    let servers = places.servers_for(&wish.source);
    let _fetching = FETCHING.lock().await;
    if let Some(chosen) = newest_here(places, wish).await? {
        return Ok(chosen);
    }
    match from_servers(places, wish, &servers).await? {
        Some(installed) => Ok(installed.chosen),
        None => {
            let packages = places.packages(&wish.source)?;
            Err(none_known(places, wish, &packages, &servers))
        }
    }
}

/// The newest that fits in the folders of this host.
async fn newest_here(places: &Places, wish: &Wish) -> Result<Option<Chosen>, Error> {
    let (places, wish) = (places.clone(), wish.clone());
    aside(move || {
        let packages = places.packages(&wish.source)?;
        let Some(newest) = newest(&places, &wish.constraint, &packages) else {
            return Ok(None);
        };
        chosen_of(&places, &wish, newest).map(Some)
    })
    .await
}

/// What the choice of a package of this host is.
fn chosen_of(places: &Places, wish: &Wish, package: &Package) -> Result<Chosen, Error> {
    let program = match &package.form {
        Form::Unpacked(dir) => folder::program_in(dir, &wish.source)?,
        _ => return Ok(take(places, wish, package)?.chosen),
    };
    let program =
        program.ok_or_else(|| Error::passing("its program has just been removed", "try again"))?;
    Ok(Chosen {
        source: wish.source.clone(),
        version: package.version.clone(),
        sha256: places.digests().of(&program)?,
    })
}

async fn same(places: &Places, chosen: &Chosen) -> Result<PathBuf, Error> {
    let other = match same_here(places, chosen).await? {
        Ok(program) => return Ok(program),
        Err(other) => other,
    };
    // Whoever needs it may give up before it has come. The next attempt finds it then.
    let (places, chosen) = (places.clone(), chosen.clone());
    let fetched = tokio::spawn(async move { fetched(&places, &chosen, other).await });
    fetched.await.unwrap_or_else(|error| {
        let message = format!("it was given up: {error}");
        Err(Error::passing(message, ""))
    })
}

/// The chosen program, from other members or from a server. `other`: what there is of its version here is not it.
async fn fetched(places: &Places, chosen: &Chosen, other: Option<Error>) -> Result<PathBuf, Error> {
    let _fetching = FETCHING.lock().await;
    if let Ok(program) = same_here(places, chosen).await? {
        return Ok(program);
    }
    let others = places.others();
    let lent = others.take(places, chosen).await;
    if let Ok(Some(installed)) = lent {
        return Ok(installed.program);
    }
    let servers = places.servers_for(&chosen.source);
    let wish = wish_for(chosen);
    let error = match from_servers(places, &wish, &servers).await {
        Ok(Some(installed)) => return Ok(installed.program),
        Ok(None) => other.unwrap_or_else(|| nowhere(places, &wish, &servers)),
        Err(error) => error,
    };
    // One that has it may be back soon.
    lent?;
    Err(others.lack_it(chosen, error))
}

/// The newest that fits in the folders of this host, for others that lack it. One that is damaged does not count.
///
/// # Errors
/// If the folders can't be read.
pub async fn here(
    places: &Places,
    source: &Address,
    constraint: &Constraint,
) -> Result<Option<Chosen>, Error> {
    let wish = Wish {
        source: source.clone(),
        constraint: constraint.clone(),
        sha256: None,
        replace: false,
    };
    let places = places.clone();
    aside(move || {
        let mut packages = places.packages(&wish.source)?;
        while let Some(package) = newest(&places, &wish.constraint, &packages).cloned() {
            match chosen_of(&places, &wish, &package) {
                Ok(chosen) => return Ok(Some(chosen)),
                Err(error) => tracing::debug!(%error, ?package, "it can't be lent"),
            }
            packages.retain(|other| *other != package);
        }
        Ok(None)
    })
    .await
}

/// The program of a chosen provider, if it is in the folders of this host.
///
/// # Errors
/// If they can't be read.
pub async fn program_here(places: &Places, chosen: &Chosen) -> Result<Option<PathBuf>, Error> {
    Ok(same_here(places, chosen).await?.ok())
}

pub(super) fn wish_for(chosen: &Chosen) -> Wish {
    Wish {
        source: chosen.source.clone(),
        constraint: Constraint::exactly(&chosen.version),
        sha256: Some(chosen.sha256.clone()),
        replace: false,
    }
}

/// The chosen program in the folders of this host; else why what is there of its version is not it.
async fn same_here(
    places: &Places,
    chosen: &Chosen,
) -> Result<Result<PathBuf, Option<Error>>, Error> {
    let (places, chosen) = (places.clone(), chosen.clone());
    aside(move || {
        let mut other = None;
        let packages = places.packages(&chosen.source)?.into_iter();
        let of_this_version = packages.filter(|package| {
            package.platform == *places.platform() && package.version == chosen.version
        });
        for package in of_this_version {
            let Form::Unpacked(dir) = &package.form else {
                match take(&places, &wish_for(&chosen), &package) {
                    Ok(installed) => return Ok(Ok(installed.program)),
                    Err(error) => other = Some(error),
                }
                continue;
            };
            let Some(program) = folder::program_in(dir, &chosen.source)? else {
                continue;
            };
            let sha256 = places.digests().of(&program)?;
            if sha256 == chosen.sha256 {
                return Ok(Ok(program));
            }
            let what = program.display().to_string();
            other = Some(another(&what, &sha256, &chosen.sha256));
        }
        Ok(Err(other))
    })
    .await
}
