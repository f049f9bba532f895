//! Supports compiling an excerpt: a root template from which unchanged resources are omitted. An
//! [`ExcerptContext`] describes the omitted resources to the compiler.

use std::cell::RefCell;

use anneal_definition::excerpt::{ExcerptContext, OmittedResource};
use anneal_definition::{Catalog, CompiledResource, Position};

use super::fold::{Neighbour, Neighbours};
use super::nested::Group;
use super::resource::{Outline, ResourceCompiler, ResourceKind};
use crate::head::Sections;
use crate::legacy::FIRST_VERSION;
use crate::literal::write_json;
use crate::tree::NodeRef;

/// The resources of a template, including the resources that an excerpt omits.
pub(super) struct ExcerptResources<'x> {
    present: &'x dyn Neighbours,
    catalog: &'x dyn Catalog,
    context: Option<&'x dyn ExcerptContext>,
    /// The resource names that were looked up while compiling the current resource.
    lookups: RefCell<Vec<String>>,
}

impl<'x> ExcerptResources<'x> {
    /// Combines the resources `present` in the source with any that an excerpt omits. If resources
    /// are omitted but the template can only be compiled as a whole, reports an error and returns
    /// `None`.
    pub(super) fn new<'a: 'x>(
        present: &'x dyn Neighbours,
        root: Option<&Sections<'_>>,
        outlines: &[Outline<'_, '_>],
        compiler: &mut ResourceCompiler<'a, '_>,
    ) -> Option<Self> {
        let catalog = compiler.context.catalog;
        let mut resources = Self {
            present,
            catalog,
            context: None,
            lookups: RefCell::default(),
        };
        let (Some(sections), Some(context)) = (root, catalog.excerpt()) else {
            return Some(resources);
        };
        // Resources can be omitted only if each resource compiles independently. That excludes the
        // first HOT version, in which the meaning of `Ref` depends on the names of all resources.
        if sections.version != Some(FIRST_VERSION)
            && !compiler.context.providers.may_read_resources
            && outlines.iter().all(is_self_contained)
        {
            let mut shared = sections.version.unwrap_or_default().to_owned();
            let nodes = [sections.parameters, sections.conditions, sections.providers];
            for node in nodes.into_iter().flatten() {
                write_json(node, &[], &mut shared);
            }
            let mut keys = outlines.iter().map(|it| (it.name, it.position()));
            context.start(&shared, &mut keys);
            resources.context = Some(context);
        } else if context.is_partial() {
            let (source, message) = (compiler.source, "the template must be compiled as a whole");
            (compiler.collector).error(source, Position::default(), String::new(), message);
            return None;
        }
        Some(resources)
    }

    /// Pins the resource that was just compiled, so that later excerpts cannot omit it, if
    /// compiling the resource looked up a name that is not among its dependencies.
    pub(super) fn finish_resource(&self, position: Position, compiled: Option<&CompiledResource>) {
        let Some(context) = self.context else { return };
        let definition = compiled.and_then(|it| it.definition.as_ref());
        let is_dependency = |name: String| {
            definition.is_some_and(|it| {
                let reference = it.references.binary_search_by(|it| it.resource.cmp(&name));
                reference.is_ok() || it.depends_on.binary_search(&name).is_ok()
            })
        };
        if !self.lookups.borrow_mut().drain(..).all(is_dependency) {
            context.pin(position);
        }
    }
}

/// Returns whether a resource is compiled without reading other definitions or deployed state.
fn is_self_contained(outline: &Outline<'_, '_>) -> bool {
    match &outline.state {
        ResourceKind::Disabled => true,
        ResourceKind::Defined { type_name, schema } => {
            schema.is_some_and(|it| it.comes_after.is_empty()) && Group::named(type_name).is_none()
        }
        ResourceKind::Invalid | ResourceKind::Composite(_) => false,
    }
}

impl Neighbours for ExcerptResources<'_> {
    fn neighbour(&self, name: &str) -> Neighbour<'_> {
        let found = self.present.neighbour(name);
        let Some(context) = self.context else {
            return found;
        };
        self.lookups.borrow_mut().push(name.to_owned());
        if !matches!(found, Neighbour::Missing) {
            return found;
        }
        match context.omitted(name) {
            None => Neighbour::Missing,
            Some(OmittedResource::Disabled) => Neighbour::Disabled,
            Some(OmittedResource::Defined(type_name)) => {
                match self.catalog.resource_type(type_name) {
                    None => Neighbour::Missing,
                    schema => Neighbour::of_type(type_name, schema),
                }
            }
        }
    }

    fn names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        match self.context.filter(|it| it.is_partial()) {
            Some(context) => context.names(),
            None => self.present.names(),
        }
    }
}

/// Returns the omitted resources that the `moved` section names.
pub(super) fn omitted_in_moved<'t>(
    section: Option<NodeRef<'t>>,
    catalog: &dyn Catalog,
) -> Vec<&'t str> {
    let entries = section.and_then(NodeRef::entries).into_iter().flatten();
    let names = entries.flat_map(|entry| [entry.name(), entry.value.raw_text()]);
    let context = catalog.excerpt();
    names
        .filter(|name| context.is_some_and(|it| it.omitted(name).is_some()))
        .collect()
}
