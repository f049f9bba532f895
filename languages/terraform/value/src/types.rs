//! Defines `Type`, the type of a Terraform value.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use anneal_budget as budget;

/// Maximum size of a type that is free to compare. Comparisons of larger types count against the
/// evaluation budget, unless both are the same allocation.
const MAX_UNCHARGED_SIZE: u32 = 1 << 16;

/// An attribute name or map key. `BTreeMap<Name, _>` can be searched with a `&str`.
pub type Name = Arc<str>;

/// A Terraform type. Cloning takes constant time. Displays as a short phrase such as
/// `list of string` or `object`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Type {
    /// A type that is not determined yet. Written as `any` in a type constraint. Only null and
    /// unknown values can have this type.
    Dynamic,
    /// A boolean.
    Bool,
    /// A [`Number`](crate::Number).
    Number,
    /// A Unicode string.
    String,
    /// An ordered sequence of elements of the same type.
    List(Arc<Type>),
    /// An unordered collection of unique elements of the same type.
    Set(Arc<Type>),
    /// String keys mapped to values of the same type.
    Map(Arc<Type>),
    /// A fixed-length sequence with a type for each element. Dereferences to `Vec<Type>`.
    Tuple(Arc<Composite<Vec<Type>>>),
    /// Named attributes with a type for each. Dereferences to `BTreeMap<Name, Type>`.
    Object(Arc<Composite<BTreeMap<Name, Type>>>),
}

/// The element types of a tuple type or the attribute types of an object type. Also caches
/// properties of the whole type, such as its size and depth.
#[derive(Eq)]
pub struct Composite<T> {
    summary: Summary,
    members: T,
    /// The names of the optional attributes, which conversion sets to null if they are missing.
    /// Only the internal target type of a [`Constraint`](crate::Constraint) has optional
    /// attributes.
    pub(crate) optional: BTreeSet<Name>,
}

/// Cached properties of a whole type tree. Types share subtrees, so computing these properties by
/// traversal could take exponential time.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    pub(crate) size: u32,
    pub(crate) depth: u16,
    has_dynamic: bool,
    has_optional: bool,
}

impl Summary {
    fn enclosing<'a>(members: impl IntoIterator<Item = &'a Type>) -> Self {
        let mut total = Self {
            size: 1,
            ..Self::default()
        };
        for member in members.into_iter().map(Type::summary) {
            total.size = total.size.saturating_add(member.size);
            total.depth = total.depth.max(member.depth.saturating_add(1));
            total.has_dynamic |= member.has_dynamic;
            total.has_optional |= member.has_optional;
        }
        total
    }
}

impl<T: PartialEq> PartialEq for Composite<T> {
    fn eq(&self, other: &Self) -> bool {
        if self.summary != other.summary {
            return false;
        }
        if self.summary.size > MAX_UNCHARGED_SIZE {
            // Charge the comparison of large types to the evaluation budget. `eq` cannot return an
            // error, but an exhausted budget stays exhausted, so the caller's next charge fails.
            let levels = usize::from(self.summary.depth).max(1);
            let _ = budget::spend(self.summary.size as usize / levels / budget::KEYS_PER_STEP);
        }
        self.members == other.members && self.optional == other.optional
    }
}

impl<T> Deref for Composite<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.members
    }
}

impl<T: fmt::Debug> fmt::Debug for Composite<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.members.fmt(f)
    }
}

impl Type {
    /// Creates `list(element)`.
    pub fn list(element: Self) -> Self {
        Self::List(Arc::new(element))
    }

    /// Creates `set(element)`.
    pub fn set(element: Self) -> Self {
        Self::Set(Arc::new(element))
    }

    /// Creates `map(element)`.
    pub fn map(element: Self) -> Self {
        Self::Map(Arc::new(element))
    }

    /// Creates a tuple type.
    pub fn tuple(elements: impl IntoIterator<Item = Self>) -> Self {
        let members: Vec<_> = elements.into_iter().collect();
        Self::Tuple(Arc::new(Composite {
            summary: Summary::enclosing(&members),
            members,
            optional: BTreeSet::new(),
        }))
    }

    /// Creates an object type.
    pub fn object<K: Into<Name>>(attributes: impl IntoIterator<Item = (K, Self)>) -> Self {
        let members = attributes.into_iter().map(|(name, ty)| (name.into(), ty));
        Self::object_with_optional(members.collect(), BTreeSet::new())
    }

    pub(crate) fn object_with_optional(
        members: BTreeMap<Name, Self>,
        optional: BTreeSet<Name>,
    ) -> Self {
        let mut summary = Summary::enclosing(members.values());
        summary.has_optional |= !optional.is_empty();
        Self::Object(Arc::new(Composite {
            summary,
            members,
            optional,
        }))
    }

