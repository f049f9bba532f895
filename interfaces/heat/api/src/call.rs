//! Request parsing and JSON responses.

use std::time::Duration;

use anneal_proto::v1;
use axum::{
    body::to_bytes,
    extract::{FromRequest, FromRequestParts as _, Path, Request},
    http::{HeaderMap, StatusCode, request::Parts},
    response::{IntoResponse as _, Response},
};
use bytes::Bytes;
use http_body::Body as _;
use serde_json::{Map, Value, json};
use tokio::time::timeout;

use crate::{
    ApiState,
    body::{MAX_VALUES, Slot, has_too_many_values},
    failure::ApiError,
    member::MemberClient,
    uid::UuidCodec,
};

pub(crate) use crate::{origin::origin, response::json_response};

/// Maximum body size, in bytes. Fits the default limit on template size, plus included files.
const MAX_BODY_BYTES: usize = 64 << 20;
/// Maximum body size accepted before authentication, in bytes. Fits the largest signal; most bodies
/// are much smaller.
const MAX_SMALL_BODY_BYTES: usize = (1 << 20) + 1024;
/// Timeout for receiving a body. Only a few large bodies may be in memory at once, so a slow upload
/// must not block the others indefinitely.
const BODY_TIMEOUT: Duration = Duration::from_secs(120);

const TOKEN_HEADER: &str = "x-auth-token";

/// The return type of all handlers.
pub(crate) type ApiResult = Result<Response, ApiError>;

pub(crate) type JsonObject = Map<String, Value>;

/// A parsed request, together with gRPC clients that use the caller's credentials.
pub(crate) struct Call {
    pub(crate) member: MemberClient,
    pub(crate) uids: UuidCodec,
    /// The project from the path, which is used as the namespace.
    pub(crate) project: String,
    /// The project's base URL, `http://HOST:PORT/v1/PROJECT`.
    pub(crate) base: String,
    /// The path parameters other than the project.
    path_params: Vec<(String, String)>,
    query: Vec<(String, String)>,
    /// Value of the `X-Auth-Token` header.
    auth_token: String,
    body: Bytes,
    /// Permit that counts this request against the limit on large bodies in memory. `None` for a
    /// small body.
    _slot: Option<Slot>,
}

impl FromRequest<ApiState> for Call {
    type Rejection = ApiError;

    async fn from_request(request: Request, heat: &ApiState) -> Result<Self, ApiError> {
        let (mut parts, body) = request.into_parts();
        let path_params = Path::<Vec<(String, String)>>::from_request_parts(&mut parts, heat).await;
        let Path(mut path_params) = path_params.map_err(|_| ApiError::unknown_path())?;
        let project = match path_params.iter().position(|(name, _)| name == "project") {
            Some(index) => path_params.remove(index).1,
            None => String::new(),
        };
        let call = Self::new(heat, &parts, project);
        let bytes = body.size_hint().upper();
        let is_large = bytes.is_none_or(|bytes| bytes > MAX_SMALL_BODY_BYTES as u64);
        let mut slot = None;
        if is_large && let Ok(caller) = call.authenticate().await {
            slot = heat.large_bodies.slot(&caller, &call.project).await;
        }
        let limit = if slot.is_some() {
            MAX_BODY_BYTES
        } else {
            MAX_SMALL_BODY_BYTES
        };
        let body = timeout(BODY_TIMEOUT, to_bytes(body, limit)).await;
        let body =
            body.map_err(|_| ApiError::bad_request("timed out while reading the request body"))?;
        Ok(Self {
            path_params,
            body: body.map_err(|_| too_large(limit))?,
            _slot: slot,
            ..call
        })
    }
}

fn too_large(limit: usize) -> ApiError {
    let text = format!(
        "Request limit exceeded: JSON body size exceeds maximum allowed size ({limit} bytes)."
    );
    ApiError::new(StatusCode::BAD_REQUEST, "RequestLimitExceeded", text)
}

fn token_header(headers: &HeaderMap) -> String {
    let token = headers
        .get(TOKEN_HEADER)
        .and_then(|token| token.to_str().ok());
    token.unwrap_or_default().to_owned()
}

fn parse_query(parts: &Parts) -> Vec<(String, String)> {
    let query = parts.uri.query().unwrap_or_default();
    form_urlencoded::parse(query.as_bytes())
        .into_owned()
        .collect()
}

/// Percent-encodes a path segment for use in a link.
pub(crate) fn encode_segment(part: &str) -> String {
    use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b'~');
    utf8_percent_encode(part, ESCAPED).to_string()
}

impl Call {
    /// Creates a `Call` from the request head, without a body or path parameters.
    pub(crate) fn new(heat: &ApiState, parts: &Parts, project: String) -> Self {
        Self {
            member: MemberClient::for_request(&heat.services, parts),
            uids: heat.uids,
            base: format!("{}/v1/{}", origin(parts), encode_segment(&project)),
            query: parse_query(parts),
            auth_token: token_header(&parts.headers),
            project,
            path_params: Vec::new(),
            body: Bytes::new(),
            _slot: None,
        }
    }

    /// Returns a path parameter, or an empty string if the route has no such parameter.
    pub(crate) fn path_param(&self, name: &str) -> &str {
        let found = self.path_params.iter().find(|(key, _)| key == name);
        found.map_or("", |(_, value)| value)
    }

    /// Returns the resource's signal token from the path, falling back to the `X-Auth-Token`
    /// header.
    pub(crate) fn token(&self) -> &str {
        match self.path_param("token") {
            "" => &self.auth_token,
            token => token,
        }
    }

