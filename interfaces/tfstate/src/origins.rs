//! Traces a value in the `.tf` source back to the resource attributes that it may come from.
//!
//! The trace follows locals, module inputs and outputs, `for_each`, and functions that only select
//! or rearrange values. The values in the state are then used to choose among the candidates. Two
//! strings being equal is never enough to infer a reference.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use crate::expression::{Access, Expression};
use crate::outline::Body;
use crate::variables::Values;

/// Maximum nesting depth of a trace. Stops cycles among locals without exhausting the stack.
const DEPTH_MAX: usize = 128;
/// Maximum number of expressions visited per value. Without a limit, a chain of locals that each
/// use the next one twice would take exponential time.
const VISITS_MAX: usize = 100_000;
/// Maximum number of list nesting levels that `flatten` is assumed to remove.
const FLATTEN_LEVELS: usize = 3;

/// A step in the path from a value to a nested value.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Step {
    /// An attribute of an object.
    Name(String),
    /// An element of a collection, with its index or key if that is known.
    Element(Option<Json>),
}

/// An attribute of a resource block that the source refers to.
#[derive(Debug, PartialEq)]
pub(crate) struct Target {
    /// The block's address, without instance keys.
    pub(crate) resource: String,
    /// The instance key, if the source selects a known instance.
    pub(crate) key: Option<Json>,
    pub(crate) attribute: String,
    /// Whether the string could also come from an expression whose value is unknown.
    pub(crate) has_unknown_alternative: bool,
}

/// The expressions of all modules, by module path (`net.inner`; empty for the root module).
#[derive(Debug, Default)]
pub(crate) struct Sources(BTreeMap<String, Module>);

/// The expressions of a module. Each block's body is stored as an object expression.
#[derive(Debug, Default)]
struct Module {
    /// Resource blocks, keyed by `type.name`.
    resources: BTreeMap<String, Expression>,
    calls: BTreeMap<String, Expression>,
    locals: BTreeMap<String, Expression>,
    outputs: BTreeMap<String, Expression>,
    /// The values of root variables, and the defaults of module variables.
    variables: BTreeMap<String, Expression>,
}

impl Sources {
    /// Adds the files of the module at `path`. `values` are the known values of its variables.
    pub(crate) fn add(&mut self, path: &str, files: &[Body], values: &Values) {
        let module = self.0.entry(path.to_owned()).or_default();
        for block in files.iter().flat_map(|file| &file.blocks) {
            let arguments = &block.body.arguments;
            let argument = |name: &str| arguments.get(name).map(Expression::of);
            match (block.kind.as_str(), block.labels.as_slice()) {
                ("resource", [kind, name]) => {
                    let address = format!("{kind}.{name}");
                    module.resources.insert(address, as_object(&block.body));
                }
                ("module", [name]) => {
                    module.calls.insert(name.clone(), as_object(&block.body));
                }
                ("output", [name]) => {
                    let value = argument("value");
                    module.outputs.extend(value.map(|it| (name.clone(), it)));
                }
                ("variable", [name]) => {
                    let given = values.get(&format!("var.{name}"));
                    let given = given.map(|it| Expression::Literal(it.value.clone()));
                    let value = given.or_else(|| argument("default"));
                    module.variables.extend(value.map(|it| (name.clone(), it)));
                }
                ("locals", []) => {
                    let locals = arguments.iter();
                    let locals = locals.map(|(name, it)| (name.clone(), Expression::of(it)));
                    module.locals.extend(locals);
                }
                _ => {}
            }
        }
    }

    /// Finds the attributes that a string in a resource's arguments may refer to. `text` is the
    /// string and `path` is its location. `resource` is the block's address, and `key` is the
    /// instance's `count` index or `for_each` key.
    pub(crate) fn of_argument(
        &self,
        resource: &str,
        key: Option<&Json>,
        path: &[Step],
        text: &str,
    ) -> Vec<Target> {
        let mut modules = Vec::new();
        let mut name = resource;
        while let Some((module, rest)) = name
            .strip_prefix("module.")
            .and_then(|it| it.split_once('.'))
        {
            modules.push(module);
            name = rest;
        }
        let module = modules.join(".");
        let block = self.0.get(&module).and_then(|it| it.resources.get(name));
        let scope = Scope {
            block,
            key,
            ..Scope::of(&module)
        };
        self.trace(block, scope, path, text)
    }

