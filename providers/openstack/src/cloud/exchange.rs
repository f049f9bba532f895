//! Sends a request to an OpenStack service and classifies the response, including whether a failed
//! request may have taken effect.
//!
//! This module knows about services, but not about resource types.

use std::borrow::Cow;
use std::time::{Duration, SystemTime};

use anneal_provider_core::{BootTime, CallContext, Failure, FailureClass};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::{ACCEPT, CONTENT_LENGTH, CONTENT_TYPE, HeaderMap, RETRY_AFTER};
use http::{Method, StatusCode};
use serde_json::Value;
use tokio::sync::watch;

use crate::cloud::absence;
use crate::cloud::auth::{Connection, TOKEN_HEADER};
use crate::cloud::waiting::Poller;
use crate::cloud::{Cloud, Service, error_chain, transport};

/// Maximum number of bytes of a service's error message or response body to include in a failure.
const ERROR_MESSAGE_MAX_BYTES: usize = 1024;

/// A request to an OpenStack service.
#[derive(Clone, Debug)]
pub(crate) struct ServiceRequest<'a> {
    pub(crate) service: Service,
    pub(crate) method: Method,
    /// Path and query string, relative to the service's endpoint.
    pub(crate) path: String,
    pub(crate) body: Option<&'a Value>,
    /// The microversion to request. `None` selects the service's base version.
    pub(crate) version: Option<&'static str>,
    /// Additional headers, which replace default headers of the same name.
    pub(crate) headers: HeaderMap,
    /// Whether the request and response bodies are raw data instead of JSON. If set, a string in
    /// `body` is sent without JSON encoding.
    pub(crate) is_opaque: bool,
}

impl<'a> ServiceRequest<'a> {
    pub(crate) fn get(service: Service, path: impl Into<String>) -> Self {
        Self::new(Method::GET, service, path, None)
    }

    pub(crate) fn delete(service: Service, path: impl Into<String>) -> Self {
        Self::new(Method::DELETE, service, path, None)
    }

    pub(crate) fn post(service: Service, path: impl Into<String>, body: &'a Value) -> Self {
        Self::new(Method::POST, service, path, Some(body))
    }

    pub(crate) fn put(service: Service, path: impl Into<String>, body: &'a Value) -> Self {
        Self::new(Method::PUT, service, path, Some(body))
    }

    /// Creates a `PUT` request without a body.
    pub(crate) fn put_empty(service: Service, path: impl Into<String>) -> Self {
        Self::new(Method::PUT, service, path, None)
    }

    /// Creates a partial update request: `PATCH` for Keystone, Glance and Designate, and `PUT` for
    /// other services.
    pub(crate) fn partial_update(
        service: Service,
        path: impl Into<String>,
        body: &'a Value,
    ) -> Self {
        let method = match service {
            Service::Identity | Service::Image | Service::Dns => Method::PATCH,
            _ => Method::PUT,
        };
        Self::new(method, service, path, Some(body))
    }

    pub(crate) fn new(
        method: Method,
        service: Service,
        path: impl Into<String>,
        body: Option<&'a Value>,
    ) -> Self {
        Self {
            service,
            method,
            path: path.into(),
            body,
            version: None,
            headers: HeaderMap::new(),
            is_opaque: false,
        }
    }

    /// Sets the microversion of the request.
    pub(crate) fn with_version(mut self, version: &'static str) -> Self {
        self.version = Some(version);
        self
    }

    /// Joins the request's path and body into a string. `absence::is_proven` searches the string to
    /// check that a 404 is about an object that this request names.
    fn subject(&self) -> String {
        format!("{} {}", self.path, self.body.unwrap_or(&Value::Null))
    }

    fn is_read(&self) -> bool {
        matches!(self.method, Method::GET | Method::HEAD)
    }

    fn describe(&self) -> String {
        let path = self.path.split('?').next().unwrap_or_default();
        format!("{} {:?} /{path}", self.method, self.service)
    }
}

/// A response from an OpenStack service, with any status.
#[derive(Clone, Debug)]
pub(crate) struct ServiceResponse {
    pub(crate) status: StatusCode,
    pub(crate) body: Value,
    pub(crate) headers: HeaderMap,
    /// The body as it was received.
    pub(crate) bytes: Bytes,
    /// Method, service and path of the request, for error messages.
    request_line: String,
    is_read: bool,
    is_absent: bool,
    retry_after: Option<Duration>,
}

