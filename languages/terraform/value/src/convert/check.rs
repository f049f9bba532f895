//! Decides from types alone whether a conversion can succeed.

use anneal_budget as budget;

use super::unify::unify;
use crate::error::Error;
use crate::path::Step;
use crate::types::Type;

/// Returns `true` if some values of type `source` convert to `target`.
pub fn can_convert(source: &Type, target: &Type) -> bool {
    check(source, target).is_ok()
}

pub(super) fn check(source: &Type, target: &Type) -> Result<(), Error> {
    let check_at = |step, source, target| check(source, target).map_err(|error| error.within(step));
    match (source, target) {
        (Type::Dynamic, _)
        | (_, Type::Dynamic)
        | (Type::Bool | Type::Number, Type::String)
        | (Type::String, Type::Bool | Type::Number) => Ok(()),
        _ if source == target => Ok(()),
        (Type::List(source) | Type::Set(source), Type::List(target) | Type::Set(target))
        | (Type::Map(source), Type::Map(target)) => check(source, target),
        (Type::Tuple(sources), Type::Tuple(targets)) => {
            if sources.len() != targets.len() {
                let (expected, found) = (targets.len(), sources.len());
                let message = format!("expected a tuple of length {expected}, found {found}");
                return Err(Error::new(message));
            }
            budget::spend(targets.len())?;
            let mut pairs = sources.iter().zip(targets.iter()).enumerate();
            pairs.try_for_each(|(at, (source, target))| check_at(Step::Index(at), source, target))
        }
        (Type::Object(sources), Type::Object(targets)) => {
            budget::spend(targets.len())?;
            (targets.iter()).try_for_each(|(name, target)| match sources.get(name) {
                Some(source) => check_at(Step::Attribute(name.clone()), source, target),
                None if targets.optional.contains(name) => Ok(()),
                None => Err(missing_attribute(name)),
            })
        }
        (Type::Map(source), Type::Object(targets)) => (targets.iter())
            .filter(|(name, _)| !targets.optional.contains(*name))
            .try_for_each(|(name, target)| check_at(Step::Key(name.clone()), source, target)),
        (Type::Tuple(sources), Type::List(_) | Type::Set(_)) => {
            budget::spend(sources.len())?;
            let element = element_target(source, target)?;
            (sources.iter().enumerate()).try_for_each(|(index, source)| {
                check(source, &element).map_err(|error| error.within(Step::Index(index)))
            })
        }
        (Type::Object(sources), Type::Map(_)) => {
            budget::spend(sources.len())?;
            let element = element_target(source, target)?;
            sources.iter().try_for_each(|(name, source)| {
                check(source, &element).map_err(|error| error.within(Step::Attribute(name.clone())))
            })
        }
        _ => Err(Error::new(format!("expected {target}, found {source}"))),
    }
}

/// Returns the element type for converting a value of type `source` to the collection type
/// `target`. When a tuple or object is converted to a collection of `any`, this is the common type
/// of its elements.
pub(super) fn element_target(source: &Type, target: &Type) -> Result<Type, Error> {
    let element = target.element().unwrap_or(&Type::Dynamic);
    if !element.is_dynamic() || source.is_collection() {
        return Ok(element.clone());
    }
    let members = source.members();
    if members.iter().all(Type::is_dynamic) {
        return Ok(Type::Dynamic);
    }
    let unified = unify(&members).filter(|ty| !ty.is_dynamic() || source.is_mapping());
    unified.ok_or_else(mixed_elements)
}

pub(super) fn missing_attribute(name: &str) -> Error {
    Error::new(format!("the required attribute {name:?} is missing"))
}

pub(super) fn mixed_elements() -> Error {
    Error::new("all elements of a list, set or map must convert to the same type")
}
