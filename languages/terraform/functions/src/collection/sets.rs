//! Set operations.

use std::collections::BTreeSet;

use anneal_budget as budget;
use anneal_tf_value::{MAX_SIZE, Marks, Type, Value, convert};

use super::{element_of, list_or_tuple, mixed_types, require_sequence, settled, unify_all};
use crate::call::Call;
use crate::error::{Error, Result};
use crate::function::{Function, Param};

/// Estimated memory of the result of `setproduct`, as `(bytes per tuple, bytes per tuple element)`.
const TUPLE_BYTES: (usize, usize) = (200, 40);
/// An unknown `setproduct` result records an upper bound on its length, but only for small inputs.
/// These constants are the limits for each argument's length and for the product of the lengths.
const MAX_BOUNDED_FACTOR: usize = 1024;
const MAX_BOUNDED_PRODUCT: usize = 2048;

pub(super) fn functions() -> Vec<Function> {
    let set = |name| Param::new(name, Type::set(Type::Dynamic)).allow_dynamic();
    let factor = Param::any("sets").allow_marked().allow_unknown();
    vec![
        Function::generic("setunion", [set("first_set")], common_set_type, union)
            .variadic(set("other_sets")),
        Function::generic(
            "setintersection",
            [set("first_set")],
            common_set_type,
            |call| filter(call, true),
        )
        .variadic(set("other_sets")),
        Function::generic(
            "setsubtract",
            [set("a"), set("b")],
            common_set_type,
            |call| filter(call, false),
        ),
        Function::generic("setproduct", [], product_type, product).variadic(factor),
    ]
}

fn common_set_type(args: &[Value]) -> Result<Type> {
    let is_typed = |set: &&Value| {
        set.is_unknown() || !set.items().is_empty() || !element_of(set.ty()).is_dynamic()
    };
    let elements: Vec<_> = args
        .iter()
        .filter(is_typed)
        .filter_map(|set| set.ty().element())
        .collect();
    let element = if elements.is_empty() {
        Some(Type::Dynamic)
    } else {
        unify_all(elements)
    };
    element.map(Type::set).ok_or_else(mixed_types)
}

fn converted_sets(call: &Call<'_>) -> Result<Vec<Value>> {
    let sets = call.args.iter().enumerate().map(|(position, set)| {
        budget::spend(set.size())?;
        convert(set, call.return_type).map_err(|error| Error::from(error).at(position))
    });
    sets.collect()
}

/// Fails unless all `sets` have the same type. Converting the arguments does not guarantee this if
/// the target element type is `Type::Dynamic`.
fn require_same_type(sets: &[Value]) -> Result<()> {
    if sets.iter().all(|set| set.ty() == sets[0].ty()) {
        Ok(())
    } else {
        Err(mixed_types())
    }
}

fn build_set(ty: &Type, elements: Vec<Value>) -> Result<Value> {
    Ok(Value::set(settled(&element_of(ty), &elements)?, elements))
}

fn union(call: &Call<'_>) -> Result<Value> {
    let sets = converted_sets(call)?;
    require_same_type(&sets)?;
    build_set(
        call.return_type,
        sets.iter().flat_map(Value::items).cloned().collect(),
    )
}

/// Computes a set intersection or difference. If `is_member` is true, keeps the elements of the
/// first set that are in all other sets. Otherwise, keeps those that are in no other set.
fn filter(call: &Call<'_>, is_member: bool) -> Result<Value> {
    let sets = converted_sets(call)?;
    if !sets.iter().all(Value::is_wholly_known) {
        return Ok(call.unknown());
    }
    require_same_type(&sets)?;
    let mut kept = sets[0].items().to_vec();
    for other in &sets[1..] {
        let members: BTreeSet<_> = other.items().iter().map(Value::equality_key).collect();
        kept.retain(|element| members.contains(&element.equality_key()) == is_member);
    }
    build_set(call.return_type, kept)
}

fn product_type(args: &[Value]) -> Result<Type> {
    if args.len() < 2 {
        return Err(Error::new("at least two arguments are required"));
    }
    let element = |(position, arg): (usize, &Value)| {
        require_sequence(args, position)?;
        match arg.ty().tuple_elements() {
            None | Some([]) => Ok(element_of(arg.ty())),
            Some(types) => unify_all(types).ok_or_else(|| {
                Error::argument(position, "all elements must convert to the same type")
            }),
        }
    };
    let tuple = Type::tuple(
        args.iter()
            .enumerate()
            .map(element)
            .collect::<Result<Vec<_>>>()?,
    );
    Ok(if args.iter().any(|arg| matches!(arg.ty(), Type::Set(_))) {
        Type::set(tuple)
    } else {
        Type::list(tuple)
    })
}

fn product(call: &Call<'_>) -> Result<Value> {
    let marks = call
        .args
        .iter()
        .fold(Marks::NONE, |marks, arg| marks | arg.marks());
    if call
        .args
        .iter()
        .any(|arg| arg.is_unknown() || arg.known_length().is_none())
    {
        return Ok(unknown_product(call).with_marks(marks));
    }
    let lengths = call.args.iter().map(|arg| arg.items().len());
    let count = lengths.fold(1, usize::saturating_mul);
    if count.saturating_mul(call.args.len()) > MAX_SIZE {
        return Err(Error::new(
            "the product is too large; use smaller collections",
        ));
    }
    budget::spend(count * call.args.len())?;
    budget::probe(count * (TUPLE_BYTES.0 + TUPLE_BYTES.1 * call.args.len()))?;
    let tuple = element_of(call.return_type);
    let mut factors = Vec::new();
    for (arg, ty) in call
        .args
        .iter()
        .zip(tuple.tuple_elements().unwrap_or_default())
    {
        let elements = arg
            .items()
            .iter()
            .take(count)
            .map(|element| convert(element, ty));
        factors.push(elements.collect::<std::result::Result<Vec<_>, _>>()?);
    }
    let combination = |index: usize| {
        let mut stride = count;
        Value::tuple(factors.iter().map(|factor| {
            stride /= factor.len();
            factor[index / stride % factor.len()].clone()
        }))
    };
    let tuples: Vec<_> = (0..count).map(combination).collect();
    let result = match call.return_type {
        Type::Set(_) => build_set(call.return_type, tuples),
        list => list_or_tuple(list, tuples),
    };
    Ok(result?.with_marks(marks))
}

fn unknown_product(call: &Call<'_>) -> Value {
    let limit = call.args.iter().try_fold(1, |product, arg| {
        let factor = arg.known_length().or(arg.range().max_length);
        let factor = factor.filter(|max| *max <= MAX_BOUNDED_FACTOR)?;
        Some(product * factor).filter(|product| *product <= MAX_BOUNDED_PRODUCT)
    });
    call.unknown().refine(|range| {
        range.min_length = limit.unwrap_or(0).min(1);
        range.max_length = limit;
    })
}
