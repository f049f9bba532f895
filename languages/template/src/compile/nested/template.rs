//! Templates that stand for a resource type: their parameters are its properties, their outputs its attributes.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use anneal_definition::budget::{self, KEYS_PER_STEP};
use anneal_definition::problem::{Collector, SourceId};
use anneal_definition::value::{Entries, Value};
use anneal_definition::{
    AttributeSchema, Files, Kind, Position, PropertySchema, SourceText, TypeSchema, body,
};

use super::cost::NAME_BYTES;
use crate::compile::fold::Scope;
use crate::environment::is_template_file;
use crate::files::{self, folder_of};
use crate::function::{self, Function};
use crate::head::{self, Sections};
use crate::literal::Reporter;
use crate::older::in_todays_words;
use crate::parameter::{self, Declaration, Given, ParameterKind, Parameters};
use crate::source::read;
use crate::tree::Tree;

/// A template file, read once for all resources that it stands for.
pub(crate) struct Loaded {
    /// The path under which it was supplied.
    pub(crate) path: String,
    pub(crate) tree: Tree,
    pub(crate) source: SourceId,
    pub(crate) schema: TypeSchema,
    declared: Vec<Declaration>,
    /// Parameters that its conditions look at.
    pub(super) deciding: BTreeSet<String>,
    /// The file itself and all that it names, whether that is used by now or not.
    pub(super) included: Files,
    /// Memory of the whole template as values, in bytes. Each instance processes about that much.
    pub(super) footprint: usize,
}

/// Number of failed template instances at which expansion stops. An error repeats in every
/// instance, and a few templates can have billions of instances.
const MAX_FAILED_INSTANCES: usize = 100;

/// The templates that were read so far; none for one whose problem has been told.
#[derive(Clone, Default)]
pub(crate) struct Templates {
    loaded: Rc<RefCell<BTreeMap<String, Option<Rc<Loaded>>>>>,
    /// Cache of the direct includes of each file, so that a file is parsed for includes only once.
    includes: Rc<RefCell<BTreeMap<String, Vec<String>>>>,
    failed_instances: Rc<Cell<usize>>,
}

impl Templates {
    /// Counts an instance of a nested template that had errors.
    pub(super) fn record_failure(&self) {
        self.failed_instances.update(|count| count + 1);
    }

    /// Stops the expansion of nested templates, after an error has been reported.
    pub(super) fn stop_expanding(&self) {
        self.failed_instances.set(MAX_FAILED_INSTANCES);
    }

    /// Whether nested templates are no longer expanded, because the compilation has failed.
    pub(super) fn has_stopped(&self) -> bool {
        self.failed_instances.get() >= MAX_FAILED_INSTANCES
    }

    /// The template that a text in this scope names. The outer error: it was not supplied.
    pub(crate) fn load(
        &self,
        name: &str,
        defaults: &BTreeMap<String, Given>,
        scope: Scope<'_>,
        collector: &mut Collector,
    ) -> Result<Option<Rc<Loaded>>, String> {
        let found = files::find(scope.files, scope.level.folder, name);
        let Some((path, content)) = found else {
            return Err(format!("the template {name:?} was not supplied"));
        };
        Ok(self.read(path, content, defaults, scope, collector))
    }

    /// The template that has this text. If it came from a file, what it names is found from there.
    pub(crate) fn of_text(
        &self,
        text: &str,
        resource: &str,
        defaults: &BTreeMap<String, Given>,
        scope: Scope<'_>,
        collector: &mut Collector,
    ) -> Option<Rc<Loaded>> {
        budget::spend(scope.files.len() / KEYS_PER_STEP).ok()?;
        let mut files = scope.files.iter();
        if let Some((path, content)) = files.find(|(_, content)| ***content == *text.as_bytes()) {
            return self.read(path, content, defaults, scope, collector);
        }
        let name = format!("template of {}", resource.replace('/', "."));
        let path = files::path_from(scope.level.folder, &name);
        self.read(&path, text.as_bytes(), defaults, scope, collector)
    }

