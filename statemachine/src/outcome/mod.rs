//! The result of applying a command.
//!
//! [`Outcome`] is defined with the rows, because a row stores the outcome of each request.

use crate::event::Event;
use crate::row::RowChange;

pub use crate::row::outcome::*;

/// Everything that one applied command leads to. Nothing else has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// The answer to whoever proposed it.
    pub outcome: Outcome,
    /// Rows to write, each key at most once.
    pub rows: Vec<RowChange>,
    /// Events to append, in order.
    pub events: Vec<Event>,
}
