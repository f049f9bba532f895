//! A type as a row in a table: where its objects are, and where each property goes. What is done with it is in `object.rs`.

use std::collections::BTreeSet;

use anneal_provider::value::as_text;
use anneal_provider::{Failure, FailureClass, Kind, TypeSchema, Values, physical_name};
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::find::Named;
use crate::cloud::listing::Collection;
use crate::object::Call;
use crate::object::mark::Mark;
use crate::object::status::Status;

/// One row of the table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Object {
    pub(crate) type_name: &'static str,
    pub(crate) collection: Collection,
    /// Where it carries its instance's name.
    pub(crate) mark: Mark,
    /// How it says that it is ready; none if it is so at once.
    pub(crate) status: Option<Status>,
    /// Properties that do not go into the body under their own names.
    pub(crate) fields: &'static [Field],
    /// Attributes that have another name in the object.
    pub(crate) attributes: &'static [(&'static str, &'static str)],
}

/// Where a property goes in the body.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Field {
    pub(crate) property: &'static str,
    /// Its name in the body.
    pub(crate) field: &'static str,
    pub(crate) takes: Takes,
}

/// What becomes of a property's value on its way into the body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Takes {
    /// It goes as it is.
    Value,
    /// The id of what it calls, or of each.
    IdOf(Named),
    /// It goes as it is, but an empty text as null.
    EmptyIsNull,
    /// It is a map whose entries go into the body by themselves.
    Entries,
    /// Nothing: the type does it by itself.
    Nothing,
}

impl Field {
    pub(crate) const fn renamed(property: &'static str, field: &'static str) -> Self {
        let takes = Takes::Value;
        Self {
            property,
            field,
            takes,
        }
    }

    pub(crate) const fn id_of(property: &'static str, field: &'static str, named: Named) -> Self {
        let takes = Takes::IdOf(named);
        Self {
            property,
            field,
            takes,
        }
    }

    pub(crate) const fn or_null(property: &'static str) -> Self {
        let (field, takes) = (property, Takes::EmptyIsNull);
        Self {
            property,
            field,
            takes,
        }
    }

    pub(crate) const fn entries(property: &'static str) -> Self {
        let (field, takes) = (property, Takes::Entries);
        Self {
            property,
            field,
            takes,
        }
    }

    pub(crate) const fn apart(property: &'static str) -> Self {
        let (field, takes) = (property, Takes::Nothing);
        Self {
            property,
            field,
            takes,
        }
    }
}

/// An object's id.
pub(crate) fn id(object: &Value) -> Result<&str, Failure> {
    object["id"].as_str().ok_or_else(|| {
        Failure::no_verdict(
            FailureClass::Permanent,
            "the service told no id of the object",
        )
    })
}

/// Which properties are to go into a body: these, or all.
pub(crate) type Wanted<'a> = Option<&'a BTreeSet<String>>;

/// Whether a property is among them.
pub(crate) fn is_wanted(wanted: Wanted<'_>, name: &str) -> bool {
    wanted.is_none_or(|wanted| wanted.contains(name))
}

/// Properties as they go into a body.
pub(crate) async fn fields(
    call: &Call<'_>,
    row: &Object,
    properties: &Values,
    wanted: Wanted<'_>,
) -> Result<Values, Failure> {
    let mut body = Values::new();
    // An empty text is how a parameter says that nothing is meant, where a service does not take it for a value.
    let says_nothing = |value: &Value| {
        wanted.is_none() && row.collection.service != Service::Network && *value == ""
    };
    for (name, value) in properties {
        if !is_wanted(wanted, name) || says_nothing(value) {
            continue;
        }
        let field = row.fields.iter().find(|field| field.property == name);
        let (to, takes) = field.map_or((name.as_str(), Takes::Value), |field| {
            (field.field, field.takes)
        });
        match takes {
            Takes::Value => {
                body.insert(to.to_owned(), value.clone());
            }
            Takes::EmptyIsNull => {
                let value = value.clone();
                body.insert(to.to_owned(), if value == "" { Value::Null } else { value });
            }
            Takes::IdOf(named) => {
                body.insert(to.to_owned(), ids(call, named, value).await?);
            }
            Takes::Entries => body.extend(value.as_object().cloned().unwrap_or_default()),
            Takes::Nothing => {}
        }
    }
    Ok(body)
}

