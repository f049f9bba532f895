//! Encodes and decodes definition bodies. A body is canonical JSON in which only the functions that
//! depend on other resources remain unevaluated. This module does not depend on template syntax.
//!
//! In version 1, a resource is `{"properties":P,"type":T,"v":1}` and an output is
//! `{"v":1,"value":V}`. Keys are sorted unless their order is significant, and whitespace is
//! omitted, so equivalent definitions have equal bytes. Plain data is encoded as is, with these
//! special forms:
//!
//! | form | meaning |
//! |---|---|
//! | `{"$call":["get_attr",["web","address"]]}` | a function and its arguments |
//! | `{"$sensitive":V}` | V, which must be masked in all output |
//! | `{"$$x":V}` | a map with the key `$x`: a leading `$` is escaped by doubling |
//!
//! The body of an external resource starts with `"external":ID`, the id of the existing object. A
//! resource with a configured provider also has `"provider":{"config":C,"secrets":N}`. `C` is the
//! public part of the configuration, and the optional `N` names the hidden parameter that holds the
//! secret part. If the configuration reads resources, the provider starts with `"computed":E`, where
//! `E` is a map with the public expressions.

mod decode;

use serde_json::{Map, Value as Json};

pub use self::decode::{decode_output, decode_resource, property_names};
use crate::value::{Callee, Entries, Value, float_text};

/// Key that marks a resource as suspended. Stored next to `properties`.
const SUSPENDED: &str = "suspended";

/// The only body format version that this release reads and writes.
const VERSION: u64 = 1;
/// Maximum nesting depth of a body. `serde_json` parses at most 127 levels. Any literal that passes
/// the default [`Limits`](crate::Limits) stays below this depth.
pub const MAX_DEPTH: usize = 126;

/// Returns the error message for a definition that is nested deeper than [`MAX_DEPTH`].
pub fn too_deep_message() -> String {
    format!(
        "nested deeper than {MAX_DEPTH} levels after expanding parameters and functions; \
         this limit on properties and outputs cannot be raised"
    )
}

pub(crate) const CALL: &str = "$call";
const SENSITIVE: &str = "$sensitive";
const ESCAPE: char = '$';

/// Name of the template function that returns another resource's id.
pub const GET_RESOURCE: &str = "get_resource";

/// Name of an internal property that Anneal adds to every resource compiled from `.tf` files.
pub const TERRAFORM_PROPERTY: &str = "$terraform";

/// Name of an internal attribute of Terraform resources. Its value maps each dynamically typed
/// attribute to that attribute's actual type.
pub const TYPES_ATTRIBUTE: &str = "$types";

/// Looks up a template function, such as `get_attr`, by name. An encoded definition stores only
/// function names, so decoding needs this lookup from the template language.
pub type Resolver = fn(&str) -> Option<Callee>;

/// A body could not be decoded. Never caused by user input.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    #[error("invalid JSON: {0}")]
    Json(String),
    #[error("format version {0} is not supported by this release")]
    Version(u64),
    #[error("{0}")]
    Malformed(&'static str),
}

/// Optional fields of a resource body, besides the type and properties.
#[derive(Clone, Copy, Debug, Default)]
pub struct BodyExtras<'a> {
    /// The id of the existing object, for an external resource.
    pub external_id: Option<&'a str>,
    /// The provider configuration, as encoded by [`encode_provider`].
    pub provider: Option<&'a str>,
}

/// The JSON key under which an external resource stores the id of its existing object. Keys are
/// sorted, and this key always comes first in an encoded definition.
const EXTERNAL: &str = "\"external\":";

/// The order in which map keys are encoded.
#[derive(Clone, Copy)]
enum KeyOrder {
    /// Alphabetical order, for maps whose key order is insignificant.
    Sorted,
    /// Map keys keep the order in which the source lists them.
    Preserved,
}

