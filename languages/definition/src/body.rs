//! The bytes of a definition: canonical JSON in which only what waits for resources is left to compute.
//! Knows values and functions, no templates.
//!
//! Version 1. A resource is `{"properties":P,"type":T,"v":1}`, an output `{"v":1,"value":V}`; keys are sorted
//! where their order means nothing, and there is no space, so equal meaning is equal bytes. Plain data stands for itself; beside it there are
//!
//! | form | meaning |
//! |---|---|
//! | `{"$call":["get_attr",["web","address"]]}` | a function and its arguments |
//! | `{"$sensitive":V}` | V, to be masked wherever it is shown |
//! | `{"$$x":V}` | a map whose key is `$x`: a key that starts with `$` gets another one |
//!
//! One that stands for an object which exists already begins with `"external":ID`, the id of that. A resource whose provider is configured has `"provider":{"config":C,"secrets":N}` too: what may be seen of its
//! configuration, and the name under which the rest stands among the hidden parameters, if there is more.

use serde_json::{Map, Value as Json};

use crate::value::{Call, Callee, Entries, Value, float_text};

/// What a body says beside the properties of a resource that sleeps.
const SUSPENDED: &str = "suspended";

/// The version this code writes, and the only one it reads.
const VERSION: u64 = 1;
/// Levels of lists and maps in a body: serde_json follows no more than 127, and every literal that
/// [`Limits`](crate::Limits) lets through by default has fewer.
pub const LEVELS: usize = 126;

/// What is said of a definition that has more.
pub fn too_deep() -> String {
    format!(
        "nested deeper than {LEVELS} levels, with parameters and functions put in; no option allows more in properties and outputs"
    )
}

const CALL: &str = "$call";
const SENSITIVE: &str = "$sensitive";
const ESCAPE: char = '$';

/// The name of the call that evaluates to the reference id of a resource.
pub const GET_RESOURCE: &str = "get_resource";

/// Finds a front end's function by the name that is stored in a body.
pub type Resolver = fn(&str) -> Option<Callee>;

/// Why bytes are no body. Never the user's fault.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    #[error("not JSON: {0}")]
    Json(String),
    #[error("version {0} is not known to this release")]
    Version(u64),
    #[error("{0}")]
    Form(&'static str),
}

/// What a resource's body says beside type and properties.
#[derive(Clone, Copy, Debug, Default)]
pub struct Beside<'a> {
    /// The id of the object that it stands for, if that exists already.
    pub external_id: Option<&'a str>,
    /// The configuration of its provider, from [`encode_provider`].
    pub provider: Option<&'a str>,
}

/// What stands before the id of an object that exists already. No other key of a body is as early in the alphabet.
const EXTERNAL: &str = "\"external\":";

/// In which order the keys of maps are written.
#[derive(Clone, Copy)]
enum Order {
    /// By alphabet: it means nothing.
    Sorted,
    /// As in the text.
    Kept,
}

/// Bytes of a resource's body.
pub fn encode_resource(type_name: &str, properties: &Entries, beside: Beside<'_>) -> Vec<u8> {
    let mut out = String::from("{");
    if let Some(id) = beside.external_id {
        out.push_str(EXTERNAL);
        write_text(id, &mut out);
        out.push(',');
    }
    out.push_str("\"properties\":");
    write_entries(properties, |_| Order::Sorted, Order::Sorted, &mut out);
    if let Some(provider) = beside.provider {
        out.push_str(",\"provider\":");
        out.push_str(provider);
    }
    out.push_str(",\"type\":");
    write_text(type_name, &mut out);
    out.push_str(",\"v\":1}");
    // There may be 10^6 of them.
    out.shrink_to_fit();
    out.into_bytes()
}

/// What a resource's body says of the configuration of its provider.
pub fn encode_provider(config: &Value, secrets: Option<&str>) -> String {
    let mut out = String::from("{\"config\":");
    write(config, Order::Sorted, &mut out);
    if let Some(secrets) = secrets {
        out.push_str(",\"secrets\":");
        write_text(secrets, &mut out);
    }
    out.push('}');
    out
}

