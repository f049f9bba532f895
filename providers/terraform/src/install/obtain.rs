//! Puts providers into Anneal's own folder, from other folders and from servers.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use reqwest::Url;
use semver::Version;

use super::address::Address;
use super::choose::{Chosen, aside};
use super::constraint::Constraint;
use super::error::Error;
use super::fetch::{download, read_url, shown};
use super::folder::{self, Form, Package};
use super::known::{none_fits, not_among, offered};
use super::places::Places;
use super::server::{self, Archive, Expected, Offer};
use super::settings::Method;
use super::staged::{Room, Staged, Taken};

/// A mirror says only one by one for which platforms its versions are. So many are asked for.
const VERSIONS_ASKED_MAX: usize = 10;

/// One package is taken at a time: whoever else wants the same one then finds it in its place.
static TAKING: Mutex<()> = Mutex::new(());

/// Where to take a provider from, other than what settings say.
#[derive(Clone, Debug, PartialEq)]
pub enum Origin {
    /// A folder in one of Terraform's layouts, or one with the packed provider or its program, or the packed file itself.
    Folder(PathBuf),
    /// A server that speaks Terraform's protocol for mirrors.
    Mirror(Url),
}

impl Origin {
    /// Reads a path or a URL.
    ///
    /// # Errors
    /// If a program must not come from that URL, since others could change it on its way.
    pub fn parse(text: &str) -> Result<Self, Error> {
        if !text.contains("://") {
            return Ok(Self::Folder(text.into()));
        }
        let url = read_url(text);
        url.map(Self::Mirror)
            .map_err(|why| Error::lasting(why, "name a folder, or the https:// of a mirror"))
    }
}

/// A provider in Anneal's own folder.
#[derive(Clone, Debug, PartialEq)]
pub struct Installed {
    /// Which it is.
    pub chosen: Chosen,
    /// Its program.
    pub program: PathBuf,
    /// The id of the OpenPGP key that vouches for it, if a registry has named one.
    pub signed_by: Option<String>,
}

impl Installed {
    fn new(wish: &Wish, version: &Version, sha256: String, program: PathBuf) -> Self {
        let chosen = Chosen {
            source: wish.source.clone(),
            version: version.clone(),
            sha256,
        };
        Self {
            chosen,
            program,
            signed_by: None,
        }
    }
}

/// What is wanted.
#[derive(Clone, Debug)]
pub(super) struct Wish {
    pub(super) source: Address,
    pub(super) constraint: Constraint,
    /// Exactly this program.
    pub(super) sha256: Option<String>,
    /// Whether it may take the place of another program of the same version.
    pub(super) replace: bool,
}

/// Puts the newest fitting version of a provider into Anneal's own folder, whole or not at all. Without an origin it comes
/// from where settings say, and servers are asked only if no folder has one that fits.
///
/// # Errors
/// If there is none that fits, if it is not what it should be, or if there is no room for it.
pub async fn install(
    places: &Places,
    source: &Address,
    constraint: &Constraint,
    from: Option<&Origin>,
) -> Result<Installed, Error> {
    let wish = Wish {
        source: source.clone(),
        constraint: constraint.clone(),
        sha256: None,
        replace: true,
    };
    let installed = match from {
        Some(Origin::Folder(folder)) => {
            let (places, folder) = (places.clone(), folder.clone());
            aside(move || from_folder(&places, &wish, &folder)).await
        }
        Some(Origin::Mirror(url)) => {
            let mirror = [Method::Mirror(url.clone())];
            let found = from_servers(places, &wish, &mirror).await;
            found.and_then(|found| found.ok_or_else(|| nowhere(places, &wish, &mirror)))
        }
        None => by_settings(places, wish).await,
    };
    installed.map_err(|error| error.about(source))
}

/// What is in Anneal's own folder for this platform, by name and version.
///
/// # Errors
/// If the folder cannot be read.
pub async fn installed(places: &Places) -> Result<Vec<Installed>, Error> {
    let places = places.clone();
    aside(move || {
        let own = places.own();
        let mut found = Vec::new();
        for source in folder::sources(&own)? {
            let mut packages = folder::packages(&own, &source)?;
            packages.sort_by(|one, other| one.version.cmp(&other.version));
            for package in packages {
                let Form::Unpacked(dir) = &package.form else {
                    continue;
                };
                let program = folder::program_in(dir, &source)?;
                let is_for_this = package.platform == *places.platform();
                if let Some(program) = program.filter(|_| is_for_this) {
                    found.push(Installed {
                        chosen: Chosen {
                            source: source.clone(),
                            version: package.version,
                            sha256: places.digests().of(&program)?,
                        },
                        program,
                        signed_by: None,
                    });
                }
            }
        }
        Ok(found)
    })
    .await
}

