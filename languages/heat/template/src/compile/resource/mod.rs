//! Compiles a single resource. Only the names and types of the other resources are needed.

mod depends_on;
mod properties;
mod source_stack;
mod spec;
mod type_resolution;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use anneal_definition::budget::{self, ChargeResult};
use anneal_definition::nested::{RESOLVED_PREFIX, is_scaling_policy};
use anneal_definition::problem::{Collector, Reported, SourceId};
use anneal_definition::source_stack::SourceStack;
use anneal_definition::value::Value;
use anneal_definition::{
    Catalog, CompiledResource, Definition, Fragment, Meta, ParameterValues, Position, TypeSchema,
    body,
};

use crate::compile::condition::{Conditions, EvaluatedConditions, holds};
use crate::compile::fold::{Folder, Neighbour, Scope, Uses};
use crate::compile::nested::{
    CompositeKind, Deployed, InspectionTarget, TemplateCache, edges_bytes,
};
use crate::compile::provider::{ConfiguredProvider, Providers};
use crate::environment::Environment;
use crate::field_path::{FieldPath, Step};
use crate::implicit::ImplicitRules;
use crate::literal::{Reporter, write_json};
use crate::tree::{Entry, NodeKind};

pub(crate) use spec::ResourceSpec;

const KEYS: &[&str] = &[
    "type",
    "provider",
    "properties",
    "metadata",
    "depends_on",
    "deletion_policy",
    "update_policy",
    "condition",
    "external_id",
    "description",
    "replacement_policy",
    "placement",
    "drift",
    "protect",
    "stateful",
    "allow_destructive_repair",
    "ignore_changes",
    "timeout",
];

/// The error for Terraform's `lifecycle` block.
const LIFECYCLE_HINT: &str = "unknown key \"lifecycle\"; set `ignore_changes`, `protect` (for \
    prevent_destroy) or `replacement_policy: create_first` (for create_before_destroy) directly \
    on the resource";

/// Maximum length of a resource name, in characters.
const MAX_NAME_CHARS: usize = 255;
/// Estimated memory usage of a compiled resource in bytes, excluding its body, source and files.
const RESOURCE_BYTES: usize = 600;

/// The result of the compiler's first pass over a resource, which resolves only its condition and
/// type. That pass covers all resources of a template before any properties are compiled.
pub(crate) struct Outline<'t, 'a> {
    pub(crate) name: &'t str,
    pub(crate) entry: Entry<'t>,
    pub(crate) state: ResourceKind<'a>,
    /// The parameters that the resource's condition depends on.
    parameters: BTreeSet<String>,
    /// The existing stack that the resource refers to, if the resource is an `OS::Heat::Stack` with
    /// an `external_id`.
    source_stack: Option<Rc<SourceStack>>,
}

/// The result of resolving a resource's condition and type, which happens before any properties are
/// compiled.
pub(crate) enum ResourceKind<'a> {
    /// The resource is invalid, and the error has been reported.
    Invalid,
    Disabled,
    Defined {
        type_name: Arc<str>,
        schema: Option<&'a TypeSchema>,
    },
    /// The resource is a nested template or group.
    Composite(CompositeKind),
}

impl Outline<'_, '_> {
    pub(crate) fn as_neighbour(&self) -> Neighbour<'_> {
        match &self.state {
            ResourceKind::Invalid => Neighbour::Untyped,
            ResourceKind::Disabled => Neighbour::Disabled,
            ResourceKind::Defined { type_name, schema } => Neighbour::of_type(type_name, *schema),
            ResourceKind::Composite(nest) => match &self.source_stack {
                Some(source) => Neighbour::SourceStack(source),
                None => Neighbour::Composite(nest),
            },
        }
    }

    pub(crate) fn position(&self) -> Position {
        self.entry.key.position()
    }
}

/// Returns `outlines` in source order, except for groups whose expansion needs the compiled
/// definitions of other resources in the template. Those groups come last.
pub(crate) fn in_compile_order<'x, 't, 'a>(
    outlines: &'x [Outline<'t, 'a>],
) -> impl Iterator<Item = &'x Outline<'t, 'a>> {
    let is_late = |outline: &&Outline<'_, '_>| match outline.state {
        ResourceKind::Composite(CompositeKind::Group(group)) => group.reads_siblings(),
        _ => false,
    };
    let early = outlines.iter().filter(move |outline| !is_late(outline));
    early.chain(outlines.iter().filter(is_late))
}

/// A resolved type name and its schema.
type ResolvedType<'a> = (Arc<str>, Option<&'a TypeSchema>);