    /// Returns the last value of a query parameter, or `None` if the parameter is missing or empty.
    pub(crate) fn query(&self, name: &str) -> Option<&str> {
        let mut params = self.query.iter().rev();
        let (_, value) = params.find(|(key, _)| key == name)?;
        Some(value.as_str()).filter(|value| !value.is_empty())
    }

    /// Returns all non-empty values of a query parameter.
    pub(crate) fn query_values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let matching = self.query.iter().filter(move |(key, _)| key == name);
        matching
            .map(|(_, value)| value.as_str())
            .filter(|value| !value.is_empty())
    }

    /// Returns the names of all query parameters.
    pub(crate) fn query_keys(&self) -> impl Iterator<Item = &str> {
        self.query.iter().map(|(name, _)| name.as_str())
    }

    /// Parses a boolean query parameter, which defaults to `false`.
    ///
    /// # Errors
    ///
    /// Returns an error if the value is not a boolean.
    pub(crate) fn bool_param(&self, name: &str) -> Result<bool, ApiError> {
        let Some(text) = self.query(name) else {
            return Ok(false);
        };
        parse_bool(text).ok_or_else(|| {
            ApiError::bad_request(format!(
                "Unable to convert value {text:?} of {name} to a boolean: expected true or false"
            ))
        })
    }

    /// Parses an optional integer query parameter.
    ///
    /// # Errors
    ///
    /// Returns an error if the value is not a non-negative integer.
    pub(crate) fn usize_param(&self, name: &str) -> Result<Option<usize>, ApiError> {
        let Some(text) = self.query(name) else {
            return Ok(None);
        };
        text.parse().map(Some).map_err(|_| {
            ApiError::bad_request(format!(
                "Only integer is allowed by {name}, and it must not be negative: {text:?}"
            ))
        })
    }

    /// Returns whether `sort_dir` requests ascending order. The default is descending.
    ///
    /// # Errors
    ///
    /// Returns an error if the value is neither `asc` nor `desc`.
    pub(crate) fn is_ascending(&self) -> Result<bool, ApiError> {
        match self.query("sort_dir") {
            None | Some("desc") => Ok(false),
            Some("asc") => Ok(true),
            Some(other) => {
                let text = format!("Unknown sort direction, must be asc or desc: {other:?}");
                Err(ApiError::bad_request(text))
            }
        }
    }

    /// Parses the body as a JSON object. An empty body or `null` yields an empty object.
    ///
    /// # Errors
    ///
    /// Returns an error if the body is not a JSON object or has too many values.
    pub(crate) fn body(&self) -> Result<JsonObject, ApiError> {
        if self.body.trim_ascii().is_empty() {
            return Ok(JsonObject::new());
        }
        if has_too_many_values(&self.body) {
            let text =
                format!("Request limit exceeded: JSON body has more than {MAX_VALUES} values.");
            return Err(ApiError::new(
                StatusCode::BAD_REQUEST,
                "RequestLimitExceeded",
                text,
            ));
        }
        match serde_json::from_slice(&self.body) {
            Ok(Value::Object(body)) => Ok(body),
            Ok(Value::Null) => Ok(JsonObject::new()),
            Ok(_) => Err(ApiError::bad_request(
                "the request body must be a JSON object",
            )),
            Err(error) => Err(ApiError::bad_request(format!("JSON parse error: {error}"))),
        }
    }

    /// Authenticates the caller. Every gRPC call to the member does so implicitly, so this method
    /// is for handlers that make no such call.
    ///
    /// # Errors
    ///
    /// Returns an error if the caller is not authenticated.
    pub(crate) async fn authenticate(&self) -> Result<v1::WhoAmIReply, ApiError> {
        let identity = self.member.access().who_am_i(v1::WhoAmIRequest {}).await;
        Ok(identity?.into_inner())
    }

    /// Checks that the caller is an administrator of all projects.
    ///
    /// # Errors
    ///
    /// Returns a 403 error with `message` if the caller is not such an administrator.
    pub(crate) async fn require_cluster_admin(&self, message: &str) -> Result<(), ApiError> {
        let identity = self.authenticate().await?;
        let is_admin = |grant: &v1::Grant| grant.role == "admin" && grant.namespace.is_none();
        if identity.grants.iter().any(is_admin) {
            Ok(())
        } else {
            Err(ApiError::new(StatusCode::FORBIDDEN, "Forbidden", message))
        }
    }
}

/// Parses the strings that Heat accepts as booleans.
pub(crate) fn parse_bool(text: &str) -> Option<bool> {
    match &*text.to_ascii_lowercase() {
        "true" | "1" | "yes" | "on" | "t" | "y" => Some(true),
        "false" | "0" | "no" | "off" | "f" | "n" => Some(false),
        _ => None,
    }
}

/// Builds a 200 response with the body `{name: value}`.
pub(crate) fn wrapped_response(name: &str, value: impl Into<Value>) -> ApiResult {
    let value: Value = value.into();
    Ok(json_response(StatusCode::OK, &json!({ name: value })))
}

/// Builds a success response without a payload.
pub(crate) fn empty_response(status: StatusCode) -> ApiResult {
    Ok(match status {
        StatusCode::NO_CONTENT => status.into_response(),
        // Some clients look up a `stack` key in the body, so the body must be an object.
        StatusCode::ACCEPTED => json_response(status, &json!({})),
        status => json_response(status, &Value::Null),
    })
}