/// Encodes the body of a resource.
pub fn encode_resource(type_name: &str, properties: &Entries, extras: BodyExtras<'_>) -> Vec<u8> {
    let mut out = String::from("{");
    if let Some(id) = extras.external_id {
        out.push_str(EXTERNAL);
        write_text(id, &mut out);
        out.push(',');
    }
    out.push_str("\"properties\":");
    write_entries(properties, |_| KeyOrder::Sorted, KeyOrder::Sorted, &mut out);
    if let Some(provider) = extras.provider {
        out.push_str(",\"provider\":");
        out.push_str(provider);
    }
    out.push_str(",\"type\":");
    write_text(type_name, &mut out);
    out.push_str(",\"v\":1}");
    // A stack may keep a million of these buffers in memory, so free the unused capacity.
    out.shrink_to_fit();
    out.into_bytes()
}

/// Encodes the provider configuration for a resource body.
pub fn encode_provider(config: &Value, secrets: Option<&str>) -> String {
    let mut out = String::from("{\"config\":");
    write(config, KeyOrder::Sorted, &mut out);
    if let Some(secrets) = secrets {
        out.push_str(",\"secrets\":");
        write_text(secrets, &mut out);
    }
    out.push('}');
    out
}

/// Encodes a provider configuration in which some settings depend on other resources.
///
/// `config` holds the constant settings, and `computed` holds the settings that reference
/// resources. Secrets are stored separately, in the hidden stack parameter named by `secrets`.
pub fn encode_computed_provider(computed: &Entries, config: &Value, secrets: &str) -> String {
    let mut out = String::from("{\"computed\":");
    write_entries(computed, |_| KeyOrder::Sorted, KeyOrder::Sorted, &mut out);
    out.push(',');
    out.push_str(&encode_provider(config, Some(secrets))[1..]);
    out
}

/// Encodes the body of an output.
pub fn encode_output(value: &Value) -> Vec<u8> {
    let mut out = String::from("{\"v\":1,\"value\":");
    write(value, KeyOrder::Sorted, &mut out);
    out.push('}');
    out.into_bytes()
}

/// Returns the nesting depth of a resource body with these properties.
pub fn resource_depth(properties: &Entries) -> usize {
    2 + properties
        .values()
        .map(encoded_depth)
        .max()
        .unwrap_or_default()
}

/// Returns the JSON nesting depth of a provider configuration, including the two levels that
/// enclose it in an encoded definition.
pub fn provider_depth(config: &Value) -> usize {
    2 + encoded_depth(config)
}

/// Returns the JSON nesting depth of an output's value, including the level that encloses it in the
/// encoded output.
pub fn output_depth(value: &Value) -> usize {
    1 + encoded_depth(value)
}

/// Returns the nesting depth of the JSON encoding of `value`.
pub fn encoded_depth(value: &Value) -> usize {
    match value {
        Value::List(items) => 1 + items.iter().map(encoded_depth).max().unwrap_or_default(),
        Value::Map(entries) => {
            1 + entries
                .values()
                .map(encoded_depth)
                .max()
                .unwrap_or_default()
        }
        Value::Sensitive(inner) => 1 + encoded_depth(inner),
        Value::Call(call) => 2 + encoded_depth(&call.arguments),
        _ => 0,
    }
}

fn write(value: &Value, order: KeyOrder, out: &mut String) {
    match value {
        Value::Null | Value::Unknown => out.push_str("null"),
        Value::Bool(flag) => out.push_str(if *flag { "true" } else { "false" }),
        Value::Number(number) => write_number(number, out),
        Value::Text(text) => write_text(text, out),
        Value::List(items) => {
            out.push('[');
            for (count, item) in items.iter().enumerate() {
                if count > 0 {
                    out.push(',');
                }
                write(item, order, out);
            }
            out.push(']');
        }
        Value::Map(entries) => write_entries(entries, |_| order, order, out),
        Value::Sensitive(inner) => {
            out.push_str("{\"$sensitive\":");
            write(inner, order, out);
            out.push('}');
        }
        Value::Call(call) => {
            out.push_str("{\"$call\":[");
            write_text(call.function.name, out);
            out.push(',');
            match &call.arguments {
                // Keys are normally sorted, but the result of some functions depends on the key
                // order of an argument. Keep the source order for those arguments, so that encoding
                // the call does not change its result.
                Value::Map(arguments) => {
                    let child_order = |key: &str| {
                        if call.function.ordered_arguments.contains(&key) {
                            KeyOrder::Preserved
                        } else {
                            order
                        }
                    };
                    write_entries(arguments, child_order, order, out);
                }
                arguments => write(arguments, order, out),
            }
            out.push_str("]}");
        }
    }
}

