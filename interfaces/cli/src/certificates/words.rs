//! What a certificate says, in words.

use std::time::{Duration, UNIX_EPOCH};

use anneal_node::access::certificate::Identity;

use super::holder::{MEMBER, ROLES};
use crate::output::text;

const DAY: u64 = 86_400;
const TWO_DAYS: u64 = 2 * DAY;

/// What it may be used for.
pub(crate) fn purpose(identity: &Identity) -> &'static str {
    match (identity.for_servers, identity.for_clients) {
        _ if identity.is_authority => "a certificate authority",
        (true, true) => "for members: they are servers, and clients of each other",
        (false, true) => "for clients only",
        (true, false) => "for servers only, so not for members: they are clients of each other too",
        (false, false) => "for neither servers nor clients",
    }
}

/// Who its holder is to a cluster. An authority is nobody to it.
pub(crate) fn role(identity: &Identity) -> String {
    let ours = identity
        .uris
        .iter()
        .filter(|uri| uri.starts_with("anneal:"));
    let roles: Vec<String> = ours.map(|uri| one_role(uri)).collect();
    match roles.as_slice() {
        [] if identity.is_authority => String::new(),
        [] => "no identity of Anneal: none of its names is a URI such as anneal:viewer".into(),
        some => some.join(", "),
    }
}

fn one_role(uri: &str) -> String {
    let role = uri.strip_prefix("anneal:").unwrap_or(uri);
    let (role, namespace) = match role.split_once('/') {
        Some((role, namespace)) => (role, Some(namespace)),
        None => (role, None),
    };
    match namespace {
        None if uri == MEMBER => "a member of the cluster".into(),
        _ if !ROLES.contains(&role) => format!("{uri}, which this release doesn't know"),
        None => format!("{role} everywhere"),
        Some(namespace) => format!("{role} in the namespace {namespace}"),
    }
}

/// All names and addresses under which it is reached.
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

/// Where it stands in its time: `ends in 364 days`, `ended 3 days ago`, `begins in 2 h 5 min`.
pub(crate) fn end(identity: &Identity, now: i64) -> String {
    if now < identity.not_before {
        return format!("begins in {}", span(identity.not_before.abs_diff(now)));
    }
    let span = span(identity.not_after.abs_diff(now));
    match now <= identity.not_after {
        true => format!("ends in {span}"),
        false => format!("ended {span} ago"),
    }
}

fn span(seconds: u64) -> String {
    match seconds {
        0..TWO_DAYS => text::span(Duration::from_secs(seconds)),
        _ => format!("{} days", (seconds + DAY / 2) / DAY),
    }
}

/// A time of a certificate as RFC 3339 in UTC.
pub(crate) fn time(seconds: i64) -> String {
    /// The last second of the year 9999, which is also the last that a certificate can name.
    const LAST: u64 = 253_402_300_799;
    let seconds = u64::try_from(seconds).unwrap_or(0).min(LAST);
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
            signed: String::new(),
        }
    }

    #[test]
    fn times_are_told_from_now() {
        let identity = identity(&[]);
        for (now, told) in [
            (999_940, "begins in 1 min 0 s"),
            (1_000_000, "ends in 12 days"),
            (1_990_000, "ends in 2 h 46 min"),
            (2_000_000, "ends in 0 s"),
            (2_000_001, "ended 1 s ago"),
            (2_259_200, "ended 3 days ago"),
        ] {
            assert_eq!(end(&identity, now), told);
        }
        assert_eq!(time(2_000_000), "1970-01-24T03:33:20Z");
        assert_eq!(time(-5), "1970-01-01T00:00:00Z");
        assert_eq!(time(i64::MAX), "9999-12-31T23:59:59Z");
    }

    #[test]
    fn roles_are_told_one_by_one() {
        assert_eq!(
            role(&identity(&["anneal:member"])),
            "a member of the cluster"
        );
        assert_eq!(
            role(&identity(&["anneal:admin", "https://a/b"])),
            "admin everywhere"
        );
        assert_eq!(
            role(&identity(&["anneal:viewer/shop", "anneal:viewer/blog"])),
            "viewer in the namespace shop, viewer in the namespace blog"
        );
        assert_eq!(
            role(&identity(&["anneal:member/shop"])),
            "anneal:member/shop, which this release doesn't know"
        );
        assert!(role(&identity(&["https://a/b"])).starts_with("no identity of Anneal: "));
    }
}
