//! Decodes a body while parsing it. The body of a group has a call for each member, and building a
//! JSON tree first would allocate a map, a list and two strings for each of these calls.

use std::{cell::Cell, collections::BTreeMap, fmt};

use serde::de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Number, Value as Json};

use super::{BodyError, CALL, ESCAPE, Resolver, SENSITIVE, SUSPENDED, VERSION, fields};
use crate::value::{Entries, Value};

const UNESCAPED_KEY: &str = "a leading `$` in a map key must be escaped as `$$`";
const MALFORMED_CALL: &str = "`$call` must have the form [function name, arguments]";

/// Decodes the type name and properties of a resource.
pub fn decode_resource(body: &[u8], resolve: Resolver) -> Result<(String, Entries), BodyError> {
    let fields = decode_body(body, resolve)?;
    let type_name = (fields.type_name).ok_or(BodyError::Malformed("missing `type`"))?;
    let Some(Value::Map(mut properties)) = fields.properties else {
        return Err(BodyError::Malformed("missing `properties`"));
    };
    if fields.is_suspended {
        properties.insert(SUSPENDED.to_owned(), Value::Bool(true));
    }
    Ok((type_name, properties))
}

/// Decodes the value of an output.
pub fn decode_output(body: &[u8], resolve: Resolver) -> Result<Value, BodyError> {
    (decode_body(body, resolve)?.value).ok_or(BodyError::Malformed("missing `value`"))
}

/// Returns the encoded names of a resource's properties without decoding their values, or `None`
/// if the body is corrupt.
pub fn property_names(body: &[u8]) -> Option<Vec<String>> {
    #[derive(serde::Deserialize)]
    struct Names {
        properties: BTreeMap<String, IgnoredAny>,
    }
    let names: Names = serde_json::from_slice(body).ok()?;
    Some(names.properties.into_keys().collect())
}

/// Decodes a value that contains no calls.
pub(super) fn decode_constant(json: &Json) -> Result<Value, BodyError> {
    let problem = Cell::new(None);
    let decoder = ValueDecoder {
        resolve: |_| None,
        problem: &problem,
    };
    decoder.deserialize(json).map_err(|_| decoder.error())
}

#[derive(Default)]
struct BodyFields {
    version: Option<u64>,
    type_name: Option<String>,
    is_suspended: bool,
    properties: Option<Value>,
    value: Option<Value>,
}

fn decode_body(body: &[u8], resolve: Resolver) -> Result<BodyFields, BodyError> {
    let problem = Cell::new(None);
    let decoder = ValueDecoder {
        resolve,
        problem: &problem,
    };
    match serde_json::Deserializer::from_slice(body).deserialize_map(BodyDecoder(decoder)) {
        Ok(decoded) if decoded.version == Some(VERSION) => Ok(decoded),
        // Invalid JSON or another version is a better explanation than an unknown form.
        _ => fields(body).and(Err(decoder.error())),
    }
}

struct BodyDecoder<'a>(ValueDecoder<'a>);

impl<'de> Visitor<'de> for BodyDecoder<'_> {
    type Value = BodyFields;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a body")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<BodyFields, A::Error> {
        let mut fields = BodyFields::default();
        while let Some(key) = map.next_key::<String>()? {
            match key.as_str() {
                "v" => fields.version = Some(map.next_value()?),
                "type" => fields.type_name = Some(map.next_value()?),
                SUSPENDED => fields.is_suspended = map.next_value()?,
                "properties" => fields.properties = Some(map.next_value_seed(self.0)?),
                "value" => fields.value = Some(map.next_value_seed(self.0)?),
                _ => {
                    map.next_value::<IgnoredAny>()?;
                }
            }
        }
        Ok(fields)
    }
}

#[derive(Clone, Copy)]
struct ValueDecoder<'a> {
    resolve: Resolver,
    /// The reason why decoding stopped, which a `serde` error could carry only as text.
    problem: &'a Cell<Option<&'static str>>,
}

impl ValueDecoder<'_> {
    fn reject<E: de::Error>(self, problem: &'static str) -> E {
        self.problem.set(Some(problem));
        E::custom(problem)
    }

    fn error(self) -> BodyError {
        BodyError::Malformed((self.problem.get()).unwrap_or("a field or call has the wrong form"))
    }
}

impl<'de> DeserializeSeed<'de> for ValueDecoder<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<Value, D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for ValueDecoder<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, flag: bool) -> Result<Value, E> {
        Ok(Value::Bool(flag))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Value, E> {
        Ok(Value::Number(number.into()))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Value, E> {
        Ok(Value::Number(number.into()))
    }

    fn visit_f64<E>(self, number: f64) -> Result<Value, E> {
        Ok(Number::from_f64(number).map_or(Value::Null, Value::Number))
    }

    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(Value::Text(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = list.next_element_seed(self)? {
            items.push(item);
        }
        Ok(Value::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut entries = Entries::new();
        while let Some(mut key) = map.next_key::<String>()? {
            if key
                .strip_prefix(ESCAPE)
                .is_some_and(|rest| !rest.starts_with(ESCAPE))
            {
                let special = match key.as_str() {
                    CALL => map.next_value_seed(CallDecoder(self))?,
                    SENSITIVE => Value::Sensitive(Box::new(map.next_value_seed(self)?)),
                    _ => return Err(self.reject(UNESCAPED_KEY)),
                };
                if !entries.is_empty() || map.next_key::<IgnoredAny>()?.is_some() {
                    return Err(self.reject(UNESCAPED_KEY));
                }
                return Ok(special);
            }
            if key.starts_with(ESCAPE) {
                key.remove(0);
            }
            entries.insert(key, map.next_value_seed(self)?);
        }
        Ok(Value::Map(entries))
    }
}

struct CallDecoder<'a>(ValueDecoder<'a>);

impl<'de> DeserializeSeed<'de> for CallDecoder<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<Value, D::Error> {
        parser.deserialize_seq(self)
    }
}

impl<'de> Visitor<'de> for CallDecoder<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a call")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Value, A::Error> {
        let Self(decoder) = self;
        // No function name needs an escape, so the name can be borrowed from the body.
        let name: &str = (parts.next_element()?).ok_or_else(|| decoder.reject(MALFORMED_CALL))?;
        let function = (decoder.resolve)(name)
            .ok_or_else(|| decoder.reject("`$call` names an unknown function"))?;
        let arguments = parts.next_element_seed(decoder)?;
        let arguments = arguments.ok_or_else(|| decoder.reject(MALFORMED_CALL))?;
        Ok(Value::call(function, arguments))
    }
}