/// Bytes of an output's body.
pub fn encode_output(value: &Value) -> Vec<u8> {
    let mut out = String::from("{\"v\":1,\"value\":");
    write(value, Order::Sorted, &mut out);
    out.push('}');
    out.into_bytes()
}

/// Levels that the body of a resource will have.
pub fn levels_of_resource(properties: &Entries) -> usize {
    2 + properties.values().map(levels).max().unwrap_or_default()
}

/// Levels that a body will have with this configuration.
pub fn levels_of_provider(config: &Value) -> usize {
    2 + levels(config)
}

/// Levels that the body of an output will have.
pub fn levels_of_output(value: &Value) -> usize {
    1 + levels(value)
}

/// Returns the depth of a value as it is encoded.
pub fn levels(value: &Value) -> usize {
    match value {
        Value::List(items) => 1 + items.iter().map(levels).max().unwrap_or_default(),
        Value::Map(entries) => 1 + entries.values().map(levels).max().unwrap_or_default(),
        Value::Sensitive(inner) => 1 + levels(inner),
        Value::Call(call) => 2 + levels(&call.arguments),
        _ => 0,
    }
}

fn write(value: &Value, order: Order, out: &mut String) {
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
                // What is computed later must come out as if it had been computed at once.
                Value::Map(arguments) => {
                    let beneath = |key: &str| match call.function.ordered_arguments.contains(&key) {
                        true => Order::Kept,
                        false => order,
                    };
                    write_entries(arguments, beneath, order, out);
                }
                arguments => write(arguments, order, out),
            }
            out.push_str("]}");
        }
    }
}

/// `beneath`: the order in what stands under a key.
fn write_entries(
    entries: &Entries,
    beneath: impl Fn(&str) -> Order,
    order: Order,
    out: &mut String,
) {
    let mut ordered: Vec<(&String, &Value)> = entries.iter().collect();
    if matches!(order, Order::Sorted) {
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
        write(value, beneath(key), out);
    }
    out.push('}');
}

/// A number; a float in a form that YAML 1.1 reads as one too.
pub fn write_number(number: &serde_json::Number, out: &mut String) {
    match number.as_f64() {
        Some(float) if number.is_f64() => out.push_str(&float_text(float)),
        _ => out.push_str(&number.to_string()),
    }
}

/// A JSON string.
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

/// The same definition of a resource that sleeps, or of one that does not: it has a property of that name, which no template
/// sets.
pub fn with_sleep(body: &[u8], sleeps: bool) -> Vec<u8> {
    let mut body = body.to_vec();
    let mark = format!(",\"{SUSPENDED}\":true").into_bytes();
    // After this there is only the type's name.
    let type_key = b",\"type\":";
    let mut starts = (0..body.len()).rev();
    let Some(at) = starts.find(|at| body[*at..].starts_with(type_key)) else {
        return body;
    };
    match (body[..at].ends_with(&mark), sleeps) {
        (false, true) => drop(body.splice(at..at, mark)),
        (true, false) => drop(body.drain(at - mark.len()..at)),
        _ => {}
    }
    body
}

/// A resource's type and properties.
pub fn decode_resource(body: &[u8], resolve: Resolver) -> Result<(String, Entries), BodyError> {
    let mut fields = fields(body)?;
    let sleeps = fields.remove(SUSPENDED) == Some(Json::Bool(true));
    let Some(Json::String(type_name)) = fields.remove("type") else {
        return Err(BodyError::Form("no type"));
    };
    let Some(Json::Object(properties)) = fields.remove("properties") else {
        return Err(BodyError::Form("no properties"));
    };
    let mut properties = decode_entries(properties, resolve)?;
    if sleeps {
        properties.insert(SUSPENDED.to_owned(), Value::Bool(true));
    }
    Ok((type_name, properties))
}

