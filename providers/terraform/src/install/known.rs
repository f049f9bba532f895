//! Says what there is of a provider when nothing of it fits.

use anneal_provider::nearest;
use semver::Version;

use super::address::Address;
use super::constraint::Constraint;
use super::error::Error;
use super::folder::Package;
use super::platform::Platform;
use super::server::Offer;

/// So many of many are named.
const NAMED_MAX: usize = 10;

/// What packages of folders are, as servers offer them.
pub(super) fn offered(packages: &[Package]) -> Vec<Offer> {
    let offer = |package: &Package| Offer {
        version: package.version.clone(),
        platforms: vec![package.platform.clone()],
    };
    packages.iter().map(offer).collect()
}

/// Why none of these is taken. There is at least one.
pub(super) fn none_fits(constraint: &Constraint, platform: &Platform, offers: &[Offer]) -> Error {
    let mut fitting: Vec<&Offer> = offers
        .iter()
        .filter(|offer| constraint.allows(&offer.version))
        .collect();
    fitting.sort_by(|one, other| other.version.cmp(&one.version));
    if let Some(newest) = fitting.first() {
        let same = fitting
            .iter()
            .filter(|offer| offer.version == newest.version);
        let platforms = same
            .flat_map(|offer| &offer.platforms)
            .map(Platform::to_string);
        let platforms = named(platforms.collect());
        return Error::lasting(
            format!(
                "there is {} for {platforms} only, and this is {platform}",
                newest.version
            ),
            "ask for another version, or get it built for this platform",
        );
    }
    let mut versions: Vec<&Version> = offers.iter().map(|offer| &offer.version).collect();
    versions.sort();
    versions.dedup();
    let versions = versions.into_iter().rev().map(Version::to_string).collect();
    Error::lasting(
        format!("no version fits `{constraint}`"),
        format!("the versions that there are: {}", named(versions)),
    )
}

/// Why a folder has nothing of a provider.
pub(super) fn not_among(source: &Address, sources: &[Address], place: &str) -> Error {
    let message = format!("it is not in {place}");
    let name = |source: &Address| format!("{}/{}", source.namespace(), source.kind());
    let names: Vec<String> = sources.iter().map(name).collect();
    let near = nearest(&name(source), names.iter().map(String::as_str));
    let near = near.and_then(|near| sources.iter().find(|source| name(source) == near));
    let advice = match near {
        Some(near) => format!("did you mean {near}?"),
        None if names.is_empty() => "there is no provider at all: name a folder with HOST/NAMESPACE/TYPE in it, as \
                                     `terraform providers mirror` makes it, or with the zip file or the program"
            .to_owned(),
        None => {
            let sources = sources.iter().map(Address::to_string);
            format!("the providers that there are: {}", named(sources.collect()))
        }
    };
    Error::lasting(message, advice)
}

fn named(names: Vec<String>) -> String {
    let more = names.len().saturating_sub(NAMED_MAX);
    let mut text = names[..names.len() - more].join(", ");
    if more > 0 {
        text = format!("{text} and {more} more");
    }
    text
}
