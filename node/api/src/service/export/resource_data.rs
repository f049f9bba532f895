//! Builds the `resource_data` of an exported resource: the values that a system which adopts the
//! resource can neither read from the cloud nor generate again.
//!
//! Every value is a string, because Heat stores resource data as text.

use std::io;

use anneal_provider_core::Registry;
use anneal_statemachine::id::InstanceId;
use anneal_store::replica::Rows;
use serde_json::{Map, Value};

/// Attributes of a software deployment that Anneal sets itself. The other attributes are outputs
/// that the server's agent reported.
const DEPLOYMENT_INTERNALS: [&str; 3] = ["deployments", "signal_token", "show"];

/// Builds the `resource_data` field of Heat's export format for an instance. The result contains
/// secrets, such as a generated private key.
pub(super) fn read(
    rows: &Rows<'_>,
    registry: &Registry,
    type_name: &str,
    instance: InstanceId,
) -> io::Result<Value> {
    let (key, attribute) = match type_name {
        "OS::Heat::RandomString" => ("value", "value"),
        "OS::Heat::TestResource" => ("value", "output"),
        "OS::Nova::KeyPair" => ("private_key", "private_key"),
        "OS::Heat::WaitCondition" => ("data", "data"),
        "AWS::CloudFormation::WaitCondition" => ("data", "Data"),
        "OS::Heat::SoftwareConfig"
        | "OS::Heat::StructuredConfig"
        | "OS::Heat::SoftwareComponent"
        | "OS::Heat::CloudConfig"
        | "OS::Heat::MultipartMime" => ("definition", "definition"),
        "OS::Heat::SoftwareDeployment" | "OS::Heat::StructuredDeployment" => {
            return deployment(rows, instance);
        }
        _ => {
            let private = rows.private(instance)?.unwrap_or_default();
            let provider = registry.provider(type_name);
            let data = provider.and_then(|provider| provider.handed_on(&private));
            if type_name == "Anneal::Command" {
                return command(rows, instance, &data.unwrap_or_default());
            }
            return Ok(data.unwrap_or_else(|| Map::new().into()));
        }
    };
    let row = rows.attribute(instance, Some(&attribute.into()))?;
    let value = row.map(|row| parse(&row.bytes)).unwrap_or_default();
    Ok(as_strings([(key, value)]))
}

/// Returns whether the `resource_data` of an instance has a generated secret, which an adoption
/// without that data would replace or lose.
pub(super) fn has_secrets(
    rows: &Rows<'_>,
    registry: &Registry,
    type_name: &str,
    instance: InstanceId,
) -> io::Result<bool> {
    let data = read(rows, registry, type_name, instance)?;
    if data.as_object().is_none_or(Map::is_empty) {
        return Ok(false);
    }
    match type_name {
        "OS::Heat::RandomString" => Ok(true),
        "OS::Nova::KeyPair" => Ok(data["private_key"] != ""),
        // The secrets of other Heat types come from the template, or from the cloud.
        _ if type_name.starts_with("OS::") || type_name.starts_with("AWS::") => Ok(false),
        _ => {
            let properties = parse(&rows.properties(instance)?.unwrap_or_default());
            let is_generated = |name: &str, value: Value| {
                properties[name].is_null() && !value.is_null() && value != ""
            };
            let mut attributes = rows.attributes(instance)?.into_iter();
            Ok(attributes
                .any(|(name, row)| row.sensitive && is_generated(&name, parse(&row.bytes))))
        }
    }
}

fn deployment(rows: &Rows<'_>, instance: InstanceId) -> io::Result<Value> {
    let outputs = rows.attributes(instance)?.into_iter();
    let outputs = outputs.filter(|(name, _)| !DEPLOYMENT_INTERNALS.contains(&&**name));
    let outputs = outputs.map(|(name, row)| (name.to_string(), parse(&row.bytes)));
    let properties = parse(&rows.properties(instance)?.unwrap_or_default());
    Ok(as_strings([
        ("output_values", Value::Object(outputs.collect())),
        ("server", properties["server"].clone()),
    ]))
}

/// `read` need not print again what `create` printed, such as a generated password.
fn command(rows: &Rows<'_>, instance: InstanceId, handed_on: &Value) -> io::Result<Value> {
    let (mut plain, mut secret) = (Map::new(), Map::new());
    for (name, row) in rows.attributes(instance)? {
        let values = if row.sensitive {
            &mut secret
        } else {
            &mut plain
        };
        values.insert(name.to_string(), parse(&row.bytes));
    }
    Ok(as_strings([
        ("attributes", Value::Object(plain)),
        ("secret_attributes", Value::Object(secret)),
        ("resource", handed_on["resource"].clone()),
    ]))
}

fn parse(json: &[u8]) -> Value {
    serde_json::from_slice(json).unwrap_or_default()
}

/// Builds a map of strings. Null values are omitted, and other values are encoded as JSON.
fn as_strings<const N: usize>(entries: [(&str, Value); N]) -> Value {
    let entries = entries.into_iter().filter_map(|(key, value)| {
        let text = match value {
            Value::Null => return None,
            Value::String(text) => text,
            other => other.to_string(),
        };
        Some((key.to_owned(), Value::String(text)))
    });
    Value::Object(entries.collect())
}
