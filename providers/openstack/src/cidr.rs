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
