//! Functions of strings and patterns. Places in a string are counted in characters.

use anneal_definition::budget::{self, BYTES_PER_STEP};
use anneal_definition::pattern::{Linear, searching};

use super::{Call, Evaluator, Item, Outcome, unfit};

pub(super) fn str(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let value = call.value(0)?;
    call.evaluator.spend(value.extent().size)?;
    call.evaluator.text(value.printed())
}

pub(super) fn to_upper(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let upper = call.text(0)?.to_uppercase();
    call.evaluator.text(upper)
}

pub(super) fn to_lower(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let lower = call.text(0)?.to_lowercase();
    call.evaluator.text(lower)
}

fn texts<'p>(call: &mut Call<'_, '_>, parts: impl Iterator<Item = &'p str>) -> Outcome<Item> {
    let mut found = Vec::new();
    for part in parts {
        call.evaluator.spend(1)?;
        call.evaluator.check_items(found.len())?;
        call.evaluator.allocate(part.len())?;
        found.push(Item::text(part));
    }
    call.list(found)
}

/// `text.split(separator?, maxSplits?)`: without a separator at any spaces. A pattern splits too.
pub(super) fn split(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let splits = call.whole_option(2, "maxSplits")?;
    let (text, separator) = match (call.value(0)?, call.option(1, "separator")?) {
        (Item::Pattern(pattern), Some(Item::Text(text)))
        | (Item::Text(text), Some(Item::Pattern(pattern))) => {
            // Here 0 splits are as many as there are.
            let most = splits.filter(|splits| *splits > 0).and_then(parts_of);
            pattern.charge_search(&text)?;
            let mut parts = Vec::new();
            for part in pattern.splitn(&text, most.unwrap_or(usize::MAX)) {
                charge_match(&text, call.evaluator)?;
                call.evaluator.check_items(parts.len())?;
                parts.push(part);
            }
            return texts(call, parts.into_iter());
        }
        (Item::Text(text), separator) => (text, separator),
        (other, _) => return Err(unfit("a string", &other)),
    };
    let most = splits.and_then(parts_of).unwrap_or(usize::MAX);
    match separator {
        None | Some(Item::Null) if most == usize::MAX => texts(call, text.split_whitespace()),
        None | Some(Item::Null) => {
            let mut parts = Vec::new();
            let mut rest = text.trim_start();
            while !rest.is_empty() {
                let end = rest.find(char::is_whitespace);
                match end.filter(|_| parts.len() + 1 < most) {
                    Some(end) => {
                        parts.push(&rest[..end]);
                        rest = rest[end..].trim_start();
                    }
                    None => parts.push(std::mem::take(&mut rest)),
                }
            }
            texts(call, parts.into_iter())
        }
        Some(Item::Text(separator)) if !separator.is_empty() => {
            texts(call, text.splitn(most, &*separator))
        }
        Some(Item::Text(_)) => Err("the separator must not be empty".into()),
        Some(other) => Err(unfit("a string or a pattern to split at", &other)),
    }
}

/// Charges one of several matches in `text`. Finding each can scan the rest of the text, but rarely
/// does, so only a fraction of a scan is charged.
fn charge_match(text: &str, evaluator: &mut Evaluator<'_>) -> Outcome<()> {
    evaluator.charge(1 + text.len() / (4 * BYTES_PER_STEP))
}

/// How many parts so many splits make; none if there is no bound.
fn parts_of(splits: i128) -> Option<usize> {
    usize::try_from(splits).ok()?.checked_add(1)
}

pub(super) fn right_split(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let splits = call.whole_option(2, "maxSplits")?;
    let most = splits.and_then(parts_of).unwrap_or(usize::MAX);
    let text = call.text(0)?;
    let mut parts: Vec<&str> = match call.option(1, "separator")? {
        Some(Item::Text(separator)) if !separator.is_empty() => {
            let parts = text.rsplitn(most, &*separator);
            let parts: Vec<&str> = parts.collect();
            call.evaluator.spend(parts.len())?;
            parts
        }
        None | Some(Item::Null) if most == usize::MAX => text.split_whitespace().rev().collect(),
        _ => return Err("takes a separator that is not empty".into()),
    };
    parts.reverse();
    texts(call, parts.into_iter())
}

/// The text without some characters at its start, its end or both: spaces, or those that are given.
fn trimmed(call: &mut Call<'_, '_>, at: usize, start: bool, end: bool) -> Outcome<String> {
    let text = call.text(0)?;
    let characters = call.option(at, "chars")?;
    let unwanted: Box<dyn Fn(char) -> bool> = match characters {
        None | Some(Item::Null) => Box::new(char::is_whitespace),
        Some(Item::Text(characters)) => {
            call.evaluator
                .charge(text.len().saturating_mul(characters.len()) / BYTES_PER_STEP)?;
            Box::new(move |c| characters.contains(c))
        }
        Some(other) => return Err(unfit("characters as a string", &other)),
    };
    let mut rest = &*text;
    if start {
        rest = rest.trim_start_matches(&*unwanted);
    }
    if end {
        rest = rest.trim_end_matches(&*unwanted);
    }
    Ok(rest.to_owned())
}