    /// Returns a file and all that it includes, transitively.
    fn included(&self, path: &str, scope: Scope<'_>) -> Files {
        let mut includes = self.includes.borrow_mut();
        let mut found = Files::new();
        let mut open = vec![path.to_owned()];
        while let Some(path) = open.pop() {
            let Some(content) = scope
                .files
                .get(&path)
                .filter(|_| !found.contains_key(&path))
            else {
                continue;
            };
            let direct = includes.entry(path.clone());
            let direct = direct.or_insert_with(|| direct_includes(&path, content, scope));
            let charged = budget::spend(1 + direct.len());
            if charged
                .and_then(|()| budget::retain(NAME_BYTES + path.len()))
                .is_err()
            {
                break;
            }
            open.extend_from_slice(direct);
            found.insert(path, content.clone());
        }
        found
    }

    /// Reads a template, unless that was done.
    fn read(
        &self,
        path: &str,
        content: &[u8],
        defaults: &BTreeMap<String, Given>,
        scope: Scope<'_>,
        collector: &mut Collector,
    ) -> Option<Rc<Loaded>> {
        if let Some(known) = self.loaded.borrow().get(path) {
            return known.clone();
        }
        let source = collector.source(path);
        let loaded = match std::str::from_utf8(content) {
            Ok(text) => Loaded::read(path, text, source, scope, collector).map(|loaded| Loaded {
                included: self.included(path, scope),
                ..loaded
            }),
            Err(_) => {
                collector.error(source, Position::default(), String::new(), "not UTF-8 text");
                None
            }
        };
        let loaded = loaded.map(|mut loaded| {
            // A parameter that `parameter_defaults` supplies need not be given as a property.
            for (name, property) in &mut loaded.schema.properties {
                property.required &= defaults.get(name).is_none_or(|it| it.value.is_null());
            }
            Rc::new(loaded)
        });
        self.loaded
            .borrow_mut()
            .insert(path.to_owned(), loaded.clone());
        loaded
    }
}

impl Loaded {
    fn read(
        path: &str,
        text: &str,
        source: SourceId,
        scope: Scope<'_>,
        collector: &mut Collector,
    ) -> Option<Self> {
        let tree = read(text, source, scope.limits, collector)?;
        let errors_before = collector.errors();
        let mut reporter = Reporter { collector, source };
        let tree = in_todays_words(tree, scope.limits, &mut reporter)?;
        let footprint = tree.root().footprint();
        // The tree is kept for all instances. A node takes a quarter of the memory of a value.
        if let Err(exhausted) = budget::retain(text.len() + footprint / 4) {
            reporter.error(tree.root(), "", exhausted);
            return None;
        }
        let sections = head::sections(tree.root(), &mut reporter)?;
        for (name, section) in [("providers", sections.providers), ("moved", sections.moved)] {
            if let Some(section) = section {
                let message = "stands in the stack's own template, for all that are in it";
                reporter.error(section, name, message);
            }
        }
        let declared = sections
            .parameters
            .map(|section| parameter::declarations(section, &mut reporter))
            .unwrap_or_default();
        if let Some(groups) = sections.parameter_groups {
            parameter::check_groups(groups, &declared, &mut reporter);
        }
        let schema = schema(&declared, &sections);
        (collector.errors() == errors_before).then_some(Self {
            path: path.to_owned(),
            source,
            schema,
            declared,
            deciding: deciding(&tree),
            included: Files::new(),
            footprint,
            tree,
        })
    }

    pub(crate) fn folder(&self) -> &str {
        folder_of(&self.path)
    }

    /// What it lacks to stand for a type that there is, in Heat's words; none: nothing.
    pub(crate) fn lacks(&self, type_name: &str, facade: &TypeSchema) -> Option<String> {
        let required = facade.properties.iter().filter(|(_, it)| it.required);
        let mut properties = required.map(|(name, _)| ("Required property", name));
        let mut attributes = facade.attributes.keys().map(|name| ("Attribute", name));
        let is_declared = |name: &String| self.schema.properties.contains_key(name);
        // Each resource has this one.
        let is_there = |name: &String| name == "show" || self.schema.attributes.contains_key(name);
        let lacking = properties.find(|(_, name)| !is_declared(name));
        let (what, name) = lacking.or_else(|| attributes.find(|(_, name)| !is_there(name)))?;
        Some(format!(
            "{what} {name} for facade {type_name} missing in provider"
        ))
    }

    /// Whether it declares hidden parameters.
    pub(super) fn hides(&self) -> bool {
        self.declared.iter().any(|declared| declared.hidden)
    }

