//! What a resource type takes and gives, as the caller tells it. Knows nothing of providers.

use std::collections::BTreeMap;

use serde_json::Value as Json;

/// The key under which bytes that are no text are given.
pub const BASE64: &str = "base64";

/// The resource types that exist. The caller makes it from what its providers say.
pub trait Catalog {
    /// The schema of a type, by its exact name.
    fn resource_type(&self, name: &str) -> Option<&TypeSchema>;
    /// Names of all types, for suggestions.
    fn type_names(&self) -> Box<dyn Iterator<Item = &str> + '_>;

    /// Has a program bring its types, from now on: one that a template's `providers` name by an address such as `hashicorp/aws`.
    /// What is chosen stands in its configuration, so that every engine takes the same. An error says why there is none.
    fn host(&self, source: &str, _versions: &str) -> Result<Json, String> {
        Err(format!(
            "nobody here runs programs that bring resource types, such as {source}"
        ))
    }

    /// Names of the types that such programs have, for suggestions.
    fn hosted_names(&self) -> Vec<String> {
        Vec::new()
    }
}

/// A catalog kept in a map.
#[derive(Clone, Debug, Default)]
pub struct MapCatalog {
    /// Schema by type name.
    pub types: BTreeMap<String, TypeSchema>,
}

impl Catalog for MapCatalog {
    fn resource_type(&self, name: &str) -> Option<&TypeSchema> {
        self.types.get(name)
    }

    fn type_names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        Box::new(self.types.keys().map(String::as_str))
    }
}

/// What one resource type takes and gives.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TypeSchema {
    /// Which providers have it: those that say so in `providers`. None: it is built in.
    pub source: Option<String>,
    /// The properties it knows.
    pub properties: BTreeMap<String, PropertySchema>,
    /// The attributes it reports.
    pub attributes: BTreeMap<String, AttributeSchema>,
    /// Properties not listed are taken too, as they come (`OS::Heat::None`).
    pub any_property: bool,
    /// Attributes not listed may be asked for too (a command prints what it likes).
    pub any_attribute: bool,
    /// The reference id (what `get_resource` gives) is a secret.
    pub secret_reference_id: bool,
    /// There is nothing that `get_resource` could give.
    pub no_reference_id: bool,
    /// What comes before a resource of this type although it refers to nothing of it.
    pub comes_after: Vec<ComesAfter>,
}

/// Every resource of a type comes first if it says the same at one place as this resource at another. Values are the same if
/// they are the same text, or refer to the same resource.
///
/// A place is a key in the properties, `a.b` a key in a map, `a[].b` one in each map of a list, `a|b` whichever of two names is
/// there, and `a>b` the place b in the resource that `get_resource` refers to at a.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ComesAfter {
    /// The other's type.
    pub type_name: String,
    /// The place in this resource.
    pub own: String,
    /// The place in the other one.
    pub others: String,
}

/// One attribute of a type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AttributeSchema {
    /// Masked wherever it is shown.
    pub secret: bool,
}

/// One property of a type.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PropertySchema {
    /// Kinds it may have, tried in order; none means any. A value that is of one of them already stays as
    /// it is, else the first kind that it can be read as wins.
    pub kinds: Vec<Kind>,
    /// It must be given, unless it has a default.
    pub required: bool,
    /// What the provider takes if it is not given. Not put into definitions: the provider does that.
    pub default: Option<Json>,
    /// What a null says that is written out; none: the same as if it were not there.
    pub null: Option<Json>,
    /// What its value must satisfy.
    pub constraints: Vec<Constraint>,
    /// What is inside a list or a map.
    pub nested: Option<Nested>,
    /// Masked wherever it is shown.
    pub secret: bool,
    /// An unquoted literal is taken as the text that was written, not as the number YAML makes of it
    /// (`mode: 0644` is `"0644"`, not 420). Needs [`Kind::String`] among the kinds.
    pub as_written: bool,
    /// The attribute that `get_resource` gives it, where the other resource has that, in place of its id.
    pub whole: Option<String>,
    /// Why it is refused though it is known (a property that means nothing here).
    pub refused: Option<String>,
}

