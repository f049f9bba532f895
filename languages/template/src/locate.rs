//! Where in a text something is that only those find wrong who know more than the compiler.
//!
//! Reads the text again: it is asked for when something is wrong, and not before.

use anneal_definition::problem::Collector;
use anneal_definition::{Limits, Locator, Position, Step};

use crate::literal::Reporter;
use crate::older::in_todays_words;
use crate::tree::Tree;

/// The places in one text.
#[derive(Debug)]
pub struct Places {
    tree: Option<Tree>,
}

impl Places {
    /// Of a text that was compiled; one that can't be read has none.
    pub fn of(text: &str, limits: &Limits) -> Self {
        let mut collector = Collector::new(0);
        let source = collector.source("");
        let mut reporter = Reporter {
            collector: &mut collector,
            source,
        };
        let tree = Tree::read(text, limits).ok();
        Self {
            tree: tree.and_then(|tree| in_todays_words(tree, limits, &mut reporter)),
        }
    }

    /// Where the value at the end of a path stands, or the last on the way to it that is written out: what a function
    /// makes has no place but the function's. `None` if not even the first `needed` steps are.
    pub fn find(&self, path: &[Step<'_>], needed: usize) -> Option<Position> {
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

impl Locator for Places {
    fn find(&self, path: &[Step<'_>], needed: usize) -> Option<Position> {
        Places::find(self, path, needed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "resources:\n  page:\n    properties:\n      modes: [1, two]\n      content: { get_file: x }\n";

    fn find(path: &[Step<'_>]) -> Option<(u32, u32)> {
        let found = Places::of(TEXT, &Limits::default()).find(path, 1);
        found.map(|position| (position.line, position.column))
    }

    #[test]
    fn a_path_is_followed_as_far_as_it_is_written() {
        use Step::{Item, Key};
        let page = [Key("resources"), Key("page"), Key("properties")];
        assert_eq!(
            find(&[&page[..], &[Key("modes"), Item(1)]].concat()),
            Some((4, 18))
        );
        let made = [&page[..], &[Key("content"), Key("deep"), Item(3)]].concat();
        assert_eq!(find(&made), Some((5, 16)));
        assert_eq!(find(&[Key("outputs")]), None);
    }
}
