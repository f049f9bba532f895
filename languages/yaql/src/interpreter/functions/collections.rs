//! Functions of lists, sets and maps as a whole.

use std::rc::Rc;

use super::{Call, Evaluator, Item, Many, Map, Node, NodeKind, Outcome, Shape, unfit};

/// Whether something is in a list, a map (as a key) or a string.
pub(super) fn is_in(item: &Item, within: &Item, evaluator: &mut Evaluator<'_>) -> Outcome<Item> {
    let found = match (item, within) {
        (Item::Text(part), Item::Text(text)) => text.contains(&**part),
        (_, Item::Map(map)) => map.get(item).is_some(),
        (_, Item::Many(many)) => {
            for other in &many.items {
                evaluator.spend(1)?;
                if evaluator.is_same(item, other)? {
                    return Ok(Item::Bool(true));
                }
            }
            false
        }
        (_, other) => return Err(unfit("a list", other)),
    };
    Ok(Item::Bool(found))
}

pub(super) fn contains(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (within, item) = (call.value(0)?, call.value(1)?);
    is_in(&item, &within, call.evaluator)
}

/// The arguments, and in the place of sequences what is in them.
fn taken_out(items: Vec<Item>, evaluator: &mut Evaluator<'_>) -> Outcome<Vec<Item>> {
    let mut all = Vec::with_capacity(items.len());
    for item in items {
        match item {
            Item::Many(many) if many.shape == Shape::Sequence => {
                evaluator.charge(many.items.len())?;
                evaluator.allocate(many.items.len() * size_of::<Item>())?;
                all.extend(taken_out(many.items.clone(), evaluator)?);
            }
            other => all.push(other),
        }
    }
    Ok(all)
}

pub(super) fn list(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let items = taken_out(call.rest(0)?, call.evaluator)?;
    call.list(items)
}

pub(super) fn to_list(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let items = call.many(0)?.items.clone();
    call.list(items)
}

/// Each value once, at the place of the first.
pub(super) fn set_of(items: Vec<Item>, evaluator: &mut Evaluator<'_>) -> Outcome<Item> {
    let mut seen = std::collections::BTreeSet::new();
    let mut kept = Vec::new();
    for item in items {
        if seen.insert(evaluator.identity(&item)?) {
            kept.push(item);
        }
    }
    evaluator.many(Shape::Set, kept)
}

pub(super) fn set(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let items = taken_out(call.rest(0)?, call.evaluator)?;
    set_of(items, call.evaluator)
}

pub(super) fn to_set(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let items = call.many(0)?.items.clone();
    set_of(items, call.evaluator)
}

/// `dict(a => 1, …)`, or of a list of pairs.
pub(super) fn dict(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let is_pair = |node: &Node| matches!(node.kind, NodeKind::Pair(..));
    if call.arguments.iter().all(is_pair) {
        let pairs = call.evaluator.pairs(call.arguments, call.scope)?;
        return call.evaluator.map(pairs);
    }
    if call.count() > 1 {
        return Err("takes key => value, … or one list of pairs".into());
    }
    let many = call.many(0)?;
    let pairs = many.items.iter().map(|pair| match pair {
        Item::Many(pair) if pair.items.len() >= 2 => {
            Ok((pair.items[0].clone(), pair.items[1].clone()))
        }
        other => Err(unfit("a list of pairs", other)),
    });
    let pairs = pairs.collect::<Outcome<Vec<_>>>()?;
    call.evaluator.map(pairs)
}

pub(super) fn to_dict(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (many, key) = (call.many(0)?, call.function(1)?);
    let value = call.node(2, "valueSelector");
    let mut pairs = Vec::with_capacity(many.items.len());
    for item in &many.items {
        let value = match value {
            Some(value) => call.apply(value, [item.clone()])?,
            None => item.clone(),
        };
        pairs.push((call.apply(key, [item.clone()])?, value));
    }
    call.evaluator.map(pairs)
}

pub(super) fn len(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let length = match call.value(0)? {
        Item::Text(text) => text.chars().count(),
        Item::Many(many) => many.items.len(),
        Item::Map(map) => map.entries.len(),
        other => return Err(unfit("a list, a map or a string", &other)),
    };
    Ok(Item::Int(length as i128))
}

