//! The web UI: embedded static files, and a JSON bridge to the gRPC API.
//!
//! This crate is a stateless façade. The UI calls the member's services (`anneal.v1`) with the
//! signed-in user's credentials, so it has the same capabilities and authorization rules as any
//! other client. The crate does not depend on Raft, storage or connection handling.
//!
//! | path | purpose |
//! |---|---|
//! | `src/pages.rs` | serves the files in `web/` with security headers |
//! | `src/call.rs`, `src/codec.rs` | translates between JSON and gRPC |
//! | `web/` | the HTML, CSS and JavaScript |

mod call;
mod codec;
mod pages;

use std::convert::Infallible;

use axum::{
    Router,
    http::{Request, Response},
    routing::{get, post},
};
use bytes::Bytes;
use http_body::Body as HttpBody;
use tonic::{Status, body::Body};
use tower::Service;

use crate::call::Services;

/// Path prefix reserved for the web UI.
pub const PATH: &str = "/ui/";

/// Builds the router for the web UI. `services` serves `anneal.v1` and authenticates each request
/// from its extensions and headers.
pub fn router<S, B>(services: S) -> Router
where
    S: Service<Request<Body>, Response = Response<B>, Error = Infallible>
        + Clone
        + Send
        + Sync
        + 'static,
    S::Future: Send + 'static,
    B: HttpBody<Data = Bytes, Error = Status> + Send + 'static,
{
    Router::new()
        .route("/ui", get(pages::page))
        .route("/ui/", get(pages::page))
        // Every other path serves the index page; routing happens in the browser.
        .route("/ui/{*path}", get(pages::page))
        .route("/ui/files/{*path}", get(pages::file))
        .route("/ui/call/{service}/{method}", post(call::call))
        .with_state(Services::new(services))
}
