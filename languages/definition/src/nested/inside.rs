//! The parameters and outputs of a nested template. They are not stored, so reading them requires
//! compiling the stack again.

use std::collections::{BTreeMap, BTreeSet};

use crate::definition::CompiledOutput;

/// A special resource name that makes [`inside`](crate::Frontend::inside) select all groups. The
/// result has one output per group, which is named after the group's path and holds its `refs_map`.
pub const ALL_GROUPS: &str = "//";

/// The parameters, outputs and members of a nested template or group.
#[derive(Clone, Debug, Default)]
pub struct NestedView {
    /// The template's `description`.
    pub description: String,
    /// The template's parameters as `(value, hidden)` pairs. The values are evaluated like outputs.
    pub parameters: Vec<(CompiledOutput, bool)>,
    /// The outputs of a template, or the attributes of a group.
    pub outputs: Vec<CompiledOutput>,
    /// The definitions of a group's members.
    pub members: Vec<CompiledOutput>,
    /// The entries of each group's `removal_policies`, by path. Only set for [`ALL_GROUPS`].
    pub removal_entries: BTreeMap<String, BTreeSet<String>>,
    /// The encoded definitions of the `Anneal::Nested` resources, which represent the stack's
    /// nested templates and groups, by resource name.
    pub composites: BTreeMap<String, Vec<u8>>,
}
