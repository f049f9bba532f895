//! Encodes values as MessagePack for providers, guided by their type.

use std::collections::BTreeMap;

use anneal_provider_core::Step;
use anneal_tf_value::{Name, Number, Refinement};
use rmp::encode;

use super::{Data, Entries, Malformed, Type, TypeExt as _, Value};
use super::{null, number, number_text, refinement, stored_order};

/// The encoding of an unknown value: extension type 0 with a single ignored payload byte.
const UNKNOWN: [u8; 3] = [0xd4, 0, 0];

pub(super) fn value(value: &Value, of: &Type) -> Result<Vec<u8>, Malformed> {
    let mut out = Vec::new();
    write(&mut out, value, of)?;
    Ok(out)
}

fn write(out: &mut Vec<u8>, value: &Value, of: &Type) -> Result<(), Malformed> {
    match (of, value.data(), value.as_slice(), value.as_entries()) {
        (Type::Dynamic, ..) if !value.ty().is_dynamic() => dynamic(out, value),
        (_, Data::Null, ..) => done(encode::write_nil(out)),
        (_, Data::Unknown(refinement), ..) => write_unknown(out, refinement),
        (Type::Bool, Data::Bool(flag), ..) => done(encode::write_bool(out, *flag)),
        (Type::Number, Data::Number(number), ..) => write_number(out, number),
        (Type::String, Data::String(text), ..) => done(encode::write_str(out, text)),
        (Type::List(item) | Type::Set(item), _, Some(_), _) => {
            list(out, &stored_order(value), std::iter::repeat(&**item))
        }
        (Type::Tuple(types), _, Some(items), _) if types.len() == items.len() => {
            list(out, items, types.iter())
        }
        (Type::Map(item), _, _, Some(values)) => map(out, values, item),
        (Type::Object(attributes), _, _, Some(values)) => object(out, values, attributes),
        _ => Err(Malformed::new(format!(
            "the value does not match the type {}",
            of.to_json()
        ))),
    }
}

fn write_unknown(out: &mut Vec<u8>, refinement: &Refinement) -> Result<(), Malformed> {
    match refinement::write(refinement)? {
        None => out.extend_from_slice(&UNKNOWN),
        Some(payload) => {
            let length = length(payload.len())?;
            done(encode::write_ext_meta(out, length, refinement::EXTENSION))?;
            out.extend_from_slice(&payload);
        }
    }
    Ok(())
}

pub(super) fn write_number(out: &mut Vec<u8>, number: &Number) -> Result<(), Malformed> {
    if let Some(whole) = number.to_i64() {
        return done(encode::write_sint(out, whole));
    }
    if number.is_infinite() {
        return done(encode::write_f64(out, number.to_f64()));
    }
    let text = number_text(number);
    match number::exact_float(&text) {
        Some(float) => done(encode::write_f64(out, float)),
        // An `f64` cannot represent this number exactly. Send the number as a string, which
        // providers parse at full precision.
        None => done(encode::write_str(out, &text)),
    }
}

fn dynamic(out: &mut Vec<u8>, value: &Value) -> Result<(), Malformed> {
    let of = value.ty();
    done(encode::write_array_len(out, 2))?;
    done(encode::write_bin(out, of.to_json().to_string().as_bytes()))?;
    write(out, value, of)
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

fn map(out: &mut Vec<u8>, values: &Entries, of: &Type) -> Result<(), Malformed> {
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
    values: &Entries,
    attributes: &BTreeMap<Name, Type>,
) -> Result<(), Malformed> {
    if let Some(name) = values.keys().find(|name| !attributes.contains_key(*name)) {
        return Err(Malformed::new("the attribute is not in the schema").under(name));
    }
    done(encode::write_map_len(out, length(attributes.len())?))?;
    for (name, of) in attributes {
        done(encode::write_str(out, name))?;
        let value = values.get(name).unwrap_or(null());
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
pub(super) fn done<T, E>(written: Result<T, E>) -> Result<(), Malformed> {
    written
        .map(drop)
        .map_err(|_| Malformed::new("cannot encode the value"))
}