impl PropertySchema {
    /// A property of one kind, optional.
    pub fn of(kind: Kind) -> Self {
        Self {
            kinds: vec![kind],
            ..Self::default()
        }
    }

    /// What it says of the items of a list; none if nothing.
    pub fn of_items(&self) -> Option<&Self> {
        match self.nested.as_ref()? {
            Nested::Each(items) => Some(items),
            Nested::Keys(_) => None,
        }
    }

    /// What it says of a map that stands where a list of maps may: that map is the only item. None if a map is not taken so.
    pub fn of_only_item(&self) -> Option<&Self> {
        let item = self.of_items()?;
        let takes_both = [Kind::List, Kind::Map]
            .iter()
            .all(|kind| self.kinds.contains(kind));
        (takes_both && matches!(item.nested, Some(Nested::Keys(_)))).then_some(item)
    }

    /// What it says of what stands under a key; none if nothing.
    pub fn of_key(&self, name: &str) -> Option<&Self> {
        if let Some(item) = self.of_only_item() {
            return item.of_key(name);
        }
        match self.nested.as_ref()? {
            Nested::Each(values) => Some(values),
            Nested::Keys(keys) => keys.get(name),
        }
    }

    /// What is at the end of a way of keys and indices into it; none if it says nothing of that.
    pub fn at(&self, path: &[String]) -> Option<&Self> {
        path.iter()
            .try_fold(self, |schema, step| schema.of_key(step))
    }

    /// Whether it takes what is in a file that is no text, as `{base64: …}`.
    pub fn takes_bytes(&self) -> bool {
        let is_only_key =
            |keys: &BTreeMap<String, Self>| keys.len() == 1 && keys.contains_key(BASE64);
        matches!(&self.nested, Some(Nested::Keys(keys)) if is_only_key(keys))
    }

    /// The same, required.
    pub fn required(mut self) -> Self {
        self.required = true;
        self
    }
}

/// What kind of value a property has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Text; integers and booleans are turned into it.
    String,
    /// A whole number; text of one is turned into it.
    Integer,
    /// Any number; text of one is turned into it.
    Number,
    /// true or false; text of one is turned into it.
    Boolean,
    /// A list; JSON text of one is turned into it.
    List,
    /// A map; JSON text of one is turned into it.
    Map,
    /// Anything, as it comes.
    Any,
}

impl Kind {
    /// The kind in words, with article.
    pub fn in_words(self) -> &'static str {
        match self {
            Self::String => "a string",
            Self::Integer => "an integer",
            Self::Number => "a number",
            Self::Boolean => "a boolean",
            Self::List => "a list",
            Self::Map => "a map",
            Self::Any => "anything",
        }
    }
}

/// What is inside a list or a map.
#[derive(Clone, Debug, PartialEq)]
pub enum Nested {
    /// Every item of a list, every value of a map whose keys are free.
    Each(Box<PropertySchema>),
    /// The keys of a map that are known; others are errors.
    Keys(BTreeMap<String, PropertySchema>),
}

/// What a value must satisfy. The same for properties and for parameters.
#[derive(Clone, Debug, PartialEq)]
pub enum Constraint {
    /// Characters of a string, items of a list or map.
    Length {
        /// At least.
        min: Option<u64>,
        /// At most.
        max: Option<u64>,
    },
    /// A number, both ends included.
    Range {
        /// At least.
        min: Option<f64>,
        /// At most.
        max: Option<f64>,
    },
    /// A whole number that is `offset` more than a multiple of `step`.
    Modulo {
        /// Distance of allowed numbers.
        step: i64,
        /// The first of them.
        offset: i64,
    },
    /// One of these; every item of a list.
    AllowedValues(Vec<Json>),
    /// The whole string matches this regular expression.
    AllowedPattern(String),
    /// The text is an address or the like, if it is one of [`text_constraints`](crate::text_constraints); else there is such a thing
    /// outside, which only the caller can ask: see [`CustomCheck`](crate::CustomCheck).
    Custom(String),
}
