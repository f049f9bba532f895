//! Implements Rust's `==`, which is exact, and HCL's `==`, whose result may be unknown.

use std::sync::Arc;

use anneal_budget as budget;

use super::{Bound, Data, Refinement, Value};
use crate::types::Type;

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        if self.marks != other.marks {
            return false;
        }
        match (self.data(), other.data()) {
            _ if Arc::ptr_eq(&self.node, &other.node) => true,
            (Data::Number(a), Data::Number(b)) => a.is_equivalent(b),
            // Skip comparing the types: tuples or objects with equal children have equal types.
            (a @ (Data::Tuple(_) | Data::Object(_)), b) => a == b,
            (a, b) => self.ty() == other.ty() && a == b,
        }
    }
}

impl Value {
    /// Implements HCL's `==`, which never converts types. The result may be unknown, and inherits
    /// every mark (such as sensitive) found anywhere in either operand. A comparison with null
    /// reads no nested value, and so inherits only the operands' own marks.
    pub fn equals(&self, other: &Self) -> Self {
        let result = self.known_equals(other);
        let result = result.map_or_else(|| Self::unknown_not_null(Type::Bool), Self::bool);
        result.with_marks(if self.is_null() || other.is_null() {
            self.marks() | other.marks()
        } else {
            self.deep_marks() | other.deep_marks()
        })
    }

    /// Returns the result of [`Value::equals`] without marks, or `None` if the result is unknown.
    pub fn known_equals(&self, other: &Self) -> Option<bool> {
        if let Some(shallow) = self.equals_as_null_or_unknown(other) {
            return shallow;
        }
        let steps = self.size().min(other.size()) / budget::KEYS_PER_STEP;
        if steps > 0 && !Arc::ptr_eq(&self.node, &other.node) {
            // Charge the comparison to the evaluation budget. This method cannot return an error,
            // but an exhausted budget stays exhausted, so the caller's next charge fails.
            let _ = budget::spend(steps);
        }
        let (a, b) = (self.ty(), other.ty());
        if self.has_undecided_type() || other.has_undecided_type() {
            return (!a.conforms_to(b) && !b.conforms_to(a)).then_some(false);
        }
        if a == b {
            self.equals_with_same_type(other)
        } else {
            Some(false)
        }
    }

    /// Handles the cases of `==` in which an operand is null or unknown.
    ///
    /// Returns `Some(Some(result))` if the result is certain, and `Some(None)` if the result is
    /// unknown. Returns `None` if both operands are known and non-null, and so need an ordinary
    /// comparison.
    fn equals_as_null_or_unknown(&self, other: &Self) -> Option<Option<bool>> {
        Some(match (self.data(), other.data()) {
            (Data::Unknown(_), Data::Unknown(_)) => None,
            (Data::Unknown(range), _) => excludes(range, self.ty(), other).then_some(false),
            (_, Data::Unknown(range)) => excludes(range, other.ty(), self).then_some(false),
            (Data::Null, _) | (_, Data::Null) => Some(self.is_null() && other.is_null()),
            _ => return None,
        })
    }

    fn equals_with_same_type(&self, other: &Self) -> Option<bool> {
        match (self.data(), other.data()) {
            _ if self.is_wholly_known() && Arc::ptr_eq(&self.node, &other.node) => Some(true),
            (Data::Number(a), Data::Number(b)) => Some(a.is_equivalent(b)),
            (a @ (Data::Bool(_) | Data::String(_)), b) => Some(a == b),
            (Data::Set(_), _) if !self.is_wholly_known() || !other.is_wholly_known() => None,
            _ if self.items().len() != other.items().len() => Some(false),
            _ if !self.entries().keys().eq(other.entries().keys()) => Some(false),
            _ => {
                let mut results = self.children().zip(other.children()).map(|(a, b)| {
                    (a.equals_as_null_or_unknown(b)).unwrap_or_else(|| a.equals_with_same_type(b))
                });
                if self.ty().is_sequence() {
                    // As in OpenTofu, stop at the first unknown comparison, even if later elements
                    // differ.
                    results.find(|result| *result != Some(true))
                } else {
                    results.min_by_key(|result| (*result != Some(false), *result))
                }
                .unwrap_or(Some(true))
            }
        }
    }

    /// Returns `true` if the value is or contains an unknown value whose type includes
    /// `Type::Dynamic`, so that its final type is not known either.
    fn has_undecided_type(&self) -> bool {
        !self.is_wholly_known()
            && self.ty().has_dynamic()
            && (self.is_unknown() || self.children().any(Self::has_undecided_type))
    }
}

/// Returns `true` if an unknown value can never equal `known`, because `known` does not fit the
/// unknown value's type `ty` or its constraints `range`.
fn excludes(range: &Refinement, ty: &Type, known: &Value) -> bool {
    match known.data() {
        Data::Null => range.not_null,
        _ if !known.ty().conforms_to(ty) => true,
        Data::String(text) => !text.starts_with(&range.prefix),
        Data::Number(number) => {
            let on_open_end = |bound: &Bound| !bound.inclusive && bound.value == *number;
            (range.min.as_ref()).is_some_and(|min| *number < min.value || on_open_end(min))
                || (range.max.as_ref()).is_some_and(|max| *number > max.value || on_open_end(max))
        }
        _ => {
            let (min, max) = known.length_bounds();
            max.is_some_and(|max| max < range.min_length)
                || range.max_length.is_some_and(|limit| min > limit)
        }
    }
}
