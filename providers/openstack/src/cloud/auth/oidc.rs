//! OpenID Connect: obtains an access token from the identity provider, and exchanges the access
//! token for an unscoped Keystone token.

use http::StatusCode;
use http::header::CONTENT_TYPE;
use reqwest::{Client, Url};

use super::{LoginError, request_token, required, send};
use crate::cloud::config::settings::Settings;
use crate::cloud::exchange::url_encode;

const DEFAULT_SCOPE: &str = "openid profile";

/// How to obtain the OpenID Connect access token that is exchanged for a Keystone token.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Flow {
    /// The access token is given directly in the cloud's settings.
    AccessToken,
    /// The client credentials grant.
    ClientCredentials,
    /// The resource owner password grant.
    Password,
}

impl Flow {
    /// Returns the OpenID Connect flow that `auth_type` selects, if any. The caller must strip the
    /// `v3` prefix: pass `oidcpassword`, not `v3oidcpassword`.
    pub(super) fn named(auth_type: &str) -> Option<Self> {
        match auth_type {
            "oidcaccesstoken" | "accesstoken" => Some(Self::AccessToken),
            "oidcclientcredentials" | "clientcredentials" => Some(Self::ClientCredentials),
            "oidcpassword" => Some(Self::Password),
            _ => None,
        }
    }

    /// Returns an unscoped Keystone token.
    pub(super) async fn log_in(
        self,
        http: &Client,
        keystone: &Url,
        settings: &Settings,
    ) -> Result<String, LoginError> {
        let url = format!(
            "{keystone}OS-FEDERATION/identity_providers/{}/protocols/{}/auth",
            url_encode(required(settings, "identity_provider")?),
            url_encode(required(settings, "protocol")?)
        );
        let access_token = match self {
            Self::AccessToken => required(settings, "access_token")?.to_owned(),
            _ => self.request_access_token(http, settings).await?,
        };
        let request = http.post(url).bearer_auth(access_token);
        let (token, _) = request_token(request.header("content-length", "0"), false).await?;
        Ok(token.to_str().unwrap_or_default().to_owned())
    }

    async fn request_access_token(
        self,
        http: &Client,
        settings: &Settings,
    ) -> Result<String, LoginError> {
        let scope = settings.get("openid_scope").unwrap_or(DEFAULT_SCOPE);
        let mut form = vec![("scope", scope)];
        if self == Self::Password {
            form.push(("grant_type", "password"));
            form.push(("username", required(settings, "username")?));
            form.push(("password", required(settings, "password")?));
        } else {
            form.push(("grant_type", "client_credentials"));
        }
        let client_id = required(settings, "client_id")?;
        let mut request = http.post(token_endpoint(http, settings).await?);
        match settings.get("client_secret") {
            Some(secret) => request = request.basic_auth(client_id, Some(secret)),
            None => form.push(("client_id", client_id)),
        }
        let form: Vec<String> = form
            .into_iter()
            .map(|(name, value)| format!("{name}={}", url_encode(value)))
            .collect();
        let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let response = send(request.body(form.join("&"))).await?;
        let field = settings.get("access_token_type").unwrap_or("access_token");
        let reason = || format!("the identity provider returned {}", response.reason());
        match (response.status, response.body[field].as_str()) {
            (StatusCode::OK, Some(token)) => Ok(token.to_owned()),
            (StatusCode::OK, None) => Err(LoginError::Unavailable(format!(
                "the identity provider's response has no `{field}`"
            ))),
            // OAuth reports a wrong password with status 400.
            (StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, _) => {
                Err(LoginError::Rejected(reason()))
            }
            _ => Err(LoginError::Unavailable(reason())),
        }
    }
}

async fn token_endpoint(http: &Client, settings: &Settings) -> Result<String, LoginError> {
    if let Some(url) = settings.get("access_token_endpoint") {
        return Ok(url.to_owned());
    }
    let url = settings.get("discovery_endpoint").ok_or_else(|| {
        LoginError::Invalid("set `access_token_endpoint` or `discovery_endpoint`".to_owned())
    })?;
    let document = send(http.get(url)).await?;
    let endpoint = document.body["token_endpoint"].as_str().map(str::to_owned);
    endpoint.ok_or_else(|| {
        LoginError::Unavailable(format!(
            "`discovery_endpoint` returned no `token_endpoint` ({})",
            document.reason()
        ))
    })
}
