//! YAQL conditionals, and query functions that apply a lambda to each item of a collection.

use super::numbers::{greater, plus};
use super::{Call, Item, Shape, YaqlResult, type_error};
use crate::interpreter::parser::{Node, NodeKind};

/// Returns the first argument that is not null.
pub(super) fn coalesce(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    for node in call.arguments {
        match call.apply(node, [])? {
            Item::Null => {}
            found => return Ok(found),
        }
    }
    Ok(Item::Null)
}

/// Returns the value of the first `condition => value` argument whose condition is true.
pub(super) fn switch(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    for node in call.arguments {
        let NodeKind::Pair(condition, value) = &node.kind else {
            return Err("each argument must have the form `condition => value`".into());
        };
        if call.apply(condition, [])?.is_truthy() {
            return call.apply(value, []);
        }
    }
    Ok(Item::Null)
}

/// Returns the index of the first true condition, or the number of conditions if all are false.
pub(super) fn select_case(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    for (index, node) in call.arguments.iter().enumerate() {
        if call.apply(node, [])?.is_truthy() {
            return Ok(Item::Int(index as i128));
        }
    }
    Ok(Item::Int(call.arguments.len() as i128))
}

pub(super) fn switch_case(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let case = usize::try_from(call.integer(0)?).ok();
    let chosen = case.and_then(|case| call.arguments.get(case));
    match chosen.or(call.arguments.last()) {
        Some(node) => call.apply(node, []),
        None => Ok(Item::Null),
    }
}

pub(super) fn assert(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let value = call.value(0)?;
    let condition = call.lambda(1)?;
    if call.apply(condition, [value.clone()])?.is_truthy() {
        return Ok(value);
    }
    let message = call.optional(2, "message")?;
    Err(message
        .map_or("assertion failed".to_owned(), |message| {
            message.to_display_string()
        })
        .into())
}

pub(super) fn only_before_arrow(_: &mut Call<'_, '_>) -> YaqlResult<Item> {
    Err("let, with and unpack must be followed by ->, as in let(a => 1) -> $a".into())
}

/// Pairs each item with the result of the predicate argument.
fn evaluate_predicate(call: &mut Call<'_, '_>) -> YaqlResult<Vec<(Item, bool)>> {
    let (collection, condition) = (call.collection(0)?, call.lambda(1)?);
    let items = collection.items.iter();
    items
        .map(|item| {
            Ok((
                item.clone(),
                call.apply(condition, [item.clone()])?.is_truthy(),
            ))
        })
        .collect()
}

pub(super) fn filter(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let evaluated = evaluate_predicate(call)?.into_iter();
    let retained = evaluated.filter_map(|(item, is_match)| is_match.then_some(item));
    call.sequence(retained.collect())
}

/// Applies the selector argument to each item and returns the results.
fn map_items(call: &mut Call<'_, '_>) -> YaqlResult<Vec<Item>> {
    let (collection, selector) = (call.collection(0)?, call.lambda(1)?);
    let items = collection.items.iter();
    items
        .map(|item| call.apply(selector, [item.clone()]))
        .collect()
}

pub(super) fn select(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let selected = map_items(call)?;
    call.sequence(selected)
}

pub(super) fn select_many(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let mut joined = Vec::new();
    for selected in map_items(call)? {
        match selected {
            Item::Collection(collection) => {
                call.evaluator.spend(collection.items.len())?;
                call.evaluator
                    .check_items(joined.len() + collection.items.len())?;
                joined.extend(collection.items.iter().cloned());
            }
            other => joined.push(other),
        }
    }
    call.sequence(joined)
}

/// Evaluates argument 1 as an item count, rejecting negative values.
fn number_of_items(call: &mut Call<'_, '_>) -> YaqlResult<usize> {
    match usize::try_from(call.integer(1)?) {
        Ok(count) => Ok(count),
        Err(_) => Err("the item count must be a non-negative integer".into()),
    }
}

pub(super) fn skip(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (collection, count) = (call.collection(0)?, number_of_items(call)?);
    call.sequence(collection.items.iter().skip(count).cloned().collect())
}

pub(super) fn limit(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (collection, count) = (call.collection(0)?, number_of_items(call)?);
    call.sequence(collection.items.iter().take(count).cloned().collect())
}

