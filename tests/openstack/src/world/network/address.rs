//! Addresses and blocks of them, as numbers.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// An address as a number.
pub(super) fn number(text: &str) -> Option<u128> {
    Some(match text.parse().ok()? {
        IpAddr::V4(address) => u32::from(address).into(),
        IpAddr::V6(address) => address.into(),
    })
}

/// A block of addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Block {
    pub(super) first: u128,
    /// How many of the address's bits are the block's.
    pub(super) length: u32,
    pub(super) v6: bool,
}

impl Block {
    /// `10.0.0.0/8`; bits below the length are dropped, as Neutron does.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (address, length) = text
            .split_once('/')
            .map_or((text, None), |(a, l)| (a, Some(l)));
        let v6 = address.contains(':');
        let bits = if v6 { 128 } else { 32 };
        let length = length.map_or(Some(bits), |length| length.parse().ok())?;
        if length > bits {
            return None;
        }
        let mask = u128::MAX.checked_shl(bits - length).unwrap_or(0);
        let first = number(address)? & mask;
        Some(Self { first, length, v6 })
    }

    pub(super) fn last(&self) -> u128 {
        let bits = if self.v6 { 128 } else { 32 };
        let size = 1_u128.checked_shl(bits - self.length).unwrap_or(0);
        self.first.wrapping_add(size.wrapping_sub(1))
    }

    pub(super) fn has(&self, address: u128) -> bool {
        (self.first..=self.last()).contains(&address)
    }

    pub(super) fn overlaps(&self, other: &Self) -> bool {
        self.v6 == other.v6 && self.first <= other.last() && other.first <= self.last()
    }

    /// An address of the block's family as text.
    pub(super) fn write(&self, address: u128) -> String {
        match u32::try_from(address) {
            Ok(number) if !self.v6 => Ipv4Addr::from(number).to_string(),
            _ => Ipv6Addr::from(address).to_string(),
        }
    }

    /// The first and the last address that may be given to somebody.
    pub(super) fn usable(&self) -> (u128, u128) {
        match (self.v6, self.last() - self.first) {
            (_, 0 | 1) => (self.first, self.last()),
            (true, _) => (self.first + 1, self.last()),
            (false, _) => (self.first + 1, self.last() - 1),
        }
    }
}

impl std::fmt::Display for Block {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.write(self.first), self.length)
    }
}