    /// Its sections; what is wrong with them was told when it was read.
    pub(crate) fn sections(&self) -> Option<Sections<'_>> {
        let mut told = Collector::new(0);
        let source = told.source("");
        let mut reporter = Reporter {
            collector: &mut told,
            source,
        };
        head::sections(self.tree.root(), &mut reporter)
    }

    /// The values of its parameters, from the properties of a resource. Those that wait for other resources stay as they are.
    pub(crate) fn parameters(
        &self,
        mut properties: Entries,
        defaults: &BTreeMap<String, Given>,
        given_in: (SourceId, Position),
        collector: &mut Collector,
    ) -> Parameters {
        let (source, position) = given_in;
        let mut parameters = Parameters::new(false);
        let mut given = BTreeMap::new();
        let mut open = Vec::with_capacity(self.declared.len());
        for declaration in &self.declared {
            let name = &declaration.name;
            let mut declaration = declaration.clone();
            match properties.swap_remove(name) {
                Some(value) if value.is_pending() => {
                    let value = function::of_kind(value, declaration.kind);
                    parameters.set_expression(name.clone(), value.marked(declaration.hidden));
                    continue;
                }
                Some(mut value) => {
                    declaration.hidden |= value.strip();
                    let value = Given {
                        value: value.to_json(),
                        source,
                        position: Some(position),
                        misread: Vec::new(),
                    };
                    given.insert(name.clone(), value);
                }
                None => {}
            }
            open.push(declaration);
        }
        parameter::resolve_into(
            &mut parameters,
            &open,
            &given,
            defaults,
            None,
            self.source,
            collector,
        );
        parameters
    }
}

/// Returns the paths of the supplied files that a file names directly.
fn direct_includes(path: &str, content: &[u8], scope: Scope<'_>) -> Vec<String> {
    let text = std::str::from_utf8(content).ok();
    let text = text.filter(|_| is_template_file(path));
    // A syntax error is reported when the file is compiled.
    let used =
        text.and_then(|text| files::files_used(SourceText { name: path, text }, scope.limits).ok());
    let used = used.into_iter().flatten();
    let named = used.filter_map(|file| files::find(scope.files, folder_of(path), &file.path));
    let named: BTreeSet<&String> = named.map(|(path, _)| path).collect();
    named.into_iter().cloned().collect()
}

/// The parameters that conditions look at: in their section, of resources and outputs, and in `if`.
fn deciding(tree: &Tree) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    // Each with whether it is about a condition.
    let mut open = vec![(tree.root(), false)];
    while let Some((node, decides)) = open.pop() {
        open.extend(
            node.items()
                .into_iter()
                .flatten()
                .map(|item| (item, decides)),
        );
        for entry in node.entries().into_iter().flatten() {
            let name = entry.name();
            if decides && name == Function::GetParam.name() {
                let listed = entry.value.items().and_then(|mut items| items.next());
                let parameter = listed.unwrap_or(entry.value).text();
                found.extend(parameter.map(str::to_owned));
            } else if name == Function::If.name() {
                let parts = entry.value.items().into_iter().flatten().enumerate();
                open.extend(parts.map(|(index, part)| (part, decides || index == 0)));
            } else {
                open.push((
                    entry.value,
                    decides || ["condition", "conditions"].contains(&name),
                ));
            }
        }
    }
    found
}

fn schema(declared: &[Declaration], sections: &Sections<'_>) -> TypeSchema {
    let property = |declaration: &Declaration| {
        let kind = match declaration.kind {
            ParameterKind::String => Kind::String,
            ParameterKind::Number => Kind::Number,
            ParameterKind::Boolean => Kind::Boolean,
            // Text with commas, and JSON as text, are read as a parameter's value.
            ParameterKind::CommaDelimitedList | ParameterKind::Json => Kind::Any,
        };
        let schema = PropertySchema {
            secret: declaration.hidden,
            default: declaration.default.as_ref().map(|(value, _)| value.clone()),
            ..PropertySchema::of(kind).required()
        };
        (declaration.name.clone(), schema)
    };
    let outputs = sections.outputs.and_then(|section| section.entries());
    let attribute = |name: &str| (name.to_owned(), AttributeSchema::default());
    TypeSchema {
        properties: declared.iter().map(property).collect(),
        attributes: outputs
            .into_iter()
            .flatten()
            .map(|entry| attribute(entry.name()))
            .collect(),
        ..TypeSchema::default()
    }
}

/// The value of an output, as far as it is known.
pub(super) fn output(body: &[u8]) -> Value {
    // It was written a moment ago.
    body::decode_output(body, function::resolve).unwrap_or(Value::Null)
}
