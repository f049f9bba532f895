//! One call and its answer, and what an answer says about what was done.
//!
//! Knows services, not types.

use std::time::{Duration, SystemTime};

use anneal_provider::{BootTime, CallContext, Failure, FailureClass};
use http::header::{ACCEPT, CONTENT_TYPE, HeaderMap, RETRY_AFTER};
use http::{Method, StatusCode};
use openstack_sdk::api::{ApiError, AsyncClient};
use openstack_sdk::{AsyncOpenStack, RestError};
use serde_json::Value;
use tokio::sync::watch;

use crate::cloud::absence;
use crate::cloud::waiting::Waiting;
use crate::cloud::{Cloud, Service, told_whole};

/// So much of an answer that has no message of its own is told.
const TOLD_MAX_BYTES: usize = 1024;

/// A call.
#[derive(Clone, Debug)]
pub(crate) struct Ask<'a> {
    pub(crate) service: Service,
    pub(crate) method: Method,
    /// Below the service's endpoint, with its query.
    pub(crate) path: String,
    pub(crate) body: Option<&'a Value>,
    /// The microversion that the body is written for; none is the first.
    pub(crate) version: Option<&'static str>,
}

impl<'a> Ask<'a> {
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

    /// One whose path says it all.
    pub(crate) fn put_alone(service: Service, path: impl Into<String>) -> Self {
        Self::new(Method::PUT, service, path, None)
    }

    /// One that changes an object by a part of its fields: Keystone and Glance take PATCH for that.
    pub(crate) fn change(service: Service, path: impl Into<String>, body: &'a Value) -> Self {
        let method = match service {
            Service::Identity | Service::Image => Method::PATCH,
            _ => Method::PUT,
        };
        Self::new(method, service, path, Some(body))
    }

    fn new(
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
        }
    }

    /// The same with a microversion.
    pub(crate) fn at(mut self, version: &'static str) -> Self {
        self.version = Some(version);
        self
    }

    /// The path and the body, which name the objects that the request is about.
    fn subject(&self) -> String {
        format!("{} {}", self.path, self.body.unwrap_or(&Value::Null))
    }

    fn in_words(&self) -> String {
        let path = self.path.split('?').next().unwrap_or_default();
        format!("{} {:?} /{path}", self.method, self.service)
    }
}

/// An answer that came.
#[derive(Clone, Debug)]
pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    pub(crate) body: Value,
    /// What was asked, for people.
    what: String,
    text: String,
    is_absent: bool,
    retry_after: Option<Duration>,
}

impl Answer {
    /// The answer if it says that the call was carried out, else the failure that it is.
    pub(crate) fn done(self) -> Result<Value, Failure> {
        if self.status.is_success() {
            Ok(self.body)
        } else {
            Err(self.failure())
        }
    }

    /// The same for something that may not be there.
    pub(crate) fn found(self) -> Result<Option<Value>, Failure> {
        if self.is_absent() {
            Ok(None)
        } else {
            self.done().map(Some)
        }
    }

    /// Whether the service itself reports that the object does not exist; see [`absence`].
    pub(crate) fn is_absent(&self) -> bool {
        self.is_absent
    }

    /// Whether the status means "not found", but the response does not prove absence.
    fn is_unproven_absence(&self) -> bool {
        matches!(self.status, StatusCode::NOT_FOUND | StatusCode::GONE) && !self.is_absent
    }

    /// Whether a 200 response cannot be the service's, such as a proxy's maintenance page.
    fn is_foreign_page(&self, method: &Method) -> bool {
        let is_expected = match *method {
            Method::GET => self.body.is_object(),
            _ => !self.body.is_null() || matches!(self.text.trim(), "" | "null"),
        };
        self.status == StatusCode::OK && !is_expected
    }

    /// The service's own words: each has its own envelope around `message`.
    pub(crate) fn message(&self) -> String {
        let within = self.body.as_object().and_then(|map| map.values().next());
        let words = [Some(&self.body), within]
            .into_iter()
            .flatten()
            .find_map(|map| {
                let words = map.get("message").or_else(|| map.get("faultstring"));
                words?.as_str()
            })
            .or_else(|| within?.as_str());
        let words = words.unwrap_or(&self.text).trim();
        words[..words.floor_char_boundary(TOLD_MAX_BYTES)].to_owned()
    }