/// The context shared by all templates of a stack.
#[derive(Clone, Copy)]
pub(crate) struct StackContext<'a> {
    pub(crate) environment: &'a Environment,
    pub(crate) catalog: &'a dyn Catalog,
    pub(crate) providers: &'a Providers,
    /// The parameter values of the previous revision, which include the stored state of groups.
    pub(crate) previous: Option<&'a ParameterValues>,
    /// Set if the stack is being compiled in order to inspect a nested template or group. The
    /// compiler records that target's parameters, outputs and members here.
    pub(crate) inspection: Option<&'a InspectionTarget>,
    pub(crate) deployed: Deployed<'a>,
}

/// Compiles the resources of a single template.
pub(crate) struct ResourceCompiler<'a, 'c> {
    pub(crate) collector: &'c mut Collector,
    pub(crate) source: SourceId,
    pub(crate) context: StackContext<'a>,
    conditions: &'a Conditions,
    pub(crate) templates: TemplateCache,
    /// Caches the resolved type and schema for each type name. Lookups bypass the cache if the
    /// environment's `resource_registry` defines aliases.
    types: BTreeMap<String, ResolvedType<'a>>,
    plain_meta: Arc<Meta>,
    pub(crate) compiled_bytes: usize,
    /// Set after an out-of-memory error was reported. No further resources are compiled.
    pub(crate) is_out_of_memory: bool,
}

impl<'a, 'c> ResourceCompiler<'a, 'c> {
    pub(crate) fn new(
        collector: &'c mut Collector,
        source: SourceId,
        context: StackContext<'a>,
        conditions: &'a Conditions,
    ) -> Self {
        Self {
            collector,
            source,
            context,
            conditions,
            templates: TemplateCache::default(),
            types: BTreeMap::new(),
            plain_meta: Arc::new(Meta::default()),
            compiled_bytes: 0,
            is_out_of_memory: false,
        }
    }

