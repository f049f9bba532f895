//! YAQL functions that build and transform lists, sets and maps.

use std::rc::Rc;

use super::{
    Call, Collection, Evaluator, Item, Map, Node, NodeKind, Shape, YaqlResult, type_error,
};

/// Implements `in`: tests for an item in a collection, a key in a map or a substring in a string.
pub(super) fn is_in(item: &Item, within: &Item, evaluator: &mut Evaluator<'_>) -> YaqlResult<Item> {
    let found = match (item, within) {
        (Item::Text(part), Item::Text(text)) => text.contains(&**part),
        (_, Item::Map(map)) => map.get(item).is_some(),
        (_, Item::Collection(collection)) => {
            for other in &collection.items {
                evaluator.spend(1)?;
                if evaluator.is_same(item, other)? {
                    return Ok(Item::Bool(true));
                }
            }
            false
        }
        (_, other) => return Err(type_error("expected a list", other)),
    };
    Ok(Item::Bool(found))
}

pub(super) fn contains(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (within, item) = (call.value(0)?, call.value(1)?);
    is_in(&item, &within, call.evaluator)
}

/// Recursively flattens the items of shape `Shape::Sequence`. Other collections (lists and sets)
/// stay nested.
fn expand_sequences(items: Vec<Item>, evaluator: &mut Evaluator<'_>) -> YaqlResult<Vec<Item>> {
    let mut all = Vec::with_capacity(items.len());
    for item in items {
        match item {
            Item::Collection(collection) if collection.shape == Shape::Sequence => {
                evaluator.charge(collection.items.len())?;
                evaluator.allocate(collection.items.len() * size_of::<Item>())?;
                all.extend(expand_sequences(collection.items.clone(), evaluator)?);
            }
            other => all.push(other),
        }
    }
    Ok(all)
}

pub(super) fn list(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let items = expand_sequences(call.rest(0)?, call.evaluator)?;
    call.list(items)
}

pub(super) fn to_list(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let items = call.collection(0)?.items.clone();
    call.list(items)
}

/// Creates a set from `items`, keeping the first occurrence of each value.
pub(super) fn set_of(items: Vec<Item>, evaluator: &mut Evaluator<'_>) -> YaqlResult<Item> {
    let mut seen = std::collections::BTreeSet::new();
    let mut retained = Vec::new();
    for item in items {
        if seen.insert(evaluator.canonical_key(&item)?) {
            retained.push(item);
        }
    }
    evaluator.collection(Shape::Set, retained)
}

pub(super) fn set(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let items = expand_sequences(call.rest(0)?, call.evaluator)?;
    set_of(items, call.evaluator)
}

pub(super) fn to_set(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let items = call.collection(0)?.items.clone();
    set_of(items, call.evaluator)
}

/// Implements `dict(a => 1, …)` and `dict(list_of_pairs)`.
pub(super) fn dict(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let is_pair = |node: &Node| matches!(node.kind, NodeKind::Pair(..));
    if call.arguments.iter().all(is_pair) {
        let pairs = call.evaluator.pairs(call.arguments, call.scope)?;
        return call.evaluator.map(pairs);
    }
    if call.count() > 1 {
        return Err(
            "expected arguments of the form `key => value`, or a single list of pairs".into(),
        );
    }
    let collection = call.collection(0)?;
    let pairs = collection.items.iter().map(|pair| match pair {
        Item::Collection(pair) if pair.items.len() >= 2 => {
            Ok((pair.items[0].clone(), pair.items[1].clone()))
        }
        other => Err(type_error("expected a list of pairs", other)),
    });
    let pairs = pairs.collect::<YaqlResult<Vec<_>>>()?;
    call.evaluator.map(pairs)
}

pub(super) fn to_dict(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (collection, key) = (call.collection(0)?, call.lambda(1)?);
    let value = call.node(2, "valueSelector");
    let mut pairs = Vec::with_capacity(collection.items.len());
    for item in &collection.items {
        let value = match value {
            Some(value) => call.apply(value, [item.clone()])?,
            None => item.clone(),
        };
        pairs.push((call.apply(key, [item.clone()])?, value));
    }
    call.evaluator.map(pairs)
}

pub(super) fn len(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let length = match call.value(0)? {
        Item::Text(text) => text.chars().count(),
        Item::Collection(collection) => collection.items.len(),
        Item::Map(map) => map.entries.len(),
        other => return Err(type_error("expected a list, a map or a string", &other)),
    };
    Ok(Item::Int(length as i128))
}

pub(super) fn flatten(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    fn add(collection: &Collection, all: &mut Vec<Item>) {
        for item in &collection.items {
            match item {
                Item::Collection(inner) => add(inner, all),
                other => all.push(other.clone()),
            }
        }
    }
    let collection = call.collection(0)?;
    call.evaluator.spend(collection.extent.size)?;
    let mut all = Vec::new();
    add(&collection, &mut all);
    call.sequence(all)
}