/// Encodes a map as JSON, with its keys in `order`. For a map nested under a key,
/// `child_order(key)` gives the order.
fn write_entries(
    entries: &Entries,
    child_order: impl Fn(&str) -> KeyOrder,
    order: KeyOrder,
    out: &mut String,
) {
    let mut ordered: Vec<(&String, &Value)> = entries.iter().collect();
    if matches!(order, KeyOrder::Sorted) {
        ordered.sort_by_key(|(key, _)| *key);
    }
    out.push('{');
    for (count, (key, value)) in ordered.into_iter().enumerate() {
        if count > 0 {
            out.push(',');
        }
        if key.starts_with(ESCAPE) {
            write_text(&format!("{ESCAPE}{key}"), out);
        } else {
            write_text(key, out);
        }
        out.push(':');
        write(value, child_order(key), out);
    }
    out.push('}');
}

/// Encodes a number. Floats use a notation that YAML 1.1 also parses as a float.
pub fn write_number(number: &serde_json::Number, out: &mut String) {
    match number.as_f64() {
        Some(float) if number.is_f64() => out.push_str(&float_text(float)),
        _ => out.push_str(&number.to_string()),
    }
}

/// Encodes a JSON string.
pub fn write_text(text: &str, out: &mut String) {
    out.push('"');
    let mut plain = 0;
    for (at, byte) in text.bytes().enumerate() {
        let escape = match byte {
            b'"' => "\\\"",
            b'\\' => "\\\\",
            b'\n' => "\\n",
            b'\r' => "\\r",
            b'\t' => "\\t",
            0..0x20 | 0x7f => "",
            _ => continue,
        };
        out.push_str(&text[plain..at]);
        plain = at + 1;
        if escape.is_empty() {
            out.push_str(&format!("\\u{byte:04x}"));
        } else {
            out.push_str(escape);
        }
    }
    out.push_str(&text[plain..]);
    out.push('"');
}

/// Returns a copy of a resource's encoded definition, marked as suspended or not. After decoding,
/// the mark appears as a `suspended` property. Templates never set that property.
pub fn with_suspended(body: &[u8], suspended: bool) -> Vec<u8> {
    let mut body = body.to_vec();
    let mark = format!(",\"{SUSPENDED}\":true").into_bytes();
    // The flag goes directly before the top-level `"type"` key. A property may also be named
    // `type`, but the properties come earlier in the encoding, so search from the end.
    let type_key = b",\"type\":";
    let mut starts = (0..body.len()).rev();
    let Some(at) = starts.find(|at| body[*at..].starts_with(type_key)) else {
        return body;
    };
    match (body[..at].ends_with(&mark), suspended) {
        (false, true) => drop(body.splice(at..at, mark)),
        (true, false) => drop(body.drain(at - mark.len()..at)),
        _ => {}
    }
    body
}

/// Returns the raw JSON properties of a resource body, or `None` if the body is corrupt.
pub fn properties(body: &[u8]) -> Option<Json> {
    fields(body).ok()?.remove("properties")
}

/// Removes the `$sensitive` wrappers around an encoded value.
pub fn unmarked(value: &Json) -> &Json {
    match value {
        Json::Object(map) if map.len() == 1 => map.get(SENSITIVE).map_or(value, unmarked),
        _ => value,
    }
}

/// Returns the target resource if `value` is an encoded `get_resource` call.
pub fn referenced_resource(value: &Json) -> Option<&str> {
    match value.get(CALL)?.as_array()?.as_slice() {
        [Json::String(function), Json::String(name)] if function == GET_RESOURCE => Some(name),
        _ => None,
    }
}

