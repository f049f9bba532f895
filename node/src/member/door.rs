//! The door: lets calls in whose caller may make them, and counts those that are open on each connection, from their request
//! until the last byte of their answer.

use std::{
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Instant,
};

use anneal_api::access::{
    caller::{AUTHORIZATION, BEARER, Caller, Callers, PASSED_ON_FOR, Proof},
    calls::{Needs, needs},
    line::Line,
    page::{self, Way},
    permit::Permit,
    token,
    visitor::{self, Identities, Visitor},
};
use anneal_proto::v1::ErrorDetail;
use anneal_statemachine::access::Role;
use anneal_store::asked::{self, Asking};
use anneal_telemetry::{measures::MEASURES, traces::TracedCall};
use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use prost::Message as _;
use tonic::{
    Code, Status,
    body::Body,
    codegen::http::{HeaderMap, Request, Response, Version},
};
use tower::{Layer, Service};

use super::{
    browser::SignedIn,
    connections::{Connections, Crowded, OpenCall},
};

/// The call whose answer stands for whoever makes it.
const SIGN_IN: &str = "/anneal.v1.Access/SignIn";

/// Whose token it is, once that is known.
pub(super) type Awaited = Pin<Box<dyn Future<Output = Result<Visitor, Status>> + Send>>;

/// Stands before the services of a member.
#[derive(Clone)]
pub(super) struct Door {
    pub(super) connections: Connections,
    pub(super) callers: Callers,
    /// HOST:PORT where others reach this member.
    pub(super) address: Arc<str>,
    /// Who knows people that this cluster doesn't.
    pub(super) identities: Option<Arc<dyn Identities>>,
}

impl Door {
    /// Finds out whose token of another service a request shows, if there is such a service.
    pub(super) fn visitor(&self, request: &mut Request<Body>) -> Option<Awaited> {
        let identities = Arc::clone(self.identities.as_ref()?);
        let token = visitor::take_foreign_token(request.headers_mut())?;
        Some(Box::pin(Visitor::find(identities, token)))
    }

    /// Looks at who calls, and counts the call. What was found out comes with the request.
    fn let_in(&self, request: &mut Request<Body>) -> Result<Option<OpenCall>, Status> {
        let line = request.extensions().get::<Line>().cloned();
        let line = line.ok_or_else(|| Status::internal("a request without a connection"))?;
        let needs = needs(request.uri().path());
        // Such a call may be of a later release.
        let needs = needs.ok_or_else(|| Status::unimplemented(""))?;
        if needs == Needs::Nothing {
            // Not counted: whoever shows nothing holds no connection that somebody else needs.
            return Ok(None);
        }
        if line.certificate.is_some() {
            let shown = || Callers::proof(line.clone(), &HeaderMap::new());
            self.connections.note_certificate(&line.ends, shown);
        }
        let caller = match (self.callers.find(&line, request.headers()), needs) {
            // It may show the token of a resource. Not counted, as above.
            (Err(_), Needs::OfResource(_)) => {
                let permit = Permit::give(Caller::stranger(), needs)?;
                request.extensions_mut().insert(permit);
                return Ok(None);
            }
            (found, _) => found?,
        };
        if !caller.is_member {
            request.headers_mut().remove(PASSED_ON_FOR);
        }
        let proof = Arc::new(Callers::proof(line.clone(), request.headers()));
        // A session would live for ever if it could begin others.
        if request.uri().path() == SIGN_IN && request.extensions().get::<SignedIn>().is_none() {
            request.extensions_mut().insert(Arc::clone(&proof));
        }
        if needs != Needs::Member {
            let from = line.ends.remote_addr();
            let who = Asking::new(|| caller.name(), caller.is_member, from, request.headers());
            request.extensions_mut().insert(Arc::new(who));
        }
        if let Some(by) = caller.passed_on() {
            request.headers_mut().insert(PASSED_ON_FOR, by);
        }
        let permit = Permit::give(caller, needs)?;
        request.extensions_mut().insert(permit);
        let begun = self
            .connections
            .begin(&line.ends, needs == Needs::Member, proof);
        begun.map_err(|Crowded| crowded())
    }

    /// Makes sure that whoever sends a request may look at the cluster.
    ///
    /// # Errors
    /// They may not, or nobody knows who that is.
    pub(super) fn check_viewer(&self, request: &Request<Body>) -> Result<(), Status> {
        let line = request.extensions().get::<Line>();
        let line = line.ok_or_else(|| Status::internal("a request without a connection"))?;
        let caller = self.callers.find(line, request.headers())?;
        Permit::give(caller, Needs::Somewhere(Role::Viewer)).map(drop)
    }