impl ServiceResponse {
    /// Returns the body of a successful response, or the corresponding failure.
    pub(crate) fn into_body(self) -> Result<Value, Failure> {
        if self.status.is_success() {
            Ok(self.body)
        } else {
            Err(self.failure())
        }
    }

    /// Like [`Self::into_body`], but returns `None` if the object does not exist.
    pub(crate) fn into_optional_body(self) -> Result<Option<Value>, Failure> {
        if self.is_absent() {
            Ok(None)
        } else {
            self.into_body().map(Some)
        }
    }

    /// Whether the service itself reports that the object does not exist; see [`absence`].
    pub(crate) fn is_absent(&self) -> bool {
        self.is_absent
    }

    fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.bytes)
    }

    /// Whether the status is 404 or 410 although the object may still exist, for example because a
    /// proxy sent the response.
    fn is_unproven_absence(&self) -> bool {
        matches!(self.status, StatusCode::NOT_FOUND | StatusCode::GONE) && !self.is_absent
    }

    /// Returns whether a 200 response lacks the JSON that the service would send. Such a response
    /// probably comes from a different server, such as a proxy that serves a maintenance page.
    fn is_foreign_page(&self, request: &ServiceRequest<'_>) -> bool {
        let has_bare_lists = matches!(request.service, Service::Alarming | Service::ObjectStore);
        let is_expected = match request.method {
            Method::GET => self.body.is_object() || (has_bare_lists && self.body.is_array()),
            _ => !self.body.is_null() || matches!(self.text().trim(), "" | "null"),
        };
        self.status == StatusCode::OK && !is_expected && !request.is_opaque
    }

    /// Extracts the error message from the response. Each service wraps the message in a different
    /// envelope.
    pub(crate) fn message(&self) -> String {
        let within = self.body.as_object().and_then(|map| map.values().next());
        let detail = [Some(&self.body), within]
            .into_iter()
            .flatten()
            .find_map(|map| {
                let mut keys = ["message", "faultstring", "description"].into_iter();
                keys.find_map(|key| map.get(key)?.as_str())
            })
            .or_else(|| within?.as_str());
        let text = self.text();
        let detail = detail.unwrap_or(&text).trim();
        anneal_provider_core::truncate::head(detail, ERROR_MESSAGE_MAX_BYTES)
    }

    /// Returns whether Octavia rejected the request because an earlier change is still in progress.
    /// A load balancer and its child objects accept a single change at a time.
    fn is_load_balancer_busy(&self, service: Service) -> bool {
        service == Service::LoadBalancer
            && self.status == StatusCode::CONFLICT
            && ["immutable", "Invalid state PENDING"]
                .iter()
                .any(|detail| self.message().contains(detail))
    }

    /// Converts an unexpected response into a failure, classified by status code.
    pub(crate) fn failure(&self) -> Failure {
        let detail = self.message();
        let mut message = if detail.is_empty() {
            format!("{}: {}", self.request_line, self.status)
        } else {
            format!("{}: {}: {detail}", self.request_line, self.status)
        };
        if self.is_unproven_absence() {
            message.push_str(
                " (the object may still exist: a wrong endpoint, a proxy, a disabled API \
                 extension or a missing role can also cause this response)",
            );
        }
        let over_quota = || {
            let detail = format!("{detail} {}", self.text()).to_lowercase();
            detail.contains("quota") || detail.contains("limit exceeded")
        };
        let failure = match self.status.as_u16() {
            // The token was rejected. The failure is transient, because the next attempt logs in
            // again.
            401 => Failure::nothing_done(FailureClass::Transient, message),
            413 | 429 => Failure::nothing_done(FailureClass::Quota, message),
            403 | 409 if over_quota() => Failure::nothing_done(FailureClass::Quota, message),
            // A retry may succeed: another action may be about to delete the conflicting object or
            // create the missing object.
            404 | 409 | 410 | 423 | 425 => Failure::nothing_done(FailureClass::Transient, message),
            300..=399 | 408 | 500..=599 if self.is_read => {
                Failure::nothing_done(FailureClass::Transient, message)
            }
            // Even if a gateway sent this status, the service may have executed the request or may
            // still do so.
            408 | 500..=599 => Failure::unknown_outcome(FailureClass::Transient, message),
            200..=399 => Failure::unknown_outcome(FailureClass::Permanent, message),
            _ => Failure::nothing_done(FailureClass::Permanent, message),
        };
        failure.after(self.retry_after)
    }
}

