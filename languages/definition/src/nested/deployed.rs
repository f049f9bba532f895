//! Lets the compiler query the resources that a group currently contains, to decide which of them
//! to keep. The compiler performs no I/O, so its caller answers the queries.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

/// The health of a group member, ordered from worst to best. A shrinking group removes its least
/// healthy members first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemberHealth {
    /// The member is marked unhealthy, has vanished, or could not be created.
    Broken,
    /// The group member was fully created, but its last update failed or a provider reports a
    /// fault.
    Failing,
    /// This element of the group is only partly created: some of its objects do not exist yet.
    Incomplete,
    /// All of the member's objects exist and no fault is known.
    Healthy,
}

/// Data for resolving a resource group's `removal_policies` property, which selects resources to
/// remove by name or by another identifier.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberReferences {
    /// Maps an identifier that `removal_policies` may use to the name of the matching group member.
    /// An identifier is a physical id, a resource path, or a value in the group's `refs_map`
    /// attribute.
    pub members: BTreeMap<String, String>,
    /// The resources that the group's `removal_policies` property already listed in the currently
    /// deployed template.
    pub listed: BTreeSet<String>,
}

/// Read access to the groups of a deployed stack. A group is named by its path in the stack.
pub trait DeployedGroups {
    /// Returns the health of the members of `group`, by name. Healthy members may be omitted.
    /// Called only when the group shrinks, to remove the least healthy members first.
    fn health(&self, group: &str) -> BTreeMap<String, MemberHealth>;

    /// Looks up the physical ids and other aliases of the given members of `group`.
    ///
    /// The group's `removal_policies` property can select a member by name or by alias. This method
    /// is called only if an entry matches no name.
    fn references(&self, group: &str, members: &[String]) -> MemberReferences;

    /// Returns whether newly created resource groups must look as they do in OpenStack Heat. If so,
    /// a scaling group gives each of its resources a unique name, and a deployment group has a
    /// separate resource for each server.
    fn uses_heat_form(&self) -> bool {
        false
    }

    /// Returns whether the existing software deployment group at `path` is stored as a single
    /// resource, instead of a resource for each server.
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
