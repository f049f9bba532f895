//! An implementation of Heat's REST API (version 1), for existing Heat clients.
//!
//! This crate is a stateless façade. Each request is translated into calls to the member's gRPC
//! services (`anneal.v1`) with the caller's credentials, so both APIs share the same code paths and
//! authorization rules. The crate does not depend on Raft, storage or connection handling.
//!
//! | module | purpose |
//! |---|---|
//! | `call`, `failure` | request parsing and error responses |
//! | `advice` | what a Heat client can do instead of running `anneal` |
//! | `member` | in-process gRPC clients that act as the caller |
//! | `address`, `uid`, `nested` | stack names, ids and redirects; nested stacks |
//! | `stack`, `resource`, `event` | handlers for stacks, resources and events |
//! | `signal`, `software` | signals, metadata and software deployments |
//! | `validate`, `types`, `language` | template validation, resource types and functions |

mod address;
mod advice;
mod body;
mod call;
mod event;
mod failure;
mod formatting;
mod language;
mod member;
mod nested;
mod origin;
mod resource;
mod response;
mod signal;
mod software;
mod stack;
mod types;
mod validate;

use std::{convert::Infallible, sync::Arc};

use axum::{
    Router,
    http::{Request, Response, StatusCode},
    middleware,
    response::IntoResponse as _,
    routing::{MethodRouter, delete, get, post, put},
};
use bytes::Bytes;
use http_body::Body as HttpBody;
use tonic::{Status, body::Body};
use tower::Service;

use anneal_definition::stack_uuid as uid;

use crate::{body::LargeBodies, failure::ApiError, member::Services, uid::UuidCodec};

pub use stack::source::to_heat_format;

/// Request extension that marks a TLS connection, so that links in the response use `https`.
#[derive(Clone, Copy, Debug)]
pub struct Secure;

/// State shared by all handlers.
#[derive(Clone)]
pub(crate) struct ApiState {
    services: Services,
    uids: UuidCodec,
    /// Limits how many large request bodies are in memory at once.
    large_bodies: Arc<LargeBodies>,
}

/// Builds the router for Heat's API. `services` serves `anneal.v1` and authenticates each request
/// from its extensions and headers. `cluster_id` makes stack ids unique across clusters.
pub fn router<S, B>(services: S, cluster_id: &str) -> Router
where
    S: Service<Request<Body>, Response = Response<B>, Error = Infallible>
        + Clone
        + Send
        + Sync
        + 'static,
    S::Future: Send + 'static,
    B: HttpBody<Data = Bytes, Error = Status> + Send + 'static,
{
    let heat = ApiState {
        services: Services::new(services),
        uids: UuidCodec::for_cluster(cluster_id),
        large_bodies: Arc::new(LargeBodies::new()),
    };
    let router = all_routes().fold(Router::new(), |router, (path, methods)| {
        router.route(&path, methods)
    });
    router
        .fallback(async || ApiError::unknown_path())
        .method_not_allowed_fallback(async || ApiError::method_not_allowed())
        .layer(middleware::from_fn_with_state(
            heat.clone(),
            address::redirect_to_canonical_url,
        ))
        .with_state(heat)
}

/// Builds a 403 response in Heat's format, for a request that is rejected before it reaches the
/// router.
pub fn forbidden(reason: &str) -> axum::response::Response {
    ApiError::new(StatusCode::FORBIDDEN, "Forbidden", reason).into_response()
}

/// Builds an error response in Heat's format for a caller that the member's authentication layer
/// rejected.
pub fn error_response(status: Status) -> axum::response::Response {
    ApiError::from(status).into_response()
}

/// Returns the pattern of every path that the API serves, such as `/v1/{project}/stacks`.
pub fn paths() -> Vec<String> {
    all_routes().map(|(path, _)| path).collect()
}