/// Like [`referenced_resource`], for a value serialized as a JSON string.
pub fn referenced_resource_in(value: &str) -> Option<String> {
    referenced_resource(&serde_json::from_str(value).ok()?).map(str::to_owned)
}

/// Returns the `external_id` in a resource body, or `None` if the resource is not external. The id
/// is always the first field, so the rest of the body is not parsed.
pub fn external_id(body: &[u8]) -> Option<String> {
    let rest = body.strip_prefix(b"{")?.strip_prefix(EXTERNAL.as_bytes())?;
    let mut texts = serde_json::Deserializer::from_slice(rest).into_iter::<String>();
    texts.next()?.ok()
}

/// The decoded `provider` field of a resource body.
pub(crate) struct ProviderParts {
    pub(crate) config: Value,
    /// The provider settings that reference other resources, excluding secrets. They use the same
    /// encoding as a stack output's value.
    pub(crate) computed: Option<Vec<u8>>,
    pub(crate) secrets: Option<String>,
}

pub(crate) fn decode_provider_parts(body: &[u8]) -> Result<Option<ProviderParts>, BodyError> {
    let Some(provider) = fields(body)?.remove("provider") else {
        return Ok(None);
    };
    let Json::Object(mut provider) = provider else {
        return Err(BodyError::Malformed("`provider` is not a map"));
    };
    let config = provider
        .remove("config")
        .ok_or(BodyError::Malformed("missing provider `config`"))?;
    let secrets = match provider.remove("secrets") {
        None => None,
        Some(Json::String(name)) => Some(name),
        Some(_) => {
            return Err(BodyError::Malformed(
                "the provider's `secrets` field is not a string",
            ));
        }
    };
    let computed = provider.remove("computed");
    Ok(Some(ProviderParts {
        // `config` holds only constants, so no function names need to be resolved.
        config: decode::decode_constant(&config)?,
        computed: computed.map(|it| format!("{{\"v\":{VERSION},\"value\":{it}}}").into_bytes()),
        secrets,
    }))
}