    /// Whether a load balancer has to be through with its last change first: it and all that is part of it take one at a time.
    fn is_too_early(&self, service: Service) -> bool {
        service == Service::LoadBalancer
            && self.status == StatusCode::CONFLICT
            && ["immutable", "Invalid state PENDING"]
                .iter()
                .any(|words| self.message().contains(words))
    }

    /// The failure that an unexpected answer is.
    pub(crate) fn failure(&self) -> Failure {
        let words = self.message();
        let mut message = match words.is_empty() {
            true => format!("{}: {}", self.what, self.status),
            false => format!("{}: {}: {words}", self.what, self.status),
        };
        if self.is_unproven_absence() {
            message.push_str(
                " (this does not show that the object is missing: check the endpoint, any proxy \
                 in front of it, the service's extensions and the user's roles)",
            );
        }
        let over_quota = || {
            let words = format!("{words} {}", self.text).to_lowercase();
            words.contains("quota") || words.contains("limit exceeded")
        };
        let reads = self.what.starts_with("GET");
        let failure = match self.status.as_u16() {
            // The next attempt logs in anew.
            401 => Failure::nothing_done(FailureClass::Transient, message),
            413 | 429 => Failure::nothing_done(FailureClass::Quota, message),
            403 | 409 if over_quota() => Failure::nothing_done(FailureClass::Quota, message),
            // Something in the way, or missing, that others may be about to make or delete.
            404 | 409 | 410 | 423 | 425 => Failure::nothing_done(FailureClass::Transient, message),
            300..=399 | 408 | 500..=599 if reads => {
                Failure::nothing_done(FailureClass::Transient, message)
            }
            // Also a gateway's answer: the service behind it may have carried it out, or be about to.
            408 | 500..=599 => Failure::no_verdict(FailureClass::Transient, message),
            200..=399 => Failure::no_verdict(FailureClass::Permanent, message),
            _ => Failure::nothing_done(FailureClass::Permanent, message),
        };
        failure.after(self.retry_after)
    }
}

/// When the services may be asked again, if one of them has asked for a pause.
pub(crate) struct Pace {
    not_before: watch::Sender<BootTime>,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            not_before: watch::Sender::new(BootTime { boot_ms: 0 }),
        }
    }
}

/// So long a load balancer may take for one change before whoever waits for it is told.
const LONGEST_CHANGE: Duration = Duration::from_secs(120);
/// A pause that a service asks for without saying how long.
const PAUSE: Duration = Duration::from_secs(2);
/// The longest pause that looks take: what acts tells the leader instead.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

impl Pace {
    /// Waits until looks are welcome again.
    pub(crate) async fn wait(&self) {
        let until = *self.not_before.borrow();
        tokio::time::sleep(until.remaining()).await;
    }

    fn heed(&self, answer: &Answer) {
        if matches!(answer.status.as_u16(), 429 | 503) {
            let pause = answer.retry_after.unwrap_or(PAUSE).min(LONGEST_PAUSE);
            let until = BootTime::now().after(pause);
            self.not_before
                .send_if_modified(|before| std::mem::replace(before, until.max(*before)) < until);
        }
    }
}

impl Cloud {
    /// Asks within a call: until that is cancelled or its time is over.
    pub(crate) async fn ask(&self, ctx: &CallContext, ask: Ask<'_>) -> Result<Answer, Failure> {
        let mut waiting = Waiting::begin(ctx);
        loop {
            let answer = self.ask_once(ctx, ask.clone()).await?;
            if !answer.is_too_early(ask.service) || waiting.has_lasted(LONGEST_CHANGE) {
                return Ok(answer);
            }
            waiting.a_while().await;
        }
    }

