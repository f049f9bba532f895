//! Compiles and matches regular expressions in the syntax of Python's `re`, which Heat uses for
//! `allowed_pattern`.

mod cost;
mod python;

use std::sync::Arc;

pub use cost::Linear;
use cost::PatternCache;
use python::{Repetitions, translate_python};

use crate::budget;

/// Maximum number of backtracking steps per match. Typical password patterns need a few dozen.
const MAX_BACKTRACK_STEPS: usize = 10_000;
/// Maximum input size for a backtracking pattern, in bytes. Each step may scan the whole input.
const MAX_INPUT_BYTES: usize = 1 << 10;
/// Maximum length of a pattern that needs backtracking, in bytes. Each part of such a pattern
/// compiles to a separate automaton, so a long pattern is expensive.
const MAX_PATTERN_BYTES: usize = 1 << 10;
/// `fancy_regex` compiles each part of a pattern that needs no backtracking to a separate
/// automaton. This is the maximum size of each automaton, in bytes. `MAX_INSTRUCTIONS` limits the
/// remaining parts.
const MAX_COMPILED_BYTES: usize = 1 << 20;
const MAX_INSTRUCTIONS: usize = 20_000;
/// Bytes of memory charged for a backtracking pattern, per byte of its source.
const BACKTRACKING_BYTES: usize = 16 << 10;
/// Cost of matching a backtracking pattern, in steps of the work budget per byte of input.
const BACKTRACKING_STEPS: usize = 16;
/// Maximum length of a pattern with its repetitions written out, in bytes: `a{3}` counts as `aaa`.
///
/// Applies only to a pattern that is too large to compile normally. Within this limit, such a
/// pattern is compiled again with `Repetitions::Counted`.
const MAX_UNROLLED_BYTES: usize = 1 << 20;

/// Compiles an unanchored pattern without look-around or back-references. Also returns the number
/// of bytes allocated, which is zero for a cached pattern.
pub fn compile_unanchored(pattern: &str, flags: &str) -> Result<(Arc<Linear>, usize), String> {
    let pattern = format!(
        "{flags}{}",
        translate_python(pattern, Repetitions::Unrolled)
    );
    let cached = with_patterns(|cache| cache.searching.get(&pattern).cloned());
    if let Some(cached) = cached.flatten() {
        return Ok((cached, 0));
    }
    let compiled = Linear::compile(&pattern)?;
    let compiled = Arc::new(compiled.map_err(|reason| invalid_pattern(&last_line(&reason)))?);
    let bytes = compiled.bytes;
    with_patterns(|cache| {
        cache.make_room(bytes);
        cache.searching.insert(pattern, Arc::clone(&compiled));
    });
    Ok((compiled, bytes))
}

/// Calls `access` with the current budget's cache of compiled regular expressions.
fn with_patterns<T>(access: impl FnOnce(&mut PatternCache) -> T) -> Option<T> {
    budget::with_cache(access)
}

fn invalid_pattern(reason: &str) -> String {
    format!("invalid pattern: {reason}")
}

/// A pattern that must match the entire input.
#[derive(Debug)]
pub enum Pattern {
    /// A pattern that matches in time linear in the input.
    Linear(Linear),
    /// A pattern with look-around or back-references, which can take exponential time.
    Backtracking(fancy_regex::Regex),
}

impl Pattern {
    /// Compiles a pattern. Results are cached for the lifetime of the current thread's `Budget`.
    pub fn compile(pattern: &str) -> Result<Arc<Self>, String> {
        budget::spend_bytes(pattern.len())?;
        let cached = with_patterns(|cache| cache.whole.get(pattern).cloned());
        if let Some(cached) = cached.flatten() {
            return Ok(cached);
        }
        let compiled = Arc::new(Self::new(pattern).map_err(|reason| invalid_pattern(&reason))?);
        with_patterns(|cache| {
            cache.make_room(match &*compiled {
                Self::Linear(linear) => linear.bytes,
                Self::Backtracking(_) => pattern.len() * BACKTRACKING_BYTES,
            });
            cache
                .whole
                .insert(pattern.to_owned(), Arc::clone(&compiled));
        });
        Ok(compiled)
    }