/// Returns the number of leading items that satisfy the predicate argument.
fn count_leading_matches(call: &mut Call<'_, '_>) -> YaqlResult<usize> {
    let (collection, condition) = (call.collection(0)?, call.lambda(1)?);
    for (index, item) in collection.items.iter().enumerate() {
        if !call.apply(condition, [item.clone()])?.is_truthy() {
            return Ok(index);
        }
    }
    Ok(collection.items.len())
}

pub(super) fn take_while(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (collection, count) = (call.collection(0)?, count_leading_matches(call)?);
    call.sequence(collection.items[..count].to_vec())
}

pub(super) fn skip_while(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (collection, count) = (call.collection(0)?, count_leading_matches(call)?);
    call.sequence(collection.items[count..].to_vec())
}

fn or_default(call: &mut Call<'_, '_>, found: Option<Item>) -> YaqlResult<Item> {
    match found {
        Some(item) => Ok(item),
        None => {
            let default = call.optional(1, "default")?;
            default
                .ok_or_else(|| "the list is empty; pass a default value to handle this case".into())
        }
    }
}

pub(super) fn first(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let found = call.collection(0)?.items.first().cloned();
    or_default(call, found)
}

pub(super) fn last(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let found = call.collection(0)?.items.last().cloned();
    or_default(call, found)
}

pub(super) fn single(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    match &call.collection(0)?.items[..] {
        [only] => Ok(only.clone()),
        items => Err(format!(
            "expected a list with exactly one item, found {} items",
            items.len()
        )
        .into()),
    }
}

pub(super) fn any(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    if call.count() == 1 {
        return Ok(Item::Bool(!call.collection(0)?.items.is_empty()));
    }
    let (collection, condition) = (call.collection(0)?, call.lambda(1)?);
    for item in &collection.items {
        if call.apply(condition, [item.clone()])?.is_truthy() {
            return Ok(Item::Bool(true));
        }
    }
    Ok(Item::Bool(false))
}

pub(super) fn all(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    if call.count() == 1 {
        return Ok(Item::Bool(
            call.collection(0)?.items.iter().all(Item::is_truthy),
        ));
    }
    let (count, matching) = (
        call.collection(0)?.items.len(),
        count_leading_matches(call)?,
    );
    Ok(Item::Bool(matching == count))
}

pub(super) fn distinct(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let collection = call.collection(0)?;
    let selector = call.node(1, "keySelector");
    let mut seen = std::collections::BTreeSet::new();
    let mut retained = Vec::new();
    for item in &collection.items {
        let key = match selector {
            Some(selector) => call.apply(selector, [item.clone()])?,
            None => item.clone(),
        };
        if seen.insert(call.evaluator.canonical_key(&key)?) {
            retained.push(item.clone());
        }
    }
    call.sequence(retained)
}

pub(super) fn order_by(call: &mut Call<'_, '_>, is_ascending: bool) -> YaqlResult<Item> {
    let keys = map_items(call)?;
    let items = call.collection(0)?.items.clone();
    let keyed = keys.into_iter().map(|key| vec![key]).zip(items).collect();
    call.evaluator.sort(keyed, vec![is_ascending])
}

pub(super) fn then_by(call: &mut Call<'_, '_>, is_ascending: bool) -> YaqlResult<Item> {
    let collection = call.collection(0)?;
    if collection.order.ascending.is_empty() {
        return Err("thenBy must follow orderBy".into());
    }
    let mut keys = collection.order.keys.clone();
    for (keys, key) in keys.iter_mut().zip(map_items(call)?) {
        keys.push(key);
    }
    let mut ascending = collection.order.ascending.clone();
    ascending.push(is_ascending);
    let keyed = keys
        .into_iter()
        .zip(collection.items.iter().cloned())
        .collect();
    call.evaluator.sort(keyed, ascending)
}

