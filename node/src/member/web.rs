//! What monitors ask a member, by plain HTTP: whether it lives, whether it can be asked for more, and what it has measured.

use axum::{
    Router,
    http::{StatusCode, header::CONTENT_TYPE},
    response::{IntoResponse, Response},
    routing::get,
};

use super::{Context, health::unready, scrape};

/// For everybody who reaches the port: these tell nothing of what is there.
pub(super) const OPEN: [&str; 2] = ["/livez", "/readyz"];
/// For whoever may look at the cluster.
pub(super) const METRICS: &str = "/metrics";

pub(super) fn router(context: &Context) -> Router {
    let ready = context.clone();
    let measured = context.clone();
    Router::new()
        .route(OPEN[0], get(async || "ok\n"))
        .route(OPEN[1], get(async move || readiness(&ready)))
        .route(METRICS, get(async move || metrics(&measured)))
}

/// As the health service of gRPC has it, with the reason.
fn readiness(context: &Context) -> Response {
    match unready(context) {
        None => "ok\n".into_response(),
        Some(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")).into_response(),
    }
}

fn metrics(context: &Context) -> Response {
    match scrape::text(context) {
        Ok(text) => ([(CONTENT_TYPE, scrape::CONTENT_TYPE)], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}
