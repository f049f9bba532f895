//! Type conversion of partially evaluated expressions (`Term`). Collections are converted element
//! by element, so that each reference in a list remains individually accessible.

use anneal_tf_value::{Constraint, Step, Type, Value};

use super::{Kind, Term};
use crate::operation::Operation;

impl Term {
    pub(crate) fn convert(self, constraint: &Constraint) -> Self {
        let is_unchanged = constraint.ty().is_dynamic() || constraint.ty() == self.estimate().ty();
        if self.is_failure() || (is_unchanged && !constraint.has_defaults()) {
            return self;
        }
        let estimate = match constraint.apply(self.estimate()) {
            Ok(estimate) if estimate.is_wholly_known() => return estimate.into(),
            Ok(estimate) => estimate,
            Err(error) => return Self::failure(error.to_string()),
        };
        let part = |step: &Step| {
            let inner = constraint.child(step);
            let part = self.part(step)?;
            let default = match step {
                Step::Attribute(name) | Step::Key(name) => constraint.default_of(name),
                Step::Index(_) => None,
            };
            Some(part.or_default(default).convert(&inner))
        };
        let structured = self.has_parts().then(|| Self::assemble(&estimate, part));
        structured.flatten().unwrap_or_else(|| {
            let operation = Operation::Convert(constraint.clone());
            Self::new(Kind::Pending(operation, vec![self]), estimate)
        })
    }

    /// Replaces null with `default`, if given.
    pub(crate) fn or_default(self, default: Option<&Value>) -> Self {
        match default.filter(|default| !default.is_null()) {
            Some(default) if self.estimate().is_null() => default.clone().into(),
            Some(default) if self.is_open() && !self.estimate().is_definitely_not_null() => {
                // `self` may turn out to be null during the apply, so the result could be either
                // value. If their types differ, the result's type is unknown.
                let estimate = if default.ty() == self.estimate().ty() {
                    self.estimate().clone()
                } else {
                    Value::dynamic().with_marks(self.estimate().marks())
                };
                let operands = vec![self, default.clone().into()];
                Self::new(Kind::Pending(Operation::Default, operands), estimate)
            }
            _ => self,
        }
    }

    /// Converts `self` to the type of `estimate`, and marks the result sensitive if `estimate` is
    /// sensitive.
    ///
    /// Used when an expression is simplified to one of its operands, such as `true ? a : b` to `a`.
    /// The operand must then take the type of the whole expression. `estimate` is that expression's
    /// value, as far as known at compile time.
    pub(super) fn fit(self, estimate: &Value) -> Self {
        if estimate.is_wholly_known() {
            estimate.clone().into()
        } else {
            self.convert(&estimate.ty().clone().into())
                .marked(estimate.marks())
        }
    }

    /// Builds a term with the same shape as `estimate`. `part` supplies the term for each element
    /// that is not wholly known.
    ///
    /// Returns `None` if the shape depends on unknown values. That applies to a set, whose order
    /// depends on its elements, and to a collection whose element type is not known yet.
    pub(super) fn assemble(estimate: &Value, part: impl Fn(&Step) -> Option<Self>) -> Option<Self> {
        if estimate.is_unknown() || matches!(estimate.ty(), Type::Set(_)) {
            return None;
        }
        let parts = estimate.steps().map(|(step, expected)| {
            if expected.is_wholly_known() {
                Some(expected.clone().into())
            } else {
                Some(part(&step)?.fit(expected)).filter(|part| !part.is_failure())
            }
        });
        let parts: Vec<Self> = parts.collect::<Option<_>>()?;
        if estimate.ty().is_collection() && parts.iter().any(|part| part.0.is_untyped) {
            return None;
        }
        // The elements may now be known more precisely than in the original `estimate`, so rebuild
        // `estimate` from them.
        let mut estimates = parts.iter().map(Self::estimate);
        let estimate = estimate.map_children(|_, old| estimates.next().unwrap_or(old).clone());
        let kind = match estimate.as_entries() {
            Some(entries) => Kind::Mapping(entries.keys().cloned().zip(parts).collect()),
            None => Kind::Sequence(parts),
        };
        Some(Self::composite(kind, estimate))
    }
}
