//! Human-readable descriptions of certificate fields.

use std::time::{Duration, UNIX_EPOCH};

use anneal_output::text;
use anneal_x509::Identity;

use crate::certificates::subject::{MEMBER_URI, ROLES};

const DAY: u64 = 86_400;
const TWO_DAYS: u64 = 2 * DAY;

/// Describes the usages that the certificate permits.
pub(crate) fn purpose(identity: &Identity) -> &'static str {
    match (identity.for_servers, identity.for_clients) {
        _ if identity.is_authority => "a certificate authority",
        (true, true) => "for members (server and client authentication)",
        (false, true) => "for clients only",
        (true, false) => {
            "for servers only (a member certificate must also allow client \
            authentication)"
        }
        (false, false) => "not valid for server or client authentication",
    }
}

/// Describes the cluster roles that the certificate grants. Returns an empty string for a CA.
pub(crate) fn role(identity: &Identity) -> String {
    let anneal_uris = identity
        .uris
        .iter()
        .filter(|uri| uri.starts_with("anneal:"));
    let roles: Vec<String> = anneal_uris.map(|uri| describe_role_uri(uri)).collect();
    match roles.as_slice() {
        [] if identity.is_authority => String::new(),
        [] => "no Anneal identity: the certificate has no URI such as anneal:viewer".into(),
        some => some.join(", "),
    }
}

fn describe_role_uri(uri: &str) -> String {
    let role = uri.strip_prefix("anneal:").unwrap_or(uri);
    let (role, namespace) = match role.split_once('/') {
        Some((role, namespace)) => (role, Some(namespace)),
        None => (role, None),
    };
    match namespace {
        None if uri == MEMBER_URI => "cluster member".into(),
        _ if !ROLES.contains(&role) => format!("{uri} (role unknown to this release)"),
        None => format!("{role} in all namespaces"),
        Some(namespace) => format!("{role} in namespace {namespace}"),
    }
}

/// Returns the certificate's DNS names and IP addresses as a comma-separated list.
pub(crate) fn hosts(identity: &Identity) -> String {
    let addresses = identity.addresses.iter().map(ToString::to_string);
    let hosts: Vec<String> = identity
        .dns_names
        .iter()
        .cloned()
        .chain(addresses)
        .collect();
    hosts.join(", ")
}

/// Describes the validity period relative to `now`, such as `expires in 364 days` or `expired 3
/// days ago`.
pub(crate) fn validity(identity: &Identity, now: i64) -> String {
    if now < identity.not_before {
        return format!(
            "becomes valid in {}",
            span(identity.not_before.abs_diff(now))
        );
    }
    let span = span(identity.not_after.abs_diff(now));
    if now <= identity.not_after {
        format!("expires in {span}")
    } else {
        format!("expired {span} ago")
    }
}

fn span(seconds: u64) -> String {
    match seconds {
        0..TWO_DAYS => text::span(Duration::from_secs(seconds)),
        _ => format!("{} days", (seconds + DAY / 2) / DAY),
    }
}

/// Formats a certificate timestamp as RFC 3339 in UTC.
pub(crate) fn time(seconds: i64) -> String {
    /// Last second of the year 9999, the latest time that X.509 can represent.
    const MAX_TIMESTAMP: u64 = 253_402_300_799;
    let seconds = u64::try_from(seconds).unwrap_or(0).min(MAX_TIMESTAMP);
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(seconds)).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(uris: &[&str]) -> Identity {
        Identity {
            common_name: None,
            uris: uris.iter().map(ToString::to_string).collect(),
            dns_names: Vec::new(),
            addresses: Vec::new(),
            not_before: 1_000_000,
            not_after: 2_000_000,
            for_servers: false,
            for_clients: true,
            is_authority: false,
            public_key: Vec::new(),
            fingerprint: String::new(),
            tbs_digest: String::new(),
        }
    }

    #[test]
    fn validity_is_described_relative_to_now() {
        let identity = identity(&[]);
        for (now, expected) in [
            (999_940, "becomes valid in 1 min 0 s"),
            (1_000_000, "expires in 12 days"),
            (1_990_000, "expires in 2 h 46 min"),
            (2_000_000, "expires in 0 s"),
            (2_000_001, "expired 1 s ago"),
            (2_259_200, "expired 3 days ago"),
        ] {
            assert_eq!(validity(&identity, now), expected);
        }
        assert_eq!(time(2_000_000), "1970-01-24T03:33:20Z");
        assert_eq!(time(-5), "1970-01-01T00:00:00Z");
        assert_eq!(time(i64::MAX), "9999-12-31T23:59:59Z");
    }

    #[test]
    fn each_role_is_described() {
        assert_eq!(role(&identity(&["anneal:member"])), "cluster member");
        assert_eq!(
            role(&identity(&["anneal:admin", "https://a/b"])),
            "admin in all namespaces"
        );
        assert_eq!(
            role(&identity(&["anneal:viewer/shop", "anneal:viewer/blog"])),
            "viewer in namespace shop, viewer in namespace blog"
        );
        assert_eq!(
            role(&identity(&["anneal:member/shop"])),
            "anneal:member/shop (role unknown to this release)"
        );
        assert!(role(&identity(&["https://a/b"])).starts_with("no Anneal identity: "));
    }
}
