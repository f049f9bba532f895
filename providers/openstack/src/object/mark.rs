//! How an object says which instance it belongs to, so that one is found whose making was never answered.
//!
//! The mark is written by the very call that makes the object. It shows to people in the cloud's own tools, and to nobody here.

use anneal_provider::{CallContext, Failure, Values, physical_name};
use serde_json::{Value, json};

use crate::cloud::exchange::{Ask, in_query};
use crate::object::row::Object;
use crate::object::{Call, ResourceType};

/// Where an object carries its instance's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mark {
    /// At the end of its description.
    Description,
    /// Among its metadata, under [`KEY`].
    Metadata,
    /// In its name, under which it is made. If another one is declared, it gets that when it is there.
    Name,
    /// Nowhere: beside it there can be none that has the same in these fields.
    Alike(&'static [&'static str]),
    /// Nowhere: its type finds it in another way.
    None,
}

/// The key of the mark in metadata.
pub(crate) const KEY: &str = "anneal";

/// Before the instance's name in a description.
const SIGN: &str = "[anneal ";

/// An instance's name as an object carries it.
pub(crate) fn text(ctx: &CallContext) -> String {
    format!("{SIGN}{}]", ctx.instance_id)
}

/// A text without the mark at its end.
pub(crate) fn without(text: &str) -> &str {
    match text.rfind(SIGN) {
        Some(at) if text.ends_with(']') => text[..at].trim_end(),
        _ => text,
    }
}

/// The instance named by the ownership tag at the end of a text.
pub(crate) fn instance_in(text: &str) -> Option<&str> {
    text.rsplit_once(SIGN)?.1.strip_suffix(']')
}

impl Mark {
    /// The field that it stands in.
    pub(crate) fn field(self) -> Option<&'static str> {
        match self {
            Self::Description => Some("description"),
            Self::Metadata => Some("metadata"),
            Self::Name | Self::Alike(_) | Self::None => None,
        }
    }

    /// Puts it into the body of a call that makes an object, or changes the field that it stands in.
    pub(crate) fn put(self, ctx: &CallContext, body: &mut Values) {
        match self {
            Self::Description => {
                let description = body.get("description").and_then(Value::as_str);
                let marked = format!("{} {}", description.unwrap_or_default(), text(ctx));
                body.insert("description".to_owned(), marked.trim_start().into());
            }
            Self::Metadata => {
                let metadata = body.entry("metadata").or_insert_with(|| json!({}));
                if let Value::Object(metadata) = metadata {
                    metadata.insert(KEY.to_owned(), ctx.instance_id.clone().into());
                }
            }
            Self::Name => {
                body.insert("name".to_owned(), physical_name(ctx).into());
            }
            Self::Alike(_) | Self::None => {}
        }
    }

    /// The value of a field as it was declared.
    pub(crate) fn without(self, field: &str, value: &Value) -> Value {
        match (self, field, value) {
            (Self::Description, "description", Value::String(text)) => without(text).into(),
            (Self::Metadata, "metadata", Value::Object(metadata)) => {
                let mut metadata = metadata.clone();
                metadata.remove(KEY);
                metadata.into()
            }
            _ => value.clone(),
        }
    }

    /// The instance whose mark an object carries.
    pub(crate) fn instance_on(self, object: &Value) -> Option<&str> {
        match self {
            Self::Description => instance_in(object["description"].as_str()?),
            Self::Metadata => object["metadata"][KEY].as_str(),
            Self::Name | Self::Alike(_) | Self::None => None,
        }
    }

    /// Whether an object carries this instance's mark.
    pub(crate) fn is_on(self, ctx: &CallContext, object: &Value) -> bool {
        match self {
            Self::Description => object["description"]
                .as_str()
                .is_some_and(|description| description.ends_with(&text(ctx))),
            Self::Metadata => object["metadata"][KEY] == ctx.instance_id,
            Self::Name => object["name"] == physical_name(ctx),
            Self::Alike(_) | Self::None => false,
        }
    }
}