/// The earliest time at which reads may resume after a service responded with 429 or 503.
pub(crate) struct ReadBackoff {
    not_before: watch::Sender<BootTime>,
}

impl Default for ReadBackoff {
    fn default() -> Self {
        Self {
            not_before: watch::Sender::new(BootTime { boot_ms: 0 }),
        }
    }
}

/// How long to retry a request while a load balancer is busy, before returning the rejection.
const LOAD_BALANCER_BUSY_TIMEOUT: Duration = Duration::from_secs(120);
/// Backoff after a 429 or 503 response without a `Retry-After` header.
const DEFAULT_BACKOFF: Duration = Duration::from_secs(2);
/// Maximum time for which reads pause after a 429 or 503 response. Writes do not pause: they fail,
/// and report the `Retry-After` delay to the leader, which schedules the retry.
const MAX_BACKOFF: Duration = Duration::from_secs(60);

impl ReadBackoff {
    /// Waits until the backoff has elapsed.
    pub(crate) async fn wait(&self) {
        let until = *self.not_before.borrow();
        tokio::time::sleep(until.remaining()).await;
    }

    fn observe(&self, response: &ServiceResponse) {
        if matches!(response.status.as_u16(), 429 | 503) {
            let pause = response
                .retry_after
                .unwrap_or(DEFAULT_BACKOFF)
                .min(MAX_BACKOFF);
            let until = BootTime::now().after(pause);
            self.not_before
                .send_if_modified(|before| std::mem::replace(before, until.max(*before)) < until);
        }
    }
}

