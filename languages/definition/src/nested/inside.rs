//! The parameters and outputs of a nested template. They are not stored, so reading them requires
//! compiling the stack again.

use std::collections::{BTreeMap, BTreeSet};

use crate::definition::CompiledOutput;

/// Selects all groups in [`inside`](crate::Frontend::inside), in place of a resource name. The result has
/// one output per group: its `refs_map`, named by the group's path.
pub const ALL_GROUPS: &str = "//";

/// The parameters, outputs and members of a nested template or group.
#[derive(Clone, Debug, Default)]
pub struct NestedView {
    /// The template's `description`.
    pub description: String,
    /// The template's parameter values, which are evaluated like outputs, each with its `hidden`
    /// flag.
    pub parameters: Vec<(CompiledOutput, bool)>,
    /// The outputs of a template, or the attributes of a group.
    pub outputs: Vec<CompiledOutput>,
    /// The definitions of a group's members.
    pub members: Vec<CompiledOutput>,
    /// The entries of each group's `removal_policies`, by path. Only set for [`ALL_GROUPS`].
    pub removal_entries: BTreeMap<String, BTreeSet<String>>,
    /// The bodies of the stack's composite resources, by name.
    pub composites: BTreeMap<String, Vec<u8>>,
}
