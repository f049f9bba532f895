//! Finds source positions for problems that are detected outside the compiler.
//!
//! The document is parsed again, which is acceptable because positions are needed only on the error
//! path.

use anneal_definition::problem::Collector;
use anneal_definition::{Limits, Locator, Position, Step};

use crate::legacy::translate_legacy;
use crate::literal::Reporter;
use crate::tree::Tree;

/// Maps paths to source positions in a document.
#[derive(Debug)]
pub(crate) struct SourceLocator {
    tree: Option<Tree>,
}

impl SourceLocator {
    /// Parses a previously compiled document. If parsing fails, every lookup returns `None`.
    pub(crate) fn of(text: &str, limits: &Limits) -> Self {
        let mut collector = Collector::new(0);
        let source = collector.source("");
        let mut reporter = Reporter {
            collector: &mut collector,
            source,
        };
        let tree = Tree::read(text, limits).ok();
        Self {
            tree: tree.and_then(|tree| translate_legacy(tree, limits, &mut reporter)),
        }
    }

    /// Returns the source position of the value at `path`.
    ///
    /// If only a prefix of `path` exists in the source, returns the position of that prefix. For
    /// example, a path into a function's result yields the position of the call. Returns `None` if
    /// the prefix is shorter than `needed` steps.
    pub(crate) fn find(&self, path: &[Step<'_>], needed: usize) -> Option<Position> {
        let mut node = self.tree.as_ref()?.root();
        for (taken, step) in path.iter().enumerate() {
            let next = match step {
                Step::Key(key) => node.get(key),
                Step::Item(item) => node.items().and_then(|mut items| items.nth(*item)),
            };
            match next {
                Some(next) => node = next,
                None if taken < needed => return None,
                None => break,
            }
        }
        Some(node.position())
    }
}

impl Locator for SourceLocator {
    fn find(&self, path: &[Step<'_>], needed: usize) -> Option<Position> {
        SourceLocator::find(self, path, needed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "resources:\n  page:\n    properties:\n      modes: [1, two]\n      content: { get_file: x }\n";

    fn find(path: &[Step<'_>]) -> Option<(u32, u32)> {
        let found = SourceLocator::of(TEXT, &Limits::default()).find(path, 1);
        found.map(|position| (position.line, position.column))
    }

    #[test]
    fn finds_the_closest_ancestor_in_the_source() {
        use Step::{Item, Key};
        let page = [Key("resources"), Key("page"), Key("properties")];
        assert_eq!(
            find(&[&page[..], &[Key("modes"), Item(1)]].concat()),
            Some((4, 18))
        );
        let computed = [&page[..], &[Key("content"), Key("deep"), Item(3)]].concat();
        assert_eq!(find(&computed), Some((5, 16)));
        assert_eq!(find(&[Key("outputs")]), None);
    }
}
