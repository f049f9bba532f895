//! What a member shows to browsers: pages that are built into it, and the calls that they make.
//!
//! A façade: the pages ask the member's own services (`anneal.v1`) as whoever looks at them, with messages in JSON. So there is one
//! table of who may do what, and whatever the services can do, a page can. This crate has no state, and knows nothing of Raft,
//! storage or connections.
//!
//! | path | |
//! |---|---|
//! | `src/pages.rs` | the files of `web/`, and what browsers may do with them |
//! | `src/call.rs`, `src/codec.rs` | one call of a page: messages in, messages out |
//! | `web/` | the pages themselves |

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

/// Where the pages are. Everything below is the browser's.
pub const PATH: &str = "/ui/";

/// The pages and their calls. `services` answers `anneal.v1` for whoever the extensions and headers of a request say.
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
        // Which page that is, its scripts read from the path.
        .route("/ui/{*path}", get(pages::page))
        .route("/ui/files/{*path}", get(pages::file))
        .route("/ui/call/{service}/{method}", post(call::call))
        .with_state(Services::new(services))
}
