//! Functions that apply an expression to each item, and choices between expressions.

use super::numbers::{greater, plus};
use super::{Call, Item, Outcome, Shape, unfit};
use crate::interpreter::parser::{Node, NodeKind};

/// The first value that is not null.
pub(super) fn coalesce(call: &mut Call<'_, '_>) -> Outcome<Item> {
    for node in call.arguments {
        match call.apply(node, [])? {
            Item::Null => {}
            found => return Ok(found),
        }
    }
    Ok(Item::Null)
}

/// The value of the first `condition => value` whose condition holds.
pub(super) fn switch(call: &mut Call<'_, '_>) -> Outcome<Item> {
    for node in call.arguments {
        let NodeKind::Pair(condition, value) = &node.kind else {
            return Err("takes condition => value, …".into());
        };
        if call.apply(condition, [])?.holds() {
            return call.apply(value, []);
        }
    }
    Ok(Item::Null)
}

/// Which condition is the first that holds; their number if none does.
pub(super) fn select_case(call: &mut Call<'_, '_>) -> Outcome<Item> {
    for (index, node) in call.arguments.iter().enumerate() {
        if call.apply(node, [])?.holds() {
            return Ok(Item::Int(index as i128));
        }
    }
    Ok(Item::Int(call.arguments.len() as i128))
}

pub(super) fn switch_case(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let case = usize::try_from(call.whole(0)?).ok();
    let chosen = case.and_then(|case| call.arguments.get(case));
    match chosen.or(call.arguments.last()) {
        Some(node) => call.apply(node, []),
        None => Ok(Item::Null),
    }
}

pub(super) fn assert(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let value = call.value(0)?;
    let condition = call.function(1)?;
    if call.apply(condition, [value.clone()])?.holds() {
        return Ok(value);
    }
    let message = call.option(2, "message")?;
    Err(message
        .map_or("the assertion fails".to_owned(), |message| {
            message.printed()
        })
        .into())
}

pub(super) fn only_before_arrow(_: &mut Call<'_, '_>) -> Outcome<Item> {
    Err("its names have a meaning only behind an arrow: let(a => 1) -> $a".into())
}

/// For each item whether an expression holds.
fn decided(call: &mut Call<'_, '_>) -> Outcome<Vec<(Item, bool)>> {
    let (many, condition) = (call.many(0)?, call.function(1)?);
    let items = many.items.iter();
    items
        .map(|item| Ok((item.clone(), call.apply(condition, [item.clone()])?.holds())))
        .collect()
}

pub(super) fn filter(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let decided = decided(call)?.into_iter();
    let kept = decided.filter_map(|(item, holds)| holds.then_some(item));
    call.sequence(kept.collect())
}

/// What an expression gives for each item.
fn each(call: &mut Call<'_, '_>) -> Outcome<Vec<Item>> {
    let (many, selector) = (call.many(0)?, call.function(1)?);
    let items = many.items.iter();
    items
        .map(|item| call.apply(selector, [item.clone()]))
        .collect()
}

pub(super) fn select(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let selected = each(call)?;
    call.sequence(selected)
}

pub(super) fn select_many(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let mut joined = Vec::new();
    for selected in each(call)? {
        match selected {
            Item::Many(many) => {
                call.evaluator.spend(many.items.len())?;
                call.evaluator
                    .check_items(joined.len() + many.items.len())?;
                joined.extend(many.items.iter().cloned());
            }
            other => joined.push(other),
        }
    }
    call.sequence(joined)
}

/// How many items a number means; below 0 there are none.
fn number_of_items(call: &mut Call<'_, '_>) -> Outcome<usize> {
    match usize::try_from(call.whole(1)?) {
        Ok(count) => Ok(count),
        Err(_) => Err("takes a number of items from 0 on".into()),
    }
}

pub(super) fn skip(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (many, count) = (call.many(0)?, number_of_items(call)?);
    call.sequence(many.items.iter().skip(count).cloned().collect())
}

pub(super) fn limit(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (many, count) = (call.many(0)?, number_of_items(call)?);
    call.sequence(many.items.iter().take(count).cloned().collect())
}

