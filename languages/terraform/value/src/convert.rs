//! Converts values to other types.
//!
//! Conversion checks the types before the contents. If a list type does not convert to the target,
//! then even an empty or null list of that type is rejected.

mod check;
mod unify;

use anneal_budget as budget;

use crate::error::Error;
use crate::number::Number;
use crate::path::Step;
use crate::types::{Composite, Name, Type};
use crate::value::{Data, Entries, Refinement, Value};
pub use check::can_convert;
pub use unify::unify;

/// Converts `value` to the type `target`. [`Type::Dynamic`] in `target` matches any type. Nested
/// values keep their marks, such as sensitivity, and stay null or unknown if they were before.
pub fn convert(value: &Value, target: &Type) -> Result<Value, Error> {
    let converted = check::check(value.ty(), target).and_then(|()| apply(value, target));
    converted.map_err(|mut error| {
        // The error's path could reveal the keys of a sensitive map. Cut the path off at the first
        // value that has a mark.
        let mut part = Some(value);
        let visible = error.path.0.iter().take_while(|step| {
            let is_marked = part.is_some_and(|part| !part.marks().is_empty());
            part = part.and_then(|part| part.child(step));
            !is_marked
        });
        error.path.0.truncate(visible.count());
        error
    })
}

/// Converts a value whose type has passed [`check::check`].
fn apply(value: &Value, target: &Type) -> Result<Value, Error> {
    if target.is_dynamic() || value.ty() == target {
        return Ok(value.clone());
    }
    let converted = match (value.data(), target) {
        (Data::Null, _) => Value::null(resolve(value.ty(), &target.without_optional())),
        (Data::Unknown(_), _) => to_unknown(value, resolve(value.ty(), &target.without_optional())),
        (Data::Bool(flag), _) => Value::string(flag.to_string()),
        (Data::Number(number), _) => Value::string(number.to_string()),
        (Data::String(text), Type::Bool) => match text.as_str() {
            "true" | "1" => Value::bool(true),
            "false" | "0" => Value::bool(false),
            _ => {
                return Err(Error::new(
                    "expected a bool, but the string is not \"true\" or \"false\"",
                ));
            }
        },
        (Data::String(text), _) => Value::number(Number::parse(text).ok_or_else(|| {
            Error::new("expected a number, but the string is not a decimal number")
        })?),
        (_, Type::Object(attributes)) => to_object(value, attributes, target)?,
        (_, Type::Tuple(types)) => {
            let elements = value.steps().zip(types.iter());
            let elements = elements.map(|((step, element), ty)| apply_at(step, element, ty));
            Value::tuple(elements.collect::<Result<Vec<_>, _>>()?)
        }
        (Data::Set(_), Type::List(_)) if value.known_length().is_none() => {
            // A set of unknown length becomes an unknown list. As in OpenTofu, the list has the
            // set's element type instead of the target's.
            Value::unknown(Type::list(value.ty().element().unwrap_or(target).clone()))
        }
        _ => to_collection(value, target)?,
    };
    Ok(converted.with_marks(value.marks()))
}

fn apply_at(step: Step, value: &Value, target: &Type) -> Result<Value, Error> {
    apply(value, target).map_err(|error| error.within(step))
}

/// Strips marks, such as sensitivity, from `value` if it is null. OpenTofu does the same when it
/// converts objects, lists and sets.
fn unmark_null(value: Value) -> Value {
    if value.is_null() {
        value.unmark().0
    } else {
        value
    }
}

fn to_object(
    value: &Value,
    attributes: &Composite<std::collections::BTreeMap<Name, Type>>,
    target: &Type,
) -> Result<Value, Error> {
    budget::spend(attributes.len())?;
    let mut converted = Entries::new();
    for (name, ty) in attributes.iter() {
        let attribute = match value.get(name) {
            // Use `convert`, which checks the type, instead of `apply_at`, which does not. When a
            // map is converted to an object, optional attributes have not been checked yet.
            Some(present) if value.ty().is_collection() => {
                convert(present, ty).map_err(|error| error.within(Step::Key(name.clone())))?
            }
            Some(present) => apply_at(Step::Attribute(name.clone()), present, ty)?,
            None if attributes.optional.contains(name) => Value::null(ty.without_optional()),
            None => return Err(check::missing_attribute(name)),
        };
        converted.insert(name.clone(), unmark_null(attribute));
    }
    Ok(Value::object_like(target, converted))
}