/// Implements `groupBy(key, value?, aggregator?)`. Returns a `[key, values]` pair for each group.
pub(super) fn group_by(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let collection = call.collection(0)?;
    let key_selector = call.lambda(1)?;
    let value_selector = non_null_argument(call, 2, "valueSelector");
    let aggregator = non_null_argument(call, 3, "aggregator");
    let mut groups: indexmap::IndexMap<String, (Item, Vec<Item>)> = indexmap::IndexMap::new();
    for item in &collection.items {
        let key = call.apply(key_selector, [item.clone()])?;
        let value = match value_selector {
            Some(selector) => call.apply(selector, [item.clone()])?,
            None => item.clone(),
        };
        let group = groups.entry(call.evaluator.canonical_key(&key)?);
        group.or_insert_with(|| (key, Vec::new())).1.push(value);
    }
    let mut pairs = Vec::with_capacity(groups.len());
    for (key, values) in groups.into_values() {
        let values = call.list(values)?;
        let pair = match aggregator {
            None => call.list(vec![key, values])?,
            Some(aggregator) => apply_aggregator(call, aggregator, key, values)?,
        };
        pairs.push(pair);
    }
    call.sequence(pairs)
}

/// Applies a `groupBy` aggregator to a group's values. If that fails, falls back to the legacy
/// convention, in which the aggregator takes and returns a `[key, values]` pair.
fn apply_aggregator(
    call: &mut Call<'_, '_>,
    aggregator: &Node,
    key: Item,
    values: Item,
) -> YaqlResult<Item> {
    match call.apply(aggregator, [values.clone()]) {
        Ok(value) => call.list(vec![key, value]),
        Err(failure) => {
            let pair = call.list(vec![key, values])?;
            call.apply(aggregator, [pair]).map_err(|_| failure)
        }
    }
}

/// Returns an optional unevaluated argument, treating a literal null as absent.
fn non_null_argument<'c>(call: &Call<'c, '_>, index: usize, name: &str) -> Option<&'c Node> {
    call.node(index, name)
        .filter(|node| !matches!(node.kind, NodeKind::Constant(Item::Null)))
}

/// Folds the collection with `step`, and passes each intermediate value to `on_value`. If `start`
/// is `None`, the first item is the initial value.
fn fold_items(
    call: &mut Call<'_, '_>,
    start: Option<Item>,
    mut step: impl FnMut(&mut Call<'_, '_>, Item, Item) -> YaqlResult<Item>,
    mut on_value: impl FnMut(&Item),
) -> YaqlResult<Item> {
    let collection = call.collection(0)?;
    let mut items = collection.items.iter().cloned();
    let Some(mut value) = start.or_else(|| items.next()) else {
        return Err("the list is empty; pass an initial value to handle this case".into());
    };
    on_value(&value);
    for item in items {
        value = step(call, value, item)?;
        on_value(&value);
    }
    Ok(value)
}

pub(super) fn aggregate(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (selector, seed) = (call.lambda(1)?, call.optional(2, "seed")?);
    fold_items(
        call,
        seed,
        |call, a, b| call.apply(selector, [a, b]),
        |_| {},
    )
}

pub(super) fn accumulate(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (selector, seed) = (call.lambda(1)?, call.optional(2, "seed")?);
    let mut steps = Vec::new();
    fold_items(
        call,
        seed,
        |call, a, b| call.apply(selector, [a, b]),
        |value| steps.push(value.clone()),
    )?;
    call.sequence(steps)
}

pub(super) fn sum(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let initial = call.optional(1, "initial")?;
    fold_items(
        call,
        initial,
        |call, a, b| plus(&a, &b, call.evaluator),
        |_| {},
    )
}

/// Implements `max(a, b)` and `list.max(initial?)`.
pub(super) fn max(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    extreme(call, |a, b| Ok(if greater(&b, &a)? { b } else { a }))
}

pub(super) fn min(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    extreme(call, |a, b| Ok(if greater(&b, &a)? { a } else { b }))
}

fn extreme(
    call: &mut Call<'_, '_>,
    choose: impl Fn(Item, Item) -> YaqlResult<Item>,
) -> YaqlResult<Item> {
    if call.receiver.is_none() && call.count() == 2 {
        let (a, b) = (call.value(0)?, call.value(1)?);
        return choose(a, b);
    }
    let initial = call.optional(1, "initial")?;
    let step = |call: &mut Call<'_, '_>, a, b: Item| {
        call.evaluator.charge(b.extent().size)?;
        choose(a, b)
    };
    fold_items(call, initial, step, |_| {})
}

/// Evaluates all positional arguments as collections.
fn lists(call: &mut Call<'_, '_>) -> YaqlResult<Vec<std::rc::Rc<super::Collection>>> {
    let indices = 0..call.count();
    let is_pair = |node: &&Node| matches!(node.kind, NodeKind::Pair(..));
    let named = call.arguments.iter().filter(is_pair).count();
    indices
        .take(call.count() - named)
        .map(|at| call.collection(at))
        .collect()
}

