//! Values: construction and inspection.

mod equality;
mod marks;
mod order;
mod refinement;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use icu_normalizer::ComposingNormalizerBorrowed;

use crate::error::Error;
use crate::number::Number;
use crate::path::{Path, Step};
use crate::types::{Name, Type};
pub use marks::Marks;
pub use refinement::{Bound, Refinement};

/// Maximum nesting depth of a value or type. Operations on values recurse once per level.
pub const MAX_DEPTH: usize = 128;
/// Maximum [`Value::size`]. Large enough for a list of 100,000 resource instances with 300 nested
/// values each.
pub const MAX_SIZE: usize = 32 << 20;
/// Number of string bytes per unit of [`Value::size`]. Makes long strings count as more work.
const BYTES_PER_PART: usize = 32;

/// The entries of a map or the attributes of an object, in byte order of their keys.
pub type Entries = BTreeMap<Name, Value>;

/// A typed Terraform value.
///
/// Accessors ignore marks, and the children that they return do not inherit the marks of their
/// parent. The operations in [`ops`](crate::ops) propagate marks.
///
/// `==` is exact: types, marks and refinements must match, and an unknown equals an unknown. The
/// language's `==` is [`Value::equals`]. `Debug` hides marked parts.
#[derive(Clone)]
pub struct Value {
    node: Arc<Node>,
    marks: Marks,
}

struct Node {
    ty: Type,
    data: Data,
    size: u32,
    wholly_known: bool,
    /// Union of the marks of all descendants.
    inner_marks: Marks,
}

/// The content of a [`Value`].
#[derive(Clone, Debug, PartialEq)]
pub enum Data {
    /// A null of any type.
    Null,
    /// A value that is not known until apply.
    Unknown(Box<Refinement>),
    /// A boolean.
    Bool(bool),
    /// A number.
    Number(Number),
    /// A string in Unicode normalization form C.
    String(String),
    /// The elements of a list.
    List(Vec<Value>),
    /// The elements of a set, in iteration order. Marks such as sensitivity are stored on the set
    /// as a whole, never on its elements.
    Set(Vec<Value>),
    /// The elements of a tuple.
    Tuple(Vec<Value>),
    /// The entries of a map.
    Map(Entries),
    /// The attributes of an object.
    Object(Entries),
}

impl Value {
    fn new(ty: Type, data: Data) -> Self {
        let mut size = match &data {
            Data::String(text) => 1 + text.len() / BYTES_PER_PART,
            _ => 1,
        };
        let mut wholly_known = !matches!(data, Data::Unknown(_));
        let mut inner_marks = Marks::NONE;
        for child in data.children() {
            size = size.saturating_add(child.size());
            wholly_known &= child.is_wholly_known();
            inner_marks |= child.deep_marks();
        }
        let node = Node {
            ty,
            data,
            size: u32::try_from(size).unwrap_or(u32::MAX),
            wholly_known,
            inner_marks,
        };
        Self {
            node: Arc::new(node),
            marks: Marks::NONE,
        }
    }

    /// Creates a null. The literal `null` has the type [`Type::Dynamic`].
    pub fn null(ty: Type) -> Self {
        Self::new(ty, Data::Null)
    }

    /// Creates an unknown value without refinements.
    pub fn unknown(ty: Type) -> Self {
        Self::new(ty, Data::Unknown(Box::default()))
    }

    /// Creates an unknown value of unknown type.
    pub fn dynamic() -> Self {
        Self::unknown(Type::Dynamic)
    }

    /// Creates a boolean.
    pub fn bool(value: bool) -> Self {
        Self::new(Type::Bool, Data::Bool(value))
    }

    /// Creates a number.
    pub fn number(value: impl Into<Number>) -> Self {
        Self::new(Type::Number, Data::Number(value.into()))
    }

    /// Creates a string, normalized to NFC.
    pub fn string(text: impl Into<String>) -> Self {
        let mut text = text.into();
        if let Cow::Owned(normalized) = to_nfc(&text) {
            text = normalized;
        }
        Self::new(Type::String, Data::String(text))
    }

