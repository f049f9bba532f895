//! Ownership tags, which record the instance that an object belongs to. A probe uses the tag to
//! find an object whose create response was lost.
//!
//! The create request itself writes the tag. The tag is visible in the cloud's own tools, but is
//! stripped from property and attribute values.

use anneal_provider_core::{CallContext, Failure, Values, physical_name};
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::{ServiceRequest, url_encode};
use crate::object::descriptor::{TypeDescriptor, is_labelled};
use crate::object::status::is_live;
use crate::object::{Call, ResourceType};

/// Where a resource type stores its ownership tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TagLocation {
    /// The ownership tag is appended to the object's `description`. For a Neutron trunk, the tag
    /// may later be moved to the `tags` field.
    Description,
    /// The tag is a metadata entry with the key [`KEY`].
    Metadata,
    /// The object is created under a generated name that identifies its owner. The object is then
    /// renamed if the template specifies a name.
    Name,
    /// No tag is needed, because these fields identify the object uniquely.
    UniqueFields(&'static [&'static str]),
    /// The object has no ownership tag, so `ResourceType::find` must be overridden to locate it.
    None,
}

/// Metadata key of the ownership tag.
pub(crate) const KEY: &str = "anneal";

/// Prefix of the ownership tag in a description.
const TAG_PREFIX: &str = "[anneal ";

/// Maximum digits of an instance's number, and so the most by which an import shortens a tag.
const MAX_ID_DIGITS: usize = 20;

/// Formats the ownership tag of the calling instance.
pub(crate) fn format_tag(ctx: &CallContext) -> String {
    format!("{TAG_PREFIX}{}]", ctx.instance_id)
}

/// Strips a trailing ownership tag from `text`.
pub(crate) fn strip_tag(text: &str) -> &str {
    match text.rfind(TAG_PREFIX) {
        Some(at) if text.ends_with(']') => text[..at].trim_end(),
        _ => text,
    }
}

/// Returns the service's limit on the characters of a description, which includes the ownership tag.
fn description_limit(service: Service) -> Option<usize> {
    match service {
        Service::Dns => Some(160),
        Service::Network | Service::LoadBalancer => Some(255),
        _ => None,
    }
}

/// Returns the longest start of `text` that leaves room for the ownership tag.
pub(crate) fn shortened<'a>(ctx: &CallContext, service: Service, text: &'a str) -> &'a str {
    let room =
        description_limit(service).map(|limit| limit.saturating_sub(format_tag(ctx).len() + 1));
    let end = room.and_then(|room| text.char_indices().nth(room));
    end.map_or(text, |(end, _)| &text[..end])
}

/// Returns whether `found` is the `declared` description, shortened for any instance's tag.
pub(crate) fn is_shortened(service: Service, declared: &Value, found: &Value) -> bool {
    let texts = declared.as_str().zip(found.as_str());
    texts.is_some_and(|(declared, found)| {
        description_limit(service)
            .is_some_and(|limit| found.chars().count() + MAX_ID_DIGITS >= limit)
            && instance_in(found).is_some()
            && declared.starts_with(strip_tag(found))
    })
}

/// Like [`TagLocation::add_to`], but shortens a description that leaves no room for the tag.
pub(crate) fn add_within_limit(ctx: &CallContext, descriptor: &TypeDescriptor, body: &mut Values) {
    if descriptor.tag == TagLocation::Description
        && let Some(Value::String(text)) = body.get_mut("description")
    {
        *text = shortened(ctx, descriptor.collection.service, text).to_owned();
    }
    descriptor.tag.add_to(ctx, body);
}

/// Extracts the instance ID from the ownership tag at the end of `text`.
pub(crate) fn instance_in(text: &str) -> Option<&str> {
    text.rsplit_once(TAG_PREFIX)?.1.strip_suffix(']')
}

