//! Health checks for processes: a TCP connection, an HTTP request or a command.

use std::net::SocketAddr;
use std::time::Duration;

use anneal_mask::redacted_url;
use reqwest::Url;
use reqwest::header::HeaderMap;
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;

use super::ProcessSpec;
use super::record::ProcessRecord;
use crate::http::error_chain;
use anneal_provider_core::call::CallContext;
use anneal_provider_core::companion::Companion;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::guard::{self, GuardedCommand, Termination};
use anneal_provider_core::http_client::HEALTH_CHECK_CLIENT;
use anneal_provider_core::path::PropertyPath;
use anneal_provider_core::read_values::{given, optional_seconds, optional_text, program};
use anneal_provider_core::request::{Diagnostic, Values};
use anneal_provider_core::sandbox::Sandbox;
use anneal_provider_core::schema::{Kind, Nested, PropertySchema};

/// How long a process has to become healthy if `timeout_seconds` is not set.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for a single health check. A check that times out counts as failed.
pub(super) const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// Minimum timeout for a single health check, applied even when the startup deadline is about to
/// expire.
const CHECK_TIMEOUT_MIN: Duration = Duration::from_millis(100);

/// The health check configuration of a process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct HealthCheck {
    pub(super) probe: HealthProbe,
    pub(super) timeout: Duration,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum HealthProbe {
    Tcp(String),
    Http(String),
    Command(Vec<String>),
}

/// Prefix for errors in the `health` property. Diagnostics omit it, because their path already
/// identifies the property.
const ERROR_PREFIX: &str = "property `health`: ";

/// A failed health check.
#[derive(Debug)]
pub(super) struct HealthCheckFailure {
    pub(super) reason: String,
    /// Whether the response was a 5xx status, which suggests a gateway without a backend or a
    /// service that is not up yet.
    pub(super) from_gateway: bool,
}

impl From<String> for HealthCheckFailure {
    fn from(reason: String) -> Self {
        Self {
            reason,
            from_gateway: false,
        }
    }
}

pub(super) fn schema() -> PropertySchema {
    let number = |name: &str, description: &str| {
        PropertySchema::new(name, &[Kind::Number], description).at_least(0.0)
    };
    PropertySchema::new(
        "health",
        &[Kind::Map],
        "The health check: exactly one of tcp, http and command. To avoid mistaking another \
         service for this process, Anneal ignores a successful check if another process holds the \
         port, or if the check was already passing before this process started.",
    )
    .nested(Nested::Keys(vec![
        PropertySchema::new(
            "tcp",
            &[Kind::String],
            "A HOST:PORT address, or a local port, that must accept connections.",
        ),
        PropertySchema::new(
            "http",
            &[Kind::String],
            "A URL that must respond to a GET request with a 2xx status.",
        ),
        PropertySchema::new(
            "command",
            &[Kind::String, Kind::List],
            "A command that must exit with 0.",
        )
        .nested(Nested::EachOf(vec![Kind::String])),
        number(
            "timeout_seconds",
            "The number of seconds within which the process must become healthy after starting.",
        )
        .default(DEFAULT_TIMEOUT.as_secs()),
    ]))
}

impl HealthCheck {
    /// Parses the `health` property. Returns `None` if the property is not set, in which case a
    /// running process counts as healthy.
    pub(super) fn parse(properties: &Values) -> Result<Option<Self>, Failure> {
        let Some(health) = given(properties, "health") else {
            return Ok(None);
        };
        let health = health
            .as_object()
            .ok_or_else(|| Failure::refused(format!("{ERROR_PREFIX}a map expected")))?;
        let tcp = optional_text(health, "tcp")?.map(|at| HealthProbe::Tcp(address(&at)));
        let http = optional_text(health, "http")?.map(HealthProbe::Http);
        let command = program(health, "command")?.map(HealthProbe::Command);
        let mut probes = [tcp, http, command].into_iter().flatten();
        match (probes.next(), probes.next()) {
            (Some(probe), None) => {
                let timeout =
                    optional_seconds(health, "timeout_seconds")?.unwrap_or(DEFAULT_TIMEOUT);
                Ok(Some(Self { probe, timeout }))
            }
            _ => Err(Failure::refused(format!(
                "{ERROR_PREFIX}exactly one of tcp, http and command is required"
            ))),
        }
    }

