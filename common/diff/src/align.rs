//! Matches the elements of two sequences, in time linear in their length.

use std::collections::BTreeMap;

/// Maximum value of `before.len() * after.len()` for which the exact longest common subsequence is
/// computed, which needs a table of that size. Larger inputs use a greedy approximation.
const MAX_TABLE_CELLS: usize = 1 << 18;

/// The positions of an element before and after the change. At least one is present.
pub type Pair = (Option<usize>, Option<usize>);

/// Lines up two sequences for a diff. Returns a pair of old and new indexes for each row, in
/// display order.
///
/// Equal elements share a row. In each run of differences, removals come before additions. The nth
/// removal and the nth addition share a row if `pairs_up` accepts their indexes.
pub(crate) fn align<T: Ord>(
    before: &[T],
    after: &[T],
    pairs_up: impl Fn(usize, usize) -> bool,
) -> Vec<Pair> {
    let mut pairs = Vec::new();
    let (mut old, mut new) = (0, 0);
    let end = (before.len(), after.len());
    for (old_match, new_match) in common(before, after).into_iter().chain([end]) {
        while old < old_match && new < new_match && pairs_up(old, new) {
            pairs.push((Some(old), Some(new)));
            (old, new) = (old + 1, new + 1);
        }
        pairs.extend((old..old_match).map(|index| (Some(index), None)));
        pairs.extend((new..new_match).map(|index| (None, Some(index))));
        pairs.push((Some(old_match), Some(new_match)));
        (old, new) = (old_match + 1, new_match + 1);
    }
    pairs.pop();
    pairs
}

/// Finds a common subsequence of `before` and `after`. Returns `(index in before, index in after)`
/// for each of its elements.
fn common<T: Ord>(before: &[T], after: &[T]) -> Vec<(usize, usize)> {
    let prefix = before.iter().zip(after).take_while(|(a, b)| a == b).count();
    let (before, after) = (&before[prefix..], &after[prefix..]);
    let suffix = before
        .iter()
        .rev()
        .zip(after.iter().rev())
        .take_while(|(a, b)| a == b)
        .count();
    let (before, after) = (
        &before[..before.len() - suffix],
        &after[..after.len() - suffix],
    );
    let middle = match before.len().saturating_mul(after.len()) {
        0 => Vec::new(),
        1..=MAX_TABLE_CELLS => longest(before, after),
        _ => greedy(before, after),
    };
    let tail = (0..suffix).map(|index| (before.len() + index, after.len() + index));
    let rest = middle
        .into_iter()
        .chain(tail)
        .map(|(old, new)| (prefix + old, prefix + new));
    (0..prefix)
        .map(|index| (index, index))
        .chain(rest)
        .collect()
}

fn longest<T: Eq>(before: &[T], after: &[T]) -> Vec<(usize, usize)> {
    // `lengths[i][j]` is the length of the longest common subsequence of `before[i..]` and
    // `after[j..]`.
    let mut lengths = vec![vec![0_u32; after.len() + 1]; before.len() + 1];
    for old in (0..before.len()).rev() {
        for new in (0..after.len()).rev() {
            lengths[old][new] = if before[old] == after[new] {
                lengths[old + 1][new + 1] + 1
            } else {
                lengths[old + 1][new].max(lengths[old][new + 1])
            };
        }
    }
    walk(before, after, |old, new| {
        lengths[old + 1][new] >= lengths[old][new + 1]
    })
}

/// Finds a common subsequence, which may not be the longest. At each mismatch, skips the element
/// whose next occurrence in the other sequence is farther away.
fn greedy<T: Ord>(before: &[T], after: &[T]) -> Vec<(usize, usize)> {
    let [in_before, in_after] = [before, after].map(|items| {
        let mut positions = BTreeMap::<_, Vec<_>>::new();
        for (position, item) in items.iter().enumerate() {
            positions.entry(item).or_default().push(position);
        }
        positions
    });
    let distance = |positions: Option<&Vec<usize>>, from: usize| {
        let next =
            positions.and_then(|all| all.get(all.partition_point(|position| *position < from)));
        next.map_or(usize::MAX, |position| position - from)
    };
    walk(before, after, |old, new| {
        distance(in_after.get(&before[old]), new) >= distance(in_before.get(&after[new]), old)
    })
}

/// Scans both sequences from the start, and returns the index pairs of matching elements. At a
/// mismatch, skips the element of `before` if `skips_old` returns `true`, and otherwise the element
/// of `after`.
fn walk<T: Eq>(
    before: &[T],
    after: &[T],
    skips_old: impl Fn(usize, usize) -> bool,
) -> Vec<(usize, usize)> {
    let mut matches = Vec::new();
    let (mut old, mut new) = (0, 0);
    while old < before.len() && new < after.len() {
        if before[old] == after[new] {
            matches.push((old, new));
            (old, new) = (old + 1, new + 1);
        } else if skips_old(old, new) {
            old += 1;
        } else {
            new += 1;
        }
    }
    matches
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_sequences_align_without_a_table() {
        let before: Vec<u32> = (0..50_000).collect();
        let mut after = before.clone();
        after.swap(1, 49_998);
        let unpaired = align(&before, &after, |_, _| false)
            .into_iter()
            .filter(|pair| pair.0.is_none() || pair.1.is_none());
        assert_eq!(unpaired.count(), 4);
    }
}
