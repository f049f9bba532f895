//! Decodes the blob that holds a stack's parameter values.

use std::io;

use anneal_definition::{ParameterValue, ParameterValues};
use anneal_proto::stored::v1 as proto;
use anneal_store::codec::decode_strict;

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