/// How many of the first items fit a condition.
fn fitting(call: &mut Call<'_, '_>) -> Outcome<usize> {
    let (many, condition) = (call.many(0)?, call.function(1)?);
    for (index, item) in many.items.iter().enumerate() {
        if !call.apply(condition, [item.clone()])?.holds() {
            return Ok(index);
        }
    }
    Ok(many.items.len())
}

pub(super) fn take_while(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (many, count) = (call.many(0)?, fitting(call)?);
    call.sequence(many.items[..count].to_vec())
}

pub(super) fn skip_while(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (many, count) = (call.many(0)?, fitting(call)?);
    call.sequence(many.items[count..].to_vec())
}

fn or_default(call: &mut Call<'_, '_>, found: Option<Item>) -> Outcome<Item> {
    match found {
        Some(item) => Ok(item),
        None => {
            let default = call.option(1, "default")?;
            default.ok_or_else(|| "the list is empty; a value for this case can be given".into())
        }
    }
}

pub(super) fn first(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let found = call.many(0)?.items.first().cloned();
    or_default(call, found)
}

pub(super) fn last(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let found = call.many(0)?.items.last().cloned();
    or_default(call, found)
}

pub(super) fn single(call: &mut Call<'_, '_>) -> Outcome<Item> {
    match &call.many(0)?.items[..] {
        [only] => Ok(only.clone()),
        items => Err(format!("takes a list of one item, not of {}", items.len()).into()),
    }
}

pub(super) fn any(call: &mut Call<'_, '_>) -> Outcome<Item> {
    if call.count() == 1 {
        return Ok(Item::Bool(!call.many(0)?.items.is_empty()));
    }
    let (many, condition) = (call.many(0)?, call.function(1)?);
    for item in &many.items {
        if call.apply(condition, [item.clone()])?.holds() {
            return Ok(Item::Bool(true));
        }
    }
    Ok(Item::Bool(false))
}

pub(super) fn all(call: &mut Call<'_, '_>) -> Outcome<Item> {
    if call.count() == 1 {
        return Ok(Item::Bool(call.many(0)?.items.iter().all(Item::holds)));
    }
    let (count, fitting) = (call.many(0)?.items.len(), fitting(call)?);
    Ok(Item::Bool(fitting == count))
}

pub(super) fn distinct(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let many = call.many(0)?;
    let selector = call.node(1, "keySelector");
    let mut seen = std::collections::BTreeSet::new();
    let mut kept = Vec::new();
    for item in &many.items {
        let key = match selector {
            Some(selector) => call.apply(selector, [item.clone()])?,
            None => item.clone(),
        };
        if seen.insert(call.evaluator.identity(&key)?) {
            kept.push(item.clone());
        }
    }
    call.sequence(kept)
}

pub(super) fn order_by(call: &mut Call<'_, '_>, is_rising: bool) -> Outcome<Item> {
    let keys = each(call)?;
    let items = call.many(0)?.items.clone();
    let keyed = keys.into_iter().map(|key| vec![key]).zip(items).collect();
    call.evaluator.sort(keyed, vec![is_rising])
}

pub(super) fn then_by(call: &mut Call<'_, '_>, is_rising: bool) -> Outcome<Item> {
    let many = call.many(0)?;
    if many.order.rising.is_empty() {
        return Err("stands behind orderBy".into());
    }
    let mut keys = many.order.keys.clone();
    for (keys, key) in keys.iter_mut().zip(each(call)?) {
        keys.push(key);
    }
    let mut rising = many.order.rising.clone();
    rising.push(is_rising);
    let keyed = keys.into_iter().zip(many.items.iter().cloned()).collect();
    call.evaluator.sort(keyed, rising)
}

