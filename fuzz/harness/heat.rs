//! Fuzz harness that sends requests to the Heat API, backed by a fake member that accepts every
//! template.

use std::{
    collections::VecDeque,
    convert::Infallible,
    pin::Pin,
    sync::LazyLock,
    task::{Context, Poll},
};

use axum::{
    Router,
    body::{Body, Bytes},
    http::{HeaderMap, HeaderValue, Request, Response, StatusCode},
};
use http_body::Frame;
use tokio::runtime::{Builder, Runtime};
use tonic::Status;
use tower::ServiceExt as _;

/// The RPCs for which the fake member returns success. All other RPCs return `NOT_FOUND`.
const ACCEPTED: [&str; 3] = ["/WhoAmI", "/Validate", "/Submit"];

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    let runtime = Builder::new_current_thread().enable_time().build();
    runtime.expect("failed to build the Tokio runtime")
});

/// An in-memory HTTP body that holds the frames of the fake member's gRPC response.
struct Frames(VecDeque<Frame<Bytes>>);

impl http_body::Body for Frames {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Poll::Ready(self.0.pop_front().map(Ok))
    }
}

async fn member(request: Request<tonic::body::Body>) -> Result<Response<Frames>, Infallible> {
    let path = request.uri().path();
    if !ACCEPTED.iter().any(|call| path.ends_with(call)) {
        let (parts, ()) = Status::not_found("not found").into_http().into_parts();
        return Ok(Response::from_parts(parts, Frames(VecDeque::new())));
    }
    let message: &[u8] = if path.ends_with("/WhoAmI") {
        // A hand-encoded `WhoAmI` reply: the 5-byte gRPC header, then a single role grant with no
        // fields set. A grant without a namespace applies to every OpenStack project.
        &[0, 0, 0, 0, 2, 0x22, 0]
    } else {
        &[0; 5]
    };
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", HeaderValue::from_static("0"));
    let frames = [
        Frame::data(Bytes::from_static(message)),
        Frame::trailers(trailers),
    ];
    Ok(Response::new(Frames(frames.into())))
}

/// Returns the Heat API router, backed by the fake member.
pub(crate) fn router() -> Router {
    anneal_heat_api::router(tower::service_fn(member), "cluster")
}

/// Sends the request encoded in `input`, which is a `METHOD PATH` line followed by the body.
/// Returns whether the request succeeded.
pub(crate) fn request(input: &[u8]) -> bool {
    static ROUTER: LazyLock<Router> = LazyLock::new(router);
    let mut parts = input.splitn(2, |byte| *byte == b'\n');
    let line = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let (method, path) = line.split_once(' ').unwrap_or_default();
    let body = Body::from(parts.next().unwrap_or_default().to_vec());
    let Ok(request) = Request::builder().method(method).uri(path).body(body) else {
        return false;
    };
    let Ok(response) = RUNTIME.block_on(ROUTER.clone().oneshot(request));
    // A panic on a blocking thread surfaces as a 500 response.
    assert_ne!(response.status(), StatusCode::INTERNAL_SERVER_ERROR);
    response.status().is_success()
}