    fn new(pattern: &str) -> Result<Self, String> {
        Self::translated(&translate_python(pattern, Repetitions::Unrolled)).or_else(|error| {
            // The first attempt copies a character class once per repetition, so a pattern such as
            // `\w{1,255}` exceeds the size limit. Retry with a translation that compiles the class
            // once and matches it in a loop.
            let counted = translate_python(pattern, Repetitions::Counted);
            if cost::unrolled_length(pattern) <= MAX_UNROLLED_BYTES {
                Self::translated(&counted).map_err(|_| error)
            } else {
                Err(error)
            }
        })
    }

    fn translated(pattern: &str) -> Result<Self, String> {
        let whole = format!("^(?:{pattern})$");
        // Validate the original pattern first. Wrapping it in `^(?:…)$` could hide a syntax error,
        // such as the unbalanced parentheses in `a)|(?:b`.
        let linear = match Linear::compile(pattern)? {
            Ok(_) => Linear::compile(&whole)?,
            invalid => invalid,
        };
        let linear_error = match linear {
            Ok(linear) => return Ok(Self::Linear(linear)),
            Err(error) => error,
        };
        if pattern.len() > MAX_PATTERN_BYTES {
            return Err(format!(
                "{}; a pattern with look-around or back-references is limited to \
                 {MAX_PATTERN_BYTES} bytes",
                last_line(&linear_error)
            ));
        }
        budget::probe(pattern.len() * BACKTRACKING_BYTES)?;
        budget::spend(pattern.len() * BACKTRACKING_BYTES / cost::COMPILED_BYTES_PER_STEP)?;
        compile_backtracking(pattern)
            .and_then(|_| compile_backtracking(&whole))
            .map(Self::Backtracking)
            .map_err(|error| describe_error(&error))
    }

    /// Returns whether the entire input matches, or an error if matching exceeds a limit.
    pub fn matches(&self, text: &str) -> Result<bool, String> {
        match self {
            Self::Linear(regex) => regex.charge_search(text)?,
            Self::Backtracking(_) => {
                budget::spend(text.len().min(MAX_INPUT_BYTES) * BACKTRACKING_STEPS)?
            }
        }
        match self {
            Self::Linear(regex) => Ok(regex.is_match(text)),
            Self::Backtracking(_) if text.len() > MAX_INPUT_BYTES => Err(format!(
                "a pattern with look-around or back-references can match at most \
                 {MAX_INPUT_BYTES} bytes of input"
            )),
            Self::Backtracking(regex) => regex.is_match(text).map_err(|_| {
                format!(
                    "matching takes more than {MAX_BACKTRACK_STEPS} steps; simplify the pattern \
                 to reduce backtracking"
                )
            }),
        }
    }
}

fn compile_backtracking(pattern: &str) -> Result<fancy_regex::Regex, fancy_regex::Error> {
    fancy_regex::RegexBuilder::new(pattern)
        .backtrack_limit(MAX_BACKTRACK_STEPS)
        .delegate_size_limit(MAX_COMPILED_BYTES)
        .max_prog_size(MAX_INSTRUCTIONS)
        .build()
}

fn describe_error(error: &fancy_regex::Error) -> String {
    use fancy_regex::{CompileError, Error};
    if let Error::CompileError(compiling) = error
        && let CompileError::InnerError(inner) = &**compiling
        && let Some(syntax) = inner.syntax_error()
    {
        return last_line(syntax);
    }
    error.to_string()
}

/// Returns the last line of a regex error, which holds the message. The earlier lines show the
/// position.
fn last_line(error: &impl std::fmt::Display) -> String {
    let text = error.to_string();
    let last = text.lines().last().unwrap_or_default();
    last.trim_start_matches("error: ").to_owned()
}
