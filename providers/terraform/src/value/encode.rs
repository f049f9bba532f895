//! Encodes values as MessagePack for providers, guided by their type.

use std::collections::BTreeMap;

use anneal_provider::Step;
use rmp::encode;

use super::{Malformed, Type, Value, number};

/// The encoding of an unknown value: extension type 0 with a single ignored payload byte.
const UNKNOWN: [u8; 3] = [0xd4, 0, 0];

pub(super) fn value(value: &Value, of: &Type) -> Result<Vec<u8>, Malformed> {
    let mut out = Vec::new();
    write(&mut out, value, of)?;
    Ok(out)
}

fn write(out: &mut Vec<u8>, value: &Value, of: &Type) -> Result<(), Malformed> {
    match (of, value) {
        (_, Value::Null) => done(encode::write_nil(out)),
        (_, Value::Unknown) => {
            out.extend_from_slice(&UNKNOWN);
            Ok(())
        }
        (Type::Dynamic, value) => dynamic(out, value),
        (of, Value::Dynamic(typed)) => write(out, &typed.1, of),
        (Type::Bool, Value::Bool(flag)) => done(encode::write_bool(out, *flag)),
        (Type::Number, Value::Number(text)) => write_number(out, text),
        (Type::String, Value::String(text)) => done(encode::write_str(out, text)),
        (Type::List(item) | Type::Set(item), Value::List(items)) => {
            list(out, items, std::iter::repeat(&**item))
        }
        (Type::Tuple(types), Value::List(items)) if types.len() == items.len() => {
            list(out, items, types.iter())
        }
        (Type::Map(item), Value::Map(values)) => map(out, values, item),
        (Type::Object(attributes), Value::Map(values)) => object(out, values, attributes),
        (of, _) => Err(Malformed::new(format!(
            "the value does not match the type {}",
            of.to_json()
        ))),
    }
}

fn write_number(out: &mut Vec<u8>, text: &str) -> Result<(), Malformed> {
    if let Ok(whole) = text.parse::<i64>() {
        done(encode::write_sint(out, whole))
    } else if let Some(float) = number::exact_float(text) {
        done(encode::write_f64(out, float))
    } else {
        // A float would round this number, so send a string, which providers parse at full
        // precision.
        done(encode::write_str(out, text))
    }
}

fn dynamic(out: &mut Vec<u8>, value: &Value) -> Result<(), Malformed> {
    let of = value.natural_type();
    if of == Type::Dynamic {
        return write(out, value.bare(), &of);
    }
    done(encode::write_array_len(out, 2))?;
    done(encode::write_bin(out, of.to_json().to_string().as_bytes()))?;
    write(out, value, &of)
}

fn list<'a>(
    out: &mut Vec<u8>,
    items: &[Value],
    types: impl Iterator<Item = &'a Type>,
) -> Result<(), Malformed> {
    done(encode::write_array_len(out, length(items.len())?))?;
    for (position, (item, of)) in items.iter().zip(types).enumerate() {
        write(out, item, of).map_err(|error| error.within(Step::Index(position)))?;
    }
    Ok(())
}

fn map(out: &mut Vec<u8>, values: &BTreeMap<String, Value>, of: &Type) -> Result<(), Malformed> {
    done(encode::write_map_len(out, length(values.len())?))?;
    for (name, value) in values {
        done(encode::write_str(out, name))?;
        write(out, value, of).map_err(|error| error.under(name))?;
    }
    Ok(())
}

/// Writes every attribute of the object type, using null for attributes missing from `values`.
fn object(
    out: &mut Vec<u8>,
    values: &BTreeMap<String, Value>,
    attributes: &BTreeMap<String, Type>,
) -> Result<(), Malformed> {
    if let Some(name) = values.keys().find(|name| !attributes.contains_key(*name)) {
        return Err(Malformed::new("the attribute is not in the schema").under(name));
    }
    done(encode::write_map_len(out, length(attributes.len())?))?;
    for (name, of) in attributes {
        done(encode::write_str(out, name))?;
        let value = values.get(name).unwrap_or(&Value::Null);
        write(out, value, of).map_err(|error| error.under(name))?;
    }
    Ok(())
}

fn length(length: usize) -> Result<u32, Malformed> {
    u32::try_from(length)
        .map_err(|_| Malformed::new("the collection has too many elements to encode"))
}

/// Converts an encoder result. Writing to a `Vec` cannot fail, but the encoder's signature still
/// returns a `Result`.
fn done<T, E>(written: Result<T, E>) -> Result<(), Malformed> {
    written
        .map(drop)
        .map_err(|_| Malformed::new("cannot encode the value"))
}
