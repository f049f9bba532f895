//! Sends a single HTTP request, and classifies errors by whether the request may have taken effect.

use std::time::{Duration, SystemTime};

use reqwest::header::{CONTENT_TYPE, HeaderMap, LINK, RETRY_AFTER};
use reqwest::{Client, Method, StatusCode};
use serde_json::Value;

use super::body::ExpiringBody;
use super::spec::{HttpSpec, Placeholders, RequestSpec};
use anneal_provider_core::failure::{Failure, FailureClass};
use anneal_provider_core::http_client::untrusted_certificate_hint;
use anneal_provider_core::sandbox::Sandbox;
use anneal_provider_core::truncate;
use anneal_provider_core::wait::{ensure_active, interruption};

/// Maximum size of a response body. A larger response fails the request.
const RESPONSE_MAX_BYTES: usize = 4 * 1024 * 1024;
/// Maximum number of response bytes included in an error message.
const ERROR_BODY_MAX_BYTES: usize = 2 * 1024;

/// A complete HTTP response.
pub(super) struct ApiResponse {
    pub(super) status: u16,
    pub(super) text: String,
    pub(super) is_html: bool,
    /// Whether a `Link` header names the next page of a list.
    links_next: bool,
    pub(super) retry_after: Option<Duration>,
}

impl ApiResponse {
    /// Returns the response that a successful read of `object` would have produced.
    pub(super) fn from_object(object: &Value) -> Self {
        Self {
            status: 200,
            text: object.to_string(),
            is_html: false,
            links_next: false,
            retry_after: None,
        }
    }

    /// Returns whether the response announces another page in one of the usual ways.
    pub(super) fn has_next_page(&self) -> bool {
        let body = self.json();
        let next = [
            &body["next"],
            &body["links"]["next"],
            &body["nextLink"],
            &body["nextPageToken"],
        ];
        self.links_next
            || body["has_more"] == true
            || next
                .iter()
                .any(|link| link.as_str().is_some_and(|link| !link.is_empty()))
    }

    /// Parses the body as JSON. Returns null if the body is not valid JSON.
    pub(super) fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_default()
    }

    /// Parses the body of a read response as JSON. A non-JSON body says nothing about the object,
    /// so it is a transient failure.
    pub(super) fn parsed(&self, operation: &str) -> Result<Value, Failure> {
        serde_json::from_str(&self.text).map_err(|error| {
            let message = format!("{operation} request returned invalid JSON: {error}");
            Failure::nothing_done(FailureClass::Transient, message)
        })
    }

    /// Returns `true` if the status means that the object does not exist.
    pub(super) fn is_not_found(&self) -> bool {
        matches!(self.status, 404 | 410)
    }

    /// Converts an unexpected response into a failure, classified by status code.
    pub(super) fn failure(&self, operation: &str) -> Failure {
        let status = StatusCode::from_u16(self.status)
            .map_or_else(|_| self.status.to_string(), |code| code.to_string());
        let body = truncate::head(self.text.trim(), ERROR_BODY_MAX_BYTES);
        let message = if body.is_empty() {
            format!("{operation} request returned {status}")
        } else {
            format!("{operation} request returned {status}: {body}")
        };
        let failure = match self.status {
            429 => Failure::nothing_done(FailureClass::Quota, message),
            // The outcome is unknown even for a 503 with `Retry-After`, because a proxy may return
            // that after the backend received the request.
            408 | 500..=599 => Failure::unknown_outcome(FailureClass::Transient, message),
            409 | 423 | 425 => Failure::nothing_done(FailureClass::Transient, message),
            // The status is a success or redirect, but not the expected status. The server may
            // still have executed the request.
            200..=399 => Failure::unknown_outcome(FailureClass::Permanent, message),
            _ => Failure::nothing_done(FailureClass::Permanent, message),
        };
        failure.after(self.retry_after)
    }
}