    /// Finds the attributes that a string in the root output `name` may refer to. `text` is the
    /// string and `path` is its location.
    pub(crate) fn of_output(&self, name: &str, path: &[Step], text: &str) -> Vec<Target> {
        let output = self.0.get("").and_then(|root| root.outputs.get(name));
        self.trace(output, Scope::of(""), path, text)
    }

    fn trace(
        &self,
        expression: Option<&Expression>,
        scope: Scope<'_>,
        path: &[Step],
        text: &str,
    ) -> Vec<Target> {
        let mut trace = Trace {
            sources: self,
            text,
            targets: Vec::new(),
            is_ambiguous: false,
            has_unknown_alternative: false,
            depth: 0,
            visits: 0,
        };
        if let Some(expression) = expression {
            trace.follow(expression, scope, path);
        }
        if trace.is_ambiguous {
            trace.targets.clear();
        }
        for target in &mut trace.targets {
            target.has_unknown_alternative = trace.has_unknown_alternative;
        }
        trace.targets
    }
}

/// Converts a block body to an object expression in which nested blocks of the same type form a
/// list.
fn as_object(body: &Body) -> Expression {
    let mut lists: BTreeMap<&str, Vec<Expression>> = BTreeMap::new();
    for block in &body.blocks {
        let (kind, list) = match (block.kind.as_str(), block.labels.as_slice()) {
            ("dynamic", [kind]) => (kind.as_str(), dynamic_blocks(kind, &block.body)),
            (kind, _) => (kind, Expression::Tuple(vec![as_object(&block.body)])),
        };
        let parts = lists.entry(kind).or_default();
        match (parts.last_mut(), list) {
            (Some(Expression::Tuple(earlier)), Expression::Tuple(more)) => earlier.extend(more),
            (_, list) => parts.push(list),
        }
    }
    let blocks = lists.into_iter().map(|(kind, mut parts)| {
        let list = match parts.len() {
            1 => parts.remove(0),
            _ => Expression::Call("concat".to_owned(), parts),
        };
        (Some(kind.to_owned()), list)
    });
    let arguments = body.arguments.iter();
    let arguments = arguments.map(|(name, it)| (Some(name.clone()), Expression::of(it)));
    Expression::Object(arguments.chain(blocks).collect())
}

/// Rewrites a `dynamic` block as `[for ITERATOR in [for x in FOR_EACH : { value = x }] : CONTENT]`.
fn dynamic_blocks(kind: &str, body: &Body) -> Expression {
    let content = body.blocks.iter().find(|block| block.kind == "content");
    let (Some(for_each), Some(content)) = (body.arguments.get("for_each"), content) else {
        return Expression::Computed;
    };
    let for_loop = |item: &str, collection, result| Expression::For {
        key: None,
        item: item.to_owned(),
        collection: Box::new(collection),
        result: Box::new(result),
    };
    let entry = (Some("value".to_owned()), Expression::Name("x".to_owned()));
    let entries = for_loop(
        "x",
        Expression::of(for_each),
        Expression::Object(vec![entry]),
    );
    let iterator = body.text("iterator").unwrap_or(kind);
    for_loop(iterator, entries, as_object(&content.body))
}

/// The context in which the names in an expression are resolved.
#[derive(Clone, Copy)]
struct Scope<'a> {
    module: &'a str,
    /// The enclosing `resource` or `module` block, whose `for_each` defines `each`.
    block: Option<&'a Expression>,
    /// The value of `count.index` or `each.key`, if known.
    key: Option<&'a Json>,
    innermost: Option<&'a Loop<'a>>,
}

/// An enclosing `for` expression.
struct Loop<'a> {
    key: Option<&'a str>,
    item: &'a str,
    collection: &'a Expression,
    outer: Scope<'a>,
}

impl<'a> Scope<'a> {
    fn of(module: &'a str) -> Self {
        Self {
            module,
            block: None,
            key: None,
            innermost: None,
        }
    }

    /// Returns the path step for the access `[index]`.
    fn element(&self, index: &Expression) -> Step {
        let is_own_key = |base: &Expression, accesses: &[Access]| match (base, accesses) {
            (Expression::Name(name), [Access::Attribute(attribute)]) => {
                [("count", "index"), ("each", "key")].contains(&(name, attribute))
            }
            _ => false,
        };
        Step::Element(match index {
            Expression::Literal(key) => Some(key.clone()),
            Expression::Traversal(base, accesses) if is_own_key(base, accesses) => {
                self.key.cloned()
            }
            _ => None,
        })
    }
}

