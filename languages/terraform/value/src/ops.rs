//! The language's operators, except `==`, which is [`Value::equals`].
//!
//! Operators convert their operands, reject nulls, and give their result the marks of the operands.
//! As in OpenTofu, a few unknown results get their marks only when they become known.

use crate::convert::convert;
use crate::error::Error;
use crate::number::Number;
use crate::types::Type;
use crate::value::{Data, Value};

/// An arithmetic operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arithmetic {
    /// `+`
    Add,
    /// `-`
    Subtract,
    /// `*`
    Multiply,
    /// `/`
    Divide,
    /// `%`
    Modulo,
}

/// An ordering operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// `<`
    Less,
    /// `<=`
    LessOrEqual,
    /// `>`
    Greater,
    /// `>=`
    GreaterOrEqual,
}

fn operand(value: &Value, ty: &Type) -> Result<Value, Error> {
    if value.is_null() {
        Err(Error::new(format!("expected {ty}, found null")))
    } else {
        convert(value, ty)
    }
}

/// Computes `left OPERATOR right`.
pub fn arithmetic(operator: Arithmetic, left: &Value, right: &Value) -> Result<Value, Error> {
    let left = operand(left, &Type::Number)?;
    let right = operand(right, &Type::Number)?;
    let result = match (left.as_number(), right.as_number()) {
        (Some(a), Some(b)) => Value::number(match operator {
            Arithmetic::Add => a.checked_add(b),
            Arithmetic::Subtract => a.checked_sub(b),
            Arithmetic::Multiply => a.checked_mul(b),
            Arithmetic::Divide => a.checked_div(b),
            Arithmetic::Modulo => a.checked_rem(b),
        }?),
        _ => Value::unknown_not_null(Type::Number),
    };
    Ok(result.with_marks(left.marks() | right.marks()))
}

/// Computes `left OPERATOR right`. The result can be known even if an operand is not: an unknown
/// number with a lower bound of 5 is greater than 3.
pub fn compare(operator: Comparison, left: &Value, right: &Value) -> Result<Value, Error> {
    let left = operand(left, &Type::Number)?;
    let right = operand(right, &Type::Number)?;
    let strictly = match operator {
        Comparison::Less | Comparison::LessOrEqual => is_less(&left, &right),
        Comparison::Greater | Comparison::GreaterOrEqual => is_less(&right, &left),
    };
    let result = match operator {
        Comparison::Less | Comparison::Greater => strictly,
        _ => match (strictly, left.known_equals(&right)) {
            (Some(true), _) | (_, Some(true)) => Some(true),
            (Some(false), Some(false)) => Some(false),
            _ => None,
        },
    };
    let result = result.map_or_else(|| Value::unknown_not_null(Type::Bool), Value::bool);
    Ok(result.with_marks(left.marks() | right.marks()))
}

fn is_less(left: &Value, right: &Value) -> Option<bool> {
    if let (Some(a), Some(b)) = (left.as_number(), right.as_number()) {
        return Some(a < b);
    }
    let [(left_min, left_max), (right_min, right_max)] = [left, right].map(|value| {
        let range = value.range();
        let min = range.min.map_or(Number::infinity(true), |min| min.value);
        let max = range.max.map_or(Number::infinity(false), |max| max.value);
        (min, max)
    });
    (left_max < right_min || left_min > right_max).then_some(left_max < right_min)
}

/// Computes `-value`.
pub fn negate(value: &Value) -> Result<Value, Error> {
    let result = match operand(value, &Type::Number)?.as_number() {
        Some(number) => Value::number(number.negate()),
        None => return Ok(Value::unknown_not_null(Type::Number)),
    };
    Ok(result.with_marks(value.marks()))
}

/// Computes `!value`.
pub fn not(value: &Value) -> Result<Value, Error> {
    let result = match operand(value, &Type::Bool)?.as_bool() {
        Some(flag) => Value::bool(!flag),
        None => return Ok(Value::unknown_not_null(Type::Bool)),
    };
    Ok(result.with_marks(value.marks()))
}