    /// Creates a compiler for the same template with a different context.
    pub(crate) fn with_context<'x>(
        &'x mut self,
        context: StackContext<'x>,
    ) -> ResourceCompiler<'x, 'x> {
        ResourceCompiler {
            templates: self.templates.clone(),
            compiled_bytes: self.compiled_bytes,
            ..ResourceCompiler::new(self.collector, self.source, context, self.conditions)
        }
    }

    /// Converts the `result` of a budget charge to an `Option`. If the budget ran out, reports an
    /// error and returns `None`. `at` is the resource to blame.
    pub(crate) fn charged(&mut self, result: ChargeResult, at: Entry<'_>) -> Option<()> {
        let Err(exhausted) = result else {
            return Some(());
        };
        let path = format!("resources.{}", at.name());
        self.collector
            .error(self.source, at.key.position(), path, exhausted);
        None
    }

    /// Collects the rules for implicit dependencies (`ComesAfter`) from the schemas of all resource
    /// types that this compiler has seen so far.
    pub(crate) fn rules(&self) -> ImplicitRules {
        let types = self.types.values();
        ImplicitRules::of(types.filter_map(|(name, schema)| Some((&**name, (*schema)?))))
    }

    fn folder<'s, 't, 'x>(
        &'x mut self,
        scope: Scope<'s>,
        place: FieldPath<'t>,
    ) -> Folder<'s, 't, 'x>
    where
        'a: 's,
    {
        Folder {
            scope,
            conditions: Some(self.conditions),
            reporter: Reporter {
                collector: self.collector,
                source: self.source,
            },
            place,
            uses: Uses::default(),
            constant: None,
        }
    }

    /// Validates a resource's name and keys, and resolves its condition and type. Does not use
    /// `scope.neighbours`.
    pub(crate) fn outline<'t>(&mut self, entry: Entry<'t>, scope: Scope<'_>) -> Outline<'t, 'a> {
        let mut outline = Outline {
            name: entry.name(),
            entry,
            state: ResourceKind::Invalid,
            parameters: BTreeSet::new(),
            source_stack: None,
        };
        let room = budget::probe(entry.value.footprint());
        if self.charged(room, entry).is_none() {
            return outline;
        }
        let (source, conditions) = (self.source, self.conditions);
        let mut folder = self.folder(scope, FieldPath::at(&["resources", entry.name()]));
        if let Some(message) = name_error(entry.name()) {
            folder.error(entry.key, message);
            return outline;
        }
        let Some(keys) = entry.value.entries() else {
            folder.error(
                entry.value,
                format!("must be a map, not {}", entry.value.describe_type()),
            );
            return outline;
        };
        let mut written_type = None;
        let mut condition = Ok(true);
        for key in keys {
            match key.name() {
                "type" => written_type = Some(key.value),
                "condition" if key.value.kind() != NodeKind::Null => {
                    folder.place.enter(Step::Key("condition"));
                    condition = holds(key.value, &mut folder, &mut EvaluatedConditions(conditions));
                    folder.place.leave();
                }
                other if KEYS.contains(&other) => {}
                "lifecycle" => {
                    let path = folder.place.text_with("lifecycle");
                    folder.reporter.error(key.key, path, LIFECYCLE_HINT);
                }
                other => {
                    let path = folder.place.text_with(other);
                    folder
                        .reporter
                        .unknown(key.key, path, "key", other, KEYS.iter().copied());
                }
            }
        }
        outline.parameters = std::mem::take(&mut folder.uses.parameters);
        let type_name = match written_type {
            None => {
                folder.error(entry.key, "the type is missing");
                return outline;
            }
            Some(node) => match node.text() {
                Some(type_name) if !type_name.is_empty() => (node, type_name),
                _ => {
                    let path = folder.place.text_with("type");
                    let message =
                        format!("must be the name of a type, not {}", node.describe_type());
                    folder
                        .reporter
                        .collector
                        .error(source, node.position(), path, message);
                    return outline;
                }
            },
        };
        outline.state = match condition {
            Err(Reported) => ResourceKind::Invalid,
            Ok(false) => ResourceKind::Disabled,
            Ok(true) => {
                let name = scope.level.qualified_name(entry.name());
                self.resolve_type(&name, type_name.1, type_name.0, scope)
            }
        };
        self.resolve_source_stack(&mut outline, scope);
        outline
    }

    /// Compiles a resource. Returns `None` after reporting an error.
    pub(crate) fn compile(
        &mut self,
        outline: &Outline<'_, 'a>,
        scope: Scope<'_>,
    ) -> Option<CompiledResource> {
        if self.is_out_of_memory || budget::exhausted().is_some() {
            return None;
        }
        let (definition, uses) = match &outline.state {
            ResourceKind::Invalid => {
                self.check_invalid(outline, scope);
                return None;
            }
            ResourceKind::Disabled => {
                let schema = self.disabled_schema(outline);
                let mut folder = self.folder(
                    scope,
                    FieldPath::at(&["resources", outline.name, "properties"]),
                );
                for entry in outline.entry.value.entries().into_iter().flatten() {
                    match schema.filter(|_| entry.name() == "properties") {
                        Some(schema) => properties::scan_disabled(entry.value, schema, &mut folder),
                        None => folder.scan_disabled(entry.value, None),
                    }
                }
                (None, folder.uses)
            }
            ResourceKind::Defined { type_name, schema } => {
                let errors_before = self.collector.errors();
                let schema = schema.unwrap_or(&PERMISSIVE_SCHEMA);
                let mut spec = self.read(outline, schema, scope);
                let provider =
                    self.provider(type_name, schema, outline.entry, scope, &mut spec.uses);
                if self.collector.errors() > errors_before {
                    return None;
                }
                let definition = spec.definition(type_name.clone(), provider);
                (Some(definition), spec.uses)
            }
            // A nested template or group has no definition yet. `join` builds the definition after
            // the nested resources have been compiled.
            ResourceKind::Composite(_) => (None, Uses::default()),
        };
        let meta = definition.as_ref().map(|definition| &definition.meta);
        let meta = meta.unwrap_or(&self.plain_meta).clone();
        self.finish(outline, definition, &meta, uses, scope)
    }

    /// Assembles the compiled resource from its `definition` and its `Fragment`, which holds the
    /// resource's source text and the files and parameters that it uses. Enforces the size limits.
    pub(crate) fn finish(
        &mut self,
        outline: &Outline<'_, 'a>,
        definition: Option<Definition>,
        meta: &Meta,
        mut uses: Uses,
        scope: Scope<'_>,
    ) -> Option<CompiledResource> {
        let mut parameters = std::mem::take(&mut uses.parameters);
        parameters.extend(outline.parameters.iter().cloned());
        if definition
            .as_ref()
            .is_some_and(|it| is_scaling_policy(&it.type_name))
        {
            parameters.insert(RESOLVED_PREFIX.to_owned());
        }
        let mut text = String::new();
        uses.verbatim_nodes.sort_unstable();
        write_json(outline.entry.value, &uses.verbatim_nodes, &mut text);
        text.shrink_to_fit();
        let fragment = Fragment {
            text,
            parameters: parameters.into_iter().collect(),
            files: uses.file_contents(),
            metadata: match &meta.metadata {
                Value::Null => Vec::new(),
                metadata => body::encode_output(metadata),
            },
            nests: false,
        };
        let resource = CompiledResource {
            name: scope.level.qualified_name(outline.name),
            fragment,
            definition,
        };
        self.check_total(outline.entry, &resource, scope)?;
        Some(resource)
    }

    /// Returns the schema of a disabled resource. An unknown type is not reported until the
    /// resource is enabled.
    fn disabled_schema(&self, outline: &Outline<'_, 'a>) -> Option<&'a TypeSchema> {
        let type_name = outline.entry.value.get("type")?.text()?;
        let registry = &self.context.environment.registry;
        let resolved = registry.resolve(outline.name, type_name).ok()?;
        self.context.catalog.resource_type(&resolved)
    }

    /// Evaluates the properties of an invalid resource, only to report their errors as well.
    fn check_invalid(&mut self, outline: &Outline<'_, 'a>, scope: Scope<'_>) {
        let mut folder = self.folder(
            scope,
            FieldPath::at(&["resources", outline.name, "properties"]),
        );
        if let Some(properties) = outline.entry.value.get("properties") {
            let _ = folder.fold(properties, None);
        }
    }

    /// Charges a compiled resource to the budget and checks the size limits.
    pub(crate) fn check_total(
        &mut self,
        at: Entry<'_>,
        resource: &CompiledResource,
        scope: Scope<'_>,
    ) -> Option<()> {
        let edges = edges_bytes(resource);
        budget::credit_resource();
        let charged = budget::spend_bytes(edges).and_then(|()| budget::retain(edges));
        self.charged(charged, at)?;
        let (limits, source, position) = (scope.limits, self.source, at.key.position());
        let mut report = |message: String| {
            let path = format!("resources.{}", at.name());
            self.collector.error(source, position, path, message);
        };
        let definition = resource.definition.as_ref();
        let body = definition.map_or(0, |definition| definition.body.len());
        let both = body + resource.fragment.text.len() + resource.fragment.metadata.len();
        let before = self.compiled_bytes;
        self.compiled_bytes += both;
        if body > limits.definition_bytes {
            let max_bytes = limits.definition_bytes;
            report(format!(
                "the resource definition is {body} bytes, but the limit is {max_bytes}"
            ));
            return None;
        }
        if both > limits.resource_bytes {
            report(format!(
                "the resource is too large: its template text and compiled form total {both} \
                 bytes, but the limit is {}; move long strings into files and include them with \
                 get_file",
                limits.resource_bytes
            ));
            return None;
        }
        let limit = limits.compiled_bytes;
        if self.compiled_bytes > limit {
            if before <= limit {
                report(format!(
                    "the total size of all resource definitions exceeds {limit} bytes; split the \
                     stack"
                ));
            }
            return None;
        }
        // Count the included files for every resource, because each resource stores its own copy.
        let files = resource.fragment.files.iter();
        let files: usize = files.map(|file| file.content.len()).sum();
        if !limits.memory.grants(RESOURCE_BYTES + both + files) {
            report(
                "not enough memory to compile this resource; the rest of the template was not \
                 compiled"
                    .to_owned(),
            );
            self.is_out_of_memory = true;
            return None;
        }
        Some(())
    }

    /// Returns the resource's provider. Returns `None` if no provider is declared, or after
    /// reporting an error.
    pub(crate) fn provider(
        &mut self,
        type_name: &str,
        schema: &TypeSchema,
        at: Entry<'_>,
        scope: Scope<'_>,
        uses: &mut Uses,
    ) -> Option<&'a ConfiguredProvider> {
        let providers = self.context.providers;
        let mut folder = self.folder(scope, FieldPath::at(&["resources", at.name()]));
        let provider = providers.of(type_name, schema, at, &mut folder);
        uses.parameters.append(&mut folder.uses.parameters);
        let provider = provider.ok().flatten()?;
        let name = scope.level.qualified_name(at.name());
        let outermost = name.split('/').next().unwrap_or(&name);
        if provider.expressions.reads(outermost) {
            let message = format!(
                "dependency cycle: {outermost} uses a provider whose configuration refers back to \
                 {outermost}; select another provider with `provider: NAME`"
            );
            folder.error(at.key, message);
            return None;
        }
        uses.parameters.extend(provider.parameters.iter().cloned());
        Some(provider)
    }
}

fn defined((type_name, schema): ResolvedType<'_>) -> ResourceKind<'_> {
    ResourceKind::Defined { type_name, schema }
}

/// A schema that accepts all properties and attributes, for types without a schema.
pub(crate) static PERMISSIVE_SCHEMA: TypeSchema = TypeSchema {
    source: None,
    properties: BTreeMap::new(),
    attributes: BTreeMap::new(),
    any_property: true,
    any_attribute: true,
    secret_reference_id: false,
    no_reference_id: false,
    comes_after: Vec::new(),
};

fn name_error(name: &str) -> Option<String> {
    if name.is_empty() {
        return Some("a resource name must not be empty".to_owned());
    }
    if name.contains('/') || name.chars().any(char::is_control) {
        return Some(
            "the name of a resource must not contain '/' or control characters".to_owned(),
        );
    }
    (name.chars().count() > MAX_NAME_CHARS)
        .then(|| format!("the name is longer than {MAX_NAME_CHARS} characters"))
}
