//! Obtains a Keystone token, with any of the supported `auth_type` values.
//!
//! This module never retries a login. The `login` module tracks rejected credentials and decides
//! when another attempt is allowed.

mod oidc;

use std::sync::Mutex;
use std::time::{Duration, Instant};

use http::header::{ACCEPT, CONTENT_TYPE};
use http::{HeaderValue, StatusCode};
use reqwest::{Client, RequestBuilder, Url};
use serde_json::{Value, json};

use crate::cloud::config::settings::Settings;
use crate::cloud::service::Service;
use crate::cloud::{error_chain, transport};

pub(crate) const TOKEN_HEADER: &str = "x-auth-token";
pub(crate) const SUBJECT_HEADER: &str = "x-subject-token";

/// How long before its expiry a token is renewed. Nova and Cinder call other services with the
/// caller's token, so a token that expires just after a request makes the operation fail.
const RENEWAL_MARGIN: Duration = Duration::from_secs(120);

/// Why a login produced no token.
#[derive(Debug)]
pub(crate) enum LoginError {
    /// The settings are incomplete, so no credentials were sent.
    Invalid(String),
    /// Keystone or the identity provider rejected the credentials.
    Rejected(String),
    /// The login may succeed when repeated.
    Unavailable(String),
}

/// A token, and the HTTP client that obtained the token.
pub(crate) struct Connection {
    pub(crate) http: Client,
    pub(crate) token: HeaderValue,
    /// Keystone's JSON description of the token: its user, project, roles and service catalog.
    pub(crate) description: Value,
    /// When to renew the token, shortly before its expiry. `None` if the expiry is unknown, or if a
    /// caller has already attempted the renewal.
    renew_at: Mutex<Option<Instant>>,
}

impl Connection {
    /// Wraps a token that cannot be renewed.
    pub(crate) fn fixed(http: Client, token: HeaderValue, description: Value) -> Self {
        Self {
            http,
            token,
            description,
            renew_at: Mutex::default(),
        }
    }

    /// Returns `true` to the first caller that finds the token about to expire.
    pub(crate) fn claim_renewal(&self) -> bool {
        let mut renew_at = self.renew_at.lock().expect("lock poisoned");
        renew_at.take_if(|at| *at <= Instant::now()).is_some()
    }
}

/// Returns how long to use a new token before renewing it. The delay depends only on the token's
/// `issued_at` and `expires_at`, so clock skew between Keystone and the engine does not matter.
fn renewal_delay(token: &Value) -> Option<Duration> {
    let time = |field: &str| humantime::parse_rfc3339(token[field].as_str()?).ok();
    let lifetime = time("expires_at")?
        .duration_since(time("issued_at")?)
        .ok()?;
    Some(lifetime.saturating_sub(RENEWAL_MARGIN).max(lifetime / 2))
}

/// Logs in with the method and scope in `settings`.
pub(crate) async fn connect(settings: &Settings) -> Result<Connection, LoginError> {
    let keystone = keystone_url(settings).map_err(LoginError::Invalid)?;
    // A missing certificate file is transient, because the file may be in the middle of a rotation.
    let http = transport::client(settings).map_err(LoginError::Unavailable)?;
    let identity = match oidc::Flow::named(auth_type(settings)) {
        Some(flow) => {
            let unscoped = flow.log_in(&http, &keystone, settings).await?;
            json!({ "methods": ["token"], "token": { "id": unscoped } })
        }
        None => identity(settings)?,
    };
    let mut body = json!({ "auth": { "identity": identity } });
    // An application credential has a fixed scope, and Keystone rejects a request for any scope.
    if identity.get("application_credential").is_none()
        && let Some(scope) = scope(settings)
    {
        body["auth"]["scope"] = scope;
    }
    let request = http.post(format!("{keystone}auth/tokens"));
    let request = request.header(CONTENT_TYPE, "application/json");
    let is_trust = settings.get("trust_id").is_some();
    let (token, mut description) = request_token(request.body(body.to_string()), is_trust).await?;
    if description["catalog"].is_null() && !description["project"].is_null() {
        let request = http.get(format!("{keystone}auth/catalog"));
        let mut response = send(request.header(TOKEN_HEADER, &token)).await?;
        description["catalog"] = response.take("catalog");
    }
    let renew_at = renewal_delay(&description).and_then(|it| Instant::now().checked_add(it));
    Ok(Connection {
        http,
        token,
        description,
        renew_at: Mutex::new(renew_at),
    })
}