async fn by_settings(places: &Places, wish: Wish) -> Result<Installed, Error> {
    let (here, wanted) = (places.clone(), wish.clone());
    let local = aside(move || {
        let packages = here.others_packages(&wanted.source)?;
        let newest = newest(&here, &wanted.constraint, &packages);
        newest
            .map(|package| take(&here, &wanted, package))
            .transpose()
    });
    if let Some(installed) = local.await? {
        return Ok(installed);
    }
    let servers = places.servers_for(&wish.source);
    if let Some(installed) = from_servers(places, &wish, &servers).await? {
        return Ok(installed);
    }
    // What is there already will do if nobody else has any.
    let wish = Wish {
        replace: false,
        ..wish
    };
    let places = places.clone();
    aside(move || {
        let packages = places.packages(&wish.source)?;
        match newest(&places, &wish.constraint, &packages) {
            Some(package) => take(&places, &wish, package),
            None => Err(none_known(&places, &wish, &packages, &servers)),
        }
    })
    .await
}

/// Why nothing fits of what is in folders, and no server knows the provider.
pub(super) fn none_known(
    places: &Places,
    wish: &Wish,
    packages: &[Package],
    servers: &[Method],
) -> Error {
    if packages.is_empty() {
        return nowhere(places, wish, servers);
    }
    none_fits(&wish.constraint, places.platform(), &offered(packages))
}

fn from_folder(places: &Places, wish: &Wish, folder: &Path) -> Result<Installed, Error> {
    let shown = folder.display().to_string();
    if !folder.exists() {
        let message = format!("there is no {shown}");
        return Err(Error::lasting(message, "name the folder that has it"));
    }
    let mut packages = folder::packages(folder, &wish.source)?;
    packages.extend(folder::loose(
        folder,
        &wish.source,
        wish.constraint.exact(),
    )?);
    if packages.is_empty() {
        return Err(not_among(&wish.source, &folder::sources(folder)?, &shown));
    }
    let newest = newest(places, &wish.constraint, &packages);
    let newest = newest
        .ok_or_else(|| none_fits(&wish.constraint, places.platform(), &offered(&packages)))?;
    take(places, wish, newest)
}

/// The newest package that fits; of several the first.
pub(super) fn newest<'a>(
    places: &Places,
    constraint: &Constraint,
    packages: &'a [Package],
) -> Option<&'a Package> {
    let fits = |package: &&Package| {
        package.platform == *places.platform() && constraint.allows(&package.version)
    };
    // `max_by` would take the last.
    let fitting = packages.iter().filter(fits).rev();
    fitting.max_by(|one, other| one.version.cmp(&other.version))
}

/// Puts a package of a folder into Anneal's own.
pub(super) fn take(places: &Places, wish: &Wish, package: &Package) -> Result<Installed, Error> {
    let _taking = TAKING.lock().unwrap_or_else(PoisonError::into_inner);
    let own = places.own();
    let place = folder::place(&own, &wish.source, &package.version, places.platform());
    let there = folder::program_in(&place, &wish.source)?;
    if let Some(program) = there.filter(|_| !wish.replace) {
        let sha256 = places.digests().of(&program)?;
        if wish.sha256.as_ref().is_none_or(|wanted| *wanted == sha256) {
            return Ok(Installed::new(wish, &package.version, sha256, program));
        }
    }
    let staged = match &package.form {
        Form::Unpacked(dir) => Staged::copy(dir, &wish.source, &own),
        Form::Packed(zip) => Staged::unpack(zip, &zip.display(), &wish.source, &own),
        Form::Program(program) => Staged::copy_program(program, &wish.source, &own),
    };
    keep(places, wish, &package.version, staged?)
}

pub(super) fn keep(
    places: &Places,
    wish: &Wish,
    version: &Version,
    staged: Staged,
) -> Result<Installed, Error> {
    let sha256 = staged.sha256.clone();
    if let Some(wanted) = wish.sha256.as_ref().filter(|wanted| **wanted != sha256) {
        return Err(another(
            &format!("what there is of {version}"),
            &sha256,
            wanted,
        ));
    }
    let place = folder::place(&places.own(), &wish.source, version, places.platform());
    let digests = places.digests();
    let put = staged.put(&place, &wish.source, wish.replace, &|there| {
        digests.of(there)
    })?;
    let program = put.map_err(|Taken| {
        let message = format!(
            "another program of the same version is in {}",
            place.display()
        );
        let advice = "`anneal provider install` puts the one that is asked for there in its place";
        Error::lasting(message, advice)
    })?;
    digests.remember(&program, &sha256);
    Ok(Installed::new(wish, version, sha256, program))
}