impl Cloud {
    /// Sends a request on behalf of a provider call, honoring the call's cancellation and deadline.
    /// Retries while a load balancer is busy.
    pub(crate) fn execute<'a>(
        &'a self,
        ctx: &'a CallContext,
        request: ServiceRequest<'a>,
    ) -> BoxFuture<'a, Result<ServiceResponse, Failure>> {
        Box::pin(async move {
            let mut poller = Poller::begin(ctx);
            loop {
                let response = self.execute_once(ctx, request.clone()).await?;
                if !response.is_load_balancer_busy(request.service)
                    || poller.has_lasted(LOAD_BALANCER_BUSY_TIMEOUT)
                {
                    return Ok(response);
                }
                poller.pause().await;
            }
        })
    }

    async fn execute_once(
        &self,
        ctx: &CallContext,
        request: ServiceRequest<'_>,
    ) -> Result<ServiceResponse, Failure> {
        let is_read = request.is_read();
        let _permit = if is_read {
            None
        } else {
            tokio::select! {
                permit = self.write_limiter.acquire(request.service) => Some(permit),
                () = ctx.cancel.cancelled() => {
                    return Err(Failure::nothing_done(FailureClass::Aborted, "cancelled"));
                }
            }
        };
        if !ctx.may_act() {
            let message = "the deadline passed before the request was sent";
            return Err(Failure::nothing_done(FailureClass::Aborted, message));
        }
        tokio::select! {
            response = self.exchange(request) => response,
            () = ctx.cancel.cancelled() => Err(if is_read {
                Failure::nothing_done(FailureClass::Aborted, "cancelled")
            } else {
                Failure::unknown_outcome(FailureClass::Aborted, "cancelled while waiting for the response")
            }),
        }
    }

    /// Sends a request and returns the response, whatever its status. Renews the token and retries
    /// once after a 401.
    pub(crate) fn exchange<'a>(
        &'a self,
        request: ServiceRequest<'a>,
    ) -> BoxFuture<'a, Result<ServiceResponse, Failure>> {
        Box::pin(async move {
            let connection = self.session.fresh_connection().await;
            let mut response = self.send(&connection, &request).await?;
            if response.status == StatusCode::UNAUTHORIZED {
                self.session.renew(&connection).await?;
                response = self.send(&self.session.connection(), &request).await?;
            }
            self.backoff.observe(&response);
            if response.is_unproven_absence() || response.status.is_redirection() {
                self.session.suspect();
            }
            if response.is_foreign_page(&request) {
                let message = format!(
                    "{}: expected a JSON response from the service; check any proxy in front of \
                     it",
                    response.request_line
                );
                return Err(if request.is_read() {
                    Failure::nothing_done(FailureClass::Transient, message)
                } else {
                    Failure::unknown_outcome(FailureClass::Transient, message)
                });
            }
            Ok(response)
        })
    }

    async fn send(
        &self,
        connection: &Connection,
        request: &ServiceRequest<'_>,
    ) -> Result<ServiceResponse, Failure> {
        let failure = |error| transport_failure(request, &error);
        let sent = transport::send(self.build_request(connection, request)?).await;
        let mut response = sent.map_err(failure)?;
        let (status, headers) = (response.status(), std::mem::take(response.headers_mut()));
        let bytes = response.bytes().await.map_err(failure)?;
        let body = serde_json::from_str(&String::from_utf8_lossy(&bytes)).unwrap_or_default();
        let is_proven = || match request.service {
            // Swift has no JSON error format by which to recognize its 404 responses. Check for
            // Swift's transaction ID header instead, which a proxy's 404 lacks.
            Service::ObjectStore => headers.contains_key("x-trans-id"),
            service => absence::is_proven(service, &body, &request.subject()),
        };
        Ok(ServiceResponse {
            is_absent: status == StatusCode::NOT_FOUND && is_proven(),
            retry_after: retry_after(&headers),
            request_line: request.describe(),
            is_read: request.is_read(),
            status,
            body,
            headers,
            bytes,
        })
    }

    fn build_request(
        &self,
        connection: &Connection,
        request: &ServiceRequest<'_>,
    ) -> Result<reqwest::RequestBuilder, Failure> {
        let url = self.session.url(request.service, &request.path)?;
        let mut builder = (connection.http.request(request.method.clone(), url))
            .timeout(self.session.request_timeout)
            .header(TOKEN_HEADER, &connection.token)
            .header(ACCEPT, "application/json");
        if let Some(version) = request.version {
            let name = match request.service {
                Service::Compute => "compute",
                Service::Volume => "volume",
                _ => "",
            };
            builder = builder.header("OpenStack-API-Version", format!("{name} {version}"));
        }
        let json_type = match (request.service, &request.method) {
            (Service::Image, &Method::PATCH) => "application/openstack-images-v2.1-json-patch",
            _ => "application/json",
        };
        let builder = match request.body {
            Some(Value::String(data)) if request.is_opaque => builder
                .header(CONTENT_TYPE, "text/plain")
                .header(CONTENT_LENGTH, data.len())
                .body(data.clone()),
            Some(body) => builder
                .header(CONTENT_TYPE, json_type)
                .body(body.to_string()),
            // Send `Content-Length: 0`, because Swift and some proxies reject a `PUT` or `POST`
            // without that header.
            None if matches!(request.method, Method::PUT | Method::POST) => {
                builder.header(CONTENT_LENGTH, 0)
            }
            None => builder,
        };
        Ok(builder.headers(request.headers.clone()))
    }
}

fn transport_failure(request: &ServiceRequest<'_>, error: &reqwest::Error) -> Failure {
    let message = format!("{}: {}", request.describe(), error_chain(error));
    if error.is_connect() || error.is_builder() || request.is_read() {
        Failure::nothing_done(FailureClass::Transient, message)
    } else {
        Failure::unknown_outcome(FailureClass::Transient, message)
    }
}

/// Parses the `Retry-After` header, which holds either a number of seconds or an HTTP date.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = httpdate::parse_http_date(text).ok()?;
    Some(date.duration_since(SystemTime::now()).unwrap_or_default())
}

/// Percent-encodes a value for use in a URL path or query string.
pub(crate) fn url_encode(value: &str) -> String {
    let mut text = String::new();
    for byte in value.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            text.push(char::from(byte));
        } else {
            text.push_str(&format!("%{byte:02X}"));
        }
    }
    text
}
