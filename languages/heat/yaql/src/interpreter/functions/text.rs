//! YAQL string and regular expression functions. String offsets are counted in characters.

use anneal_definition::budget::{self, BYTES_PER_STEP};
use anneal_definition::pattern::{Linear, compile_unanchored};

use super::{Call, Evaluator, Item, YaqlResult, type_error};

pub(super) fn str(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let value = call.value(0)?;
    call.evaluator.spend(value.extent().size)?;
    call.evaluator.text(value.to_display_string())
}

pub(super) fn to_upper(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let upper = call.text(0)?.to_uppercase();
    call.evaluator.text(upper)
}

pub(super) fn to_lower(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let lower = call.text(0)?.to_lowercase();
    call.evaluator.text(lower)
}

fn string_list<'p>(
    call: &mut Call<'_, '_>,
    parts: impl Iterator<Item = &'p str>,
) -> YaqlResult<Item> {
    let mut found = Vec::new();
    for part in parts {
        call.evaluator.spend(1)?;
        call.evaluator.check_items(found.len())?;
        call.evaluator.allocate(part.len())?;
        found.push(Item::text(part));
    }
    call.list(found)
}

/// Implements `text.split(separator?, maxSplits?)`. The separator is a string or a regular
/// expression, and defaults to whitespace.
pub(super) fn split(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let splits = call.optional_integer(2, "maxSplits")?;
    let (text, separator) = match (call.value(0)?, call.optional(1, "separator")?) {
        (Item::Pattern(pattern), Some(Item::Text(text)))
        | (Item::Text(text), Some(Item::Pattern(pattern))) => {
            // With a regular expression, `maxSplits` of 0 means unlimited.
            let limit = splits.filter(|splits| *splits > 0).and_then(max_parts);
            pattern.charge_search(&text)?;
            let mut parts = Vec::new();
            for part in pattern.splitn(&text, limit.unwrap_or(usize::MAX)) {
                charge_match(&text, call.evaluator)?;
                call.evaluator.check_items(parts.len())?;
                parts.push(part);
            }
            return string_list(call, parts.into_iter());
        }
        (Item::Text(text), separator) => (text, separator),
        (other, _) => return Err(type_error("expected a string", &other)),
    };
    let limit = splits.and_then(max_parts).unwrap_or(usize::MAX);
    match separator {
        None | Some(Item::Null) if limit == usize::MAX => {
            string_list(call, text.split_whitespace())
        }
        None | Some(Item::Null) => {
            let mut parts = Vec::new();
            let mut rest = text.trim_start();
            while !rest.is_empty() {
                let end = rest.find(char::is_whitespace);
                match end.filter(|_| parts.len() + 1 < limit) {
                    Some(end) => {
                        parts.push(&rest[..end]);
                        rest = rest[end..].trim_start();
                    }
                    None => parts.push(std::mem::take(&mut rest)),
                }
            }
            string_list(call, parts.into_iter())
        }
        Some(Item::Text(separator)) if !separator.is_empty() => {
            string_list(call, text.splitn(limit, &*separator))
        }
        Some(Item::Text(_)) => Err("the separator must not be empty".into()),
        Some(other) => Err(type_error(
            "expected a string or a pattern as the separator",
            &other,
        )),
    }
}

/// Charges the evaluation budget for one search in a loop over all matches in `text`. Each search
/// could scan the rest of `text`, but rarely does, so the charge is a quarter of a full scan.
fn charge_match(text: &str, evaluator: &mut Evaluator<'_>) -> YaqlResult<()> {
    evaluator.charge(1 + text.len() / (4 * BYTES_PER_STEP))
}

/// Converts a maximum number of splits to a maximum number of parts. Returns `None` (unlimited) for
/// a negative number.
fn max_parts(splits: i128) -> Option<usize> {
    usize::try_from(splits).ok()?.checked_add(1)
}

pub(super) fn right_split(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let splits = call.optional_integer(2, "maxSplits")?;
    let limit = splits.and_then(max_parts).unwrap_or(usize::MAX);
    let text = call.text(0)?;
    let mut parts: Vec<&str> = match call.optional(1, "separator")? {
        Some(Item::Text(separator)) if !separator.is_empty() => {
            let parts = text.rsplitn(limit, &*separator);
            let parts: Vec<&str> = parts.collect();
            call.evaluator.spend(parts.len())?;
            parts
        }
        None | Some(Item::Null) if limit == usize::MAX => text.split_whitespace().rev().collect(),
        _ => return Err("the separator must be a non-empty string".into()),
    };
    parts.reverse();
    string_list(call, parts.into_iter())
}

