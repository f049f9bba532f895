//! Constant-folds a template node into a value. Parameters, conditions and files are substituted,
//! and functions with known arguments are evaluated. Calls that depend on other resources remain in
//! the value.

mod call;
mod disabled;
mod newer;
mod reference;
mod source_stack;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::eval::function::{self, Function};
use anneal_definition::problem::{Reported, WithdrawnError, nearest};
use anneal_definition::source_stack::SourceStack;
use anneal_definition::value::{Entries, Value};
use anneal_definition::{
    FileContent, Files, Limits, Nested, PropertySchema, Reference, TypeSchema,
};

use crate::compile::condition::Conditions;
use crate::compile::nested::{CompositeKind, NestingLevel};
use crate::eval::PLACEHOLDER;
use crate::field_path::{FieldPath, Step};
use crate::literal::Reporter;
use crate::misread::{ExpectedType, Misread, wanted};
use crate::parameter::Parameters;
use crate::tree::{Entry, NodeKind, NodeRef};
use anneal_definition::ProblemMessage;

/// The result of looking up a resource name in a reference.
pub(crate) enum Neighbour<'a> {
    /// No resource has this name.
    Missing,
    /// The resource is disabled by its condition.
    Disabled,
    /// The resource's type is unknown. The error has already been reported.
    Untyped,
    Typed(&'a TypeSchema),
    /// The resource is an `OS::Heat::None` ([`PLACEHOLDER`]), which ignores its properties.
    Placeholder(&'a TypeSchema),
    /// The resource is a nested template or group.
    Composite(&'a CompositeKind),
    /// The resource refers to an existing stack.
    SourceStack(&'a SourceStack),
}

impl<'a> Neighbour<'a> {
    /// Classifies an enabled resource that is not a nested template or group.
    pub(crate) fn of_type(type_name: &str, schema: Option<&'a TypeSchema>) -> Self {
        match schema {
            None => Self::Untyped,
            Some(schema) if type_name == PLACEHOLDER => Self::Placeholder(schema),
            Some(schema) => Self::Typed(schema),
        }
    }
}

/// The resources that can be referenced from a template.
pub(crate) trait Neighbours {
    fn neighbour(&self, name: &str) -> Neighbour<'_>;
    /// Returns the candidate names for spelling suggestions.
    fn names(&self) -> Box<dyn Iterator<Item = &str> + '_>;
}

/// The context for evaluating template expressions at compile time (constant folding): the
/// parameters, files and resources that an expression can use.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    pub(crate) stack_name: &'a str,
    pub(crate) namespace: &'a str,
    pub(crate) uuid_tag: Option<u32>,
    pub(crate) parameters: &'a Parameters,
    pub(crate) files: &'a Files,
    pub(crate) limits: &'a Limits,
    pub(crate) neighbours: &'a dyn Neighbours,
    pub(crate) level: NestingLevel<'a>,
    /// The date of the template's HOT version, if the version is valid.
    pub(crate) version: Option<&'static str>,
}

/// Collects the parameters, files and resource references that expressions use while they are
/// evaluated at compile time.
#[derive(Debug, Default)]
pub(crate) struct Uses {
    pub(crate) parameters: BTreeSet<String>,
    pub(crate) files: BTreeMap<String, Arc<[u8]>>,
    pub(crate) references: BTreeSet<Reference>,
    /// Indices of the syntax nodes that need special treatment when
    /// [`write_json`](crate::literal::write_json) serializes the source for storage. For example,
    /// an unquoted `0644` that is used as a string must be stored as `"0644"`, not as 420.
    pub(crate) verbatim_nodes: Vec<u32>,
    /// Total size of the function results so far, in bytes.
    gathered_bytes: usize,
    /// Total size of the values that `get_attr` calls have produced so far at compile time, in
    /// bytes.
    attribute_bytes: usize,
    /// Number of errors passed to `mark_lazy` so far. Heat raises such errors only if the value is
    /// used. `catch_lazy` needs the count to tell whether any other errors occurred.
    lazy_errors: usize,
    /// Whether a lazy error concerns a reference. Heat resolves references to find dependencies, even
    /// in properties that it never evaluates.
    pub(crate) has_broken_reference: bool,
}

impl Uses {
    pub(crate) fn file_contents(&self) -> Vec<FileContent> {
        self.files
            .iter()
            .map(|(path, content)| FileContent {
                path: path.clone(),
                content: content.clone(),
            })
            .collect()
    }
}

pub(crate) struct Folder<'a, 't, 'c> {
    pub(crate) scope: Scope<'a>,
    /// The values of the template's `conditions` section. `None` while that section itself is being
    /// evaluated.
    pub(crate) conditions: Option<&'a Conditions>,
    pub(crate) reporter: Reporter<'c>,
    pub(crate) place: FieldPath<'t>,
    pub(crate) uses: Uses,
    /// If `Some`, references to resources are not allowed. The string describes the context for
    /// error messages, for example "a provider configuration".
    pub(crate) constant: Option<&'static str>,
}

type Folded = Result<Option<Value>, Reported>;

impl<'t> Folder<'_, 't, '_> {
    pub(crate) fn error(
        &mut self,
        node: NodeRef<'_>,
        message: impl Into<ProblemMessage>,
    ) -> Reported {
        let path = self.place.text();
        self.reporter.error(node, path, message)
    }

    /// Marks the error that was just reported as *lazy*: Heat would raise the error only if the
    /// value is actually used. An unknown parameter is an example. `catch_lazy` can withdraw lazy
    /// errors for values that may never be used.
    pub(crate) fn mark_lazy(&mut self, reported: Reported) -> Reported {
        self.uses.lazy_errors += 1;
        reported
    }

    /// Like [`Self::mark_lazy`], for a reference to a resource or an attribute that does not exist.
    fn mark_lazy_reference(&mut self, reported: Reported) -> Reported {
        self.uses.has_broken_reference = true;
        self.mark_lazy(reported)
    }

    /// Reports an error that Heat would detect only when the value is needed. See
    /// [`Self::mark_lazy`].
    pub(crate) fn lazy_error(&mut self, node: NodeRef<'_>, message: String) -> Reported {
        let reported = self.error(node, message);
        self.mark_lazy(reported)
    }

    /// Runs `fold` and catches its *lazy* errors, which Heat raises only if the value is used (see
    /// [`Self::mark_lazy`]).
    ///
    /// If `fold` reports only lazy errors, removes them from the collector and returns them. If any
    /// other error occurs, catches nothing.
    pub(crate) fn catch_lazy<T>(
        &mut self,
        fold: impl FnOnce(&mut Self) -> T,
    ) -> (T, Vec<WithdrawnError>) {
        let checkpoint = self.reporter.collector.checkpoint();
        let outer = std::mem::take(&mut self.uses.lazy_errors);
        let result = fold(self);
        let count = std::mem::replace(&mut self.uses.lazy_errors, outer);
        (result, self.reporter.collector.withdraw(checkpoint, count))
    }

    /// Constant-folds a YAML node to a value. Returns `None` if an `if` without an else branch
    /// removes the value. `schema` only determines how literals are interpreted, and is not
    /// validated here.
    pub(crate) fn fold(&mut self, node: NodeRef<'t>, schema: Option<&PropertySchema>) -> Folded {
        match node.kind() {
            NodeKind::List => {
                let items = schema.and_then(PropertySchema::item_schema);
                self.list(node, items).map(Some)
            }
            NodeKind::Map => self.map(node, schema),
            NodeKind::Text => Ok(Some(Value::Text(node.raw_text().to_owned()))),
            NodeKind::Null => Ok(Some(Value::Null)),
            NodeKind::Bool(_) | NodeKind::Int | NodeKind::Float => {
                self.unquoted(node, schema).map(Some)
            }
        }
    }

    /// Folds an unquoted boolean or number. If the schema expects a string, the source text is used
    /// verbatim.
    fn unquoted(
        &mut self,
        node: NodeRef<'t>,
        schema: Option<&PropertySchema>,
    ) -> Result<Value, Reported> {
        if is_verbatim(node, schema) {
            self.uses.verbatim_nodes.push(node.index());
            return Ok(Value::Text(node.raw_text().to_owned()));
        }
        let expected = schema.map_or(ExpectedType::Anything, wanted);
        if let Some(misread) = Misread::of(node).filter(|misread| misread.surprises(expected)) {
            let message = if schema.is_some_and(|schema| schema.secret) {
                Misread::HIDDEN_MESSAGE.to_owned()
            } else {
                misread.message()
            };
            let path = self.place.text();
            self.reporter.warning(node, path, message);
        }
        match (node.kind(), node.number()) {
            (NodeKind::Bool(flag), _) => Ok(Value::Bool(flag)),
            (_, Some(number)) => Ok(Value::Number(number)),
            (_, None) => {
                let path = self.place.text();
                Err(self.reporter.bad_number(node, path))
            }
        }
    }

    /// Constant-folds a node like `fold`, but reports an error if the node yields no value.
    pub(crate) fn fold_present(&mut self, node: NodeRef<'t>) -> Result<Value, Reported> {
        match self.fold(node, None)? {
            Some(value) => Ok(value),
            None => Err(self.error(
                node,
                "a value is required here, but the `if` condition is false and has no else value",
            )),
        }
    }

    /// Constant-folds each item of a list. `inner` is the schema of the items.
    fn list(
        &mut self,
        node: NodeRef<'t>,
        inner: Option<&PropertySchema>,
    ) -> Result<Value, Reported> {
        if inner.is_none_or(|inner| wanted(inner) == ExpectedType::Anything) {
            self.warn_about_booleans(node);
        }
        let mut items = Vec::with_capacity(node.len());
        let mut failed = None;
        for (index, item) in node.items().into_iter().flatten().enumerate() {
            self.place.enter(Step::Index(index));
            match self.fold(item, inner) {
                Ok(value) => items.extend(value),
                Err(reported) => failed = Some(reported),
            }
            self.place.leave();
        }
        failed.map_or(Ok(Value::List(items)), Err)
    }

    fn map(&mut self, node: NodeRef<'t>, schema: Option<&PropertySchema>) -> Folded {
        if node.len() == 1 {
            let entry = node
                .entries()
                .into_iter()
                .flatten()
                .next()
                .expect("the map has exactly one entry");
            if let Some(function) = Function::from_name(entry.name()) {
                return self.call(function, entry, schema);
            }
            self.check_name(entry, schema)?;
        }
        self.entries(node, |name| schema?.key_schema(name))
    }

    /// Warns about booleans in a list of strings. In `[de, no, se]`, `no` is probably meant as a
    /// string.
    fn warn_about_booleans(&mut self, list: NodeRef<'t>) {
        let items = || list.items().into_iter().flatten();
        let is_word = |item: &NodeRef<'t>| matches!(item.kind(), NodeKind::Bool(_));
        if !items().any(|item| is_word(&item)) || !items().any(|item| item.text().is_some()) {
            return;
        }
        for word in items().filter(is_word).filter_map(Misread::of) {
            // Avoid a duplicate warning if `Self::unquoted` already warns about this boolean.
            if !word.surprises(ExpectedType::Anything) {
                let (source, path) = (self.reporter.source, self.place.text());
                let collector = &mut *self.reporter.collector;
                collector.warning(source, word.position, path, word.message());
            }
        }
    }

    /// Folds a map that is not a function call. `inner` returns the schema for each key.
    fn entries<'s>(
        &mut self,
        node: NodeRef<'t>,
        inner: impl Fn(&str) -> Option<&'s PropertySchema>,
    ) -> Folded {
        let mut entries = Entries::with_capacity(node.len());
        let mut failed = None;
        for entry in node.entries().into_iter().flatten() {
            self.place.enter(Step::Key(entry.name()));
            match self.fold(entry.value, inner(entry.name())) {
                Ok(Some(value)) => {
                    entries.insert(entry.name().to_owned(), value);
                }
                Ok(None) => {}
                Err(reported) => failed = Some(reported),
            }
            self.place.leave();
        }
        failed.map_or(Ok(Some(Value::Map(entries))), Err)
    }

    /// Reports a single-key map whose key is a misspelt or unsupported function name. Heat reads
    /// such a map as data. If the schema accepts a map, this is therefore a warning instead of an
    /// error, unless the function was removed from HOT.
    fn check_name(
        &mut self,
        entry: Entry<'t>,
        schema: Option<&PropertySchema>,
    ) -> Result<(), Reported> {
        let name = entry.name();
        let schema = schema.map(|schema| schema.single_item_schema().unwrap_or(schema));
        if let Some(Nested::Keys(keys)) = schema.and_then(|schema| schema.nested.as_ref())
            && keys.contains_key(name)
        {
            return Ok(());
        }
        let takes_map = schema.is_none_or(|schema| {
            schema.kinds.is_empty()
                || schema.kinds.iter().any(|kind| {
                    matches!(
                        kind,
                        anneal_definition::Kind::Map | anneal_definition::Kind::Any
                    )
                })
        });
        let path = || self.place.text();
        if let Some(instead) = function::replacement_hint(name)
            && (name.starts_with("Fn::") || entry.value.text().is_some())
        {
            let message = format!("{name} is a CloudFormation function; {instead}");
            if !takes_map || function::is_removed(name) {
                return Err(self.error(entry.key, message));
            }
            let message = format!("{message}; the map is kept as a literal value");
            self.reporter.warning(entry.key, path(), message);
        } else if !takes_map && nearest(name, Function::names()).is_some() {
            let known = Function::names();
            return Err(self
                .reporter
                .unknown(entry.key, path(), "function", name, known));
        } else if let Some(function) = function::suggest_for_typo(name) {
            let message = format!(
                "{name:?} is not a function, so the map is kept as a literal value; did you mean \
                 {function}?"
            );
            self.reporter.warning(entry.key, path(), message);
        }
        Ok(())
    }
}

