//! The parameters and outputs of a nested template. They are not stored, so reading them requires
//! compiling the stack again.

use std::collections::{BTreeMap, BTreeSet};

use crate::definition::CompiledOutput;

/// Selects all groups in [`inside`](crate::Frontend::inside), in place of a resource name. The result has
/// one output per group: its `refs_map`, named by the group's path.
pub const ALL_GROUPS: &str = "//";

/// A nested template.
#[derive(Clone, Debug, Default)]
pub struct Inside {
    /// What it says of itself.
    pub description: String,
    /// What it is given, to be evaluated like its outputs, and whether that is hidden.
    pub parameters: Vec<(CompiledOutput, bool)>,
    /// Its outputs; of a group its attributes.
    pub outputs: Vec<CompiledOutput>,
    /// What the members of a group are declared to be.
    pub members: Vec<CompiledOutput>,
    /// The entries of each group's `removal_policies`, by path. Only set for [`ALL_GROUPS`].
    pub removal_entries: BTreeMap<String, BTreeSet<String>>,
    /// The bodies of resources that stand for others, by name.
    pub stems: BTreeMap<String, Vec<u8>>,
}
