//! Reports which existing file or directory a create would take over if the resource sets
//! `overwrite` or `adopt`, and which instance owns it.

use super::fs_util::as_id;
use super::install::recorded_path_of;
use super::named::is_at;
use super::object::Placement;
use super::tag::{OwnershipTags, TagOwner};
use crate::call::CallContext;
use crate::identity::Occupant;

/// Describes the file or directory that a create at this path would overwrite or adopt, so that the
/// engine can check for another owner. Returns `None` if the calling instance already owns the
/// object.
///
/// Returns `Some` even for a missing or untagged file. Another instance may still manage the path,
/// and be about to repair a file that was deleted or rewritten by an editor.
pub(super) fn occupant_at(ctx: &CallContext, place: &Placement) -> Option<Occupant> {
    let tagged_by = match OwnershipTags::new(ctx).owner(&place.path, &ctx.instance_id) {
        Ok(TagOwner::Ours) => return None,
        Ok(TagOwner::Other(instance_id)) => Some(instance_id),
        Ok(TagOwner::Untagged) | Err(_) => None,
    };
    // Ignore an ownership tag if the tagged instance created its object at a different path. `cp
    // -a` copies the tag, but the copy does not belong to that instance.
    let is_original = |instance_id: &String| {
        recorded_path_of(ctx, instance_id).is_none_or(|original| is_at(place, &original))
    };
    Some(Occupant {
        physical_id: as_id(&place.path),
        tagged_by: tagged_by.filter(is_original),
    })
}