/// Sends a request and returns the response, regardless of its status.
pub(super) async fn exchange(
    client: &Client,
    spec: &HttpSpec,
    action: &RequestSpec,
    placeholders: &Placeholders<'_>,
    body: Option<&Value>,
) -> Result<ApiResponse, Failure> {
    let ctx = placeholders.ctx;
    ensure_active(ctx)?;
    let refused = |error: &dyn std::fmt::Display| {
        // Omit the URL from the message, because it may contain a password.
        Failure::refused(format!("{} {}: {error}", action.method, action.path))
    };
    let url = format!("{}{}", spec.url, placeholders.expand_path(&action.path));
    let method = Method::from_bytes(action.method.as_bytes()).map_err(|error| refused(&error))?;
    let timeout = spec.timeout.min(ctx.not_after.remaining());
    let mut request = client.request(method.clone(), url).timeout(timeout);
    for (name, value) in spec.headers.iter().chain(&action.headers) {
        request = request.header(name, placeholders.expand_text(value));
    }
    // A background refresh has the fencing token 0, meaning none. Omit the header in that case,
    // because the server could reject 0 as an outdated token.
    if let Some(header) = spec
        .fencing_header
        .as_ref()
        .filter(|_| ctx.fencing_token > 0)
    {
        request = request.header(header, ctx.fencing_token.to_string());
    }
    if let Some(header) = spec
        .idempotency_header
        .as_ref()
        .filter(|_| !method.is_safe())
    {
        request = request.header(header, &ctx.idempotency_key);
    }
    if let Some(body) = body {
        let body = ExpiringBody::new(placeholders.expand_body(body).to_string(), ctx);
        request = request
            .header(CONTENT_TYPE, "application/json")
            .body(reqwest::Body::wrap(body));
    }
    let mut request = request
        .build()
        .map_err(|error| refused(&error_chain(&error)))?;
    Sandbox::current().mark_request(request.headers_mut());
    tokio::select! {
        // A process that was suspended past its lease must not go on to send the request.
        biased;
        failure = interruption(ctx) => Err(failure),
        response = execute_request(client, request) => response,
    }
}

async fn execute_request(
    client: &Client,
    request: reqwest::Request,
) -> Result<ApiResponse, Failure> {
    // Omit the path: masking recognizes neither a part of a secret URL nor a normalized secret.
    let operation = format!("{} request failed", request.method());
    let failed = |error: &reqwest::Error| {
        let mut message = format!("{operation}: {}", error_chain(error));
        if message.contains("UnknownIssuer") {
            message = format!("{message}: {}", untrusted_certificate_hint());
        }
        if error.is_connect() {
            Failure::nothing_done(FailureClass::Transient, message)
        } else {
            Failure::unknown_outcome(FailureClass::Transient, message)
        }
    };
    let mut response = client
        .execute(request)
        .await
        .map_err(|error| failed(&error))?;
    let (status, retry_after) = (response.status().as_u16(), retry_after(response.headers()));
    let mut bytes = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| failed(&error))? {
        bytes.extend_from_slice(&chunk);
        if bytes.len() > RESPONSE_MAX_BYTES {
            let message = format!("{operation}: the response exceeds {RESPONSE_MAX_BYTES} bytes");
            return Err(Failure::unknown_outcome(FailureClass::Permanent, message));
        }
    }
    let text = String::from_utf8_lossy(&bytes).into_owned();
    let links_next =
        response.headers().get_all(LINK).iter().any(|link| {
            (link.to_str()).is_ok_and(|link| link.replace('"', "").contains("rel=next"))
        });
    Ok(ApiResponse {
        links_next,
        status,
        is_html: is_html(response.headers(), &text),
        text,
        retry_after,
    })
}

