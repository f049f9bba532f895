//! The flows of a public OAuth client: authorization code with PKCE (RFC 7636), device
//! authorization (RFC 8628), refresh and revocation (RFC 7009).
//!
//! This module does not verify token signatures, because the tokens come directly from the identity
//! provider. A cluster member verifies each token that the client presents.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::{
    crypto::{random_secret, sha256},
    error::{Error, quoted},
    provider::{Metadata, Provider},
    token::Tokens,
};

/// How long a user may take to sign in.
pub(crate) const LOGIN_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// The default polling interval of the device flow. The interval also grows by this amount when the
/// provider responds with `slow_down`.
const POLL_STEP: Duration = Duration::from_secs(5);
const OPTIONAL_SCOPES: [&str; 3] = ["profile", "email", "offline_access"];
const DEVICE_GRANT: &str = "urn:ietf:params:oauth:grant-type:device_code";

/// The OAuth client settings, such as the issuer URL and the client id, that are needed to sign in
/// at an identity provider. None of the settings is confidential.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Registration {
    pub name: String,
    pub url: String,
    pub client_id: String,
    /// The OAuth client secret. Usually empty, but some identity providers require a secret even
    /// from native applications, which cannot keep it confidential.
    pub public_client_secret: String,
    pub scopes: Vec<String>,
    /// Port of the loopback redirect URI, or 0 for any free port.
    pub redirect_port: u16,
    /// The provider's CA certificates, or an empty string for the system's roots.
    pub ca_pem: String,
}

/// The values that a client must remember during an OAuth authorization code login, until the
/// identity provider redirects back. Only the client that started the login has these values.
#[derive(Serialize, Deserialize)]
pub struct PendingLogin {
    /// The page at which the user signs in.
    pub url: String,
    redirect_uri: String,
    pub(crate) state: String,
    nonce: String,
    code_verifier: String,
}

/// A device authorization in progress.
#[derive(Deserialize)]
pub struct DeviceLogin {
    /// The page at which the user enters `user_code`.
    #[serde(alias = "verification_url")]
    pub verification_uri: String,
    pub user_code: String,
    device_code: String,
    interval: Option<u32>,
    #[serde(skip)]
    code_verifier: String,
}

/// Obtains tokens from an issuer. Every method fails with [`Error::Rejected`] if the provider denies
/// the request, and with [`Error::Unavailable`] if the provider is unreachable or lacks the endpoint.
pub struct LoginClient {
    pub(crate) registration: Registration,
    pub(crate) provider: Provider,
    pub(crate) metadata: Metadata,
}

impl LoginClient {
    pub async fn discover(registration: &Registration) -> Result<Self, Error> {
        let provider = Provider::new(&registration.url, &registration.ca_pem)?;
        Ok(Self {
            registration: registration.clone(),
            metadata: provider.discover().await?,
            provider,
        })
    }

    /// Returns the scopes to request. Some providers reject a standard scope that they do not list.
    /// Other scopes are kept, because providers rarely list those of an application.
    fn scope(&self) -> String {
        let scopes = self.registration.scopes.iter().map(String::as_str);
        let is_wanted =
            |scope: &&str| !OPTIONAL_SCOPES.contains(scope) || self.metadata.supports_scope(scope);
        Vec::from_iter(scopes.filter(is_wanted)).join(" ")
    }

