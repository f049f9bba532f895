//! Tests that the types allocated for every resource keep their memory layout. Any growth is
//! multiplied by the number of resources.

use super::instance::InstanceActivity;
use super::resource::ResourceActivity;
use super::{Instance, Resource};
use anneal_model::row::{
    ConsentExtras, DesiredExtras, DesiredRow, InstanceExtras, ResourceExtras, SharedDefault,
    StagedRow,
};

/// A converged resource may use at most 700 bytes of memory, including its name, outputs and index
/// entries. If a new field makes this test fail, move the field into the type's `Sparse` struct,
/// which is allocated only when used. Keep a field inline only if most resources set it.
#[test]
#[cfg(target_pointer_width = "64")]
fn per_resource_types_keep_their_size() {
    assert_eq!(size_of::<Option<Resource>>(), 208);
    assert_eq!(size_of::<Option<Instance>>(), 232);
    // During a large update, each resource also has a `StagedRow` until the change is applied.
    // Afterwards, its previous `DesiredRow` is kept for rollback.
    assert_eq!(size_of::<StagedRow>(), 128);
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
