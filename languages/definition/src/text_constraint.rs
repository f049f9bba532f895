//! Custom constraints that need no external lookup: syntax checks for addresses and DNS names,
//! following Heat's rules.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// A constraint's name and its predicate.
type NamedCheck = (&'static str, fn(&str) -> bool);

/// All syntactic constraints, sorted by name.
const CHECKS: [NamedCheck; 7] = [
    ("dns_domain", |text| {
        is_dns_name(text) && text.ends_with('.')
    }),
    ("dns_name", is_dns_name),
    ("ip_addr", is_address),
    ("ip_or_cidr", |text| is_address(text) || is_network(text)),
    ("mac_addr", is_mac),
    ("net_cidr", is_network),
    ("rel_dns_name", |text| {
        is_dns_name(text) && !text.ends_with('.')
    }),
];

/// Returns the names of the custom constraints that the compiler checks itself.
pub fn text_constraints() -> impl Iterator<Item = &'static str> {
    CHECKS.iter().map(|(name, _)| *name)
}

/// Returns whether `text` satisfies a custom constraint, or `None` if the constraint needs an
/// external lookup. The empty string counts as unset and always passes.
pub fn satisfies(text: &str, constraint: &str) -> Option<bool> {
    let (_, fits) = CHECKS.iter().find(|(name, _)| *name == constraint)?;
    Some(text.is_empty() || fits(text))
}

fn is_address(text: &str) -> bool {
    text.parse::<IpAddr>().is_ok()
}

/// Accepts an address with an optional prefix length or netmask. `10/8` is short for `10.0.0.0/8`.
fn is_network(text: &str) -> bool {
    let Some((address, network)) = text.split_once('/') else {
        return is_address(text);
    };
    let bits = |max: u32| {
        let digits = !network.is_empty() && network.bytes().all(|byte| byte.is_ascii_digit());
        digits && network.parse::<u32>().is_ok_and(|bits| bits <= max)
    };
    if address.parse::<Ipv6Addr>().is_ok() {
        return bits(Ipv6Addr::BITS);
    }
    let parts = address.split('.').count();
    let missing = ".0".repeat(4_usize.saturating_sub(parts));
    let is_v4 = format!("{address}{missing}").parse::<Ipv4Addr>().is_ok();
    is_v4 && (bits(Ipv4Addr::BITS) || network.parse().is_ok_and(is_mask))
}

/// Accepts a netmask (ones followed by zeros) or a host mask (zeros followed by ones).
fn is_mask(mask: Ipv4Addr) -> bool {
    let mask = mask.to_bits();
    mask.leading_ones() + mask.trailing_zeros() >= u32::BITS
        || mask.leading_zeros() + mask.trailing_ones() >= u32::BITS
}

/// Accepts twelve hex digits: ungrouped, in six groups separated by `:` or `-`, or in three groups
/// separated by `:`, `-` or `.`.
fn is_mac(text: &str) -> bool {
    let grouped = |by: char, groups: usize, max: usize| {
        let fits = |group: &str| {
            (1..=max).contains(&group.len()) && group.bytes().all(|byte| byte.is_ascii_hexdigit())
        };
        text.split(by).count() == groups && text.split(by).all(fits)
    };
    let one = text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let few = [':', '-', '.'].iter().any(|by| grouped(*by, 3, 4));
    one || few || grouped(':', 6, 2) || grouped('-', 6, 2)
}

/// Accepts a DNS name, with or without the trailing dot.
fn is_dns_name(text: &str) -> bool {
    /// Maximum lengths of the whole name and of a label.
    const MAX_LENGTHS: (usize, usize) = (255, 63);
    let is_part = |part: &str| {
        let known = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
        let ends = part.starts_with('-') || part.ends_with('-');
        (1..=MAX_LENGTHS.1).contains(&part.len()) && part.bytes().all(known) && !ends
    };
    let name = text.strip_suffix('.').unwrap_or(text);
    let last = name.rsplit_once('.').map(|(_, last)| last);
    let numeric = last.is_some_and(|last| last.bytes().all(|byte| byte.is_ascii_digit()));
    text.len() <= MAX_LENGTHS.0 && name.split('.').all(is_part) && !numeric
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constraints_accept_the_same_strings_as_heat() {
        let cases = [
            (
                "ip_addr",
                "10.0.0.1 ::1 fe80::1:2",
                "10.0.0 10.0.0.256 10.0.0.0/8 x",
            ),
            (
                "net_cidr",
                "10.0.0.0/24 10/8 192.168.0.0/255.255.0.0 fd00::/64 10.0.0.1",
                "10.0.0.0/33 10.0.0.0/ fd00::/129 10.0.0.0/+8 10.0.0.0.0/8 10.0.0.0/255.0.255.0 /8",
            ),
            ("ip_or_cidr", "10.0.0.1 10.0.0.0/8", "a"),
            (
                "mac_addr",
                "fa:16:3e:00:00:01 FA-16-3E-0-0-1 fa16.3e00.0001 fa163e000001",
                "fa:16:3e:00:00 fa:16:3e:00:00:0g fa163e00000",
            ),
            (
                "dns_name",
                "web web.example.org web.example.org. 1a",
                "-a a- a..b a_b a.1 .",
            ),
            ("dns_domain", "example.org.", "example.org"),
            ("rel_dns_name", "web.example", "web.example."),
        ];
        for (constraint, right, wrong) in cases {
            for (texts, expected) in [(right, true), (wrong, false)] {
                for text in texts.split(' ') {
                    assert_eq!(
                        satisfies(text, constraint),
                        Some(expected),
                        "{constraint} {text}"
                    );
                }
            }
            assert_eq!(satisfies("", constraint), Some(true));
        }
        assert_eq!(satisfies("m1.tiny", "nova.flavor"), None);
        assert_eq!(text_constraints().count(), cases.len());
    }
}
