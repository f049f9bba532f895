//! Barbican (key manager) resource types: secrets and containers.
//!
//! Both are immutable, and their physical ID is their URL, as in Heat. Requests use only the UUID
//! at the end of such a URL, so a token is never sent to a host that a template names.

mod container;
mod secret;

use anneal_provider_core::{ConstraintCheck, Failure, Values, physical_name};
use serde_json::Value;

use crate::cloud::exchange::{ServiceRequest, ServiceResponse, url_encode};
use crate::cloud::find::is_uuid;
use crate::cloud::listing::{Collection, malformed};
use crate::cloud::{Cloud, Service};
use crate::object::{Call, ResourceType};

/// Barbican's collection of secrets.
///
/// `Collection::key` normally names the JSON field that wraps an object. Here and in `CONTAINERS`,
/// it names the field that holds the object's URL, such as `secret_ref`.
const SECRETS: Collection =
    Collection::plain(Service::KeyManager, "secrets", "secret_ref", "secrets");
const CONTAINERS: Collection = Collection::plain(
    Service::KeyManager,
    "containers",
    "container_ref",
    "containers",
);

/// The custom constraints that [`check_constraint`] implements, and their collections.
pub(crate) const CONSTRAINTS: [(&str, Collection); 2] = [
    ("barbican.secret", SECRETS),
    ("barbican.container", CONTAINERS),
];

/// Number of objects to request per page, which is Barbican's default maximum.
const PAGE_SIZE: usize = 100;

/// Returns the Barbican resource types.
pub(crate) fn resource_types() -> Vec<Box<dyn ResourceType>> {
    let mut types = container::resource_types();
    types.push(Box::new(secret::Secret));
    types
}

/// Checks that `reference` is the URL or UUID of an object in `collection`.
pub(crate) async fn check_constraint(
    cloud: &Cloud,
    collection: Collection,
    reference: &str,
) -> ConstraintCheck {
    let path = match object_path(collection, reference) {
        Ok(path) => path,
        Err(failure) => return ConstraintCheck::Refused(failure.message),
    };
    let request = ServiceRequest::get(collection.service, path);
    let response = cloud.exchange(request).await;
    match response.and_then(ServiceResponse::into_optional_body) {
        Ok(Some(_)) => ConstraintCheck::Fits,
        Ok(None) => ConstraintCheck::Refused(format!(
            "`{reference}` was not found in Barbican's {}",
            collection.path
        )),
        Err(failure) => ConstraintCheck::NotKnown(failure.message),
    }
}

/// Returns the last segment of a URL, or `reference` itself if it is a plain ID.
fn uuid_of(reference: &str) -> &str {
    let reference = reference.trim_end_matches('/');
    reference.rsplit('/').next().unwrap_or(reference)
}

fn object_path(collection: Collection, reference: &str) -> Result<String, Failure> {
    match uuid_of(reference) {
        uuid if is_uuid(uuid) => Ok(collection.object_path(uuid)),
        _ => Err(Failure::refused(format!(
            "`{reference}` is not the URL or UUID of a Barbican object"
        ))),
    }
}

fn declared<'a>(properties: &'a Values, name: &str) -> Option<&'a str> {
    let text = properties.get(name).and_then(Value::as_str);
    text.filter(|text| !text.is_empty())
}

/// Returns the template's `name` property, or the name that Anneal generates for the instance if
/// the property is unset.
fn name(call: &Call<'_>, properties: &Values) -> String {
    declared(properties, "name").map_or_else(|| physical_name(call.ctx), str::to_owned)
}

/// Creates a secret or container, and returns JSON that contains only the new ID.
async fn create(call: &Call<'_>, collection: Collection, body: Values) -> Result<Value, Failure> {
    let body = Value::Object(body);
    let request = ServiceRequest::post(collection.service, collection.path, &body);
    let created = call.send(request).await?;
    Ok(serde_json::json!({ "id": created[collection.key] }))
}

/// Reads an object. If `id` is a URL, the result keeps that URL as its ID, even if Barbican now
/// reports a URL with another host.
async fn read(call: &Call<'_>, collection: Collection, id: &str) -> Result<Option<Value>, Failure> {
    let request = ServiceRequest::get(collection.service, object_path(collection, id)?);
    let response = call.cloud.execute(call.ctx, request).await?;
    Ok(response.into_optional_body()?.map(|mut object| {
        object["id"] = if id.contains('/') {
            id.into()
        } else {
            object[collection.key].clone()
        };
        object
    }))
}

async fn delete(call: &Call<'_>, collection: Collection, id: &str) -> Result<(), Failure> {
    let request = ServiceRequest::delete(collection.service, object_path(collection, id)?);
    let response = call.cloud.execute(call.ctx, request).await?;
    response.into_optional_body().map(drop)
}

/// Lists the objects with this name, or all objects.
async fn list(
    call: &Call<'_>,
    collection: Collection,
    name: Option<&str>,
) -> Result<Vec<Value>, Failure> {
    // Do not filter on the server if the name contains `+`, `%` or a backslash. Barbican
    // URL-decodes the filter twice and uses it as an SQL pattern, so the filter could miss an
    // object with exactly this name.
    let filter = name.filter(|name| !name.contains(['+', '%', '\\']));
    let filter = filter.map_or_else(String::new, |name| format!("&name={}", url_encode(name)));
    let mut all: Vec<Value> = Vec::new();
    loop {
        let (path, offset) = (collection.path, all.len());
        let path = format!("{path}?limit={PAGE_SIZE}&offset={offset}{filter}");
        let request = ServiceRequest::get(collection.service, path);
        let page = call.send(request).await?;
        let objects = page[collection.list_key].as_array();
        let objects =
            objects.ok_or_else(|| malformed(&collection, "the response is not a listing"))?;
        all.extend_from_slice(objects);
        if objects.is_empty() || page["next"].is_null() {
            break;
        }
    }
    // The filter is an SQL pattern, so it can match other names.
    all.retain(|object| name.is_none_or(|name| object["name"] == name));
    for object in &mut all {
        object["id"] = object[collection.key].clone();
    }
    Ok(all)
}

/// Returns whether the session's user created `object`.
fn is_created_by_caller(call: &Call<'_>, object: &Value) -> bool {
    let user = call.cloud.session.catalog.user.as_deref();
    object["creator_id"].is_null() || object["creator_id"].as_str() == user
}

/// Returns the error for an object that matches the resource but has no ownership tag. Anneal
/// cannot determine whether its own interrupted request created the object, so the error asks the
/// operator to run `anneal resource resolve`.
fn unproven(object: &Value) -> Failure {
    Failure::cannot_tell(format!(
        "{} matches this resource but has no ownership tag; check whether it belongs to this \
         resource, then run `anneal resource resolve`",
        object["id"].as_str().unwrap_or_default()
    ))
}