/// The id of the object that carries the mark, among those with its name.
pub(crate) async fn find<T: ResourceType + ?Sized>(
    kind: &T,
    call: &Call<'_>,
    properties: Option<&Values>,
) -> Result<Option<String>, Failure> {
    let row = kind.object();
    if let Mark::Alike(_) = row.mark {
        let objects = call.cloud.all(&row.collection, "").await?;
        return own(kind, call, properties, &objects).await;
    }
    let query = if row.mark == Mark::Name {
        format!("name={}", name_query(row, &physical_name(call.ctx)))
    } else if call.schema.property("name").is_none() {
        String::new()
    } else {
        match properties.map(|properties| properties.get("name").and_then(Value::as_str)) {
            Some(Some(name)) if !name.is_empty() => format!("name={}", name_query(row, name)),
            Some(_) => format!("name={}", name_query(row, &physical_name(call.ctx))),
            // Its name may come from something that has changed since.
            None => String::new(),
        }
    };
    let query = match row.collection.path {
        // Names of these are not looked for by their services, and private ones are left out.
        "flavors" | "types" => "is_public=None".to_owned(),
        _ => query,
    };
    let is_own = |object: &&Value| row.mark.is_on(call.ctx, object);
    let mut objects = call.cloud.all(&row.collection, &query).await?;
    if query.starts_with("name=") && !objects.iter().any(|object| is_own(&object)) {
        // Its name may have come from something that was made anew since; the mark is certain.
        objects = call.cloud.all(&row.collection, "").await?;
    }
    own(kind, call, properties, &objects).await
}

/// What carries no mark can only be told from the properties.
pub(crate) fn known(properties: Option<&Values>) -> Result<&Values, Failure> {
    properties.ok_or_else(|| {
        Failure::cannot_tell(
            "what it was to be is not known any more: look whether it is there, and say so",
        )
    })
}

/// The id of the one that is this instance's, among all that could be.
///
/// # Errors
/// If it may have got its declared name already, and one of that name is there.
pub(crate) async fn own<T: ResourceType + ?Sized>(
    kind: &T,
    call: &Call<'_>,
    properties: Option<&Values>,
    objects: &[Value],
) -> Result<Option<String>, Failure> {
    let row = kind.object();
    let id = |object: &Value| object["id"].as_str().map(str::to_owned);
    if let Mark::Alike(fields) = row.mark {
        let wanted = kind.fields(call, known(properties)?, None).await?;
        let is_alike = |object: &&Value| {
            let mut fields = fields.iter();
            fields.all(|field| wanted.get(*field).unwrap_or(&Value::Null) == &object[*field])
        };
        return Ok(objects.iter().find(is_alike).and_then(id));
    }
    if let Some(own) = objects
        .iter()
        .find(|object| row.mark.is_on(call.ctx, object))
    {
        return Ok(id(own));
    }
    let declared = properties.and_then(|properties| properties.get("name"));
    if row.mark == Mark::Name
        && let Some(name) = declared
        && objects.iter().any(|object| object["name"] == *name)
    {
        let message = format!(
            "there is one called {name}, and nothing tells whose it is: say whether it is this resource's"
        );
        return Err(Failure::cannot_tell(message));
    }
    Ok(None)
}

/// Marks an object that is there already.
pub(crate) async fn put_on(call: &Call<'_>, row: &Object, object: &Value) -> Result<(), Failure> {
    let collection = row.collection;
    let path = collection.of(crate::object::row::id(object)?);
    let mut body = Values::new();
    match row.mark {
        // What is known by its name keeps it.
        Mark::Name | Mark::Alike(_) | Mark::None => return Ok(()),
        Mark::Description => {
            let description = row.mark.without("description", &object["description"]);
            body.insert("description".to_owned(), description);
            row.mark.put(call.ctx, &mut body);
            let body = json!({ collection.key: body });
            call.done(Ask::change(collection.service, path, &body))
                .await?;
        }
        Mark::Metadata => {
            row.mark.put(call.ctx, &mut body);
            let body = Value::Object(body);
            // A POST adds to the metadata that are there.
            let ask = Ask::post(collection.service, format!("{path}/metadata"), &body);
            call.done(ask).await?;
        }
    }
    Ok(())
}

/// Nova takes a pattern for a name, and finds it anywhere within; what that finds too much carries no mark.
fn name_query(row: &Object, name: &str) -> String {
    match row.collection.service {
        crate::cloud::Service::Compute => in_query(&format!("^{}$", regex::escape(name))),
        _ => in_query(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_description_is_told_as_it_was_declared() {
        assert_eq!(without("for the web [anneal c-1]"), "for the web");
        assert_eq!(without("[anneal c-1]"), "");
        assert_eq!(without("[anneal c-1] and more"), "[anneal c-1] and more");
    }
}
