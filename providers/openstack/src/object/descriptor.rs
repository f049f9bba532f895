//! Static descriptors of resource types: the REST collection of each type and the mapping from
//! properties to request fields. `object.rs` defines the operations.

use std::collections::BTreeSet;

use anneal_provider_core::value::as_text;
use anneal_provider_core::{Failure, FailureClass, Kind, TypeSchema, Values, physical_name};
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::find::ReferenceKind;
use crate::cloud::listing::Collection;
use crate::object::Call;
use crate::object::status::Status;
use crate::object::tag::{TagLocation, add_within_limit};

/// Describes how a resource type maps to a REST collection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TypeDescriptor {
    pub(crate) type_name: &'static str,
    pub(crate) collection: Collection,
    /// Where the ownership tag is stored.
    pub(crate) tag: TagLocation,
    /// How the object reports readiness. `None` if the object is ready as soon as it is created.
    pub(crate) status: Option<Status>,
    /// Properties that are renamed or converted in requests. All other properties are sent
    /// unchanged.
    pub(crate) fields: &'static [Field],
    /// Pairs of attribute name and object field, for attributes whose names differ.
    pub(crate) attributes: &'static [(&'static str, &'static str)],
}

impl TypeDescriptor {
    /// Creates a descriptor for a simple type. Its objects have no status, and each property or
    /// attribute maps to the API field of the same name.
    pub(crate) const fn plain(
        type_name: &'static str,
        collection: Collection,
        tag: TagLocation,
    ) -> Self {
        Self {
            type_name,
            collection,
            tag,
            status: None,
            fields: &[],
            attributes: &[],
        }
    }

    /// Returns whether a failed object still accepts updates. Designate reports `ERROR` while a
    /// name server is unreachable, and keeps retrying.
    pub(crate) fn recovers_from_failure(&self) -> bool {
        self.collection.service == Service::Dns
    }
}

/// Maps a property to a request field.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Field {
    pub(crate) property: &'static str,
    /// Name of the field in the request body.
    pub(crate) field: &'static str,
    pub(crate) conversion: Conversion,
}

/// How a property's value is converted for a request body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Conversion {
    /// The value is sent unchanged.
    Value,
    /// The name, or each name in a list, is resolved to an ID.
    IdOf(ReferenceKind),
    /// An empty string is sent as null. Other values are sent unchanged.
    EmptyIsNull,
    /// The value is a map whose entries become top-level fields.
    Entries,
    /// The property is skipped, because the resource type handles it separately.
    Custom,
}

impl Field {
    pub(crate) const fn renamed(property: &'static str, field: &'static str) -> Self {
        let conversion = Conversion::Value;
        Self {
            property,
            field,
            conversion,
        }
    }

    pub(crate) const fn id_of(
        property: &'static str,
        field: &'static str,
        named: ReferenceKind,
    ) -> Self {
        let conversion = Conversion::IdOf(named);
        Self {
            property,
            field,
            conversion,
        }
    }

    pub(crate) const fn or_null(property: &'static str) -> Self {
        let (field, conversion) = (property, Conversion::EmptyIsNull);
        Self {
            property,
            field,
            conversion,
        }
    }

    pub(crate) const fn entries(property: &'static str) -> Self {
        let (field, conversion) = (property, Conversion::Entries);
        Self {
            property,
            field,
            conversion,
        }
    }

    pub(crate) const fn custom(property: &'static str) -> Self {
        let (field, conversion) = (property, Conversion::Custom);
        Self {
            property,
            field,
            conversion,
        }
    }
}

/// Returns the `id` field of an object, or fails if the field is missing.
pub(crate) fn id(object: &Value) -> Result<&str, Failure> {
    object["id"].as_str().ok_or_else(|| {
        Failure::unknown_outcome(
            FailureClass::Permanent,
            "the service's response has no object ID",
        )
    })
}

/// The properties to include in a request body. `None` selects all properties.
pub(crate) type PropertyFilter<'a> = Option<&'a BTreeSet<String>>;

/// Returns whether `wanted` selects the property `name`.
pub(crate) fn is_wanted(wanted: PropertyFilter<'_>, name: &str) -> bool {
    wanted.is_none_or(|wanted| wanted.contains(name))
}

/// Converts the properties named in `wanted` to request fields. Converts all properties if `wanted`
/// is `None`.
pub(crate) async fn fields(
    call: &Call<'_>,
    descriptor: &TypeDescriptor,
    properties: &Values,
    wanted: PropertyFilter<'_>,
) -> Result<Values, Failure> {
    let mut body = Values::new();
    // Templates use an empty string for an unset parameter. Omit such values on creation, except
    // for Neutron, which accepts them.
    let is_unset = |value: &Value| {
        wanted.is_none() && descriptor.collection.service != Service::Network && *value == ""
    };
    for (name, value) in properties {
        if !is_wanted(wanted, name) || is_unset(value) {
            continue;
        }
        let field = descriptor
            .fields
            .iter()
            .find(|field| field.property == name);
        let (to, conversion) = field.map_or((name.as_str(), Conversion::Value), |field| {
            (field.field, field.conversion)
        });
        match conversion {
            Conversion::Value => {
                body.insert(to.to_owned(), value.clone());
            }
            Conversion::EmptyIsNull => {
                let value = value.clone();
                body.insert(to.to_owned(), if value == "" { Value::Null } else { value });
            }
            Conversion::IdOf(named) => {
                body.insert(to.to_owned(), resolve_ids(call, named, value).await?);
            }
            Conversion::Entries => body.extend(value.as_object().cloned().unwrap_or_default()),
            Conversion::Custom => {}
        }
    }
    Ok(body)
}

