//! Compiles `for` expressions. If the collection's length or keys are known, the loop is unrolled.
//! Otherwise, the loop is stored in the body and evaluated during the apply.

use std::collections::BTreeMap;

use anneal_tf_syntax::{Diagnostic, For};
use anneal_tf_value::{Marks, Name, Type, Value, convert};

use super::{Interruption, Outcome, Site, Symbolic};
use crate::operation::{MAX_LEVELS, Operation};
use crate::term::{Term, as_key};

/// A single iteration of a `for` expression: its `if` condition, key and value.
pub(super) struct Row {
    pub(super) condition: Term,
    /// The key in `{for ... : KEY => VALUE}`. `None` if the `for` expression builds a tuple.
    pub(super) key: Option<Term>,
    pub(super) value: Term,
}

impl Row {
    pub(super) fn always(key: Option<Term>, value: Term) -> Self {
        Self {
            condition: Value::bool(true).into(),
            key,
            value,
        }
    }

    /// Builds a `for` expression over `collection` that is evaluated during the apply. The
    /// condition, key and value of `self` form the loop body.
    fn over(self, collection: Term, level: usize, group: bool) -> Term {
        let operands = [collection, self.condition, self.value]
            .into_iter()
            .chain(self.key);
        Term::deferred(Operation::For { level, group }, operands.collect())
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Shape {
    Tuple,
    Object,
    Groups,
}

fn truth(condition: &Term) -> Option<bool> {
    convert(condition.known()?, &Type::Bool).ok()?.as_bool()
}

fn variable(level: usize, is_key: bool) -> Term {
    Term::leaf(Operation::Variable { level, is_key }, Value::dynamic())
}

/// Builds the tuple or object that a `for` expression yields from its evaluated iterations, `rows`.
/// Returns `None` if an `if` condition or a key is not known at compile time.
fn collect_known(rows: &[Row], shape: Shape) -> Option<Term> {
    let mut marks = Marks::NONE;
    let mut elements = Vec::new();
    let mut groups = BTreeMap::<Name, Vec<Term>>::new();
    for row in rows {
        marks |= row.condition.estimate().marks();
        match (truth(&row.condition)?, &row.key) {
            (false, _) => {}
            (true, None) => elements.push(row.value.clone()),
            (true, Some(key)) => {
                marks |= key.estimate().marks();
                groups
                    .entry(as_key(key.known()?)?)
                    .or_default()
                    .push(row.value.clone());
            }
        }
    }
    let entries = groups.into_iter().map(|(key, mut values)| match shape {
        Shape::Groups => (key, Term::tuple(values)),
        _ if values.len() > 1 => (key, Term::failure("the `for` expression repeats a key")),
        _ => (key, values.swap_remove(0)),
    });
    let result = match shape {
        Shape::Tuple => Term::tuple(elements),
        _ => Term::object(entries.collect()),
    };
    Some(result.marked(marks))
}

/// Builds the result of an unrolled `for` expression when some `if` conditions or keys are not
/// known until the apply.
///
/// With one `Row` per iteration, the result is equivalent to `concat(cond0 ? [value0] : [], cond1 ?
/// [value1] : [], ...)`. This expression depends only on the attributes that the iterations use,
/// not on the whole collection.
fn collect_pending(rows: Vec<Row>, shape: Shape, level: usize) -> Term {
    let lists = rows.into_iter().map(|mut row| {
        if let Some(key) = row.key.take() {
            row.value = Term::tuple(vec![key, row.value]);
        }
        row.over(Value::tuple([Value::bool(true)]).into(), level, false)
    });
    let list = Term::deferred(Operation::call("concat"), lists.collect());
    if shape == Shape::Tuple {
        return list;
    }
    let [key, value] = [0_u64, 1].map(|at| variable(level, false).index(Value::number(at)));
    Row::always(Some(key), value).over(list, level, shape == Shape::Groups)
}

impl<'a> Symbolic<'a> {
    pub(super) fn for_expression(&self, site: &Site<'a>, each: &For) -> Outcome {
        let shape = match (&each.key, each.group) {
            (None, _) => Shape::Tuple,
            (Some(_), false) => Shape::Object,
            (Some(_), true) => Shape::Groups,
        };
        let collection = self.evaluate(site, &each.collection)?;
        let marks = collection.estimate().marks();
        let result = self.iterate(site, collection, shape, &|mut site, key, element| {
            site.bindings
                .extend(each.key_var.clone().map(|name| (name, key)));
            site.bindings.push((each.value_var.clone(), element));
            let mut row = Row::always(None, Value::null(Type::Dynamic).into());
            if let Some(condition) = &each.condition {
                row.condition = self.evaluate(&site, condition)?;
            }
            if truth(&row.condition) == Some(false) {
                row.key = each.key.as_ref().map(|_| Value::string("").into());
                return Ok(row);
            }
            row.key = each
                .key
                .as_ref()
                .map(|key| self.evaluate(&site, key))
                .transpose()?;
            row.value = self.evaluate(&site, &each.value)?;
            Ok(row)
        })?;
        // Replace the error message for a sensitive collection. Iteration variables are not marked
        // sensitive, so the original message could reveal an element.
        Ok(if result.is_failure() && marks.sensitive {
            Term::failure("the expression failed for an element of a sensitive collection")
        } else {
            result.marked(marks)
        })
    }

    /// Builds the result of a loop over `collection`, where `row` evaluates the loop body.
    ///
    /// If the elements can be listed, calls `row` with the key and the value of each element.
    /// Otherwise, calls `row` once with symbolic variables, and stores the loop for evaluation
    /// during the apply.
    pub(super) fn iterate(
        &self,
        site: &Site<'a>,
        collection: Term,
        shape: Shape,
        row: &dyn Fn(Site<'a>, Term, Term) -> Outcome<Row>,
    ) -> Outcome {
        let level = site.level;
        if level + 1 >= MAX_LEVELS {
            let summary = format!("`for` expressions are nested {MAX_LEVELS} levels deep");
            return Err(Diagnostic::error(summary).into());
        }
        let Some(parts) = collection.parts() else {
            if collection.is_failure() {
                return Ok(collection);
            }
            if collection.known().is_some() {
                return Ok(Term::failure("the value is not a collection"));
            }
            let mut inner = site.clone();
            inner.level += 1;
            return match row(inner, variable(level, true), variable(level, false)) {
                Err(Interruption::NeedsElements) => {
                    let planned = self.planned(
                        site,
                        &collection,
                        "a `for` expression that calls a file, provider or random function",
                    )?;
                    match planned.known() {
                        Some(_) => self.iterate(site, planned, shape, row),
                        None => Ok(planned),
                    }
                }
                row => Ok(row?.over(collection, level, shape == Shape::Groups)),
            };
        };
        let mut rows = Vec::new();
        for ((key, _), element) in collection.estimate().pairs().zip(parts) {
            let mut inner = site.clone();
            inner.position.push(rows.len());
            let row = row(inner, key.into(), element)?;
            if row.condition.is_failure() {
                return Ok(row.condition);
            }
            rows.push(row);
        }
        Ok(collect_known(&rows, shape).unwrap_or_else(|| collect_pending(rows, shape, level)))
    }
}
