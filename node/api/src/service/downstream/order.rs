//! Orders the stacks that a change can reach, so that each is planned after its sources.

use std::collections::{BTreeMap, BTreeSet};

/// The transitive readers of a stack.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Reach<T> {
    /// The readers, grouped by their longest distance from the stack. No reader depends on another
    /// of its own wave.
    pub(super) waves: Vec<Vec<T>>,
    /// Each source and reader whose link closes a cycle, and so is not respected by `waves`.
    pub(super) cycles: BTreeSet<(T, T)>,
}

impl<T: Copy + Ord> Reach<T> {
    pub(super) fn of(root: T, mut readers_of: impl FnMut(T) -> Vec<T>) -> Self {
        let mut readers = BTreeMap::from([(root, readers_of(root))]);
        let (mut path, mut on_path) = (vec![(root, 0)], BTreeSet::from([root]));
        let (mut finished, mut cycles) = (Vec::new(), BTreeSet::new());
        while let Some((stack, next)) = path.pop() {
            let Some(&reader) = readers[&stack].get(next) else {
                on_path.remove(&stack);
                finished.push(stack);
                continue;
            };
            path.push((stack, next + 1));
            if on_path.contains(&reader) {
                cycles.insert((stack, reader));
            } else if let std::collections::btree_map::Entry::Vacant(entry) = readers.entry(reader)
            {
                entry.insert(readers_of(reader));
                on_path.insert(reader);
                path.push((reader, 0));
            }
        }
        let (mut distances, mut waves) = (BTreeMap::from([(root, 0_usize)]), Vec::<Vec<T>>::new());
        for stack in finished.into_iter().rev() {
            let distance = distances[&stack];
            if let Some(wave) = distance.checked_sub(1) {
                waves.resize_with(waves.len().max(distance), Vec::new);
                waves[wave].push(stack);
            }
            let readers = readers[&stack].iter();
            for reader in readers.filter(|reader| !cycles.contains(&(stack, **reader))) {
                let known = distances.entry(*reader).or_default();
                *known = (distance + 1).max(*known);
            }
        }
        Self { waves, cycles }
    }

    pub(super) fn stacks(&self) -> impl Iterator<Item = T> {
        self.waves.iter().flatten().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each link is a source followed by its reader.
    fn reach(links: &str) -> (String, Vec<(char, char)>) {
        let readers_of = |stack| {
            let readers = links.split(' ').filter_map(|it| it.strip_prefix(stack));
            readers.flat_map(str::chars).collect()
        };
        let Reach { waves, cycles } = Reach::of('a', readers_of);
        let sorted = |wave: Vec<char>| String::from_iter(BTreeSet::from_iter(wave));
        let waves = Vec::from_iter(waves.into_iter().map(sorted));
        (waves.join(" "), Vec::from_iter(cycles))
    }

    #[test]
    fn reader_waits_for_its_farthest_source() {
        assert_eq!(reach("ad ab ac bd de xa"), ("bc d e".to_owned(), vec![]));
    }

    #[test]
    fn cycle_is_cut_where_it_returns() {
        assert_eq!(reach("ab bc cb cd"), ("b c d".to_owned(), vec![('c', 'b')]));
        assert_eq!(reach("ab ba"), ("b".to_owned(), vec![('b', 'a')]));
        assert_eq!(reach("aa"), (String::new(), vec![('a', 'a')]));
    }
}
