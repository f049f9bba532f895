//! A client for Terraform's provider registry protocol.

use reqwest::Url;
use semver::Version;
use serde::Deserialize;

use super::address::Address;
use super::error::Error;
use super::fetch::{Document, document, redacted_url};
use super::platform::Platform;
use super::server::{Archive, ExpectedDigests, Offer};
use super::settings::{PROVIDERS_SERVICE, Services, Token};
#[cfg(feature = "openpgp")]
use super::signature::{SignatureError, verify};

/// The supported major versions of the plugin protocol.
const SUPPORTED_PROTOCOLS: [&str; 2] = ["5", "6"];
/// The suggested fix when a registry's metadata is inconsistent.
const REGISTRY_HINT: &str = "do not use this package; contact the registry's operator";

#[derive(Deserialize)]
struct Versions {
    versions: Vec<RegistryVersion>,
}

#[derive(Deserialize)]
struct RegistryVersion {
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
    let url = endpoint_url(&service(services, source).await?, source, &["versions"]);
    let Some(versions) = document(&url, token(services, source)).await? else {
        return Ok(Vec::new());
    };
    let known = versions.json::<Versions>()?.versions;
    let known = known
        .into_iter()
        .filter(|known| supports_protocol(&known.protocols));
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

/// Returns `true` if `protocols` is empty or lists a supported version, such as `5.0`. Old
/// providers implement only earlier versions.
fn supports_protocol(protocols: &[String]) -> bool {
    let major = |protocol: &str| protocol.split('.').next().unwrap_or_default().to_owned();
    protocols.is_empty()
        || protocols
            .iter()
            .any(|one| SUPPORTED_PROTOCOLS.contains(&&*major(one)))
}

pub(super) async fn archive(
    services: &Services,
    source: &Address,
    version: &Version,
    platform: &Platform,
) -> Result<Option<Archive>, Error> {
    let version = version.to_string();
    let path = [&*version, "download", &platform.os, &platform.arch];
    let url = endpoint_url(&service(services, source).await?, source, &path);
    let Some(found) = document(&url, token(services, source)).await? else {
        return Ok(None);
    };
    let package: Package = found.json()?;
    let signed = verify_signature(&found, &package, token(services, source)).await?;
    let (signed_by, signed_digests) = signed.unzip();
    let url = found.resolve_link(&package.download_url)?;
    Ok(Some(Archive {
        token: token(services, source)
            .filter(|_| url.origin() == found.url.origin())
            .cloned(),
        url,
        expected: ExpectedDigests {
            packed: vec![package.shasum.to_lowercase()],
            contents: Vec::new(),
        },
        signed_by,
        signed_digests: signed_digests.unwrap_or_default(),
    }))
}

/// Verifies that the checksum file is correctly signed and lists this package. Returns the id of
/// the signing key and all listed digests.
///
/// Returns `None` if the registry supplies no keys, in which case only its TLS certificate
/// authenticates the package.
async fn verify_signature(
    found: &Document,
    package: &Package,
    token: Option<&Token>,
) -> Result<Option<(String, Vec<String>)>, Error> {
    let keys = &package.signing_keys.gpg_public_keys;
    if keys.is_empty() {
        return Ok(None);
    }
    let list = fetch_linked(found, &package.shasums_url, token).await?;
    let signature = fetch_linked(found, &package.shasums_signature_url, token).await?;
    let keys: Vec<&str> = keys.iter().map(|key| key.ascii_armor.as_str()).collect();
    let key = signing_key(&list, &signature, &keys)?;
    let text = String::from_utf8_lossy(&list.text);
    let is_listed = text.lines().any(|line| {
        let mut words = line.split_whitespace();
        let sha256 = words.next().unwrap_or_default();
        let name = words.next().map(|name| name.trim_start_matches('*'));
        sha256.eq_ignore_ascii_case(&package.shasum) && name == Some(&package.filename)
    });
    if is_listed {
        let digests = text
            .lines()
            .filter_map(|line| line.split_whitespace().next());
        return Ok(Some((key, digests.map(str::to_lowercase).collect())));
    }
    let message = format!(
        "the checksum file {} does not list the package {} with the digest {}",
        redacted_url(&list.url),
        package.filename,
        package.shasum
    );
    Err(Error::permanent(message, REGISTRY_HINT))
}

/// Returns the ID of the key that signed the checksum list.
#[cfg(feature = "openpgp")]
fn signing_key(list: &Document, signature: &Document, keys: &[&str]) -> Result<String, Error> {
    verify(&list.text, &signature.text, keys).map_err(|error| {
        let message = match error {
            SignatureError::NoMatchingKey => format!(
                "none of the registry's keys has signed {} (supported algorithms: RSA and \
                 Ed25519 with SHA-2)",
                redacted_url(&list.url)
            ),
            SignatureError::RevokedKey(id) => {
                format!(
                    "{} is signed by the revoked key {id}",
                    redacted_url(&list.url)
                )
            }
        };
        Error::permanent(message, REGISTRY_HINT)
    })
}

/// Rejects every signed package, because this build cannot verify signatures.
#[cfg(not(feature = "openpgp"))]
fn signing_key(list: &Document, _signature: &Document, _keys: &[&str]) -> Result<String, Error> {
    let message = format!(
        "cannot verify the signature of {}: this build of Anneal has no OpenPGP support",
        redacted_url(&list.url)
    );
    Err(Error::permanent(
        message,
        "use a release build (`make build`), or build with `--features openpgp`",
    ))
}

async fn fetch_linked(
    found: &Document,
    text: &str,
    token: Option<&Token>,
) -> Result<Document, Error> {
    let url = found.resolve_link(text)?;
    let token = token.filter(|_| url.origin() == found.url.origin());
    document(&url, token).await?.ok_or_else(|| {
        let message = format!(
            "{} links to {}, which was not found",
            redacted_url(&found.url),
            redacted_url(&url)
        );
        Error::permanent(message, REGISTRY_HINT)
    })
}

/// Returns the base URL of the registry's provider API, from a `host` block in the CLI
/// configuration or from service discovery.
async fn service(services: &Services, source: &Address) -> Result<Url, Error> {
    let host = source.host();
    if let Some(url) = services.providers.get(host) {
        return Ok(url.clone());
    }
    discover(host, PROVIDERS_SERVICE, "provider", token(services, source)).await
}

/// Asks `host` for the base URL of the service `id`. `noun` is `provider` or `module`.
pub(super) async fn discover(
    host: &str,
    id: &str,
    noun: &str,
    token: Option<&Token>,
) -> Result<Url, Error> {
    let text = format!("https://{host}/.well-known/terraform.json");
    let not_a_registry = || {
        let message = format!("{host} is not a {noun} registry");
        Error::permanent(message, format!("check the {noun}'s address"))
    };
    let url = Url::parse(&text).map_err(|_| not_a_registry())?;
    let found = document(&url, token).await?.ok_or_else(not_a_registry)?;
    let offered: serde_json::Value = found.json()?;
    let service = offered[id].as_str().ok_or_else(not_a_registry)?;
    found.resolve_link(service)
}

fn endpoint_url(service: &Url, source: &Address, path: &[&str]) -> Url {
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
