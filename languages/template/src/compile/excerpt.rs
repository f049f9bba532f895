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

/// Looks up a template's resources by name. If the source is an excerpt, which leaves out unchanged
/// resources, also finds the resources that were left out.
pub(super) struct ExcerptResources<'x> {
    present: &'x dyn Neighbours,
    catalog: &'x dyn Catalog,
    context: Option<&'x dyn ExcerptContext>,
    /// The resource names that were looked up while compiling the current resource.
    lookups: RefCell<Vec<String>>,
}

impl<'x> ExcerptResources<'x> {
    /// Creates the lookup for resource names.
    ///
    /// The source may be an *excerpt*: a template with its unchanged resources omitted. The lookup
    /// finds the omitted resources as well as those in `present`.
    ///
    /// Reports an error and returns `None` if the source is an excerpt of a template that must be
    /// compiled in full.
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
        // The source is an excerpt, which leaves out unchanged resources. That is valid only if
        // each resource can be compiled independently. The first HOT version never qualifies,
        // because the meaning of `Ref` depends on the names of all resources.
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
            let source = compiler.source;
            let message = "the changed resources cannot be compiled separately from the rest of \
                           the template";
            (compiler.collector).error(source, Position::default(), String::new(), message);
            return None;
        }
        Some(resources)
    }

    /// Called after each resource is compiled. Pins the resource if necessary, so that later
    /// compilations include it even if its source is unchanged.
    ///
    /// Pinning is necessary if compiling the resource inspected another resource without adding a
    /// dependency on it. The dependency graph does not show such a link.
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

/// Returns whether a resource can be compiled in isolation, without reading other resources'
/// definitions or the deployed stack. Nested templates, groups and types with implicit dependencies
/// cannot.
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

/// Returns the names in the `moved` section whose resources were omitted from the source because
/// they are unchanged. Returns an empty list if the source is the full template.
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
