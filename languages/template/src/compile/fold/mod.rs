//! Folds a part of a template into a value: parameters, conditions and files are put in, functions whose
//! arguments are known are computed, and what is left waits for values of resources.

mod call;
mod left_out;
mod reference;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_definition::problem::{Reported, nearest};
use anneal_definition::value::{Entries, Value};
use anneal_definition::{
    FileContent, Files, Limits, Nested, PropertySchema, Reference, TypeSchema,
};

use crate::compile::condition::Conditions;
use crate::compile::nested::{Level, Nest};
use crate::function::{self, Function};
use crate::literal::Reporter;
use crate::misread::{Misread, Wanted, wanted};
use crate::parameter::Parameters;
use crate::place::{Place, Step};
use crate::tree::{Entry, NodeKind, NodeRef};
use anneal_definition::ProblemMessage;

/// What a name in a reference is.
pub(crate) enum Neighbour<'a> {
    /// No resource at all.
    Missing,
    /// A resource that a condition leaves out.
    LeftOut,
    /// A resource whose type is not known; that has been told.
    Untyped,
    Typed(&'a TypeSchema),
    /// One that stands for others.
    Nesting(&'a Nest),
}

/// The resources that can be referred to.
pub(crate) trait Neighbours {
    fn neighbour(&self, name: &str) -> Neighbour<'_>;
    /// Names for suggestions.
    fn names(&self) -> Box<dyn Iterator<Item = &str> + '_>;
}

/// All that folding looks at beside the text.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    pub(crate) stack_name: &'a str,
    pub(crate) namespace: &'a str,
    pub(crate) parameters: &'a Parameters,
    pub(crate) files: &'a Files,
    pub(crate) limits: &'a Limits,
    pub(crate) neighbours: &'a dyn Neighbours,
    pub(crate) level: Level<'a>,
}

/// What a part of a text was found to use.
#[derive(Debug, Default)]
pub(crate) struct Uses {
    pub(crate) parameters: BTreeSet<String>,
    pub(crate) files: BTreeMap<String, Arc<[u8]>>,
    pub(crate) references: BTreeSet<Reference>,
    /// What [`write_json`](crate::literal::write_json) writes otherwise than it is read.
    pub(crate) written: Vec<u32>,
    /// Bytes of what was put in the place of functions so far.
    gathered_bytes: usize,
    /// Bytes of the maps that `get_attr` without an attribute name has produced so far.
    attribute_bytes: usize,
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
    /// None while conditions are being decided.
    pub(crate) conditions: Option<&'a Conditions>,
    pub(crate) reporter: Reporter<'c>,
    pub(crate) place: Place<'t>,
    pub(crate) uses: Uses,
    /// What is being folded, if values of resources are of no use there.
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

    /// The value of a part; none if an `if` removed it. The schema tells only where text is meant as written.
    pub(crate) fn fold(&mut self, node: NodeRef<'t>, schema: Option<&PropertySchema>) -> Folded {
        match node.kind() {
            NodeKind::List => {
                let items = schema.and_then(PropertySchema::of_items);
                self.list(node, items).map(Some)
            }
            NodeKind::Map => self.map(node, schema),
            NodeKind::Text => Ok(Some(Value::Text(node.written().to_owned()))),
            NodeKind::Null => Ok(Some(Value::Null)),
            NodeKind::Bool(_) | NodeKind::Int | NodeKind::Float => {
                self.unquoted(node, schema).map(Some)
            }
        }
    }

    /// A word or number without quotes. Where text is wanted, what is written counts.
    fn unquoted(
        &mut self,
        node: NodeRef<'t>,
        schema: Option<&PropertySchema>,
    ) -> Result<Value, Reported> {
        if counts_as_written(node, schema) {
            self.uses.written.push(node.index());
            return Ok(Value::Text(node.written().to_owned()));
        }
        let wanted = schema.map_or(Wanted::Anything, wanted);
        if let Some(misread) = Misread::of(node).filter(|misread| misread.surprises(wanted)) {
            let message = match schema.is_some_and(|schema| schema.secret) {
                true => Misread::HIDDEN_MESSAGE.to_owned(),
                false => misread.message(),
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

    /// The value of a part that cannot be removed.
    pub(crate) fn fold_present(&mut self, node: NodeRef<'t>) -> Result<Value, Reported> {
        match self.fold(node, None)? {
            Some(value) => Ok(value),
            None => Err(self.error(
                node,
                "the condition is false and there is no third argument: nothing is left here",
            )),
        }
    }

    /// A list, given what is said of its items.
    fn list(
        &mut self,
        node: NodeRef<'t>,
        inner: Option<&PropertySchema>,
    ) -> Result<Value, Reported> {
        if inner.is_none_or(|inner| wanted(inner) == Wanted::Anything) {
            self.warn_of_words(node);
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
                .expect("a map of one has an entry");
            if let Some(function) = Function::named(entry.name()) {
                return self.call(function, entry, schema);
            }
            self.check_name(entry, schema)?;
        }
        self.entries(node, |name| schema?.of_key(name))
    }

    /// Among texts `no` is one too, rather than a boolean: `[de, no, se]`.
    fn warn_of_words(&mut self, list: NodeRef<'t>) {
        let items = || list.items().into_iter().flatten();
        let is_word = |item: &NodeRef<'t>| matches!(item.kind(), NodeKind::Bool(_));
        if !items().any(|item| is_word(&item)) || !items().any(|item| item.text().is_some()) {
            return;
        }
        for word in items().filter(is_word).filter_map(Misread::of) {
            // The others are told where they are read.
            if !word.surprises(Wanted::Anything) {
                let (source, path) = (self.reporter.source, self.place.text());
                let collector = &mut *self.reporter.collector;
                collector.warning(source, word.position, path, word.message());
            }
        }
    }

    /// A map that is no function, given what is said of each value.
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

    /// Finds what was meant as a function and is none.
    fn check_name(
        &mut self,
        entry: Entry<'t>,
        schema: Option<&PropertySchema>,
    ) -> Result<(), Reported> {
        let name = entry.name();
        let schema = schema.map(|schema| schema.of_only_item().unwrap_or(schema));
        if let Some(Nested::Keys(keys)) = schema.and_then(|schema| schema.nested.as_ref())
            && keys.contains_key(name)
        {
            return Ok(());
        }
        if let Some(instead) = function::replaced_by(name)
            && (name.starts_with("Fn::") || entry.value.text().is_some())
        {
            let message = format!("{name} is a function of CloudFormation; {instead}");
            return Err(self.error(entry.key, message));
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
        if function::misspelt(name).is_none()
            && (takes_map || nearest(name, Function::names()).is_none())
        {
            return Ok(());
        }
        let path = self.place.text();
        Err(self
            .reporter
            .unknown(entry.key, path, "function", name, Function::names()))
    }
}

/// Whether a word or number without quotes stands for the text that is written, not for what YAML makes of it.
fn counts_as_written(node: NodeRef<'_>, schema: Option<&PropertySchema>) -> bool {
    let Some(schema) = schema else { return false };
    if schema.as_written {
        return true;
    }
    let is_other = || match node.kind() {
        NodeKind::Float => true,
        NodeKind::Int => node.number().is_none() || Misread::of(node).is_some(),
        _ => Misread::of(node).is_some(),
    };
    wanted(schema) == Wanted::Text && is_other()
}

/// Every path that a `get_file` in the part names, and where.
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
