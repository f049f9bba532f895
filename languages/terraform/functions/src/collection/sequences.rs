//! Functions that build lists and tuples from other sequences.

use std::collections::BTreeSet;

use anneal_budget as budget;
use anneal_tf_value::{Marks, Type, Value, convert};

use super::{
    element_of, first_type, list_of, list_or_tuple, require_any, require_list_or_tuple,
    require_sequence, unify_all,
};
use crate::call::Call;
use crate::error::{Error, Result};
use crate::function::{Function, Param};

pub(super) fn functions() -> Vec<Function> {
    let marked = |name| Param::any(name).allow_marked();
    let any_list = || list_of("list", Type::Dynamic);
    let strings = || list_of("list", Type::String);
    let chunked = [
        any_list().allow_marked(),
        Param::number("size").allow_marked(),
    ];
    let chunks_type = |args: &[Value]| Ok(Type::list(args[0].ty().clone()));
    let sliced = [
        marked("list"),
        Param::number("start_index"),
        Param::number("end_index"),
    ];
    vec![
        Function::generic("chunklist", chunked, chunks_type, chunklist),
        Function::new("compact", [strings()], Type::list(Type::String), compact),
        Function::generic("concat", [], concat_type, concat).variadic(marked("seqs")),
        Function::generic("distinct", [any_list()], first_type, distinct),
        Function::generic("flatten", [marked("list")], flatten_type, flatten),
        Function::generic("reverse", [marked("list")], reverse_type, reverse),
        Function::generic("slice", sliced, slice_type, slice),
        Function::new(
            "sort",
            [strings().allow_unknown()],
            Type::list(Type::String),
            sort,
        ),
    ]
}

fn chunklist(call: &Call<'_>) -> Result<Value> {
    let list = &call.args[0];
    let size = match usize::try_from(call.integer(1)?) {
        Ok(0) => usize::MAX,
        Ok(size) => size,
        Err(_) => return Err(Error::argument(1, "the size must not be negative")),
    };
    let chunks = list.items().chunks(size);
    let chunks = chunks.map(|chunk| list_or_tuple(list.ty(), chunk.to_vec()));
    let chunks = list_or_tuple(call.return_type, chunks.collect::<Result<_>>()?)?;
    Ok(chunks.with_marks(list.marks() | call.args[1].marks()))
}

/// Keeps the elements of the list argument that pass `keep`. Unknown parts make the result unknown.
fn filter(call: &Call<'_>, keep: impl FnMut(&&Value) -> bool) -> Result<Value> {
    let list = &call.args[0];
    if !list.is_wholly_known() {
        return Ok(call.unknown());
    }
    budget::spend(list.size())?;
    list_or_tuple(
        call.return_type,
        list.items().iter().filter(keep).cloned().collect(),
    )
}

fn compact(call: &Call<'_>) -> Result<Value> {
    filter(call, |element| {
        element.as_str().is_some_and(|text| !text.is_empty())
    })
}

fn distinct(call: &Call<'_>) -> Result<Value> {
    let mut seen = BTreeSet::new();
    filter(call, |element| seen.insert(element.equality_key()))
}

fn concat_type(args: &[Value]) -> Result<Type> {
    require_any(args)?;
    if args.iter().all(|arg| matches!(arg.ty(), Type::List(_)))
        && let Some(list) = unify_all(args.iter().map(Value::ty))
    {
        return Ok(list);
    }
    let mut types = Vec::new();
    for (position, arg) in args.iter().enumerate() {
        require_list_or_tuple(args, position)?;
        budget::spend(arg.length_bounds().0)?;
        match arg.ty() {
            Type::Tuple(elements) => types.extend_from_slice(elements),
            _ if arg.is_unknown() => return Ok(Type::Dynamic),
            list => types.resize(types.len() + arg.items().len(), element_of(list)),
        }
    }
    Ok(Type::tuple(types))
}

fn concat(call: &Call<'_>) -> Result<Value> {
    let (mut elements, mut marks) = (Vec::new(), Marks::NONE);
    for (position, arg) in call.args.iter().enumerate() {
        let list = match call.return_type {
            Type::List(_) => convert(arg, call.return_type),
            _ => Ok(arg.clone()),
        };
        let list = list.map_err(|error| Error::from(error).at(position))?;
        budget::probe((elements.len() + list.items().len()) * size_of::<Value>())?;
        elements.extend_from_slice(list.items());
        marks |= list.marks();
    }
    Ok(list_or_tuple(call.return_type, elements)?.with_marks(marks))
}

