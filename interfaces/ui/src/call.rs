//! One call of a page. Its body has a message in JSON on each line, and so has the answer, in which each is told as it comes:
//! `{"message": …}`, and at last `{"end": {"code": …}}`. An answer without an end was cut off.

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

/// As much as the texts of a submission may have by default, with room for what JSON adds.
const BODY_LIMIT: usize = 32 << 20;
/// In so many parts a submission of that size comes.
const MESSAGES: usize = 10_000;
/// Larger requests than the next that are held at a time.
const LARGE_AT_ONCE: usize = 4;
/// As much is taken of anybody.
const SMALL: u64 = 64 << 10;
/// A body has to be here within this.
const BODY_WITHIN: Duration = Duration::from_secs(60);
/// What every call has to say of its content: no form of another page can.
const JSON_LINES: &str = "application/x-ndjson";

const HEADERS: [(HeaderName, HeaderValue); 3] = [
    (CONTENT_TYPE, HeaderValue::from_static(JSON_LINES)),
    (CACHE_CONTROL, HeaderValue::from_static("no-store")),
    (X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
];

/// Answers gRPC within this process.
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
        let services = services.map_response(|answer: Response<B>| answer.map(Body::new));
        Self {
            grpc: BoxCloneSyncService::new(services),
            large_bodies: Arc::new(Semaphore::new(LARGE_AT_ONCE)),
        }
    }
}

/// The services as whoever looks at the page has them.
#[derive(Clone)]
struct Caller {
    services: Services,
    extensions: Extensions,
    authorization: Option<HeaderValue>,
}

impl Caller {
    /// # Errors
    /// The member does not let them in.
    async fn is_known(&self) -> Result<(), Status> {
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
        if let Some(shown) = &self.authorization {
            request.headers_mut().insert(AUTHORIZATION, shown.clone());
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
        let text = format!("expected a body of the type {JSON_LINES}\n");
        return (StatusCode::UNSUPPORTED_MEDIA_TYPE, text).into_response();
    }
    let caller = Caller {
        services,
        authorization: parts.headers.get(AUTHORIZATION).cloned(),
        extensions: parts.extensions,
    };
    match begin(caller, &service, &method, body).await {
        Ok(messages) => (HEADERS, WebBody::from_stream(lines(messages))).into_response(),
        Err(refused) => (HEADERS, line(&end(&refused))).into_response(),
    }
}

async fn begin(
    caller: Caller,
    service: &str,
    method: &str,
    body: WebBody,
) -> Result<Streaming<prost_reflect::DynamicMessage>, Status> {
    let method = Method::find(service, method)
        .ok_or_else(|| Status::unimplemented(format!("there is no call {service}/{method}")))?;
    // Nobody else's texts are held in memory.
    let is_small = body.size_hint().upper().is_some_and(|it| it <= SMALL);
    let (limit, _room) = match is_small {
        true => (SMALL as usize, None),
        false => {
            caller.is_known().await?;
            let room = Arc::clone(&caller.services.large_bodies).acquire_owned();
            (BODY_LIMIT, room.await.ok())
        }
    };
    let body = timeout(BODY_WITHIN, to_bytes(body, limit)).await;
    let body = body.map_err(|_| Status::deadline_exceeded("the request did not come in time"))?;
    let body = body.map_err(|_| {
        let text = format!("the request is larger than {} MiB", BODY_LIMIT >> 20);
        Status::invalid_argument(text)
    })?;
    let text = std::str::from_utf8(&body).map_err(|_| Status::invalid_argument("no UTF-8"))?;
    let given = text.lines().filter(|line| !line.trim().is_empty());
    if given.clone().nth(MESSAGES).is_some() {
        let text = format!("a request has {MESSAGES} messages at most");
        return Err(Status::invalid_argument(text));
    }
    let given = given.map(|line| method.read(line));
    let given: Result<Vec<_>, String> = given.collect();
    let given = given.map_err(Status::invalid_argument)?;
    let path = PathAndQuery::try_from(&*method.path);
    let path = path.map_err(|error| Status::internal(error.to_string()))?;
    let mut client = Grpc::new(caller).max_decoding_message_size(usize::MAX);
    let Ok(()) = client.ready().await;
    let request = tonic::Request::new(stream::iter(given));
    let answer = client.streaming(request, path, method).await?;
    Ok(answer.into_inner())
}

/// Each message when it comes, and the end.
fn lines(
    messages: Streaming<prost_reflect::DynamicMessage>,
) -> impl Stream<Item = Result<Bytes, Infallible>> {
    stream::unfold(Some(messages), async |messages| {
        let mut messages = messages?;
        let (told, rest) = match messages.next().await {
            Some(Ok(message)) => match codec::json(&message) {
                Ok(message) => (json!({ "message": message }), Some(messages)),
                Err(error) => (end(&Status::internal(error)), None),
            },
            Some(Err(status)) => (end(&status), None),
            None => (end(&Status::ok("")), None),
        };
        Some((Ok(line(&told)), rest))
    })
}

fn end(status: &Status) -> Value {
    json!({ "end": {
        "code": i32::from(status.code()),
        "message": status.message(),
        "detail": codec::detail(status.details()),
    } })
}

fn line(value: &Value) -> Bytes {
    format!("{value}\n").into()
}
