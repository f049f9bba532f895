//! The state of deployed group members, as far as it decides which members a group keeps. The
//! compiler does no I/O, so the caller supplies this state on request.

use std::collections::{BTreeMap, BTreeSet};

use crate::definition::ParameterValues;
use crate::tree::NodeRef;

/// The health of a group member. A shrinking group removes the lowest variant first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemberHealth {
    /// The member is marked unhealthy, has vanished, or could not be created.
    Broken,
    /// The member's objects exist, but an update failed or a provider reports a fault.
    Failing,
    /// Some of the member's objects have not been created yet.
    Incomplete,
    /// All of the member's objects exist and no fault is known.
    Healthy,
}

/// The references by which `removal_policies` can name the members of a deployed group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberReferences {
    /// Member names by reference: the values of `refs_map`, physical ids, and paths.
    pub members: BTreeMap<String, String>,
    /// The entries of `removal_policies` in the deployed revision.
    pub listed: BTreeSet<String>,
}

/// Read access to the groups of a deployed stack. A group is named by its path in the stack.
pub trait DeployedGroups {
    /// Returns the health of each member, by name. Called only for a group that shrinks.
    fn health(&self, group: &str) -> BTreeMap<String, MemberHealth>;

    /// Returns the references of `members`. Called only for an entry that is not a member name.
    fn references(&self, group: &str, members: &[String]) -> MemberReferences;

    /// Whether every cluster member can read a scaling group whose numbers are not consecutive.
    fn allows_gaps(&self) -> bool;
}

/// The deployed stack that a compilation updates. The default is a stack that does not exist.
#[derive(Clone, Copy, Default)]
pub(crate) struct Deployed<'a> {
    pub(crate) groups: Option<&'a dyn DeployedGroups>,
    /// The result of [`former_names`].
    pub(crate) former_names: Option<&'a BTreeMap<String, String>>,
}

impl Deployed<'_> {
    /// Returns the path under which `previous` stores the `prefix` value of the resource at `path`.
    /// The paths differ if `moved` renames the resource or one that contains it.
    pub(crate) fn stored_path(
        &self,
        prefix: &str,
        path: &str,
        previous: Option<&ParameterValues>,
    ) -> String {
        let is_stored = |path: &String| {
            previous.is_some_and(|values| values.contains_key(&format!("{prefix}{path}")))
        };
        let (outermost, rest) = path.split_at(path.find('/').unwrap_or(path.len()));
        let former = |name: &&str| Some(self.former_names?.get(*name)?.as_str());
        // The bound ends the walk if `moved` contains a cycle.
        let steps = 1 + self.former_names.map_or(0, BTreeMap::len);
        std::iter::successors(Some(outermost), former)
            .take(steps)
            .map(|name| format!("{name}{rest}"))
            .find(is_stored)
            .unwrap_or_else(|| path.to_owned())
    }
}

/// Maps each new name in the `moved` section to its old name, unless that is still declared.
pub(crate) fn former_names(
    moved: Option<NodeRef<'_>>,
    resources: Option<NodeRef<'_>>,
) -> BTreeMap<String, String> {
    let entries = moved.and_then(NodeRef::entries).into_iter().flatten();
    let mut renames: BTreeMap<&str, &str> = entries
        .filter_map(|entry| Some((entry.name(), entry.value.text()?)))
        .collect();
    if !renames.is_empty() {
        for declared in resources.and_then(NodeRef::entries).into_iter().flatten() {
            renames.remove(declared.name());
        }
    }
    let renames = renames.into_iter();
    renames
        .map(|(old, new)| (new.to_owned(), old.to_owned()))
        .collect()
}
