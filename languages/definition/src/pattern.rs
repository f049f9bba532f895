//! Patterns of `allowed_pattern`, as Heat has them: those of Python's `re`. Knows no constraints and no parameters.

mod cost;
mod python;

use std::sync::Arc;

pub use cost::Linear;
use cost::PatternCache;
use python::translated;

use crate::budget;

/// How often a pattern may go back and try something else, for one text. Passwords take some dozens.
const STEPS_MOST: usize = 10_000;
/// Bytes of a text for a pattern that goes back: each step may look through all of it.
const TEXT_MOST: usize = 1 << 10;
/// Bytes of a pattern that goes back: each part of it is compiled by itself.
const PATTERN_MOST: usize = 1 << 10;
/// Bytes of each part of a compiled pattern that does not go back, and instructions of the rest.
const COMPILED_MOST: usize = 1 << 20;
const INSTRUCTIONS_MOST: usize = 20_000;
/// Memory of a backtracking pattern for each byte of its source, in bytes.
const BACKTRACKING_BYTES: usize = 16 << 10;
/// Budget steps of a backtracking match for each byte of the text.
const BACKTRACKING_STEPS: usize = 16;

/// Compiles a pattern that is searched for anywhere in a text, without look-around and
/// back-references. Also returns the bytes that were allocated, which is zero for a cached pattern.
pub fn searching(pattern: &str, flags: &str) -> Result<(Arc<Linear>, usize), String> {
    let pattern = format!("{flags}{}", translated(pattern));
    let cached = with_patterns(|cache| cache.searching.get(&pattern).cloned());
    if let Some(cached) = cached.flatten() {
        return Ok((cached, 0));
    }
    let compiled = Linear::compile(&pattern)?;
    let compiled = Arc::new(compiled.map_err(|why| unusable(&last_line(&why)))?);
    let bytes = compiled.bytes;
    with_patterns(|cache| {
        cache.make_room(bytes);
        cache.searching.insert(pattern, Arc::clone(&compiled));
    });
    Ok((compiled, bytes))
}

/// Gives access to the regular expressions that were compiled on the current budget.
fn with_patterns<T>(access: impl FnOnce(&mut PatternCache) -> T) -> Option<T> {
    budget::with_cache(access)
}

fn unusable(why: &str) -> String {
    format!("the pattern cannot be used: {why}")
}

/// A pattern that matches the whole of a text or nothing.
#[derive(Debug)]
pub enum Pattern {
    /// Takes time in proportion to the text.
    Linear(Linear),
    /// Has look-around or back-references, for which it may have to try every way to match.
    GoesBack(fancy_regex::Regex),
}

impl Pattern {
    /// Compiles a pattern, or returns it from the cache of the current budget.
    pub fn compile(pattern: &str) -> Result<Arc<Self>, String> {
        budget::spend_bytes(pattern.len())?;
        let cached = with_patterns(|cache| cache.whole.get(pattern).cloned());
        if let Some(cached) = cached.flatten() {
            return Ok(cached);
        }
        let compiled = Arc::new(Self::new(pattern).map_err(|why| unusable(&why))?);
        with_patterns(|cache| {
            cache.make_room(match &*compiled {
                Self::Linear(linear) => linear.bytes,
                Self::GoesBack(_) => pattern.len() * BACKTRACKING_BYTES,
            });
            cache
                .whole
                .insert(pattern.to_owned(), Arc::clone(&compiled));
        });
        Ok(compiled)
    }

    fn new(pattern: &str) -> Result<Self, String> {
        let pattern = translated(pattern);
        let whole = format!("^(?:{pattern})$");
        // By itself too: `a)|(?:b` is a pattern only between other brackets.
        let linear = match Linear::compile(&pattern)? {
            Ok(_) => Linear::compile(&whole)?,
            invalid => invalid,
        };
        let why_not = match linear {
            Ok(linear) => return Ok(Self::Linear(linear)),
            Err(error) => error,
        };
        if pattern.len() > PATTERN_MOST {
            return Err(format!(
                "{}; with look-around or back-references it may have at most {PATTERN_MOST} bytes",
                last_line(&why_not)
            ));
        }
        budget::probe(pattern.len() * BACKTRACKING_BYTES)?;
        budget::spend(pattern.len() * BACKTRACKING_BYTES / cost::COMPILED_BYTES_PER_STEP)?;
        going_back(&pattern)
            .and_then(|_| going_back(&whole))
            .map(Self::GoesBack)
            .map_err(|error| in_words(&error))
    }

    /// Whether the whole text matches; an error if that takes too long to find out.
    pub fn matches(&self, text: &str) -> Result<bool, String> {
        match self {
            Self::Linear(regex) => regex.charge_search(text)?,
            Self::GoesBack(_) => budget::spend(text.len().min(TEXT_MOST) * BACKTRACKING_STEPS)?,
        }
        match self {
            Self::Linear(regex) => Ok(regex.is_match(text)),
            Self::GoesBack(_) if text.len() > TEXT_MOST => Err(format!(
                "a pattern with look-around or back-references is matched with at most {TEXT_MOST} bytes"
            )),
            Self::GoesBack(regex) => regex.is_match(text).map_err(|_| {
                format!("matching takes more than {STEPS_MOST} steps; write the pattern so that it has fewer ways to match")
            }),
        }
    }
}

fn going_back(pattern: &str) -> Result<fancy_regex::Regex, fancy_regex::Error> {
    fancy_regex::RegexBuilder::new(pattern)
        .backtrack_limit(STEPS_MOST)
        .delegate_size_limit(COMPILED_MOST)
        .max_prog_size(INSTRUCTIONS_MOST)
        .build()
}

fn in_words(error: &fancy_regex::Error) -> String {
    use fancy_regex::{CompileError, Error};
    if let Error::CompileError(compiling) = error
        && let CompileError::InnerError(inner) = &**compiling
        && let Some(syntax) = inner.syntax_error()
    {
        return last_line(syntax);
    }
    error.to_string()
}

/// What is wrong with a pattern; the lines before show where.
fn last_line(error: &impl std::fmt::Display) -> String {
    let text = error.to_string();
    let last = text.lines().last().unwrap_or_default();
    last.trim_start_matches("error: ").to_owned()
}
