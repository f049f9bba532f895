//! The JSON encoding of types.

use serde_json::{Map, Value as Json, json};

use crate::error::Error;
use crate::types::Type;
use crate::value::{MAX_DEPTH, too_deep};

/// Maximum length of the invalid JSON that an error quotes.
const EXCERPT_CHARS: usize = 80;

/// Parses a type such as `["list","string"]`. Lists of optional attributes are ignored.
pub fn decode_type(json: &Json) -> Result<Type, Error> {
    decode_at(json, 0)
}

/// Parses a type that is encoded as a single word.
pub(super) fn named_type(name: &str) -> Option<Type> {
    match name {
        "dynamic" => Some(Type::Dynamic),
        "bool" => Some(Type::Bool),
        "number" => Some(Type::Number),
        "string" => Some(Type::String),
        _ => None,
    }
}

fn decode_at(json: &Json, depth: usize) -> Result<Type, Error> {
    if depth > MAX_DEPTH {
        return Err(too_deep());
    }
    let inner = |json| decode_at(json, depth + 1);
    let (kind, arguments) = match json.as_array().and_then(|parts| parts.split_first()) {
        Some((kind, arguments)) if !arguments.is_empty() => (kind, arguments),
        _ => (json, &[][..]),
    };
    if let Some(ty) = json.as_str().and_then(named_type) {
        return Ok(ty);
    }
    Ok(match (kind.as_str().unwrap_or_default(), arguments) {
        ("list", [element]) => Type::list(inner(element)?),
        ("set", [element]) => Type::set(inner(element)?),
        ("map", [element]) => Type::map(inner(element)?),
        ("tuple", [Json::Array(elements)]) => {
            Type::tuple(elements.iter().map(inner).collect::<Result<Vec<_>, _>>()?)
        }
        ("object", [Json::Object(attributes)] | [Json::Object(attributes), Json::Array(_)]) => {
            let types = attributes
                .values()
                .map(inner)
                .collect::<Result<Vec<_>, _>>()?;
            Type::object(attributes.keys().map(String::as_str).zip(types))
        }
        _ => {
            let excerpt: String = json.to_string().chars().take(EXCERPT_CHARS).collect();
            return Err(Error::new(format!("{excerpt} is not a type")));
        }
    })
}

/// Returns the encoding that [`decode_type`] parses.
pub fn encode_type(ty: &Type) -> Json {
    let pair = |kind: &str, argument| Json::Array(vec![kind.into(), argument]);
    match ty {
        Type::Dynamic => json!("dynamic"),
        Type::Bool | Type::Number | Type::String => ty.to_string().into(),
        Type::List(element) => pair("list", encode_type(element)),
        Type::Set(element) => pair("set", encode_type(element)),
        Type::Map(element) => pair("map", encode_type(element)),
        Type::Tuple(elements) => pair("tuple", elements.iter().map(encode_type).collect()),
        Type::Object(attributes) => {
            let types = attributes.iter();
            let types: Map<_, _> = types
                .map(|(name, ty)| (name.to_string(), encode_type(ty)))
                .collect();
            let mut parts: Vec<Json> = vec!["object".into(), types.into()];
            if !attributes.optional.is_empty() {
                parts.push(attributes.optional.iter().map(|name| &**name).collect());
            }
            parts.into()
        }
    }
}
