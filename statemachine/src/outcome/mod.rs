//! The result of applying a command.
//!
//! [`Outcome`] is defined with the rows, because a row stores the outcome of each request.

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
