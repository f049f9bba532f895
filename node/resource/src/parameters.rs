//! Decodes the blob that holds a stack's parameter values.

use std::io;

use anneal_definition::{ParameterValue, ParameterValues};
use anneal_proto::stored::v1 as proto;
use anneal_statemachine::digest::Digest;
use anneal_store::{codec::decode_strict, replica::Rows};

/// Loads the parameter values with this digest. Values that cannot be decoded count as missing.
///
/// # Errors
///
/// Returns an error if storage cannot be read.
pub fn stored_parameters(rows: &Rows<'_>, digest: Option<Digest>) -> io::Result<ParameterValues> {
    let stored = match digest {
        Some(digest) => rows.blob(digest)?.unwrap_or_default(),
        None => Default::default(),
    };
    Ok(read_parameters(&stored).unwrap_or_default())
}

/// Reads stored parameter values.
pub fn read_parameters(bytes: &[u8]) -> io::Result<ParameterValues> {
    let stored: proto::Parameters = decode_strict(bytes)?;
    let mut values = ParameterValues::new();
    for parameter in stored.values {
        let value = ParameterValue {
            value: serde_json::from_str(&parameter.json)?,
            hidden: parameter.hidden,
            given: parameter.given,
        };
        values.insert(parameter.name, value);
    }
    Ok(values)
}