    /// Starts the authorization code flow.
    pub fn begin(&self, redirect_uri: String) -> Result<PendingLogin, Error> {
        let (state, nonce, code_verifier) = (random_secret(), random_secret(), random_secret());
        let mut url = self.metadata.endpoint("authorization_endpoint")?;
        url.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &self.registration.client_id),
            ("redirect_uri", &redirect_uri),
            ("scope", &self.scope()),
            ("state", &state),
            ("nonce", &nonce),
            ("code_challenge", &sha256(&code_verifier)),
            ("code_challenge_method", "S256"),
        ]);
        Ok(PendingLogin {
            url: url.into(),
            redirect_uri,
            state,
            nonce,
            code_verifier,
        })
    }

    /// Completes the authorization code flow, given the query string of the provider's redirect.
    pub async fn finish(&self, pending: &PendingLogin, query: &str) -> Result<Tokens, Error> {
        let mismatch = |field: &str| {
            Error::Rejected(format!(
                "the identity provider's response does not match this login attempt (wrong \
                 {field}): sign in again"
            ))
        };
        let redirect = parse_query(query);
        if redirect["state"] != pending.state {
            return Err(mismatch("state"));
        }
        // The redirect may name its issuer in `iss` (RFC 9207). If that is not the issuer with
        // which the login began, stop. The request below would leak the authorization code to the
        // wrong server.
        if redirect
            .get("iss")
            .is_some_and(|issuer| *issuer != self.registration.url)
        {
            return Err(mismatch("issuer"));
        }
        check_response(&redirect)?;
        let form = [
            ("grant_type", "authorization_code"),
            ("code", redirect["code"].as_str().unwrap_or_default()),
            ("redirect_uri", &pending.redirect_uri),
            ("code_verifier", &pending.code_verifier),
        ];
        let tokens = self.read_tokens(&self.post("token_endpoint", &form).await?)?;
        if tokens.claims()["nonce"] == pending.nonce {
            Ok(tokens)
        } else {
            Err(mismatch("nonce"))
        }
    }

    /// Starts the device flow.
    pub async fn begin_device(&self) -> Result<DeviceLogin, Error> {
        // Send a PKCE challenge (RFC 7636), as the browser login does. Some identity providers
        // require PKCE in the device flow too, and the others ignore the parameters.
        let code_verifier = random_secret();
        let form = [
            ("code_challenge_method", "S256"),
            ("code_challenge", &sha256(&code_verifier)),
            ("scope", &self.scope()),
        ];
        let response = self.post("device_authorization_endpoint", &form).await?;
        check_response(&response)?;
        let login = serde_json::from_value(response).map_err(|_| {
            self.provider
                .unavailable("malformed device authorization response")
        })?;
        Ok(DeviceLogin {
            code_verifier,
            ..login
        })
    }

    /// Completes the OAuth device flow. Polls the identity provider until the user has approved or
    /// denied the login.
    pub async fn finish_device(&self, login: &DeviceLogin) -> Result<Tokens, Error> {
        let mut interval = login.interval.map_or(POLL_STEP, |seconds| {
            Duration::from_secs(seconds.max(1).into())
        });
        let form = [
            ("grant_type", DEVICE_GRANT),
            ("device_code", &login.device_code),
            ("code_verifier", &login.code_verifier),
        ];
        let poll = async {
            loop {
                sleep(interval).await;
                match self.post("token_endpoint", &form).await {
                    Ok(response) if response["error"] == "authorization_pending" => {}
                    Ok(response) if response["error"] != "slow_down" => {
                        return self.read_tokens(&response);
                    }
                    _ => interval += POLL_STEP,
                }
            }
        };
        timeout(LOGIN_TIMEOUT, poll)
            .await
            .map_err(|_| timed_out())?
    }

    /// Obtains a new ID token. The provider may invalidate the refresh token in `old`.
    pub(crate) async fn refresh(&self, old: &Tokens) -> Result<Tokens, Error> {
        let refresh_token = old.refresh_token.as_ref().ok_or_else(no_refresh_token)?;
        let form = [
            ("grant_type", "refresh_token"),
            ("refresh_token", refresh_token),
        ];
        let mut new = self.read_tokens(&self.post("token_endpoint", &form).await?)?;
        if new.claims()["sub"] != old.claims()["sub"] {
            return Err(Error::Rejected(
                "the identity provider renewed the token for a different user (the `sub` \
                 claim changed)"
                    .into(),
            ));
        }
        new.refresh_token
            .get_or_insert_with(|| refresh_token.clone());
        Ok(new)
    }

    /// Revokes the refresh token, if any. An ID token remains valid until its expiry time.
    pub async fn revoke(&self, tokens: &Tokens) -> Result<(), Error> {
        let Some(token) = &tokens.refresh_token else {
            return Ok(());
        };
        let form = [("token_type_hint", "refresh_token"), ("token", token)];
        check_response(&self.post("revocation_endpoint", &form).await?)
    }

    async fn post(&self, endpoint: &str, form: &[(&str, &str)]) -> Result<Value, Error> {
        let mut form = form.to_vec();
        form.push(("client_id", &self.registration.client_id));
        if !self.registration.public_client_secret.is_empty() {
            form.push(("client_secret", &self.registration.public_client_secret));
        }
        self.provider
            .post(self.metadata.endpoint(endpoint)?, &form)
            .await
    }

    fn read_tokens(&self, response: &Value) -> Result<Tokens, Error> {
        check_response(response)?;
        let field = |name: &str| response[name].as_str().map(str::to_owned);
        let id_token = field("id_token")
            .ok_or_else(|| Error::Rejected("the identity provider returned no ID token".into()))?;
        let tokens = Tokens::new(id_token, field("refresh_token"))?;
        if tokens.claims()["iss"] == self.registration.url {
            Ok(tokens)
        } else {
            Err(Error::Rejected(
                "the identity provider returned a token whose issuer (`iss` claim) does not \
                 match the configured issuer URL"
                    .into(),
            ))
        }
    }
}

pub(crate) fn parse_query(query: &str) -> Value {
    form_urlencoded::parse(query.as_bytes()).collect()
}

/// Converts an OAuth error response into an error.
fn check_response(response: &Value) -> Result<(), Error> {
    let reason = match (
        response["error"].as_str(),
        response["error_description"].as_str(),
    ) {
        (None, _) => return Ok(()),
        (Some(code), None) => quoted(code),
        (Some(code), Some(description)) => quoted(&format!("{code}: {description}")),
    };
    Err(Error::Rejected(format!(
        "the identity provider rejected the request: {reason}"
    )))
}

pub(crate) fn no_refresh_token() -> Error {
    Error::Rejected("the login has no valid refresh token".into())
}

pub(crate) fn timed_out() -> Error {
    Error::Rejected(format!(
        "the login was not completed within {} minutes",
        LOGIN_TIMEOUT.as_secs() / 60
    ))
}
