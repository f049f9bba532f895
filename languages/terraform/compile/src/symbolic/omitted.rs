//! Creates terms on demand for the instances that an incremental plan skipped.

use std::collections::BTreeMap;

use anneal_tf_modules::address::{ConfigResource, InstanceKey, ModulePath, ResourceAddress};
use anneal_tf_syntax::Traversal;
use anneal_tf_value::{Marks, Path, Step, Type, Value};

use super::{Site, Symbolic};
use crate::operation::AttributeRef;
use crate::term::Term;

/// An object with unknown attributes for each block that has skipped instances, by module.
pub(crate) type OmittedBlocks<'a> = BTreeMap<&'a ModulePath, Vec<(&'a ResourceAddress, Value)>>;

impl Symbolic<'_> {
    /// Resolves a reference such as `a.b[0].id` without creating the terms of the other instances.
    /// Returns the value and the number of steps consumed.
    pub(super) fn omitted_attribute(
        &self,
        site: &Site<'_>,
        traversal: &Traversal,
    ) -> Option<(Term, usize)> {
        let blocks = self.omitted.get(&site.node.path)?;
        let (root, name) = (traversal.root.as_str(), traversal.attr(0)?);
        let (resource, unknown) = (blocks.iter())
            .find(|(resource, _)| &*resource.name == name && &*resource.type_name == root)?;
        if site.bindings.iter().any(|(bound, _)| **bound == *root) {
            return None;
        }
        let selected = (self.plan.omitted).select((&site.module, resource), traversal, 1)?;
        let instance = instance(&selected.name, unknown, selected.marks);
        let term = instance.part(&Step::Attribute(selected.attribute.clone()))?;
        Some((term, selected.consumed))
    }

    /// Returns the keys and the terms of a block's instances, if the plan skipped the block.
    pub(super) fn omitted_instances(
        &self,
        site: &Site<'_>,
        resource: &ResourceAddress,
    ) -> Option<(Vec<InstanceKey>, Vec<Term>)> {
        let (omitted, path) = (&self.plan.omitted, &site.node.path);
        if omitted.parts.is_empty() {
            return None;
        }
        let interior = self.plan.interiors.of(&ConfigResource {
            module: path.clone(),
            resource: resource.clone(),
        });
        interior?.omitted_count(&site.module, omitted)?;
        let mut blocks = self.omitted.get(path).into_iter().flatten();
        let block = blocks.find(|(other, _)| *other == resource);
        let addresses = omitted.instances_of(&site.module, resource).into_iter();
        let instances = addresses.map(|address| {
            let name = address.to_resource_name();
            let term = instance(&name, &block?.1, omitted.marks(&name)?);
            Some((address.key, term))
        });
        instances.collect()
    }

    /// Returns the value of a skipped instance's attribute. Only a primitive value is certain to
    /// have all of its marks in `reference`.
    pub(super) fn omitted_value(&self, reference: &AttributeRef) -> Option<Value> {
        let state = self.plan.omitted.state.as_ref()?;
        let is_primitive = matches!(reference.ty, Type::String | Type::Number | Type::Bool);
        let value = state.attribute(&reference.resource, &reference.attribute, &reference.ty);
        // An attribute that was not stored also reads as null.
        value.filter(|value| is_primitive && !value.is_null())
    }
}

/// As for a planned instance, the term has only the marks of the top-level attributes.
fn instance(name: &str, unknown: &Value, marks: &[(Path, Marks)]) -> Term {
    let own = marks.iter().filter(|(path, _)| path.0.len() == 1);
    let estimate = unknown.mark_paths(&Vec::from_iter(own.cloned()));
    Term::resource(name.into(), estimate)
}
