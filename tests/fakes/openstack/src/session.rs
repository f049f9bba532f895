//! A minimal OpenStack client, with which tests inspect and change a fake or a real cloud.
//!
//! This module shares no code with Anneal's provider, so that it can judge that provider.

mod login;

use std::{collections::BTreeMap, fmt};

use reqwest::{Client, Method, StatusCode, header::CONTENT_TYPE};
use serde_json::Value;
use tokio::sync::Mutex;

pub use login::Login;

/// A service in Keystone's catalog.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ServiceType {
    BlockStorage,
    Compute,
    Identity,
    Image,
    Network,
}

impl ServiceType {
    const ALL: [Self; 5] = [
        Self::BlockStorage,
        Self::Compute,
        Self::Identity,
        Self::Image,
        Self::Network,
    ];

    /// Returns the official type, followed by the aliases that older catalogs use.
    fn catalog_types(self) -> &'static [&'static str] {
        match self {
            Self::BlockStorage => &["block-storage", "volumev3"],
            Self::Compute => &["compute"],
            Self::Identity => &["identity"],
            Self::Image => &["image"],
            Self::Network => &["network"],
        }
    }
}

impl fmt::Display for ServiceType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.catalog_types()[0])
    }
}

/// An authenticated session, with the endpoint of every [`ServiceType`].
pub struct Session {
    http: Client,
    login: Login,
    token: Mutex<String>,
    project: Value,
    endpoints: BTreeMap<ServiceType, String>,
}

impl Session {
    /// Logs in, and discovers the current API version of every service.
    ///
    /// # Errors
    ///
    /// Returns an error if the login fails, or if a service is missing or lists no current version.
    pub async fn connect(login: Login) -> Result<Self, String> {
        let http = login.http_client()?;
        let (token, mut details) = login.authenticate(&http).await?;
        let mut endpoints = BTreeMap::new();
        for service in ServiceType::ALL {
            let listed = login.catalog_url(&details["catalog"], service.catalog_types());
            let listed = listed.ok_or_else(|| format!("the catalog has no {service} endpoint"))?;
            let endpoint = discover(&http, listed).await;
            let endpoint = endpoint.map_err(|error| format!("{service} at {listed}: {error}"))?;
            endpoints.insert(service, endpoint);
        }
        Ok(Self {
            http,
            login,
            token: Mutex::new(token),
            project: details["project"].take(),
            endpoints,
        })
    }

    /// Returns the name of the project to which the token is scoped.
    pub fn project_name(&self) -> Option<&str> {
        self.project["name"].as_str()
    }

    /// Returns the URL of a service's API, which ends with a slash.
    pub fn endpoint(&self, service: ServiceType) -> &str {
        &self.endpoints[&service]
    }

    /// Sends a request, and returns the JSON body of the response. A null `body` is not sent.
    ///
    /// # Errors
    ///
    /// Returns an error if the request fails or the response's status is not a success.
    pub async fn request(
        &self,
        method: Method,
        service: ServiceType,
        path: &str,
        body: &Value,
    ) -> Result<Value, String> {
        let url = format!("{}{path}", self.endpoint(service));
        let failed = |error: String| format!("{method} {service} {path}: {error}");
        let mut response = self.send(&method, &url, body).await.map_err(failed)?;
        // A long chaos run outlasts its token. A rejected request had no effect, so it can be
        // resent.
        if response.0 == StatusCode::UNAUTHORIZED {
            let (token, _) = self.login.authenticate(&self.http).await?;
            *self.token.lock().await = token;
            response = self.send(&method, &url, body).await.map_err(failed)?;
        }
        let (status, text) = response;
        if !status.is_success() {
            return Err(failed(format!("{status} {text}")));
        }
        Ok(serde_json::from_str(&text).unwrap_or_default())
    }

    async fn send(
        &self,
        method: &Method,
        url: &str,
        body: &Value,
    ) -> Result<(StatusCode, String), String> {
        let token = self.token.lock().await.clone();
        let mut request = self.http.request(method.clone(), url);
        request = request.header("x-auth-token", token);
        if !body.is_null() {
            request = request.header(CONTENT_TYPE, "application/json");
            request = request.body(body.to_string());
        }
        let response = request.send().await.map_err(describe)?;
        Ok((response.status(), response.text().await.map_err(describe)?))
    }
}

/// Includes the cause, which `reqwest` leaves out of its own message.
fn describe(error: reqwest::Error) -> String {
    format!("{error:?}")
}

/// Returns the URL of the current API version, given the URL in the catalog. That URL may already
/// name a version, and a project after it.
async fn discover(http: &Client, listed: &str) -> Result<String, String> {
    let is_version = |segment: &str| {
        let number = segment.strip_prefix('v').unwrap_or_default();
        number.parse::<f32>().is_ok()
    };
    let segments: Vec<&str> = listed.trim_end_matches('/').split('/').collect();
    let version = segments.iter().position(|segment| is_version(segment));
    let root = segments[..version.unwrap_or(segments.len())].join("/");

    let response = http.get(format!("{root}/")).send().await;
    let text = response.map_err(describe)?.text().await.map_err(describe)?;
    let document: Value = serde_json::from_str(&text).unwrap_or_default();
    let current = current_version_url(&document["versions"]);
    let current = current.ok_or_else(|| format!("no current version is listed in {text}"))?;

    let mut endpoint = format!("{}/", current.trim_end_matches('/'));
    for project in version.map_or(&[][..], |position| &segments[position + 1..]) {
        endpoint = format!("{endpoint}{project}/");
    }
    Ok(endpoint)
}

fn current_version_url(versions: &Value) -> Option<&str> {
    // Keystone nests its list, and calls the current version `stable`.
    let versions = versions.get("values").unwrap_or(versions).as_array()?;
    let is_current =
        |version: &&Value| version["status"] == "CURRENT" || version["status"] == "stable";
    let links = versions.iter().find(is_current)?["links"].as_array()?;
    links.iter().find(|link| link["rel"] == "self")?["href"].as_str()
}
