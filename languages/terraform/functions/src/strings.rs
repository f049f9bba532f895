//! Functions that search, split, join, trim and change the case of strings.

use std::collections::BTreeSet;

use anneal_budget as budget;
use anneal_tf_value::{Type, Value};

use crate::call::Call;
use crate::error::{Error, Result};
use crate::function::{Function, Param};
use crate::output::{self, graphemes, string_function};
use crate::regex;

pub(crate) fn functions() -> Vec<Function> {
    let (text, number) = (Param::string, Param::number);
    let strings = Type::list(Type::String);
    vec![
        string_function("chomp", "str", |text| {
            Ok(text.trim_end_matches(['\r', '\n']).into())
        }),
        string_function("trimspace", "str", |text| Ok(text.trim().into())),
        string_function("lower", "str", |text| {
            Ok(text.chars().map(lowercase).collect())
        }),
        string_function("upper", "str", |text| {
            Ok(text.chars().map(uppercase).collect())
        }),
        string_function("title", "str", |text| Ok(title(text))),
        string_function("strrev", "str", |text| Ok(graphemes(text)?.rev().collect())),
        trimmer("trim", "cutset", |text, cutset| {
            let cutset: BTreeSet<char> = cutset.chars().collect();
            text.trim_matches(|c| cutset.contains(&c))
        }),
        trimmer("trimprefix", "prefix", |text, prefix| {
            text.strip_prefix(prefix).unwrap_or(text)
        }),
        trimmer("trimsuffix", "suffix", |text, suffix| {
            text.strip_suffix(suffix).unwrap_or(text)
        }),
        Function::new(
            "startswith",
            [text("str").allow_unknown(), text("prefix")],
            Type::Bool,
            starts_with,
        ),
        Function::new(
            "endswith",
            [text("str"), text("suffix")],
            Type::Bool,
            |call| Ok(call.string(0)?.ends_with(call.string(1)?).into()),
        ),
        Function::new(
            "strcontains",
            [text("str"), text("substr")],
            Type::Bool,
            |call| Ok(call.string(0)?.contains(call.string(1)?).into()),
        )
        .nullable(),
        Function::new(
            "indent",
            [number("spaces"), text("str")],
            Type::String,
            indent,
        ),
        Function::new("join", [text("separator")], Type::String, join)
            .variadic(Param::new("lists", strings.clone())),
        Function::new("split", [text("separator"), text("str")], strings, split),
        Function::new(
            "substr",
            [text("str"), number("offset"), number("length")],
            Type::String,
            substr,
        ),
        Function::new(
            "replace",
            [text("str"), text("substr"), text("replace")],
            Type::String,
            replace,
        ),
    ]
}

fn trimmer(
    name: &'static str,
    param: &'static str,
    trim: for<'a> fn(&'a str, &str) -> &'a str,
) -> Function {
    let params = [Param::string("str"), Param::string(param)];
    Function::new(name, params, Type::String, move |call| {
        output::string(trim(call.string(0)?, call.string(1)?))
    })
}

// HCL's case functions map each character to exactly one character (Unicode's simple case
// mappings). Rust uses the full mappings, which can yield several, as in `ß` to `SS`. The functions
// below handle the characters for which the two differ.

fn lowercase(c: char) -> char {
    c.to_lowercase().next().unwrap_or(c)
}

fn uppercase(c: char) -> char {
    let shifted = |offset| char::from_u32(u32::from(c) + offset).unwrap_or(c);
    let mut full = c.to_uppercase();
    match c {
        '\u{1f80}'..='\u{1f87}' | '\u{1f90}'..='\u{1f97}' | '\u{1fa0}'..='\u{1fa7}' => shifted(8),
        '\u{1fb3}' | '\u{1fc3}' | '\u{1ff3}' => shifted(9),
        _ if full.len() == 1 => full.next().unwrap_or(c),
        _ => c,
    }
}

fn titlecase(c: char) -> char {
    match c {
        '\u{1c4}'..='\u{1c6}' => '\u{1c5}',
        '\u{1c7}'..='\u{1c9}' => '\u{1c8}',
        '\u{1ca}'..='\u{1cc}' => '\u{1cb}',
        '\u{1f1}'..='\u{1f3}' => '\u{1f2}',
        // Leave Georgian letters unchanged. They have uppercase forms, but Georgian does not
        // capitalize the first letter of a word.
        '\u{10d0}'..='\u{10ff}' => c,
        _ => uppercase(c),
    }
}