    /// Creates a tuple.
    pub fn tuple(elements: impl IntoIterator<Item = Self>) -> Self {
        let elements: Vec<_> = elements.into_iter().collect();
        let ty = Type::tuple(elements.iter().map(|element| element.ty().clone()));
        Self::new(ty, Data::Tuple(elements))
    }

    /// Creates an object. Names are normalized to NFC. If a name occurs more than once, the last
    /// value wins.
    pub fn object<K: Into<Name>>(attributes: impl IntoIterator<Item = (K, Self)>) -> Self {
        Self::from_entries(normalize_keys(attributes))
    }

    /// Creates an object from attributes whose names are already normalized.
    pub(crate) fn from_entries(attributes: Entries) -> Self {
        let types = attributes.iter();
        let ty = Type::object(types.map(|(name, value)| (name.clone(), value.ty().clone())));
        Self::new(ty, Data::Object(attributes))
    }

    /// Creates an object like [`Value::object`], but shares `ty` if the attributes have exactly
    /// that type. Sharing saves memory and makes type comparisons take constant time.
    pub fn object_like<K: Into<Name>>(
        ty: &Type,
        attributes: impl IntoIterator<Item = (K, Self)>,
    ) -> Self {
        let attributes = normalize_keys(attributes);
        let actual = attributes.iter().map(|(name, value)| (name, value.ty()));
        match ty {
            Type::Object(types) if types.optional.is_empty() && types.iter().eq(actual) => {
                Self::new(ty.clone(), Data::Object(attributes))
            }
            _ => Self::from_entries(attributes),
        }
    }

    /// Creates a list. The caller ensures that every element has the type `element`; to unify
    /// elements of different types, [`convert`](crate::convert()) a tuple instead.
    pub fn list(element: Type, elements: impl IntoIterator<Item = Self>) -> Self {
        let elements = elements.into_iter().map(|value| value.typed_as(&element));
        let data = Data::List(elements.collect());
        Self::new(Type::list(element), data)
    }

    /// Creates a set: sorts the elements, removes duplicates, and moves their marks to the set. The
    /// caller ensures that every element has the type `element`.
    pub fn set(element: Type, elements: impl IntoIterator<Item = Self>) -> Self {
        let mut marks = Marks::NONE;
        let unmarked = elements.into_iter().map(|value| {
            marks |= value.deep_marks();
            value.unmark_deep().0.typed_as(&element)
        });
        let data = Data::Set(order::canonical(unmarked.collect()));
        Self::new(Type::set(element), data).with_marks(marks)
    }

    /// Creates a map. The caller ensures that every value has the type `element`.
    pub fn map<K: Into<Name>>(element: Type, entries: impl IntoIterator<Item = (K, Self)>) -> Self {
        let entries = entries.into_iter();
        let entries = normalize_keys(entries.map(|(key, value)| (key, value.typed_as(&element))));
        Self::new(Type::map(element), Data::Map(entries))
    }

    /// Sets the type of an untyped null or unknown value to `ty`, so that the value fits in a
    /// collection of `ty`. Other values are returned unchanged.
    fn typed_as(self, ty: &Type) -> Self {
        if self.ty().is_dynamic() && !ty.is_dynamic() {
            Self::new(ty.clone(), self.data().clone()).with_marks(self.marks)
        } else {
            self
        }
    }

    /// Returns the type.
    pub fn ty(&self) -> &Type {
        &self.node.ty
    }

    /// Returns the value's content as an enum, for use in a `match`.
    pub fn data(&self) -> &Data {
        &self.node.data
    }

    /// Returns `true` if the value is known to be null.
    pub fn is_null(&self) -> bool {
        matches!(self.data(), Data::Null)
    }

    /// Returns `true` unless the value as a whole is unknown. Parts may still be unknown.
    pub fn is_known(&self) -> bool {
        !self.is_unknown()
    }

