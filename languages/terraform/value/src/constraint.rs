//! Type constraints of variables, with `optional(TYPE, DEFAULT)`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::convert::{convert, unify_values};
use crate::error::Error;
use crate::path::Step;
use crate::types::{Name, Type};
use crate::value::{Data, Entries, Value};

/// A type whose object attributes may be optional and have defaults. Cloning takes constant time.
#[derive(Clone, Debug, PartialEq)]
pub struct Constraint {
    ty: Type,
    /// The type that values are converted to. Same as `ty`, but also records which object
    /// attributes are optional.
    target: Type,
    /// `None` if no attribute at any depth has a default.
    defaults: Option<Arc<Defaults>>,
}

/// The nested constraints of a collection, tuple or object type. Used to find the `optional(TYPE,
/// DEFAULT)` defaults at any depth.
#[derive(Debug, PartialEq)]
enum Defaults {
    Collection(Constraint),
    Tuple(Vec<Constraint>),
    Object(BTreeMap<Name, AttributeConstraint>),
}

/// An attribute in an `object({...})` type constraint, such as `port = optional(number, 80)`.
#[derive(Clone, Debug, PartialEq)]
pub struct AttributeConstraint {
    constraint: Constraint,
    optional: bool,
    default: Option<Value>,
}

impl AttributeConstraint {
    /// Creates an attribute that must be present.
    pub fn required(constraint: Constraint) -> Self {
        Self {
            constraint,
            optional: false,
            default: None,
        }
    }

    /// Creates `optional(TYPE)` or `optional(TYPE, DEFAULT)`. Fails if the default does not
    /// convert.
    pub fn optional(constraint: Constraint, default: Option<Value>) -> Result<Self, Error> {
        let default = default.map(|default| convert(&default, &constraint.target));
        Ok(Self {
            default: default.transpose()?,
            optional: true,
            constraint,
        })
    }
}

impl From<Type> for Constraint {
    fn from(target: Type) -> Self {
        Self::new(target, None)
    }
}

impl Constraint {
    fn new(target: Type, defaults: Option<Defaults>) -> Self {
        Self {
            ty: target.without_optional(),
            target,
            defaults: defaults.map(Arc::new),
        }
    }

    fn collection(kind: fn(Type) -> Type, element: Self) -> Self {
        let target = kind(element.target.clone());
        let has_defaults = element.defaults.is_some();
        Self::new(
            target,
            has_defaults.then_some(Defaults::Collection(element)),
        )
    }

    /// Creates `list(element)`.
    pub fn list(element: Self) -> Self {
        Self::collection(Type::list, element)
    }

    /// Creates `set(element)`.
    pub fn set(element: Self) -> Self {
        Self::collection(Type::set, element)
    }

    /// Creates `map(element)`.
    pub fn map(element: Self) -> Self {
        Self::collection(Type::map, element)
    }

    /// Creates `tuple([…])`.
    pub fn tuple(elements: impl IntoIterator<Item = Self>) -> Self {
        let elements: Vec<_> = elements.into_iter().collect();
        let target = Type::tuple(elements.iter().map(|element| element.target.clone()));
        let has_defaults = elements.iter().any(|element| element.defaults.is_some());
        Self::new(target, has_defaults.then_some(Defaults::Tuple(elements)))
    }

    /// Creates `object({…})`.
    pub fn object<K: Into<Name>>(
        attributes: impl IntoIterator<Item = (K, AttributeConstraint)>,
    ) -> Self {
        let attributes = attributes.into_iter();
        let attributes: BTreeMap<Name, _> = attributes.map(|(name, a)| (name.into(), a)).collect();
        let (mut types, mut optional) = (BTreeMap::new(), BTreeSet::new());
        let mut has_defaults = false;
        for (name, attribute) in &attributes {
            types.insert(name.clone(), attribute.constraint.target.clone());
            optional.extend(attribute.optional.then(|| name.clone()));
            has_defaults |= attribute.default.is_some() || attribute.constraint.defaults.is_some();
        }
        let target = Type::object_with_optional(types, optional);
        Self::new(target, has_defaults.then_some(Defaults::Object(attributes)))
    }

    /// Returns the plain type of the converted values, without the `optional` markers and defaults.
    pub fn ty(&self) -> &Type {
        &self.ty
    }

    /// Replaces missing and null attributes with their defaults, from the outside in, and converts
    /// the result. Missing optional attributes without a default become null.
    pub fn apply(&self, value: &Value) -> Result<Value, Error> {
        let filled = self.fill(value);
        if filled.ty() == &self.ty {
            Ok(filled)
        } else {
            convert(&filled, &self.target)
        }
    }

