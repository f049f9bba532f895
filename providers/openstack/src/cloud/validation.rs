//! Asks Keystone to describe the token of a user who calls Anneal.

use std::sync::Arc;
use std::time::Duration;

use http::{HeaderValue, Method, StatusCode};
use reqwest::Client;
use serde_json::Value;
use tokio::sync::{Mutex, OnceCell};

use crate::cloud::auth::{self, Connection, SUBJECT_HEADER, TOKEN_HEADER};
use crate::cloud::config::settings::Settings;
use crate::cloud::login::Logins;
use crate::cloud::{error_chain, transport};

/// Timeout of a request to Keystone. A user's request to Anneal is blocked until Keystone responds
/// or this timeout expires.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Sends requests to Keystone with the tokens of users.
pub(crate) struct Validator {
    /// Login settings of Anneal's service user.
    pub(crate) settings: Settings,
    logins: Arc<Logins>,
    /// A client without a token. Each request carries its own token.
    http: OnceCell<Client>,
    service_token: Mutex<Option<HeaderValue>>,
}

impl Validator {
    pub(crate) fn new(settings: Settings, logins: Arc<Logins>) -> Self {
        Self {
            settings,
            logins,
            http: OnceCell::new(),
            service_token: Mutex::default(),
        }
    }

    /// Returns Keystone's description of `token`, or `None` if the token is not valid. `query` is
    /// added to the URL.
    pub(crate) async fn describe(&self, token: &str, query: &str) -> Result<Option<Value>, String> {
        let (path, subject) = (format!("auth/tokens{query}"), header_value(token)?);
        let mut response = self
            .exchange(Method::GET, &path, [&subject; 2], None)
            .await?;
        // Keystone does not let the token of an impersonating trust validate itself.
        if response.0 == StatusCode::FORBIDDEN {
            response = self.validate_as_service(&path, &subject).await?;
        }
        match response {
            (StatusCode::OK, mut body) => Ok(Some(body["token"].take())),
            (StatusCode::UNAUTHORIZED | StatusCode::NOT_FOUND, _) => Ok(None),
            (status, body) => Err(error_message(status, &body)),
        }
    }

    async fn validate_as_service(
        &self,
        path: &str,
        subject: &HeaderValue,
    ) -> Result<(StatusCode, Value), String> {
        let mut response = (StatusCode::UNAUTHORIZED, Value::Null);
        // The first attempt may use a token that has expired.
        for _ in 0..2 {
            let own = self.service_token().await?;
            response = self
                .exchange(Method::GET, path, [&own, subject], None)
                .await?;
            if !matches!(response.0, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
                return Ok(response);
            }
            self.service_token
                .lock()
                .await
                .take_if(|token| *token == own);
        }
        Err(format!(
            "{}. To accept trust tokens, give the --keystone user the `service` role in a project, \
             and name that project in its clouds.yaml entry",
            error_message(response.0, &response.1)
        ))
    }

    async fn service_token(&self) -> Result<HeaderValue, String> {
        let mut cached = self.service_token.lock().await;
        if let Some(token) = &*cached {
            return Ok(token.clone());
        }
        let connection = self.log_in(&self.settings).await?;
        Ok(cached.insert(connection.token).clone())
    }

    /// Logs in as the service user, with the scope in `settings`.
    pub(crate) async fn log_in(&self, settings: &Settings) -> Result<Connection, String> {
        let connection = self.logins.log_in(settings).await;
        connection.map_err(|failure| format!("failed to log in as the --keystone user: {failure}"))
    }

    /// Returns a connection that uses `token` as it is, or `None` if the token is not valid.
    /// Keystone does not exchange the token of a trust or an application credential for another.
    pub(crate) async fn connect(&self, token: &str) -> Result<Option<Connection>, String> {
        let Some(description) = self.describe(token, "").await? else {
            return Ok(None);
        };
        let http = self.http().await?.clone();
        Ok(Some(Connection::fixed(
            http,
            header_value(token)?,
            description,
        )))
    }

    /// Sends a request that is authenticated with `token`.
    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        token: &str,
        body: Option<&Value>,
    ) -> Result<(StatusCode, Value), String> {
        self.exchange(method, path, [&header_value(token)?; 2], body)
            .await
    }

    async fn http(&self) -> Result<&Client, String> {
        let build = async || transport::client(&self.settings);
        self.http.get_or_try_init(build).await
    }

    async fn exchange(
        &self,
        method: Method,
        path: &str,
        [token, subject]: [&HeaderValue; 2],
        body: Option<&Value>,
    ) -> Result<(StatusCode, Value), String> {
        let url = format!("{}{path}", auth::keystone_url(&self.settings)?);
        let request = (self.http().await?.request(method, url))
            .timeout(REQUEST_TIMEOUT)
            .header("Accept", "application/json")
            .header("Content-Type", "application/json")
            .header(TOKEN_HEADER, token)
            .header(SUBJECT_HEADER, subject)
            .body(body.map(Value::to_string).unwrap_or_default());
        let response = transport::send(request).await;
        let response = response.map_err(|error| error_chain(&error))?;
        let status = response.status();
        let body = response
            .bytes()
            .await
            .map_err(|error| error_chain(&error))?;
        Ok((status, serde_json::from_slice(&body).unwrap_or_default()))
    }
}

fn header_value(token: &str) -> Result<HeaderValue, String> {
    let mut value =
        HeaderValue::from_str(token).map_err(|_| "the token contains invalid characters")?;
    value.set_sensitive(true);
    Ok(value)
}

/// Formats an error response of Keystone.
pub(crate) fn error_message(status: StatusCode, body: &Value) -> String {
    let message = body["error"]["message"].as_str();
    let message = message.unwrap_or("no reason given").trim_end_matches('.');
    format!("Keystone: {status}: {message}")
}
