//! HTTP endpoints for monitoring: liveness, readiness and metrics.

use axum::{
    Router,
    http::{StatusCode, header::CONTENT_TYPE},
    response::{IntoResponse, Response},
    routing::get,
};

use super::{Context, health::not_ready_reason, scrape};

/// Path of the check that succeeds while the process works.
pub(super) const LIVENESS_PATH: &str = "/livez";
/// Paths that need no authentication, because they reveal no cluster data.
pub(super) const PUBLIC_PATHS: [&str; 2] = [LIVENESS_PATH, "/readyz"];
/// Path of the metrics endpoint, which requires the viewer role.
pub(super) const METRICS_PATH: &str = "/metrics";

pub(super) fn router(context: &Context) -> Router {
    let ready = context.clone();
    let metrics_context = context.clone();
    Router::new()
        .route(LIVENESS_PATH, get(async || "ok\n"))
        .route(PUBLIC_PATHS[1], get(async move || readiness(&ready)))
        .route(METRICS_PATH, get(async move || metrics(&metrics_context)))
}

/// Reports whether the member is ready, using the same conditions as the gRPC health service. A
/// failure response includes the reason.
fn readiness(context: &Context) -> Response {
    match not_ready_reason(context) {
        None => "ok\n".into_response(),
        Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response(),
    }
}

fn metrics(context: &Context) -> Response {
    match scrape::encode_metrics(context) {
        Ok(text) => ([(CONTENT_TYPE, scrape::CONTENT_TYPE)], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}
