//! The read interface that submissions use for stored stacks. All reads are point lookups or pages,
//! so the state lock is never held for long. Independent of the storage implementation.

use std::collections::BTreeMap;

use anneal_definition::{
    Lookup,
    nested::{MemberHealth, is_nested},
};
pub use anneal_planner::CurrentStack;
use anneal_provider_core::Registry;
use anneal_statemachine::{
    command::StackOptions,
    digest::Digest,
    id::{Revision, StackId, Text},
    level::Feature,
    row::{DefinitionRow, DesiredRow, RevisionRow},
};
use bytes::Bytes;

use crate::submission::error::SubmitError;

/// Number of resources per page. Reading a page takes a fraction of a millisecond.
pub const PAGE: usize = 500;

/// A page of a stack's desired resources, sorted by name.
#[derive(Debug, Clone, Default)]
pub struct DesiredPage {
    /// The desired resources in this page.
    pub desired: Vec<(Text, DesiredRow)>,
    /// The last name scanned, or `None` if no names remain.
    pub last: Option<Text>,
}

/// An object that a resource manages, or may have created.
#[derive(Debug, Clone)]
pub struct AppliedObject {
    /// The definition that was last applied, or is being created.
    pub definition: Digest,
    /// `None` while the result of the create is unknown.
    pub physical_id: Option<Text>,
    /// `false` if the object only awaits its deletion.
    pub is_current: bool,
}

/// Reads the desired state of a stack's newest revision. Results are stable even while that
/// revision is being applied incrementally.
pub trait StackReader: Send + Sync {
    /// Looks up a stack by namespace and name.
    fn stack(&self, namespace: &str, name: &str) -> Option<CurrentStack>;

    /// Returns the default options of a new stack of templates.
    fn initial_options(&self, _is_from_heat_api: bool) -> StackOptions {
        StackOptions::default()
    }

    /// Returns whether the cluster has reached the level of `feature`.
    fn has_feature(&self, _feature: Feature) -> bool {
        true
    }

    /// Returns whether the stack matches its newest revision and has no obsolete objects.
    fn is_converged(&self, stack: StackId) -> bool;

    /// Returns the desired state of `resource`, or `None` if the resource is not declared.
    fn desired(&self, stack: StackId, resource: &str) -> Option<DesiredRow>;

    /// Returns one page of the stack's desired resources. Scans up to `PAGE` names, using `after`
    /// as an exclusive cursor.
    fn desired_after(&self, stack: StackId, after: Option<&Text>) -> DesiredPage;

    /// Returns the sorted names of the resources that depend directly on `resource`.
    fn dependents(&self, stack: StackId, resource: &str) -> Vec<Text>;

    /// Returns the sorted names of the resources whose definitions use `parameter`.
    fn users_of_parameter(&self, stack: StackId, parameter: &str) -> Vec<Text>;

    /// Returns the physical id of the resource's object, and the id that `get_resource` resolves
    /// to.
    fn ids(&self, stack: StackId, resource: &str) -> Vec<String>;

    /// Returns a lookup for the reference ids and attributes of the stack's objects.
    fn lookup<'a>(&'a self, registry: &'a Registry, stack: StackId) -> Box<dyn Lookup + 'a>;

    /// Returns the health of each member of `group`, by name.
    fn member_health(&self, stack: StackId, group: &str) -> BTreeMap<String, MemberHealth>;

    /// Returns whether `resource` has, or may have, an object. A missing object whose recreation is
    /// held does not count.
    fn may_exist(&self, stack: StackId, resource: &str) -> bool;

    /// Returns the names of the stack's resources, including removed ones that still have objects.
    fn resource_names(&self, stack: StackId) -> Vec<Text>;

    /// Returns the current and deposed objects of `resource`, except for an `external_id`.
    fn applied_objects(&self, stack: StackId, resource: &str) -> Vec<AppliedObject>;

    /// Returns the ids of the stack's snapshots that saved images or backups.
    fn snapshots_with_data(&self, _stack: StackId) -> Vec<String> {
        Vec::new()
    }

    /// Returns the type of an intact object that `resource` still has although an earlier revision
    /// removed the resource.
    fn undeleted_type(&self, stack: StackId, resource: &str) -> Option<Text>;

    /// Returns whether an instance of `type_name` already has `physical_id`. Only for types that
    /// manage no external object, such as `OS::Heat::Value`.
    fn is_id_in_use(&self, type_name: &str, physical_id: &str) -> bool;

    /// Finds the instances of `type_name` that own an object with `physical_id`, and returns the
    /// provider's private data for each. `realm` identifies where the object is located, such as a
    /// region.
    ///
    /// # Errors
    ///
    /// Returns an error if storage cannot be read.
    fn owner_states(
        &self,
        type_name: &str,
        realm: u32,
        physical_id: &str,
    ) -> Result<Vec<Bytes>, SubmitError>;

    /// Reads a blob by digest.
    ///
    /// # Errors
    /// Returns an error if storage cannot be read, or the blob does not exist.
    fn blob(&self, digest: Digest) -> Result<Bytes, SubmitError>;

    /// Reads a definition by digest.
    ///
    /// # Errors
    /// Returns an error if storage cannot be read, or the definition does not exist.
    fn definition(&self, digest: Digest) -> Result<DefinitionRow, SubmitError>;

    /// Returns the stack's template head, parameters and other stack-wide values from just before
    /// `revision`. Returns `None` if that history has been pruned.
    ///
    /// # Errors
    ///
    /// Returns an error if storage cannot be read.
    fn revision(
        &self,
        stack: StackId,
        revision: Revision,
    ) -> Result<Option<RevisionRow>, SubmitError>;

    /// Returns the previous desired state of each resource that `revision` changed, sorted by name.
    /// `None` marks a resource that the revision added.
    ///
    /// # Errors
    /// Returns an error if storage cannot be read.
    fn resource_history(
        &self,
        stack: StackId,
        revision: Revision,
    ) -> Result<Vec<(Text, Option<DesiredRow>)>, SubmitError>;

    /// Returns the names of the resources that `revision` changed, as a cheaper form of
    /// [`Self::resource_history`]. Returns `None` if the names would have to be read from storage.
    fn changed_names(&self, _stack: StackId, _revision: Revision) -> Option<Vec<Text>> {
        None
    }
}

/// Calls `visit` for each desired resource of `stack`, in name order.
pub fn each_desired(
    stored: &dyn StackReader,
    stack: StackId,
    mut visit: impl FnMut(Text, DesiredRow),
) {
    let mut after = None;
    loop {
        let page = stored.desired_after(stack, after.as_ref());
        for (name, desired) in page.desired {
            visit(name, desired);
        }
        if page.last.is_none() {
            return;
        }
        after = page.last;
    }
}

/// Like [`each_desired`], but visits only top-level resources. Skipping a nested template or group
/// costs at most one page read, whatever its size.
pub(crate) fn each_top_level(
    stored: &dyn StackReader,
    stack: StackId,
    mut visit: impl FnMut(Text, DesiredRow),
) {
    let mut after = None;
    loop {
        let page = stored.desired_after(stack, after.as_ref());
        for (name, desired) in page.desired {
            if !is_nested(&name) {
                visit(name, desired);
            }
        }
        let Some(last) = page.last else {
            return;
        };
        let outer = last.split_once('/').map(|(outer, _)| outer);
        let end = outer.map(|outer| Text::from(format!("{outer}/{}", char::MAX)));
        after = end.max(Some(last));
    }
}
