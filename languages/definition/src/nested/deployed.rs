//! The state of deployed group members, as far as it decides which members a group keeps. The
//! compiler does no I/O, so the caller supplies this state on request.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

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

/// Returns the string by which entries and references are compared, or `None` for an empty value.
pub fn reference_text(value: &Json) -> Option<String> {
    match value {
        Json::Null => None,
        Json::String(text) => Some(text.clone()).filter(|text| !text.is_empty()),
        other => Some(other.to_string()),
    }
}
