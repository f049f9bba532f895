//! The output of a compilation. These types are plain data and do not depend on the compiler.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value as Json;

use crate::problem::Problem;
use crate::value::Value;

/// File contents, keyed by the path that templates use.
pub type Files = BTreeMap<String, Arc<[u8]>>;

/// Parameter values by name.
pub type ParameterValues = BTreeMap<String, ParameterValue>;

/// Maps old resource names to current names.
pub type Moved = BTreeMap<String, String>;

/// A compiled template.
#[derive(Clone, Debug, PartialEq)]
pub struct Compiled {
    /// The template without its resources.
    pub head: Head,
    /// The merged environments as normalized JSON, without the parameter values.
    pub environment: String,
    /// The value of every declared parameter.
    pub parameters: ParameterValues,
    /// All resources of the template. Resources with a definition come first, in dependency order,
    /// followed by those disabled by a condition, sorted by name.
    pub resources: Vec<CompiledResource>,
    /// The outputs, sorted by name.
    pub outputs: Vec<CompiledOutput>,
    /// Resource renames from the `moved` section.
    pub moved: Moved,
    /// Nested templates and groups whose contents depend on values that are not known yet. Their
    /// resources are missing from this result, but must not be deleted from the stack.
    pub awaiting: Vec<String>,
    /// Custom parameter constraints that the caller must check.
    pub custom_checks: Vec<CustomCheck>,
    /// Problems that do not prevent compilation.
    pub warnings: Vec<Problem>,
}

/// The changes that a patch applies to a stack.
#[derive(Clone, Debug, PartialEq)]
pub struct CompiledPatch {
    /// The resources that the patch sets or affects, in dependency order. A recompiled resource may
    /// turn out to be unchanged.
    pub resources: Vec<CompiledResource>,
    /// Sorted names of the removed resources.
    pub removed: Vec<String>,
    /// The new head (the template without its resources), or `None` if the head is unchanged.
    pub head: Option<Head>,
    /// All parameter values, if any changed.
    pub parameters: Option<ParameterValues>,
    /// Resource renames from the `moved` section.
    pub moved: Moved,
    /// All outputs of the stack, recompiled and sorted by name.
    pub outputs: Vec<CompiledOutput>,
    /// Custom constraints on the patched parameters, which the caller must check.
    pub custom_checks: Vec<CustomCheck>,
    /// Problems that do not prevent compilation.
    pub warnings: Vec<Problem>,
}

/// A parameter value that must satisfy a `custom_constraint`.
#[derive(Clone, Debug, PartialEq)]
pub struct CustomCheck {
    /// The constraint, such as `nova.flavor`.
    pub constraint: String,
    /// The constraint's `description` in the template.
    pub description: Option<String>,
    /// The value to check.
    pub value: Json,
    /// Whether the value must be masked in all output.
    pub hidden: bool,
    /// The diagnostic to report if the constraint's name is unknown. Its source location is the
    /// constraint's declaration.
    pub declared: Problem,
    /// The diagnostic to report if the value violates the constraint. Its source location is where
    /// the parameter's value was set.
    pub given: Problem,
}

/// The sections of a template other than `resources`, such as the parameters, conditions and
/// outputs. Each resource is stored separately.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Head {
    /// The template's version, description, parameter schema, parameter groups, conditions and
    /// outputs, as normalized JSON.
    pub text: String,
    /// Files that the outputs include; sorted by path.
    pub files: Vec<FileContent>,
    /// The original CloudFormation template as JSON. Empty for a HOT template, or if the original
    /// is too large to store alongside its translation.
    pub written: String,
}

/// Returns the template's language, given the JSON text of its [`Head`]. Returns `None` for a Heat
/// Orchestration Template (HOT), which has no `language` field.
pub fn head_language(text: &str) -> Option<String> {
    // If present, `language` is the first key. Checking the prefix avoids parsing all of `text`,
    // which can be large.
    let rest = text.strip_prefix("{\"language\":")?;
    let mut strings = serde_json::Deserializer::from_str(rest).into_iter::<String>();
    strings.next()?.ok()
}

/// A compiled resource.
#[derive(Clone, Debug, PartialEq)]
pub struct CompiledResource {
    /// The resource's name in the stack.
    pub name: String,
    /// The resource's source.
    pub fragment: Fragment,
    /// The desired state, or `None` if the resource's condition is false.
    pub definition: Option<Definition>,
}

/// The source of a resource, with the data needed to recompile the resource on its own.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Fragment {
    /// The resource's source as normalized JSON.
    pub text: String,
    /// Sorted names of the parameters that the resource uses, directly or through conditions.
    pub parameters: Vec<String>,
    /// Included files, sorted by path.
    pub files: Vec<FileContent>,
    /// The resource's compiled `metadata` section, or empty if absent. Evaluate it with
    /// [`crate::Evaluator::evaluate_output`]. A reference in the metadata creates a dependency, as
    /// a reference in a property does.
    pub metadata: Vec<u8>,
    /// Whether the resource is a nested template or group, even an empty one.
    pub nests: bool,
}

