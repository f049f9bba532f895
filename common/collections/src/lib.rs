//! Compact containers with a deterministic iteration order, for state that has an entry per
//! resource. This crate must not depend on what the containers hold.

mod dense_map;
mod sparse;
mod table;

pub use dense_map::{Cursor, DenseMap};
pub use sparse::{SharedDefault, Sparse};
pub use table::{Key, Table};