    /// Returns `true` if the value as a whole is unknown.
    pub fn is_unknown(&self) -> bool {
        matches!(self.data(), Data::Unknown(_))
    }

    /// Returns `true` if no part of the value is unknown. Takes constant time.
    pub fn is_wholly_known(&self) -> bool {
        self.node.wholly_known
    }

    /// Returns the content of a known, non-null boolean.
    pub fn as_bool(&self) -> Option<bool> {
        match self.data() {
            Data::Bool(value) => Some(*value),
            _ => None,
        }
    }

    /// Returns the content of a known, non-null number.
    pub fn as_number(&self) -> Option<&Number> {
        match self.data() {
            Data::Number(number) => Some(number),
            _ => None,
        }
    }

    /// Returns the content of a known, non-null string.
    pub fn as_str(&self) -> Option<&str> {
        match self.data() {
            Data::String(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the elements of a known, non-null list, set or tuple.
    pub fn as_slice(&self) -> Option<&[Self]> {
        match self.data() {
            Data::List(items) | Data::Set(items) | Data::Tuple(items) => Some(items),
            _ => None,
        }
    }

    /// Returns the entries of a known, non-null map or object.
    pub fn as_entries(&self) -> Option<&Entries> {
        match self.data() {
            Data::Map(entries) | Data::Object(entries) => Some(entries),
            _ => None,
        }
    }

    /// Returns the elements of a list, set or tuple, or an empty slice for any other value.
    pub fn items(&self) -> &[Self] {
        self.as_slice().unwrap_or_default()
    }

    /// Returns the entries of a map or object, or an empty map for any other value.
    pub fn entries(&self) -> &Entries {
        static NONE: Entries = Entries::new();
        self.as_entries().unwrap_or(&NONE)
    }

    /// Returns the entry `name` of a map or object, if present.
    pub fn get(&self, name: &str) -> Option<&Self> {
        self.as_entries()?.get(name)
    }

    /// Returns the child at `step`, if present. Attribute and key steps are interchangeable.
    pub fn child(&self, step: &Step) -> Option<&Self> {
        match step {
            Step::Attribute(name) | Step::Key(name) => self.get(name),
            Step::Index(index) => self.items().get(*index),
        }
    }

    /// Returns the part at `path`, if present.
    pub fn at(&self, path: &Path) -> Option<&Self> {
        path.0.iter().try_fold(self, Self::child)
    }

    /// Iterates over the direct children.
    pub fn children(&self) -> impl Iterator<Item = &Self> {
        self.data().children()
    }

    /// Iterates over the direct children, each with its index, key or attribute name.
    pub fn steps(&self) -> impl Iterator<Item = (Step, &Self)> {
        let step = match self.data() {
            Data::Map(_) => Step::Key,
            _ => Step::Attribute,
        };
        let items = self.items().iter().enumerate();
        let entries = self.entries().iter();
        (items.map(|(index, item)| (Step::Index(index), item)))
            .chain(entries.map(move |(name, value)| (step(name.clone()), value)))
    }

    /// Iterates over keys and elements as a `for` expression does. The key is the index in a list
    /// or tuple, the element in a set, and the name in a map or object.
    pub fn pairs(&self) -> impl Iterator<Item = (Self, &Self)> {
        let is_set = matches!(self.data(), Data::Set(_));
        self.steps().map(move |(step, child)| match step {
            Step::Index(_) if is_set => (child.clone(), child),
            Step::Index(index) => (Self::number(index), child),
            Step::Attribute(name) | Step::Key(name) => (Self::string(&*name), child),
        })
    }

    /// Rebuilds the value with each direct child replaced, keeping the marks of the value itself.
    /// In a list, set or map, all replacements must have the same type.
    #[must_use]
    pub fn map_children(&self, mut replace: impl FnMut(Step, &Self) -> Self) -> Self {
        let children: Vec<_> = self.steps().map(|(step, old)| replace(step, old)).collect();
        let Some(first) = children.first() else {
            return self.clone();
        };
        let typed = children.iter().find(|child| !child.ty().is_dynamic());
        let element = typed.unwrap_or(first).ty().clone();
        let keys = self.entries().keys().cloned();
        let rebuilt = match self.data() {
            Data::List(_) => Self::list(element, children),
            Data::Set(_) => Self::set(element, children),
            Data::Map(_) => Self::map(element, keys.zip(children)),
            Data::Object(_) => Self::object_like(self.ty(), keys.zip(children)),
            _ => Self::tuple(children),
        };
        rebuilt.with_marks(self.marks)
    }

    /// Returns the value with every unknown part replaced by a null of the same type.
    #[must_use]
    pub fn unknown_as_null(&self) -> Self {
        match self.data() {
            _ if self.is_wholly_known() => self.clone(),
            Data::Unknown(_) => Self::null(self.ty().clone()).with_marks(self.marks),
            _ => self.map_children(|_, child| child.unknown_as_null()),
        }
    }

    /// Estimates the work needed to traverse the value, as the number of nested values. A shared
    /// value counts once per occurrence, and a long string counts as several values. Takes constant
    /// time.
    pub fn size(&self) -> usize {
        self.node.size as usize
    }

    /// Fails if the value exceeds [`MAX_DEPTH`] or [`MAX_SIZE`]. Constructors cannot fail, so code
    /// that nests untrusted values must call this on each result. Does not traverse the value.
    pub fn check_limits(&self) -> Result<(), Error> {
        let ty = self.ty().summary();
        if usize::from(ty.depth) > MAX_DEPTH {
            return Err(too_deep());
        }
        check_size(self.size().max(ty.size as usize))
    }
}

impl Data {
    fn children(&self) -> impl Iterator<Item = &Value> {
        let (items, entries) = match self {
            Self::List(items) | Self::Set(items) | Self::Tuple(items) => (&items[..], None),
            Self::Map(entries) | Self::Object(entries) => (&[][..], Some(entries)),
            _ => (&[][..], None),
        };
        let values = entries.into_iter().flat_map(Entries::values);
        items.iter().chain(values)
    }
}

pub(crate) fn too_deep() -> Error {
    Error::new(format!(
        "the value is nested more than {MAX_DEPTH} levels deep; use a flatter structure"
    ))
}

fn check_size(size: usize) -> Result<(), Error> {
    if size > MAX_SIZE {
        Err(Error::new(format!(
            "the value has more than {MAX_SIZE} parts; use a smaller value"
        )))
    } else {
        Ok(())
    }
}

fn normalize_keys<K: Into<Name>>(entries: impl IntoIterator<Item = (K, Value)>) -> Entries {
    let normalize = |(key, value): (K, Value)| {
        let key: Name = key.into();
        match to_nfc(&key) {
            Cow::Owned(normalized) => (normalized.into(), value),
            Cow::Borrowed(_) => (key, value),
        }
    };
    entries.into_iter().map(normalize).collect()
}

/// Normalizes `text` to Unicode NFC.
pub fn to_nfc(text: &str) -> Cow<'_, str> {
    if text.is_ascii() {
        Cow::Borrowed(text)
    } else {
        ComposingNormalizerBorrowed::new_nfc().normalize(text)
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.data() {
            _ if !self.marks.is_empty() => write!(f, "Marked({:?}, {})", self.marks, self.ty()),
            Data::Null => write!(f, "Null({:?})", self.ty()),
            Data::Unknown(refinement) => write!(f, "Unknown({:?}, {refinement:?})", self.ty()),
            data => data.fmt(f),
        }
    }
}

impl From<bool> for Value {
    fn from(value: bool) -> Self {
        Self::bool(value)
    }
}

impl From<Number> for Value {
    fn from(value: Number) -> Self {
        Self::number(value)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::string(text)
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::string(text)
    }
}
