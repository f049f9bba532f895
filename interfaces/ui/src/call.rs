//! Forwards a request from the web UI to a gRPC method.
//!
//! Request and response bodies are newline-delimited JSON. The response streams a `{"message": …}`
//! line for each message, followed by `{"end": {"code": …}}`. A response without the final line was
//! truncated.

use std::{
    convert::Infallible,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use anneal_proto::v1::{WhoAmIRequest, access_client::AccessClient};
use axum::{
    body::{Body as WebBody, to_bytes},
    extract::{Path, State},
    http::{
        Extensions, HeaderName, HeaderValue, Request, Response, StatusCode,
        header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS},
        uri::PathAndQuery,
    },
    response::IntoResponse as _,
};
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use http_body::Body as HttpBody;
use serde_json::{Value, json};
use tokio::{sync::Semaphore, time::timeout};
use tonic::{Status, Streaming, body::Body, client::Grpc};
use tower::{Service, ServiceExt as _, util::BoxCloneSyncService};

use crate::codec::{self, Method};

/// Maximum body size, in bytes. Large enough for a submission at the default size limit plus the
/// JSON encoding overhead.
const MAX_BODY_BYTES: usize = 32 << 20;
/// Maximum number of messages in a request. Sufficient for the chunks of the largest submission.
const MAX_MESSAGES: usize = 10_000;
/// Maximum number of request bodies larger than [`MAX_SMALL_BODY_BYTES`] that may be buffered
/// concurrently.
const MAX_LARGE_BODIES: usize = 4;
/// Maximum body size accepted before authentication, in bytes.
const MAX_SMALL_BODY_BYTES: u64 = 64 << 10;
/// Timeout for receiving a request body.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// Required content type. An HTML form on another site cannot send this type, which prevents
/// cross-site request forgery.
const JSON_LINES: &str = "application/x-ndjson";

const HEADERS: [(HeaderName, HeaderValue); 3] = [
    (CONTENT_TYPE, HeaderValue::from_static(JSON_LINES)),
    (CACHE_CONTROL, HeaderValue::from_static("no-store")),
    (X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
];

/// The member's gRPC services, called in-process.
#[derive(Clone)]
pub(crate) struct Services {
    grpc: BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>,
    large_bodies: Arc<Semaphore>,
}

impl Services {
    pub(crate) fn new<S, B>(services: S) -> Self
    where
        S: Service<Request<Body>, Response = Response<B>, Error = Infallible>
            + Clone
            + Send
            + Sync
            + 'static,
        S::Future: Send + 'static,
        B: HttpBody<Data = Bytes, Error = Status> + Send + 'static,
    {
        let services = services.map_response(|response: Response<B>| response.map(Body::new));
        Self {
            grpc: BoxCloneSyncService::new(services),
            large_bodies: Arc::new(Semaphore::new(MAX_LARGE_BODIES)),
        }
    }
}

/// The member's services, bound to the credentials of a single browser request.
#[derive(Clone)]
struct Caller {
    services: Services,
    extensions: Extensions,
    authorization: Option<HeaderValue>,
}

impl Caller {
    /// Checks that the member accepts the caller's credentials.
    async fn authenticate(&self) -> Result<(), Status> {
        let mut access = AccessClient::new(self.clone());
        access.who_am_i(WhoAmIRequest {}).await.map(drop)
    }
}

impl Service<Request<Body>> for Caller {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.services.grpc.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        request.extensions_mut().extend(self.extensions.clone());
        if let Some(authorization) = &self.authorization {
            request
                .headers_mut()
                .insert(AUTHORIZATION, authorization.clone());
        }
        self.services.grpc.call(request)
    }
}

