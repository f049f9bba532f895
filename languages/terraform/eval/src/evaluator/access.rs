//! References, attributes, indexes and splats.

use anneal_budget as budget;
use anneal_tf_syntax::{Accessor, AccessorKind, Expr, Span, StepKind, Traversal};
use anneal_tf_value::{Error, Refinement, Type, Value, ops};

use super::reuse::Part;
use super::{Context, Evaluation, Evaluator, within_limits};

impl Evaluator<'_> {
    pub(super) fn binding(&self, name: &str) -> Option<&Value> {
        let found = self.bindings.iter().rfind(|(bound, _)| **bound == *name);
        found.map(|(_, value)| value)
    }

    pub(super) fn traversal(&mut self, traversal: &Traversal) -> Evaluation {
        let root = traversal.root.as_str();
        let (mut value, consumed) = match (self.binding(root), &self.context) {
            (Some(value), _) => (value.clone(), 0),
            (None, Context::Template(variables)) => match variables.get(root) {
                Some(value) => (value.clone(), 0),
                None => return Ok(self.fail(&traversal.root.span, missing_variable(root))),
            },
            (None, _) => {
                let resolved = self.scope.resolve(traversal);
                let resolved = resolved.map_err(|error| error.or_at(&traversal.span()))?;
                (resolved.value, resolved.consumed)
            }
        };
        for step in traversal.steps.iter().skip(consumed) {
            budget::spend(1)?;
            let child = match &step.kind {
                StepKind::Attr(name) => ops::get_attr(&value, name),
                StepKind::Index(text) => ops::index(&value, &self.number(text, &step.span)?),
                StepKind::Key(key) => ops::index(&value, &Value::string(&**key)),
            };
            value = self.child(child, &step.span);
        }
        Ok(value)
    }

    pub(super) fn access(&mut self, owner: &Expr, base: &Expr, all: &[Accessor]) -> Evaluation {
        let errors = self.error_count;
        // Evaluate the accessors up to the first splat separately, so that their result can be
        // cached. In `a.*.id[count.index]`, `a.*.id` is the same for all instances.
        let is_splat = |accessor: &Accessor| matches!(accessor.kind, AccessorKind::Splat(_));
        let Some(splat) = all
            .iter()
            .position(is_splat)
            .filter(|at| at + 1 < all.len())
        else {
            let base = self.evaluate(base)?;
            return self.apply(base, all, errors);
        };
        let (accessors, rest) = all.split_at(splat + 1);
        let part = Part {
            owner,
            expr: base,
            accessors,
        };
        let elements = self.reuse(part, |this| {
            let base = this.evaluate(base)?;
            this.apply(base, accessors, errors)
        })?;
        self.apply(elements, rest, errors)
    }

    /// Applies a chain of attribute accesses, indexes and splats to `value`.
    ///
    /// `errors` is `self.error_count` from before `value` was evaluated. A higher count means that
    /// `value` or an earlier accessor has failed. Splats are then skipped, and yield an unknown
    /// value.
    fn apply(&mut self, mut value: Value, accessors: &[Accessor], errors: usize) -> Evaluation {
        for Accessor { kind, span } in accessors {
            budget::spend(1)?;
            value = match kind {
                AccessorKind::Attr(name) => self.child(ops::get_attr(&value, name), span),
                AccessorKind::Index(key) => {
                    let key = self.evaluate(key)?;
                    self.child(ops::index(&value, &key), span)
                }
                AccessorKind::Splat(_) if self.error_count > errors => Value::dynamic(),
                AccessorKind::Splat(each) => self.splat(value, each, span)?,
            };
        }
        Ok(value)
    }

    fn child(&mut self, result: Result<Value, Error>, span: &Span) -> Value {
        result.unwrap_or_else(|error| self.fail(span, error.message))
    }

    fn splat(&mut self, source: Value, each: &[Accessor], span: &Span) -> Evaluation {
        let marks = source.marks();
        let result = match (source.ty().is_sequence(), source.is_null()) {
            (true, true) => {
                let summary = format!("a splat cannot be applied to a null {}", source.ty());
                return Ok(self.fail(span, summary));
            }
            (true, false) => self.splat_sequence(&source, each, span)?,
            (false, true) => Value::tuple([]),
            (false, false) if source.ty().is_dynamic() => Value::dynamic(),
            (false, false) => {
                // A splat wraps a non-sequence in a one-element tuple, but turns null into an empty
                // tuple. If the value may still turn out to be null, the result's type is unknown.
                let has_element = source.is_definitely_not_null();
                let result = self.splat_sequence(&Value::tuple([source]), each, span)?;
                if has_element {
                    result
                } else {
                    Value::dynamic()
                }
            }
        };
        within_limits(result.with_marks(marks), span)
    }

    fn splat_sequence(&mut self, source: &Value, each: &[Accessor], span: &Span) -> Evaluation {
        if let Some(range) = source.refinement() {
            let refinement = Refinement {
                not_null: true,
                ..range.clone()
            };
            let ty = self.splat_type(source.ty(), each)?;
            return Ok(Value::unknown_with(ty, refinement));
        }
        let errors = self.error_count;
        let mut results = Vec::with_capacity(source.items().len());
        budget::spend(source.items().len())?;
        self.add_work(source);
        for item in source.items() {
            results.push(self.apply(item.clone(), each, self.error_count)?);
        }
        if self.error_count > errors {
            return Ok(Value::unknown(self.splat_type(source.ty(), each)?));
        }
        let Some(element) = source.ty().element() else {
            return Ok(Value::tuple(results));
        };
        let mut types = results.iter().map(Value::ty).filter(|ty| !ty.is_dynamic());
        let element = match types.next() {
            Some(first) if types.all(|ty| ty == first) => first.clone(),
            Some(_) => return Ok(self.fail(span, "the results of the splat have different types")),
            None if results.is_empty() => self.element_type(element, each)?,
            None => Type::Dynamic,
        };
        Ok(Value::list(element, results))
    }

    /// Returns the type of a splat over a sequence of type `source`.
    fn splat_type(&mut self, source: &Type, each: &[Accessor]) -> Evaluation<Type> {
        if let Some(element) = source.element() {
            return Ok(Type::list(self.element_type(element, each)?));
        }
        let mut types = Vec::new();
        for element in source.tuple_elements().unwrap_or_default() {
            types.push(self.element_type(element, each)?);
        }
        Ok(Type::tuple(types))
    }

    fn element_type(&mut self, element: &Type, each: &[Accessor]) -> Evaluation<Type> {
        budget::spend(1)?;
        let result = self.apply(Value::unknown(element.clone()), each, self.error_count)?;
        Ok(result.ty().clone())
    }
}

pub(super) fn missing_variable(name: &str) -> String {
    format!("the template uses `{name}`, which is not among the variables passed to the template")
}