/// `groupBy(key, value?, aggregator?)`: pairs of a key and the list of its values.
pub(super) fn group_by(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let many = call.many(0)?;
    let key_selector = call.function(1)?;
    let value_selector = given(call, 2, "valueSelector");
    let aggregator = given(call, 3, "aggregator");
    let mut groups: indexmap::IndexMap<String, (Item, Vec<Item>)> = indexmap::IndexMap::new();
    for item in &many.items {
        let key = call.apply(key_selector, [item.clone()])?;
        let value = match value_selector {
            Some(selector) => call.apply(selector, [item.clone()])?,
            None => item.clone(),
        };
        let group = groups.entry(call.evaluator.identity(&key)?);
        group.or_insert_with(|| (key, Vec::new())).1.push(value);
    }
    let mut pairs = Vec::with_capacity(groups.len());
    for (key, values) in groups.into_values() {
        let values = call.list(values)?;
        let pair = match aggregator {
            None => call.list(vec![key, values])?,
            Some(aggregator) => aggregated(call, aggregator, key, values)?,
        };
        pairs.push(pair);
    }
    call.sequence(pairs)
}

/// An aggregator takes the values. Older ones take the pair of a key and its values, and give such a pair.
fn aggregated(
    call: &mut Call<'_, '_>,
    aggregator: &Node,
    key: Item,
    values: Item,
) -> Outcome<Item> {
    match call.apply(aggregator, [values.clone()]) {
        Ok(value) => call.list(vec![key, value]),
        Err(failure) => {
            let pair = call.list(vec![key, values])?;
            call.apply(aggregator, [pair]).map_err(|_| failure)
        }
    }
}

/// An argument that need not be there; null is the same as none.
fn given<'c>(call: &Call<'c, '_>, place: usize, name: &str) -> Option<&'c Node> {
    call.node(place, name)
        .filter(|node| !matches!(node.kind, NodeKind::Constant(Item::Null)))
}

/// One value out of all, from the first or a given one on; each step is kept if wanted.
fn folded(
    call: &mut Call<'_, '_>,
    start: Option<Item>,
    mut step: impl FnMut(&mut Call<'_, '_>, Item, Item) -> Outcome<Item>,
    mut keep: impl FnMut(&Item),
) -> Outcome<Item> {
    let many = call.many(0)?;
    let mut items = many.items.iter().cloned();
    let Some(mut value) = start.or_else(|| items.next()) else {
        return Err("the list is empty; a value to begin with can be given".into());
    };
    keep(&value);
    for item in items {
        value = step(call, value, item)?;
        keep(&value);
    }
    Ok(value)
}

pub(super) fn aggregate(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (selector, seed) = (call.function(1)?, call.option(2, "seed")?);
    folded(
        call,
        seed,
        |call, a, b| call.apply(selector, [a, b]),
        |_| {},
    )
}

pub(super) fn accumulate(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (selector, seed) = (call.function(1)?, call.option(2, "seed")?);
    let mut steps = Vec::new();
    folded(
        call,
        seed,
        |call, a, b| call.apply(selector, [a, b]),
        |value| steps.push(value.clone()),
    )?;
    call.sequence(steps)
}

pub(super) fn sum(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let initial = call.option(1, "initial")?;
    folded(
        call,
        initial,
        |call, a, b| plus(&a, &b, call.evaluator),
        |_| {},
    )
}

/// `max(a, b)`, or of a list with a value to begin with.
pub(super) fn max(call: &mut Call<'_, '_>) -> Outcome<Item> {
    extreme(call, |a, b| Ok(if greater(&b, &a)? { b } else { a }))
}

pub(super) fn min(call: &mut Call<'_, '_>) -> Outcome<Item> {
    extreme(call, |a, b| Ok(if greater(&b, &a)? { a } else { b }))
}

fn extreme(call: &mut Call<'_, '_>, choose: impl Fn(Item, Item) -> Outcome<Item>) -> Outcome<Item> {
    if call.receiver.is_none() && call.count() == 2 {
        let (a, b) = (call.value(0)?, call.value(1)?);
        return choose(a, b);
    }
    let initial = call.option(1, "initial")?;
    let step = |call: &mut Call<'_, '_>, a, b: Item| {
        call.evaluator.charge(b.extent().size)?;
        choose(a, b)
    };
    folded(call, initial, step, |_| {})
}

/// All lists among the arguments from a place on.
fn lists(call: &mut Call<'_, '_>) -> Outcome<Vec<std::rc::Rc<super::Many>>> {
    let places = 0..call.count();
    let is_pair = |node: &&Node| matches!(node.kind, NodeKind::Pair(..));
    let named = call.arguments.iter().filter(is_pair).count();
    places
        .take(call.count() - named)
        .map(|at| call.many(at))
        .collect()
}