    /// Returns the JSON type encoding, including the lists of optional attributes.
    pub fn to_json(&self) -> serde_json::Value {
        crate::json::encode_type(&self.target)
    }

    /// Returns the type constraint for the element or attribute that `step` selects. Returns `any`
    /// if the type has no such child.
    pub fn child(&self, step: &Step) -> Self {
        if let Some(child) = self
            .defaults
            .as_deref()
            .and_then(|defaults| defaults.child(step))
        {
            return child.clone();
        }
        let member = match step {
            Step::Index(index) => self.target.tuple_elements().and_then(|all| all.get(*index)),
            Step::Attribute(name) | Step::Key(name) => {
                self.target.attributes().and_then(|all| all.get(name))
            }
        };
        member
            .or(self.target.element())
            .cloned()
            .unwrap_or(Type::Dynamic)
            .into()
    }

    /// Returns `true` if the object attribute `name` may be omitted.
    pub fn is_optional(&self, name: &str) -> bool {
        matches!(&self.target, Type::Object(attributes) if attributes.optional.contains(name))
    }

    /// Returns the `DEFAULT` of an attribute declared as `name = optional(TYPE, DEFAULT)`. Defaults
    /// that are declared inside `TYPE` are not applied to the result.
    pub fn default_of(&self, name: &str) -> Option<&Value> {
        match self.defaults.as_deref()? {
            Defaults::Object(attributes) => attributes.get(name)?.default.as_ref(),
            _ => None,
        }
    }

    /// Returns `true` if an attribute at any depth has a default.
    pub fn has_defaults(&self) -> bool {
        self.defaults.is_some()
    }

    fn fill(&self, value: &Value) -> Value {
        let Some(defaults) = self.defaults.as_deref() else {
            return value.clone();
        };
        let children = value.steps().map(|(step, child)| {
            (defaults.child(&step)).map_or_else(|| child.clone(), |inner| inner.fill(child))
        });
        let filled = if value.as_slice().is_some() {
            rebuild(value, Vec::new(), children.collect())
        } else if let Some(entries) = value.as_entries() {
            let mut entries = entries.keys().cloned().zip(children).collect();
            defaults.insert_into(&mut entries);
            let (names, children) = entries.into_iter().unzip();
            rebuild(value, names, children)
        } else {
            return value.clone();
        };
        filled.with_marks(value.marks())
    }
}

impl Defaults {
    fn child(&self, step: &Step) -> Option<&Constraint> {
        match (self, step) {
            (Self::Collection(element), _) => Some(element),
            (Self::Tuple(elements), Step::Index(index)) => elements.get(*index),
            (Self::Object(attributes), Step::Attribute(name) | Step::Key(name)) => {
                Some(&attributes.get(name)?.constraint)
            }
            _ => None,
        }
    }

    fn insert_into(&self, entries: &mut Entries) {
        let Self::Object(attributes) = self else {
            return;
        };
        for (name, attribute) in attributes {
            let Some(default) = &attribute.default else {
                continue;
            };
            let value = match entries.remove(name).filter(|given| !given.is_null()) {
                None => attribute.constraint.fill(default),
                Some(given) if default.is_null() => given,
                // Even if `given` is unknown, the result cannot be null, because a null would be
                // replaced by the non-null default.
                Some(given) => given.refine_not_null(),
            };
            entries.insert(name.clone(), value);
        }
    }
}

/// Builds a value of the same kind as `original`, or a tuple or object if the children no longer
/// have a common type.
fn rebuild(original: &Value, names: Vec<Name>, children: Vec<Value>) -> Value {
    if children.is_empty() {
        return original.clone();
    }
    let unified = (original.ty().is_collection())
        .then(|| unify_values(&children))
        .flatten()
        .filter(|unified| unified.iter().all(|child| child.ty() == unified[0].ty()))
        .map(|unified| (unified[0].ty().clone(), unified));
    let names = names.into_iter();
    match (original.data(), unified) {
        (Data::List(_), Some((element, children))) => Value::list(element, children),
        (Data::Set(_), Some((element, children))) => Value::set(element, children),
        (Data::Map(_), Some((element, children))) => Value::map(element, names.zip(children)),
        (Data::Map(_) | Data::Object(_), _) => Value::object(names.zip(children)),
        _ => Value::tuple(children),
    }
}
