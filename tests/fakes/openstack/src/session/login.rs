//! The settings of a cloud, and the login at its Keystone.

use std::{collections::BTreeMap, fs};

use anneal_test_support::http_client_builder;
use reqwest::{Certificate, Client, header::CONTENT_TYPE};
use serde_json::{Value, json};

use super::describe;

/// The settings of a cloud, under the names of `clouds.yaml`. The keys of its `auth` section are at
/// the top level. Passwords and application credentials are supported.
pub struct Login(BTreeMap<String, String>);

impl Login {
    /// Takes settings under the names of either `clouds.yaml` or an `openrc` file.
    pub fn new(settings: impl IntoIterator<Item = (impl AsRef<str>, String)>) -> Self {
        let settings = settings.into_iter().map(|(name, value)| {
            let name = name.as_ref().trim_start_matches("OS_");
            (name.to_lowercase(), value)
        });
        Self(settings.collect())
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    fn require(&self, name: &str) -> Result<&str, String> {
        let value = self.get(name);
        value.ok_or_else(|| format!("the cloud's settings have no `{name}`"))
    }

    pub(super) fn http_client(&self) -> Result<Client, String> {
        let is = |name, value: &str| {
            self.get(name)
                .is_some_and(|it| it.eq_ignore_ascii_case(value))
        };
        let is_insecure = is("verify", "false") || is("insecure", "true");
        let mut builder = http_client_builder().tls_danger_accept_invalid_certs(is_insecure);
        if let Some(path) = self.get("cacert") {
            let bundle = fs::read(path).map_err(|error| format!("{path}: {error}"))?;
            let certificates = Certificate::from_pem_bundle(&bundle).map_err(describe)?;
            builder = builder.tls_certs_only(certificates);
        }
        builder.build().map_err(describe)
    }

    /// Returns a new token, and Keystone's description of that token.
    pub(super) async fn authenticate(&self, http: &Client) -> Result<(String, Value), String> {
        let root = self.require("auth_url")?.trim_end_matches('/');
        let url = format!("{}/v3/auth/tokens", root.trim_end_matches("/v3"));
        let request = http.post(&url).header(CONTENT_TYPE, "application/json");
        let request = request.body(json!({ "auth": self.credentials()? }).to_string());
        let response = request.send().await.map_err(describe)?;
        let status = response.status();
        let token = response.headers().get("x-subject-token");
        let token = token.and_then(|it| it.to_str().ok()).map(str::to_owned);
        let text = response.text().await.map_err(describe)?;
        match (token, serde_json::from_str::<Value>(&text)) {
            (Some(token), Ok(mut body)) if status.is_success() => Ok((token, body["token"].take())),
            _ => Err(format!("the login at {url} failed: {status} {text}")),
        }
    }

    fn credentials(&self) -> Result<Value, String> {
        // An application credential is already scoped to its project.
        if let Some(secret) = self.get("application_credential_secret") {
            let credential =
                json!({ "id": self.require("application_credential_id")?, "secret": secret });
            let methods = ["application_credential"];
            return Ok(
                json!({ "identity": { "methods": methods, "application_credential": credential } }),
            );
        }
        let mut user = self.reference("user", "username")?;
        user["password"] = self.require("password")?.into();
        Ok(json!({
            "identity": { "methods": ["password"], "password": { "user": user } },
            "scope": { "project": self.reference("project", "project_name")? },
        }))
    }

    /// Identifies the user or the project by its id, or else by its name and domain.
    fn reference(&self, kind: &str, name_setting: &str) -> Result<Value, String> {
        if let Some(id) = self.get(&format!("{kind}_id")) {
            return Ok(json!({ "id": id }));
        }
        let domain = match self.get(&format!("{kind}_domain_id")) {
            Some(id) => json!({ "id": id }),
            None => json!({ "name": self.require(&format!("{kind}_domain_name"))? }),
        };
        Ok(json!({ "name": self.require(name_setting)?, "domain": domain }))
    }

    /// Returns the URL that `catalog` lists for one of `types`, in the selected region and
    /// interface.
    pub(super) fn catalog_url<'a>(&self, catalog: &'a Value, types: &[&str]) -> Option<&'a str> {
        let interface = self.get("interface").unwrap_or("public");
        let region = self.get("region_name");
        let mut services = catalog.as_array()?.iter();
        let service = services.find(|service| types.iter().any(|it| service["type"] == *it))?;
        let mut endpoints = service["endpoints"].as_array()?.iter();
        let is_selected = |endpoint: &&Value| {
            endpoint["interface"] == interface && region.is_none_or(|it| endpoint["region"] == it)
        };
        endpoints.find(is_selected)?["url"].as_str()
    }
}
