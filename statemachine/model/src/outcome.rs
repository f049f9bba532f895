//! The result of applying a command.
//!
//! [`Outcome`] is defined alongside the row types, because the outcome of each request is persisted
//! in a row.

use crate::event::Event;
use crate::row::RowChange;

pub use crate::row::outcome::*;

/// The complete effect of applying a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// The response for the proposer.
    pub outcome: Outcome,
    /// Rows to write or delete. Each key appears at most once.
    pub rows: Vec<RowChange>,
    /// Events to append, in order.
    pub events: Vec<Event>,
}
