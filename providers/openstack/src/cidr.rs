//! Normalizes IP prefixes.

/// Normalizes a prefix to its network: `10.1.2.3/8` becomes `10.0.0.0/8`. A bare address becomes a
/// single-host network.
pub(crate) fn network_of(prefix: &str) -> String {
    let (address, length) = prefix.split_once('/').unwrap_or((prefix, ""));
    match address.parse::<std::net::IpAddr>() {
        Ok(std::net::IpAddr::V4(address)) => {
            let length = length.parse().unwrap_or(32_u32).min(32);
            let mask = u32::MAX.checked_shl(32 - length).unwrap_or_default();
            let address = std::net::Ipv4Addr::from(u32::from(address) & mask);
            format!("{address}/{length}")
        }
        Ok(std::net::IpAddr::V6(address)) => {
            let length = length.parse().unwrap_or(128_u32).min(128);
            let mask = u128::MAX.checked_shl(128 - length).unwrap_or_default();
            let address = std::net::Ipv6Addr::from(u128::from(address) & mask);
            format!("{address}/{length}")
        }
        Err(_) => prefix.to_owned(),
    }
}

/// Returns the addresses that `prefixes` cover, as sorted ranges of IPv6 numbers that do not touch.
/// Returns `None` if a prefix is invalid.
pub(crate) fn address_ranges<'a>(
    prefixes: impl Iterator<Item = &'a str>,
) -> Option<Vec<(u128, u128)>> {
    let range = |prefix: &str| {
        let network = network_of(prefix);
        let (address, length) = network.split_once('/')?;
        let (first, bits) = match address.parse().ok()? {
            std::net::IpAddr::V4(address) => (address.to_ipv6_mapped().to_bits(), 96),
            std::net::IpAddr::V6(address) => (address.to_bits(), 0),
        };
        let hosts = u128::MAX.checked_shr(bits + length.parse::<u32>().ok()?);
        Some((first, first | hosts.unwrap_or_default()))
    };
    let mut ranges = prefixes.map(range).collect::<Option<Vec<_>>>()?;
    ranges.sort_unstable();
    ranges.dedup_by(|next, merged| {
        let touches = next.0 <= merged.1.saturating_add(1);
        if touches {
            merged.1 = merged.1.max(next.1);
        }
        touches
    });
    Some(ranges)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_is_normalized_to_its_network() {
        assert_eq!(network_of("10.1.2.3/8"), "10.0.0.0/8");
        assert_eq!(network_of("10.1.2.3"), "10.1.2.3/32");
        assert_eq!(network_of("0.0.0.0/0"), "0.0.0.0/0");
        assert_eq!(network_of("2001:db8::1/32"), "2001:db8::/32");
        assert_eq!(network_of("::/0"), "::/0");
        assert_eq!(network_of("any"), "any");
    }
}
