//! `for` expressions.

use std::collections::BTreeMap;

use anneal_tf_syntax::{Diagnostic, Expr, For, Span, quote};
use anneal_tf_value::{MAX_SIZE, Marks, Name, Type, Value};

use super::{Evaluation, Evaluator, convert_required, within_limits};

/// Estimated memory for each element that a `for` expression produces, excluding values nested
/// inside the element.
const BYTES_PER_ELEMENT: usize = 128;

const CONDITION: &str = "the `if` condition";

/// The result of a `for` expression so far.
#[derive(Default)]
struct ForAccumulator {
    elements: Vec<Value>,
    groups: BTreeMap<Name, Vec<Value>>,
    size: usize,
    marks: Marks,
    /// Whether the key or `if` condition of any iteration was unknown or invalid. If so, the
    /// elements of the `for` expression's result cannot be determined.
    undecided: bool,
}

impl ForAccumulator {
    fn finish(self, each: &For) -> Value {
        let groups = self.groups.into_iter();
        let value = match each.key {
            _ if self.undecided => Value::dynamic(),
            None => Value::tuple(self.elements),
            Some(_) if each.group => {
                Value::object(groups.map(|(key, all)| (key, Value::tuple(all))))
            }
            Some(_) => Value::object(groups.map(|(key, mut all)| (key, all.swap_remove(0)))),
        };
        value.with_marks(self.marks)
    }
}

impl Evaluator<'_> {
    pub(super) fn iterate(&mut self, each: &For, span: &Span) -> Evaluation {
        let collection = self.evaluate(&each.collection)?;
        if !self.is_iterable(&collection, each.collection.span()) {
            return Ok(Value::dynamic());
        }
        let outer = self.bindings.len();
        let names = each.key_var.iter().chain([&each.value_var]);
        let placeholders = names.map(|name| (name.clone(), Value::dynamic()));
        self.bindings.extend(placeholders);
        let had_error = self.first_error.is_some();
        let result = self.collect(each, &collection);
        self.bindings.truncate(outer);
        if !had_error && !collection.marks().is_empty() {
            self.hide_reason(span);
        }
        within_limits(result?, span)
    }

    fn is_iterable(&mut self, collection: &Value, span: &Span) -> bool {
        let ty = collection.ty();
        if collection.is_null() {
            self.fail(span, "cannot iterate over null");
        } else if ty.is_primitive() {
            self.fail(span, format!("cannot iterate over a {ty}"));
        }
        !(collection.is_null() || ty.is_primitive() || ty.is_dynamic())
    }

    /// Replaces the recorded error with a generic message. The iteration variables of a sensitive
    /// collection are not marked sensitive, so the original message could reveal an element.
    fn hide_reason(&mut self, span: &Span) {
        if let Some(error) = &mut self.first_error {
            // A span in another source points into a template. The template's text could itself be
            // a sensitive element, so drop the span to keep the error from quoting that text.
            error.span.take_if(|own| own.source() != span.source());
            error.span.get_or_insert_with(|| span.clone());
            error.summary = "the expression failed for an element of a sensitive collection".into();
            error.detail = "To see the hidden error message, wrap the collection in \
                 `nonsensitive`."
                .into();
        }
    }

    fn collect(&mut self, each: &For, collection: &Value) -> Evaluation {
        // Check the condition once before iterating, so that a condition that can never be valid is
        // an error even if the collection is empty.
        let mut marks = collection.marks();
        if let Some(condition) = &each.condition {
            let span = condition.span();
            let trial = self.checked(condition)?;
            let trial = trial.and_then(|value| self.require(&value, &Type::Bool, CONDITION, span));
            match trial {
                None => return Ok(Value::dynamic()),
                Some(trial) if collection.is_unknown() => marks |= trial.marks(),
                Some(_) => {}
            }
        }
        let mut collected = ForAccumulator {
            marks,
            undecided: collection.is_unknown(),
            ..ForAccumulator::default()
        };
        for (key, element) in collection.pairs() {
            let slots = self.bindings.iter_mut().rev().map(|(_, slot)| slot);
            let values = [Some(element.clone()), each.key_var.as_ref().map(|_| key)];
            (slots.zip(values.into_iter().flatten())).for_each(|(slot, value)| *slot = value);
            self.collect_element(each, &mut collected)?;
        }
        Ok(collected.finish(each))
    }

    fn collect_element(&mut self, each: &For, collected: &mut ForAccumulator) -> Evaluation<()> {
        if let Some(condition) = &each.condition {
            let include = self.decide(condition, &Type::Bool, CONDITION, collected)?;
            if include.as_ref().and_then(Value::as_bool) != Some(true) {
                return Ok(());
            }
        }
        let mut key = None;
        if let Some(expr) = &each.key {
            key = self.decide(expr, &Type::String, "an object key", collected)?;
            if key.is_none() {
                return Ok(());
            }
        }
        let value = self.evaluate(&each.value)?;
        self.insert(each, key, value, collected)
    }

    /// Evaluates the key or the `if` condition of a `for` expression, and converts the value to
    /// `ty`. If the value is unknown or invalid, sets `collected.undecided` and returns `None`.
    fn decide(
        &mut self,
        expr: &Expr,
        ty: &Type,
        role: &str,
        collected: &mut ForAccumulator,
    ) -> Evaluation<Option<Value>> {
        let value = self.evaluate(expr)?;
        collected.marks |= value.marks();
        if value.is_known() {
            match convert_required(&value, ty, role) {
                Ok(value) => return Ok(Some(value)),
                Err(_) if collected.undecided => {}
                Err(summary) => drop(self.fail(expr.span(), summary)),
            }
        }
        collected.undecided = true;
        Ok(None)
    }

    fn insert(
        &mut self,
        each: &For,
        key: Option<Value>,
        value: Value,
        collected: &mut ForAccumulator,
    ) -> Evaluation<()> {
        self.allocate(BYTES_PER_ELEMENT)?;
        collected.size += value.size();
        if collected.size > MAX_SIZE {
            let summary = format!("the result of the `for` expression exceeds {MAX_SIZE} parts");
            return Err(Diagnostic::error(summary).at(each.value.span()).into());
        }
        let Some((key, expr)) = key.zip(each.key.as_ref()) else {
            collected.elements.push(value);
            return Ok(());
        };
        let name = key.as_str().unwrap_or_default();
        let group = collected.groups.entry(name.into()).or_default();
        if group.is_empty() || each.group {
            group.push(value);
            return Ok(());
        }
        let summary = if key.marks().is_empty() {
            format!(
                "the `for` expression produces the key {} twice",
                quote(name)
            )
        } else {
            "the `for` expression produces a sensitive key twice".to_owned()
        };
        let error = Diagnostic::error(summary)
            .with_detail("Make the keys unique, or add `...` after the value to group by key.");
        self.report(Some(Box::new(error.at(expr.span()))));
        Ok(())
    }
}