pub(super) fn flatten(call: &mut Call<'_, '_>) -> Outcome<Item> {
    fn add(many: &Many, all: &mut Vec<Item>) {
        for item in &many.items {
            match item {
                Item::Many(inner) => add(inner, all),
                other => all.push(other.clone()),
            }
        }
    }
    let many = call.many(0)?;
    call.evaluator.spend(many.extent.size)?;
    let mut all = Vec::new();
    add(&many, &mut all);
    call.sequence(all)
}

pub(super) fn append(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let mut items = call.many(0)?.items.clone();
    items.extend(call.rest(1)?);
    call.sequence(items)
}

/// Of strings, or of lists.
pub(super) fn concat(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let given = call.rest(0)?;
    if let Some(Item::Text(_)) = given.first() {
        let texts = given.iter().map(|item| match item {
            Item::Text(text) => Ok(&**text),
            other => Err(unfit("strings only", other)),
        });
        let texts = texts.collect::<Outcome<Vec<&str>>>()?;
        call.evaluator
            .check_text(texts.iter().map(|text| text.len()).sum())?;
        return call.evaluator.text(texts.concat());
    }
    let mut joined = Vec::new();
    for item in &given {
        let Item::Many(many) = item else {
            return Err(unfit("lists, or strings only", item));
        };
        call.evaluator.spend(many.items.len())?;
        call.evaluator
            .check_items(joined.len() + many.items.len())?;
        joined.extend(many.items.iter().cloned());
    }
    call.sequence(joined)
}

pub(super) fn enumerate(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (many, start) = (call.many(0)?, call.whole_option(1, "start")?);
    let numbers = (0..).map(|at: i128| Item::Int(at.saturating_add(start.unwrap_or(0))));
    let pairs = numbers.zip(many.items.iter().cloned());
    let pairs = pairs.map(|(number, item)| call.list(vec![number, item]));
    let pairs = pairs.collect::<Outcome<_>>()?;
    call.sequence(pairs)
}

pub(super) fn reverse(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let items = call.many(0)?.items.iter().rev().cloned().collect();
    call.sequence(items)
}

pub(super) fn repeat(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (value, times) = (call.value(0)?, call.whole_option(1, "times")?);
    let Some(times) = times.and_then(|times| usize::try_from(times).ok()) else {
        return Err("takes how often: without that it has no end".into());
    };
    call.evaluator.spend(times)?;
    call.evaluator.check_items(times)?;
    call.sequence(vec![value; times])
}

