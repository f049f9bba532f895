//! Functions on maps and objects.

use std::collections::BTreeMap;

use anneal_budget as budget;
use anneal_tf_value::{Entries, Marks, Name, Type, Value, convert};

use super::{candidate, element_of, list_of, list_or_tuple, require_list_or_tuple};
use crate::call::Call;
use crate::error::{Error, Result};
use crate::function::{Function, Param};

pub(super) fn functions() -> Vec<Function> {
    let marked = |name| Param::any(name).allow_marked();
    let lists = || Type::map(Type::list(Type::String));
    let searched = [marked("inputMap"), Param::string("key").allow_marked()];
    let zipped = [
        list_of("keys", Type::String).allow_marked(),
        marked("values"),
    ];
    vec![
        Function::generic(
            "keys",
            [marked("inputMap").allow_unknown()],
            keys_type,
            keys,
        ),
        Function::generic("values", [marked("mapping")], values_type, values),
        Function::generic("lookup", searched, lookup_type, lookup)
            .variadic(candidate("default").allow_marked())
            .nullable(),
        Function::generic("merge", [], merge_type, merge)
            .variadic(marked("maps").allow_null().allow_dynamic()),
        Function::new(
            "transpose",
            [Param::new("values", lists())],
            lists(),
            transpose,
        ),
        Function::generic("zipmap", zipped, zipmap_type, zipmap),
    ]
}

fn not_a_mapping(position: usize) -> Error {
    Error::argument(position, "a map or object is required")
}

fn keys_type(args: &[Value]) -> Result<Type> {
    match args[0].ty() {
        Type::Map(_) => Ok(Type::list(Type::String)),
        Type::Object(types) => Ok(Type::tuple(vec![Type::String; types.len()])),
        _ => Err(not_a_mapping(0)),
    }
}

fn keys(call: &Call<'_>) -> Result<Value> {
    let mapping = &call.args[0];
    let text = |name: &Name| Value::string(&**name);
    let keys = match mapping.ty() {
        Type::Object(types) => list_or_tuple(call.return_type, types.keys().map(text).collect())?,
        _ if mapping.is_unknown() => call.unknown(),
        _ => list_or_tuple(
            call.return_type,
            mapping.entries().keys().map(text).collect(),
        )?,
    };
    Ok(keys.with_marks(mapping.marks()))
}

fn values_type(args: &[Value]) -> Result<Type> {
    match args[0].ty() {
        Type::Map(element) => Ok(Type::List(element.clone())),
        Type::Object(types) => Ok(Type::tuple(types.values().cloned())),
        _ => Err(not_a_mapping(0)),
    }
}

fn values(call: &Call<'_>) -> Result<Value> {
    let mapping = &call.args[0];
    let values = list_or_tuple(call.return_type, mapping.children().cloned().collect())?;
    Ok(values.with_marks(mapping.marks()))
}

fn missing_key(key: &str) -> Error {
    Error::argument(
        1,
        format!("the key {key:?} does not exist, and no default is given"),
    )
}

fn lookup_type(args: &[Value]) -> Result<Type> {
    if args.len() > 3 {
        return Err(Error::new("at most three arguments are allowed"));
    }
    match (args[0].ty(), args[1].as_str()) {
        (Type::Object(types), Some(key)) => {
            let ty = types.get(key).or(args.get(2).map(Value::ty));
            ty.cloned().ok_or_else(|| missing_key(key))
        }
        (Type::Object(_), None) => Ok(Type::Dynamic),
        (Type::Map(element), _) => match args.get(2).map(|default| convert(default, element)) {
            Some(Err(_)) => Err(Error::argument(
                2,
                "the default must have the type of the elements",
            )),
            _ => Ok((**element).clone()),
        },
        _ => Err(not_a_mapping(0)),
    }
}

fn lookup(call: &Call<'_>) -> Result<Value> {
    let (mapping, key) = (&call.args[0], call.string(1)?);
    let result = match (mapping.get(key), call.args.get(2)) {
        (Some(found), _) => found.clone(),
        (None, Some(default)) => convert(default, call.return_type)?,
        (None, None) => return Err(missing_key(key)),
    };
    Ok(result.with_marks(mapping.marks() | call.args[1].marks()))
}