fn title(text: &str) -> String {
    let mut starts_word = true;
    let capitalize = |c: char| {
        let mapped = if starts_word { titlecase(c) } else { c };
        starts_word = if c.is_ascii() {
            !c.is_ascii_alphanumeric() && c != '_'
        } else {
            c.is_whitespace()
        };
        mapped
    };
    text.chars().map(capitalize).collect()
}

fn starts_with(call: &Call<'_>) -> Result<Value> {
    let prefix = call.string(1)?;
    match call.args[0].refinement() {
        None => Ok(call.string(0)?.starts_with(prefix).into()),
        Some(known) if known.prefix.len() >= prefix.len() => {
            Ok(known.prefix.starts_with(prefix).into())
        }
        Some(_) => Ok(call.unknown()),
    }
}

fn indent(call: &Call<'_>) -> Result<Value> {
    let spaces = usize::try_from(call.integer(0)?)
        .map_err(|_| Error::argument(0, "the number of spaces must not be negative"))?;
    output::check_length(spaces)?;
    budget::spend_bytes(spaces)?;
    replace_all(call.string(1)?, "\n", &format!("\n{}", " ".repeat(spaces)))
}

fn join(call: &Call<'_>) -> Result<Value> {
    let (separator, lists) = (call.string(0)?, &call.args[1..]);
    if lists.is_empty() {
        return Err(Error::new("a list must follow the separator"));
    }
    if !lists.iter().all(Value::is_wholly_known) {
        return Ok(call.unknown());
    }
    let mut parts = Vec::new();
    let mut length = 0_usize;
    for (index, list) in (1..).zip(lists) {
        budget::spend(list.items().len())?;
        for (position, item) in list.items().iter().enumerate() {
            let part = item.as_str().ok_or_else(|| {
                Error::argument(
                    index,
                    format!("element {position} is null; remove nulls with `compact`"),
                )
            })?;
            length = length.saturating_add(part.len() + separator.len());
            parts.push(part);
        }
    }
    output::check_length(length)?;
    output::string(parts.join(separator))
}

fn split(call: &Call<'_>) -> Result<Value> {
    let (separator, text) = (call.string(0)?, call.string(1)?);
    let parts: Vec<Value> = if separator.is_empty() {
        output::charge_values(text.chars().count())?;
        text.chars().map(Value::string).collect()
    } else {
        output::charge_values(text.split(separator).count())?;
        text.split(separator)
            .map(output::string)
            .collect::<Result<_>>()?
    };
    Ok(Value::list(Type::String, parts))
}

fn substr(call: &Call<'_>) -> Result<Value> {
    let characters = graphemes(call.string(0)?)?;
    let (offset, length) = (call.integer(1)?, call.integer(2)?);
    let magnitude = |number: i64| usize::try_from(number.unsigned_abs()).unwrap_or(usize::MAX);
    let skipped = if offset < 0 {
        characters.clone().count().saturating_sub(magnitude(offset))
    } else {
        magnitude(offset)
    };
    // OpenTofu also reads a length of zero as "to the end" if the offset is negative.
    let to_end = length < 0 || (length == 0 && offset < 0);
    let taken = if to_end {
        usize::MAX
    } else {
        magnitude(length)
    };
    output::string(characters.skip(skipped).take(taken).collect::<String>())
}

fn replace(call: &Call<'_>) -> Result<Value> {
    let (text, search, replacement) = (call.string(0)?, call.string(1)?, call.string(2)?);
    match search
        .strip_prefix('/')
        .and_then(|rest| rest.strip_suffix('/'))
    {
        Some(pattern) => {
            let pattern = regex::compile(pattern).map_err(|error| error.at(1))?;
            output::string(pattern.replace_all(text, replacement)?)
        }
        None => replace_all(text, search, replacement),
    }
}

fn replace_all(text: &str, search: &str, replacement: &str) -> Result<Value> {
    let count = text.matches(search).count();
    output::charge_parsing(count)?;
    let kept = text.len() - count * search.len();
    output::check_length(count.saturating_mul(replacement.len()).saturating_add(kept))?;
    output::string(text.replace(search, replacement))
}