/// State of the search for a string's origins.
struct Trace<'a> {
    sources: &'a Sources,
    text: &'a str,
    targets: Vec<Target>,
    /// Whether the string could be a literal rather than a reference, or the trace hit a limit.
    is_ambiguous: bool,
    /// Whether the trace reached a computed value, a data source, a key, or a variable without a
    /// known value.
    has_unknown_alternative: bool,
    depth: usize,
    visits: usize,
}

impl Trace<'_> {
    /// Traces the value at `path` within `expression` back to its origins.
    fn follow(&mut self, expression: &Expression, scope: Scope<'_>, path: &[Step]) {
        self.visits += 1;
        self.is_ambiguous |= self.visits > VISITS_MAX || self.depth > DEPTH_MAX;
        if self.is_ambiguous {
            return;
        }
        self.depth += 1;
        match (expression, path) {
            (Expression::Literal(value), _) => {
                self.is_ambiguous |= literal_contains(value, path, self.text)
            }
            (Expression::Name(name), _) => self.name(name, scope, path),
            (Expression::Call(name, arguments), _) => self.call(name, arguments, scope, path),
            (Expression::Either(both), _) => {
                both.iter().for_each(|it| self.follow(it, scope, path))
            }
            (Expression::Traversal(base, accesses), _) => {
                let steps = accesses.iter().map(|access| match access {
                    Access::Attribute(name) => Step::Name(name.clone()),
                    Access::Index(index) => scope.element(index),
                });
                let path: Vec<Step> = steps.chain(path.iter().cloned()).collect();
                self.follow(base, scope, &path);
            }
            (Expression::Tuple(items), [step, rest @ ..]) => {
                let items = items.iter().enumerate();
                for (_, item) in items.filter(|(index, _)| step.selects_index(*index)) {
                    self.follow(item, scope, rest);
                }
            }
            (Expression::Object(entries), [step, rest @ ..]) => {
                for (key, value) in entries {
                    if key.as_ref().is_none_or(|key| step.selects_key(key)) {
                        self.follow(value, scope, rest);
                    }
                }
            }
            (
                Expression::For {
                    key,
                    item,
                    collection,
                    result,
                },
                [_, rest @ ..],
            ) => {
                let this = Loop {
                    key: key.as_deref(),
                    item,
                    collection,
                    outer: scope,
                };
                let innermost = Some(&this);
                self.follow(result, Scope { innermost, ..scope }, rest);
            }
            (Expression::Computed, _) => self.has_unknown_alternative = true,
            _ => {}
        }
        self.depth -= 1;
    }

    fn name(&mut self, name: &str, scope: Scope<'_>, path: &[Step]) {
        let mut enclosing = scope.innermost;
        while let Some(each) = enclosing {
            if each.item == name {
                return self.follow(each.collection, each.outer, &in_element(None, path));
            } else if each.key == Some(name) {
                self.has_unknown_alternative = true;
                return;
            }
            enclosing = each.outer.innermost;
        }
        let sources = self.sources;
        let (Some(module), [Step::Name(second), rest @ ..]) = (sources.0.get(scope.module), path)
        else {
            return;
        };
        match name {
            "local" => {
                if let Some(local) = module.locals.get(second) {
                    self.follow(local, Scope::of(scope.module), rest);
                }
            }
            "each" => {
                let for_each = scope.block.and_then(|block| argument(block, "for_each"));
                if let Some(for_each) = for_each.filter(|_| second == "value") {
                    let path = in_element(scope.key.cloned(), rest);
                    self.follow(for_each, Scope::of(scope.module), &path);
                } else {
                    self.has_unknown_alternative = true;
                }
            }
            "count" | "data" | "path" | "terraform" => self.has_unknown_alternative = true,
            "var" => self.variable(module, second, scope.module, rest),
            "module" => self.output(second, scope.module, rest),
            kind => self.resource(&format!("{kind}.{second}"), scope.module, rest),
        }
    }

    fn variable(&mut self, module: &Module, name: &str, at: &str, path: &[Step]) {
        let sources = self.sources;
        let (parent, call) = at.rsplit_once('.').unwrap_or(("", at));
        let block = sources.0.get(parent).and_then(|it| it.calls.get(call));
        if let Some(given) = block.and_then(|block| argument(block, name)) {
            self.follow(
                given,
                Scope {
                    block,
                    ..Scope::of(parent)
                },
                path,
            );
        } else if let Some(value) = module.variables.get(name) {
            self.follow(value, Scope::of(at), path);
        } else {
            self.has_unknown_alternative = true;
        }
    }

    fn output(&mut self, call: &str, parent: &str, path: &[Step]) {
        let ([Step::Name(name), rest @ ..] | [Step::Element(_), Step::Name(name), rest @ ..]) =
            path
        else {
            return;
        };
        let child = match parent {
            "" => call.to_owned(),
            parent => format!("{parent}.{call}"),
        };
        let sources = self.sources;
        if let Some(output) = sources.0.get(&child).and_then(|it| it.outputs.get(name)) {
            self.follow(output, Scope::of(&child), rest);
        } else {
            self.has_unknown_alternative = true;
        }
    }

    fn resource(&mut self, name: &str, module: &str, path: &[Step]) {
        let (key, attribute) = match path {
            [Step::Name(attribute)] => (None, attribute),
            [Step::Element(key), Step::Name(attribute)] => (key.clone(), attribute),
            _ => return,
        };
        let modules = module.split('.').filter(|it| !it.is_empty());
        let prefix: String = modules.flat_map(|it| ["module.", it, "."]).collect();
        self.targets.push(Target {
            resource: prefix + name,
            key,
            attribute: attribute.clone(),
            has_unknown_alternative: false,
        });
    }

    /// Traces through a call to a function that returns parts of its arguments unchanged.
    fn call(&mut self, name: &str, arguments: &[Expression], scope: Scope<'_>, path: &[Step]) {
        // These functions may reorder lists, so forget which index was selected.
        let mut path = path.to_vec();
        if let Some(Step::Element(index @ Some(Json::Number(_)))) = path.first_mut() {
            *index = None;
        }
        match (name, arguments) {
            ("coalesce" | "coalescelist" | "concat" | "merge" | "setunion" | "try", all) => {
                all.iter().for_each(|it| self.follow(it, scope, &path));
            }
            (
                "compact" | "distinct" | "reverse" | "slice" | "sort" | "tolist" | "tomap"
                | "toset" | "tostring" | "values",
                [first, ..],
            ) => self.follow(first, scope, &path),
            ("element" | "one", [list, ..]) => self.follow(list, scope, &in_element(None, &path)),
            ("lookup", [map, key, default @ ..]) => {
                self.follow(map, scope, &[&[scope.element(key)], &path[..]].concat());
                default.iter().for_each(|it| self.follow(it, scope, &path));
            }
            ("flatten", [list]) => {
                for _ in 0..=FLATTEN_LEVELS {
                    self.follow(list, scope, &path);
                    path = in_element(None, &path);
                }
            }
            _ => self.has_unknown_alternative = true,
        }
    }
}

