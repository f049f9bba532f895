//! Searches text for a list of patterns, whole or truncated.

use std::{
    ops::Range,
    sync::{Arc, OnceLock},
};

use aho_corasick::{AhoCorasick, AhoCorasickKind};

use crate::MIN_BYTES;

/// Number of leading bytes of a pattern that go into the automaton. The rest is compared directly,
/// because a secret can be a whole file, and the automaton needs a state for each byte.
const HEAD_BYTES: usize = 32;

/// A spelling of a secret, of at least `MIN_BYTES`.
pub(crate) type Pattern = Arc<[u8]>;
/// Consecutive bytes of a pattern, with the number of the pattern and the offset of the bytes.
type Window = ([u8; MIN_BYTES], u32, u32);

/// Patterns, with search structures that are built on first use.
#[derive(Clone, Default)]
pub(crate) struct Index {
    patterns: Vec<Pattern>,
    heads: OnceLock<AhoCorasick>,
    windows: OnceLock<Vec<Window>>,
}

impl Index {
    pub(crate) fn len(&self) -> usize {
        self.patterns.len()
    }

    pub(crate) fn is_built(&self) -> bool {
        self.heads.get().is_some()
    }

    pub(crate) fn push(&mut self, pattern: Pattern) {
        self.extend([pattern]);
    }

    pub(crate) fn merge(&mut self, other: Self) {
        self.extend(other.patterns);
    }

    fn extend(&mut self, patterns: impl IntoIterator<Item = Pattern>) {
        self.patterns.extend(patterns);
        (self.heads, self.windows) = Default::default();
    }

    /// Returns every occurrence of a pattern in `text`. Occurrences may overlap.
    pub(crate) fn find<'a>(&'a self, text: &'a [u8]) -> impl Iterator<Item = Range<usize>> {
        let heads = self.heads.get_or_init(|| {
            let patterns = self.patterns.iter();
            let heads = patterns.map(|pattern| &pattern[..pattern.len().min(HEAD_BYTES)]);
            // This kind is the fastest to build, and most sets search a single message.
            AhoCorasick::builder()
                .kind(Some(AhoCorasickKind::NoncontiguousNFA))
                .build(heads)
                .expect("the patterns need fewer than 2^31 states")
        });
        heads.find_overlapping_iter(text).filter_map(move |head| {
            let (start, pattern) = (head.start(), &self.patterns[head.pattern()]);
            let is_whole = text[start..].starts_with(pattern);
            is_whole.then_some(start..start + pattern.len())
        })
    }

    /// Returns the length of the longest start of a pattern that `text` ends with.
    pub(crate) fn start_at_end_of(&self, text: &[u8]) -> Option<usize> {
        let places = self.places(*text.last_chunk()?);
        let starts = places.map(|(pattern, offset)| &pattern[..offset + MIN_BYTES]);
        let found = starts.filter(|start| text.ends_with(start));
        found.map(<[u8]>::len).max()
    }

    /// Returns the length of the longest end of a pattern that `text` starts with.
    pub(crate) fn end_at_start_of(&self, text: &[u8]) -> Option<usize> {
        let places = self.places(*text.first_chunk()?);
        let ends = places.map(|(pattern, offset)| &pattern[offset..]);
        let found = ends.filter(|end| text.starts_with(end));
        found.map(<[u8]>::len).max()
    }

    /// Returns each pattern and offset at which `bytes` occur. The lookup is indexed, because a log
    /// may have a truncation marker on every line.
    fn places(&self, bytes: [u8; MIN_BYTES]) -> impl Iterator<Item = (&[u8], usize)> {
        let windows = self.windows.get_or_init(|| {
            let mut windows = Vec::new();
            for (pattern, number) in self.patterns.iter().zip(0..) {
                let offsets = pattern.array_windows().zip(0..);
                windows.extend(offsets.map(|(bytes, offset)| (*bytes, number, offset)));
            }
            windows.sort_unstable();
            windows
        });
        windows[windows.partition_point(|window| window.0 < bytes)..]
            .iter()
            .take_while(move |window| window.0 == bytes)
            .map(|&(_, number, offset)| (&*self.patterns[number as usize], offset as usize))
    }
}