/// A resource's properties as they stand in its body; none if it is damaged.
pub fn properties(body: &[u8]) -> Option<Json> {
    fields(body).ok()?.remove("properties")
}

/// What stands in a body, without its mark.
pub fn unmarked(value: &Json) -> &Json {
    match value {
        Json::Object(map) if map.len() == 1 => map.get(SENSITIVE).map_or(value, unmarked),
        _ => value,
    }
}

/// The resource whose reference id this is.
pub fn referred(value: &Json) -> Option<&str> {
    match value.get(CALL)?.as_array()?.as_slice() {
        [Json::String(function), Json::String(name)] if function == GET_RESOURCE => Some(name),
        _ => None,
    }
}

/// The same, of a value as text.
pub fn referred_in(value: &str) -> Option<String> {
    referred(&serde_json::from_str(value).ok()?).map(str::to_owned)
}

/// The id of the object that a resource stands for, if that exists already. Costs nothing where there is none.
pub fn external_id(body: &[u8]) -> Option<String> {
    let rest = body.strip_prefix(b"{")?.strip_prefix(EXTERNAL.as_bytes())?;
    let mut texts = serde_json::Deserializer::from_slice(rest).into_iter::<String>();
    texts.next()?.ok()
}

/// What it says of the configuration of its provider, and the name of the secrets in that.
pub fn decode_provider(body: &[u8]) -> Result<Option<(Value, Option<String>)>, BodyError> {
    let Some(provider) = fields(body)?.remove("provider") else {
        return Ok(None);
    };
    let Json::Object(mut provider) = provider else {
        return Err(BodyError::Form("a provider is a map"));
    };
    let config = provider
        .remove("config")
        .ok_or(BodyError::Form("a provider without a configuration"))?;
    let secrets = match provider.remove("secrets") {
        None => None,
        Some(Json::String(name)) => Some(name),
        Some(_) => return Err(BodyError::Form("secrets have a name")),
    };
    // The configuration is fully evaluated at compile time, so it contains no calls.
    Ok(Some((decode(config, |_| None)?, secrets)))
}

/// An output's value.
pub fn decode_output(body: &[u8], resolve: Resolver) -> Result<Value, BodyError> {
    decode(
        fields(body)?
            .remove("value")
            .ok_or(BodyError::Form("no value"))?,
        resolve,
    )
}

fn fields(body: &[u8]) -> Result<Map<String, Json>, BodyError> {
    let mut parser = serde_json::Deserializer::from_slice(body);
    let fields: Map<String, Json> = serde::Deserialize::deserialize(&mut parser)
        .map_err(|error| BodyError::Json(error.to_string()))?;
    match fields.get("v").and_then(Json::as_u64) {
        Some(VERSION) => Ok(fields),
        Some(other) => Err(BodyError::Version(other)),
        None => Err(BodyError::Form("no version")),
    }
}

fn decode(json: Json, resolve: Resolver) -> Result<Value, BodyError> {
    Ok(match json {
        Json::Null => Value::Null,
        Json::Bool(flag) => Value::Bool(flag),
        Json::Number(number) => Value::Number(number),
        Json::String(text) => Value::Text(text),
        Json::Array(items) => Value::List(
            items
                .into_iter()
                .map(|item| decode(item, resolve))
                .collect::<Result<_, _>>()?,
        ),
        Json::Object(mut map) => match (map.len(), map.keys().next().map(String::as_str)) {
            (1, Some(SENSITIVE)) => {
                let inner = map
                    .remove(SENSITIVE)
                    .ok_or(BodyError::Form("nothing marked"))?;
                Value::Sensitive(Box::new(decode(inner, resolve)?))
            }
            (1, Some(CALL)) => decode_call(map.remove(CALL), resolve)?,
            _ => Value::Map(decode_entries(map, resolve)?),
        },
    })
}

