//! Fault injection: selects which requests fail, how, and how many times.

use std::time::Duration;

use regex::Regex;
use serde_json::Value;

/// How a request fails when it matches a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FailureMode {
    /// The request does not fail. The fault can still delay the response, or change how a list is
    /// filtered and paginated.
    DelayOnly,
    /// The fake responds with this HTTP status without executing the request.
    FailBefore(u16),
    /// The request is executed but still fails with this status.
    FailAfter(u16),
    /// The request is executed, then the connection closes without a response.
    Disconnect,
}

/// A fault to inject into matching requests. Applies to every match unless limited with `times`.
///
/// ```
/// # use anneal_openstack_fake::Fault;
/// Fault::on("compute", "POST", "/servers$").refused(503).retry_after(1).times(2);
/// Fault::on("network", "POST", "/ports$").fail_after(504);
/// Fault::on("volume", "*", ".").delayed(std::time::Duration::from_millis(50));
/// ```
#[derive(Clone, Debug)]
pub struct Fault {
    service: String,
    method: String,
    path: Regex,
    mode: FailureMode,
    body: Option<Value>,
    ignores_filters: bool,
    page_size: Option<usize>,
    delay: Duration,
    retry_after: Option<u64>,
    remaining: Option<u32>,
}

/// Combined effect of all faults that match a request.
#[derive(Debug, Default)]
pub(crate) struct FaultEffects {
    pub(crate) before: Option<u16>,
    pub(crate) after: Option<u16>,
    /// The response body to send if the fault rejects the request without executing it. `before`
    /// holds the HTTP status.
    pub(crate) body: Option<Value>,
    pub(crate) ignores_filters: bool,
    pub(crate) page_size: Option<usize>,
    pub(crate) disconnect: bool,
    pub(crate) delay: Duration,
    pub(crate) retry_after: Option<u64>,
}

impl Fault {
    /// Creates a fault that matches requests by service, method and path.
    ///
    /// `service` is `identity`, `compute`, `network`, `volume`, `image`, `load-balancer` or `*`.
    /// `method` may also be `*`. `path` is a regular expression, matched against the path relative
    /// to the service root.
    ///
    /// # Panics
    ///
    /// Panics if `path` is not a valid regular expression.
    #[must_use]
    pub fn on(service: &str, method: &str, path: &str) -> Self {
        let path = Regex::new(path).expect("invalid regular expression for the fault's path");
        Self::matching(service, method, path)
    }

    fn matching(service: &str, method: &str, path: Regex) -> Self {
        Self {
            service: service.to_owned(),
            method: method.to_owned(),
            path,
            mode: FailureMode::DelayOnly,
            body: None,
            ignores_filters: false,
            page_size: None,
            delay: Duration::ZERO,
            retry_after: None,
            remaining: None,
        }
    }

    /// Responds with `status` without executing the request.
    #[must_use]
    pub fn refused(self, status: u16) -> Self {
        let mode = FailureMode::FailBefore(status);
        Self { mode, ..self }
    }

    /// Responds with `status` and `body` without executing the request. A string body is sent as
    /// HTML.
    #[must_use]
    pub fn responds(self, status: u16, body: Value) -> Self {
        let body = Some(body);
        Self {
            body,
            ..self.refused(status)
        }
    }

    /// Ignores every query parameter except `limit` and `marker`, like a backend that does not
    /// support filtering.
    #[must_use]
    pub fn ignores_filters(self) -> Self {
        Self {
            ignores_filters: true,
            ..self
        }
    }

    /// Limits listings to `objects` per page, overriding the request's `limit`.
    #[must_use]
    pub fn page_size(self, objects: usize) -> Self {
        let page_size = Some(objects);
        Self { page_size, ..self }
    }

    /// Executes the request, then responds with `status` instead of the real response.
    #[must_use]
    pub fn fail_after(self, status: u16) -> Self {
        let mode = FailureMode::FailAfter(status);
        Self { mode, ..self }
    }

    /// Executes the request, then closes the connection without responding.
    #[must_use]
    pub fn cut_off(self) -> Self {
        let mode = FailureMode::Disconnect;
        Self { mode, ..self }
    }

    /// Waits for `delay` before executing the request.
    #[must_use]
    pub fn delayed(self, delay: Duration) -> Self {
        Self { delay, ..self }
    }

    /// Adds a `Retry-After` header to the error response.
    #[must_use]
    pub fn retry_after(self, seconds: u64) -> Self {
        let retry_after = Some(seconds);
        Self {
            retry_after,
            ..self
        }
    }

    /// Limits the fault to the first `times` matching requests.
    #[must_use]
    pub fn times(self, times: u32) -> Self {
        let remaining = Some(times);
        Self { remaining, ..self }
    }

    /// Parses the body of `POST /faults`.
    ///
    /// `service`, `method` and `path` match all requests by default. The failure mode is `refused`
    /// (a status), `denied` (a status) or `cut_off` (`true`). `delay_ms`, `retry_after` and `times`
    /// are optional.
    pub(crate) fn from_json(spec: &Value) -> Result<Self, String> {
        let string_field =
            |name: &str, default: &str| spec[name].as_str().unwrap_or(default).to_owned();
        let status = |name: &str| {
            spec[name]
                .as_u64()
                .and_then(|code| u16::try_from(code).ok())
        };
        let path = Regex::new(&string_field("path", ".")).map_err(|error| error.to_string())?;
        let mut fault = Self::matching(
            &string_field("service", "*"),
            &string_field("method", "*"),
            path,
        );
        if let Some(code) = status("refused") {
            fault = fault.refused(code);
        } else if let Some(code) = status("denied") {
            fault = fault.fail_after(code);
        } else if spec["cut_off"] == true {
            fault = fault.cut_off();
        }
        fault.delay = Duration::from_millis(spec["delay_ms"].as_u64().unwrap_or_default());
        fault.retry_after = spec["retry_after"].as_u64();
        fault.remaining = spec["times"].as_u64().and_then(|n| u32::try_from(n).ok());
        Ok(fault)
    }

    fn matches(&self, service: &str, method: &str, path: &str) -> bool {
        (self.service == "*" || self.service == service)
            && (self.method == "*" || self.method.eq_ignore_ascii_case(method))
            && self.remaining != Some(0)
            && self.path.is_match(path)
    }
}

/// Combines the faults that match a request. The first fault with a failure mode determines the
/// response, and the delays of all applied faults add up.
pub(crate) fn apply_faults(
    faults: &mut [Fault],
    service: &str,
    method: &str,
    path: &str,
) -> FaultEffects {
    let mut effects = FaultEffects::default();
    let mut found = false;
    for fault in faults {
        if !fault.matches(service, method, path) || (found && fault.mode != FailureMode::DelayOnly)
        {
            continue;
        }
        if let Some(remaining) = &mut fault.remaining {
            *remaining -= 1;
        }
        effects.delay += fault.delay;
        effects.ignores_filters |= fault.ignores_filters;
        effects.page_size = effects.page_size.or(fault.page_size);
        match fault.mode {
            FailureMode::DelayOnly => continue,
            FailureMode::FailBefore(status) => effects.before = Some(status),
            FailureMode::FailAfter(status) => effects.after = Some(status),
            FailureMode::Disconnect => effects.disconnect = true,
        }
        effects.body.clone_from(&fault.body);
        effects.retry_after = fault.retry_after;
        found = true;
    }
    effects
}
