//! Encodes what a plan read from an object, so that the plan's apply uses the same values.
//!
//! The encoding is stored in the log, and must stay readable.

use anneal_provider_core::{ObjectState, Values};
use bytes::Bytes;

/// The physical id, the reference id, the attributes and the names of the secret attributes.
type Fields = (String, Option<String>, Values, Vec<String>);

/// Encodes `object` as a JSON array, followed by a newline and the provider's private data.
pub fn encode(object: &ObjectState) -> Bytes {
    let fields = serde_json::json!([
        object.physical_id,
        object.reference_id,
        object.attributes,
        object.secret_attributes,
    ]);
    [fields.to_string().as_bytes(), b"\n", &object.private]
        .concat()
        .into()
}

/// Reverses [`encode`]. Returns `None` if `bytes` is malformed.
pub fn decode(bytes: &Bytes) -> Option<ObjectState> {
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    let (physical_id, reference_id, attributes, secret_attributes): Fields =
        serde_json::from_slice(&bytes[..end]).ok()?;
    Some(ObjectState {
        physical_id,
        reference_id,
        attributes,
        secret_attributes,
        private: bytes.slice(end + 1..),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_form_round_trips() {
        let stored = Bytes::from_static(b"[\"id\",null,{\"text\":\"a\\nb\"},[\"text\"]]\n\xff\n");
        let object = decode(&stored).unwrap();
        assert_eq!(object.attributes["text"], "a\nb");
        assert_eq!(object.private, &b"\xff\n"[..]);
        assert_eq!(encode(&object), stored);
        assert_eq!(decode(&stored.slice(1..)), None);
    }
}
