//! Compiles one resource of a text. Knows its neighbours by name and type only.

mod depends_on;
mod properties;
mod said;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_definition::budget::{self, Charged};
use anneal_definition::nested::{KNOWN, SCALING_POLICY};
use anneal_definition::problem::{Collector, Reported, SourceId};
use anneal_definition::value::Value;
use anneal_definition::{
    Catalog, CompiledResource, Definition, Fragment, Meta, ParameterValues, Position, TypeSchema,
    body,
};

use crate::compile::condition::{Conditions, Decided, holds};
use crate::compile::fold::{Folder, Neighbour, Scope, Uses};
use crate::compile::nested::{Deployed, Nest, Templates, Wanted, edges_bytes, include_cycle};
use crate::compile::provider::{Configured, Providers, provider_of};
use crate::environment::{Environment, is_template_file};
use crate::files;
use crate::literal::{Reporter, write_json};
use crate::place::{Place, Step};
use crate::tree::{Entry, NodeKind, NodeRef};
use crate::unwritten::Rules;
use anneal_definition::ProblemCode;

pub(crate) use said::Said;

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
    "timeout",
];

/// A group whose members are described by a type that is not there.
const INSTANCE_GROUP: &str = "OS::Heat::InstanceGroup";

/// Characters of a resource name.
const NAME_CHARACTERS: usize = 255;
/// Memory that a compiled resource takes beside its texts, in bytes.
const RESOURCE_BYTES: usize = 600;

/// What is known of a resource before any is compiled.
pub(crate) struct Outline<'t, 'a> {
    pub(crate) name: &'t str,
    pub(crate) entry: Entry<'t>,
    pub(crate) state: State<'a>,
    /// Parameters that its condition depends on.
    parameters: BTreeSet<String>,
}

/// What becomes of a resource.
pub(crate) enum State<'a> {
    /// Its problem has been told.
    Broken,
    LeftOut,
    Defined {
        type_name: Arc<str>,
        schema: Option<&'a TypeSchema>,
    },
    /// It stands for others.
    Nesting(Nest),
}

impl Outline<'_, '_> {
    pub(crate) fn as_neighbour(&self) -> Neighbour<'_> {
        match &self.state {
            State::Broken | State::Defined { schema: None, .. } => Neighbour::Untyped,
            State::LeftOut => Neighbour::LeftOut,
            State::Defined {
                schema: Some(schema),
                ..
            } => Neighbour::Typed(schema),
            State::Nesting(nest) => Neighbour::Nesting(nest),
        }
    }

    pub(crate) fn position(&self) -> Position {
        self.entry.key.position()
    }
}

/// A name's type and what is known of it.
type Resolved<'a> = (Arc<str>, Option<&'a TypeSchema>);

/// What the resources of all templates of a stack are compiled with.
#[derive(Clone, Copy)]
pub(crate) struct Surroundings<'a> {
    pub(crate) environment: &'a Environment,
    pub(crate) catalog: &'a dyn Catalog,
    pub(crate) providers: &'a Providers,
    /// The values of the revision before: groups keep something there.
    pub(crate) previous: Option<&'a ParameterValues>,
    /// A nested template of which more is to be told.
    pub(crate) wanted: Option<&'a Wanted>,
    pub(crate) deployed: Deployed<'a>,
}

/// Compiles the resources of one text after the other.
pub(crate) struct ResourceCompiler<'a, 'c> {
    pub(crate) collector: &'c mut Collector,
    pub(crate) source: SourceId,
    pub(crate) around: Surroundings<'a>,
    conditions: &'a Conditions,
    pub(crate) templates: Templates,
    /// What types written in the text stand for, where no resource has aliases of its own.
    types: BTreeMap<String, Resolved<'a>>,
    plain_meta: Arc<Meta>,
    pub(crate) compiled_bytes: usize,
    /// That was told; nothing more is compiled.
    pub(crate) is_out_of_memory: bool,
}

impl<'a, 'c> ResourceCompiler<'a, 'c> {
    pub(crate) fn new(
        collector: &'c mut Collector,
        source: SourceId,
        around: Surroundings<'a>,
        conditions: &'a Conditions,
    ) -> Self {
        Self {
            collector,
            source,
            around,
            conditions,
            templates: Templates::default(),
            types: BTreeMap::new(),
            plain_meta: Arc::new(Meta::default()),
            compiled_bytes: 0,
            is_out_of_memory: false,
        }
    }

