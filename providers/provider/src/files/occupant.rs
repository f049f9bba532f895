//! Identifies the file or directory that `overwrite` or `adopt` would take over.

use super::mark::{Marks, Owner};
use super::named::is_at;
use super::object::Place;
use super::place::as_id;
use super::put::begun_by;
use crate::call::CallContext;
use crate::identity::Occupant;

/// The occupant of a path, or `None` if the object there is the calling instance's own.
///
/// A path without a tagged object is reported too: its owner may be about to repair a file that
/// was removed, or that an editor replaced.
pub(super) fn occupant_at(ctx: &CallContext, place: &Place) -> Option<Occupant> {
    let tagged_by = match Marks::of(ctx).owner(&place.path, &ctx.instance_id) {
        Ok(Owner::Ours) => return None,
        Ok(Owner::Other(instance_id)) => Some(instance_id),
        Ok(Owner::Nobody) | Err(_) => None,
    };
    // `cp -a` copies the tag, but the copy does not belong to the tagged instance.
    let is_original = |instance_id: &String| {
        begun_by(ctx, instance_id).is_none_or(|original| is_at(place, &original))
    };
    Some(Occupant {
        physical_id: as_id(&place.path),
        tagged_by: tagged_by.filter(is_original),
    })
}
