//! Asks the registry that a provider's address names: the provider registry protocol.

use reqwest::Url;
use semver::Version;
use serde::Deserialize;

use super::address::Address;
use super::error::Error;
use super::fetch::{Document, document, shown};
use super::platform::Platform;
use super::server::{Archive, Expected, Offer};
use super::settings::{PROVIDERS_SERVICE, Services, Token};
#[cfg(feature = "openpgp")]
use super::signature::{SignatureError, verify};

/// The versions of the protocol between a provider and its host that are spoken here.
const SPOKEN: [&str; 2] = ["5", "6"];
/// What to do about a registry that contradicts itself.
const ASK: &str = "don't use this package: ask whoever runs the registry";

#[derive(Deserialize)]
struct Versions {
    versions: Vec<Known>,
}

#[derive(Deserialize)]
struct Known {
    version: String,
    #[serde(default)]
    protocols: Vec<String>,
    #[serde(default)]
    platforms: Vec<Os>,
}

#[derive(Deserialize)]
struct Os {
    os: String,
    arch: String,
}

#[derive(Deserialize)]
struct Package {
    filename: String,
    download_url: String,
    shasum: String,
    #[serde(default)]
    shasums_url: String,
    #[serde(default)]
    shasums_signature_url: String,
    #[serde(default)]
    signing_keys: Keys,
}

#[derive(Default, Deserialize)]
struct Keys {
    #[serde(default)]
    gpg_public_keys: Vec<Key>,
}

#[derive(Deserialize)]
struct Key {
    ascii_armor: String,
}

pub(super) async fn offers(services: &Services, source: &Address) -> Result<Vec<Offer>, Error> {
    let url = below(&service(services, source).await?, source, &["versions"]);
    let Some(versions) = document(&url, token(services, source)).await? else {
        return Ok(Vec::new());
    };
    let known = versions.json::<Versions>()?.versions;
    let known = known
        .into_iter()
        .filter(|known| is_spoken(&known.protocols));
    let offers = known.filter_map(|known| {
        let platforms = known.platforms.into_iter().map(|on| Platform {
            os: on.os,
            arch: on.arch,
        });
        Some(Offer {
            version: Version::parse(&known.version).ok()?,
            platforms: platforms.collect(),
        })
    });
    Ok(offers.collect())
}

/// Whether one of these, `5.0`, is spoken here. Old providers speak older ones only.
fn is_spoken(protocols: &[String]) -> bool {
    let major = |protocol: &str| protocol.split('.').next().unwrap_or_default().to_owned();
    protocols.is_empty() || protocols.iter().any(|one| SPOKEN.contains(&&*major(one)))
}

pub(super) async fn archive(
    services: &Services,
    source: &Address,
    version: &Version,
    platform: &Platform,
) -> Result<Option<Archive>, Error> {
    let version = version.to_string();
    let path = [&*version, "download", &platform.os, &platform.arch];
    let url = below(&service(services, source).await?, source, &path);
    let Some(found) = document(&url, token(services, source)).await? else {
        return Ok(None);
    };
    let package: Package = found.json()?;
    let signed_by = signed(&found, &package, token(services, source)).await?;
    let url = found.refers_to(&package.download_url)?;
    Ok(Some(Archive {
        token: token(services, source)
            .filter(|_| url.origin() == found.url.origin())
            .cloned(),
        url,
        expected: Expected {
            packed: vec![package.shasum.to_lowercase()],
            contents: Vec::new(),
        },
        signed_by,
    }))
}

/// Checks that the list of digests has this package, and who has signed that list. A registry that names no keys vouches for
/// its packages by its own certificate alone.
async fn signed(
    found: &Document,
    package: &Package,
    token: Option<&Token>,
) -> Result<Option<String>, Error> {
    let keys = &package.signing_keys.gpg_public_keys;
    if keys.is_empty() {
        return Ok(None);
    }
    let list = referred(found, &package.shasums_url, token).await?;
    let signature = referred(found, &package.shasums_signature_url, token).await?;
    let keys: Vec<&str> = keys.iter().map(|key| key.ascii_armor.as_str()).collect();
    let key = signing_key(&list, &signature, &keys)?;
    let is_listed = String::from_utf8_lossy(&list.text).lines().any(|line| {
        let mut words = line.split_whitespace();
        let sha256 = words.next().unwrap_or_default();
        let name = words.next().map(|name| name.trim_start_matches('*'));
        sha256.eq_ignore_ascii_case(&package.shasum) && name == Some(&package.filename)
    });
    if is_listed {
        return Ok(Some(key));
    }
    let message = format!(
        "{} has no {} with the digest {}",
        shown(&list.url),
        package.filename,
        package.shasum
    );
    Err(Error::lasting(message, ASK))
}

/// Returns the ID of the key that signed the checksum list.
#[cfg(feature = "openpgp")]
fn signing_key(list: &Document, signature: &Document, keys: &[&str]) -> Result<String, Error> {
    verify(&list.text, &signature.text, keys).map_err(|error| {
        let message = match error {
            SignatureError::NoMatchingKey => format!(
                "none of the registry's keys has signed {} (or in a way that is not known here: RSA and Ed25519 are, with SHA-2)",
                shown(&list.url)
            ),
            SignatureError::RevokedKey(id) => {
                format!("{} is signed by the revoked key {id}", shown(&list.url))
            }
        };
        Error::lasting(message, ASK)
    })
}

/// Rejects every signed package, because this build cannot verify signatures.
#[cfg(not(feature = "openpgp"))]
fn signing_key(list: &Document, _signature: &Document, _keys: &[&str]) -> Result<String, Error> {
    let message = format!(
        "cannot verify the signature of {}: this build of Anneal has no OpenPGP support",
        shown(&list.url)
    );
    Err(Error::lasting(
        message,
        "use a release build (`make build`), or build with `--features openpgp`",
    ))
}

async fn referred(found: &Document, text: &str, token: Option<&Token>) -> Result<Document, Error> {
    let url = found.refers_to(text)?;
    let token = token.filter(|_| url.origin() == found.url.origin());
    document(&url, token).await?.ok_or_else(|| {
        let message = format!(
            "{} refers to {}, which is not there",
            shown(&found.url),
            shown(&url)
        );
        Error::lasting(message, ASK)
    })
}

/// Where a registry's service for providers is: settings may say it, else the registry does.
async fn service(services: &Services, source: &Address) -> Result<Url, Error> {
    let host = source.host();
    if let Some(url) = services.providers.get(host) {
        return Ok(url.clone());
    }
    let text = format!("https://{host}/.well-known/terraform.json");
    let none = || {
        let message = format!("{host} is no registry of providers");
        Error::lasting(message, "check the address of the provider")
    };
    let url = Url::parse(&text).map_err(|_| none())?;
    let found = document(&url, token(services, source))
        .await?
        .ok_or_else(none)?;
    let offered: serde_json::Value = found.json()?;
    let service = offered[PROVIDERS_SERVICE].as_str().ok_or_else(none)?;
    found.refers_to(service)
}

fn below(service: &Url, source: &Address, path: &[&str]) -> Url {
    let mut url = service.clone();
    if let Ok(mut segments) = url.path_segments_mut() {
        segments.pop_if_empty();
        segments.extend([source.namespace(), source.kind()]);
        segments.extend(path);
    }
    url
}

fn token<'a>(services: &'a Services, source: &Address) -> Option<&'a Token> {
    services.tokens.get(source.host())
}
