//! Compact containers with a deterministic iteration order, for state that has an entry per
//! resource. This module must not depend on what the containers hold.

mod dense_map;
mod edges;
mod id_set;
mod sparse;
mod table;

pub use crate::sparse_fields;
pub use dense_map::{Cursor, DenseMap};
pub use edges::EdgeIndex;
pub use id_set::IdSet;
pub use sparse::{SharedDefault, Sparse};
pub use table::{Key, Table};

/// A key for the tests.
#[cfg(test)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Id(u64);

#[cfg(test)]
impl Key for Id {
    fn number(self) -> u64 {
        self.0
    }

    fn from_number(number: u64) -> Self {
        Id(number)
    }
}