/// A program that is not the one that was chosen.
pub(super) fn another(what: &str, sha256: &str, wanted: &str) -> Error {
    Error::lasting(
        format!(
            "{what} is another program (SHA-256 {sha256}) than the one that was chosen ({wanted})"
        ),
        "install the one that was chosen (anneal provider install SOURCE@VERSION --from), or ask for another version",
    )
}

/// The newest fitting version of all that servers offer; none if they don't know the provider.
pub(super) async fn from_servers(
    places: &Places,
    wish: &Wish,
    servers: &[Method],
) -> Result<Option<Installed>, Error> {
    let mut offers: Vec<(&Method, Offer)> = Vec::new();
    for server in servers {
        let found = server::offers(server, places.services(), &wish.source).await?;
        offers.extend(found.into_iter().map(|offer| (server, offer)));
    }
    if offers.is_empty() {
        return Ok(None);
    }
    // Stable: of the same version the first server's is taken.
    offers.sort_by(|(_, one), (_, other)| other.version.cmp(&one.version));
    let platform = places.platform();
    let fits = |(_, offer): &&(&Method, Offer)| {
        let is_for_this = offer.platforms.is_empty() || offer.platforms.contains(platform);
        is_for_this && wish.constraint.allows(&offer.version)
    };
    for (server, offer) in offers.iter().filter(fits).take(VERSIONS_ASKED_MAX) {
        let (services, version) = (places.services(), &offer.version);
        let found = server::archive(server, services, &wish.source, version, platform).await?;
        if let Some(archive) = found {
            return fetch(places, wish, version, archive).await.map(Some);
        }
    }
    let offers: Vec<Offer> = offers.into_iter().map(|(_, offer)| offer).collect();
    Err(none_fits(&wish.constraint, platform, &offers))
}

/// No folder and no server has anything of the provider.
pub(super) fn nowhere(places: &Places, wish: &Wish, servers: &[Method]) -> Error {
    let asked = servers.iter().map(|server| match server {
        Method::Mirror(url) => format!("{} does not know it", shown(url)),
        _ => format!("{} does not know it", wish.source.host()),
    });
    let asked: Vec<_> = asked.collect();
    let message = match asked.is_empty() {
        true => format!("it is not in {}", places.looked_in(&wish.source)),
        false => asked.join(", and "),
    };
    Error::lasting(
        message,
        format!(
            "check its name, or install it from a folder or a mirror: anneal provider install {} --from DIR|URL",
            wish.source
        ),
    )
}

async fn fetch(
    places: &Places,
    wish: &Wish,
    version: &Version,
    archive: Archive,
) -> Result<Installed, Error> {
    let own = places.own();
    let room = aside(move || Room::within(&own)).await?;
    let zip = room.path().join("package.zip");
    let sha256 = download(&archive.url, archive.token.as_ref(), &zip).await?;
    let (places, wish, version) = (places.clone(), wish.clone(), version.clone());
    let signed_by = archive.signed_by.clone();
    let installed = aside(move || {
        let is_packed_right = archive.expected.packed.contains(&sha256);
        if !is_packed_right && archive.expected.contents.is_empty() {
            check(&archive, &archive.expected.packed, &sha256)?;
        }
        let staged = Staged::unpack(&zip, &shown(&archive.url), &wish.source, &places.own())?;
        if !is_packed_right {
            check(&archive, &archive.expected.contents, &staged.contents)?;
        }
        drop(room);
        keep(&places, &wish, &version, staged)
    });
    Ok(Installed {
        signed_by,
        ..installed.await?
    })
}

/// Refuses what has none of the expected digests, if there are any.
fn check(archive: &Archive, expected: &[String], digest: &String) -> Result<(), Error> {
    let Expected { packed, contents } = &archive.expected;
    if expected.contains(digest) || packed.is_empty() && contents.is_empty() {
        return Ok(());
    }
    let wanted = expected.join(" or ");
    Err(Error::lasting(
        format!(
            "{} has the digest {digest}, and should have {wanted}",
            shown(&archive.url)
        ),
        "don't use it: try again, and if it stays so, ask whoever runs the server",
    ))
}