    /// Runs the check once. The timeout is `remaining`, clamped between `CHECK_TIMEOUT_MIN` and
    /// `CHECK_TIMEOUT`. On success, returns the address that responded, if any.
    pub(super) async fn run(
        &self,
        companion: &Companion,
        ctx: &CallContext,
        spec: &ProcessSpec,
        remaining: Duration,
    ) -> Result<Option<SocketAddr>, HealthCheckFailure> {
        let timeout = remaining.clamp(CHECK_TIMEOUT_MIN, CHECK_TIMEOUT);
        let response = tokio::time::timeout(timeout, self.probe.run(companion, ctx, spec)).await;
        let timed_out = || format!("no response within {} s", timeout.as_secs_f64());
        response.unwrap_or_else(|_| Err(timed_out().into()))
    }
}

/// Validates the parts of the `health` property that the schema cannot check.
pub(super) fn validate_health(properties: &Values, unknown: &[PropertyPath]) -> Option<Diagnostic> {
    let path = PropertyPath::property("health");
    let known = !unknown.iter().any(|unknown_path| path.covers(unknown_path));
    let failure = HealthCheck::parse(properties).err().filter(|_| known)?;
    let message = failure.message.trim_start_matches(ERROR_PREFIX).to_owned();
    Some(Diagnostic { path, message })
}

/// Returns an error if a failed health check may be a false alarm. The error keeps Anneal from
/// restarting a healthy process.
///
/// A false alarm is possible if the check runs a command, and the namespace's Unix user or
/// environment has changed since the process started. The change alone could make the command fail.
pub(super) fn confirm_unhealthy(
    record: &ProcessRecord,
    spec: &ProcessSpec,
    problem: &str,
) -> Result<(), Failure> {
    let probe = spec.health.as_ref().map(|health| &health.probe);
    if !matches!(probe, Some(HealthProbe::Command(_)))
        || record.origin().identity == Sandbox::current().identity()
    {
        return Ok(());
    }
    Err(Failure::cannot_tell(format!(
        "{problem}; the namespace's Unix user or environment has changed since the process \
         started, so run `anneal resource restart`"
    )))
}

fn address(text: &str) -> String {
    if text.contains(':') {
        text.to_owned()
    } else {
        format!("127.0.0.1:{text}")
    }
}

impl HealthProbe {
    async fn run(
        &self,
        companion: &Companion,
        ctx: &CallContext,
        spec: &ProcessSpec,
    ) -> Result<Option<SocketAddr>, HealthCheckFailure> {
        match self {
            Self::Tcp(address) => match TcpStream::connect(address).await {
                Ok(connection) => Ok(connection.peer_addr().ok()),
                Err(error) => Err(format!("cannot connect to {address}: {error}").into()),
            },
            Self::Http(url) => {
                let shown = describe_url(url);
                let mut headers = HeaderMap::new();
                Sandbox::current().mark_request(&mut headers);
                let request = HEALTH_CHECK_CLIENT.get(url).headers(headers);
                let response = request
                    .send()
                    .await
                    .map_err(|error| format!("{shown}: {}", error_chain(&error)))?;
                let status = response.status();
                if status.is_success() {
                    Ok(response.remote_addr())
                } else {
                    Err(HealthCheckFailure {
                        reason: format!("{shown} returned {status}"),
                        from_gateway: status.is_server_error(),
                    })
                }
            }
            Self::Command(program) => {
                let command = GuardedCommand {
                    program: program.clone(),
                    environment: spec.order.environment.clone(),
                    working_directory: spec.order.working_directory.clone(),
                    timeout: Some(CHECK_TIMEOUT),
                    exclusive: false,
                    log: None,
                    failure_marker: None,
                };
                let ended = guard::run(companion, ctx, command)
                    .await
                    .map_err(|failure| failure.message)?;
                match ended.termination {
                    Termination::Exited(0) => Ok(None),
                    Termination::Exited(code) => Err(format!(
                        "the health command ended with exit code {code}: {}",
                        ended.error_tail.trim_end()
                    )
                    .into()),
                    Termination::Signalled(_) | Termination::TimedOut { .. } => {
                        Err("the health command was killed".to_owned().into())
                    }
                }
            }
        }
    }
}

/// Returns all of `url` or none of it, because masking does not recognize a part of a secret.
fn describe_url(url: &str) -> &str {
    if Url::parse(url).is_ok() && redacted_url(url) == url {
        url
    } else {
        "the health check URL"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_is_neither_cut_nor_normalized() {
        assert_eq!(describe_url("http://h/a b"), "http://h/a b");
        for url in [
            "http://h/swordfish?full",
            "http://h/sword#fish",
            "http://me:pw@h",
        ] {
            assert_eq!(describe_url(url), "the health check URL");
        }
    }
}
