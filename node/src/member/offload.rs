//! Moves the handling of a request from the [control runtime](super::control), which owns the
//! connections, to the runtime for users' work.

use std::{
    future::poll_fn,
    panic::resume_unwind,
    pin::Pin,
    task::{Context, Poll, ready},
};

use anneal_proto::{
    engine::v1::{engines_server, hosts_server},
    peer::v1::peer_server,
};
use bytes::Bytes;
use http_body::{Body as HttpBody, Frame};
use tokio::{runtime::Handle, sync::mpsc};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Status, body::Body, codegen::http::Response};

use super::{auth_layer::TrackedBody, web};

/// The gRPC services that stay on the control runtime.
const CONTROL_SERVICES: [&str; 4] = [
    peer_server::SERVICE_NAME,
    engines_server::SERVICE_NAME,
    // An engine describes its host before it asks for a lease.
    hosts_server::SERVICE_NAME,
    tonic_health::pb::health_server::SERVICE_NAME,
];
/// Frames that are produced ahead of the connection: the message and the trailers of a unary call.
const QUEUED_FRAMES: usize = 2;

/// Returns whether requests for `path` belong to Raft, leases or health checks.
pub(super) fn is_control_path(path: &str) -> bool {
    let service = path.split('/').nth(1).unwrap_or_default();
    CONTROL_SERVICES.contains(&service) || web::PUBLIC_PATHS.contains(&path)
}

/// Computes `response`, including its body, on `runtime`. Dropping the result cancels the work.
pub(super) async fn respond_on(
    runtime: Handle,
    response: impl Future<Output = Response<TrackedBody>> + Send + 'static,
) -> Response<TrackedBody> {
    let task = runtime.spawn(async { response.await.map(|body| body.map(produce_here)) });
    let joined = AbortOnDropHandle::new(task).await;
    joined.unwrap_or_else(|error| match error.try_into_panic() {
        Ok(panic) => resume_unwind(panic),
        Err(_) => {
            let response = Status::unavailable("this member is shutting down").into_http();
            response.map(|body| TrackedBody::grpc(body, None))
        }
    })
}

/// Returns a body whose frames the current runtime produces, whichever thread polls it.
fn produce_here(mut body: Body) -> Body {
    // A body of known size is already in memory.
    if body.is_end_stream() || body.size_hint().exact().is_some() {
        return body;
    }
    let (sender, frames) = mpsc::channel(QUEUED_FRAMES);
    let producer = tokio::spawn(async move {
        while let Ok(slot) = sender.reserve().await
            && let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await
        {
            slot.send(frame);
        }
    });
    Body::new(RelayedBody {
        frames,
        producer: Some(AbortOnDropHandle::new(producer)),
    })
}

struct RelayedBody {
    frames: mpsc::Receiver<Result<Frame<Bytes>, Status>>,
    /// `None` once the task has been joined.
    producer: Option<AbortOnDropHandle<()>>,
}

impl HttpBody for RelayedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(frame) = ready!(self.frames.poll_recv(context)) {
            return Poll::Ready(Some(frame));
        }
        let Some(producer) = &mut self.producer else {
            return Poll::Ready(None);
        };
        // A body that was cut short must not look complete.
        let joined = ready!(Pin::new(producer).poll(context));
        self.producer = None;
        Poll::Ready(
            joined
                .err()
                .map(|error| Err(Status::internal(error.to_string()))),
        )
    }
}