/// The content type alone proves nothing, because many frameworks label any text as HTML.
fn is_html(headers: &HeaderMap, text: &str) -> bool {
    let text = text.trim_start_matches('\u{feff}').trim_start();
    let starts_with = |text: &[u8], prefix: &str| {
        let start = text.get(..prefix.len());
        start.is_some_and(|start| start.eq_ignore_ascii_case(prefix.as_bytes()))
    };
    let label = headers.get(CONTENT_TYPE);
    let is_labelled = label.is_some_and(|label| starts_with(label.as_bytes(), "text/html"));
    (is_labelled && text.starts_with('<'))
        || starts_with(text.as_bytes(), "<html")
        || starts_with(text.as_bytes(), "<!doctype html")
}

/// Parses the `Retry-After` header, which holds either seconds or an HTTP date.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = httpdate::parse_http_date(text).ok()?;
    Some(date.duration_since(SystemTime::now()).unwrap_or_default())
}

/// Formats the causes of an error. Omits the URL, because the query may contain a secret.
pub(crate) fn error_chain(error: &reqwest::Error) -> String {
    let mut causes = Vec::new();
    let mut cause = std::error::Error::source(error);
    while let Some(error) = cause {
        causes.push(error.to_string());
        cause = error.source();
    }
    if error.is_timeout() {
        causes.insert(0, crate::TIMED_OUT.to_owned());
    }
    if causes.is_empty() {
        "the request could not be sent".to_owned()
    } else {
        causes.join(": ")
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use reqwest::header::HeaderValue;

    use super::*;
    use crate::hostile::corrupted;

    const DATE: &[u8] = b"Wed, 21 Oct 2065 07:28:00 GMT";

    fn parse_retry_after(value: &[u8]) -> Option<Duration> {
        let mut headers = HeaderMap::new();
        headers.insert(RETRY_AFTER, HeaderValue::from_bytes(value).ok()?);
        retry_after(&headers)
    }

    #[test]
    fn retry_after_accepts_seconds_or_date() {
        assert_eq!(parse_retry_after(b" 120 "), Some(Duration::from_secs(120)));
        assert_eq!(
            parse_retry_after(b"Wed, 21 Oct 2015 07:28:00 GMT"),
            Some(Duration::ZERO)
        );
        assert!(parse_retry_after(DATE) > Some(Duration::from_secs(1_000_000)));
        for invalid in [
            &b""[..],
            b"soon",
            b"-1",
            b"1.5",
            b"99999999999999999999999",
            b"\xff",
        ] {
            assert_eq!(parse_retry_after(invalid), None, "{invalid:?}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_retry_after_does_not_panic(
            date in corrupted(DATE.to_vec()),
            seconds in corrupted(b"18446744073709551615".to_vec()),
        ) {
            for value in [date, seconds] {
                // Building the failure must not panic, however long the delay is.
                let response = ApiResponse { status: 503, text: String::new(), is_html: false, links_next: false, retry_after: parse_retry_after(&value) };
                response.failure("GET /");
            }
        }

        #[test]
        fn arbitrary_response_yields_bounded_failure(
            status in any::<u16>(),
            body in prop_oneof![
                corrupted(br#"{"id": "7", "list": [{"a": null}, 1e400]}"#.to_vec()),
                // Use multi-byte characters, to test that the message is truncated at a character
                // boundary.
                (ERROR_BODY_MAX_BYTES - 8..ERROR_BODY_MAX_BYTES + 8)
                    .prop_map(|length| "\u{20ac}".repeat(length).into_bytes()),
                (1_usize..300).prop_map(|depth| "[".repeat(depth).into_bytes()),
            ],
        ) {
            let text = String::from_utf8_lossy(&body).into_owned();
            let response = ApiResponse { status, text, is_html: false, links_next: false, retry_after: None };
            response.json();
            let _ = response.parsed("GET /");
            let failure = response.failure("GET /");
            prop_assert!(failure.message.len() <= ERROR_BODY_MAX_BYTES + 200);
            // Only a 4xx rejection other than 408 proves that the request had no effect.
            let refused = matches!(status, 400..=499) && status != 408;
            let unknown = failure.verdict == crate::FailureEffect::Unknown;
            prop_assert!(refused || !(200..=599).contains(&status) || unknown);
        }
    }
}