pub(super) fn append(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let mut items = call.collection(0)?.items.clone();
    items.extend(call.rest(1)?);
    call.sequence(items)
}

/// Concatenates the arguments, which must be all strings or all collections.
pub(super) fn concat(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let args = call.rest(0)?;
    if let Some(Item::Text(_)) = args.first() {
        let texts = args.iter().map(|item| match item {
            Item::Text(text) => Ok(&**text),
            other => Err(type_error("expected all arguments to be strings", other)),
        });
        let texts = texts.collect::<YaqlResult<Vec<&str>>>()?;
        call.evaluator
            .check_text(texts.iter().map(|text| text.len()).sum())?;
        return call.evaluator.text(texts.concat());
    }
    let mut joined = Vec::new();
    for item in &args {
        let Item::Collection(collection) = item else {
            return Err(type_error("expected only lists or only strings", item));
        };
        call.evaluator.spend(collection.items.len())?;
        call.evaluator
            .check_items(joined.len() + collection.items.len())?;
        joined.extend(collection.items.iter().cloned());
    }
    call.sequence(joined)
}

pub(super) fn enumerate(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (collection, start) = (call.collection(0)?, call.optional_integer(1, "start")?);
    let numbers = (0..).map(|at: i128| Item::Int(at.saturating_add(start.unwrap_or(0))));
    let pairs = numbers.zip(collection.items.iter().cloned());
    let pairs = pairs.map(|(number, item)| call.list(vec![number, item]));
    let pairs = pairs.collect::<YaqlResult<_>>()?;
    call.sequence(pairs)
}

pub(super) fn reverse(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let items = call.collection(0)?.items.iter().rev().cloned().collect();
    call.sequence(items)
}

pub(super) fn repeat(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (value, times) = (call.value(0)?, call.optional_integer(1, "times")?);
    let Some(times) = times.and_then(|times| usize::try_from(times).ok()) else {
        return Err(
            "repeat requires a non-negative count, because infinite sequences are not supported"
                .into(),
        );
    };
    call.evaluator.spend(times)?;
    call.evaluator.check_items(times)?;
    call.sequence(vec![value; times])
}

/// Implements `range(stop)` and `range(start, stop, step?)`.
pub(super) fn range(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let first = call.integer(0)?;
    let (start, stop) = match call.optional_integer(1, "stop")? {
        None => (0, first),
        Some(stop) => (first, stop),
    };
    let step = call.optional_integer(2, "step")?.unwrap_or(1);
    if step == 0 {
        return Err("the step must not be 0".into());
    }
    let mut numbers = Vec::new();
    let mut at = start;
    while (step > 0 && at < stop) || (step < 0 && at > stop) {
        call.evaluator.spend(1)?;
        call.evaluator.check_items(numbers.len())?;
        numbers.push(Item::Int(at));
        at = at.saturating_add(step);
    }
    call.sequence(numbers)
}

/// Splits a collection into lists of the given length. The last list may be shorter.
pub(super) fn slice(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (collection, length) = (call.collection(0)?, call.integer(1)?);
    let Some(length) = usize::try_from(length).ok().filter(|length| *length > 0) else {
        return Err("the slice length must be at least 1".into());
    };
    let slices = collection.items.chunks(length);
    let slices = slices.map(|slice| call.list(slice.to_vec()));
    let slices = slices.collect::<YaqlResult<_>>()?;
    call.sequence(slices)
}

/// Converts `at` to an index clamped to `0..=length`. Negative values count from the end.
fn clamp_index(at: i128, length: usize) -> usize {
    let at = if at < 0 {
        at.saturating_add(length as i128).max(0)
    } else {
        at
    };
    usize::try_from(at).map_or(length, |at| at.min(length))
}

pub(super) fn split_at(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (collection, at) = (call.collection(0)?, call.integer(1)?);
    let (before, after) = collection
        .items
        .split_at(clamp_index(at, collection.items.len()));
    let both = vec![call.list(before.to_vec())?, call.list(after.to_vec())?];
    call.list(both)
}

pub(super) fn default_if_empty(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    if call.collection(0)?.items.is_empty() {
        call.value(1)
    } else {
        call.value(0)
    }
}

pub(super) fn insert(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let value = call.value(2)?;
    insert_values(call, vec![value])
}

pub(super) fn insert_many(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let values = call.collection(2)?.items.clone();
    insert_values(call, values)
}

fn insert_values(call: &mut Call<'_, '_>, values: Vec<Item>) -> YaqlResult<Item> {
    let (collection, at) = (call.collection(0)?, call.integer(1)?);
    let mut items = collection.items.clone();
    let at = clamp_index(at, items.len());
    items.splice(at..at, values);
    call.list(items)
}