/// Returns the instance ID from the ownership tag among an object's Neutron tags.
pub(crate) fn instance_in_tags(object: &Value) -> Option<&str> {
    let mut tags = object["tags"].as_array()?.iter();
    tags.find_map(|tag| instance_in(tag.as_str()?))
}

impl TagLocation {
    /// Returns the name of the field that holds the tag.
    pub(crate) fn field(self) -> Option<&'static str> {
        match self {
            Self::Description => Some("description"),
            Self::Metadata => Some("metadata"),
            Self::Name | Self::UniqueFields(_) | Self::None => None,
        }
    }

    /// Adds the tag to the body of a create request, or of an update that overwrites the tagged
    /// field.
    pub(crate) fn add_to(self, ctx: &CallContext, body: &mut Values) {
        match self {
            Self::Description => {
                let description = body.get("description").and_then(Value::as_str);
                let tagged = format!("{} {}", description.unwrap_or_default(), format_tag(ctx));
                body.insert("description".to_owned(), tagged.trim_start().into());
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
            Self::UniqueFields(_) | Self::None => {}
        }
    }

    /// Returns `value`, the content of the object's field `field`, with the ownership tag removed.
    /// Values of fields that do not hold the tag are returned unchanged.
    pub(crate) fn strip(self, field: &str, value: &Value) -> Value {
        match (self, field, value) {
            (Self::Description, "description", Value::String(text)) => strip_tag(text).into(),
            (Self::Metadata, "metadata", Value::Object(metadata)) => {
                let mut metadata = metadata.clone();
                metadata.remove(KEY);
                metadata.into()
            }
            _ => value.clone(),
        }
    }

    /// Returns the ID of the instance that the object's tag names.
    pub(crate) fn instance_on(self, object: &Value) -> Option<&str> {
        match self {
            Self::Description => {
                let in_description = object["description"].as_str().and_then(instance_in);
                in_description.or_else(|| instance_in_tags(object))
            }
            Self::Metadata => object["metadata"][KEY].as_str(),
            Self::Name | Self::UniqueFields(_) | Self::None => None,
        }
    }

    /// Returns whether the object's ownership tag names the resource instance in `ctx`.
    pub(crate) fn is_on(self, ctx: &CallContext, object: &Value) -> bool {
        match self {
            Self::Description => self.instance_on(object) == Some(&*ctx.instance_id),
            Self::Metadata => object["metadata"][KEY] == ctx.instance_id,
            Self::Name => object["name"] == physical_name(ctx),
            Self::UniqueFields(_) | Self::None => false,
        }
    }
}

/// Finds the ID of the object that carries this instance's tag.
pub(crate) async fn find<T: ResourceType + ?Sized>(
    kind: &T,
    call: &Call<'_>,
    properties: Option<&Values>,
) -> Result<Option<String>, Failure> {
    let descriptor = kind.descriptor();
    if let TagLocation::UniqueFields(_) = descriptor.tag {
        let objects = call.cloud.list_all(&descriptor.collection, "").await?;
        return find_owned(kind, call, properties, &objects).await;
    }
    let objects = list_candidates(descriptor, call, properties).await?;
    find_owned(kind, call, properties, &objects).await
}

/// Lists the objects of a top-level collection that carry this instance's tag.
pub(crate) async fn list_tagged(
    descriptor: &TypeDescriptor,
    call: &Call<'_>,
    properties: Option<&Values>,
) -> Result<Vec<Value>, Failure> {
    use Service::{Alarming, Dns, Identity, ObjectStore};
    // These services reject a second object with the same name.
    let has_unique_names = matches!(
        descriptor.collection.service,
        Alarming | Dns | Identity | ObjectStore
    );
    let is_untagged = matches!(
        descriptor.tag,
        TagLocation::UniqueFields(_) | TagLocation::None
    );
    if has_unique_names || is_untagged {
        return Ok(Vec::new());
    }
    let mut objects = list_candidates(descriptor, call, properties).await?;
    objects.retain(|object| descriptor.tag.is_on(call.ctx, object) && is_live(object));
    Ok(objects)
}