/// Returns whether an unquoted boolean or number is used as its source text instead of its YAML
/// value.
fn is_verbatim(node: NodeRef<'_>, schema: Option<&PropertySchema>) -> bool {
    let Some(schema) = schema else { return false };
    if schema.as_written {
        return true;
    }
    let is_other = || match node.kind() {
        NodeKind::Float => true,
        NodeKind::Int => node.number().is_none() || Misread::of(node).is_some(),
        _ => Misread::of(node).is_some(),
    };
    wanted(schema) == ExpectedType::Text && is_other()
}

/// Returns whether `node` is or contains a function call.
fn contains_call(node: NodeRef<'_>) -> bool {
    let is_call = |entry: Entry<'_>| node.len() == 1 && Function::from_name(entry.name()).is_some();
    let mut entries = node.entries().into_iter().flatten();
    entries.any(|entry| is_call(entry) || contains_call(entry.value))
        || node.items().into_iter().flatten().any(contains_call)
}

/// Returns the path and node of every `get_file` below `node`.
pub(crate) fn included_files<'t>(node: NodeRef<'t>) -> Vec<(&'t str, NodeRef<'t>)> {
    let mut found = Vec::new();
    let mut open = vec![node];
    while let Some(node) = open.pop() {
        open.extend(node.items().into_iter().flatten());
        for entry in node.entries().into_iter().flatten() {
            if node.len() == 1
                && entry.name() == Function::GetFile.name()
                && let Some(path) = entry.value.text()
            {
                found.push((path, entry.value));
            }
            open.push(entry.value);
        }
    }
    found
}
