//! Decodes the blob that holds a stack's parameter values.

use std::io;

use anneal_proto::stored::v1 as proto;
use anneal_store::codec::read_whole;
use anneal_definition as template;

/// Reads stored parameter values.
pub fn read_parameters(bytes: &[u8]) -> io::Result<template::ParameterValues> {
    let stored: proto::Parameters = read_whole(bytes)?;
    let mut values = template::ParameterValues::new();
    for parameter in stored.values {
        let value = template::ParameterValue {
            value: serde_json::from_str(&parameter.json)?,
            hidden: parameter.hidden,
            given: parameter.given,
        };
        values.insert(parameter.name, value);
    }
    Ok(values)
}
