//! With `overwrite` or `adopt`, a create can claim an existing file or directory. This module
//! identifies that object and its current owner.

use super::fs_util::as_id;
use super::install::recorded_path_of;
use super::named::is_at;
use super::object::Placement;
use super::tag::{OwnershipTags, TagOwner};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::identity::Occupant;

/// Describes the file or directory that a create would overwrite or adopt, so that the engine can
/// check whether another instance manages the path.
///
/// Returns `None` only if the instance in `ctx` already owns the object. A missing or untagged file
/// still needs the check: a user may have deleted or rewritten another instance's file, which that
/// instance is about to repair.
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
