//! Swift (object store) resource types, and the requests that they share.
//!
//! Swift reports a container in response headers. This module converts them to a JSON object, with
//! the ownership tag under `metadata`.

mod container;
mod signal;
mod signal_handle;
mod temp_url;

use anneal_provider_core::{Failure, FailureClass, FailureEffect, Values};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::{ServiceRequest, ServiceResponse, url_encode};
use crate::cloud::listing::{Collection, malformed};
use crate::cloud::waiting::Poller;
use crate::label::{is_label_of, label, restore_name};
use crate::object::tag::{KEY, TagLocation};
use crate::object::{Call, ResourceType};

pub(crate) use signal_handle::resource_data;

/// Describes Swift containers as a `Collection`. The path `containers` is a dummy that is never
/// sent, because a container's URL is just the account URL plus the container's name.
const CONTAINERS: Collection = Collection::plain(Service::ObjectStore, "containers", "", "");

/// Swift's default limit on the length of a container name.
const NAME_MAX_BYTES: usize = 256;

/// The header that holds a container's ownership tag.
const TAG_HEADER: &str = "x-container-meta-anneal";

/// Key under which a container's JSON holds the Swift headers that must not be exposed as resource
/// attributes.
const PRIVATE_HEADERS: &str = "anneal:headers";

/// Generic HTTP response headers, which carry no information about the container.
const RESPONSE_HEADERS: [&str; 5] = [
    "connection",
    "date",
    "keep-alive",
    "x-openstack-request-id",
    "x-trans-id",
];

/// Returns the Swift resource types.
pub(crate) fn resource_types() -> Vec<Box<dyn ResourceType>> {
    vec![
        Box::new(container::Container),
        Box::new(signal_handle::SignalHandle),
        Box::new(signal::Signal),
    ]
}

fn generated_name(call: &Call<'_>) -> String {
    label(call.ctx, NAME_MAX_BYTES)
}

/// Encodes a container or object name as a path segment.
fn segment(name: &str) -> Result<String, Failure> {
    match name {
        // Reject these names, because the resulting URL would address the enclosing container or
        // account.
        "" | "." | ".." => Err(Failure::refused(format!(
            "the Swift name `{name}` cannot be used in a URL"
        ))),
        _ => Ok(url_encode(name)),
    }
}

fn object_path(container: &str, object: &str) -> Result<String, Failure> {
    Ok(format!("{}/{}", segment(container)?, segment(object)?))
}

/// Returns the URL of the session's account, without a trailing slash.
fn account_url(call: &Call<'_>) -> Result<String, Failure> {
    let url = call.cloud.session.url(Service::ObjectStore, "")?;
    Ok(url.trim_end_matches('/').to_owned())
}

/// Sends a request without a body. An empty `path` addresses the account.
async fn send(
    call: &Call<'_>,
    method: Method,
    path: &str,
    headers: &[(String, String)],
) -> Result<ServiceResponse, Failure> {
    let mut request = ServiceRequest::new(method, Service::ObjectStore, path, None);
    request.is_opaque = true;
    for (name, value) in headers {
        let (name, value) = header(name, value).map_err(Failure::refused)?;
        request.headers.insert(name, value);
    }
    call.cloud.execute(call.ctx, request).await
}

fn header(name: &str, value: &str) -> Result<(HeaderName, HeaderValue), String> {
    let parsed = HeaderName::from_bytes(name.as_bytes()).ok();
    let parsed = parsed.zip(HeaderValue::from_bytes(value.as_bytes()).ok());
    parsed.ok_or_else(|| format!("the name or value of {name:?} is not valid in an HTTP header"))
}

fn header_values(headers: &HeaderMap) -> Values {
    let headers = headers.iter();
    let headers = headers.filter(|(name, _)| !RESPONSE_HEADERS.contains(&name.as_str()));
    let text = |value: &HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
    headers
        .map(|(name, value)| (name.to_string(), text(value).into()))
        .collect()
}

/// Reads a container, or returns `None` if it does not exist.
async fn read_container(call: &Call<'_>, name: &str) -> Result<Option<Value>, Failure> {
    // Without `X-Newest`, a replica that has missed a write could report a stale tag or a 404.
    let newest = [("x-newest".to_owned(), "true".to_owned())];
    let response = send(call, Method::HEAD, &segment(name)?, &newest).await?;
    let headers = header_values(&response.headers);
    if response.into_optional_body()?.is_none() {
        return Ok(None);
    }
    if !headers.contains_key("x-container-object-count") {
        return Err(malformed(
            &CONTAINERS,
            "the response has no X-Container-Object-Count header",
        ));
    }
    let is_private = |name: &str| name == TAG_HEADER || name.contains("temp-url-key");
    let (private, public): (Values, Values) = headers.into_iter().partition(|it| is_private(&it.0));
    let mut container = Value::Object(public);
    container["id"] = name.into();
    container["name"] = name.into();
    container["metadata"] = json!({ KEY: private.get(TAG_HEADER) });
    container[PRIVATE_HEADERS] = private.into();
    Ok(Some(container))
}