/// Returns the request fields that clear the properties removed from the template.
pub(crate) fn cleared_fields(
    schema: &TypeSchema,
    descriptor: &TypeDescriptor,
    properties: &Values,
    changed: &BTreeSet<String>,
) -> Values {
    let removed = changed
        .iter()
        .filter(|name| !properties.contains_key(*name));
    removed
        .filter_map(|name| {
            let field = descriptor
                .fields
                .iter()
                .find(|field| field.property == name);
            let (to, conversion) = field.map_or((name.as_str(), Conversion::Value), |field| {
                (field.field, field.conversion)
            });
            let kinds = &schema.property(name)?.kinds;
            let empty = match conversion {
                Conversion::Value if kinds.contains(&Kind::String) => json!(""),
                Conversion::Value | Conversion::IdOf(_) if kinds.contains(&Kind::List) => json!([]),
                Conversion::Value if kinds.contains(&Kind::Map) => json!({}),
                Conversion::IdOf(_) | Conversion::EmptyIsNull => Value::Null,
                // No empty value exists that would clear such a field (a number, for example). Omit
                // the field, so the object keeps its current value.
                Conversion::Value | Conversion::Entries | Conversion::Custom => return None,
            };
            Some((to.to_owned(), empty))
        })
        .collect()
}

/// Resolves a name, or each name in a list, to an ID.
pub(crate) async fn resolve_ids(
    call: &Call<'_>,
    named: ReferenceKind,
    value: &Value,
) -> Result<Value, Failure> {
    Ok(match value {
        Value::String(reference) if !reference.is_empty() => {
            call.cloud.resolve_name(named, reference).await?.into()
        }
        Value::Array(items) => {
            let mut ids = Vec::with_capacity(items.len());
            for item in items {
                let reference = item.as_str().unwrap_or_default();
                ids.push(Value::from(
                    call.cloud.resolve_name(named, reference).await?,
                ));
            }
            ids.into()
        }
        other => other.clone(),
    })
}

/// Collects the items of a JSON array as a set of strings.
pub(crate) fn string_set(list: Option<&Value>) -> BTreeSet<String> {
    let items = list.and_then(Value::as_array).into_iter().flatten();
    items.filter_map(as_text).collect()
}

/// Sets `name` in `body` to the declared name, or to the name that Heat would generate.
pub(crate) fn set_name(call: &Call<'_>, properties: &Values, body: &mut Values) {
    let given = properties.get("name").and_then(Value::as_str);
    let name = given.filter(|name| !name.is_empty());
    let name = name.map_or_else(|| physical_name(call.ctx), str::to_owned);
    body.insert("name".to_owned(), name.into());
}

/// Adds the name, if the type has a `name` property, and the ownership tag to `body`.
pub(crate) fn set_name_and_tag(
    call: &Call<'_>,
    descriptor: &TypeDescriptor,
    properties: &Values,
    body: &mut Values,
) {
    if call.schema.property("name").is_some() {
        set_name(call, properties, body);
    }
    // The ownership tag shares a field, such as `description`, with a template property. Copy the
    // template's value into the request first, so that the field gets both that value and the tag.
    if let Some(field) = descriptor.tag.field()
        && !body.contains_key(field)
        && let Some(declared) = properties.get(field)
    {
        body.insert(field.to_owned(), declared.clone());
    }
    if is_labelled(descriptor) {
        let label = physical_name(call.ctx);
        body.entry("description").or_insert_with(|| label.into());
    }
    add_within_limit(call.ctx, descriptor, body);
}

/// Returns whether objects of this type keep their generated name in the `description` field. Only
/// floating IPs do, because they have no name field. `up --adopt` needs that name to tell which
/// resource an unassociated address belongs to.
pub(crate) fn is_labelled(descriptor: &TypeDescriptor) -> bool {
    descriptor.collection.path == "floatingips"
}

/// Returns the value of a property in `object`, using the descriptor's field mapping.
pub(crate) fn field_value(
    descriptor: &TypeDescriptor,
    object: &Value,
    property: &str,
) -> Option<Value> {
    let field = descriptor
        .fields
        .iter()
        .find(|field| field.property == property);
    let (name, conversion) = field.map_or((property, Conversion::Value), |field| {
        (field.field, field.conversion)
    });
    match conversion {
        Conversion::Value | Conversion::EmptyIsNull | Conversion::IdOf(_) => object
            .get(name)
            .map(|value| descriptor.tag.strip(name, value)),
        Conversion::Entries | Conversion::Custom => None,
    }
}

/// Converts an object's fields to attributes, stripping the ownership tag and adding the
/// descriptor's aliases.
pub(crate) fn attributes(descriptor: &TypeDescriptor, object: &Value) -> Values {
    let mut attributes = object.as_object().cloned().unwrap_or_default();
    for (name, value) in &mut attributes {
        *value = descriptor.tag.strip(name, value);
    }
    for (attribute, field) in descriptor.attributes {
        let value = attributes.get(*field).cloned().unwrap_or_default();
        attributes.insert((*attribute).to_owned(), value);
    }
    attributes
}