pub(super) fn zip(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let lists = lists(call)?;
    let shortest = lists.iter().map(|list| list.items.len()).min();
    zip_lists(call, &lists, shortest.unwrap_or_default(), &Item::Null)
}

pub(super) fn zip_longest(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let lists = lists(call)?;
    let default = call.optional(usize::MAX, "default")?.unwrap_or(Item::Null);
    let longest = lists.iter().map(|list| list.items.len()).max();
    zip_lists(call, &lists, longest.unwrap_or_default(), &default)
}

fn zip_lists(
    call: &mut Call<'_, '_>,
    lists: &[std::rc::Rc<super::Collection>],
    length: usize,
    default: &Item,
) -> YaqlResult<Item> {
    let tuples = (0..length).map(|at| {
        let tuple = lists
            .iter()
            .map(|list| list.items.get(at).unwrap_or(default).clone());
        call.list(tuple.collect())
    });
    let tuples = tuples.collect::<YaqlResult<_>>()?;
    call.sequence(tuples)
}

/// Implements `list.join(separator)`, `separator.join(list)` and `list.join(other, condition,
/// selector)`.
pub(super) fn join(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    if call.count() == 2 {
        let (collection, separator) = match (call.value(0)?, call.value(1)?) {
            (Item::Collection(collection), Item::Text(separator))
            | (Item::Text(separator), Item::Collection(collection)) => (collection, separator),
            (Item::Collection(_), other) => {
                return Err(type_error("expected a string separator", &other));
            }
            (_, other) => return Err(type_error("expected a list and a string separator", &other)),
        };
        call.evaluator.charge(collection.items.len())?;
        let printed: Vec<String> = collection
            .items
            .iter()
            .map(Item::to_display_string)
            .collect();
        let length = printed.iter().map(String::len).sum::<usize>();
        let between = separator.len().saturating_mul(printed.len());
        call.evaluator.check_text(length.saturating_add(between))?;
        return call.evaluator.text(printed.join(&*separator));
    }
    let (ours, theirs) = (call.collection(0)?, call.collection(1)?);
    let (condition, selector) = (call.lambda(2)?, call.lambda(3)?);
    let mut joined = Vec::new();
    for a in &ours.items {
        for b in &theirs.items {
            if call.apply(condition, [a.clone(), b.clone()])?.is_truthy() {
                joined.push(call.apply(selector, [a.clone(), b.clone()])?);
            }
        }
    }
    call.sequence(joined)
}

fn index_or_minus_one(found: Option<usize>) -> Item {
    Item::Int(found.map_or(-1, |at| at as i128))
}

pub(super) fn index_where(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    Ok(index_or_minus_one(
        evaluate_predicate(call)?
            .iter()
            .position(|(_, is_match)| *is_match),
    ))
}

pub(super) fn last_index_where(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    Ok(index_or_minus_one(
        evaluate_predicate(call)?
            .iter()
            .rposition(|(_, is_match)| *is_match),
    ))
}

/// Splits a collection at the items that satisfy the predicate, dropping those items.
pub(super) fn split_where(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let evaluated = evaluate_predicate(call)?;
    let mut parts: Vec<&[(Item, bool)]> = evaluated.split(|(_, is_match)| *is_match).collect();
    // If the last item satisfies the predicate, `split` yields an empty final part. Drop that part.
    if parts.last().is_some_and(|part| part.is_empty()) {
        parts.pop();
    }
    lists_of(call, &parts)
}

/// Groups consecutive items for which the predicate returns the same result.
pub(super) fn slice_where(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let evaluated = evaluate_predicate(call)?;
    let parts: Vec<&[(Item, bool)]> = evaluated.chunk_by(|(_, a), (_, b)| a == b).collect();
    lists_of(call, &parts)
}

fn lists_of(call: &mut Call<'_, '_>, parts: &[&[(Item, bool)]]) -> YaqlResult<Item> {
    let lists = parts.iter().map(|part| {
        let items = part.iter().map(|(item, _)| item.clone()).collect();
        call.evaluator.collection(Shape::List, items)
    });
    let lists = lists.collect::<YaqlResult<_>>()?;
    call.sequence(lists)
}