/// Returns the URL of version 3 of Keystone's API, with a trailing slash.
pub(crate) fn keystone_url(settings: &Settings) -> Result<Url, String> {
    let url = settings.get("auth_url").ok_or_else(|| {
        let profile = settings.get("profile").map(|name| {
            format!("; define the profile `{name}` in clouds-public.yaml, or set `auth_url`")
        });
        format!("`auth_url` is not set{}", profile.unwrap_or_default())
    })?;
    Service::Identity
        .base_url(url, None)
        .ok_or_else(|| "`auth_url` is not an HTTP or HTTPS URL".to_owned())
}

/// Returns the configured `auth_type` without its `v3` prefix. If `auth_type` is unset, infers the
/// type from the credential in `settings`: a password, an application credential or a token.
pub(crate) fn auth_type(settings: &Settings) -> &str {
    let has = |key| settings.get(key).is_some();
    match settings.get("auth_type") {
        Some(name) => name.strip_prefix("v3").unwrap_or(name),
        None if has("password") => "password",
        None if has("application_credential_secret") => "applicationcredential",
        None if has("token") => "token",
        None => "password",
    }
}

fn required<'a>(settings: &'a Settings, key: &str) -> Result<&'a str, LoginError> {
    let missing = || LoginError::Invalid(format!("`{key}` is not set"));
    settings.get(key).ok_or_else(missing)
}

/// Builds the `identity` object of a login request.
fn identity(settings: &Settings) -> Result<Value, LoginError> {
    let types: Vec<&str> = match auth_type(settings) {
        "multifactor" => required(settings, "auth_methods")?.split(',').collect(),
        "password" if settings.get("passcode").is_some() => vec!["password", "totp"],
        name => vec![name],
    };
    let mut identity = json!({});
    let mut methods = Vec::new();
    for name in types {
        let (method, proof) = proof(name.trim().trim_start_matches("v3"), settings)?;
        identity[method] = proof;
        methods.push(method);
    }
    identity["methods"] = methods.into();
    Ok(identity)
}

/// Returns Keystone's method name for `auth_type`, and the JSON credentials to send under that name
/// in a login request.
fn proof(auth_type: &str, settings: &Settings) -> Result<(&'static str, Value), LoginError> {
    let user_with = |secret: &str| -> Result<Value, LoginError> {
        let mut user = user(settings)?;
        user[secret] = required(settings, secret)?.into();
        Ok(json!({ "user": user }))
    };
    Ok(match auth_type {
        "password" => ("password", user_with("password")?),
        "totp" => ("totp", user_with("passcode")?),
        "token" => ("token", json!({ "id": required(settings, "token")? })),
        "applicationcredential" => {
            let mut credential = match settings.get("application_credential_name") {
                Some(name) if settings.get("application_credential_id").is_none() => {
                    json!({ "name": name, "user": user(settings)? })
                }
                _ => json!({ "id": required(settings, "application_credential_id")? }),
            };
            credential["secret"] = required(settings, "application_credential_secret")?.into();
            ("application_credential", credential)
        }
        _ => {
            return Err(LoginError::Invalid(format!(
                "`auth_type` {} is not supported; use password, token, v3applicationcredential, \
                 v3totp, v3multifactor, v3oidcpassword, v3oidcclientcredentials or \
                 v3oidcaccesstoken",
                settings.get("auth_type").unwrap_or(auth_type)
            )));
        }
    })
}

fn user(settings: &Settings) -> Result<Value, LoginError> {
    Ok(match settings.get("user_id") {
        Some(id) => json!({ "id": id }),
        None => json!({
            "name": required(settings, "username")?,
            "domain": reference(settings, "user_domain"),
        }),
    })
}