/// Trims characters from the start, the end or both ends of a string. Argument `at` lists the
/// characters and defaults to whitespace.
fn trimmed(call: &mut Call<'_, '_>, at: usize, start: bool, end: bool) -> YaqlResult<String> {
    let text = call.text(0)?;
    let characters = call.optional(at, "chars")?;
    let should_trim: Box<dyn Fn(char) -> bool> = match characters {
        None | Some(Item::Null) => Box::new(char::is_whitespace),
        Some(Item::Text(characters)) => {
            call.evaluator
                .charge(text.len().saturating_mul(characters.len()) / BYTES_PER_STEP)?;
            Box::new(move |c| characters.contains(c))
        }
        Some(other) => {
            return Err(type_error(
                "expected a string of characters to trim",
                &other,
            ));
        }
    };
    let mut rest = &*text;
    if start {
        rest = rest.trim_start_matches(&*should_trim);
    }
    if end {
        rest = rest.trim_end_matches(&*should_trim);
    }
    Ok(rest.to_owned())
}

pub(super) fn trim(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let text = trimmed(call, 1, true, true)?;
    call.evaluator.text(text)
}

pub(super) fn trim_left(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let text = trimmed(call, 1, true, false)?;
    call.evaluator.text(text)
}

pub(super) fn trim_right(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let text = trimmed(call, 1, false, true)?;
    call.evaluator.text(text)
}

/// Trims a string and returns null if the result is empty.
pub(super) fn norm(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    if let Item::Null = call.value(0)? {
        return Ok(Item::Null);
    }
    let text = trimmed(call, 1, true, true)?;
    if text.is_empty() {
        Ok(Item::Null)
    } else {
        call.evaluator.text(text)
    }
}

pub(super) fn is_empty(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    if let Item::Null = call.value(0)? {
        return Ok(Item::Bool(true));
    }
    let trims = call
        .optional(1, "trim")?
        .is_none_or(|trims| trims.is_truthy());
    Ok(Item::Bool(if trims {
        trimmed(call, 2, true, true)?.is_empty()
    } else {
        call.text(0)?.is_empty()
    }))
}

/// Implements `replace`. Strings support `replace(old, new, count?)`, where `old` may be a regular
/// expression, and `replace(map, count?)`. Lists support `replace(index, value, count?)`.
pub(super) fn replace(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    match (call.value(0)?, call.value(1)?) {
        (Item::Text(text), Item::Map(map)) => {
            let count = call.optional_integer(2, "count")?;
            let mut text = text.to_string();
            for (old, new) in map.pairs() {
                text = replace_literal(
                    &text,
                    &old.to_display_string(),
                    &new.to_display_string(),
                    count,
                    call.evaluator,
                )?;
            }
            call.evaluator.text(text)
        }
        (Item::Text(text), Item::Text(old)) => {
            let (new, count) = (call.text(2)?, call.optional_integer(3, "count")?);
            let text = replace_literal(&text, &old, &new, count, call.evaluator)?;
            call.evaluator.text(text)
        }
        (Item::Pattern(pattern), Item::Text(text)) | (Item::Text(text), Item::Pattern(pattern)) => {
            let (new, count) = (call.text(2)?, call.optional_integer(3, "count")?);
            let new = convert_group_references(&new);
            replace_matches(call, &pattern, &text, count, |_, found| {
                // Charge for the worst-case size of the replacement before building it. Each `$`
                // expands to at most one group, and no group is longer than the whole match.
                let longest = new.matches('$').count().saturating_mul(found[0].len());
                budget::probe(longest)?;
                budget::spend_bytes(new.len() + longest)?;
                let mut out = String::new();
                found.expand(&new, &mut out);
                Ok(out)
            })
        }
        (Item::Collection(_), _) => {
            let value = call.value(2)?;
            super::collections::replace_range(call, vec![value])
        }
        (other, _) => Err(type_error("expected a string or a list", &other)),
    }
}

fn replace_literal(
    text: &str,
    old: &str,
    new: &str,
    count: Option<i128>,
    evaluator: &mut Evaluator<'_>,
) -> YaqlResult<String> {
    let limit = count.and_then(|count| usize::try_from(count).ok());
    let found = text.matches(old).take(limit.unwrap_or(usize::MAX)).count();
    evaluator.check_text(text.len().saturating_add(found.saturating_mul(new.len())))?;
    Ok(text.replacen(old, new, found))
}

