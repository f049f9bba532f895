//! Fake Swift: containers, text objects, versioned writes and temporary URLs. The signature of a
//! temporary URL is not verified.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use md5::{Digest, Md5};
use serde_json::{Value, json};

use crate::{
    api::{ApiRequest, ApiResponse, ApiResult},
    world::World,
};

/// The stored headers of an account or container.
type Headers = BTreeMap<String, String>;

/// Swift's state.
#[derive(Debug, Default)]
pub(crate) struct ObjectStore {
    accounts: BTreeMap<String, Account>,
    /// A logical clock in seconds, which gives each upload a distinct time.
    clock: u64,
}

#[derive(Debug, Default)]
struct Account {
    headers: Headers,
    containers: BTreeMap<String, Container>,
}

#[derive(Debug, Default)]
struct Container {
    headers: Headers,
    /// The content and upload time of each object.
    objects: BTreeMap<String, (String, u64)>,
}

impl ObjectStore {
    /// Returns the names of all containers.
    pub(crate) fn containers(&self) -> Value {
        let names = self.accounts.values().flat_map(|it| it.containers.keys());
        names.map(|name| json!({ "id": name })).collect()
    }
}

pub(crate) fn handle(world: &mut World, request: &ApiRequest) -> ApiResult {
    let (method, path) = request.route();
    let ["v1", name, rest @ ..] = path.as_slice() else {
        return Ok(ApiResponse::empty(412));
    };
    let account = world
        .objects
        .accounts
        .entry((*name).to_owned())
        .or_default();
    let container = rest.first().and_then(|it| account.containers.get(*it));
    let is_signed = method == "PUT"
        && request.query_param("temp_url_sig").is_some()
        && container.is_some_and(|it| it.headers.contains_key("x-container-meta-temp-url-key"));
    if !is_signed {
        let project = world.identity.authenticate(&world.url, request)?.project;
        if *name != format!("AUTH_{project}") {
            return Ok(ApiResponse::empty(403));
        }
    }
    world.objects.clock += 1;
    let response = match rest {
        [] => account.handle(request),
        [name] => account.handle_container(request, name),
        [name, object @ ..] => match account.containers.get_mut(*name) {
            Some(it) => it.handle_object(request, &object.join("/"), world.objects.clock),
            None => ApiResponse::empty(404),
        },
    };
    Ok(response.with_header("x-trans-id", "tx0"))
}

/// Stores the request's headers that start with one of `prefixes`. An empty value removes a header.
fn store(headers: &mut Headers, request: &ApiRequest, prefixes: &[&str]) {
    for (name, value) in &request.headers {
        if prefixes.iter().any(|it| name.as_str().starts_with(it)) {
            let value = String::from_utf8_lossy(value.as_bytes()).into_owned();
            let is_acl = name == "x-container-read" || name == "x-container-write";
            let value = if is_acl {
                value.replace(' ', "")
            } else {
                value
            };
            headers.insert(name.to_string(), value);
        }
    }
    headers.retain(|_, value| !value.is_empty());
}

fn listing(request: &ApiRequest, headers: &Headers, mut entries: Vec<Value>) -> ApiResponse {
    let marker = request.query_param("marker").unwrap_or_default();
    entries.retain(|entry| entry["name"].as_str() > Some(marker));
    let mut response = match request.method.as_str() {
        "GET" => ApiResponse::new(200, entries.into()),
        _ => ApiResponse::empty(204),
    };
    response.headers.extend(headers.clone());
    response
}

fn checksum(content: &str) -> String {
    let digest = Md5::digest(content);
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

impl Account {
    fn handle(&mut self, request: &ApiRequest) -> ApiResponse {
        if request.method == "POST" {
            store(&mut self.headers, request, &["x-account-meta-"]);
        }
        let names = self.containers.keys().map(|it| json!({ "name": it }));
        listing(request, &self.headers, names.collect())
    }

    fn handle_container(&mut self, request: &ApiRequest, name: &str) -> ApiResponse {
        let method = request.method.as_str();
        let status = match (method, self.containers.get(name)) {
            ("PUT", None) => 201,
            ("PUT", Some(_)) => 202,
            ("POST", Some(_)) => 204,
            (_, None) => return ApiResponse::empty(404),
            ("DELETE", Some(it)) if !it.objects.is_empty() => return ApiResponse::empty(409),
            ("DELETE", Some(_)) => {
                self.containers.remove(name);
                return ApiResponse::empty(204);
            }
            (_, Some(container)) => return container.list(request),
        };
        let container = self.containers.entry(name.to_owned()).or_default();
        store(
            &mut container.headers,
            request,
            &["x-container-", "x-versions-"],
        );
        ApiResponse::empty(status)
    }
}

impl Container {
    fn list(&self, request: &ApiRequest) -> ApiResponse {
        let entries = self.objects.iter().map(|(name, (content, time))| {
            let time = humantime::format_rfc3339_micros(UNIX_EPOCH + Duration::from_secs(*time));
            json!({
                "name": name, "bytes": content.len(), "hash": checksum(content),
                "last_modified": time.to_string().trim_end_matches('Z'),
            })
        });
        let bytes: usize = self.objects.values().map(|it| it.0.len()).sum();
        listing(request, &self.headers, entries.collect())
            .with_header("x-container-object-count", self.objects.len().to_string())
            .with_header("x-container-bytes-used", bytes.to_string())
    }

    /// Handles a request for a Swift object. If versioning is enabled, overwritten versions are
    /// kept in the same container, regardless of which container `x-versions-location` names.
    fn handle_object(&mut self, request: &ApiRequest, name: &str, now: u64) -> ApiResponse {
        let versions = format!("{:03x}{name}/", name.len());
        let is_versioned = self.headers.contains_key("x-versions-location");
        match (request.method.as_str(), self.objects.get(name).cloned()) {
            ("PUT", previous) => {
                if let Some((content, time)) = previous.filter(|_| is_versioned) {
                    let version = format!("{versions}{time:010}.00000");
                    self.objects.insert(version, (content, now));
                }
                let content = request.text.clone();
                self.objects.insert(name.to_owned(), (content, now));
                ApiResponse::empty(201)
            }
            (_, None) => ApiResponse::empty(404),
            ("DELETE", Some(_)) => {
                self.objects.remove(name);
                let newest = self.objects.keys().rfind(|it| it.starts_with(&versions));
                if let Some(version) = newest.cloned().and_then(|it| self.objects.remove(&it)) {
                    self.objects.insert(name.to_owned(), version);
                }
                ApiResponse::empty(204)
            }
            (_, Some((content, _))) => {
                let etag = checksum(&content);
                ApiResponse::new(200, content.into()).with_header("etag", etag)
            }
        }
    }
}