/// `range(stop)`, `range(start, stop, step?)`
pub(super) fn range(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let first = call.whole(0)?;
    let (start, stop) = match call.whole_option(1, "stop")? {
        None => (0, first),
        Some(stop) => (first, stop),
    };
    let step = call.whole_option(2, "step")?.unwrap_or(1);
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

/// Lists of so many items each.
pub(super) fn slice(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (many, length) = (call.many(0)?, call.whole(1)?);
    let Some(length) = usize::try_from(length).ok().filter(|length| *length > 0) else {
        return Err("takes a number of items from 1 on".into());
    };
    let slices = many.items.chunks(length);
    let slices = slices.map(|slice| call.list(slice.to_vec()));
    let slices = slices.collect::<Outcome<_>>()?;
    call.sequence(slices)
}

/// A place between items; negative ones count from the end.
fn cut(at: i128, length: usize) -> usize {
    let at = if at < 0 {
        at.saturating_add(length as i128).max(0)
    } else {
        at
    };
    usize::try_from(at).map_or(length, |at| at.min(length))
}

pub(super) fn split_at(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (many, at) = (call.many(0)?, call.whole(1)?);
    let (before, after) = many.items.split_at(cut(at, many.items.len()));
    let both = vec![call.list(before.to_vec())?, call.list(after.to_vec())?];
    call.list(both)
}

pub(super) fn default_if_empty(call: &mut Call<'_, '_>) -> Outcome<Item> {
    match call.many(0)?.items.is_empty() {
        true => call.value(1),
        false => call.value(0),
    }
}

pub(super) fn insert(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let value = call.value(2)?;
    inserted(call, vec![value])
}

pub(super) fn insert_many(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let values = call.many(2)?.items.clone();
    inserted(call, values)
}

fn inserted(call: &mut Call<'_, '_>, values: Vec<Item>) -> Outcome<Item> {
    let (many, at) = (call.many(0)?, call.whole(1)?);
    let mut items = many.items.clone();
    let at = cut(at, items.len());
    items.splice(at..at, values);
    call.list(items)
}

/// The items from a place on, `count` of them or, if that is negative, all.
fn span(at: i128, count: i128, length: usize) -> std::ops::Range<usize> {
    let start = cut(at.max(0), length);
    let end = match count < 0 {
        true => length,
        false => cut(at.saturating_add(count).max(0), length),
    };
    start..end.max(start)
}

/// Keys of a map, or the items of a list from a place on.
pub(super) fn delete(call: &mut Call<'_, '_>) -> Outcome<Item> {
    if let Item::Map(map) = call.value(0)? {
        let keys = call.rest(1)?;
        return without(call, &map, &keys);
    }
    let (many, at) = (call.many(0)?, call.whole(1)?);
    let count = call.whole_option(2, "count")?.unwrap_or(1);
    let mut items = many.items.clone();
    items.drain(span(at, count, many.items.len()));
    call.sequence(items)
}

pub(super) fn delete_all(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (map, keys) = (call.map(0)?, call.many(1)?);
    without(call, &map, &keys.items)
}

fn without(call: &mut Call<'_, '_>, map: &Map, keys: &[Item]) -> Outcome<Item> {
    call.evaluator.allocate_text_of(keys)?;
    call.evaluator.charge(keys.len() + map.entries.len())?;
    let unwanted: std::collections::BTreeSet<String> = keys.iter().map(Item::identity).collect();
    let kept = map
        .entries
        .iter()
        .filter(|(identity, _)| !unwanted.contains(*identity));
    call.evaluator.map(kept.map(|(_, pair)| pair.clone()))
}

pub(super) fn replace_many(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let values = call.many(2)?.items.clone();
    replaced(call, values)
}

/// Items from a place on give way to others.
pub(super) fn replaced(call: &mut Call<'_, '_>, values: Vec<Item>) -> Outcome<Item> {
    let (many, at) = (call.many(0)?, call.whole(1)?);
    let count = call.whole_option(3, "count")?.unwrap_or(1);
    let mut items = many.items.clone();
    let span = span(at, count, items.len());
    if !span.is_empty() {
        items.splice(span, values);
    }
    call.sequence(items)
}

pub(super) fn get(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (map, key) = (call.map(0)?, call.value(1)?);
    match map.get(&key) {
        Some(value) => Ok(value.clone()),
        None => Ok(call.option(2, "default")?.unwrap_or(Item::Null)),
    }
}

/// `set(key, value)`, `set(map)` or `set(key => value, …)`.
pub(super) fn set_keys(call: &mut Call<'_, '_>) -> Outcome<Item> {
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

pub(super) fn keys(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let keys = call.map(0)?.pairs().map(|(key, _)| key).collect();
    call.sequence(keys)
}

pub(super) fn values(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let values = call.map(0)?.pairs().map(|(_, value)| value).collect();
    call.sequence(values)
}

pub(super) fn items(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let map = call.map(0)?;
    let pairs = map.pairs().map(|(key, value)| call.list(vec![key, value]));
    let pairs = pairs.collect::<Outcome<_>>()?;
    call.sequence(pairs)
}

pub(super) fn contains_key(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (map, key) = (call.map(0)?, call.value(1)?);
    Ok(Item::Bool(map.get(&key).is_some()))
}

pub(super) fn contains_value(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (map, wanted) = (call.map(0)?, call.value(1)?);
    for (_, value) in map.pairs() {
        if call.evaluator.is_same(&value, &wanted)? {
            return Ok(Item::Bool(true));
        }
    }
    Ok(Item::Bool(false))
}

/// How two maps become one.
struct Merge<'c> {
    lists: Option<&'c Node>,
    items: Option<&'c Node>,
}

/// `mergeWith(other, listMerger?, itemMerger?, maxLevels?)`: maps in maps are merged too, lists are joined without what is
/// there twice, and of other values the second counts.
pub(super) fn merge_with(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (map, other) = (call.map(0)?, call.map(1)?);
    let is_given = |node: &&Node| !matches!(node.kind, NodeKind::Constant(Item::Null));
    let merge = Merge {
        lists: call.node(2, "listMerger").filter(is_given),
        items: call.node(3, "itemMerger").filter(is_given),
    };
    let levels = call.whole_option(4, "maxLevels")?.unwrap_or(0);
    merged(call, &map, &other, &merge, levels)
}

fn merged(
    call: &mut Call<'_, '_>,
    map: &Map,
    other: &Map,
    merge: &Merge<'_>,
    levels: i128,
) -> Outcome<Item> {
    let mut pairs = Vec::with_capacity(map.entries.len() + other.entries.len());
    for (identity, (key, ours)) in &map.entries {
        call.evaluator.spend(1)?;
        let value = match other.entries.get(identity) {
            None => ours.clone(),
            Some((_, theirs)) => match (ours, theirs) {
                (Item::Map(ours), Item::Map(theirs)) if levels != 1 => {
                    merged(call, ours, theirs, merge, (levels - 1).max(0))?
                }
                (Item::Many(ours), Item::Many(theirs)) if levels != 1 => {
                    merged_lists(call, ours, theirs, merge)?
                }
                (ours, Item::Map(_) | Item::Many(_)) if levels != 1 => {
                    let (key, ours, theirs) = (key.printed(), ours.in_words(), theirs.in_words());
                    return Err(format!("{key:?}: {ours} can't be merged with {theirs}").into());
                }
                _ => match merge.items {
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

fn merged_lists(
    call: &mut Call<'_, '_>,
    ours: &Rc<Many>,
    theirs: &Rc<Many>,
    merge: &Merge<'_>,
) -> Outcome<Item> {
    if let Some(merger) = merge.lists {
        return call.apply(
            merger,
            [Item::Many(ours.clone()), Item::Many(theirs.clone())],
        );
    }
    let both = ours.items.iter().chain(&theirs.items).cloned().collect();
    match set_of(both, call.evaluator)? {
        Item::Many(set) => call.list(set.items.clone()),
        other => Ok(other),
    }
}

/// The items of the first set, and which of them are in the second.
fn compared(call: &mut Call<'_, '_>) -> Outcome<[Vec<(Item, bool)>; 2]> {
    let (ours, theirs) = (call.many(0)?, call.many(1)?);
    call.evaluator
        .spend(ours.extent.size + theirs.extent.size)?;
    let mark = |one: &Many, other: &Many| {
        let there: std::collections::BTreeSet<String> =
            other.items.iter().map(Item::identity).collect();
        let items = one.items.iter();
        items
            .map(|item| (item.clone(), there.contains(&item.identity())))
            .collect()
    };
    Ok([mark(&ours, &theirs), mark(&theirs, &ours)])
}

/// A set of those that are in both, or in one only.
fn chosen(call: &mut Call<'_, '_>, sides: &[Vec<(Item, bool)>], in_both: bool) -> Outcome<Item> {
    let items = sides.iter().flatten();
    let items = items.filter(|(_, is_in_both)| *is_in_both == in_both);
    let items = items.map(|(item, _)| item.clone()).collect();
    set_of(items, call.evaluator)
}

pub(super) fn union(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (ours, theirs) = (call.many(0)?, call.many(1)?);
    let both = ours.items.iter().chain(&theirs.items).cloned().collect();
    set_of(both, call.evaluator)
}

pub(super) fn intersect(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let sides = compared(call)?;
    chosen(call, &sides[..1], true)
}

pub(super) fn difference(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let sides = compared(call)?;
    chosen(call, &sides[..1], false)
}

pub(super) fn symmetric_difference(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let sides = compared(call)?;
    chosen(call, &sides, false)
}

pub(super) fn add(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let mut items = call.many(0)?.items.clone();
    items.extend(call.rest(1)?);
    set_of(items, call.evaluator)
}

pub(super) fn remove(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (many, unwanted) = (call.many(0)?, call.rest(1)?);
    call.evaluator.allocate_text_of(&unwanted)?;
    let unwanted: std::collections::BTreeSet<String> =
        unwanted.iter().map(Item::identity).collect();
    let kept = many.items.iter();
    let kept = kept.filter(|item| !unwanted.contains(&item.identity()));
    let kept = kept.cloned().collect();
    set_of(kept, call.evaluator)
}