pub(super) fn zip(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let lists = lists(call)?;
    let shortest = lists.iter().map(|list| list.items.len()).min();
    zipped(call, &lists, shortest.unwrap_or_default(), &Item::Null)
}

pub(super) fn zip_longest(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let lists = lists(call)?;
    let default = call.option(usize::MAX, "default")?.unwrap_or(Item::Null);
    let longest = lists.iter().map(|list| list.items.len()).max();
    zipped(call, &lists, longest.unwrap_or_default(), &default)
}

fn zipped(
    call: &mut Call<'_, '_>,
    lists: &[std::rc::Rc<super::Many>],
    length: usize,
    default: &Item,
) -> Outcome<Item> {
    let tuples = (0..length).map(|at| {
        let tuple = lists
            .iter()
            .map(|list| list.items.get(at).unwrap_or(default).clone());
        call.list(tuple.collect())
    });
    let tuples = tuples.collect::<Outcome<_>>()?;
    call.sequence(tuples)
}

/// `list.join(separator)`, `separator.join(list)`, or `list.join(other, condition, selector)`.
pub(super) fn join(call: &mut Call<'_, '_>) -> Outcome<Item> {
    if call.count() == 2 {
        let (many, separator) = match (call.value(0)?, call.value(1)?) {
            (Item::Many(many), Item::Text(separator))
            | (Item::Text(separator), Item::Many(many)) => (many, separator),
            (Item::Many(_), other) => return Err(unfit("a string between the items", &other)),
            (_, other) => return Err(unfit("a list and a string between its items", &other)),
        };
        call.evaluator.charge(many.items.len())?;
        let printed: Vec<String> = many.items.iter().map(Item::printed).collect();
        let length = printed.iter().map(String::len).sum::<usize>();
        let between = separator.len().saturating_mul(printed.len());
        call.evaluator.check_text(length.saturating_add(between))?;
        return call.evaluator.text(printed.join(&*separator));
    }
    let (ours, theirs) = (call.many(0)?, call.many(1)?);
    let (condition, selector) = (call.function(2)?, call.function(3)?);
    let mut joined = Vec::new();
    for a in &ours.items {
        for b in &theirs.items {
            if call.apply(condition, [a.clone(), b.clone()])?.holds() {
                joined.push(call.apply(selector, [a.clone(), b.clone()])?);
            }
        }
    }
    call.sequence(joined)
}

fn place(found: Option<usize>) -> Item {
    Item::Int(found.map_or(-1, |at| at as i128))
}

pub(super) fn index_where(call: &mut Call<'_, '_>) -> Outcome<Item> {
    Ok(place(decided(call)?.iter().position(|(_, holds)| *holds)))
}

pub(super) fn last_index_where(call: &mut Call<'_, '_>) -> Outcome<Item> {
    Ok(place(decided(call)?.iter().rposition(|(_, holds)| *holds)))
}

/// Lists of what stands between the items that fit.
pub(super) fn split_where(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let decided = decided(call)?;
    let mut parts: Vec<&[(Item, bool)]> = decided.split(|(_, holds)| *holds).collect();
    // After the last one that fits there is a part only if something is in it.
    if parts.last().is_some_and(|part| part.is_empty()) {
        parts.pop();
    }
    lists_of(call, &parts)
}

/// Lists of neighbours that all fit, or all don't.
pub(super) fn slice_where(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let decided = decided(call)?;
    let parts: Vec<&[(Item, bool)]> = decided.chunk_by(|(_, a), (_, b)| a == b).collect();
    lists_of(call, &parts)
}

fn lists_of(call: &mut Call<'_, '_>, parts: &[&[(Item, bool)]]) -> Outcome<Item> {
    let lists = parts.iter().map(|part| {
        let items = part.iter().map(|(item, _)| item.clone()).collect();
        call.evaluator.many(Shape::List, items)
    });
    let lists = lists.collect::<Outcome<_>>()?;
    call.sequence(lists)
}
