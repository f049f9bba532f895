//! Defines which parts of a configuration an incremental plan can skip.
//!
//! The *interior* of a child module is a subset of its managed resources, locals and outputs.
//! Evaluating them uses no provider functions, time or randomness, and only files with fixed paths.
//! The interior's plan therefore depends only on its source code, these files, its inputs and its
//! stored objects.
//!
//! If an expression outside a skipped interior reads one of its resources, as an output does, the
//! plan reads the stored object on demand. If every skipped interior turns out to have the inputs
//! with which its objects were applied, then, by induction over the dependency order, every value
//! is the same as in a full plan.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use anneal_tf_modules::address::{
    ConfigResource, InstanceAddress, InstanceKey, ModuleInstance, Name, ProviderConfigAddress,
    ResourceAddress,
};
use anneal_tf_syntax::{StepKind, Traversal};
use anneal_tf_value::{Marks, Path, Type, Value};

/// Specifies what an incremental plan skips: the interior of each listed module instance.
///
/// Skipped blocks are not evaluated, and their objects are absent from the prior state. After
/// planning, the caller must verify that everything skipped is unchanged, or else discard the plan.
#[derive(Clone, Debug, Default)]
pub struct Omitted {
    /// The number of skipped resource instances in each module instance.
    pub modules: BTreeMap<ModuleInstance, usize>,
    /// The resource blocks for which the plan skips at least one existing object.
    pub blocks: BTreeSet<ConfigResource>,
    /// Number of existing resource instances that the incremental plan skips.
    pub instances: usize,
    /// `None` if `modules` is empty.
    pub state: Option<Arc<dyn OmittedState>>,
}

/// Reads the objects that an incremental plan skips. `name` is an
/// [`InstanceAddress::to_resource_name`].
pub trait OmittedState: Send + Sync {
    /// Returns the instances of `resource` in the order of their keys.
    fn instances(
        &self,
        module: &ModuleInstance,
        resource: &ResourceAddress,
    ) -> Vec<InstanceAddress>;

    /// Returns the recorded marks of the object, or `None` if the plan skips no such instance.
    fn marks(&self, name: &str) -> Option<&[(Path, Marks)]>;

    /// Reads an attribute of type `ty` without its marks. Much cheaper than [`Self::object`].
    fn attribute(&self, name: &str, attribute: &str, ty: &Type) -> Option<Value>;

    /// Returns whether the apply found a secret in the attribute, even if the attribute has no mark.
    fn is_secret(&self, name: &str, attribute: &str) -> bool;

    /// Reads the object without its marks. Returns `None` if it has another schema version.
    fn object(&self, name: &str, ty: &Type, schema_version: i64) -> Option<Value>;
}

impl fmt::Debug for dyn OmittedState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OmittedState")
    }
}

/// An attribute of a skipped instance that a reference such as `a.b[0].id` names.
pub struct SelectedAttribute<'a> {
    /// The name of the instance's resource.
    pub name: String,
    pub attribute: &'a Name,
    /// The marks of the whole object.
    pub marks: &'a [(Path, Marks)],
    /// The number of steps of the reference that lead to the attribute.
    pub consumed: usize,
}

impl Omitted {
    /// Returns the skipped instances of `resource` in the order of their keys.
    pub fn instances_of(
        &self,
        module: &ModuleInstance,
        resource: &ResourceAddress,
    ) -> Vec<InstanceAddress> {
        (self.state.as_ref()).map_or_else(Vec::new, |state| state.instances(module, resource))
    }

    /// See [`OmittedState::marks`].
    pub fn marks(&self, name: &str) -> Option<&[(Path, Marks)]> {
        self.state.as_ref()?.marks(name)
    }

    /// Returns the attribute that `traversal`, a reference to `resource`, selects with a literal
    /// key. The first `consumed` steps name the resource.
    pub fn select<'a>(
        &'a self,
        (module, resource): (&ModuleInstance, &ResourceAddress),
        traversal: &'a Traversal,
        consumed: usize,
    ) -> Option<SelectedAttribute<'a>> {
        let (key, position) = match &traversal.steps.get(consumed)?.kind {
            StepKind::Attr(_) => (InstanceKey::None, consumed),
            StepKind::Index(digits) => (InstanceKey::Int(digits.parse().ok()?), consumed + 1),
            StepKind::Key(key) => (InstanceKey::String(key.clone()), consumed + 1),
        };
        let StepKind::Attr(attribute) = &traversal.steps.get(position)?.kind else {
            return None;
        };
        let name = resource.instance(module, key).to_resource_name();
        Some(SelectedAttribute {
            marks: self.marks(&name)?,
            name,
            attribute,
            consumed: position + 1,
        })
    }
}

/// The resources, locals and outputs of a child module that an incremental plan can skip if they
/// are unchanged. Contains at least one resource. See the module documentation.
#[derive(Clone, Debug, Default)]
pub struct Interior {
    /// Maps each skippable resource block to its provider configuration.
    pub blocks: BTreeMap<ResourceAddress, ProviderConfigAddress>,
    /// The text of each template that the interior renders, and the result of each of its other
    /// calls of a file function.
    pub files: Vec<Value>,
    /// For each module instance, the values that the skippable blocks depend on, such as module
    /// variables. Includes the instances that this plan skipped.
    pub inputs: Vec<(ModuleInstance, Vec<Input>)>,
}

/// A value that a module's skippable blocks (its `Interior`) use but do not define, such as a
/// module variable. An incremental plan may skip those blocks only if all their inputs are
/// unchanged.
#[derive(Clone, Debug)]
pub struct Input {
    /// The module instance that declares the input value. Usually this is the instance that reads
    /// the value. For `module.child.out`, this is the instance of `child`.
    pub module: ModuleInstance,
    pub name: InputName,
    pub value: Value,
    /// Whether the value is computed from literals and root variables alone, by pure functions.
    pub is_constant: bool,
}

/// The name of an [`Input`] in its module.
#[derive(Clone, Debug)]
pub enum InputName {
    Variable(Name),
    Local(Name),
    Output(Name),
    Resource(ResourceAddress),
}