    /// Counts a call that is none of gRPC's. What it may do is decided where it asks the services for something.
    ///
    /// # Errors
    /// A web page may be behind it; says what to do.
    pub(super) fn let_web_in(
        &self,
        request: &mut Request<Body>,
    ) -> Result<Option<OpenCall>, String> {
        let line = request.extensions().get::<Line>().cloned();
        let line = line.ok_or("a request without a connection")?;
        let headers = request.headers_mut();
        headers.remove(PASSED_ON_FOR);
        let shown = headers
            .get(token::HEAT_HEADER)
            .and_then(|shown| shown.to_str().ok());
        let shown = shown.unwrap_or_default().to_owned();
        // Any other text says nothing here: clients that were told to show none send one too.
        if token::is_ours(&shown)
            && let Ok(shown) = format!("{BEARER}{shown}").parse()
        {
            headers.insert(AUTHORIZATION, shown);
        }
        let way = Way {
            own: &self.address,
            is_secure: line.is_secure,
            has_token: request.headers().contains_key(AUTHORIZATION)
                || line.visitor.is_some()
                || request.extensions().get::<SignedIn>().is_some()
                || is_by_resource(request.uri().path(), &shown),
        };
        page::check(request.uri(), request.headers(), way)?;
        if line.is_secure {
            request.extensions_mut().insert(anneal_heat::Secure);
        }
        if self.callers.find(&line, request.headers()).is_err() {
            // As above: it holds no connection that somebody else needs.
            return Ok(None);
        }
        let is_patient = request.version() < Version::HTTP_2;
        let proof = Arc::new(Proof::default());
        let begun = self.connections.begin(&line.ends, false, proof);
        if is_patient {
            self.connections.let_wait(&line.ends);
        }
        begun.map_err(|Crowded| CROWDED.to_owned())
    }
}

/// Whether the token of a resource decides alone what is answered. Elsewhere it says nothing: who calls is known by other things.
fn is_by_resource(path: &str, shown: &str) -> bool {
    match path
        .strip_prefix("/v1/")
        .unwrap_or_default()
        .split_once('/')
    {
        Some(("signal" | "metadata", token)) => token::is_of_resource(token),
        None => path == "/v1/signal" && token::is_of_resource(shown),
        Some(_) => false,
    }
}

impl<S> Layer<S> for Door {
    type Service = Guarded<S>;

    fn layer(&self, inner: S) -> Guarded<S> {
        Guarded {
            door: self.clone(),
            inner,
        }
    }
}

/// Services behind the door.
#[derive(Clone)]
pub(super) struct Guarded<S> {
    door: Door,
    inner: S,
}

type Answer<E> = Pin<Box<dyn Future<Output = Result<Response<Counted>, E>> + Send>>;

impl<S> Service<Request<Body>> for Guarded<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Error: Send + 'static,
    S::Future: Send + 'static,
{
    type Response = Response<Counted>;
    type Error = S::Error;
    type Future = Answer<S::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let call = match self.door.let_in(&mut request) {
            Ok(call) => call,
            Err(refused) => {
                let refused = refused.into_http::<Body>();
                let refused = refused.map(|body| Counted { body, _call: None });
                return Box::pin(std::future::ready(Ok(refused)));
            }
        };
        let path = request.uri().path().to_owned();
        let who = request.extensions_mut().remove::<Arc<Asking>>();
        let who = who.map(|who| (who, TracedCall::grpc(&request)));
        let answer = self.inner.call(request);
        let answer = async move {
            let began = Instant::now();
            let answer = answer.await?;
            MEASURES.called(&path, began.elapsed());
            Ok(answer.map(|body| Counted { body, _call: call }))
        };
        match who {
            Some((who, traced)) => Box::pin(traced.answer(asked::answer(who, answer))),
            None => Box::pin(answer),
        }
    }
}

const CROWDED: &str =
    "this member has as many connections as it can hold, and all of them are in use";

/// Another member may have room, or this one later.
fn crowded() -> Status {
    let detail = ErrorDetail {
        reason: "busy".to_owned(),
        ..Default::default()
    };
    Status::with_details(Code::Unavailable, CROWDED, detail.encode_to_vec().into())
}

/// An answer. Its call is open until it was sent or given up.
pub(super) struct Counted {
    body: Body,
    _call: Option<OpenCall>,
}

impl Counted {
    pub(super) fn grpc(body: Body, call: Option<OpenCall>) -> Self {
        Self { body, _call: call }
    }

    /// One that is not gRPC's.
    pub(super) fn new(body: axum::body::Body, call: Option<OpenCall>) -> Self {
        Self {
            body: Body::new(body),
            _call: call,
        }
    }
}

impl HttpBody for Counted {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
