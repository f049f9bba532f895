//! Regular expressions with the syntax and semantics of RE2: `regex`, `regexall` and the patterns
//! of `replace`.

mod translate;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use anneal_budget as budget;
use anneal_tf_value::{Type, Value};
use regex::{Captures, Regex, RegexBuilder};

use crate::call::Call;
use crate::error::{Error, Result};
use crate::function::{Function, Param};
use crate::output;

/// Maximum size of a compiled pattern. Allows `\pL{1,255}`.
const MAX_COMPILED_BYTES: usize = 16 << 20;
/// Maximum total weight of the patterns in a thread's cache. A pattern's weight estimates its
/// compiled size.
const MAX_CACHED_WEIGHT: usize = 100_000;
/// Fixed overhead that is added to the weight (estimated compiled size) of every pattern.
const BASE_WEIGHT: usize = 100;
/// Compiling a pattern costs `weight * COMPILE_STEPS` steps of the evaluation budget, where
/// `weight` is the estimated size of the compiled pattern.
const COMPILE_STEPS: usize = 10;
/// A search costs `pattern weight * text length / SEARCH_WORK_PER_STEP` budget steps, because its
/// worst-case time is proportional to that product.
const SEARCH_WORK_PER_STEP: usize = 256;

thread_local! {
    /// Compiled patterns. A configuration typically applies a few patterns to many instances, and
    /// compiling costs more than matching.
    static CACHE: RefCell<Cache> = RefCell::default();
}

#[derive(Default)]
struct Cache {
    patterns: BTreeMap<String, Rc<Pattern>>,
    weight: usize,
}

pub(crate) fn functions() -> Vec<Function> {
    let params = || [Param::string("pattern"), Param::string("string")];
    vec![
        Function::generic("regex", params(), match_type, first_match),
        Function::generic(
            "regexall",
            params(),
            |args| match_type(args).map(Type::list),
            all_matches,
        ),
    ]
}

fn match_type(args: &[Value]) -> Result<Type> {
    let Some(source) = args[0].as_str() else {
        return Ok(Type::Dynamic);
    };
    let pattern = compile(source).map_err(|error| error.at(0))?;
    let names = &pattern.group_names;
    match names.iter().flatten().count() {
        _ if names.is_empty() => Ok(Type::String),
        0 => Ok(Type::tuple(names.iter().map(|_| Type::String))),
        named if named == names.len() => Ok(Type::object(
            names
                .iter()
                .flatten()
                .map(|name| (name.as_str(), Type::String)),
        )),
        _ => Err(Error::argument(
            0,
            "the pattern mixes named and unnamed groups; write `(?:...)` for a group without a result",
        )),
    }
}

fn first_match(call: &Call<'_>) -> Result<Value> {
    let (pattern, text) = (compile(call.string(0)?)?, call.string(1)?);
    let captures = pattern.search(text)?.next();
    pattern.value(&captures.ok_or_else(|| Error::new("the pattern does not match the string"))?)
}

fn all_matches(call: &Call<'_>) -> Result<Value> {
    let (pattern, text) = (compile(call.string(0)?)?, call.string(1)?);
    let mut matches = Vec::new();
    let mut parts = 0;
    for captures in pattern.search(text)? {
        let value = pattern.value(&captures)?;
        parts += value.size();
        output::check_values(parts)?;
        matches.push(value);
    }
    output::charge_values(parts)?;
    let element = call.return_type.element().cloned().unwrap_or(Type::String);
    Ok(Value::list(element, matches))
}

/// A compiled regular expression.
pub(crate) struct Pattern {
    regex: Regex,
    /// The name of each capture group. Unlike the `regex` crate, RE2 allows duplicate names.
    group_names: Vec<Option<String>>,
    weight: usize,
}

