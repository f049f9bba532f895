//! A view of a nested template's parameters and outputs. The cluster does not store these, so
//! building the view recompiles the stack.

use std::collections::{BTreeMap, BTreeSet};

use crate::definition::CompiledOutput;

/// A wildcard resource name that makes [`inside`](crate::Frontend::inside) query every resource
/// group at once. The result has an output for each group. The output's name is the group's path,
/// and its value is the group's `refs_map` attribute.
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
    /// For each resource group, by path, the resources that its `removal_policies` property asks to
    /// remove. Filled only when the query is [`ALL_GROUPS`].
    pub removal_entries: BTreeMap<String, BTreeSet<String>>,
    /// The encoded definitions of the `Anneal::Nested` resources, which represent the stack's
    /// nested templates and groups, by resource name.
    pub composites: BTreeMap<String, Vec<u8>>,
}