    async fn ask_once(&self, ctx: &CallContext, ask: Ask<'_>) -> Result<Answer, Failure> {
        let reads = ask.method == Method::GET;
        let _turn = match reads {
            true => None,
            false => tokio::select! {
                turn = self.turns.take(ask.service) => Some(turn),
                () = ctx.cancel.cancelled() => {
                    return Err(Failure::nothing_done(FailureClass::Aborted, "cancelled"));
                }
            },
        };
        if !ctx.may_act() {
            let message = "its time was over before the cloud was asked";
            return Err(Failure::nothing_done(FailureClass::Aborted, message));
        }
        tokio::select! {
            answer = self.exchange(ask) => answer,
            () = ctx.cancel.cancelled() => Err(if reads {
                Failure::nothing_done(FailureClass::Aborted, "cancelled")
            } else {
                Failure::no_verdict(FailureClass::Aborted, "cancelled while the cloud was asked")
            }),
        }
    }

    /// Asks, and gives the answer whatever its status.
    pub(crate) async fn exchange(&self, ask: Ask<'_>) -> Result<Answer, Failure> {
        let client = self.session.client();
        let mut answer = self.send(&client, &ask).await?;
        if answer.status == StatusCode::UNAUTHORIZED {
            self.session.renew(&client).await?;
            answer = self.send(&self.session.client(), &ask).await?;
        }
        self.pace.heed(&answer);
        if answer.is_unproven_absence() || answer.status.is_redirection() {
            self.session.suspect();
        }
        if answer.is_foreign_page(&ask.method) {
            let message = format!(
                "{}: the response is not the service's JSON; check any proxy in front of it",
                answer.what
            );
            return Err(match ask.method {
                Method::GET => Failure::nothing_done(FailureClass::Transient, message),
                _ => Failure::no_verdict(FailureClass::Transient, message),
            });
        }
        Ok(answer)
    }

    async fn send(&self, client: &AsyncOpenStack, ask: &Ask<'_>) -> Result<Answer, Failure> {
        let what = ask.in_words();
        let (builder, body) = self.request(ask).await?;
        let response = client.rest_async(builder, body).await;
        let response = response.map_err(|error| not_answered(&what, &ask.method, &error))?;
        let text = String::from_utf8_lossy(response.body()).into_owned();
        let status = StatusCode::from_u16(response.status().as_u16()).unwrap_or_default();
        let body = serde_json::from_str(&text).unwrap_or_default();
        Ok(Answer {
            is_absent: status == StatusCode::NOT_FOUND
                && absence::is_proven(ask.service, &body, &ask.subject()),
            status,
            body,
            retry_after: retry_after(response.headers()),
            what,
            text,
        })
    }

    async fn request(&self, ask: &Ask<'_>) -> Result<(http::request::Builder, Vec<u8>), Failure> {
        let url = self.session.url(ask.service, &ask.path).await?;
        let mut request = http::Request::builder()
            .method(ask.method.clone())
            .uri(url)
            .header(ACCEPT, "application/json");
        if let Some(version) = ask.version {
            let name = match ask.service {
                Service::Compute => "compute",
                Service::Volume => "volume",
                _ => "",
            };
            request = request.header("OpenStack-API-Version", format!("{name} {version}"));
        }
        let content_type = match (ask.service, &ask.method) {
            (Service::Image, &Method::PATCH) => "application/openstack-images-v2.1-json-patch",
            _ => "application/json",
        };
        Ok(match ask.body {
            Some(body) => (
                request.header(CONTENT_TYPE, content_type),
                body.to_string().into_bytes(),
            ),
            None => (request, Vec::new()),
        })
    }
}

fn not_answered(what: &str, method: &Method, error: &ApiError<RestError>) -> Failure {
    let before_effect = match error {
        ApiError::Client {
            source: RestError::Communication { source },
        } => source.is_connect() || source.is_builder(),
        _ => false,
    };
    let message = format!("{what}: {}", told_whole(error));
    if before_effect || method == Method::GET {
        Failure::nothing_done(FailureClass::Transient, message)
    } else {
        Failure::no_verdict(FailureClass::Transient, message)
    }
}

/// How long to wait, in seconds or until a date.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = httpdate::parse_http_date(text).ok()?;
    Some(date.duration_since(SystemTime::now()).unwrap_or_default())
}

/// A value as a part of a query.
pub(crate) fn in_query(value: &str) -> String {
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