fn to_collection(value: &Value, target: &Type) -> Result<Value, Error> {
    let wanted = check::element_target(value.ty(), target)?;
    let elements = value.steps();
    let elements = elements.map(|(step, element)| apply_at(step, element, &wanted));
    let mut elements = elements.collect::<Result<Vec<_>, _>>()?;
    budget::spend(elements.len())?;
    if matches!(target, Type::Set(_)) || (value.ty().is_collection() && value.ty().is_sequence()) {
        elements = elements.into_iter().map(unmark_null).collect();
    }
    let element = if elements.is_empty() {
        match value.ty().element() {
            Some(source) if wanted.is_dynamic() => source.clone(),
            _ => wanted.without_optional(),
        }
    } else {
        if wanted.has_dynamic() && !wanted.is_dynamic() && !matches!(target, Type::Set(_)) {
            elements = unify_values(&elements).ok_or_else(check::mixed_elements)?;
        }
        common_type(&elements).ok_or_else(check::mixed_elements)?
    };
    Ok(match target {
        Type::List(_) => Value::list(element, elements),
        Type::Set(_) => Value::set(element, elements),
        _ => Value::map(element, value.entries().keys().cloned().zip(elements)),
    })
}

/// Converts the chosen arm of `c ? a : b` to `unified`, the common type that [`unify()`] returned
/// for both arms. `other` is the type of the other arm.
///
/// OpenTofu has a special case if `other` is a list or map with no element type, such as
/// `tomap({})`. The elements of `chosen` are then not converted, so this function fails unless they
/// all have the same type.
pub fn convert_arm(chosen: &Value, other: &Type, unified: &Type) -> Result<Value, Error> {
    let is_untyped = |ty: &Type| ty.element().is_some_and(Type::is_dynamic);
    if is_untyped(other) && is_untyped(unified) && !matches!(other, Type::Set(_)) {
        let members: Vec<_> = chosen.children().cloned().collect();
        common_type(&members).ok_or_else(check::mixed_elements)?;
    }
    convert(chosen, unified)
}

/// Converts `values` to their unified type.
pub(crate) fn unify_values(values: &[Value]) -> Option<Vec<Value>> {
    let types: Vec<_> = values.iter().map(|value| value.ty().clone()).collect();
    let unified = unify(&types)?;
    let converted = values.iter().map(|value| convert(value, &unified).ok());
    converted.collect()
}

/// Returns the type of `values` if all have the same type, ignoring untyped nulls and unknowns.
pub(crate) fn common_type(values: &[Value]) -> Option<Type> {
    let mut types = values.iter().map(Value::ty).filter(|ty| !ty.is_dynamic());
    let first = types.next().unwrap_or(&Type::Dynamic);
    types.all(|ty| ty == first).then(|| first.clone())
}

/// Converts an unknown value to an unknown value of type `ty`. Keeps the length bounds and any
/// non-null guarantee. For a set, the minimum length is capped at 1, because duplicates collapse.
fn to_unknown(value: &Value, ty: Type) -> Value {
    let (mut min_length, max_length) = value.length_bounds();
    if matches!(ty, Type::Set(_)) {
        min_length = min_length.min(1);
    }
    let refinement = Refinement {
        not_null: value.is_definitely_not_null(),
        min_length,
        max_length,
        ..Refinement::default()
    };
    Value::unknown_with(ty, refinement)
}

/// Replaces the dynamic parts of `target` with the corresponding parts of `source`.
fn resolve(source: &Type, target: &Type) -> Type {
    match (source, target) {
        (_, Type::Dynamic) => source.clone(),
        _ if source.is_dynamic() || !target.has_dynamic() => target.clone(),
        (Type::Tuple(sources), Type::Tuple(targets)) => {
            let pairs = sources.iter().zip(targets.iter());
            Type::tuple(pairs.map(|(source, target)| resolve(source, target)))
        }
        (_, Type::Object(targets)) => Type::object(targets.iter().map(|(name, target)| {
            let attribute = source.attributes().and_then(|sources| sources.get(name));
            let source = attribute.or(source.element()).unwrap_or(&Type::Dynamic);
            (name.clone(), resolve(source, target))
        })),
        _ => target.map_element(|target| {
            let source = unify(&source.members()).unwrap_or(Type::Dynamic);
            resolve(&source, target)
        }),
    }
}
