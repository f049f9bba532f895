//! Defines `Term`, a partially evaluated expression that may depend on resource attributes.
//!
//! Each term carries an *estimate*: the result of running the ordinary HCL evaluator with all
//! resource attributes unknown. The estimate supplies the term's type, marks and errors. This
//! module only tracks where each part of a result comes from, for example that `[a.id, b.id][0]` is
//! `a.id`.

mod access;
mod conversion;
mod functions;

use std::{collections::BTreeMap, rc::Rc, sync::Arc};

use anneal_definition::budget;
use anneal_tf_value::{Marks, Name, Step, Type, Value, convert};

use crate::operation::{AttributeRef, Machine, Obstacle, Operation};

#[derive(Clone)]
pub(crate) struct Term(Rc<Node>);

struct Node {
    kind: Kind,
    estimate: Value,
    height: usize,
    /// Whether evaluating this term is guaranteed to succeed, whatever the resource attributes turn
    /// out to be.
    is_total: bool,
    /// Whether the type of this value, or of a nested value, is unknown until the apply.
    is_untyped: bool,
    /// Whether a pending operation has a sensitive operand. Which parts of the result are sensitive
    /// can then depend on the other operands.
    has_secret_operand: bool,
}

pub(crate) enum Kind {
    /// A value that is fully known at compile time. `Term::estimate` returns the value.
    Known,
    /// A reference to the whole resource with this name. A term for an attribute is created only
    /// when the attribute is accessed.
    Resource(Arc<str>),
    /// A tuple or a list, with a term for each element. Marks on the whole value, such as
    /// sensitivity, are not copied to the elements.
    Sequence(Vec<Term>),
    /// An object or a map.
    Mapping(BTreeMap<Name, Term>),
    /// An operation to perform during the apply.
    Pending(Operation, Vec<Term>),
    /// A value that cannot be stored, such as an ephemeral value. The `Obstacle` gives the reason.
    /// The enclosing expression may still discard the value, so compilation is blocked only if the
    /// value ends up in a resource or output.
    Blocked(Obstacle),
}

/// Converts a known value to the key of an object.
pub(crate) fn as_key(value: &Value) -> Option<Name> {
    Some(convert(value, &Type::String).ok()?.as_str()?.into())
}

impl From<Value> for Term {
    /// Creates a constant term. `value` must not contain unknown values.
    fn from(value: Value) -> Self {
        Self::new(Kind::Known, value)
    }
}

impl Term {
    fn new(kind: Kind, estimate: Value) -> Self {
        // Ignore an exhausted budget here. The compiler's caller reports that error.
        let _ = budget::spend(1);
        let parts: Vec<&Self> = match &kind {
            Kind::Known | Kind::Resource(_) | Kind::Blocked(_) => Vec::new(),
            Kind::Sequence(parts) | Kind::Pending(_, parts) => parts.iter().collect(),
            Kind::Mapping(parts) => parts.values().collect(),
        };
        let is_total = parts.iter().all(|part| part.0.is_total)
            && match &kind {
                Kind::Pending(Operation::Call { name, .. }, _) => &**name == "sensitive",
                Kind::Pending(operation, _) => {
                    matches!(operation, Operation::Attribute(_) | Operation::Default)
                }
                Kind::Blocked(_) => false,
                _ => true,
            };
        let is_untyped = match &kind {
            Kind::Resource(_) | Kind::Pending(..) | Kind::Blocked(_) => estimate.ty().has_dynamic(),
            _ => parts.iter().any(|part| part.0.is_untyped),
        };
        let has_secret_operand = parts.iter().any(|part| {
            part.0.has_secret_operand
                || (matches!(kind, Kind::Pending(..)) && part.estimate().contains_marks())
        });
        let height = 1 + parts.iter().map(|part| part.height()).max().unwrap_or(0);
        Self(Rc::new(Node {
            kind,
            estimate,
            height,
            is_total,
            is_untyped,
            has_secret_operand,
        }))
    }