fn all_routes() -> impl Iterator<Item = (String, MethodRouter<ApiState>)> {
    let global = [
        ("/", get(language::api_versions)),
        // Some clients use this path for version discovery.
        ("/v1/{project}", get(language::api_versions)),
        ("/v1/signal", post(signal::signal_by_token)),
        (
            "/v1/signal/{token}",
            post(signal::signal_by_token).put(signal::signal_by_token),
        ),
        ("/v1/metadata/{token}", get(signal::metadata_by_token)),
    ];
    let global = global.map(|(path, methods)| (path.to_owned(), methods));
    let in_project = project_routes().into_iter();
    let in_project = in_project.map(|(path, methods)| (format!("/v1/{{project}}{path}"), methods));
    global.into_iter().chain(in_project)
}

/// Returns the routes under `/v1/{project}` and their handlers.
fn project_routes() -> Vec<(&'static str, MethodRouter<ApiState>)> {
    vec![
        (
            "/stacks",
            get(stack::list::list).post(stack::change::create),
        ),
        ("/stacks/detail", get(stack::list::list)),
        ("/stacks/preview", post(stack::preview::create)),
        (
            "/stacks/{stack}/{id}",
            get(stack::show::show)
                .put(stack::change::replace)
                .patch(stack::change::patch)
                .delete(stack::change::delete),
        ),
        (
            "/stacks/{stack}/{id}/preview",
            put(stack::preview::replace).patch(stack::preview::patch),
        ),
        (
            "/stacks/{stack}/{id}/template",
            get(stack::source::template),
        ),
        (
            "/stacks/{stack}/{id}/environment",
            get(stack::source::environment),
        ),
        ("/stacks/{stack}/{id}/files", get(stack::source::files)),
        ("/stacks/{stack}/{id}/export", get(stack::source::export)),
        (
            "/stacks/{stack}/{id}/abandon",
            delete(stack::source::abandon),
        ),
        (
            "/stacks/{stack}/{id}/actions",
            post(stack::action::run_action),
        ),
        ("/stacks/{stack}/{id}/outputs", get(stack::output::list)),
        (
            "/stacks/{stack}/{id}/outputs/{output}",
            get(stack::output::show),
        ),
        (
            "/stacks/{stack}/{id}/snapshots",
            get(stack::snapshot::list).post(stack::snapshot::take),
        ),
        (
            "/stacks/{stack}/{id}/snapshots/{snapshot}",
            get(stack::snapshot::show).delete(stack::snapshot::delete),
        ),
        (
            "/stacks/{stack}/{id}/snapshots/{snapshot}/restore",
            post(stack::snapshot::restore),
        ),
        ("/stacks/{stack}/{id}/resources", get(resource::list)),
        (
            "/stacks/{stack}/{id}/resources/{resource}",
            get(resource::show).patch(resource::mark_health),
        ),
        (
            "/stacks/{stack}/{id}/resources/{resource}/signal",
            post(signal::signal),
        ),
        (
            "/stacks/{stack}/{id}/resources/{resource}/metadata",
            get(signal::metadata),
        ),
        ("/stacks/{stack}/{id}/events", get(event::list)),
        (
            "/stacks/{stack}/{id}/resources/{resource}/events",
            get(event::list),
        ),
        (
            "/stacks/{stack}/{id}/resources/{resource}/events/{event}",
            get(event::show),
        ),
        (
            "/software_configs",
            get(software::config::list).post(software::config::create),
        ),
        (
            "/software_configs/{id}",
            get(software::config::show).delete(software::config::delete),
        ),
        (
            "/software_deployments",
            get(software::deployment::list).post(software::deployment::create),
        ),
        (
            "/software_deployments/{id}",
            get(software::deployment::show)
                .put(software::deployment::update)
                .delete(software::deployment::delete),
        ),
        (
            "/software_deployments/metadata/{server}",
            get(software::deployment::metadata),
        ),
        ("/validate", post(validate::validate)),
        ("/resource_types", get(types::list)),
        ("/resource_types/{type}", get(types::show)),
        ("/resource_types/{type}/template", get(types::template)),
        ("/template_versions", get(language::template_versions)),
        (
            "/template_versions/{version}/functions",
            get(language::functions),
        ),
        ("/build_info", get(language::build_info)),
        ("/services", get(language::services)),
    ]
}