fn flatten_type(args: &[Value]) -> Result<Type> {
    // OpenTofu checks the type of the argument only when the argument is wholly known.
    if args[0].is_wholly_known() {
        require_sequence(args, 0)?;
    }
    Ok(Type::Dynamic)
}

fn flatten(call: &Call<'_>) -> Result<Value> {
    let (mut leaves, mut marks) = (Vec::new(), Marks::NONE);
    let result = if collect_leaves(&call.args[0], &mut leaves, &mut marks)? {
        Value::tuple(leaves)
    } else {
        call.unknown()
    };
    Ok(result.with_marks(marks))
}

/// Flattens `list` recursively into `leaves`, and adds the marks of the flattened lists to `marks`.
/// Returns `false` if the length of the result depends on an unknown value.
fn collect_leaves(list: &Value, leaves: &mut Vec<Value>, marks: &mut Marks) -> Result<bool> {
    *marks |= list.marks();
    if list.is_unknown() || list.known_length().is_none() {
        return Ok(false);
    }
    budget::spend(list.items().len())?;
    let mut decided = true;
    for element in list.children() {
        if element.ty().is_sequence() && !element.is_null() {
            decided &= collect_leaves(element, leaves, marks)?;
        } else if element.is_unknown() && element.ty().is_dynamic() && !element.contains_marks() {
            // This element may turn out to be a list, so the flattened length is unknown. An
            // element with marks, such as sensitive, takes the next branch instead, because
            // OpenTofu always counts it as a single element.
            decided = false;
        } else {
            leaves.push(element.clone());
        }
    }
    Ok(decided)
}

fn reverse_type(args: &[Value]) -> Result<Type> {
    require_sequence(args, 0)?;
    Ok(match args[0].ty() {
        Type::Tuple(types) => Type::tuple(types.iter().rev().cloned()),
        collection => Type::list(element_of(collection)),
    })
}

fn reverse(call: &Call<'_>) -> Result<Value> {
    let list = &call.args[0];
    let elements = list.items().iter().rev().cloned().collect();
    Ok(list_or_tuple(call.return_type, elements)?.with_marks(list.marks()))
}

/// Validates the start and end indexes of `slice`, skipping unknown indexes. Returns the range if
/// both are known.
fn slice_range(args: &[Value]) -> Result<Option<std::ops::Range<usize>>> {
    let length = args[0].known_length();
    let bound = |position: usize| {
        let Some(number) = args[position].as_number() else {
            return Ok(None);
        };
        match number.to_usize() {
            None => Err(Error::argument(
                position,
                "a whole number of at least 0 is required",
            )),
            Some(index) if length.is_some_and(|length| index > length) => Err(Error::argument(
                position,
                "the index must not exceed the length of the list",
            )),
            index => Ok(index),
        }
    };
    match bound(1)?.zip(bound(2)?) {
        Some((start, end)) if start > end => Err(Error::argument(
            1,
            "the start index must not exceed the end index",
        )),
        bounds => Ok(bounds.map(|(start, end)| start..end)),
    }
}

fn slice_type(args: &[Value]) -> Result<Type> {
    require_list_or_tuple(args, 0)?;
    Ok(match (args[0].ty(), slice_range(args)?) {
        (Type::Tuple(types), Some(range)) => Type::tuple(types[range].iter().cloned()),
        (Type::Tuple(_), None) => Type::Dynamic,
        (list, _) => list.clone(),
    })
}

fn slice(call: &Call<'_>) -> Result<Value> {
    let list = &call.args[0];
    let elements = list.items()[slice_range(call.args)?.unwrap_or_default()].to_vec();
    Ok(list_or_tuple(call.return_type, elements)?.with_marks(list.marks()))
}

fn sort(call: &Call<'_>) -> Result<Value> {
    let list = &call.args[0];
    if !list.is_wholly_known() {
        let bounds = list.length_bounds();
        return Ok(call
            .unknown()
            .refine(|range| (range.min_length, range.max_length) = bounds));
    }
    let mut elements = list.items().to_vec();
    if elements.iter().any(Value::is_null) {
        return Err(Error::argument(0, "the elements must not be null"));
    }
    budget::spend(list.size())?;
    elements.sort_by(|a, b| a.as_str().cmp(&b.as_str()));
    list_or_tuple(call.return_type, elements)
}
