//! Functions on lists, tuples, sets, maps and objects.

mod mappings;
mod search;
mod sequences;
mod sets;

use anneal_tf_value::{Type, Value, unify};

use crate::error::{Error, Result};
use crate::function::{Function, Param};

pub(crate) fn functions() -> Vec<Function> {
    let modules = [
        mappings::functions,
        search::functions,
        sequences::functions,
        sets::functions,
    ];
    let mut functions: Vec<_> = modules.iter().flat_map(|functions| functions()).collect();
    functions.push(removed(
        "list",
        "the function was removed; write tolist([a, b]) instead",
    ));
    functions.push(removed(
        "map",
        "the function was removed; write tomap({ a = b }) instead",
    ));
    functions
}

fn removed(name: &'static str, advice: &'static str) -> Function {
    Function::new(name, [], Type::Dynamic, move |_| Err(Error::new(advice)))
        .variadic(candidate("vals"))
}

/// Creates a parameter that accepts values of any type, including null and unknown values.
fn candidate(name: &'static str) -> Param {
    Param::any(name)
        .allow_null()
        .allow_unknown()
        .allow_dynamic()
}

fn list_of(name: &'static str, element: Type) -> Param {
    Param::new(name, Type::list(element))
}

fn first_type(args: &[Value]) -> Result<Type> {
    Ok(args[0].ty().clone())
}

/// Returns the element type of a collection type.
fn element_of(ty: &Type) -> Type {
    ty.element().cloned().unwrap_or(Type::Dynamic)
}

fn unify_all<'a>(types: impl IntoIterator<Item = &'a Type>) -> Option<Type> {
    unify(&types.into_iter().cloned().collect::<Vec<_>>())
}

fn is_list_or_tuple(value: &Value) -> bool {
    matches!(value.ty(), Type::List(_) | Type::Tuple(_))
}

fn require_list_or_tuple(args: &[Value], index: usize) -> Result<()> {
    match args[index].ty() {
        Type::List(_) | Type::Tuple(_) => Ok(()),
        Type::Set(_) => Err(Error::argument(
            index,
            "a list or tuple is required; convert the set with `tolist`",
        )),
        _ => Err(Error::argument(index, "a list or tuple is required")),
    }
}

fn require_sequence(args: &[Value], index: usize) -> Result<()> {
    if args[index].ty().is_sequence() {
        Ok(())
    } else {
        Err(Error::argument(index, "a list, set or tuple is required"))
    }
}

fn require_any(args: &[Value]) -> Result<()> {
    if args.is_empty() {
        Err(Error::new("at least one argument is required"))
    } else {
        Ok(())
    }
}

/// Builds a list if `ty` is a list type, and a tuple otherwise.
fn list_or_tuple(ty: &Type, elements: Vec<Value>) -> Result<Value> {
    anneal_budget::spend(elements.len())?;
    Ok(match ty {
        Type::List(element) => Value::list(settled(element, &elements)?, elements),
        _ => Value::tuple(elements),
    })
}

/// Returns the common type of `elements`, or an error if their types differ.
///
/// The elements were already converted to `declared`, but that type may contain `any`, so their
/// actual type can be more specific. Falls back to `declared` if no element has a known type.
fn settled(declared: &Type, elements: &[Value]) -> Result<Type> {
    let mut types = elements.iter().map(Value::ty).filter(|ty| !ty.is_dynamic());
    let first = types.next().unwrap_or(declared);
    if types.all(|ty| ty == first) {
        Ok(first.clone())
    } else {
        Err(mixed_types())
    }
}

fn mixed_types() -> Error {
    Error::new("the elements of all arguments must convert to the same type")
}
