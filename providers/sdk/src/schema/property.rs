//! The schemas of individual properties and attributes.

use serde::Serialize;
use serde_json::Value;

/// The type of a property or attribute value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// A string. Numbers and booleans are converted to strings.
    String,
    /// An integer, or a string that contains an integer.
    Integer,
    /// A number, or a string that contains a number.
    Number,
    /// A boolean, or a string that Heat accepts as a boolean, such as `yes`.
    Boolean,
    /// A list.
    List,
    /// A map.
    Map,
    /// A file mode in octal notation, such as `0644`.
    Mode,
    /// Any value.
    Any,
}

/// The effect of changing a property.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum OnChange {
    /// The object is updated in place.
    InPlace,
    /// The object is replaced.
    Replace,
    /// The effect depends on other properties, as explained in the type's description.
    Depends,
}

/// A restriction on a value in addition to its kind.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Constraint {
    /// A number within these inclusive bounds.
    Range {
        /// Lower bound.
        min: Option<f64>,
        /// Upper bound.
        max: Option<f64>,
    },
    /// A length, in characters or items, within these inclusive bounds.
    Length {
        /// Lower bound.
        min: Option<usize>,
        /// Upper bound.
        max: Option<usize>,
    },
    /// A value from this set. For a list, the constraint applies to each item.
    AllowedValues(Vec<Value>),
    /// A constraint that a provider checks against the external system, such as `nova.flavor`.
    /// Schema validation skips this constraint; see
    /// [`Provider::check_constraint`](crate::Provider::check_constraint).
    Custom(String),
}

/// The schema of the contents of a list or map.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Nested {
    /// A map that may only contain these keys.
    Keys(Vec<PropertySchema>),
    /// A list or map in which every value has one of these kinds.
    EachOf(Vec<Kind>),
    /// A list of maps that may only contain these keys.
    ListOfKeys(Vec<PropertySchema>),
}

/// The schema of a property, or of a key in a nested map.
#[derive(Clone, Debug, Serialize)]
pub struct PropertySchema {
    /// The property name.
    pub name: String,
    /// A description for users.
    pub description: String,
    /// The accepted kinds of value.
    pub kinds: Vec<Kind>,
    /// Whether the property must be set.
    pub required: bool,
    /// The value used if the property is not set.
    pub default: Option<Value>,
    /// The value to use when the property is explicitly null. If `None`, null is equivalent to
    /// omitting the property.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub null: Option<Value>,
    /// The constraints that the value must satisfy.
    pub constraints: Vec<Constraint>,
    /// The schema of the contents of a list or map value.
    pub nested: Option<Nested>,
    /// The effect of changing the property.
    pub update: OnChange,
    /// Whether the value is secret.
    pub secret: bool,
    /// The template function `get_resource` normally returns the id of the referenced resource.
    /// Inside this property, the function returns the attribute named here instead, if the resource
    /// has that attribute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub whole: Option<String>,
    /// If set, the property is recognized but unsupported, and is rejected with this message.
    pub refused: Option<String>,
}

/// The schema of an attribute.
#[derive(Clone, Debug, Serialize)]
pub struct AttributeSchema {
    /// The attribute name.
    pub name: String,
    /// A description for users.
    pub description: String,
    /// The kind of the value.
    pub kind: Kind,
    /// Whether the value is secret.
    pub secret: bool,
    /// The property that this attribute is derived from, such as the input of a digest. If the
    /// property is secret, the attribute is too, even though it does not contain the value
    /// verbatim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub computed_from: Option<String>,
}

impl PropertySchema {
    /// Creates an optional property that is updated in place.
    pub fn new(name: &str, kinds: &[Kind], description: &str) -> Self {
        Self {
            name: name.to_owned(),
            description: description.to_owned(),
            kinds: kinds.to_vec(),
            required: false,
            default: None,
            null: None,
            constraints: Vec::new(),
            nested: None,
            update: OnChange::InPlace,
            secret: false,
            whole: None,
            refused: None,
        }
    }

    /// Marks the property as required.
    #[must_use]
    pub fn required(mut self) -> Self {
        self.required = true;
        self
    }

    /// Sets the default value.
    #[must_use]
    pub fn default(mut self, value: impl Into<Value>) -> Self {
        self.default = Some(value.into());
        self
    }

    /// Sets the effect of changing the property.
    #[must_use]
    pub fn on_change(mut self, update: OnChange) -> Self {
        self.update = update;
        self
    }

    /// Marks the value as secret.
    #[must_use]
    pub fn secret(mut self) -> Self {
        self.secret = true;
        self
    }

    /// Changes how the template function `get_resource` is evaluated inside this property. If the
    /// referenced resource has `attribute`, the function returns that attribute instead of the
    /// resource's id.
    #[must_use]
    pub fn whole(mut self, attribute: &str) -> Self {
        self.whole = Some(attribute.to_owned());
        self
    }

    /// Marks the property as unsupported, so that validation rejects it with `reason`.
    #[must_use]
    pub fn refused(mut self, reason: &str) -> Self {
        self.refused = Some(reason.to_owned());
        self
    }

    /// Adds a constraint.
    #[must_use]
    pub fn constraint(mut self, constraint: Constraint) -> Self {
        self.constraints.push(constraint);
        self
    }

    /// Restricts the value to one of the given strings.
    #[must_use]
    pub fn words(self, words: &[&str]) -> Self {
        self.constraint(Constraint::AllowedValues(
            words.iter().map(|word| Value::from(*word)).collect(),
        ))
    }

    /// Restricts the value to numbers greater than or equal to `min`.
    #[must_use]
    pub fn at_least(self, min: f64) -> Self {
        self.constraint(Constraint::Range {
            min: Some(min),
            max: None,
        })
    }

    /// Sets the schema of the contents of a list or map value.
    #[must_use]
    pub fn nested(mut self, nested: Nested) -> Self {
        self.nested = Some(nested);
        self
    }
}

impl AttributeSchema {
    /// Creates a non-secret attribute.
    pub fn new(name: &str, kind: Kind, description: &str) -> Self {
        Self {
            name: name.to_owned(),
            description: description.to_owned(),
            kind,
            secret: false,
            computed_from: None,
        }
    }

    /// Marks the attribute as derived from `property`, which makes it secret whenever the property
    /// is.
    #[must_use]
    pub fn computed_from(mut self, property: &str) -> Self {
        self.computed_from = Some(property.to_owned());
        self
    }

    /// Marks the value as secret.
    #[must_use]
    pub fn secret(mut self) -> Self {
        self.secret = true;
        self
    }
}
