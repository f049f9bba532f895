//! Exports a member's traces over OTLP, configured by the standard OpenTelemetry environment
//! variables. Tracing is disabled unless an endpoint is set.

#[cfg(feature = "otlp")]
mod otlp;

use std::env;

#[cfg(feature = "otlp")]
pub(crate) use otlp::start;

const ENDPOINTS: [&str; 2] = [
    "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
    "OTEL_EXPORTER_OTLP_ENDPOINT",
];

/// Warns if a collector is configured, because this build has no exporter.
#[cfg(not(feature = "otlp"))]
pub(crate) fn warn_if_configured() {
    if endpoint().is_some() {
        tracing::warn!(
            "traces are not exported, because this binary was built without the `otlp` feature; \
             run `make build` for a complete binary"
        );
    }
}

/// Returns the collector's endpoint, or `None` if tracing is disabled.
fn endpoint() -> Option<String> {
    let is_off = non_empty_env_var("OTEL_SDK_DISABLED")
        .is_some_and(|it| it.eq_ignore_ascii_case("true"))
        || non_empty_env_var("OTEL_TRACES_EXPORTER").is_some_and(|it| it == "none");
    first_env_var(ENDPOINTS).filter(|_| !is_off)
}

fn non_empty_env_var(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

fn first_env_var(names: [&str; 2]) -> Option<String> {
    names.into_iter().find_map(non_empty_env_var)
}