/// The fields of properties that are not declared any more, as if they had never been.
pub(crate) fn reset(
    schema: &TypeSchema,
    row: &Object,
    properties: &Values,
    changed: &BTreeSet<String>,
) -> Values {
    let gone = changed
        .iter()
        .filter(|name| !properties.contains_key(*name));
    gone.filter_map(|name| {
        let field = row.fields.iter().find(|field| field.property == name);
        let (to, takes) = field.map_or((name.as_str(), Takes::Value), |field| {
            (field.field, field.takes)
        });
        let kinds = &schema.property(name)?.kinds;
        let nothing = match takes {
            Takes::Value if kinds.contains(&Kind::String) => json!(""),
            Takes::Value | Takes::IdOf(_) if kinds.contains(&Kind::List) => json!([]),
            Takes::Value if kinds.contains(&Kind::Map) => json!({}),
            Takes::IdOf(_) | Takes::EmptyIsNull => Value::Null,
            // No value says "as you like": it stays as it is.
            Takes::Value | Takes::Entries | Takes::Nothing => return None,
        };
        Some((to.to_owned(), nothing))
    })
    .collect()
}

/// The id of what a value calls, or of each item.
pub(crate) async fn ids(call: &Call<'_>, named: Named, value: &Value) -> Result<Value, Failure> {
    Ok(match value {
        Value::String(called) if !called.is_empty() => {
            call.cloud.id_of(named, called).await?.into()
        }
        Value::Array(items) => {
            let mut ids = Vec::with_capacity(items.len());
            for item in items {
                let called = item.as_str().unwrap_or_default();
                ids.push(Value::from(call.cloud.id_of(named, called).await?));
            }
            ids.into()
        }
        other => other.clone(),
    })
}

/// The texts of a list.
pub(crate) fn texts(list: Option<&Value>) -> BTreeSet<String> {
    let items = list.and_then(Value::as_array).into_iter().flatten();
    items.filter_map(as_text).collect()
}

/// Names it: without a name of its own it has the one that Heat would give it.
pub(crate) fn named(call: &Call<'_>, properties: &Values, body: &mut Values) {
    let given = properties.get("name").and_then(Value::as_str);
    let name = given.filter(|name| !name.is_empty());
    let name = name.map_or_else(|| physical_name(call.ctx), str::to_owned);
    body.insert("name".to_owned(), name.into());
}

/// Names it, if its type has names, and marks it where the row says.
pub(crate) fn named_and_marked(
    call: &Call<'_>,
    row: &Object,
    properties: &Values,
    body: &mut Values,
) {
    if call.schema.property("name").is_some() {
        named(call, properties, body);
    }
    // The mark stands beside what was declared there.
    if let Some(field) = row.mark.field()
        && !body.contains_key(field)
        && let Some(declared) = properties.get(field)
    {
        body.insert(field.to_owned(), declared.clone());
    }
    if is_labelled(row) {
        let label = physical_name(call.ctx);
        body.entry("description").or_insert_with(|| label.into());
    }
    row.mark.put(call.ctx, body);
}

/// Whether the generated name goes into the description. A floating IP has no name, and `up --adopt`
/// could not otherwise tell which resource an unassociated address belongs to.
pub(crate) fn is_labelled(row: &Object) -> bool {
    row.collection.path == "floatingips"
}

/// What a property looks like in an object, by the row.
pub(crate) fn seen(row: &Object, object: &Value, property: &str) -> Option<Value> {
    let field = row.fields.iter().find(|field| field.property == property);
    let (name, takes) = field.map_or((property, Takes::Value), |field| (field.field, field.takes));
    match takes {
        Takes::Value | Takes::EmptyIsNull | Takes::IdOf(_) => {
            object.get(name).map(|value| row.mark.without(name, value))
        }
        Takes::Entries | Takes::Nothing => None,
    }
}

/// Attributes by the row, and all of the object as `show`.
pub(crate) fn attributes(row: &Object, object: &Value) -> Values {
    let mut attributes = object.as_object().cloned().unwrap_or_default();
    for (name, value) in &mut attributes {
        *value = row.mark.without(name, value);
    }
    for (attribute, field) in row.attributes {
        let value = attributes.get(*field).cloned().unwrap_or_default();
        attributes.insert((*attribute).to_owned(), value);
    }
    attributes
}
