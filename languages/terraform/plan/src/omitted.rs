//! Resolves references to the resources that an incremental plan skips.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_tf_eval::Resolved;
use anneal_tf_modules::address::ModuleInstance;
use anneal_tf_syntax::Traversal;
use anneal_tf_value::Value;

use crate::copies::has_string;
use crate::expansion::collect;
use crate::graph::{NodeId, ResourceNode};
use crate::interior::{Omitted, Part};

/// Reads no more of the stored objects than the references need.
#[derive(Default)]
pub(crate) struct OmittedValues {
    omitted: Arc<Omitted>,
    /// Whether each node is skipped in the module instances that skip anything.
    is_skippable: Vec<bool>,
    /// The values of the resources that have been read as a whole.
    whole: RefCell<BTreeMap<(NodeId, ModuleInstance), Value>>,
    /// See [`PlannedChanges::omitted_copies`](crate::PlannedChanges::omitted_copies).
    pub(crate) copies: RefCell<BTreeSet<Part>>,
    /// Whether a read has failed. The plan must then fail too.
    pub(crate) has_failed: Cell<bool>,
}

impl OmittedValues {
    pub(crate) fn new(omitted: Arc<Omitted>, is_skippable: Vec<bool>) -> Self {
        Self {
            omitted,
            is_skippable,
            ..Self::default()
        }
    }

    pub(crate) fn is_skippable(&self, id: NodeId) -> bool {
        self.is_skippable.get(id) == Some(&true)
    }

    /// Resolves `traversal`, whose first `consumed` steps name the resource `node`. The value is
    /// unknown if a stored object is not usable without its provider.
    pub(crate) fn resolve(
        &self,
        (id, node): (NodeId, &ResourceNode<'_>),
        module: &ModuleInstance,
        traversal: &Traversal,
        consumed: usize,
    ) -> Resolved {
        let attribute = self.attribute(node, module, traversal, consumed);
        attribute.unwrap_or_else(|| {
            let value = self.whole(id, node, module).unwrap_or_else(|| {
                self.has_failed.set(true);
                Value::dynamic()
            });
            Resolved { value, consumed }
        })
    }

    fn attribute(
        &self,
        node: &ResourceNode<'_>,
        module: &ModuleInstance,
        traversal: &Traversal,
        consumed: usize,
    ) -> Option<Resolved> {
        let (state, resource_type) = (self.omitted.state.as_ref()?, &node.resource_type);
        let selected = (self.omitted).select((module, &node.block.address), traversal, consumed)?;
        let ty = resource_type.ty().attributes()?.get(selected.attribute)?;
        let value = state.attribute(&selected.name, selected.attribute, ty);
        // An attribute that was not stored also reads as null.
        let mut value = value.filter(|value| !value.is_null())?;
        if !selected.marks.is_empty() || resource_type.has_secrets {
            let object = Value::object([(selected.attribute.clone(), value)]);
            let object = resource_type.mark(&object, &object.mark_paths(selected.marks));
            value = (object.get(selected.attribute)?.clone()).with_marks(object.marks());
        }
        self.note_copy((module, node), &selected.name, selected.attribute, &value);
        let consumed = selected.consumed;
        Some(Resolved { value, consumed })
    }

    /// Records the part of `node` if `value`, an attribute of its resource `name`, is an unmarked
    /// secret.
    fn note_copy(
        &self,
        (module, node): (&ModuleInstance, &ResourceNode<'_>),
        name: &str,
        attribute: &str,
        value: &Value,
    ) {
        if !value.contains_marks()
            && has_string(value, &|text| !text.is_empty())
            && (self.omitted.state.as_ref()).is_some_and(|state| state.is_secret(name, attribute))
        {
            let part = self.omitted.part_of(module, &node.block.address);
            self.copies.borrow_mut().extend(part.cloned());
        }
    }

    /// Reads an object with its marks.
    fn object(
        &self,
        node: &ResourceNode<'_>,
        module: &ModuleInstance,
        name: &str,
    ) -> Option<Value> {
        let (state, resource_type) = (self.omitted.state.as_ref()?, &node.resource_type);
        let object = state.object(name, resource_type.ty(), resource_type.schema.version)?;
        let marked = object.mark_paths(state.marks(name)?);
        let object = resource_type.mark(&object, &marked);
        for (attribute, value) in object.entries().iter() {
            self.note_copy((module, node), name, attribute, value);
        }
        Some(object)
    }

    fn whole(&self, id: NodeId, node: &ResourceNode<'_>, module: &ModuleInstance) -> Option<Value> {
        let key = (id, module.clone());
        if let Some(value) = self.whole.borrow().get(&key) {
            return Some(value.clone());
        }
        let state = self.omitted.state.as_ref()?;
        let instances = state.instances(module, &node.block.address);
        let objects = instances.iter().map(|address| {
            let name = address.to_resource_name();
            Some((&address.key, self.object(node, module, &name)?))
        });
        let value = collect(&node.block.repetition, objects.collect::<Option<Vec<_>>>()?);
        self.whole.borrow_mut().insert(key, value.clone());
        Some(value)
    }
}