    /// Creates a term for a collection or object. `estimate` is its value as far as known at
    /// compile time. Returns a constant if `estimate` is wholly known, and a failure if `estimate`
    /// exceeds the value limits.
    fn composite(kind: Kind, estimate: Value) -> Self {
        match estimate.check_limits() {
            Err(error) => Self::failure(error.to_string()),
            Ok(()) if estimate.is_wholly_known() => estimate.into(),
            Ok(()) => Self::new(kind, estimate),
        }
    }

    /// Creates a reference to the whole resource `name`. `estimate` is an object of the resource's
    /// type in which the attributes are unknown.
    pub(crate) fn resource(name: Arc<str>, estimate: Value) -> Self {
        Self::composite(Kind::Resource(name), estimate)
    }

    pub(crate) fn failure(message: impl Into<String>) -> Self {
        Self::leaf(Operation::Failure(message.into()), Value::dynamic())
    }

    pub(crate) fn blocked(obstacle: Obstacle) -> Self {
        let marks = match obstacle {
            Obstacle::Transient(_) => Marks::EPHEMERAL,
            _ => Marks::NONE,
        };
        Self::new(Kind::Blocked(obstacle), Value::dynamic().with_marks(marks))
    }

    /// Returns a placeholder for an object that the plan does not cover, because the object is
    /// deferred or excluded by `-target`. A block that needs the value is deferred to a later plan.
    pub(crate) fn unplanned(address: &dyn std::fmt::Display) -> Self {
        Self::blocked(Obstacle::Deferred(format!("`{address}` is not planned")))
    }

    pub(crate) fn leaf(operation: Operation, estimate: Value) -> Self {
        Self::new(Kind::Pending(operation, Vec::new()), estimate)
    }

    pub(crate) fn tuple(elements: Vec<Self>) -> Self {
        if let Some(failed) = elements.iter().find(|element| element.is_failure()) {
            return failed.clone();
        }
        let estimate = Value::tuple(elements.iter().map(|element| element.estimate().clone()));
        Self::composite(Kind::Sequence(elements), estimate)
    }

    pub(crate) fn object(attributes: BTreeMap<Name, Self>) -> Self {
        if let Some(failed) = attributes.values().find(|value| value.is_failure()) {
            return failed.clone();
        }
        let estimates = attributes.iter();
        let estimates = estimates.map(|(name, value)| (name.clone(), value.estimate().clone()));
        let estimate = Value::object(estimates);
        Self::composite(Kind::Mapping(attributes), estimate)
    }

    /// Creates the term for `operation` applied to `operands`. Returns a constant or a failure if
    /// the outcome is already known at compile time. Otherwise, the operation is left for the apply
    /// with all its operands, and is not simplified.
    pub(crate) fn apply(operation: Operation, operands: Vec<Self>) -> Self {
        let mut machine = Machine::default();
        let exprs = operands
            .iter()
            .map(|operand| machine.operand(operand.outcome()));
        let exprs = exprs.collect();
        let expr = machine.build(&operation, exprs);
        match expr.map(|expr| machine.run(&expr)) {
            Some(Ok(estimate)) => Self::composite(Kind::Pending(operation, operands), estimate),
            Some(Err(message)) => Self::failure(message),
            None => Self::failure("an operation has the wrong number of operands"),
        }
    }

    /// Creates a term that leaves `operation` to be evaluated during the apply, without attempting
    /// constant folding.
    pub(crate) fn deferred(operation: Operation, operands: Vec<Self>) -> Self {
        Self::new(Kind::Pending(operation, operands), Value::dynamic())
    }

    pub(crate) fn kind(&self) -> &Kind {
        &self.0.kind
    }

    pub(crate) fn estimate(&self) -> &Value {
        &self.0.estimate
    }

    pub(crate) fn has_secret_operand(&self) -> bool {
        self.0.has_secret_operand
    }

