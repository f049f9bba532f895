//! Opaque page tokens, which encode the position at which a listing continues.

use anneal_proto::v1;
use prost::Message as _;
use tonic::{Code, Status};

use crate::status::status;

/// Maximum number of items per page.
pub(crate) const MAX_PAGE_ITEMS: usize = 1000;
/// Approximate maximum size of a page, well below the message limit of all clients.
pub(crate) const MAX_PAGE_BYTES: usize = 1024 * 1024;

/// Returns the requested page size, capped at the maximum. A request for 0 selects the maximum.
pub(crate) fn page_items(requested: u32) -> usize {
    match requested {
        0 => MAX_PAGE_ITEMS,
        requested => MAX_PAGE_ITEMS.min(requested as usize),
    }
}

/// Encodes `parts` as a token. No part may contain a NUL byte.
pub(crate) fn encode(parts: &[&str]) -> String {
    let text = parts.join("\0");
    text.bytes().map(|byte| format!("{byte:02x}")).collect()
}

/// Decodes a token into its parts. Returns `None` for the empty token, which requests the first
/// page.
///
/// # Errors
///
/// Returns `InvalidArgument` if the token is malformed.
pub(crate) fn decode<const N: usize>(token: &str) -> Result<Option<[String; N]>, Status> {
    if token.is_empty() {
        return Ok(None);
    }
    if !token.len().is_multiple_of(2) || !token.is_ascii() {
        return Err(invalid());
    }
    let bytes: Option<Vec<u8>> = (0..token.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&token[at..at + 2], 16).ok())
        .collect();
    let text = String::from_utf8(bytes.ok_or_else(invalid)?).map_err(|_| invalid())?;
    let parts: Vec<String> = text.split('\0').map(str::to_owned).collect();
    parts.try_into().map(Some).map_err(|_| invalid())
}

/// Decodes a token that holds the number of the last listed item. Returns 0 for the first page.
///
/// # Errors
///
/// Returns `InvalidArgument` if the token is malformed.
pub(crate) fn decode_number(token: &str) -> Result<u64, Status> {
    decode(token)?.map_or(Ok(0), |[last]| last.parse().map_err(|_| invalid()))
}

fn invalid() -> Status {
    status(Code::InvalidArgument, "page_token", "invalid page token")
}

/// Builder for a page of resources, limited by count and by size.
pub(super) struct ResourcePage {
    pub(super) reply: v1::ListResourcesReply,
    limit: usize,
    bytes: usize,
}

impl ResourcePage {
    pub(super) fn new(page_size: u32) -> Self {
        Self {
            reply: v1::ListResourcesReply::default(),
            limit: page_items(page_size),
            bytes: 0,
        }
    }

    /// Adds a resource and returns whether the page has room for more. If the page is full, the
    /// next page starts after the name `last`.
    pub(super) fn push_and_check_room(&mut self, resource: v1::Resource, last: &str) -> bool {
        self.bytes += resource.encoded_len();
        self.reply.resources.push(resource);
        let has_room = self.reply.resources.len() < self.limit && self.bytes < MAX_PAGE_BYTES;
        if !has_room {
            self.reply.next_page_token = encode(&[last]);
        }
        has_room
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_round_trips() {
        let token = encode(&["default", "wéb/3"]);
        assert_eq!(decode::<2>(&token).unwrap().unwrap(), ["default", "wéb/3"]);
        assert!(decode::<2>("").unwrap().is_none());
    }

    #[test]
    fn malformed_token_is_rejected() {
        for invalid in ["x", "zz", "ff", "é1", "6a"] {
            assert!(decode::<2>(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn numeric_token_must_hold_a_number() {
        assert_eq!(decode_number("").unwrap(), 0);
        assert_eq!(decode_number(&encode(&["42"])).unwrap(), 42);
        assert!(decode_number(&encode(&["web"])).is_err());
    }

    #[test]
    fn page_size_is_capped() {
        assert_eq!(page_items(0), MAX_PAGE_ITEMS);
        assert_eq!(page_items(7), 7);
        assert_eq!(page_items(u32::MAX), MAX_PAGE_ITEMS);
    }
}
