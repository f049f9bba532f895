//! Adjusts the events of resources that reference an existing object through `external_id`. The
//! state machine records such a resource as created, which would mislead users because no object
//! was created.

use anneal_statemachine::{
    event::{Event, EventKind},
    row::{RowKey, RowValue},
};
use anneal_store::replica::Rows;

/// The event kind reported instead of `created` for a resource with `external_id`, whose object
/// already existed.
pub(super) const KIND: &str = "found";

/// Returns whether the event records the creation of an `external_id` resource. Returns `false` if
/// the instance has since been deleted.
///
/// # Errors
///
/// Returns an error if the instance row cannot be read.
pub(super) fn is_reference_creation(event: &Event, rows: &Rows<'_>) -> std::io::Result<bool> {
    let (Some(instance), EventKind::Created) = (event.instance, event.kind) else {
        return Ok(false);
    };
    Ok(match rows.get(&RowKey::Instance(instance))? {
        Some(RowValue::Instance(row)) => row.traits.is_reference(),
        _ => false,
    })
}