pub(super) fn trim(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let text = trimmed(call, 1, true, true)?;
    call.evaluator.text(text)
}

pub(super) fn trim_left(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let text = trimmed(call, 1, true, false)?;
    call.evaluator.text(text)
}

pub(super) fn trim_right(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let text = trimmed(call, 1, false, true)?;
    call.evaluator.text(text)
}

/// Null if nothing is left of it.
pub(super) fn norm(call: &mut Call<'_, '_>) -> Outcome<Item> {
    if let Item::Null = call.value(0)? {
        return Ok(Item::Null);
    }
    let text = trimmed(call, 1, true, true)?;
    match text.is_empty() {
        true => Ok(Item::Null),
        false => call.evaluator.text(text),
    }
}

pub(super) fn is_empty(call: &mut Call<'_, '_>) -> Outcome<Item> {
    if let Item::Null = call.value(0)? {
        return Ok(Item::Bool(true));
    }
    let trims = call.option(1, "trim")?.is_none_or(|trims| trims.holds());
    Ok(Item::Bool(match trims {
        true => trimmed(call, 2, true, true)?.is_empty(),
        false => call.text(0)?.is_empty(),
    }))
}

/// In a string: `replace(old, new, count?)`, `replace(map, count?)`, with a pattern too. In a list: `replace(place, value, count?)`.
pub(super) fn replace(call: &mut Call<'_, '_>) -> Outcome<Item> {
    match (call.value(0)?, call.value(1)?) {
        (Item::Text(text), Item::Map(map)) => {
            let count = call.whole_option(2, "count")?;
            let mut text = text.to_string();
            for (old, new) in map.pairs() {
                text = exchanged(&text, &old.printed(), &new.printed(), count, call.evaluator)?;
            }
            call.evaluator.text(text)
        }
        (Item::Text(text), Item::Text(old)) => {
            let (new, count) = (call.text(2)?, call.whole_option(3, "count")?);
            let text = exchanged(&text, &old, &new, count, call.evaluator)?;
            call.evaluator.text(text)
        }
        (Item::Pattern(pattern), Item::Text(text)) | (Item::Text(text), Item::Pattern(pattern)) => {
            let (new, count) = (call.text(2)?, call.whole_option(3, "count")?);
            let new = references(&new);
            exchanged_by(call, &pattern, &text, count, |_, found| {
                // No group is longer than the match, and each reference starts with a `$`.
                let longest = new.matches('$').count().saturating_mul(found[0].len());
                budget::probe(longest)?;
                budget::spend_bytes(new.len() + longest)?;
                let mut out = String::new();
                found.expand(&new, &mut out);
                Ok(out)
            })
        }
        (Item::Many(_), _) => {
            let value = call.value(2)?;
            super::collections::replaced(call, vec![value])
        }
        (other, _) => Err(unfit("a string or a list", &other)),
    }
}

fn exchanged(
    text: &str,
    old: &str,
    new: &str,
    count: Option<i128>,
    evaluator: &mut Evaluator<'_>,
) -> Outcome<String> {
    let most = count.and_then(|count| usize::try_from(count).ok());
    let found = text.matches(old).take(most.unwrap_or(usize::MAX)).count();
    evaluator.check_text(text.len().saturating_add(found.saturating_mul(new.len())))?;
    Ok(text.replacen(old, new, found))
}

/// Python's `\1` and `\g<name>` as Rust's crates write them.
fn references(text: &str) -> String {
    let mut out = String::new();
    let escaped = text.replace('$', "$$");
    let mut rest = escaped.as_str();
    // Without a `>`, looking for the end of each name would scan the rest again and again.
    let mut has_names = true;
    while let Some(at) = rest.find('\\') {
        out.push_str(&rest[..at]);
        let after = &rest[at + 1..];
        let digits: String = after
            .chars()
            .take_while(char::is_ascii_digit)
            .take(2)
            .collect();
        let name = after.strip_prefix("g<").filter(|_| has_names);
        let named = name.and_then(|name| name.split_once('>'));
        has_names &= name.is_some() == named.is_some();
        let (put, taken) = match (digits.is_empty(), named) {
            (false, _) => (format!("${{{digits}}}"), digits.len()),
            (_, Some((name, _))) => (format!("${{{name}}}"), name.len() + 3),
            _ if after.starts_with('n') => ("\n".to_owned(), 1),
            _ if after.starts_with('t') => ("\t".to_owned(), 1),
            _ if after.starts_with('\\') => ("\\".to_owned(), 1),
            _ => ("\\".to_owned(), 0),
        };
        out.push_str(&put);
        rest = &after[taken..];
    }
    out + rest
}

