//! Resolves attribute accesses, indexes, splats and conditionals at compile time, where the
//! selected part is already known.

use anneal_tf_value::{Constraint, Step, Type, Value, convert};

use super::{Kind, Term, as_key};
use crate::operation::{Hop, Operation};

fn count_keys(hops: &[Hop]) -> usize {
    let counts = hops.iter().map(|hop| match hop {
        Hop::Attribute(_) => 0,
        Hop::Index => 1,
        Hop::Splat(each) => count_keys(each),
    });
    counts.sum()
}

impl Term {
    /// Applies a chain of attribute accesses, indexes and splats (`hops`) to the term. `keys`
    /// supplies the key of each [`Hop::Index`] in order, including the indexes inside splats.
    pub(crate) fn access(mut self, hops: &[Hop], mut keys: &[Self]) -> Self {
        for hop in hops {
            let hop = std::slice::from_ref(hop);
            let own;
            (own, keys) = keys.split_at(count_keys(hop).min(keys.len()));
            self = match &hop[0] {
                Hop::Splat(each) => self.splat(each, own),
                _ => None,
            }
            .unwrap_or_else(|| self.select(hop, own));
        }
        self
    }

    pub(crate) fn index(self, key: Value) -> Self {
        self.select(&[Hop::Index], &[key.into()])
    }

    fn select(&self, hop: &[Hop], keys: &[Self]) -> Self {
        // A splat over many module instances takes this path once for each.
        if let (Kind::Mapping(parts), [Hop::Attribute(name)]) = (self.kind(), hop)
            && self.estimate().marks().is_empty()
            && let Some(part) = parts.get(name)
            && matches!(part.kind(), Kind::Pending(Operation::Attribute(_), _))
        {
            return part.clone();
        }
        let operands = std::iter::once(self).chain(keys).cloned().collect();
        let result = Self::apply(Operation::Access(hop.to_vec()), operands);
        let step = match (hop, keys) {
            ([Hop::Attribute(name)], _) => Some(Step::Attribute(name.clone())),
            ([Hop::Index], [key]) => self.step_for(key),
            _ => None,
        };
        match step.and_then(|step| self.part(&step)) {
            Some(part) if result.is_open() => part.fit(result.estimate()),
            _ => result,
        }
    }

    /// Interprets the `key` in `self[key]` as a map key or a list index, depending on the type of
    /// `self`. Returns `None` if `key` is unknown or cannot be converted.
    pub(super) fn step_for(&self, key: &Self) -> Option<Step> {
        Some(if self.estimate().ty().is_mapping() {
            Step::Key(as_key(key.known()?)?)
        } else {
            Step::Index(key.integer()?.try_into().ok()?)
        })
    }

    pub(super) fn integer(&self) -> Option<i64> {
        convert(self.known()?, &Type::Number)
            .ok()?
            .as_number()?
            .to_i64()
    }

    fn splat(&self, each: &[Hop], keys: &[Self]) -> Option<Self> {
        let elements = match self.kind() {
            Kind::Sequence(parts) => parts.as_slice(),
            Kind::Resource(_) | Kind::Mapping(_) => std::slice::from_ref(self),
            Kind::Known | Kind::Pending(..) | Kind::Blocked(_) => return None,
        };
        let results = elements
            .iter()
            .map(|element| element.clone().access(each, keys));
        let mut result = Self::tuple(results.collect());
        if matches!(self.estimate().ty(), Type::List(_)) {
            result = result.convert(&Constraint::list(Type::Dynamic.into()));
        }
        Some(result.marked(self.estimate().marks()))
    }

    pub(crate) fn conditional(condition: Self, then: Self, otherwise: Self) -> Self {
        let decided = condition
            .known()
            .and_then(|value| convert(value, &Type::Bool).ok());
        let operands = vec![condition, then.clone(), otherwise.clone()];
        let result = Self::apply(Operation::Conditional, operands);
        let (chosen, other) = match decided.as_ref().and_then(Value::as_bool) {
            Some(true) if result.is_open() => (then, otherwise),
            Some(false) if result.is_open() => (otherwise, then),
            _ => return result,
        };
        // The condition is known, so the result could be simplified to the chosen arm. However,
        // both arms determine the type of a conditional. Simplify only if the other arm cannot
        // change that type during the apply.
        let is_settled = !(chosen.0.is_untyped || other.0.is_untyped)
            || *chosen.estimate().ty() == Type::String
            || other.is_failure()
            || (other.estimate().is_null() && other.estimate().ty().is_dynamic());
        if is_settled {
            chosen.fit(result.estimate())
        } else {
            result
        }
    }
}
