//! Pins the memory layout of the types that exist once per resource.

use super::instance::InstanceActivity;
use super::resource::ResourceActivity;
use super::{Instance, Resource};
use crate::row::{
    ConsentExtras, DesiredExtras, DesiredRow, InstanceExtras, ResourceExtras, SharedDefault,
    StagedRow,
};

/// The memory budget is 700 bytes per settled resource, including its name, outputs and index
/// entries. If a new field makes this test fail, move the field to the type's `Sparse` part, unless
/// most resources set the field.
#[test]
#[cfg(target_pointer_width = "64")]
fn per_resource_types_keep_their_size() {
    assert_eq!(size_of::<Option<Resource>>(), 200);
    assert_eq!(size_of::<Option<Instance>>(), 232);
    // These types also exist once per resource during a large update: a `StagedRow` until the
    // change is applied, then the old `DesiredRow` for rollback.
    assert_eq!(size_of::<StagedRow>(), 120);
    assert_eq!(size_of::<DesiredRow>(), 104);
}

#[test]
fn shared_defaults_equal_constructed_defaults() {
    fn check<T: SharedDefault + std::fmt::Debug>() {
        assert_eq!(*T::shared_default(), T::default());
    }
    check::<ConsentExtras>();
    check::<DesiredExtras>();
    check::<InstanceActivity>();
    check::<InstanceExtras>();
    check::<ResourceActivity>();
    check::<ResourceExtras>();
}