/// Each part that a pattern finds gives way to what is made of it. A count of 0 is all of them.
fn exchanged_by(
    call: &mut Call<'_, '_>,
    pattern: &Linear,
    text: &str,
    count: Option<i128>,
    mut make: impl FnMut(&mut Call<'_, '_>, &regex::Captures<'_>) -> Outcome<String>,
) -> Outcome<Item> {
    let most = count.and_then(|count| usize::try_from(count).ok());
    let most = most.filter(|most| *most > 0).unwrap_or(usize::MAX);
    let (mut out, mut end) = (String::new(), 0);
    pattern.charge_search(text)?;
    for found in pattern.captures_iter(text).take(most) {
        charge_match(text, call.evaluator)?;
        let whole = found.get_match();
        out.push_str(&text[end..whole.start()]);
        out.push_str(&make(call, &found)?);
        call.evaluator.spend(1)?;
        call.evaluator.check_text(out.len())?;
        end = whole.end();
    }
    out.push_str(&text[end..]);
    call.evaluator.text(out)
}

pub(super) fn replace_by(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (pattern, text) = pattern_and_text(call)?;
    let (maker, count) = (call.function(2)?, call.whole_option(3, "count")?);
    exchanged_by(call, &pattern, &text, count, |call, found| {
        let groups = groups(call, &text, found)?;
        match call.apply(maker, groups)? {
            Item::Text(text) => Ok(text.to_string()),
            other => Err(unfit("an expression that gives a string", &other)),
        }
    })
}

pub(super) fn substring(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (text, start) = (call.text(0)?, call.whole(1)?);
    let length = call.whole_option(2, "length")?;
    let characters = text.chars().count() as i128;
    let start = if start < 0 { start + characters } else { start }.max(0);
    let length = length.filter(|length| *length >= 0).unwrap_or(characters);
    let number = |number: i128| usize::try_from(number).unwrap_or(usize::MAX);
    let part: String = text
        .chars()
        .skip(number(start))
        .take(number(length))
        .collect();
    call.evaluator.text(part)
}

/// Where something stands in a string or a list; -1 if it does not.
pub(super) fn index_of(call: &mut Call<'_, '_>) -> Outcome<Item> {
    place(call, false)
}

pub(super) fn last_index_of(call: &mut Call<'_, '_>) -> Outcome<Item> {
    place(call, true)
}

fn place(call: &mut Call<'_, '_>, is_last: bool) -> Outcome<Item> {
    let found = match call.value(0)? {
        Item::Many(many) => {
            let wanted = call.value(1)?;
            let mut found = None;
            for (index, item) in many.items.iter().enumerate() {
                call.evaluator.spend(1)?;
                if call.evaluator.is_same(item, &wanted)? {
                    found = Some(index);
                    if !is_last {
                        break;
                    }
                }
            }
            found
        }
        Item::Text(text) => {
            let part = call.text(1)?;
            let start = call.whole_option(2, "start")?.unwrap_or(0);
            let length = call.whole_option(3, "length")?;
            let characters: Vec<char> = text.chars().collect();
            let count = characters.len() as i128;
            let start = if start < 0 { start + count } else { start }.clamp(0, count);
            let end = match length {
                Some(length @ 0..) => start.saturating_add(length).min(count),
                _ => count,
            };
            let within: String = characters[start as usize..end as usize].iter().collect();
            let byte = match is_last {
                true => within.rfind(&*part),
                false => within.find(&*part),
            };
            byte.map(|byte| start as usize + within[..byte].chars().count())
        }
        other => return Err(unfit("a string or a list", &other)),
    };
    Ok(Item::Int(found.map_or(-1, |at| at as i128)))
}

pub(super) fn to_char_array(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let text = call.text(0)?;
    texts(call, text.split("").filter(|part| !part.is_empty()))
}

pub(super) fn starts_with(call: &mut Call<'_, '_>) -> Outcome<Item> {
    affixed(call, |text, part| text.starts_with(part))
}

pub(super) fn ends_with(call: &mut Call<'_, '_>) -> Outcome<Item> {
    affixed(call, |text, part| text.ends_with(part))
}

fn affixed(call: &mut Call<'_, '_>, fits: fn(&str, &str) -> bool) -> Outcome<Item> {
    let text = call.text(0)?;
    for at in 1..call.count() {
        if fits(&text, &call.text(at)?) {
            return Ok(Item::Bool(true));
        }
    }
    Ok(Item::Bool(false))
}

/// `regex(pattern, ignoreCase?, multiLine?, dotAll?)`
pub(super) fn regex(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let pattern = call.text(0)?;
    let mut flags = String::new();
    for (at, (name, flag)) in [
        ("ignoreCase", "(?i)"),
        ("multiLine", "(?m)"),
        ("dotAll", "(?s)"),
    ]
    .into_iter()
    .enumerate()
    {
        if call.option(at + 1, name)?.is_some_and(|flag| flag.holds()) {
            flags.push_str(flag);
        }
    }
    compiled(&pattern, &flags, call.evaluator)
}

/// To compile one costs much more than to use it.
const STEPS_OF_A_PATTERN: usize = 10_000;

fn compiled(pattern: &str, flags: &str, evaluator: &mut Evaluator<'_>) -> Outcome<Item> {
    // `searching` charges the budget with the actual cost, which is low for a cached pattern.
    evaluator.count(STEPS_OF_A_PATTERN)?;
    let (compiled, bytes) = searching(pattern, flags)?;
    evaluator.allocate(bytes)?;
    Ok(Item::Pattern(compiled))
}

pub(super) fn escape_regex(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let escaped = regex::escape(&call.text(0)?);
    call.evaluator.text(escaped)
}

/// Whether a pattern is found in a text.
pub(super) fn is_found(
    text: &Item,
    pattern: &Item,
    evaluator: &mut Evaluator<'_>,
) -> Outcome<bool> {
    let compiled = match pattern {
        Item::Text(pattern) => compiled(pattern, "", evaluator)?,
        other => other.clone(),
    };
    match (text, &compiled) {
        (Item::Text(text), Item::Pattern(pattern)) => {
            evaluator.check_text(text.len())?;
            pattern.charge_search(text)?;
            Ok(pattern.is_match(text))
        }
        (Item::Text(_), other) => Err(unfit("a pattern", other)),
        (other, _) => Err(unfit("a string to look through", other)),
    }
}

/// `pattern.matches(text)`, or `text.matches(pattern)`.
pub(super) fn matches(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (a, b) = (call.value(0)?, call.value(1)?);
    let found = match &a {
        Item::Pattern(_) => is_found(&b, &a, call.evaluator)?,
        _ => is_found(&a, &b, call.evaluator)?,
    };
    Ok(Item::Bool(found))
}

type PatternAndText = (std::sync::Arc<Linear>, std::rc::Rc<str>);

fn pattern_and_text(call: &mut Call<'_, '_>) -> Outcome<PatternAndText> {
    match (call.value(0)?, call.value(1)?) {
        (Item::Pattern(pattern), Item::Text(text)) | (Item::Text(text), Item::Pattern(pattern)) => {
            call.evaluator.check_text(text.len())?;
            pattern.charge_search(&text)?;
            Ok((pattern, text))
        }
        (Item::Pattern(_), other) => Err(unfit("a string to look through", &other)),
        (_, other) => Err(unfit("a pattern, as regex gives it", &other)),
    }
}

/// What was found: `$1` (or `$`) is the whole, `$2` the first group, each with value, start and end.
fn groups(call: &mut Call<'_, '_>, text: &str, found: &regex::Captures<'_>) -> Outcome<Vec<Item>> {
    let characters = |byte: usize| Item::Int(text[..byte].chars().count() as i128);
    let each = found.iter().map(|group| {
        let (value, start, end) = match group {
            Some(group) => (
                Item::text(group.as_str()),
                characters(group.start()),
                characters(group.end()),
            ),
            None => (Item::Null, Item::Int(-1), Item::Int(-1)),
        };
        call.evaluator.spend(1 + text.len() / 64)?;
        call.evaluator
            .allocate(group.map_or(0, |group| group.len()))?;
        call.evaluator.map([
            (Item::text("value"), value),
            (Item::text("start"), start),
            (Item::text("end"), end),
        ])
    });
    each.collect()
}

/// The first part that fits, or what an expression makes of it.
pub(super) fn search(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (pattern, text) = pattern_and_text(call)?;
    match pattern.captures(&text) {
        Some(found) => selected(call, &text, &found),
        None => Ok(Item::Null),
    }
}

pub(super) fn search_all(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (pattern, text) = pattern_and_text(call)?;
    let found = pattern.captures_iter(&text);
    let found = found.map(|found| selected(call, &text, &found));
    let found = found.collect::<Outcome<_>>()?;
    call.sequence(found)
}

fn selected(call: &mut Call<'_, '_>, text: &str, found: &regex::Captures<'_>) -> Outcome<Item> {
    call.evaluator.spend(1)?;
    charge_match(text, call.evaluator)?;
    match call.node(2, "selector") {
        None => call.evaluator.text(found[0].to_owned()),
        Some(selector) => {
            let groups = groups(call, text, found)?;
            call.apply(selector, groups)
        }
    }
}