fn fields(body: &[u8]) -> Result<Map<String, Json>, BodyError> {
    let mut parser = serde_json::Deserializer::from_slice(body);
    let fields: Map<String, Json> = serde::Deserialize::deserialize(&mut parser)
        .map_err(|error| BodyError::Json(error.to_string()))?;
    match fields.get("v").and_then(Json::as_u64) {
        Some(VERSION) => Ok(fields),
        Some(other) => Err(BodyError::Version(other)),
        None => Err(BodyError::Malformed("missing format version")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const GET_ATTR: Callee = Callee {
        name: "get_attr",
        ordered_arguments: &[],
    };
    const STACK_ID: Callee = Callee {
        name: "stack_id",
        ordered_arguments: &[],
    };

    fn resolve(name: &str) -> Option<Callee> {
        [GET_ATTR, STACK_ID]
            .into_iter()
            .find(|callee| callee.name == name)
    }

    fn entries(json: Json) -> Entries {
        match Value::from_json(&json) {
            Value::Map(entries) => entries,
            _ => panic!("expected a map"),
        }
    }

    #[test]
    fn suspended_flag_round_trips_as_an_extra_property() {
        let mut properties = Entries::new();
        properties.insert("a".to_owned(), Value::Text(",\"type\":".to_owned()));
        let body = encode_resource("A::B", &properties, BodyExtras::default());
        let suspended = with_suspended(&body, true);
        assert_eq!(with_suspended(&suspended, true), suspended);
        assert_eq!(with_suspended(&suspended, false), body);
        assert_eq!(with_suspended(&body, false), body);
        let (type_name, mut read) = decode_resource(&suspended, resolve).unwrap();
        assert_eq!(type_name, "A::B");
        assert_eq!(read.shift_remove("suspended"), Some(Value::Bool(true)));
        assert_eq!(read, properties);
    }

    #[test]
    fn body_encoding_matches_golden_bytes() {
        let mut properties =
            entries(json!({"z": [1, 1.5, 1e20, null], "$call": "q\"\n\u{1}é", "$$": true}));
        let address = Value::List(vec![Value::Text("web".into()), Value::Text("ip".into())]);
        properties.insert("a".into(), Value::call(GET_ATTR, address).marked(true));
        properties.insert("id".into(), Value::call(STACK_ID, Value::Null));
        let golden = concat!(
            r#"{"properties":{"$$$":true,"$$call":"q\"\n\u0001é","#,
            r#""a":{"$sensitive":{"$call":["get_attr",["web","ip"]]}},"#,
            r#""id":{"$call":["stack_id",null]},"z":[1,1.5,1.0e+20,null]},"type":"A::B","v":1}"#
        );
        let body = encode_resource("A::B", &properties, BodyExtras::default());
        assert_eq!(String::from_utf8(body.clone()).unwrap(), golden);
        assert_eq!(
            decode_resource(&body, resolve).unwrap(),
            ("A::B".to_owned(), properties)
        );
    }

    #[test]
    fn key_order_does_not_affect_encoding() {
        let (a, b) = (
            entries(json!({"x": {"b": 1, "a": 2}, "w": 0})),
            entries(json!({"w": 0, "x": {"a": 2, "b": 1}})),
        );
        let bytes = |entries| encode_resource("T", entries, BodyExtras::default());
        assert_eq!(bytes(&a), bytes(&b));
    }

    #[test]
    fn external_id_and_provider_round_trip() {
        let config = Value::from_json(&json!({"region": "r"}));
        let provider = encode_provider(&config, Some("s"));
        let extras = BodyExtras {
            external_id: Some("a\"b"),
            provider: Some(&provider),
        };
        let body = encode_resource("T", &Entries::new(), extras);
        let golden = concat!(
            r#"{"external":"a\"b","properties":{},"#,
            r#""provider":{"config":{"region":"r"},"secrets":"s"},"type":"T","v":1}"#
        );
        assert_eq!(String::from_utf8(body.clone()).unwrap(), golden);
        assert_eq!(external_id(&body).as_deref(), Some("a\"b"));
        let found = decode_provider_parts(&body).unwrap().unwrap();
        assert_eq!(
            (found.config, found.secrets.as_deref()),
            (config, Some("s"))
        );
        let plain = encode_resource("T", &Entries::new(), BodyExtras::default());
        assert_eq!(external_id(&plain), None);
        assert!(matches!(decode_provider_parts(&plain), Ok(None)));
    }

    #[test]
    fn newer_version_and_malformed_bodies_are_rejected() {
        assert_eq!(
            decode_output(br#"{"v":2,"value":1}"#, resolve),
            Err(BodyError::Version(2))
        );
        // The version follows the properties, whose forms this release may not know.
        let newer = br#"{"properties":{"a":{"$new":1}},"type":"T","v":2}"#;
        assert_eq!(decode_resource(newer, resolve), Err(BodyError::Version(2)));
        let malformed = [
            r#"{"$what":1}"#,
            r#"{"$sensitive":1,"a":2}"#,
            r#"{"a":2,"$sensitive":1}"#,
            r#"{"$call":["get_attr",1],"a":2}"#,
            r#"{"$call":["get_attr"]}"#,
            r#"{"$call":["get_attr",1,2]}"#,
            r#"{"$call":["other",1]}"#,
            r#"{"$call":1}"#,
        ];
        for value in malformed {
            let body = format!(r#"{{"v":1,"value":[{value}]}}"#);
            let decoded = decode_output(body.as_bytes(), resolve);
            assert!(matches!(decoded, Err(BodyError::Malformed(_))), "{value}");
        }
        for body in [&br#"{"v":1}"#[..], br#"{"value":1}"#] {
            let decoded = decode_output(body, resolve);
            assert!(matches!(decoded, Err(BodyError::Malformed(_))));
        }
        let unreadable = decode_output(b"\xff", resolve);
        assert!(matches!(unreadable, Err(BodyError::Json(_))));
    }
}