fn merge_type(args: &[Value]) -> Result<Type> {
    for (position, arg) in args.iter().enumerate() {
        match arg.ty() {
            Type::Dynamic => return Ok(Type::Dynamic),
            ty if !ty.is_mapping() => return Err(not_a_mapping(position)),
            _ => {}
        }
    }
    if !args.is_empty() && args.iter().all(|arg| arg.ty() == args[0].ty()) {
        return Ok(args[0].ty().clone());
    }
    // If all arguments are known, skip computing the return type: the merged object will carry its
    // own type. Only an unknown result needs the type in advance.
    if args.iter().all(Value::is_known) {
        return Ok(Type::Dynamic);
    }
    let mut attributes = BTreeMap::new();
    for arg in args.iter().filter(|arg| !arg.is_null()) {
        match arg.ty() {
            Type::Object(types) => attributes.extend(BTreeMap::clone(types)),
            _ if arg.is_unknown() => return Ok(Type::Dynamic),
            map => attributes.extend(
                arg.entries()
                    .keys()
                    .map(|key| (key.clone(), element_of(map))),
            ),
        }
    }
    Ok(Type::object(attributes))
}

fn merge(call: &Call<'_>) -> Result<Value> {
    let (mut merged, mut marks) = (Entries::new(), Marks::NONE);
    for (position, arg) in call
        .args
        .iter()
        .enumerate()
        .filter(|(_, arg)| !arg.is_null())
    {
        // Allow an empty list or tuple. OpenTofu accepts calls such as `merge(null, [])`, and
        // existing modules rely on that.
        if !arg.ty().is_mapping() && !arg.as_slice().is_some_and(<[Value]>::is_empty) {
            return Err(not_a_mapping(position));
        }
        budget::spend(arg.entries().len())?;
        merged.extend(
            arg.entries()
                .iter()
                .map(|(key, value)| (key.clone(), value.clone())),
        );
        marks |= arg.marks();
    }
    Ok(map_or_object(call.return_type, merged).with_marks(marks))
}

fn map_or_object(ty: &Type, entries: Entries) -> Value {
    match ty {
        Type::Map(_) => Value::map(element_of(ty), entries),
        _ => Value::object_like(ty, entries),
    }
}

fn transpose(call: &Call<'_>) -> Result<Value> {
    let map = &call.args[0];
    if !map.is_wholly_known() {
        return Ok(call.unknown());
    }
    budget::spend(map.size())?;
    let null = || Error::argument(0, "the lists and their elements must not be null");
    let mut transposed = BTreeMap::<&str, Vec<Value>>::new();
    for (key, list) in map.pairs() {
        for element in list.as_slice().ok_or_else(null)? {
            let keys = transposed.entry(element.as_str().ok_or_else(null)?);
            keys.or_default().push(key.clone());
        }
    }
    let lists = transposed.into_iter();
    let lists = lists.map(|(element, keys)| (element, Value::list(Type::String, keys)));
    Ok(Value::map(Type::list(Type::String), lists))
}

/// Converts the `keys` argument of `zipmap`, which must be wholly known, to strings. Fails if a key
/// is null, or if the number of keys differs from `values`, the number of values.
fn key_names(keys: &Value, values: usize) -> Result<Vec<Name>> {
    if keys.items().len() != values {
        return Err(Error::new(
            "the number of keys must equal the number of values",
        ));
    }
    budget::spend(keys.size())?;
    let names = keys.items().iter().map(|key| key.as_str().map(Name::from));
    (names.collect::<Option<_>>()).ok_or_else(|| Error::argument(0, "the keys must not be null"))
}

fn zipmap_type(args: &[Value]) -> Result<Type> {
    require_list_or_tuple(args, 1)?;
    Ok(match args[1].ty() {
        Type::Tuple(types) if args[0].is_wholly_known() => {
            let names = key_names(&args[0], types.len())?;
            Type::object(names.into_iter().zip(types.iter().cloned()))
        }
        Type::Tuple(_) => Type::Dynamic,
        list => Type::map(element_of(list)),
    })
}

fn zipmap(call: &Call<'_>) -> Result<Value> {
    let (keys, values) = (&call.args[0], &call.args[1]);
    if !keys.is_wholly_known() {
        return Ok(call.unknown().with_marks(keys.marks() | values.marks()));
    }
    let names = key_names(keys, values.items().len())?;
    let entries = names
        .into_iter()
        .zip(values.items().iter().cloned())
        .collect();
    Ok(map_or_object(call.return_type, entries).with_marks(keys.deep_marks() | values.marks()))
}
