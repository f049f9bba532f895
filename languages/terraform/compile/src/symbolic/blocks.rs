//! Compiles the arguments and nested blocks of an HCL block into resource properties.
//!
//! Arguments and blocks that the source does not set are omitted. Nested blocks become a list, a
//! map keyed by label, or a single object, as in a YAML template. The block was already validated
//! against its schema during planning.

use std::collections::BTreeMap;

use anneal_tf_plan::{argument_constraint, attribute_as_blocks};
use anneal_tf_syntax::{Block as SyntaxBlock, Body, Expr};
use anneal_tf_value::schema::{Attribute, AttributeKind, Block, NestedBlock, Nesting};
use anneal_tf_value::{Marks, Name, Type, Value};

use super::iteration::{Row, Shape};
use super::{Outcome, Site, Symbolic, not_planned};
use crate::late::has_write_only;
use crate::operation::Obstacle;
use crate::term::Term;

const DYNAMIC: &str = "dynamic";

fn is_absent(term: &Term) -> bool {
    term.known().is_some_and(Value::is_null)
}

/// Sets the write-only attributes within the value of a nested attribute to null.
fn without_write_only(attribute: &Attribute, term: Term) -> Term {
    let AttributeKind::Nested {
        nesting,
        attributes,
    } = &attribute.kind
    else {
        return term;
    };
    if !has_write_only(attribute) {
        return term;
    }
    let object = |object: Term| {
        map_parts(&object, |name, part| {
            match name.and_then(|it| attributes.get(it)) {
                Some(nested) if nested.write_only => Value::null(Type::Dynamic).into(),
                Some(nested) => without_write_only(nested, part),
                None => part,
            }
        })
    };
    match nesting {
        Nesting::Single | Nesting::Group => object(term),
        _ => map_parts(&term, |_, item| object(item)),
    }
}

/// Replaces each part of a collection or object. `replace` receives the part's key, if any.
fn map_parts(term: &Term, replace: impl Fn(Option<&str>, Term) -> Term) -> Term {
    let Some(parts) = term.parts() else {
        return if is_absent(term) || term.is_failure() {
            term.clone()
        } else {
            Term::blocked(Obstacle::WRITE_ONLY)
        };
    };
    let replaced = match term.estimate().as_entries() {
        Some(entries) => {
            let entries = entries.keys().zip(parts);
            Term::object(
                entries
                    .map(|(key, it)| (key.clone(), replace(Some(key), it)))
                    .collect(),
            )
        }
        None => Term::tuple(parts.into_iter().map(|it| replace(None, it)).collect()),
    };
    replaced.marked(term.estimate().marks())
}

impl<'a> Symbolic<'a> {
    /// Evaluates a block's arguments and nested blocks, except write-only arguments. For a
    /// `dynamic` block, `marks` are the marks of its `for_each` collection.
    pub(crate) fn body(
        &self,
        site: &Site<'a>,
        body: &Body,
        schema: &Block,
        marks: Marks,
    ) -> Outcome<BTreeMap<Name, Term>> {
        let labels = |name: &str| match schema.blocks.get(name) {
            Some(nested) => Some(usize::from(nested.nesting == Nesting::Map)),
            None => (name == DYNAMIC && !schema.attributes.contains_key(name)).then_some(1),
        };
        let content = body.content(labels, &mut Vec::new());
        let mut members = BTreeMap::new();
        for argument in &content.attributes {
            let attribute = schema.attributes.get(argument.name.as_str());
            let attribute = attribute.ok_or_else(|| not_planned(&argument.name))?;
            let term = self.evaluate(site, &argument.expr)?;
            if is_absent(&term) || attribute.write_only {
                continue;
            }
            let term = without_write_only(attribute, term).convert(&argument_constraint(attribute));
            members.insert(argument.name.name.clone(), term.marked(marks));
        }
        let mut groups = BTreeMap::<&Name, Vec<&SyntaxBlock>>::new();
        for block in &content.blocks {
            let label = block
                .labels
                .first()
                .filter(|_| block.kind.as_str() == DYNAMIC);
            groups
                .entry(&label.unwrap_or(&block.kind).name)
                .or_default()
                .push(block);
        }
        for (name, blocks) in groups {
            let written = schema.attributes.get(&**name).and_then(attribute_as_blocks);
            let nested = written.as_ref().or(schema.blocks.get(&**name));
            let term = self.blocks(site, &blocks, nested.ok_or_else(|| not_planned(name))?)?;
            members.extend(term.map(|term| (name.clone(), term)));
        }
        Ok(members)
    }

    /// Evaluates all nested blocks of a single block type, expanding `dynamic` blocks. Returns
    /// `None` if no block remains after the expansion.
    fn blocks(
        &self,
        site: &Site<'a>,
        blocks: &[&SyntaxBlock],
        schema: &NestedBlock,
    ) -> Outcome<Option<Term>> {
        let mut lists = Vec::new();
        for block in blocks {
            lists.push(match block.kind.as_str() {
                DYNAMIC => self.dynamic(site, block, schema)?,
                _ => {
                    let label = block
                        .labels
                        .first()
                        .map(|label| Value::string(label.as_str()).into());
                    Term::tuple(vec![self.block(
                        site,
                        &block.body,
                        label,
                        schema,
                        Marks::NONE,
                    )?])
                }
            });
        }
        let list = match lists.len() {
            1 => lists.swap_remove(0),
            _ => Term::call("concat", lists, false),
        };
        if list.known().is_some_and(|list| list.items().is_empty()) {
            return Ok(None);
        }
        Ok(Some(match schema.nesting {
            Nesting::List | Nesting::Set => list,
            Nesting::Single | Nesting::Group => Term::call("one", vec![list], false),
            Nesting::Map => Term::call("merge", vec![list], true),
        }))
    }

    /// Evaluates a nested block to an object. If the block has a label, the result is `{ LABEL =
    /// OBJECT }`.
    fn block(
        &self,
        site: &Site<'a>,
        body: &Body,
        label: Option<Term>,
        schema: &NestedBlock,
        marks: Marks,
    ) -> Outcome {
        let object =
            self.deeper(|| Ok(Term::object(self.body(site, body, &schema.block, marks)?)))?;
        Ok(match label {
            Some(label) => super::expression::object(vec![label, object]),
            None => object,
        })
    }

    fn dynamic(&self, site: &Site<'a>, block: &SyntaxBlock, schema: &NestedBlock) -> Outcome {
        let arguments = ["for_each", "iterator", "labels"];
        let content = block
            .body
            .decode(&arguments, &[("content", 0)], &mut Vec::new());
        let (Some(for_each), [body], [kind]) = (
            content.expr("for_each"),
            &content.blocks[..],
            &block.labels[..],
        ) else {
            return Err(not_planned(&block.kind).into());
        };
        let iterator = content.expr("iterator").and_then(Expr::as_keyword);
        let iterator = iterator.unwrap_or_else(|| kind.name.clone());
        let label = content
            .expr("labels")
            .and_then(Expr::as_list)
            .and_then(<[_]>::first);
        let collection = self.evaluate(site, for_each)?;
        let marks = collection.estimate().marks();
        self.iterate(site, collection, Shape::Tuple, &|mut site, key, value| {
            let entry = Term::object([("key".into(), key), ("value".into(), value)].into());
            site.bindings.push((iterator.clone(), entry.marked(marks)));
            let label = label.map(|label| self.evaluate(&site, label)).transpose()?;
            Ok(Row::always(
                None,
                self.block(&site, &body.body, label, schema, marks)?,
            ))
        })
    }
}