fn decode_call(call: Option<Json>, resolve: Resolver) -> Result<Value, BodyError> {
    let Some(Json::Array(parts)) = call else {
        return Err(BodyError::Form("a call is a list"));
    };
    let Ok([Json::String(name), arguments]) = <[Json; 2]>::try_from(parts) else {
        return Err(BodyError::Form("a call is a name and arguments"));
    };
    let function = resolve(&name).ok_or(BodyError::Form("a call of no known function"))?;
    Ok(Value::Call(Box::new(Call {
        function,
        arguments: decode(arguments, resolve)?,
    })))
}

fn decode_entries(map: Map<String, Json>, resolve: Resolver) -> Result<Entries, BodyError> {
    let mut entries = Entries::with_capacity(map.len());
    for (key, value) in map {
        let key = match key.strip_prefix(ESCAPE) {
            Some(rest) if rest.starts_with(ESCAPE) => rest.to_owned(),
            Some(_) => return Err(BodyError::Form("a key that means nothing")),
            None => key,
        };
        entries.insert(key, decode(value, resolve)?);
    }
    Ok(entries)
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
            _ => panic!("a map"),
        }
    }

    #[test]
    fn a_resource_that_sleeps_has_a_property_more() {
        let mut properties = Entries::new();
        properties.insert("a".to_owned(), Value::Text(",\"type\":".to_owned()));
        let body = encode_resource("A::B", &properties, Beside::default());
        let sleeping = with_sleep(&body, true);
        assert_eq!(with_sleep(&sleeping, true), sleeping);
        assert_eq!(with_sleep(&sleeping, false), body);
        assert_eq!(with_sleep(&body, false), body);
        let (type_name, mut read) = decode_resource(&sleeping, resolve).unwrap();
        assert_eq!(type_name, "A::B");
        assert_eq!(read.shift_remove("suspended"), Some(Value::Bool(true)));
        assert_eq!(read, properties);
    }

    #[test]
    fn the_bytes_of_a_body_are_these() {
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
        let body = encode_resource("A::B", &properties, Beside::default());
        assert_eq!(String::from_utf8(body.clone()).unwrap(), golden);
        assert_eq!(
            decode_resource(&body, resolve).unwrap(),
            ("A::B".to_owned(), properties)
        );
    }

    #[test]
    fn the_order_of_keys_does_not_reach_the_bytes() {
        let (a, b) = (
            entries(json!({"x": {"b": 1, "a": 2}, "w": 0})),
            entries(json!({"w": 0, "x": {"a": 2, "b": 1}})),
        );
        let bytes = |entries| encode_resource("T", entries, Beside::default());
        assert_eq!(bytes(&a), bytes(&b));
    }

    #[test]
    fn what_stands_beside_the_properties_is_found_again() {
        let config = Value::from_json(&json!({"region": "r"}));
        let provider = encode_provider(&config, Some("s"));
        let beside = Beside {
            external_id: Some("a\"b"),
            provider: Some(&provider),
        };
        let body = encode_resource("T", &Entries::new(), beside);
        let golden = concat!(
            r#"{"external":"a\"b","properties":{},"#,
            r#""provider":{"config":{"region":"r"},"secrets":"s"},"type":"T","v":1}"#
        );
        assert_eq!(String::from_utf8(body.clone()).unwrap(), golden);
        assert_eq!(external_id(&body).as_deref(), Some("a\"b"));
        let found = decode_provider(&body).unwrap();
        assert_eq!(found, Some((config, Some("s".to_owned()))));
        let plain = encode_resource("T", &Entries::new(), Beside::default());
        assert_eq!(external_id(&plain), None);
        assert_eq!(decode_provider(&plain), Ok(None));
    }

    #[test]
    fn bytes_of_a_newer_version_are_refused() {
        assert_eq!(
            decode_output(br#"{"v":2,"value":1}"#, resolve),
            Err(BodyError::Version(2))
        );
        assert!(decode_output(br#"{"v":1,"value":{"$what":1}}"#, resolve).is_err());
        assert!(decode_output(b"\xff", resolve).is_err());
    }
}
