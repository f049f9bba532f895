//! The structural diff behind the plans of both languages: matches the [`keys`] of maps, the
//! [`elements`] of lists and the [`lines`] of texts.
//!
//! Every part of either side occurs exactly once in a result, so a caller that prints the unequal
//! pairs omits no change. This crate knows no value type or output format, and performs no I/O.

mod align;

use std::collections::BTreeSet;

pub use align::Pair;
use align::align;

/// A line of a text, and whether the line is in the old text, the new text or both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Line<'a> {
    Unchanged(&'a str),
    Removed(&'a str),
    Added(&'a str),
}

/// Returns the keys of an old and a new map in display order, without duplicates.
pub fn keys<'a>(both: impl Iterator<Item = &'a str>) -> BTreeSet<&'a str> {
    both.collect()
}

/// Matches the elements of two lists by `fingerprint`, and returns their positions in display
/// order. If `is_ordered`, a removal and an addition at the same place are paired as an update.
pub fn elements<T, K: Ord>(
    before: &[T],
    after: &[T],
    is_ordered: bool,
    fingerprint: impl Fn(&T) -> K,
) -> Vec<Pair> {
    if before.is_empty() || after.is_empty() {
        let removed = (0..before.len()).map(|old| (Some(old), None));
        let added = (0..after.len()).map(|new| (None, Some(new)));
        return removed.chain(added).collect();
    }
    let [old, new] = [before, after].map(|items| Vec::from_iter(items.iter().map(&fingerprint)));
    align(&old, &new, |_, _| is_ordered)
}

/// Matches the lines of two texts. An absent text has no lines.
pub fn lines<'a>(before: Option<&'a str>, after: Option<&'a str>) -> Vec<Line<'a>> {
    // A trailing newline would print as an extra empty line. Hide that line only if both the old
    // and the new text have it, so that adding or removing the newline stays visible.
    let terminated = before.into_iter().chain(after).all(|it| it.ends_with('\n'));
    let [before, after]: [Vec<&str>; 2] = [before, after].map(|text| match text {
        Some(text) => text[..text.len() - usize::from(terminated)]
            .split('\n')
            .collect(),
        None => Vec::new(),
    });
    let line = |pair: Pair| match pair {
        (Some(old), Some(_)) => Some(Line::Unchanged(before[old])),
        (Some(old), None) => Some(Line::Removed(before[old])),
        (None, new) => new.map(|new| Line::Added(after[new])),
    };
    let pairs = align(&before, &after, |_, _| false);
    pairs.into_iter().filter_map(line).collect()
}
