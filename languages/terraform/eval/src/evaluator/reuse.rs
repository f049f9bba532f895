//! Reuses the results of expensive subexpressions from the scope's [`Memo`](crate::Memo).

use std::sync::Arc;

use anneal_budget as budget;
use anneal_tf_syntax::{Accessor, AccessorKind, Expr, Traversal};
use anneal_tf_value::Value;

use super::{Context, Evaluation, Evaluator};
use crate::memo::Entry;

/// A subexpression's result is cached only if evaluating it took at least this much work, as
/// counted by [`Evaluator::work`].
const MIN_WORK: usize = 64;

/// Functions whose results must not be cached, because they can differ for the same arguments. The
/// template functions are included because a template may call any other function.
const IMPURE: [&str; 5] = [
    "bcrypt",
    "templatefile",
    "templatestring",
    "timestamp",
    "uuid",
];

/// A subexpression whose result can be cached: `expr` followed by zero or more accessors. For
/// example, `a.*.id` is a `Part` of `a.*.id[count.index]`.
#[derive(Clone, Copy)]
pub(super) struct Part<'a> {
    /// The full expression from which `expr` and `accessors` are borrowed. For example, the owner
    /// of `a.*.id` could be `a.*.id[count.index]`.
    pub(super) owner: &'a Expr,
    pub(super) expr: &'a Expr,
    pub(super) accessors: &'a [Accessor],
}

impl Part<'_> {
    fn address(self) -> usize {
        match self.accessors.last() {
            Some(last) => std::ptr::from_ref(last).addr(),
            None => std::ptr::from_ref(self.expr.kind()).addr(),
        }
    }

    /// Returns the subexpression's references to names that are defined outside of the
    /// subexpression. Returns `None` if the result cannot be cached because an impure function may
    /// be called.
    fn references(self) -> Option<Arc<[Traversal]>> {
        let mut exprs = vec![self.expr];
        let mut pending: Vec<_> = self.accessors.iter().collect();
        while let Some(accessor) = pending.pop() {
            match &accessor.kind {
                AccessorKind::Attr(_) => {}
                AccessorKind::Index(key) => exprs.push(key),
                AccessorKind::Splat(each) => pending.extend(each),
            }
        }
        let calls = exprs.iter().flat_map(|expr| expr.calls());
        let mut names = calls.map(|call| call.name.as_str().trim_start_matches("core::"));
        let references = exprs.iter().flat_map(|expr| expr.traversals());
        (!names.any(|name| IMPURE.contains(&name))).then(|| references.cloned().collect())
    }
}

impl Evaluator<'_> {
    /// Returns the cached result of the subexpression `part` if the values that `part` references
    /// are unchanged. Otherwise, evaluates the subexpression by calling `compute`.
    pub(super) fn reuse(
        &mut self,
        part: Part<'_>,
        compute: impl FnOnce(&mut Self) -> Evaluation,
    ) -> Evaluation {
        // Do not cache results inside a template. The cache is keyed by syntax node, and each call
        // parses the template again, so no entry would ever be reused.
        let (Some(memo), Context::Configuration) = (self.scope.memo(), &self.context) else {
            return compute(self);
        };
        let stored = memo.get(part.address());
        if let Some(entry) = &stored
            && let Some(inputs) = self.inputs(entry.references.as_deref())
            && entry.has_inputs(&inputs)
        {
            return Ok(entry.result.clone());
        }
        let (work, errors) = (self.work, self.error_count);
        let result = compute(self)?;
        if self.work - work >= MIN_WORK && self.error_count == errors {
            // Do not cache the result if the budget ran out, because the value may be incomplete.
            budget::spend(0)?;
            memo.insert(part.address(), self.entry(part, stored.as_deref(), &result));
        }
        Ok(result)
    }

    fn entry(&self, part: Part<'_>, previous: Option<&Entry>, result: &Value) -> Entry {
        let references = previous.map_or_else(|| part.references(), |old| old.references.clone());
        let inputs = self.inputs(references.as_deref());
        Entry {
            _owner: part.owner.clone(),
            references: references.filter(|_| inputs.is_some()),
            inputs: inputs.unwrap_or_default(),
            result: result.clone(),
        }
    }

    /// Returns the current value of each referenced variable or object, or `None` if a lookup
    /// fails. A cached result is valid only while these values are unchanged.
    fn inputs(&self, references: Option<&[Traversal]>) -> Option<Vec<Value>> {
        let references = references?;
        budget::spend(references.len()).ok()?;
        let resolve = |reference: &Traversal| match self.binding(reference.root.as_str()) {
            Some(value) => Some(value.clone()),
            None => Some(self.scope.resolve(reference).ok()?.value),
        };
        references.iter().map(resolve).collect()
    }
}
