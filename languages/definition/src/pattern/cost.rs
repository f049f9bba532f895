//! Compiles regular expressions, and charges the estimated cost of compiling and searching to the
//! [`budget`].
//!
//! Neither operation can be interrupted, so both are charged in advance.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use regex::{Regex, RegexBuilder};

use super::Pattern;
use crate::budget::{self, ChargeResult, Exhausted};

/// Size limits for a compiled pattern, in bytes. The `regex` crate does not report a pattern's
/// size, so it is estimated by trying each limit in turn. The last limit is that crate's default.
const SIZE_CLASSES: [usize; 4] = [8 << 10, 128 << 10, 1 << 20, 10 << 20];
/// Compiling a pattern is charged one step of the work budget for this many bytes of compiled size.
pub(super) const COMPILED_BYTES_PER_STEP: usize = 16;
/// Size of one automaton state in a compiled pattern, in bytes.
const STATE_BYTES: usize = 32;
/// Estimated bytes of memory that the regex parser uses per byte of pattern text.
const SYNTAX_BYTES: usize = 256;
/// Parser memory for a character class, in bytes: `\w` has about 800 Unicode ranges.
const CLASS_BYTES: usize = 8 << 10;
/// A regex search is charged one step of the work budget for this many automaton transitions.
const TRANSITIONS_PER_STEP: usize = 64;
/// Maximum total size of the cached patterns, in bytes. The cache is cleared when it is full.
const CACHE_BYTES: usize = 64 << 20;

/// A cache that avoids recompiling a pattern for every instance of a nested template or resource
/// type. The cache is dropped with the `Budget` of the current compilation or evaluation.
#[derive(Debug, Default)]
pub(super) struct PatternCache {
    pub(super) searching: BTreeMap<String, Arc<Linear>>,
    pub(super) whole: BTreeMap<String, Arc<Pattern>>,
    bytes: usize,
}

impl PatternCache {
    /// Adds `bytes` to the cache's total size, before a new pattern is inserted. Clears the cache
    /// first if the total already exceeds `CACHE_BYTES`.
    pub(super) fn make_room(&mut self, bytes: usize) {
        if self.bytes > CACHE_BYTES {
            *self = Self::default();
        }
        self.bytes += bytes;
    }
}

/// A compiled pattern without look-around or back-references.
#[derive(Debug)]
pub struct Linear {
    regex: Regex,
    /// Upper bound on the memory used by the pattern and its capture groups, in bytes.
    pub bytes: usize,
    /// Estimated number of automaton states that a search with this regex tracks at the same time.
    width: usize,
}

impl Linear {
    /// Compiles a pattern. The inner error means that the pattern is invalid.
    pub(super) fn compile(pattern: &str) -> Result<Result<Self, regex::Error>, Exhausted> {
        let classes = pattern.bytes().filter(|byte| b"\\[".contains(byte)).count();
        let syntax_bytes = pattern.len() * SYNTAX_BYTES + classes * CLASS_BYTES;
        let mut too_big = regex::Error::CompiledTooBig(0);
        for size in SIZE_CLASSES {
            budget::probe(syntax_bytes + size)?;
            budget::spend_bytes(syntax_bytes)?;
            budget::spend(size / COMPILED_BYTES_PER_STEP)?;
            match RegexBuilder::new(pattern).size_limit(size).build() {
                Ok(regex) => return Self::of(regex, size).map(Ok),
                Err(error @ regex::Error::CompiledTooBig(_)) => too_big = error,
                Err(error) => return Ok(Err(error)),
            }
        }
        Ok(Err(too_big))
    }

    fn of(regex: Regex, size: usize) -> Result<Self, Exhausted> {
        // Estimate the memory for a search. For each capture group, a search stores four offsets
        // per automaton state: a start and an end in each of two tables. Four offsets are as large
        // as a state (`STATE_BYTES`), so each capture group costs about `size` bytes.
        let bytes = size.saturating_mul(regex.captures_len());
        budget::probe(bytes)?;
        let width = unrolled_length(regex.as_str()).min(size / STATE_BYTES);
        Ok(Self {
            regex,
            bytes,
            width,
        })
    }

    /// Charges the budget for one search through `text`.
    pub fn charge_search(&self, text: &str) -> ChargeResult {
        let reachable = text.len().saturating_mul(self.as_str().len());
        let transitions = text.len().saturating_mul(self.width.min(reachable));
        budget::spend(1 + transitions / TRANSITIONS_PER_STEP)
    }
}

impl Deref for Linear {
    type Target = Regex;

    fn deref(&self) -> &Regex {
        &self.regex
    }
}

/// Estimates the length of a pattern with its counted repetitions (`a{3}`) written out.
pub(super) fn unrolled_length(pattern: &str) -> usize {
    let (mut length, mut factor) = (pattern.len(), 1_usize);
    let mut before = "";
    for part in pattern.split('{') {
        let counts = part.split_once('}').map_or("", |(counts, _)| counts);
        let counts = counts
            .split(',')
            .filter_map(|count| count.trim().parse().ok());
        match counts.max() {
            Some(count) if before.ends_with([')', '}']) => factor = factor.saturating_mul(count),
            Some(count) => length = length.saturating_add(count),
            None => {}
        }
        factor = factor.max(1);
        before = part;
    }
    length.saturating_mul(factor)
}
