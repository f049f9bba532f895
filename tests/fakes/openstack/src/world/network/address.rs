//! Arithmetic on IP addresses and CIDR blocks.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Parses an IPv4 or IPv6 address into an integer.
pub(super) fn parse_ip(text: &str) -> Option<u128> {
    Some(match text.parse().ok()? {
        IpAddr::V4(address) => u32::from(address).into(),
        IpAddr::V6(address) => address.into(),
    })
}

/// A CIDR block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cidr {
    pub(super) first: u128,
    /// Prefix length in bits.
    pub(super) prefix_len: u32,
    pub(super) v6: bool,
}

impl Cidr {
    /// Parses a CIDR such as `10.0.0.0/8`. Host bits are cleared, as in Neutron.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (address, prefix_len) = text
            .split_once('/')
            .map_or((text, None), |(a, l)| (a, Some(l)));
        let v6 = address.contains(':');
        let bits = if v6 { 128 } else { 32 };
        let prefix_len = prefix_len.map_or(Some(bits), |prefix_len| prefix_len.parse().ok())?;
        if prefix_len > bits {
            return None;
        }
        let mask = u128::MAX.checked_shl(bits - prefix_len).unwrap_or(0);
        let first = parse_ip(address)? & mask;
        Some(Self {
            first,
            prefix_len,
            v6,
        })
    }

    pub(super) fn last(&self) -> u128 {
        let bits = if self.v6 { 128 } else { 32 };
        let size = 1_u128.checked_shl(bits - self.prefix_len).unwrap_or(0);
        self.first.wrapping_add(size.wrapping_sub(1))
    }

    pub(super) fn contains(&self, address: u128) -> bool {
        (self.first..=self.last()).contains(&address)
    }

    pub(super) fn overlaps(&self, other: &Self) -> bool {
        self.v6 == other.v6 && self.first <= other.last() && other.first <= self.last()
    }

    /// Formats `address` in the block's IP version.
    pub(super) fn format_address(&self, address: u128) -> String {
        match u32::try_from(address) {
            Ok(number) if !self.v6 => Ipv4Addr::from(number).to_string(),
            _ => Ipv6Addr::from(address).to_string(),
        }
    }

    /// Returns the first and last addresses that can be assigned to hosts.
    pub(super) fn host_range(&self) -> (u128, u128) {
        match (self.v6, self.last() - self.first) {
            (_, 0 | 1) => (self.first, self.last()),
            (true, _) => (self.first + 1, self.last()),
            (false, _) => (self.first + 1, self.last() - 1),
        }
    }
}

impl std::fmt::Display for Cidr {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.format_address(self.first), self.prefix_len)
    }
}
