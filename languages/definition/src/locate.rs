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
    /// Returns the source position of the field at `path`.
    ///
    /// If the field is missing, returns the position of its closest ancestor. Returns `None` if
    /// that ancestor's path has fewer than `needed` steps.
    fn find(&self, path: &[Step<'_>], needed: usize) -> Option<Position>;
}