/// A file that a template includes, for example with `get_file`.
#[derive(Clone, Debug, PartialEq)]
pub struct FileContent {
    /// The path as written in the template.
    pub path: String,
    /// The file's contents.
    pub content: Arc<[u8]>,
}

/// The desired state of a resource.
#[derive(Clone, Debug, PartialEq)]
pub struct Definition {
    /// Name of the resource type, with the environment's aliases resolved.
    pub type_name: Arc<str>,
    /// The type and properties in a canonical, versioned encoding, so equivalent definitions have
    /// identical bytes. See `body.rs` for the format. Passed to
    /// [`evaluate`](crate::Evaluator::evaluate).
    pub body: Vec<u8>,
    /// The attributes and ids of other resources that the body references. Sorted and deduplicated.
    pub references: Vec<Reference>,
    /// Dependencies other than those in `references`: resources that must be up to date before this
    /// resource. Sorted and deduplicated. Excludes resources that a condition has disabled.
    pub depends_on: Vec<String>,
    /// Settings that control how Anneal manages the resource, such as its deletion policy.
    /// Providers never see these settings.
    pub meta: Arc<Meta>,
}

/// A reference to another resource's id or to a whole attribute. Paths into the attribute are not
/// tracked.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Reference {
    /// The name of the referenced resource.
    pub resource: String,
    /// The referenced attribute, or `None` for a reference to the resource's id, as with
    /// `get_resource`.
    pub attribute: Option<String>,
}

/// A resource's settings other than its type and properties. Changing only these settings never
/// calls a provider.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Meta {
    /// The resource's free-form `description`.
    pub description: Option<String>,
    /// The resource's `metadata`, or null. Code outside the compiler reads [`Fragment::metadata`]
    /// instead.
    pub metadata: Value,
    /// Whether the external object is deleted with the resource.
    pub deletion_policy: DeletionPolicy,
    /// The order of creation and deletion in a replacement.
    pub replacement_policy: ReplacementPolicy,
    /// Restricts the machines on which the resource may be created. Applies to resources that live
    /// on a specific host, such as files and processes.
    pub placement: Placement,
    /// The drift policy, or `None` to use the stack's policy.
    pub drift: Option<DriftPolicy>,
    /// Whether deletion and replacement are forbidden.
    pub protect: bool,
    /// Whether the object holds data, so that deleting or replacing it needs the operator's
    /// approval. `None` uses the default of the resource type.
    pub stateful: Option<bool>,
    /// Whether drift repair may delete or replace a stateful object, or `None` to use the stack's
    /// option.
    pub allow_destructive_repair: Option<bool>,
    /// Properties whose changes are ignored once the resource exists, as JSON pointers. The empty
    /// pointer means all properties.
    pub ignore_changes: BTreeSet<Arc<str>>,
    /// Timeout of a provider call in milliseconds, or `None` for the provider's default.
    pub timeout_ms: Option<u64>,
    /// Physical id of an existing object that is referenced but not managed.
    pub external_id: Option<String>,
    /// Hooks from the environment, such as `pre-create`. The resource waits at each hook until the
    /// hook is cleared.
    pub hooks: BTreeSet<String>,
    /// Actions that the environment forbids: `update` or `replace`.
    pub restricted_actions: BTreeSet<String>,
}

/// Determines whether the external object is deleted when its resource is removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DeletionPolicy {
    /// Delete the object.
    #[default]
    Delete,
    /// Leave the object in place and stop managing it.
    Retain,
}

impl DeletionPolicy {
    /// Returns the canonical spelling in templates.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Delete => "Delete",
            Self::Retain => "Retain",
        }
    }
}

/// The order of creation and deletion in a replacement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplacementPolicy {
    /// Use the default order of the resource type.
    #[default]
    ByType,
    /// Create the new object before deleting the old object.
    CreateFirst,
    /// Delete the old object before creating the new object.
    DeleteFirst,
}

/// Determines how detected drift is handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DriftPolicy {
    /// Repair the drift.
    Heal,
    /// Report the drift without repairing it.
    Report,
}

/// Placement constraints for a host-bound resource.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// The required host id.
    pub host: Option<String>,
    /// Labels that the engine must have.
    pub labels: BTreeMap<String, String>,
}

/// A compiled output.
#[derive(Clone, Debug, PartialEq)]
pub struct CompiledOutput {
    /// The output's name.
    pub name: String,
    /// The output's free-form `description`.
    pub description: Option<String>,
    /// The encoded value, for [`crate::Evaluator::evaluate_output`]. Encodes null if the
    /// output's condition is false.
    pub body: Vec<u8>,
    /// The resource attributes and ids that the value references. Sorted and deduplicated.
    pub references: Vec<Reference>,
}

/// The value of a parameter.
#[derive(Clone, Debug, PartialEq)]
pub struct ParameterValue {
    /// The value, converted to the declared type.
    pub value: Json,
    /// Whether the value must be masked in all output.
    pub hidden: bool,
    /// Whether the user supplied the value, as opposed to a default.
    pub given: bool,
}
