//! Identifies the existing file or directory that `overwrite` or `adopt` would claim.

use super::fs_util::as_id;
use super::install::recorded_path_of;
use super::named::is_at;
use super::object::Placement;
use super::tag::{OwnershipTags, TagOwner};
use crate::call::CallContext;
use crate::identity::Occupant;

/// Describes the existing file or directory that a create at this path would overwrite or adopt.
/// Returns `None` if the calling instance already owns the object.
///
/// The result is `Some` even if the file is missing or has no ownership tag. Another instance may
/// still manage the path, and may be about to repair a file that was deleted or rewritten by an
/// editor.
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