/// Creates a container with the ownership tag and `headers`.
///
/// Swift's `PUT` also succeeds for an existing container, and would overwrite its headers. If the
/// name may be taken, the `PUT` is therefore sent without these headers. A second request sets
/// them, once status 201 has shown that the container is new.
async fn create_container(
    call: &Call<'_>,
    name: &str,
    mut headers: Vec<(String, String)>,
) -> Result<Value, Failure> {
    let exists = || {
        Failure::refused(format!(
            "container `{name}` already exists and lacks this resource's ownership tag; choose \
             another name, or import the container with `--import {}={name}`",
            call.ctx.resource
        ))
    };
    if let Some(container) = read_container(call, name).await? {
        let is_own = TagLocation::Metadata.is_on(call.ctx, &container);
        return is_own.then_some(container).ok_or_else(exists);
    }
    headers.push((TAG_HEADER.to_owned(), call.ctx.instance_id.clone()));
    if name == generated_name(call) {
        let response = send(call, Method::PUT, &segment(name)?, &headers).await?;
        response.into_body()?;
    } else {
        let response = send(call, Method::PUT, &segment(name)?, &[]).await?;
        if response.status == StatusCode::ACCEPTED {
            // 202 instead of 201 means that the container already existed. Another client created
            // the container after the existence check above.
            return Err(exists());
        }
        response.into_body()?;
        tag_new_container(call, name, &headers).await?;
    }
    let created = read_container(call, name).await;
    let lost = |message| Failure::unknown_outcome(FailureClass::Transient, message);
    let created = created.map_err(|failure| lost(failure.message))?;
    created.ok_or_else(|| {
        lost(format!(
            "container `{name}` was created, but Swift does not return it yet"
        ))
    })
}

/// Sets the ownership tag and the other headers on a container that this call created. If Swift
/// rejects the headers, deletes the container, because the next attempt could not recognize an
/// untagged container as its own.
async fn tag_new_container(
    call: &Call<'_>,
    name: &str,
    headers: &[(String, String)],
) -> Result<(), Failure> {
    let tagged = set_headers(call, name, headers).await;
    if (tagged.as_ref()).is_err_and(|failure| failure.verdict == FailureEffect::NothingDone) {
        // If the container remains, the create has had an effect.
        let deleted = delete_if_empty(call, name).await;
        deleted.map_err(|failure| Failure::unknown_outcome(failure.class, failure.message))?;
    }
    tagged
}

/// Sets headers on a container. An empty value removes the header.
async fn set_headers(
    call: &Call<'_>,
    container: &str,
    headers: &[(String, String)],
) -> Result<(), Failure> {
    let response = send(call, Method::POST, &segment(container)?, headers).await?;
    response.into_body().map(drop)
}

async fn write_tag(call: &Call<'_>, container: &str) -> Result<(), Failure> {
    let tag = (TAG_HEADER.to_owned(), call.ctx.instance_id.clone());
    set_headers(call, container, &[tag]).await
}

/// Returns `name` if that container carries this instance's ownership tag.
async fn find_container(call: &Call<'_>, name: String) -> Result<Option<String>, Failure> {
    let container = read_container(call, &name).await?;
    let is_own = container.is_some_and(|it| TagLocation::Metadata.is_on(call.ctx, &it));
    Ok(is_own.then_some(name))
}

/// Returns the containers whose name looks like a name generated for this resource. An earlier
/// cluster may have created them, so they are candidates for adoption.
async fn generated_containers(call: &Call<'_>) -> Result<Vec<Value>, Failure> {
    let mut containers = Vec::new();
    for entry in list(call, "").await? {
        let name = entry["name"].as_str().unwrap_or_default();
        if is_label_of(call.ctx, name) {
            containers.extend(read_container(call, name).await?);
        }
    }
    for container in &mut containers {
        restore_name(call.ctx, container);
    }
    Ok(containers)
}

/// Lists a page of the objects in the container at `path`, or of the containers in the account if
/// `path` is empty. A missing container has no objects.
async fn list_page(call: &Call<'_>, path: &str, marker: &str) -> Result<Vec<Value>, Failure> {
    let path = format!("{path}?format=json&marker={}", url_encode(marker));
    let response = send(call, Method::GET, &path, &[]).await?;
    let is_empty = response.status == StatusCode::NO_CONTENT;
    match response.into_optional_body()? {
        Some(Value::Array(entries)) => Ok(entries),
        Some(_) if !is_empty => Err(malformed(&CONTAINERS, "the response is not a listing")),
        _ => Ok(Vec::new()),
    }
}

/// Like [`list_page`], but returns all pages.
async fn list(call: &Call<'_>, path: &str) -> Result<Vec<Value>, Failure> {
    let mut all: Vec<Value> = Vec::new();
    loop {
        let marker = all.last().and_then(|entry| entry["name"].as_str());
        let page = list_page(call, path, marker.unwrap_or_default()).await?;
        if page.is_empty() || page.last() == all.last() {
            return Ok(all);
        }
        all.extend(page);
    }
}

/// Deletes an object, and returns whether the object existed. In a versioned container, the
/// previous version takes the object's place.
async fn delete_object(call: &Call<'_>, container: &str, object: &str) -> Result<bool, Failure> {
    let response = send(call, Method::DELETE, &object_path(container, object)?, &[]).await?;
    Ok(response.into_optional_body()?.is_some())
}

/// Deletes a container. Returns `false` if the container is not empty.
async fn delete_if_empty(call: &Call<'_>, container: &str) -> Result<bool, Failure> {
    let response = send(call, Method::DELETE, &segment(container)?, &[]).await?;
    match response.status {
        StatusCode::CONFLICT => Ok(false),
        _ => response.into_optional_body().map(|_| true),
    }
}

/// Deletes a container together with its objects.
async fn purge(call: &Call<'_>, container: &str) -> Result<(), Failure> {
    let mut poller = Poller::begin(call.ctx);
    while !delete_if_empty(call, container).await? {
        let mut has_progressed = false;
        for entry in list_page(call, &segment(container)?, "").await? {
            let name = entry["name"].as_str().unwrap_or_default();
            has_progressed |= delete_object(call, container, name).await?;
        }
        if !has_progressed {
            // No object was left to delete, but Swift still considers the container non-empty. Wait
            // for its listings and object counts, which lag behind deletions.
            poller.pause().await;
        }
    }
    Ok(())
}
