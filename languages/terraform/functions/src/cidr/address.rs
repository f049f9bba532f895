//! IP addresses and prefixes. Unlike the standard library's parsers, these accept leading zeros,
//! and read such numbers as decimal.

use core::net::{Ipv4Addr, Ipv6Addr};
use std::fmt;

const V4_WIDTH: u32 = 32;
const V6_WIDTH: u32 = 128;
const V6_GROUPS: usize = 8;

#[derive(Clone, Copy)]
pub(super) struct Address {
    pub(super) bits: u128,
    /// The number of bits: 32 or 128.
    pub(super) width: u32,
}

#[derive(Clone, Copy)]
pub(super) struct Network {
    pub(super) first: Address,
    pub(super) length: u32,
}

fn unsigned(text: &str, radix: u32) -> Option<u16> {
    u16::from_str_radix(text, radix)
        .ok()
        .filter(|_| !text.starts_with('+'))
}

fn parse_v4(text: &str) -> Option<[u8; 4]> {
    let octets = text
        .split('.')
        .map(|octet| u8::try_from(unsigned(octet, 10)?).ok());
    octets.collect::<Option<Vec<_>>>()?.try_into().ok()
}

/// Parses groups between colons. If `ends_address` is set, the last may be an IPv4 address.
fn parse_groups(text: &str, ends_address: bool) -> Option<Vec<u16>> {
    let mut groups = Vec::new();
    let mut parts = text.split(':').filter(|_| !text.is_empty()).peekable();
    while let Some(part) = parts.next() {
        if ends_address && parts.peek().is_none() && part.contains('.') {
            let [a, b, c, d] = parse_v4(part)?;
            groups.extend([[a, b], [c, d]].map(u16::from_be_bytes));
        } else {
            groups.push(unsigned(part, 16)?);
        }
    }
    Some(groups)
}

fn parse_v6(text: &str) -> Option<[u16; V6_GROUPS]> {
    let Some((head, tail)) = text.split_once("::") else {
        return parse_groups(text, true)?.try_into().ok();
    };
    let (head, tail) = (parse_groups(head, false)?, parse_groups(tail, true)?);
    let omitted = V6_GROUPS
        .checked_sub(head.len() + tail.len())
        .filter(|count| *count > 0)?;
    [head, vec![0; omitted], tail].concat().try_into().ok()
}

fn low_bits(count: u32) -> u128 {
    u128::MAX.checked_shr(V6_WIDTH - count).unwrap_or(0)
}

impl Address {
    pub(super) fn parse(text: &str) -> Option<Self> {
        Some(if text.contains(':') {
            Self {
                bits: Ipv6Addr::from(parse_v6(text)?).to_bits(),
                width: V6_WIDTH,
            }
        } else {
            Self {
                bits: u32::from_be_bytes(parse_v4(text)?).into(),
                width: V4_WIDTH,
            }
        })
    }

    pub(super) fn is_v4(self) -> bool {
        self.width == V4_WIDTH
    }

    pub(super) fn max_bits(self) -> u128 {
        low_bits(self.width)
    }

    /// Returns the address with the numeric value `bits`, in the same family (IPv4 or IPv6) as
    /// `self`.
    pub(super) fn with_bits(self, bits: u128) -> Self {
        Self { bits, ..self }
    }

    /// Converts an IPv4-mapped IPv6 address to IPv4.
    pub(super) fn canonical(self) -> Self {
        match Ipv6Addr::from_bits(self.bits).to_ipv4_mapped() {
            Some(v4) => Self {
                bits: v4.to_bits().into(),
                width: V4_WIDTH,
            },
            None => self,
        }
    }
}

impl Network {
    /// Parses CIDR notation, and clears the host bits.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (address, length) = text.split_once('/')?;
        let first = Address::parse(address)?;
        let length = u32::from(unsigned(length, 10)?);
        let host_mask = low_bits(first.width.checked_sub(length)?);
        Some(Self {
            first: first.with_bits(first.bits & !host_mask),
            length,
        })
    }

    pub(super) fn host_mask(self) -> u128 {
        low_bits(self.first.width - self.length)
    }

    pub(super) fn last(self) -> u128 {
        self.first.bits | self.host_mask()
    }

    /// Converts a network of IPv4-mapped IPv6 addresses to IPv4.
    pub(super) fn canonical(self) -> Self {
        let first = self.first.canonical();
        Self {
            first,
            length: self.length.saturating_sub(self.first.width - first.width),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.canonical() {
            address if address.is_v4() => Ipv4Addr::from_bits(address.bits as u32).fmt(f),
            address => Ipv6Addr::from_bits(address.bits).fmt(f),
        }
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { first, length } = self.canonical();
        write!(f, "{first}/{length}")
    }
}