/// Compiles an RE2 pattern, or returns it from the thread's cache.
pub(crate) fn compile(source: &str) -> Result<Rc<Pattern>> {
    if let Some(pattern) = CACHE.with_borrow(|cache| cache.patterns.get(source).cloned()) {
        return Ok(pattern);
    }
    let invalid = |reason| Error::new(format!("invalid regular expression: {reason}"));
    let translation = translate::translate(source).map_err(invalid)?;
    let weight = BASE_WEIGHT + translation.weight + source.len();
    budget::spend(weight * COMPILE_STEPS)?;
    let built = RegexBuilder::new(&translation.pattern)
        .size_limit(MAX_COMPILED_BYTES)
        .build();
    let regex = built.map_err(|error| match error {
        regex::Error::CompiledTooBig(_) => invalid("the pattern is too large"),
        _ => invalid("a Unicode class is unknown, or groups are nested too deeply"),
    })?;
    let pattern = Rc::new(Pattern {
        regex,
        group_names: translation.group_names,
        weight: translation.weight,
    });
    CACHE.with_borrow_mut(|cache| {
        if cache.weight + weight > MAX_CACHED_WEIGHT {
            *cache = Cache::default();
        }
        cache.weight += weight;
        cache.patterns.insert(source.into(), Rc::clone(&pattern));
    });
    Ok(pattern)
}

impl Pattern {
    fn search<'a>(&'a self, text: &'a str) -> Result<impl Iterator<Item = Captures<'a>>> {
        budget::spend(1 + text.len().saturating_mul(self.weight) / SEARCH_WORK_PER_STEP)?;
        Ok(self.regex.captures_iter(text))
    }

    fn value(&self, captures: &Captures<'_>) -> Result<Value> {
        let group = |index: usize| match captures.get(index) {
            Some(found) => output::string(found.as_str()),
            None => Ok(Value::null(Type::String)),
        };
        let groups = (1..=self.group_names.len())
            .map(group)
            .collect::<Result<Vec<_>>>()?;
        match self.group_names.first() {
            None => group(0),
            Some(None) => Ok(Value::tuple(groups)),
            Some(Some(_)) => Ok(Value::object(
                self.group_names
                    .iter()
                    .flatten()
                    .map(String::as_str)
                    .zip(groups),
            )),
        }
    }

    /// Replaces each match with `template`, in which `$name` and `${name}` refer to groups.
    pub(crate) fn replace_all(&self, text: &str, template: &str) -> Result<String> {
        let mut out = String::new();
        let mut copied = 0;
        for captures in self.search(text)? {
            output::charge_parsing(template.len())?;
            budget::spend(1 + self.group_names.len())?;
            let found = captures.get_match();
            out.push_str(&text[copied..found.start()]);
            copied = found.end();
            self.expand(template, &captures, &mut out)?;
        }
        out.push_str(&text[copied..]);
        Ok(out)
    }

    fn expand(&self, mut template: &str, captures: &Captures<'_>, out: &mut String) -> Result<()> {
        while let Some((literal, after)) = template.split_once('$') {
            out.push_str(literal);
            if let Some((name, rest)) = split_reference(after) {
                out.push_str(self.group(name, captures).unwrap_or_default());
                output::check_length(out.len())?;
                template = rest;
            } else {
                out.push('$');
                template = after.strip_prefix('$').unwrap_or(after);
            }
        }
        out.push_str(template);
        output::check_length(out.len())
    }

    fn group<'a>(&self, name: &str, captures: &Captures<'a>) -> Option<&'a str> {
        let number = name
            .parse()
            .ok()
            .filter(|_| name == "0" || !name.starts_with('0'));
        let found = match number {
            Some(index) => captures.get(index),
            None => (1..)
                .zip(&self.group_names)
                .filter(|(_, candidate)| candidate.as_deref() == Some(name))
                .find_map(|(index, _)| captures.get(index)),
        };
        found.map(|found| found.as_str())
    }
}

/// Splits the text after a dollar sign into the name of a group and the remainder.
fn split_reference(text: &str) -> Option<(&str, &str)> {
    let braced = text.strip_prefix('{');
    let text = braced.unwrap_or(text);
    let end = text.find(|c: char| !c.is_alphanumeric() && c != '_');
    let (name, rest) = text.split_at(end.unwrap_or(text.len()));
    let rest = if braced.is_some() {
        rest.strip_prefix('}')?
    } else {
        rest
    };
    (!name.is_empty()).then_some((name, rest))
}