/// Lists a part of the collection that includes this instance's object, if the object exists.
async fn list_candidates(
    descriptor: &TypeDescriptor,
    call: &Call<'_>,
    properties: Option<&Values>,
) -> Result<Vec<Value>, Failure> {
    let (query, is_conclusive) = probe_query(descriptor, call, properties);
    let is_own = |object: &Value| descriptor.tag.is_on(call.ctx, object);
    let mut objects = call.cloud.list_all(&descriptor.collection, &query).await?;
    if !is_conclusive && !objects.iter().any(is_own) {
        objects = call.cloud.list_all(&descriptor.collection, "").await?;
    }
    Ok(objects)
}

/// Returns `(query, is_exhaustive)`. The query is the narrowest list filter for finding the object
/// that an interrupted create may have produced. If `is_exhaustive` is `true`, the filter cannot
/// miss that object.
///
/// A filter on the name or the declared description is not exhaustive. Either value may have
/// changed since the create, because the resource was renamed or the value comes from a resource
/// that was recreated.
fn probe_query(
    descriptor: &TypeDescriptor,
    call: &Call<'_>,
    properties: Option<&Values>,
) -> (String, bool) {
    let is_undeclared = |key: &str| {
        let in_specs = |given: &Values| given.get("value_specs")?.get(key).map(drop);
        properties.is_some_and(|given| !given.contains_key(key) && in_specs(given).is_none())
    };
    let certain = |key: &str, value: &str| (format!("{key}={}", url_encode(value)), true);
    let by_name = |name: &str| (format!("name={}", name_query(descriptor, name)), false);
    let generated = physical_name(call.ctx);
    let collection = descriptor.collection;
    match (collection.service, collection.path, descriptor.tag) {
        // Flavors and volume types cannot be filtered by name, so list all of them.
        // `is_public=None` includes the private entries, which are omitted by default.
        (_, "flavors" | "types", _) => certain("is_public", "None"),
        (Service::Network, _, TagLocation::Description) if is_undeclared("description") => {
            let tag = format_tag(call.ctx);
            if is_labelled(descriptor) {
                (
                    certain("description", &format!("{generated} {tag}")).0,
                    false,
                )
            } else {
                certain("description", &tag)
            }
        }
        (Service::Volume, "volumes", TagLocation::Metadata) => certain(
            "metadata",
            &json!({ KEY: call.ctx.instance_id }).to_string(),
        ),
        // Nova cannot filter by metadata, which holds the ownership tag. Filter by the suffix of
        // the generated name instead, which stays the same even if the resource is renamed.
        (Service::Compute, "servers", _) if is_undeclared("name") => {
            let suffix = generated.rsplit('-').next().unwrap_or_default();
            certain("name", &format!("-{suffix}$"))
        }
        (_, _, TagLocation::Name) => by_name(&generated),
        _ if properties.is_none() || call.schema.property("name").is_none() => {
            (String::new(), true)
        }
        _ => {
            let declared = properties.and_then(|given| given.get("name")?.as_str());
            by_name(declared.filter(|it| !it.is_empty()).unwrap_or(&generated))
        }
    }
}

/// Returns the properties, or fails if they are unknown. An untagged object can only be identified
/// by its properties.
pub(crate) fn require_properties(properties: Option<&Values>) -> Result<&Values, Failure> {
    properties.ok_or_else(|| {
        Failure::cannot_tell(
            "cannot look up the object because its properties are unknown; check whether it \
             exists, then run `anneal resource resolve`",
        )
    })
}

