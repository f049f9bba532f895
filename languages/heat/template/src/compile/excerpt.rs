//! Supports compiling an excerpt: a root template from which unchanged resources are omitted. A
//! [`Selection`] describes the omitted resources to the compiler.

use std::cell::{Cell, RefCell};

use anneal_definition::{Catalog, CompiledResource, Position};

use super::TemplateCompiler;
use super::blocks::{Blocks, Digest, Selection};
use super::fold::{Neighbour, Neighbours};
use super::nested::{CompositeKind, Group};
use super::resource::{Outline, ResourceCompiler, ResourceKind};
use crate::legacy::FIRST_VERSION;
use crate::literal::write_json;
use crate::tree::NodeRef;

/// Looks up a template's resources by name, including those that an excerpt omits.
pub(super) struct ExcerptResources<'x> {
    present: &'x dyn Neighbours,
    catalog: &'x dyn Catalog,
    selection: Option<&'x Selection<'x>>,
    /// The resource names that were looked up while compiling the current resource.
    lookups: RefCell<Vec<String>>,
    /// Whether one of `lookups` is a nested template, a group or another stack.
    has_read_composite: Cell<bool>,
}

impl<'x> ExcerptResources<'x> {
    /// Creates the lookup for the resources in `present` and the omitted resources.
    ///
    /// Reports an error and returns `None` if the source is an excerpt of a template that must be
    /// compiled in full.
    pub(super) fn new<'a: 'x>(
        present: &'x dyn Neighbours,
        template: &TemplateCompiler<'x, '_, '_>,
        outlines: &[Outline<'_, '_>],
        compiler: &mut ResourceCompiler<'a, '_>,
        blocks: &mut Blocks,
    ) -> Option<Self> {
        let mut resources = Self {
            present,
            catalog: compiler.context.catalog,
            selection: None,
            lookups: RefCell::default(),
            has_read_composite: Cell::new(false),
        };
        let Some(selection) = template.selection else {
            return Some(resources);
        };
        // The first HOT version never qualifies, because the meaning of `Ref` depends on the names
        // of all resources.
        let is_separable = template.sections.version != Some(FIRST_VERSION)
            && outlines.iter().all(needs_no_other_definition);
        let parsed = outlines.iter().map(|it| (it.name, it.position()));
        if is_separable
            && let Some(key) = shared_key(template, selection, compiler, blocks)
            && selection.confirm(key, parsed)
        {
            // The omitted resources count before all others. If that exceeds a limit too early,
            // the compilation is repeated without omitting any.
            compiler.compiled_bytes += selection.omitted_bytes();
            blocks.count_omitted(selection.omitted_count());
            resources.selection = Some(selection);
        } else if selection.is_partial() {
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
    /// Nested templates and groups are pinned, and so are the resources that refer to them, because
    /// `join` must see every such reference. A resource is also pinned if compiling it inspected
    /// another resource without adding a dependency. The dependency graph does not show such a
    /// link.
    pub(super) fn finish_resource(
        &self,
        outline: &Outline<'_, '_>,
        compiled: Option<&CompiledResource>,
    ) {
        let Some(selection) = self.selection else {
            return;
        };
        let definition = compiled.and_then(|it| it.definition.as_ref());
        let is_dependency = |name: String| {
            definition.is_some_and(|it| {
                let reference = it.references.binary_search_by(|it| it.resource.cmp(&name));
                reference.is_ok() || it.depends_on.binary_search(&name).is_ok()
            })
        };
        let is_tracked = self.lookups.borrow_mut().drain(..).all(is_dependency);
        if self.has_read_composite.take()
            || !is_tracked
            || matches!(outline.state, ResourceKind::Composite(_))
        {
            selection.pin(outline.position());
        }
    }
}

/// Hashes the inputs that can affect any resource of the root template. Returns `None` if
/// incremental compilation is disabled.
fn shared_key(
    template: &TemplateCompiler<'_, '_, '_>,
    selection: &Selection<'_>,
    compiler: &ResourceCompiler<'_, '_>,
    blocks: &Blocks,
) -> Option<Digest> {
    let (mut key, scope, sections) = (blocks.top_level_key()?, template.scope, template.sections);
    // The text of a section is not enough, because a YAML alias can refer to any other part.
    let mut parsed = String::new();
    let nodes = [sections.parameters, sections.conditions, sections.providers];
    for node in nodes.into_iter().flatten() {
        write_json(node, &[], &mut parsed);
    }
    key.add(&(&selection.layout.shared, parsed, scope.version));
    key.add(&(scope.stack_name, scope.uuid_tag));
    let parameters = scope.parameters;
    for name in parameters.names() {
        let value = parameters.get(name).flatten();
        let value = value.map(|known| (&known.value, known.hidden));
        key.add(&(name, value, parameters.misread(name)));
    }
    compiler.context.providers.add_to_key(&mut key);
    Some(key.finish())
}

/// Returns whether a resource can be compiled without the definitions of the other resources in its
/// template. Types with implicit dependencies, deployment groups and groups with a launch
/// configuration cannot.
fn needs_no_other_definition(outline: &Outline<'_, '_>) -> bool {
    match &outline.state {
        ResourceKind::Defined { type_name, schema } => {
            schema.is_some_and(|it| it.comes_after.is_empty()) && Group::named(type_name).is_none()
        }
        ResourceKind::Composite(CompositeKind::Group(group)) => !group.reads_siblings(),
        ResourceKind::Disabled | ResourceKind::Composite(_) => true,
        ResourceKind::Invalid => false,
    }
}

impl Neighbours for ExcerptResources<'_> {
    fn neighbour(&self, name: &str) -> Neighbour<'_> {
        let found = self.present.neighbour(name);
        let Some(selection) = self.selection else {
            return found;
        };
        self.lookups.borrow_mut().push(name.to_owned());
        if matches!(found, Neighbour::Composite(_) | Neighbour::SourceStack(_)) {
            self.has_read_composite.set(true);
        }
        if !matches!(found, Neighbour::Missing) {
            return found;
        }
        let Some(entry) = selection.omitted(name) else {
            return Neighbour::Missing;
        };
        let Some(type_name) = selection.type_name(entry) else {
            return Neighbour::Disabled;
        };
        match self.catalog.resource_type(type_name) {
            None => Neighbour::Missing,
            schema => Neighbour::of_type(type_name, schema),
        }
    }

    fn names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        match self.selection.filter(|it| it.is_partial()) {
            Some(selection) => Box::new(selection.layout.entries.iter().map(|entry| entry.name)),
            None => self.present.names(),
        }
    }
}

/// Returns the names in the `moved` section whose resources are omitted from the source.
pub(super) fn omitted_in_moved<'t>(
    section: Option<NodeRef<'t>>,
    is_omitted: impl Fn(&str) -> bool,
) -> Vec<&'t str> {
    let entries = section.and_then(NodeRef::entries).into_iter().flatten();
    let names = entries.flat_map(|entry| [entry.name(), entry.value.raw_text()]);
    names.filter(|name| is_omitted(name)).collect()
}