    pub(crate) fn height(&self) -> usize {
        self.0.height
    }

    /// Returns the term's memory address, which clones share. The address is unique only until the
    /// term is dropped.
    pub(crate) fn identity(&self) -> usize {
        Rc::as_ptr(&self.0).addr()
    }

    pub(crate) fn known(&self) -> Option<&Value> {
        matches!(self.kind(), Kind::Known).then(|| self.estimate())
    }

    /// Returns the term's compile-time value, which may contain unknown values. Returns the error
    /// message if the term always fails.
    pub(crate) fn outcome(&self) -> Result<Value, String> {
        match self.kind() {
            Kind::Pending(Operation::Failure(message), _) => Err(message.clone()),
            _ => Ok(self.estimate().clone()),
        }
    }

    pub(crate) fn is_failure(&self) -> bool {
        matches!(self.kind(), Kind::Pending(Operation::Failure(_), _))
    }

    /// Returns whether the term is a collection, tuple or object whose elements can be accessed
    /// individually at compile time. Returns `false` for an operation that is left for the apply.
    pub(crate) fn has_parts(&self) -> bool {
        let value = self.estimate();
        !matches!(self.kind(), Kind::Pending(..))
            && (value.as_slice().is_some() || value.as_entries().is_some())
    }

    /// Returns the element or attribute at `step`. The result does not inherit the marks of `self`,
    /// such as sensitivity.
    pub(crate) fn part(&self, step: &Step) -> Option<Self> {
        match (self.kind(), step) {
            (Kind::Known, Step::Index(index)) => {
                self.estimate().items().get(*index).cloned().map(Self::from)
            }
            (Kind::Known, Step::Attribute(name) | Step::Key(name)) => {
                self.estimate().get(name).cloned().map(Self::from)
            }
            (Kind::Sequence(parts), Step::Index(index)) => parts.get(*index).cloned(),
            (Kind::Mapping(parts), Step::Attribute(name) | Step::Key(name)) => {
                parts.get(name).cloned()
            }
            (Kind::Resource(resource), Step::Attribute(name) | Step::Key(name)) => {
                let estimate = self.estimate().get(name)?;
                let attribute = Arc::new(AttributeRef {
                    resource: resource.clone(),
                    attribute: name.clone(),
                    ty: estimate.ty().clone(),
                    sensitive: estimate.marks().sensitive,
                });
                Some(Self::leaf(
                    Operation::Attribute(attribute),
                    estimate.clone(),
                ))
            }
            _ => None,
        }
    }

    /// Returns the elements or attribute values in iteration order. Returns `None` if they are not
    /// individually available at compile time (see [`Self::has_parts`]).
    pub(crate) fn parts(&self) -> Option<Vec<Self>> {
        let steps = self.has_parts().then(|| self.estimate().steps())?;
        steps.map(|(step, _)| self.part(&step)).collect()
    }

    /// Marks the term as sensitive if `marks.sensitive` is set. Other marks are ignored.
    pub(crate) fn marked(self, marks: Marks) -> Self {
        if !marks.sensitive || self.estimate().marks().sensitive || self.is_failure() {
            return self;
        }
        let estimate = self.estimate().clone().with_marks(Marks::SENSITIVE);
        let kind = match self.kind() {
            Kind::Known => Kind::Known,
            Kind::Resource(name) => Kind::Resource(name.clone()),
            Kind::Sequence(parts) => Kind::Sequence(parts.clone()),
            Kind::Mapping(parts) => Kind::Mapping(parts.clone()),
            Kind::Pending(..) | Kind::Blocked(_) => {
                Kind::Pending(Operation::call("sensitive"), vec![self.clone()])
            }
        };
        Self::new(kind, estimate)
    }

    /// Returns `true` unless the term is a constant or is known to fail. A result of
    /// [`Self::apply`] can be simplified further only if this returns `true`.
    fn is_open(&self) -> bool {
        self.known().is_none() && !self.is_failure()
    }
}