    /// Another one for the same text, in other surroundings.
    pub(crate) fn beside<'x>(&'x mut self, around: Surroundings<'x>) -> ResourceCompiler<'x, 'x> {
        ResourceCompiler {
            templates: self.templates.clone(),
            compiled_bytes: self.compiled_bytes,
            ..ResourceCompiler::new(self.collector, self.source, around, self.conditions)
        }
    }

    /// Reports a failed charge as an error of the resource `at`.
    pub(crate) fn charged(&mut self, result: Charged, at: Entry<'_>) -> Option<()> {
        let Err(exhausted) = result else {
            return Some(());
        };
        let path = format!("resources.{}", at.name());
        self.collector
            .error(self.source, at.key.position(), path, exhausted);
        None
    }

    /// What the types that were met so far say of each other.
    pub(crate) fn rules(&self) -> Rules {
        let types = self.types.values();
        Rules::of(types.filter_map(|(name, schema)| Some((&**name, (*schema)?))))
    }

    fn folder<'s, 't, 'x>(&'x mut self, scope: Scope<'s>, place: Place<'t>) -> Folder<'s, 't, 'x>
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

    /// Looks at name, keys, condition and type. The scope needs no neighbours yet.
    pub(crate) fn outline<'t>(&mut self, entry: Entry<'t>, scope: Scope<'_>) -> Outline<'t, 'a> {
        let mut outline = Outline {
            name: entry.name(),
            entry,
            state: State::Broken,
            parameters: BTreeSet::new(),
        };
        let room = budget::probe(entry.value.footprint());
        if self.charged(room, entry).is_none() {
            return outline;
        }
        let (source, conditions) = (self.source, self.conditions);
        let mut folder = self.folder(scope, Place::at(&["resources", entry.name()]));
        if let Some(message) = bad_name(entry.name()) {
            folder.error(entry.key, message);
            return outline;
        }
        let Some(keys) = entry.value.entries() else {
            folder.error(
                entry.value,
                format!("must be a map, not {}", entry.value.in_words()),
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
                    condition = holds(key.value, &mut folder, &mut Decided(conditions));
                    folder.place.leave();
                }
                other if KEYS.contains(&other) => {}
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
                    let message = format!("must be the name of a type, not {}", node.in_words());
                    folder
                        .reporter
                        .collector
                        .error(source, node.position(), path, message);
                    return outline;
                }
            },
        };
        outline.state = match condition {
            Err(Reported) => State::Broken,
            Ok(false) => State::LeftOut,
            Ok(true) => {
                let name = scope.level.name_of(entry.name());
                self.resolve_type(&name, type_name.1, type_name.0, scope)
            }
        };
        outline
    }

    /// What becomes of a resource of this type.
    pub(crate) fn resolve_type(
        &mut self,
        resource: &str,
        type_name: &str,
        node: NodeRef<'_>,
        scope: Scope<'_>,
    ) -> State<'a> {
        let registry = &self.around.environment.registry;
        if let (true, Some(known)) = (registry.is_empty(), self.types.get(type_name)) {
            return defined(known.clone());
        }
        let own = resource.strip_prefix(scope.level.path).unwrap_or(resource);
        let path = || format!("resources.{own}.type");
        let mut tell = |message: String| {
            let position = node.position();
            self.collector.error(self.source, position, path(), message);
            State::Broken
        };
        let around = scope.level.around;
        let is_around = |name: &str| {
            let path = files::path_from(scope.level.folder, name);
            around.is_some_and(|around| around.is_in(&path) || around.is_in(name))
        };
        let resolved = match registry.resolve_but(resource, type_name, is_around) {
            Ok(resolved) => resolved,
            Err(message) => return tell(message),
        };
        if let Some(schema) = self.around.catalog.resource_type(&resolved) {
            let found: Resolved<'a> = match self.types.get(&resolved) {
                Some(known) => known.clone(),
                None => (Arc::from(resolved.as_str()), Some(schema)),
            };
            self.types.insert(resolved, found.clone());
            return defined(found);
        }
        if let Some(nest) = Nest::named(&resolved) {
            return State::Nesting(nest);
        }
        if resolved == INSTANCE_GROUP {
            return tell(format!(
                "{resolved} needs an AWS::AutoScaling::LaunchConfiguration, which is not supported: OS::Heat::AutoScalingGroup says itself \
                 what its members are"
            ));
        }
        if is_template_file(&resolved) {
            let defaults = &self.around.environment.defaults;
            return match self
                .templates
                .load(&resolved, defaults, scope, self.collector)
            {
                Ok(Some(loaded)) => {
                    let facade = self.around.catalog.resource_type(type_name);
                    match facade.and_then(|facade| loaded.lacks(type_name, facade)) {
                        Some(message) => {
                            let (source, position) = (self.source, node.position());
                            self.collector.error(source, position, path(), message);
                            State::Broken
                        }
                        None => State::Nesting(Nest::Template(loaded)),
                    }
                }
                Ok(None) => State::Broken,
                Err(message) => {
                    self.collector
                        .error(self.source, node.position(), path(), message);
                    State::Broken
                }
            };
        }
        // Inside a template, an alias to that template is ignored so that it can wrap the real type.
        if let Ok(target) = registry.resolve(resource, type_name)
            && let Some((target, _)) = files::find(scope.files, scope.level.folder, &target)
            && let Some(cycle) = include_cycle(around, target, scope.files)
        {
            let message = format!(
                "include cycle {cycle}: the resource registry maps {type_name:?} to an enclosing \
                 template; use another type here"
            );
            self.collector
                .error(self.source, node.position(), path(), message);
            return State::Broken;
        }
        let message = if resolved == type_name {
            format!("unknown resource type {type_name:?}")
        } else {
            format!(
                "unknown resource type {resolved:?}, for which {type_name:?} stands in the environment"
            )
        };
        if provider_of(&resolved).is_some() && self.around.providers.has_problem() {
            // It may be one of those that can't be had, which has been told.
            return State::Broken;
        }
        let hosted = self.around.catalog.hosted_names();
        let message = message + &of_no_provider(&resolved, &hosted);
        let message = ProblemCode::UnknownResourceType
            .message(message)
            .with("name", &resolved);
        let known = self.around.catalog.type_names().chain(registry.names());
        let known = known.chain(hosted.iter().map(String::as_str));
        self.collector.unknown_word(
            self.source,
            node.position(),
            path(),
            message,
            &resolved,
            known,
        );
        State::Broken
    }

    /// Compiles a resource; none if something is wrong with it, which has been told.
    pub(crate) fn compile(
        &mut self,
        outline: &Outline<'_, 'a>,
        scope: Scope<'_>,
    ) -> Option<CompiledResource> {
        if self.is_out_of_memory || budget::exhausted().is_some() {
            return None;
        }
        let (definition, uses) = match &outline.state {
            State::Broken => {
                self.check_broken(outline, scope);
                return None;
            }
            State::LeftOut => {
                let schema = self.type_left_out(outline);
                let mut folder =
                    self.folder(scope, Place::at(&["resources", outline.name, "properties"]));
                for entry in outline.entry.value.entries().into_iter().flatten() {
                    match schema.filter(|_| entry.name() == "properties") {
                        Some(schema) => properties::leave_out(entry.value, schema, &mut folder),
                        None => folder.leave_out(entry.value, None),
                    }
                }
                (None, folder.uses)
            }
            State::Defined { type_name, schema } => {
                let errors_before = self.collector.errors();
                let schema = schema.unwrap_or(&ANYTHING);
                let mut said = self.read(outline, schema, scope);
                let provider =
                    self.provider(type_name, schema, outline.entry, scope, &mut said.uses);
                if self.collector.errors() > errors_before {
                    return None;
                }
                let definition = said.definition(type_name.clone(), provider);
                (Some(definition), said.uses)
            }
            // These are made of what is in them.
            State::Nesting(_) => (None, Uses::default()),
        };
        let meta = definition.as_ref().map(|definition| &definition.meta);
        let meta = meta.unwrap_or(&self.plain_meta).clone();
        self.finish(outline, definition, &meta, uses, scope)
    }

    /// A resource, with its text and all that this uses.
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
            .is_some_and(|it| *it.type_name == *SCALING_POLICY)
        {
            parameters.insert(KNOWN.to_owned());
        }
        let mut text = String::new();
        uses.written.sort_unstable();
        write_json(outline.entry.value, &uses.written, &mut text);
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
            name: scope.level.name_of(outline.name),
            fragment,
            definition,
        };
        self.check_total(outline.entry, &resource, scope)?;
        Some(resource)
    }

    /// The schema of a resource that a condition leaves out. Whether there is one is told when the resource is there.
    fn type_left_out(&self, outline: &Outline<'_, 'a>) -> Option<&'a TypeSchema> {
        let type_name = outline.entry.value.get("type")?.text()?;
        let registry = &self.around.environment.registry;
        let resolved = registry.resolve(outline.name, type_name).ok()?;
        self.around.catalog.resource_type(&resolved)
    }

    /// Of a resource whose type is unknown the properties can still be folded, to tell what is wrong in them.
    fn check_broken(&mut self, outline: &Outline<'_, 'a>, scope: Scope<'_>) {
        let mut folder = self.folder(scope, Place::at(&["resources", outline.name, "properties"]));
        if let Some(properties) = outline.entry.value.get("properties") {
            let _ = folder.fold(properties, None);
        }
    }

    /// Whether there is room for one more.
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
        let mut tell = |message: String| {
            let path = format!("resources.{}", at.name());
            self.collector.error(source, position, path, message);
        };
        let definition = resource.definition.as_ref();
        let body = definition.map_or(0, |definition| definition.body.len());
        let both = body + resource.fragment.text.len() + resource.fragment.metadata.len();
        let before = self.compiled_bytes;
        self.compiled_bytes += both;
        if body > limits.definition_bytes {
            let most = limits.definition_bytes;
            tell(format!(
                "its definition has {body} bytes; at most {most} are taken"
            ));
            return None;
        }
        if both > limits.resource_bytes {
            tell(format!(
                "its text and its definition have {both} bytes together; at most {} are taken: put long texts into files, and \
                 name them with get_file",
                limits.resource_bytes
            ));
            return None;
        }
        let limit = limits.compiled_bytes;
        if self.compiled_bytes > limit {
            if before <= limit {
                tell(format!(
                    "from here on, all definitions together have more than {limit} bytes"
                ));
            }
            return None;
        }
        // Each resource that includes a file keeps it.
        let files = resource.fragment.files.iter();
        let files: usize = files.map(|file| file.content.len()).sum();
        if !limits.memory.grants(RESOURCE_BYTES + both + files) {
            tell("there is not enough memory for this resource and those after it".to_owned());
            self.is_out_of_memory = true;
            return None;
        }
        Some(())
    }

    /// The provider of a type, as a resource says; none if nothing is declared, or if that is wrong, which is told.
    pub(crate) fn provider(
        &mut self,
        type_name: &str,
        schema: &TypeSchema,
        at: Entry<'_>,
        scope: Scope<'_>,
        uses: &mut Uses,
    ) -> Option<&'a Configured> {
        let providers = self.around.providers;
        let mut folder = self.folder(scope, Place::at(&["resources", at.name()]));
        let provider = providers.of(type_name, schema, at, &mut folder);
        uses.parameters.append(&mut folder.uses.parameters);
        let provider = provider.ok().flatten()?;
        uses.parameters.extend(provider.parameters.iter().cloned());
        Some(provider)
    }
}

