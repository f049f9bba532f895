//! Builds errors that list the available providers or versions when a request has no match.

use anneal_provider_core::nearest;
use semver::Version;

use super::address::Address;
use super::constraint::Constraint;
use super::error::Error;
use super::folder::Package;
use super::platform::Platform;
use super::server::Offer;

/// Maximum number of alternatives listed in a message.
const LISTED_MAX: usize = 10;

/// Describes local packages as `Offer`s, the form in which servers list their versions.
pub(super) fn to_offers(packages: &[Package]) -> Vec<Offer> {
    let offer = |package: &Package| Offer {
        version: package.version.clone(),
        platforms: vec![package.platform.clone()],
    };
    packages.iter().map(offer).collect()
}

/// Builds the error for a request that matches none of the available versions. `offers` must not be
/// empty.
pub(super) fn no_matching_version(
    constraint: &Constraint,
    platform: &Platform,
    offers: &[Offer],
) -> Error {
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
        let platforms = join_truncated(platforms.collect());
        let version = &newest.version;
        // A mirror's list of versions does not name platforms.
        let message = if platforms.is_empty() {
            format!("version {version} is not available for {platform}")
        } else {
            format!(
                "version {version} is available only for {platforms}, but this platform is \
                 {platform}"
            )
        };
        return Error::permanent(
            message,
            "use another version, or build the provider for this platform",
        );
    }
    let mut versions: Vec<&Version> = offers.iter().map(|offer| &offer.version).collect();
    versions.sort();
    versions.dedup();
    let versions = versions.into_iter().rev().map(Version::to_string).collect();
    Error::permanent(
        format!("no version matches `{constraint}`"),
        format!("available versions: {}", join_truncated(versions)),
    )
}

/// Builds the error for a directory that lacks the provider, suggesting a similar name if possible.
pub(super) fn not_in_directory(source: &Address, sources: &[Address], place: &str) -> Error {
    let message = format!("not found in {place}");
    let name = |source: &Address| format!("{}/{}", source.namespace(), source.kind());
    let names: Vec<String> = sources.iter().map(name).collect();
    let near = nearest(&name(source), names.iter().map(String::as_str));
    let near = near.and_then(|near| sources.iter().find(|source| name(source) == near));
    let advice = match near {
        Some(near) => format!("did you mean {near}?"),
        None if names.is_empty() => {
            "the directory contains no providers; specify a directory with the \
         HOST/NAMESPACE/TYPE layout that `terraform providers mirror` creates, or a \
         directory with the zip archive or the executable"
                .to_owned()
        }
        None => {
            let sources = sources.iter().map(Address::to_string);
            format!("available providers: {}", join_truncated(sources.collect()))
        }
    };
    Error::permanent(message, advice)
}

fn join_truncated(names: Vec<String>) -> String {
    let more = names.len().saturating_sub(LISTED_MAX);
    let mut text = names[..names.len() - more].join(", ");
    if more > 0 {
        text = format!("{text} and {more} more");
    }
    text
}