    pub(crate) fn summary(&self) -> Summary {
        match self {
            Self::Dynamic | Self::Bool | Self::Number | Self::String => Summary {
                size: 1,
                has_dynamic: self.is_dynamic(),
                ..Summary::default()
            },
            Self::List(element) | Self::Set(element) | Self::Map(element) => {
                Summary::enclosing([&**element])
            }
            Self::Tuple(elements) => elements.summary,
            Self::Object(attributes) => attributes.summary,
        }
    }

    /// Returns this type with every optional attribute made required.
    pub(crate) fn without_optional(&self) -> Self {
        match self {
            _ if !self.summary().has_optional => self.clone(),
            Self::Tuple(elements) => Self::tuple(elements.iter().map(Self::without_optional)),
            Self::Object(attributes) => Self::object(
                attributes
                    .iter()
                    .map(|(name, ty)| (name.clone(), ty.without_optional())),
            ),
            _ => self.map_element(Self::without_optional),
        }
    }

    /// Replaces the element type of a list, set or map. Other types are returned unchanged.
    pub(crate) fn map_element(&self, replace: impl FnOnce(&Self) -> Self) -> Self {
        match self {
            Self::List(element) => Self::list(replace(element)),
            Self::Set(element) => Self::set(replace(element)),
            Self::Map(element) => Self::map(replace(element)),
            _ => self.clone(),
        }
    }

    /// Returns the element type of a collection, or the member types of a tuple or object.
    pub(crate) fn members(&self) -> Vec<Self> {
        match self {
            Self::Tuple(elements) => elements.to_vec(),
            Self::Object(attributes) => attributes.values().cloned().collect(),
            _ => self.element().into_iter().cloned().collect(),
        }
    }

    /// Returns `true` for [`Type::Dynamic`].
    pub fn is_dynamic(&self) -> bool {
        matches!(self, Self::Dynamic)
    }

    /// Returns `true` if this type is or contains [`Type::Dynamic`].
    pub fn has_dynamic(&self) -> bool {
        self.summary().has_dynamic
    }

    /// Returns `true` for bool, number and string.
    pub fn is_primitive(&self) -> bool {
        matches!(self, Self::Bool | Self::Number | Self::String)
    }

    /// Returns `true` for lists, sets and maps.
    pub fn is_collection(&self) -> bool {
        self.element().is_some()
    }

    /// Returns `true` for lists, sets and tuples.
    pub fn is_sequence(&self) -> bool {
        matches!(self, Self::List(_) | Self::Set(_) | Self::Tuple(_))
    }

    /// Returns `true` for maps and objects.
    pub fn is_mapping(&self) -> bool {
        matches!(self, Self::Map(_) | Self::Object(_))
    }

    /// Returns the element type of a list, set or map.
    pub fn element(&self) -> Option<&Self> {
        match self {
            Self::List(element) | Self::Set(element) | Self::Map(element) => Some(element),
            _ => None,
        }
    }

    /// Returns the element types of a tuple.
    pub fn tuple_elements(&self) -> Option<&[Self]> {
        match self {
            Self::Tuple(elements) => Some(elements),
            _ => None,
        }
    }

    /// Returns the attribute types of an object.
    pub fn attributes(&self) -> Option<&BTreeMap<Name, Self>> {
        match self {
            Self::Object(attributes) => Some(attributes),
            _ => None,
        }
    }

    /// Returns `true` if this type matches `constraint`. [`Type::Dynamic`] acts as a wildcard in
    /// `constraint`; everything else must be equal.
    pub fn conforms_to(&self, constraint: &Self) -> bool {
        match (self, constraint) {
            (_, Self::Dynamic) => true,
            _ if !constraint.has_dynamic() => self == constraint,
            (Self::List(a), Self::List(b))
            | (Self::Set(a), Self::Set(b))
            | (Self::Map(a), Self::Map(b)) => a.conforms_to(b),
            (Self::Tuple(a), Self::Tuple(b)) => {
                a.len() == b.len() && a.iter().zip(b.iter()).all(|(a, b)| a.conforms_to(b))
            }
            (Self::Object(a), Self::Object(b)) => {
                let mut pairs = a.values().zip(b.values());
                a.keys().eq(b.keys()) && pairs.all(|(a, b)| a.conforms_to(b))
            }
            _ => false,
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Dynamic => f.write_str("any type"),
            Self::Bool => f.write_str("bool"),
            Self::Number => f.write_str("number"),
            Self::String => f.write_str("string"),
            Self::List(element) => write!(f, "list of {element}"),
            Self::Set(element) => write!(f, "set of {element}"),
            Self::Map(element) => write!(f, "map of {element}"),
            Self::Tuple(_) => f.write_str("tuple"),
            Self::Object(_) => f.write_str("object"),
        }
    }
}