/// Builds the JSON that identifies an object in a Keystone login request. For example, if `kind` is
/// `project`, returns `{"id": ...}` from the setting `project_id`, or else `{"name": ...}` from
/// `project_name`.
fn reference(settings: &Settings, kind: &str) -> Option<Value> {
    let by = |field: &str| Some(json!({ field: settings.get(&format!("{kind}_{field}"))? }));
    by("id").or_else(|| by("name"))
}

fn scope(settings: &Settings) -> Option<Value> {
    if let Some(trust) = settings.get("trust_id") {
        return Some(json!({ "OS-TRUST:trust": { "id": trust } }));
    }
    if let Some(mut project) = reference(settings, "project") {
        if project.get("name").is_some() {
            project["domain"] = json!(reference(settings, "project_domain"));
        }
        return Some(json!({ "project": project }));
    }
    let system = || {
        let scope = settings.get("system_scope");
        scope.map(|_| json!({ "system": { "all": true } }))
    };
    let domain = reference(settings, "domain");
    domain.map(|it| json!({ "domain": it })).or_else(system)
}

/// A response of Keystone or of an identity provider.
struct LoginResponse {
    status: StatusCode,
    token: Option<HeaderValue>,
    body: Value,
}

impl LoginResponse {
    fn take(&mut self, key: &str) -> Value {
        self.body.get_mut(key).map(Value::take).unwrap_or_default()
    }

    /// Formats the status and the error message, but not the rest of the body. A template can point
    /// the login at any URL, so including the body could leak that URL's content.
    fn reason(&self) -> String {
        let error = &self.body["error"];
        let message = [&error["message"], &self.body["error_description"], error];
        let message = message.into_iter().find_map(Value::as_str);
        let message = message.or(self.status.canonical_reason());
        format!("{}: {}", self.status.as_u16(), message.unwrap_or_default())
    }
}

async fn send(request: RequestBuilder) -> Result<LoginResponse, LoginError> {
    let unavailable = |error: reqwest::Error| LoginError::Unavailable(error_chain(&error));
    let request = request.header(ACCEPT, "application/json");
    let response = transport::send(request).await.map_err(unavailable)?;
    let status = response.status();
    let token = response.headers().get(SUBJECT_HEADER).cloned();
    let body = response.bytes().await.map_err(unavailable)?;
    Ok(LoginResponse {
        status,
        token,
        body: serde_json::from_slice(&body).unwrap_or_default(),
    })
}

/// Requests a token from Keystone. Returns the token and the `token` object of the response body,
/// which holds details such as the expiry time.
async fn request_token(
    request: RequestBuilder,
    is_trust: bool,
) -> Result<(HeaderValue, Value), LoginError> {
    let mut response = send(request).await?;
    // Keystone answers 404 for a deleted trust, and 403 if its user is disabled or has lost a role.
    let is_dead_trust = is_trust
        && matches!(
            response.status,
            StatusCode::FORBIDDEN | StatusCode::NOT_FOUND
        )
        && response.body["error"]["code"] == response.status.as_u16();
    if response.status == StatusCode::UNAUTHORIZED || is_dead_trust {
        return Err(LoginError::Rejected(response.reason()));
    }
    if !response.status.is_success() {
        return Err(LoginError::Unavailable(response.reason()));
    }
    match (response.token.take(), response.take("token")) {
        (Some(mut token), description) if description.is_object() => {
            token.set_sensitive(true);
            Ok((token, description))
        }
        _ => Err(LoginError::Unavailable(
            "the response has no token; check `auth_url`".to_owned(),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewal_precedes_expiry_but_leaves_half_of_a_short_lifetime() {
        let delay = |expiry: &str| {
            let token = json!({ "issued_at": "2030-01-01T00:00:00.000000Z", "expires_at": expiry });
            renewal_delay(&token).map(|delay| delay.as_secs())
        };
        assert_eq!(delay("2030-01-01T01:00:00.000000Z"), Some(3480));
        assert_eq!(delay("2030-01-01T00:01:00.000000Z"), Some(30));
        assert_eq!(delay("never"), None);
    }
}
