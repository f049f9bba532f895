//! What goes wrong on purpose: which calls, in which way, how often.

use std::time::Duration;

use regex::Regex;
use serde_json::Value;

/// How a call goes wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    /// It only takes its time.
    Slowly,
    /// Answered with a status before anything happened.
    Refused(u16),
    /// Carried out, and answered with a status all the same.
    Denied(u16),
    /// Carried out, and the connection closes without an answer.
    CutOff,
}

/// Calls of one service that go wrong; without a limit, all that match.
///
/// ```
/// # use anneal_openstack_stand_in::Fault;
/// Fault::on("compute", "POST", "/servers$").refused(503).retry_after(1).times(2);
/// Fault::on("network", "POST", "/ports$").denied(504);
/// Fault::on("volume", "*", ".").delayed(std::time::Duration::from_millis(50));
/// ```
#[derive(Clone, Debug)]
pub struct Fault {
    service: String,
    method: String,
    path: Regex,
    way: Way,
    body: Option<Value>,
    ignores_filters: bool,
    page_size: Option<usize>,
    delay: Duration,
    retry_after: Option<u64>,
    left: Option<u32>,
}

/// What a fault makes of one call.
#[derive(Debug, Default)]
pub(crate) struct Spoilt {
    pub(crate) before: Option<u16>,
    pub(crate) after: Option<u16>,
    /// Replaces the default body of a response with the status `before`.
    pub(crate) body: Option<Value>,
    pub(crate) ignores_filters: bool,
    pub(crate) page_size: Option<usize>,
    pub(crate) cut: bool,
    pub(crate) delay: Duration,
    pub(crate) retry_after: Option<u64>,
}

impl Fault {
    /// Calls of `service` (`identity`, `compute`, `network`, `volume`, `image`, or `*`) with this method (or `*`) whose path,
    /// from the service's root on, matches a regular expression.
    ///
    /// # Panics
    /// When `path` is no regular expression.
    #[must_use]
    pub fn on(service: &str, method: &str, path: &str) -> Self {
        let path = Regex::new(path).expect("the path of a fault is a regular expression");
        Self::matching(service, method, path)
    }

    fn matching(service: &str, method: &str, path: Regex) -> Self {
        Self {
            service: service.to_owned(),
            method: method.to_owned(),
            path,
            way: Way::Slowly,
            body: None,
            ignores_filters: false,
            page_size: None,
            delay: Duration::ZERO,
            retry_after: None,
            left: None,
        }
    }

    /// Answers `status` before anything happened.
    #[must_use]
    pub fn refused(self, status: u16) -> Self {
        let way = Way::Refused(status);
        Self { way, ..self }
    }

    /// Responds with `status` and `body` without carrying the call out. A string is sent as HTML.
    #[must_use]
    pub fn responds(self, status: u16, body: Value) -> Self {
        let body = Some(body);
        Self {
            body,
            ..self.refused(status)
        }
    }

    /// Drops every query parameter except `limit` and `marker`, like a backend without filters.
    #[must_use]
    pub fn ignores_filters(self) -> Self {
        Self {
            ignores_filters: true,
            ..self
        }
    }

    /// Limits listings to `objects` per page, whatever the request asks for.
    #[must_use]
    pub fn page_size(self, objects: usize) -> Self {
        let page_size = Some(objects);
        Self { page_size, ..self }
    }

    /// Carries the call out, and answers `status` all the same.
    #[must_use]
    pub fn denied(self, status: u16) -> Self {
        let way = Way::Denied(status);
        Self { way, ..self }
    }

    /// Carries the call out, and closes the connection without an answer.
    #[must_use]
    pub fn cut_off(self) -> Self {
        let way = Way::CutOff;
        Self { way, ..self }
    }

    /// Waits before the call is carried out.
    #[must_use]
    pub fn delayed(self, delay: Duration) -> Self {
        Self { delay, ..self }
    }

    /// Says in the answer when to come back, in seconds.
    #[must_use]
    pub fn retry_after(self, seconds: u64) -> Self {
        let retry_after = Some(seconds);
        Self {
            retry_after,
            ..self
        }
    }

    /// Holds for so many calls only.
    #[must_use]
    pub fn times(self, times: u32) -> Self {
        let left = Some(times);
        Self { left, ..self }
    }

    /// A fault as `POST /faults` has it: `service`, `method` and `path` (all `*` or `.` if absent), then one of `refused`,
    /// `denied` (a status) and `cut_off` (true), `delay_ms`, `retry_after`, `times`.
    pub(crate) fn from_json(said: &Value) -> Result<Self, String> {
        let word = |name: &str, default: &str| said[name].as_str().unwrap_or(default).to_owned();
        let status = |name: &str| {
            said[name]
                .as_u64()
                .and_then(|code| u16::try_from(code).ok())
        };
        let path = Regex::new(&word("path", ".")).map_err(|error| error.to_string())?;
        let mut fault = Self::matching(&word("service", "*"), &word("method", "*"), path);
        if let Some(code) = status("refused") {
            fault = fault.refused(code);
        } else if let Some(code) = status("denied") {
            fault = fault.denied(code);
        } else if said["cut_off"] == true {
            fault = fault.cut_off();
        }
        fault.delay = Duration::from_millis(said["delay_ms"].as_u64().unwrap_or_default());
        fault.retry_after = said["retry_after"].as_u64();
        fault.left = said["times"].as_u64().and_then(|n| u32::try_from(n).ok());
        Ok(fault)
    }

    fn matches(&self, service: &str, method: &str, path: &str) -> bool {
        (self.service == "*" || self.service == service)
            && (self.method == "*" || self.method.eq_ignore_ascii_case(method))
            && self.left != Some(0)
            && self.path.is_match(path)
    }
}

/// The first fault that matches has its way; the delays of all that match add up.
pub(crate) fn spoil(faults: &mut [Fault], service: &str, method: &str, path: &str) -> Spoilt {
    let mut spoilt = Spoilt::default();
    let mut found = false;
    for fault in faults {
        if !fault.matches(service, method, path) || (found && fault.way != Way::Slowly) {
            continue;
        }
        if let Some(left) = &mut fault.left {
            *left -= 1;
        }
        spoilt.delay += fault.delay;
        spoilt.ignores_filters |= fault.ignores_filters;
        spoilt.page_size = spoilt.page_size.or(fault.page_size);
        match fault.way {
            Way::Slowly => continue,
            Way::Refused(status) => spoilt.before = Some(status),
            Way::Denied(status) => spoilt.after = Some(status),
            Way::CutOff => spoilt.cut = true,
        }
        spoilt.body.clone_from(&fault.body);
        spoilt.retry_after = fault.retry_after;
        found = true;
    }
    spoilt
}
