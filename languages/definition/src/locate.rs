//! Finds the source position of a field, for problems that are detected after compilation.

use crate::problem::Position;

/// A component of a path into a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step<'p> {
    /// Selects the value of a map key.
    Key(&'p str),
    /// Selects a list item by zero-based index.
    Item(usize),
}

/// Maps field paths to positions in one source text.
pub trait Locator {
    /// Returns the position of the value at `path`, or of its closest ancestor that appears in the
    /// source. Returns `None` if fewer than `needed` leading steps of the path exist in the source.
    fn find(&self, path: &[Step<'_>], needed: usize) -> Option<Position>;
}
