//! Schemas of resource types, which the caller supplies. This module does not depend on providers.

use std::collections::BTreeMap;
use std::rc::Rc;

use serde_json::Value as Json;

use crate::source_stack::SourceStack;

/// The key of the map that wraps binary file contents, as in `{base64: …}`.
pub const BASE64: &str = "base64";

/// The available resource types. The caller builds the catalog from its providers' schemas.
pub trait Catalog {
    /// Returns the schema of the type with exactly this name.
    fn resource_type(&self, name: &str) -> Option<&TypeSchema>;
    /// Returns the names of all types, for spelling suggestions.
    fn type_names(&self) -> Box<dyn Iterator<Item = &str> + '_>;

    /// Loads the provider plugin at an address such as `hashicorp/aws` and adds its types to the
    /// catalog. Returns a description of the selected plugin, which is stored in the provider
    /// configuration so that every engine runs the same plugin.
    fn load_plugin(&self, source: &str, _versions: &str) -> Result<Json, String> {
        Err(format!(
            "cannot load {source}: provider plugins are not available here"
        ))
    }

    /// Returns the type names of the loaded plugins, for spelling suggestions.
    fn plugin_type_names(&self) -> Vec<String> {
        Vec::new()
    }

    /// Looks up a value for the template parameter `name` among the secrets stored in the stack's
    /// namespace.
    fn secret_parameter(&self, _name: &str) -> Option<String> {
        None
    }

    /// Returns the existing stack that `reference` names, or `None` if the template is only being
    /// validated without a cluster.
    fn source_stack(&self, _reference: &str) -> Result<Option<Rc<SourceStack>>, String> {
        Ok(None)
    }
}

/// A catalog backed by a map.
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

/// The properties and attributes of a resource type.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TypeSchema {
    /// The `source` of the providers that implement the type, or `None` for a built-in type.
    pub source: Option<String>,
    /// The declared properties.
    pub properties: BTreeMap<String, PropertySchema>,
    /// The declared attributes.
    pub attributes: BTreeMap<String, AttributeSchema>,
    /// Whether undeclared properties are accepted without validation, as they are for
    /// `OS::Heat::None`.
    pub any_property: bool,
    /// Whether undeclared attributes may be referenced. A command, for example, can output any
    /// attribute.
    pub any_attribute: bool,
    /// Whether the reference id, which `get_resource` returns, is a secret.
    pub secret_reference_id: bool,
    /// Whether resources of this type have no id for `get_resource` to return. If set, using
    /// `get_resource` on such a resource is an error.
    pub no_reference_id: bool,
    /// Rules for implicit dependencies. A rule makes a resource of this type wait for resources of
    /// a given type with a matching property, even without a reference to them.
    pub comes_after: Vec<ComesAfter>,
}

/// A rule that adds dependencies between resources with matching properties.
///
/// Let A be a resource whose type declares this rule, and B any resource of type `type_name`. A
/// depends on B if A's value at path `own` matches B's value at path `others`. Values match if they
/// are the same string or reference the same resource.
///
/// A path starts with a property name. `a.b` selects a map key, `a[].b` selects the key in each
/// list item, and `a|b` selects the first key that is present. `a>b` follows the `get_resource` at
/// `a` and selects `b` in the referenced resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ComesAfter {
    /// The type of the dependency.
    pub type_name: String,
    /// A property path in the dependent resource. Its value is compared with the value at `others`.
    pub own: String,
    /// A property path in the resources of type `type_name`. Its value is compared with the value
    /// at `own`.
    pub others: String,
}

/// The schema of an attribute.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AttributeSchema {
    /// Whether the value must be masked in all output.
    pub secret: bool,
}

/// The schema of a property.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PropertySchema {
    /// The accepted value types. An empty list accepts any value. A value of an accepted type is
    /// left unchanged; any other value is converted to the first type that it can be converted to.
    pub kinds: Vec<Kind>,
    /// Whether the property must be set, unless it has a default.
    pub required: bool,
    /// The default value. The provider applies the default, so definitions do not include it.
    pub default: Option<Json>,
    /// The value that replaces an explicit null. If `None`, null counts as unset.
    pub null: Option<Json>,
    /// The constraints on the value.
    pub constraints: Vec<Constraint>,
    /// The schema of the list items or map values.
    pub nested: Option<Nested>,
    /// Whether the value must be masked in all output.
    pub secret: bool,
    /// Whether an unquoted literal is used as its source text instead of its YAML value, so that
    /// `mode: 0644` is `"0644"` and not 420. Requires [`Kind::String`] in `kinds`.
    pub as_written: bool,
    /// `get_resource` normally yields the id of the referenced resource. In this property,
    /// `get_resource` yields the named attribute instead, if the referenced resource has that
    /// attribute.
    pub reference_attribute: Option<String>,
    /// The error message for a property that is recognized but not supported.
    pub unsupported: Option<String>,
}

