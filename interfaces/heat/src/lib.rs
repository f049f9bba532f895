//! Heat's REST API, version 1, for the clients that speak it.
//!
//! A façade: every call becomes calls of the member's own services (`anneal.v1`), made as whoever asks. So there is one way to
//! change a stack, and one table of who may do what. This crate has no state, and knows nothing of Raft, storage or connections.
//!
//! | module | |
//! |---|---|
//! | `call`, `failure` | one request, and what is answered if it can't be done |
//! | `member` | the services of the member, as the caller sees them |
//! | `address`, `uid`, `nested` | how Heat calls stacks, and the redirects that tell; which parts of a stack are stacks to it |
//! | `stack`, `resource`, `event` | what there is, in Heat's words, and changes of it |
//! | `signal`, `software` | what servers tell and ask, and what is deployed on them |
//! | `validate`, `types`, `language` | templates, and what may stand in them |

mod address;
mod body;
mod call;
mod event;
mod failure;
mod language;
mod member;
mod nested;
mod resource;
mod response;
mod signal;
mod software;
mod stack;
mod types;
mod uid;
mod validate;
mod words;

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

use crate::{body::LargeBodies, failure::Failure, member::Services, uid::Uids};

pub use nested::Nested;
pub use software::deployments_on;

/// An extension of requests that came over TLS: links in answers begin with `https` then.
#[derive(Clone, Copy, Debug)]
pub struct Secure;

/// What every call works with.
#[derive(Clone)]
pub(crate) struct Heat {
    services: Services,
    uids: Uids,
    /// Room for large bodies.
    large_bodies: Arc<LargeBodies>,
}

/// The API. `services` answers `anneal.v1` for whoever the extensions and headers of a request say; `cluster_id` makes the ids of
/// stacks different from those of other clusters.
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
    let heat = Heat {
        services: Services::new(services),
        uids: Uids::of(cluster_id),
        large_bodies: Arc::new(LargeBodies::new()),
    };
    let router = all_routes().fold(Router::new(), |router, (path, methods)| {
        router.route(&path, methods)
    });
    router
        .fallback(async || Failure::no_such_path())
        .method_not_allowed_fallback(async || Failure::wrong_method())
        .layer(middleware::from_fn_with_state(
            heat.clone(),
            address::lead_to_stack,
        ))
        .with_state(heat)
}

/// A refusal of a request that has not come as far as the API.
pub fn forbidden(why: &str) -> axum::response::Response {
    Failure::new(StatusCode::FORBIDDEN, "Forbidden", why).into_response()
}

/// The same of somebody whom the member does not let in.
pub fn refused(status: Status) -> axum::response::Response {
    Failure::from(status).into_response()
}

/// Returns the pattern of every path that the API serves, such as `/v1/{project}/stacks`.
pub fn paths() -> Vec<String> {
    all_routes().map(|(path, _)| path).collect()
}

fn all_routes() -> impl Iterator<Item = (String, MethodRouter<Heat>)> {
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
    let in_project = routes().into_iter();
    let in_project = in_project.map(|(path, methods)| (format!("/v1/{{project}}{path}"), methods));
    global.into_iter().chain(in_project)
}

/// Every path below the project, and who answers there.
fn routes() -> Vec<(&'static str, MethodRouter<Heat>)> {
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
                .patch(stack::change::alter)
                .delete(stack::change::delete),
        ),
        (
            "/stacks/{stack}/{id}/preview",
            put(stack::preview::replace).patch(stack::preview::alter),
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
        ("/stacks/{stack}/{id}/actions", post(stack::action::act)),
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
            get(resource::show).patch(resource::mark),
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