/// Converts Python's `\1` and `\g<name>` group references to the `regex` crate's replacement
/// syntax.
fn convert_group_references(text: &str) -> String {
    let mut out = String::new();
    let escaped = text.replace('$', "$$");
    let mut rest = escaped.as_str();
    // Stop looking for named groups once no `>` remains, to avoid quadratic scanning.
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
        let (converted, consumed) = match (digits.is_empty(), named) {
            (false, _) => (format!("${{{digits}}}"), digits.len()),
            (_, Some((name, _))) => (format!("${{{name}}}"), name.len() + 3),
            _ if after.starts_with('n') => ("\n".to_owned(), 1),
            _ if after.starts_with('t') => ("\t".to_owned(), 1),
            _ if after.starts_with('\\') => ("\\".to_owned(), 1),
            _ => ("\\".to_owned(), 0),
        };
        out.push_str(&converted);
        rest = &after[consumed..];
    }
    out + rest
}

/// Replaces up to `count` matches of `pattern` with the result of `replacement`. A `count` of 0
/// replaces all matches.
fn replace_matches(
    call: &mut Call<'_, '_>,
    pattern: &Linear,
    text: &str,
    count: Option<i128>,
    mut replacement: impl FnMut(&mut Call<'_, '_>, &regex::Captures<'_>) -> YaqlResult<String>,
) -> YaqlResult<Item> {
    let limit = count.and_then(|count| usize::try_from(count).ok());
    let limit = limit.filter(|limit| *limit > 0).unwrap_or(usize::MAX);
    let (mut out, mut end) = (String::new(), 0);
    pattern.charge_search(text)?;
    for found in pattern.captures_iter(text).take(limit) {
        charge_match(text, call.evaluator)?;
        let full_match = found.get_match();
        out.push_str(&text[end..full_match.start()]);
        out.push_str(&replacement(call, &found)?);
        call.evaluator.spend(1)?;
        call.evaluator.check_text(out.len())?;
        end = full_match.end();
    }
    out.push_str(&text[end..]);
    call.evaluator.text(out)
}

pub(super) fn replace_by(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (pattern, text) = pattern_and_text(call)?;
    let (replacer, count) = (call.lambda(2)?, call.optional_integer(3, "count")?);
    replace_matches(call, &pattern, &text, count, |call, found| {
        let groups = groups(call, &text, found)?;
        match call.apply(replacer, groups)? {
            Item::Text(text) => Ok(text.to_string()),
            other => Err(type_error(
                "expected an expression that returns a string",
                &other,
            )),
        }
    })
}

pub(super) fn substring(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (text, start) = (call.text(0)?, call.integer(1)?);
    let length = call.optional_integer(2, "length")?;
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

/// Returns the index of the first occurrence in a string or list, or -1 if the value does not
/// occur.
pub(super) fn index_of(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    find_index(call, false)
}

pub(super) fn last_index_of(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    find_index(call, true)
}

fn find_index(call: &mut Call<'_, '_>, is_last: bool) -> YaqlResult<Item> {
    let found = match call.value(0)? {
        Item::Collection(collection) => {
            let needle = call.value(1)?;
            let mut found = None;
            for (index, item) in collection.items.iter().enumerate() {
                call.evaluator.spend(1)?;
                if call.evaluator.is_same(item, &needle)? {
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
            let start = call.optional_integer(2, "start")?.unwrap_or(0);
            let length = call.optional_integer(3, "length")?;
            let characters: Vec<char> = text.chars().collect();
            let count = characters.len() as i128;
            let start = if start < 0 { start + count } else { start }.clamp(0, count);
            let end = match length {
                Some(length @ 0..) => start.saturating_add(length).min(count),
                _ => count,
            };
            let within: String = characters[start as usize..end as usize].iter().collect();
            let byte = if is_last {
                within.rfind(&*part)
            } else {
                within.find(&*part)
            };
            byte.map(|byte| start as usize + within[..byte].chars().count())
        }
        other => return Err(type_error("expected a string or a list", &other)),
    };
    Ok(Item::Int(found.map_or(-1, |at| at as i128)))
}

pub(super) fn to_char_array(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let text = call.text(0)?;
    string_list(call, text.split("").filter(|part| !part.is_empty()))
}

pub(super) fn starts_with(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    matches_any_affix(call, |text, part| text.starts_with(part))
}

pub(super) fn ends_with(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    matches_any_affix(call, |text, part| text.ends_with(part))
}

fn matches_any_affix(
    call: &mut Call<'_, '_>,
    predicate: fn(&str, &str) -> bool,
) -> YaqlResult<Item> {
    let text = call.text(0)?;
    for at in 1..call.count() {
        if predicate(&text, &call.text(at)?) {
            return Ok(Item::Bool(true));
        }
    }
    Ok(Item::Bool(false))
}

/// Implements `regex(pattern, ignoreCase?, multiLine?, dotAll?)`.
pub(super) fn regex(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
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
        if call
            .optional(at + 1, name)?
            .is_some_and(|flag| flag.is_truthy())
        {
            flags.push_str(flag);
        }
    }
    compile_regex(&pattern, &flags, call.evaluator)
}

/// Steps charged for compiling a regular expression, which costs much more than matching it.
const REGEX_COMPILE_STEPS: usize = 10_000;

fn compile_regex(pattern: &str, flags: &str, evaluator: &mut Evaluator<'_>) -> YaqlResult<Item> {
    // Count a fixed number of steps against this expression's step limit only. The thread's shared
    // budget is charged separately: `compile_unanchored` deducts the actual cost, which is low if
    // the pattern is cached.
    evaluator.count(REGEX_COMPILE_STEPS)?;
    let (compiled, bytes) = compile_unanchored(pattern, flags)?;
    evaluator.allocate(bytes)?;
    Ok(Item::Pattern(compiled))
}

pub(super) fn escape_regex(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let escaped = regex::escape(&call.text(0)?);
    call.evaluator.text(escaped)
}

/// Returns `true` if `pattern` matches anywhere in `text`.
pub(super) fn regex_matches(
    text: &Item,
    pattern: &Item,
    evaluator: &mut Evaluator<'_>,
) -> YaqlResult<bool> {
    let compiled = match pattern {
        Item::Text(pattern) => compile_regex(pattern, "", evaluator)?,
        other => other.clone(),
    };
    match (text, &compiled) {
        (Item::Text(text), Item::Pattern(pattern)) => {
            evaluator.check_text(text.len())?;
            pattern.charge_search(text)?;
            Ok(pattern.is_match(text))
        }
        (Item::Text(_), other) => Err(type_error("expected a pattern", other)),
        (other, _) => Err(type_error(
            "expected a string to match against the pattern",
            other,
        )),
    }
}

/// Implements `pattern.matches(text)` and `text.matches(pattern)`.
pub(super) fn matches(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (a, b) = (call.value(0)?, call.value(1)?);
    let found = match &a {
        Item::Pattern(_) => regex_matches(&b, &a, call.evaluator)?,
        _ => regex_matches(&a, &b, call.evaluator)?,
    };
    Ok(Item::Bool(found))
}

type PatternAndText = (std::sync::Arc<Linear>, std::rc::Rc<str>);

fn pattern_and_text(call: &mut Call<'_, '_>) -> YaqlResult<PatternAndText> {
    match (call.value(0)?, call.value(1)?) {
        (Item::Pattern(pattern), Item::Text(text)) | (Item::Text(text), Item::Pattern(pattern)) => {
            call.evaluator.check_text(text.len())?;
            pattern.charge_search(&text)?;
            Ok((pattern, text))
        }
        (Item::Pattern(_), other) => Err(type_error(
            "expected a string to match against the pattern",
            &other,
        )),
        (_, other) => Err(type_error(
            "expected a pattern created with regex()",
            &other,
        )),
    }
}

/// Converts a match to lambda arguments: `$1` (or `$`) is the whole match, `$2` the first group,
/// and so on. Each is a map with `value`, `start` and `end`.
fn groups(
    call: &mut Call<'_, '_>,
    text: &str,
    found: &regex::Captures<'_>,
) -> YaqlResult<Vec<Item>> {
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

/// Returns the first match, or the result of applying the optional selector to it.
pub(super) fn search(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (pattern, text) = pattern_and_text(call)?;
    match pattern.captures(&text) {
        Some(found) => select_match(call, &text, &found),
        None => Ok(Item::Null),
    }
}

pub(super) fn search_all(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (pattern, text) = pattern_and_text(call)?;
    let found = pattern.captures_iter(&text);
    let found = found.map(|found| select_match(call, &text, &found));
    let found = found.collect::<YaqlResult<_>>()?;
    call.sequence(found)
}

fn select_match(
    call: &mut Call<'_, '_>,
    text: &str,
    found: &regex::Captures<'_>,
) -> YaqlResult<Item> {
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
