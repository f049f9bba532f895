//! Bounds the memory of large requests. A review arrives as a single message, which the member
//! holds in memory before it knows the namespace to charge. The request's turn ends once the member's
//! memory pool covers the request, so a slow plan delays no other upload.

use std::{
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::PollSemaphore;
use tonic::{
    Status,
    body::Body,
    codegen::{BoxFuture, Service, http::Request},
    server::NamedService,
};

/// Size from which a request needs a turn.
const LARGE_BYTES: usize = 16 << 20;
/// Number of large requests that a member handles at a time. Further uploads pause.
const MAX_LARGE_REQUESTS: usize = 2;

/// A request's turn, which the request has among its extensions. Clones share the turn.
#[derive(Clone, Default)]
pub(super) struct Turn(Arc<Mutex<Option<OwnedSemaphorePermit>>>);

impl Turn {
    pub(super) fn is_held(&self) -> bool {
        self.permit().is_some()
    }

    /// Lets the next large request in.
    pub(super) fn end(&self) {
        *self.permit() = None;
    }

    fn permit(&self) -> MutexGuard<'_, Option<OwnedSemaphorePermit>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A gRPC service whose large requests take turns.
#[derive(Clone)]
pub(in crate::service) struct LargeRequestLimit<S> {
    inner: S,
    turns: Arc<Semaphore>,
}

impl<S> LargeRequestLimit<S> {
    pub(super) fn new(inner: S) -> Self {
        let turns = Arc::new(Semaphore::new(MAX_LARGE_REQUESTS));
        Self { inner, turns }
    }
}

impl<S: NamedService> NamedService for LargeRequestLimit<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for LargeRequestLimit<S>
where
    S: Service<Request<Body>, Future: Send + 'static>,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<S::Response, S::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let turn = Turn::default();
        request.extensions_mut().insert(turn.clone());
        let response = self.inner.call(request.map(|body| {
            Body::new(CountedBody {
                body,
                bytes: 0,
                turns: PollSemaphore::new(Arc::clone(&self.turns)),
                turn: turn.clone(),
            })
        }));
        Box::pin(async move {
            // The decoded message outlives the body.
            let _turn = turn;
            response.await
        })
    }
}

struct CountedBody {
    body: Body,
    bytes: usize,
    turns: PollSemaphore,
    turn: Turn,
}

impl HttpBody for CountedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.bytes > LARGE_BYTES && !self.turn.is_held() {
            let permit = ready!(self.turns.poll_acquire(context));
            *self.turn.permit() = permit;
        }
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        let data = frame.as_ref().and_then(|it| it.as_ref().ok()?.data_ref());
        self.bytes += data.map_or(0, Bytes::len);
        Poll::Ready(frame)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures_util::FutureExt as _;
    use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

    use super::*;

    /// Receives a request, passes its turn on, and then never responds, like a hung plan.
    struct Hanging(UnboundedSender<Turn>);

    impl Service<Request<Body>> for Hanging {
        type Response = ();
        type Error = Status;
        type Future = BoxFuture<(), Status>;

        fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, request: Request<Body>) -> Self::Future {
            let received = self.0.clone();
            let (mut head, mut body) = request.into_parts();
            Box::pin(async move {
                let mut body = Pin::new(&mut body);
                while poll_fn(|it| body.as_mut().poll_frame(it)).await.is_some() {}
                received.send(head.extensions.remove().unwrap()).unwrap();
                std::future::pending().await
            })
        }
    }

    #[test]
    fn ended_turn_admits_the_next_upload_while_the_request_runs() {
        let (sender, mut received) = unbounded_channel();
        let mut service = LargeRequestLimit::new(Hanging(sender));
        let mut calls = Vec::from_iter(
            (0..=MAX_LARGE_REQUESTS)
                .map(|_| service.call(Request::new(Body::new("a".repeat(LARGE_BYTES + 1))))),
        );
        let mut poll_all = || {
            for call in &mut calls {
                assert!(call.now_or_never().is_none());
            }
        };
        poll_all();
        assert_eq!(received.len(), MAX_LARGE_REQUESTS);
        received.try_recv().unwrap().end();
        poll_all();
        assert_eq!(received.len(), MAX_LARGE_REQUESTS);
    }
}