/// Returns the range of `count` items starting at `at`. A negative `count` extends the range to the
/// end.
fn span(at: i128, count: i128, length: usize) -> std::ops::Range<usize> {
    let start = clamp_index(at.max(0), length);
    let end = if count < 0 {
        length
    } else {
        clamp_index(at.saturating_add(count).max(0), length)
    };
    start..end.max(start)
}

/// Deletes keys from a map, or a range of items from a list.
pub(super) fn delete(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    if let Item::Map(map) = call.value(0)? {
        let keys = call.rest(1)?;
        return remove_keys(call, &map, &keys);
    }
    let (collection, at) = (call.collection(0)?, call.integer(1)?);
    let count = call.optional_integer(2, "count")?.unwrap_or(1);
    let mut items = collection.items.clone();
    items.drain(span(at, count, collection.items.len()));
    call.sequence(items)
}

pub(super) fn delete_all(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (map, keys) = (call.map(0)?, call.collection(1)?);
    remove_keys(call, &map, &keys.items)
}

fn remove_keys(call: &mut Call<'_, '_>, map: &Map, keys: &[Item]) -> YaqlResult<Item> {
    call.evaluator.allocate_text_of(keys)?;
    call.evaluator.charge(keys.len() + map.entries.len())?;
    let excluded: std::collections::BTreeSet<String> =
        keys.iter().map(Item::canonical_key).collect();
    let retained = map
        .entries
        .iter()
        .filter(|(identity, _)| !excluded.contains(*identity));
    call.evaluator.map(retained.map(|(_, pair)| pair.clone()))
}

pub(super) fn replace_many(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let values = call.collection(2)?.items.clone();
    replace_range(call, values)
}

/// Replaces a range of list items with `values`.
pub(super) fn replace_range(call: &mut Call<'_, '_>, values: Vec<Item>) -> YaqlResult<Item> {
    let (collection, at) = (call.collection(0)?, call.integer(1)?);
    let count = call.optional_integer(3, "count")?.unwrap_or(1);
    let mut items = collection.items.clone();
    let span = span(at, count, items.len());
    if !span.is_empty() {
        items.splice(span, values);
    }
    call.sequence(items)
}

pub(super) fn get(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (map, key) = (call.map(0)?, call.value(1)?);
    match map.get(&key) {
        Some(value) => Ok(value.clone()),
        None => Ok(call.optional(2, "default")?.unwrap_or(Item::Null)),
    }
}

/// Implements `set(key, value)`, `set(map)` and `set(key => value, …)` on a map.
pub(super) fn set_keys(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let map = call.map(0)?;
    let is_pair = |node: &Node| matches!(node.kind, NodeKind::Pair(..));
    let others = if call.arguments.iter().all(is_pair) {
        call.evaluator.pairs(call.arguments, call.scope)?
    } else if call.count() == 2 {
        call.map(1)?.pairs().collect()
    } else {
        vec![(call.value(1)?, call.value(2)?)]
    };
    call.evaluator.map(map.pairs().chain(others))
}

pub(super) fn keys(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let keys = call.map(0)?.pairs().map(|(key, _)| key).collect();
    call.sequence(keys)
}

pub(super) fn values(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let values = call.map(0)?.pairs().map(|(_, value)| value).collect();
    call.sequence(values)
}

pub(super) fn items(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let map = call.map(0)?;
    let pairs = map.pairs().map(|(key, value)| call.list(vec![key, value]));
    let pairs = pairs.collect::<YaqlResult<_>>()?;
    call.sequence(pairs)
}

pub(super) fn contains_key(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (map, key) = (call.map(0)?, call.value(1)?);
    Ok(Item::Bool(map.get(&key).is_some()))
}

pub(super) fn contains_value(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (map, needle) = (call.map(0)?, call.value(1)?);
    for (_, value) in map.pairs() {
        if call.evaluator.is_same(&value, &needle)? {
            return Ok(Item::Bool(true));
        }
    }
    Ok(Item::Bool(false))
}

/// The optional lambdas that `mergeWith` uses to combine lists and other values.
struct Mergers<'c> {
    lists: Option<&'c Node>,
    items: Option<&'c Node>,
}

/// Implements `mergeWith(other, listMerger?, itemMerger?, maxLevels?)`. By default, nested maps are
/// merged recursively, lists are concatenated without duplicates, and other values are taken from
/// `other`.
pub(super) fn merge_with(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (map, other) = (call.map(0)?, call.map(1)?);
    let is_given = |node: &&Node| !matches!(node.kind, NodeKind::Constant(Item::Null));
    let mergers = Mergers {
        lists: call.node(2, "listMerger").filter(is_given),
        items: call.node(3, "itemMerger").filter(is_given),
    };
    let levels = call.optional_integer(4, "maxLevels")?.unwrap_or(0);
    merge_maps(call, &map, &other, &mergers, levels)
}