impl Step {
    fn selects_index(&self, index: usize) -> bool {
        match self {
            Self::Element(Some(Json::Number(wanted))) => *wanted == index.into(),
            Self::Element(_) => true,
            Self::Name(_) => false,
        }
    }

    fn selects_key(&self, key: &str) -> bool {
        match self {
            Self::Name(wanted) | Self::Element(Some(Json::String(wanted))) => wanted == key,
            Self::Element(_) => true,
        }
    }
}

fn in_element(key: Option<Json>, path: &[Step]) -> Vec<Step> {
    [&[Step::Element(key)], path].concat()
}

fn argument<'a>(block: &'a Expression, name: &str) -> Option<&'a Expression> {
    let Expression::Object(entries) = block else {
        return None;
    };
    let entry = entries.iter().find(|(key, _)| key.as_deref() == Some(name));
    entry.map(|(_, value)| value)
}

/// Returns `true` if a literal can contain `text` at `path`.
fn literal_contains(value: &Json, path: &[Step], text: &str) -> bool {
    match (value, path) {
        (Json::String(literal), []) => literal == text,
        (Json::Number(number), []) => number.to_string() == text,
        (Json::Array(items), [step, rest @ ..]) => {
            let mut items = items.iter().enumerate();
            items.any(|(index, item)| {
                step.selects_index(index) && literal_contains(item, rest, text)
            })
        }
        (Json::Object(entries), [step, rest @ ..]) => {
            let mut entries = entries.iter();
            entries.any(|(key, item)| step.selects_key(key) && literal_contains(item, rest, text))
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests;