pub(crate) async fn call(
    State(services): State<Services>,
    Path((service, method)): Path<(String, String)>,
    request: Request<WebBody>,
) -> Response<WebBody> {
    let (parts, body) = request.into_parts();
    let content = parts.headers.get(CONTENT_TYPE);
    if content.is_none_or(|content| content.as_bytes() != JSON_LINES.as_bytes()) {
        let text = format!("expected Content-Type {JSON_LINES}\n");
        return (StatusCode::UNSUPPORTED_MEDIA_TYPE, text).into_response();
    }
    let caller = Caller {
        services,
        authorization: parts.headers.get(AUTHORIZATION).cloned(),
        extensions: parts.extensions,
    };
    match start_rpc(caller, &service, &method, body).await {
        Ok(messages) => (HEADERS, WebBody::from_stream(response_lines(messages))).into_response(),
        Err(status) => (HEADERS, encode_line(&end_frame(&status))).into_response(),
    }
}

async fn start_rpc(
    caller: Caller,
    service: &str,
    method: &str,
    body: WebBody,
) -> Result<Streaming<prost_reflect::DynamicMessage>, Status> {
    let method = Method::find(service, method)
        .ok_or_else(|| Status::unimplemented(format!("unknown method {service}/{method}")))?;
    // Authenticate the caller before reading a large body, so that anonymous requests cannot use
    // much memory.
    let is_small = body
        .size_hint()
        .upper()
        .is_some_and(|size| size <= MAX_SMALL_BODY_BYTES);
    let (limit, _permit) = if is_small {
        (MAX_SMALL_BODY_BYTES as usize, None)
    } else {
        caller.authenticate().await?;
        let permit = Arc::clone(&caller.services.large_bodies).acquire_owned();
        (MAX_BODY_BYTES, permit.await.ok())
    };
    let body = timeout(BODY_TIMEOUT, to_bytes(body, limit)).await;
    let body =
        body.map_err(|_| Status::deadline_exceeded("timed out while reading the request body"))?;
    let body = body.map_err(|_| {
        let text = format!("the request is larger than {} MiB", MAX_BODY_BYTES >> 20);
        Status::invalid_argument(text)
    })?;
    let text = std::str::from_utf8(&body)
        .map_err(|_| Status::invalid_argument("the request body is not valid UTF-8"))?;
    let messages = text.lines().filter(|line| !line.trim().is_empty());
    if messages.clone().nth(MAX_MESSAGES).is_some() {
        let text = format!("the request has more than {MAX_MESSAGES} messages");
        return Err(Status::invalid_argument(text));
    }
    let messages = messages.map(|line| method.parse_request(line));
    let messages: Result<Vec<_>, String> = messages.collect();
    let messages = messages.map_err(Status::invalid_argument)?;
    let path = PathAndQuery::try_from(&*method.path);
    let path = path.map_err(|error| Status::internal(error.to_string()))?;
    let mut client = Grpc::new(caller).max_decoding_message_size(usize::MAX);
    let Ok(()) = client.ready().await;
    let request = tonic::Request::new(stream::iter(messages));
    let response = client.streaming(request, path, method).await?;
    Ok(response.into_inner())
}

/// Encodes each response message as a JSON line, followed by a line with the final status.
fn response_lines(
    messages: Streaming<prost_reflect::DynamicMessage>,
) -> impl Stream<Item = Result<Bytes, Infallible>> {
    stream::unfold(Some(messages), async |messages| {
        let mut messages = messages?;
        let (frame, rest) = match messages.next().await {
            Some(Ok(message)) => match codec::to_json(&message) {
                Ok(message) => (json!({ "message": message }), Some(messages)),
                Err(error) => (end_frame(&Status::internal(error)), None),
            },
            Some(Err(status)) => (end_frame(&status), None),
            None => (end_frame(&Status::ok("")), None),
        };
        Some((Ok(encode_line(&frame)), rest))
    })
}

fn end_frame(status: &Status) -> Value {
    json!({ "end": {
        "code": i32::from(status.code()),
        "message": status.message(),
        "detail": codec::error_detail(status.details()),
    } })
}

fn encode_line(value: &Value) -> Bytes {
    format!("{value}\n").into()
}