fn merge_maps(
    call: &mut Call<'_, '_>,
    map: &Map,
    other: &Map,
    mergers: &Mergers<'_>,
    levels: i128,
) -> YaqlResult<Item> {
    let mut pairs = Vec::with_capacity(map.entries.len() + other.entries.len());
    for (identity, (key, ours)) in &map.entries {
        call.evaluator.spend(1)?;
        let value = match other.entries.get(identity) {
            None => ours.clone(),
            Some((_, theirs)) => match (ours, theirs) {
                (Item::Map(ours), Item::Map(theirs)) if levels != 1 => {
                    merge_maps(call, ours, theirs, mergers, (levels - 1).max(0))?
                }
                (Item::Collection(ours), Item::Collection(theirs)) if levels != 1 => {
                    merge_lists(call, ours, theirs, mergers)?
                }
                (ours, Item::Map(_) | Item::Collection(_)) if levels != 1 => {
                    let (key, ours, theirs) = (
                        key.to_display_string(),
                        ours.describe_type(),
                        theirs.describe_type(),
                    );
                    return Err(format!("key {key:?}: cannot merge {ours} with {theirs}").into());
                }
                _ => match mergers.items {
                    Some(merger) => call.apply(merger, [ours.clone(), theirs.clone()])?,
                    None => theirs.clone(),
                },
            },
        };
        pairs.push((key.clone(), value));
    }
    let new = other.entries.iter();
    let new = new.filter(|(identity, _)| !map.entries.contains_key(*identity));
    pairs.extend(new.map(|(_, pair)| pair.clone()));
    call.evaluator.map(pairs)
}

fn merge_lists(
    call: &mut Call<'_, '_>,
    ours: &Rc<Collection>,
    theirs: &Rc<Collection>,
    mergers: &Mergers<'_>,
) -> YaqlResult<Item> {
    if let Some(merger) = mergers.lists {
        return call.apply(
            merger,
            [
                Item::Collection(ours.clone()),
                Item::Collection(theirs.clone()),
            ],
        );
    }
    let both = ours.items.iter().chain(&theirs.items).cloned().collect();
    match set_of(both, call.evaluator)? {
        Item::Collection(set) => call.list(set.items.clone()),
        other => Ok(other),
    }
}

/// Returns the items of both set arguments, each paired with whether the other set also contains
/// it.
fn compare_sets(call: &mut Call<'_, '_>) -> YaqlResult<[Vec<(Item, bool)>; 2]> {
    let (ours, theirs) = (call.collection(0)?, call.collection(1)?);
    call.evaluator
        .spend(ours.extent.size + theirs.extent.size)?;
    let mark = |one: &Collection, other: &Collection| {
        let other_keys: std::collections::BTreeSet<String> =
            other.items.iter().map(Item::canonical_key).collect();
        let items = one.items.iter();
        items
            .map(|item| (item.clone(), other_keys.contains(&item.canonical_key())))
            .collect()
    };
    Ok([mark(&ours, &theirs), mark(&theirs, &ours)])
}

/// Builds a set from the items in `sides` whose flag equals `in_both`. The flag records whether the
/// item occurs in both operands of the set operation.
fn filter_by_membership(
    call: &mut Call<'_, '_>,
    sides: &[Vec<(Item, bool)>],
    in_both: bool,
) -> YaqlResult<Item> {
    let items = sides.iter().flatten();
    let items = items.filter(|(_, is_in_both)| *is_in_both == in_both);
    let items = items.map(|(item, _)| item.clone()).collect();
    set_of(items, call.evaluator)
}

pub(super) fn union(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (ours, theirs) = (call.collection(0)?, call.collection(1)?);
    let both = ours.items.iter().chain(&theirs.items).cloned().collect();
    set_of(both, call.evaluator)
}

pub(super) fn intersect(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let sides = compare_sets(call)?;
    filter_by_membership(call, &sides[..1], true)
}

pub(super) fn difference(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let sides = compare_sets(call)?;
    filter_by_membership(call, &sides[..1], false)
}

pub(super) fn symmetric_difference(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let sides = compare_sets(call)?;
    filter_by_membership(call, &sides, false)
}

pub(super) fn add(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let mut items = call.collection(0)?.items.clone();
    items.extend(call.rest(1)?);
    set_of(items, call.evaluator)
}

pub(super) fn remove(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (collection, excluded) = (call.collection(0)?, call.rest(1)?);
    call.evaluator.allocate_text_of(&excluded)?;
    let excluded: std::collections::BTreeSet<String> =
        excluded.iter().map(Item::canonical_key).collect();
    let retained = collection.items.iter();
    let retained = retained.filter(|item| !excluded.contains(&item.canonical_key()));
    let retained = retained.cloned().collect();
    set_of(retained, call.evaluator)
}