/// Returns the ID of the object among `objects` that belongs to this instance.
///
/// # Errors
///
/// With `TagLocation::Name`, an object is recognizable only until it gets the name from the
/// template. Fails if the only match already has that name, because the object could belong to
/// anyone.
pub(crate) async fn find_owned<T: ResourceType + ?Sized>(
    kind: &T,
    call: &Call<'_>,
    properties: Option<&Values>,
    objects: &[Value],
) -> Result<Option<String>, Failure> {
    let descriptor = kind.descriptor();
    let id = |object: &Value| object["id"].as_str().map(str::to_owned);
    if let TagLocation::UniqueFields(fields) = descriptor.tag {
        let wanted = kind
            .fields(call, require_properties(properties)?, None)
            .await?;
        let is_alike = |object: &&Value| {
            let mut fields = fields.iter();
            fields.all(|field| wanted.get(*field).unwrap_or(&Value::Null) == &object[*field])
        };
        return Ok(objects.iter().find(is_alike).and_then(id));
    }
    if let Some(owned) = objects
        .iter()
        .find(|object| descriptor.tag.is_on(call.ctx, object))
    {
        return Ok(id(owned));
    }
    let declared = properties.and_then(|properties| properties.get("name"));
    if descriptor.tag == TagLocation::Name
        && let Some(name) = declared
        && objects.iter().any(|object| object["name"] == *name)
    {
        let message = format!(
            "an object named {name} exists but has no ownership tag; check whether it \
             belongs to this resource, then run `anneal resource resolve`"
        );
        return Err(Failure::cannot_tell(message));
    }
    Ok(None)
}

/// Writes the ownership tag to an existing object.
pub(crate) async fn tag_existing(
    call: &Call<'_>,
    descriptor: &TypeDescriptor,
    object: &Value,
) -> Result<(), Failure> {
    let collection = descriptor.collection;
    let path = collection.object_path(crate::object::descriptor::id(object)?);
    let mut body = Values::new();
    match descriptor.tag {
        // Leave the object untagged. These types have no field for an ownership tag, and using a
        // generated name as the tag would rename the existing object.
        TagLocation::Name | TagLocation::UniqueFields(_) | TagLocation::None => return Ok(()),
        TagLocation::Description => {
            let description = descriptor.tag.strip("description", &object["description"]);
            body.insert("description".to_owned(), description);
            // An import shortens a description only to replace another instance's tag.
            if descriptor.tag.instance_on(object).is_some() {
                add_within_limit(call.ctx, descriptor, &mut body);
            } else {
                descriptor.tag.add_to(call.ctx, &mut body);
            }
            let body = json!({ collection.key: body });
            call.send(ServiceRequest::partial_update(
                collection.service,
                path,
                &body,
            ))
            .await?;
        }
        TagLocation::Metadata => {
            descriptor.tag.add_to(call.ctx, &mut body);
            let body = Value::Object(body);
            // Sending only the ownership tag is safe, because `POST` keeps the object's other
            // metadata keys.
            let request =
                ServiceRequest::post(collection.service, format!("{path}/metadata"), &body);
            let response = call.cloud.execute(call.ctx, request).await?;
            // Nova answers 409 for a locked, shelved or rescued server, and 403 if the metadata is
            // full. Neither condition ends by itself.
            if matches!(response.status.as_u16(), 403 | 409) {
                return Err(Failure::refused(response.failure().message));
            }
            response.into_body()?;
        }
    }
    Ok(())
}

/// Encodes `name` as a listing filter. Nova treats the filter as a regular expression, so the name
/// is escaped and anchored.
fn name_query(descriptor: &TypeDescriptor, name: &str) -> String {
    match descriptor.collection.service {
        Service::Compute => url_encode(&format!("^{}$", regex::escape(name))),
        _ => url_encode(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tag_is_stripped_only_from_end_of_description() {
        assert_eq!(strip_tag("for the web [anneal c-1]"), "for the web");
        assert_eq!(strip_tag("[anneal c-1]"), "");
        assert_eq!(strip_tag("[anneal c-1] and more"), "[anneal c-1] and more");
    }
}
