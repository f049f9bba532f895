//! Resources that stand for an object which somebody else has made (`external_id`), as people are to hear of them: to the state
//! they are created like any other, and yet nothing is made.

use anneal_statemachine::{
    event::{Event, EventKind},
    row::{RowKey, RowValue},
};
use anneal_store::replica::Rows;

/// The kind of event that is told in place of `created`.
pub(super) const KIND: &str = "found";

/// Whether an event says that such a resource was created. Of what is gone since, that is not known any more.
///
/// # Errors
/// If the rows can't be read.
pub(super) fn is_found(event: &Event, rows: &Rows<'_>) -> std::io::Result<bool> {
    let (Some(instance), EventKind::Created) = (event.instance, event.kind) else {
        return Ok(false);
    };
    Ok(match rows.get(&RowKey::Instance(instance))? {
        Some(RowValue::Instance(row)) => row.traits.is_reference(),
        _ => false,
    })
}