/// What to do about a type whose name looks like one of Terraform's, if no provider that has such names is declared.
fn of_no_provider(type_name: &str, hosted: &[String]) -> String {
    let provider = provider_of(type_name);
    let begins = |known: &String| provider_of(known) == provider;
    match provider {
        Some(name) if !hosted.iter().any(begins) => format!(
            ": types of Terraform's providers need them declared, such as `providers: {{ {name}: {{ source: hashicorp/{name} }} }}`"
        ),
        _ => String::new(),
    }
}

/// What becomes of a resource whose type is known.
fn defined((type_name, schema): Resolved<'_>) -> State<'_> {
    State::Defined { type_name, schema }
}

/// Stands for the schema of a type that has none.
pub(crate) static ANYTHING: TypeSchema = TypeSchema {
    source: None,
    properties: BTreeMap::new(),
    attributes: BTreeMap::new(),
    any_property: true,
    any_attribute: true,
    secret_reference_id: false,
    no_reference_id: false,
    comes_after: Vec::new(),
};

fn bad_name(name: &str) -> Option<String> {
    if name.is_empty() {
        return Some("a resource needs a name".to_owned());
    }
    if name.contains('/') || name.chars().any(char::is_control) {
        return Some(
            "the name of a resource must not contain '/' or control characters".to_owned(),
        );
    }
    (name.chars().count() > NAME_CHARACTERS)
        .then(|| format!("the name is longer than {NAME_CHARACTERS} characters"))
}
