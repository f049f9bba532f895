//! Information about deployed group members, used to decide which members a group keeps. The
//! compiler performs no I/O, so the caller supplies the information on demand.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

/// The health of a group member, ordered from worst to best. A shrinking group removes its least
/// healthy members first.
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

/// The identifiers that `removal_policies` can use to refer to the members of a deployed group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberReferences {
    /// Maps each value by which `removal_policies` can refer to a member to that member's name.
    /// Such a value is an entry of the group's `refs_map` attribute, a physical id or a resource
    /// path.
    pub members: BTreeMap<String, String>,
    /// The entries of `removal_policies` in the deployed revision.
    pub listed: BTreeSet<String>,
}

/// Read access to the groups of a deployed stack. A group is named by its path in the stack.
pub trait DeployedGroups {
    /// Returns the health of each member, by name. Called only for a group that shrinks.
    fn health(&self, group: &str) -> BTreeMap<String, MemberHealth>;

    /// Returns the identifiers of `members`. Called only if `removal_policies` has an entry that is
    /// not a member name.
    fn references(&self, group: &str, members: &[String]) -> MemberReferences;

    /// Returns whether all members of the cluster support scaling groups with gaps in their
    /// numbering.
    fn allows_gaps(&self) -> bool;

    /// Returns whether every server in the cluster supports non-numeric names for group members.
    /// Deployment groups need such names, as do scaling groups with unique member names.
    fn allows_names(&self) -> bool {
        false
    }

    /// Returns whether new groups follow the conventions that Heat's clients expect: scaling groups
    /// give their members unique names, and deployment groups have a member resource per server.
    fn uses_heat_form(&self) -> bool {
        false
    }

    /// Returns whether the deployment group at `path` is deployed as a single resource.
    fn is_single_resource(&self, _path: &str) -> bool {
        false
    }
}

/// Converts a `removal_policies` entry or a member identifier to a string for comparison. Returns
/// `None` for an empty value.
pub fn reference_text(value: &Json) -> Option<String> {
    match value {
        Json::Null => None,
        Json::String(text) => Some(text.clone()).filter(|text| !text.is_empty()),
        other => Some(other.to_string()),
    }
}
