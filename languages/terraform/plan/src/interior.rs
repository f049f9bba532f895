//! Defines which parts of a configuration an incremental plan can skip.
//!
//! An *interior* is a set of managed resources, locals and outputs in one module. Evaluating them
//! uses no provider functions, time or randomness, and only files with fixed paths. The interior's
//! plan therefore depends only on its source code, these files, its inputs and its stored objects.
//!
//! In a *split* module, each large block with `count` or `for_each` has an interior, which includes
//! the locals that only interiors read. Blocks that read each other, or share such a local, share
//! their interior. The root module is split, and so is a child module that has a single instance and
//! consists mostly of large blocks. Any other module has a single interior, because a record for
//! each block of each module instance would cost more than it saves.
//!
//! If an expression outside a skipped interior reads one of its resources, as an output does, the
//! plan reads the stored object on demand. If every skipped interior turns out to have the inputs
//! with which its objects were applied, then, by induction over the dependency order, every value
//! is the same as in a full plan.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use anneal_tf_modules::address::{
    AbsResource, ConfigResource, InstanceAddress, InstanceKey, ModuleInstance, ModulePath, Name,
    ProviderConfigAddress, ResourceAddress,
};
use anneal_tf_syntax::{Span, StepKind, Traversal};
use anneal_tf_value::{Marks, Path, Type, Value};

/// The stored objects that a plan loads or skips together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// A block of a split module.
    Block(AbsResource),
    /// The interior of an instance of any other module.
    Module(ModuleInstance),
}

impl Part {
    pub fn block(module: &ModuleInstance, resource: &ResourceAddress) -> Self {
        let (module, resource) = (module.clone(), resource.clone());
        Self::Block(AbsResource { module, resource })
    }
}

/// Specifies what an incremental plan skips: each interior that has one of the listed parts.
///
/// Skipped blocks are not evaluated, and their objects are absent from the prior state. After
/// planning, the caller must verify that everything skipped is unchanged, or else discard the plan.
#[derive(Clone, Debug, Default)]
pub struct Omitted {
    /// The number of skipped resource instances in each part.
    pub parts: BTreeMap<Part, usize>,
    /// The resource blocks for which the plan skips at least one existing object.
    pub blocks: BTreeSet<ConfigResource>,
    /// Number of existing resource instances that the incremental plan skips.
    pub instances: usize,
    /// `None` if `parts` is empty.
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
    /// Returns the skipped part that would hold the objects of `resource`.
    pub fn part_of(&self, module: &ModuleInstance, resource: &ResourceAddress) -> Option<&Part> {
        let find = |part| self.parts.get_key_value(&part).map(|(part, _)| part);
        find(Part::Module(module.clone())).or_else(|| find(Part::block(module, resource)))
    }

    pub fn has_part_of(&self, module: &ModuleInstance, resource: &ResourceAddress) -> bool {
        !self.parts.is_empty() && self.part_of(module, resource).is_some()
    }

    /// Returns the split modules in which a block is skipped.
    pub(crate) fn split_modules(&self) -> BTreeSet<&ModuleInstance> {
        let modules = self.parts.keys().map_while(|part| match part {
            Part::Block(block) => Some(&block.module),
            Part::Module(_) => None,
        });
        modules.collect()
    }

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

/// The interiors of a configuration.
#[derive(Clone, Debug, Default)]
pub struct Interiors {
    all: Vec<Interior>,
    /// The position in `all` of each block's interior.
    positions: BTreeMap<ConfigResource, usize>,
}

impl Interiors {
    pub(crate) fn push(&mut self, interior: Interior) {
        for resource in interior.blocks.keys().cloned() {
            let module = interior.module.clone();
            (self.positions).insert(ConfigResource { module, resource }, self.all.len());
        }
        self.all.push(interior);
    }

    pub fn all(&self) -> &[Interior] {
        &self.all
    }

    pub fn of(&self, block: &ConfigResource) -> Option<&Interior> {
        Some(&self.all[*self.positions.get(block)?])
    }

    /// Returns the [key](Interior::key) of the interior to which `part` belongs, or `None` for a
    /// block that is in no interior.
    pub fn key(&self, part: Part) -> Option<Part> {
        let Part::Block(AbsResource { module, resource }) = part else {
            return Some(part);
        };
        let path = module.path();
        let interior = self.of(&ConfigResource {
            module: path,
            resource,
        });
        interior.filter(|interior| interior.is_split)?.key(&module)
    }

    /// Like [`Self::key`], for the part that would hold the object at `address`.
    pub fn key_of(&self, address: &InstanceAddress) -> Option<Part> {
        let module = &address.module;
        let whole = || (!module.is_root()).then(|| Part::Module(module.clone()));
        (self.key(Part::block(module, &address.resource))).or_else(whole)
    }
}

/// The resources, locals and outputs that an incremental plan can skip together if they are
/// unchanged. Contains at least one resource. See the module documentation.
#[derive(Clone, Debug)]
pub struct Interior {
    pub module: ModulePath,
    /// Whether `module` is split, so that each block is a part.
    pub is_split: bool,
    /// Source code that includes everything in the interior.
    pub source: Vec<Span>,
    /// The `module` blocks on which the interior depends.
    pub calls: BTreeSet<Name>,
    /// Maps each skippable resource block to its provider configuration.
    pub blocks: BTreeMap<ResourceAddress, ProviderConfigAddress>,
    /// The text of each template that the interior renders, and the result of each of its other
    /// calls of a file function.
    pub files: Vec<Value>,
    /// For each module instance, the values that the skippable blocks depend on, such as module
    /// variables. Includes the instances that this plan skipped.
    pub inputs: Vec<(ModuleInstance, Vec<Input>)>,
}

impl Interior {
    /// Identifies the interior in one instance of its module, by its first part.
    pub fn key(&self, module: &ModuleInstance) -> Option<Part> {
        self.parts(module).next()
    }

    fn parts(&self, module: &ModuleInstance) -> impl Iterator<Item = Part> {
        let whole = (!self.is_split).then(|| Part::Module(module.clone()));
        let blocks = self.blocks.keys().take_while(|_| self.is_split);
        (whole.into_iter()).chain(blocks.map(move |resource| Part::block(module, resource)))
    }

    /// Returns the number of resource instances in `module`, if the plan skips the interior there.
    pub fn omitted_count(&self, module: &ModuleInstance, omitted: &Omitted) -> Option<usize> {
        let counts = (self.parts(module)).filter_map(|part| omitted.parts.get(&part));
        counts.copied().reduce(|sum, count| sum + count)
    }
}

/// A value that an [`Interior`] uses but does not define, such as a variable. An incremental plan
/// may skip the interior only if all its inputs are unchanged.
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
