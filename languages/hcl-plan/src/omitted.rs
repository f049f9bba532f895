//! Resolves references to the resources that an incremental plan skips.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;

use anneal_hcl_config::address::ModuleInstance;
use anneal_hcl_eval::Resolved;
use anneal_hcl_syntax::Traversal;
use anneal_hcl_value::Value;

use crate::copies::SecretCopies;
use crate::expansion::collect;
use crate::graph::{NodeId, ResourceNode};
use crate::interior::Omitted;

/// Reads no more of the stored objects than the references need.
#[derive(Default)]
pub(crate) struct OmittedValues {
    omitted: Arc<Omitted>,
    /// Whether each node belongs to the interior of its module.
    is_interior: Vec<bool>,
    /// The values of the resources that have been read as a whole.
    whole: RefCell<BTreeMap<(NodeId, ModuleInstance), Value>>,
    /// The unmarked copies of secrets in the objects that have been read.
    pub(crate) copies: RefCell<SecretCopies>,
    /// Whether a read has failed. The plan must then fail too.
    pub(crate) has_failed: Cell<bool>,
}

impl OmittedValues {
    pub(crate) fn new(omitted: Arc<Omitted>, is_interior: Vec<bool>) -> Self {
        Self {
            omitted,
            is_interior,
            ..Self::default()
        }
    }

    pub(crate) fn is_interior(&self, id: NodeId) -> bool {
        self.is_interior.get(id) == Some(&true)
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
            // Only the whole object shows whether the attribute copies a secret.
            self.object(node, &selected.name)?;
            let object = Value::object([(selected.attribute.clone(), value)]);
            let object = resource_type.mark(&object, &object.mark_paths(selected.marks));
            value = (object.get(selected.attribute)?.clone()).with_marks(object.marks());
        }
        let consumed = selected.consumed;
        Some(Resolved { value, consumed })
    }

    /// Reads an object with its marks, and records its copies of secrets.
    fn object(&self, node: &ResourceNode<'_>, name: &str) -> Option<Value> {
        let (state, resource_type) = (self.omitted.state.as_ref()?, &node.resource_type);
        let object = state.object(name, resource_type.ty(), resource_type.schema.version)?;
        let marked = object.mark_paths(state.marks(name)?);
        let object = resource_type.mark(&object, &marked);
        if object.contains_marks() {
            let attributes = &resource_type.schema.block.attributes;
            self.copies.borrow_mut().add(&[&object], |name| {
                (attributes.get(name)).is_some_and(|attribute| attribute.computed)
            });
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
            Some((&address.key, self.object(node, &name)?))
        });
        let value = collect(&node.block.repetition, objects.collect::<Option<Vec<_>>>()?);
        self.whole.borrow_mut().insert(key, value.clone());
        Some(value)
    }
}
