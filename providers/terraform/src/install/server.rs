//! Servers that have providers: what they offer, and where its package is.

use semver::Version;

use super::address::Address;
use super::error::Error;
use super::platform::Platform;
use super::settings::{Method, Services, Token};
use super::{mirror, registry};

/// A version that a server has.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Offer {
    pub(super) version: Version,
    /// For which platforms; none if the server has not said it yet.
    pub(super) platforms: Vec<Platform>,
}

/// A packed provider at a server, and what it must turn out to be.
#[derive(Debug)]
pub(super) struct Archive {
    pub(super) url: reqwest::Url,
    /// For the server of `url`.
    pub(super) token: Option<Token>,
    pub(super) expected: Expected,
    /// The key that has signed this.
    pub(super) signed_by: Option<String>,
}

/// Digests of which one has to be right.
#[derive(Debug, Default)]
pub(super) struct Expected {
    /// The SHA-256 of the packed file, in hexadecimal digits.
    pub(super) packed: Vec<String>,
    /// The digest of its contents: `h1:…`.
    pub(super) contents: Vec<String>,
}

/// What a server has of a provider; none if it doesn't know it.
pub(super) async fn offers(
    method: &Method,
    services: &Services,
    source: &Address,
) -> Result<Vec<Offer>, Error> {
    match method {
        Method::Folder(_) => Ok(Vec::new()),
        Method::Mirror(base) => mirror::offers(base, services, source).await,
        Method::Registry => registry::offers(services, source).await,
    }
}

/// Where the package is; none if there is none for this platform.
pub(super) async fn archive(
    method: &Method,
    services: &Services,
    source: &Address,
    version: &Version,
    platform: &Platform,
) -> Result<Option<Archive>, Error> {
    match method {
        Method::Folder(_) => Ok(None),
        Method::Mirror(base) => mirror::archive(base, services, source, version, platform).await,
        Method::Registry => registry::archive(services, source, version, platform).await,
    }
}