/// Computes `collection[key]`.
pub fn index(collection: &Value, key: &Value) -> Result<Value, Error> {
    if collection.is_null() {
        return Err(Error::new("cannot index a null value"));
    }
    if key.is_null() {
        return Err(Error::new("an index must not be null"));
    }
    let ty = collection.ty();
    let element = match ty {
        _ if ty.is_dynamic() || key.ty().is_dynamic() => Value::dynamic(),
        Type::List(_) | Type::Tuple(_) => {
            by_position(collection, &convert_key(key, &Type::Number)?)?
        }
        Type::Map(_) | Type::Object(_) => match convert_key(key, &Type::String)?.as_str() {
            _ if collection.is_unknown() => unknown_element(ty),
            Some(name) if ty.is_collection() => {
                by_name(collection, name, key.contains_marks())?.with_marks(key.marks())
            }
            // Unlike with a map, indexing an object with a sensitive key does not make the result
            // sensitive. This matches OpenTofu.
            Some(name) => by_name(collection, name, key.contains_marks())?,
            None => unknown_element(ty),
        },
        Type::Set(_) => {
            return Err(Error::new(
                "a set has no indexes; use a `for` expression, or convert the set with `tolist`",
            ));
        }
        _ => return Err(Error::new(format!("a {ty} has no elements to index"))),
    };
    Ok(element.with_marks(collection.marks()))
}

fn convert_key(key: &Value, ty: &Type) -> Result<Value, Error> {
    convert(key, ty).map_err(|error| Error::new(format!("invalid index: {}", error.message)))
}

fn unknown_element(collection: &Type) -> Value {
    Value::unknown(collection.element().cloned().unwrap_or(Type::Dynamic))
}

fn by_position(sequence: &Value, key: &Value) -> Result<Value, Error> {
    let (Some(number), false) = (
        key.as_number(),
        sequence.is_unknown() && sequence.ty().is_collection(),
    ) else {
        return Ok(unknown_element(sequence.ty()));
    };
    let element = number.to_usize().and_then(|index| match sequence.data() {
        Data::Unknown(_) => Some(Value::unknown(
            sequence.ty().tuple_elements()?.get(index)?.clone(),
        )),
        _ => sequence.items().get(index).cloned(),
    });
    let element = element.ok_or_else(|| match sequence.length_bounds().0 {
        _ if number.is_negative() => Error::new("an index must not be negative"),
        _ if !number.is_integer() => Error::new("an index must be a whole number"),
        _ if !(sequence.marks() | key.marks()).is_empty() => {
            Error::new("the index is out of range")
        }
        0 => Error::new("the index is out of range: the collection is empty"),
        length => Error::new(format!(
            "index {number} is out of range: the last index is {}",
            length - 1
        )),
    })?;
    Ok(element.with_marks(key.marks()))
}

fn by_name(mapping: &Value, name: &str, hide_name: bool) -> Result<Value, Error> {
    let found = match (mapping.data(), mapping.ty()) {
        (Data::Unknown(_), Type::Object(types)) => types.get(name).cloned().map(Value::unknown),
        (Data::Unknown(_), ty) => Some(unknown_element(ty)),
        _ => mapping.get(name).cloned(),
    };
    found.ok_or_else(|| {
        let missing = match mapping.ty() {
            Type::Object(_) => "the object has no attribute",
            _ => "the map has no element",
        };
        if hide_name {
            Error::new(format!("{missing} with the given name"))
        } else {
            Error::new(format!("{missing} named {name:?}"))
        }
    })
}

/// Computes `object.name`.
pub fn get_attr(object: &Value, name: &str) -> Result<Value, Error> {
    let problem = match object.ty() {
        _ if object.is_null() => "the value is null".to_owned(),
        Type::Dynamic | Type::Map(_) | Type::Object(_) => {
            let attribute = by_name(object, &crate::value::to_nfc(name), false)?;
            return Ok(attribute.with_marks(object.marks()));
        }
        ty @ (Type::List(_) | Type::Tuple(_)) => {
            format!("the value is a {ty}; select an element with [0], or all elements with [*]")
        }
        ty @ Type::Set(_) => format!("the value is a {ty}; select all elements with [*]"),
        ty => format!("the value is a {ty}"),
    };
    Err(Error::new(format!(
        "cannot read attribute {name:?}: {problem}"
    )))
}