impl PropertySchema {
    /// Creates an optional property of the given kind.
    pub fn of(kind: Kind) -> Self {
        Self {
            kinds: vec![kind],
            ..Self::default()
        }
    }

    /// Returns the schema of the list items, if any.
    pub fn item_schema(&self) -> Option<&Self> {
        match self.nested.as_ref()? {
            Nested::Each(items) => Some(items),
            Nested::Keys(_) => None,
        }
    }

    /// Returns the item schema if the property accepts a single map in place of a list of maps.
    pub fn single_item_schema(&self) -> Option<&Self> {
        let item = self.item_schema()?;
        let takes_both = [Kind::List, Kind::Map]
            .iter()
            .all(|kind| self.kinds.contains(kind));
        (takes_both && matches!(item.nested, Some(Nested::Keys(_)))).then_some(item)
    }

    /// Returns the schema of the value under the key `name`, if any.
    pub fn key_schema(&self, name: &str) -> Option<&Self> {
        if let Some(item) = self.single_item_schema() {
            return item.key_schema(name);
        }
        match self.nested.as_ref()? {
            Nested::Each(values) => Some(values),
            Nested::Keys(keys) => keys.get(name),
        }
    }

    /// Returns the schema at a path of keys and indices, if any.
    pub fn at(&self, path: &[String]) -> Option<&Self> {
        path.iter()
            .try_fold(self, |schema, step| schema.key_schema(step))
    }

    /// Returns whether the property accepts binary data as `{base64: …}`.
    pub fn takes_bytes(&self) -> bool {
        let is_only_key =
            |keys: &BTreeMap<String, Self>| keys.len() == 1 && keys.contains_key(BASE64);
        matches!(&self.nested, Some(Nested::Keys(keys)) if is_only_key(keys))
    }

    /// Marks the property as required.
    pub fn required(mut self) -> Self {
        self.required = true;
        self
    }
}

/// The type of a property value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A string. Integers and booleans are converted.
    String,
    /// An integer. Numeric strings are converted.
    Integer,
    /// An integer or float. Numeric strings are converted.
    Number,
    /// A boolean. The strings `true` and `false` are converted.
    Boolean,
    /// A list. A string that contains a JSON array is converted.
    List,
    /// A map. A string that contains a JSON object is converted.
    Map,
    /// Any value, without conversion.
    Any,
}

impl Kind {
    /// Returns the kind's name with its article, for messages.
    pub fn describe(self) -> &'static str {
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

/// The schema of the contents of a list or map.
#[derive(Clone, Debug, PartialEq)]
pub enum Nested {
    /// The schema of every list item, or of every value in a map with arbitrary keys.
    Each(Box<PropertySchema>),
    /// The schemas of a map's declared keys. Other keys are errors.
    Keys(BTreeMap<String, PropertySchema>),
}

/// A constraint on a property or parameter value.
#[derive(Clone, Debug, PartialEq)]
pub enum Constraint {
    /// Bounds on the number of characters in a string, or of items in a list or map.
    Length {
        /// Inclusive lower bound.
        min: Option<u64>,
        /// Inclusive upper bound.
        max: Option<u64>,
    },
    /// Bounds on a number.
    Range {
        /// Inclusive lower bound.
        min: Option<f64>,
        /// Inclusive upper bound.
        max: Option<f64>,
    },
    /// Requires an integer that equals `offset` plus a multiple of `step`.
    Modulo {
        /// The interval between allowed numbers.
        step: i64,
        /// Shifts the allowed numbers. For example, a step of 2 with an offset of 1 allows the odd
        /// numbers.
        offset: i64,
    },
    /// The value, or each item of a list, must be among these values.
    AllowedValues(Vec<Json>),
    /// The whole string matches this regular expression.
    AllowedPattern(String),
    /// A named constraint. The compiler checks those in
    /// [`text_constraints`](crate::text_constraints). The others need an external lookup, which the
    /// caller performs: see [`CustomCheck`](crate::CustomCheck).
    Custom(String),
}
