//! The authentication layer in front of the member's services.
//!
//! Admits authorized calls, and tracks each call on its connection from the request until the last
//! byte of the response.

use std::{
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Instant,
};

use anneal_api::access::{
    caller::{AUTHORIZATION, Authenticator, CallCredentials, Caller, FORWARDED_CREDENTIAL},
    calls::{RequiredAccess, required_access},
    connection_info::ConnectionInfo,
    credentials::BEARER,
    cross_origin::{self, RequestTrust},
    external_user::{self, ExternalUser, Identities},
    permit::Permit,
    token,
};
use anneal_proto::v1::ErrorDetail;
use anneal_statemachine::access::Role;
use anneal_store::{
    attribution::{self, Attribution},
    replica::Roster,
};
use anneal_telemetry::{metrics::METRICS, traces::TracedCall};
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
    connections::{ConnectionLimitReached, Connections, OpenCall},
    misdirected,
    sign_on::SignOn,
};

/// Path of the RPC that issues sign-in codes. Its handler needs access to the caller's credentials.
const SIGN_IN: &str = "/anneal.v1.Access/SignIn";

/// A pending validation of an external token.
pub(super) type PendingExternalUser =
    Pin<Box<dyn Future<Output = Result<ExternalUser, Status>> + Send>>;

/// A Tower layer that authenticates and authorizes calls.
#[derive(Clone)]
pub(super) struct AuthLayer {
    pub(super) connections: Connections,
    pub(super) authenticator: Authenticator,
    /// The member's advertised `HOST:PORT`.
    pub(super) address: Arc<str>,
    pub(super) roster: Roster,
    /// The external identity service, if configured.
    pub(super) identities: Option<Arc<dyn Identities>>,
    pub(super) sign_on: SignOn,
}

impl AuthLayer {
    /// Starts validating the request's external token. Returns `None` if the request has no such
    /// token or no identity service is configured.
    pub(super) fn authenticate_external(
        &self,
        request: &mut Request<Body>,
    ) -> Option<PendingExternalUser> {
        let identities = Arc::clone(self.identities.as_ref()?);
        let token = external_user::take_external_token(request.headers_mut())?;
        Some(Box::pin(ExternalUser::authenticate(identities, token)))
    }

    /// Authenticates a gRPC request, registers the call as open, and stores the caller's permit in
    /// the request's extensions.
    fn admit_grpc(&self, request: &mut Request<Body>) -> Result<Option<OpenCall>, Status> {
        let connection = request.extensions().get::<ConnectionInfo>().cloned();
        let connection = connection.ok_or_else(|| {
            Status::internal("internal error: the request has no connection information")
        })?;
        let needs = required_access(request.uri().path());
        // Report an unknown method as unimplemented, because the client may be from a later
        // release.
        let needs = needs.ok_or_else(|| Status::unimplemented(""))?;
        if needs == RequiredAccess::Public {
            // Do not register a public call as open. A connection with an open call is never
            // evicted, so unauthenticated clients could otherwise hold on to connection slots.
            return Ok(None);
        }
        if connection.certificate.is_some() {
            let presented =
                || Authenticator::capture_credentials(connection.clone(), &HeaderMap::new());
            self.connections
                .record_certificate(&connection.addresses, presented);
        }
        let caller = match (
            self.authenticator
                .authenticate(&connection, request.headers()),
            needs,
        ) {
            // Authentication failed, but this method also accepts a resource's signal token in the
            // request body. Admit the caller as anonymous. Skip `begin_call`, which would protect
            // the connection from eviction.
            (Err(_), RequiredAccess::RoleOrResourceToken(_)) => {
                let permit = Permit::issue(Caller::anonymous(), needs)?;
                request.extensions_mut().insert(permit);
                return Ok(None);
            }
            (found, _) => found?,
        };
        if !caller.is_member {
            request.headers_mut().remove(FORWARDED_CREDENTIAL);
        }
        let credentials = Authenticator::capture_credentials(connection.clone(), request.headers());
        let credentials = Arc::new(credentials.of(&caller));
        // A session must not create further sessions, or it could be extended indefinitely.
        if request.uri().path() == SIGN_IN && request.extensions().get::<SignedIn>().is_none() {
            request.extensions_mut().insert(Arc::clone(&credentials));
        }
        if needs == RequiredAccess::Member {
            let members = || self.roster.addresses();
            misdirected::close(request, &self.address, members, &self.connections);
        } else {
            let from = connection.addresses.remote_addr();
            let attribution =
                Attribution::new(|| caller.name(), caller.is_member, from, request.headers());
            request.extensions_mut().insert(Arc::new(attribution));
        }
        if let Some(by) = caller.forwarded_credential() {
            request.headers_mut().insert(FORWARDED_CREDENTIAL, by);
        }
        let permit = Permit::issue(caller, needs)?;
        request.extensions_mut().insert(permit);
        let call = self.connections.begin_call(
            &connection.addresses,
            needs == RequiredAccess::Member,
            credentials,
        );
        call.map_err(|ConnectionLimitReached| connection_limit_status())
    }

    /// Checks that the caller has the viewer role in at least one namespace.
    ///
    /// # Errors
    ///
    /// Fails if the caller is unauthenticated or lacks the role.
    pub(super) fn check_viewer(&self, request: &Request<Body>) -> Result<(), Status> {
        let connection = request.extensions().get::<ConnectionInfo>();
        let connection = connection.ok_or_else(|| {
            Status::internal("internal error: the request has no connection information")
        })?;
        let caller = self
            .authenticator
            .authenticate(connection, request.headers())?;
        Permit::issue(caller, RequiredAccess::InAnyNamespace(Role::Viewer)).map(drop)
    }

    /// Admits a plain HTTP request and registers the call as open. Authorization happens later,
    /// when the handler calls the gRPC services.
    ///
    /// # Errors
    ///
    /// Returns a user-facing error if the request may be a cross-site request, or if the connection
    /// limit is reached.
    pub(super) fn admit_http(
        &self,
        request: &mut Request<Body>,
    ) -> Result<Option<OpenCall>, String> {
        let connection = request.extensions().get::<ConnectionInfo>().cloned();
        let connection =
            connection.ok_or("internal error: the request has no connection information")?;
        let headers = request.headers_mut();
        headers.remove(FORWARDED_CREDENTIAL);
        let presented = headers
            .get(token::HEAT_HEADER)
            .and_then(|presented| presented.to_str().ok());
        let presented = presented.unwrap_or_default().to_owned();
        // Copy Heat's token header to `Authorization` only if it holds an Anneal access token. Heat
        // clients send a placeholder token even when authentication is disabled.
        if token::is_access_token(&presented)
            && let Ok(presented) = format!("{BEARER}{presented}").parse()
        {
            headers.insert(AUTHORIZATION, presented);
        }
        let trust = RequestTrust {
            advertised: &self.address,
            is_secure: connection.is_secure,
            has_token: request.headers().contains_key(AUTHORIZATION)
                || connection.external_user.is_some()
                || request.extensions().get::<SignedIn>().is_some()
                || uses_signal_token(request.uri().path(), &presented),
        };
        cross_origin::check(request.uri(), request.headers(), trust)?;
        if connection.is_secure {
            request.extensions_mut().insert(anneal_heat_api::Secure);
        }
        if self
            .authenticator
            .authenticate(&connection, request.headers())
            .is_err()
        {
            // Skip `begin_call`, which protects a connection from eviction. An unauthenticated
            // client must not be able to hold on to a connection.
            return Ok(None);
        }
        let is_http1 = request.version() < Version::HTTP_2;
        let credentials = Arc::new(CallCredentials::default());
        let call = self
            .connections
            .begin_call(&connection.addresses, false, credentials);
        if is_http1 {
            self.connections.mark_http1(&connection.addresses);
        }
        call.map_err(|ConnectionLimitReached| CONNECTION_LIMIT_MESSAGE.to_owned())
    }
}

/// Whether the request is authorized solely by a resource's signal token. Such a token is
/// meaningful only on the signal and metadata endpoints.
fn uses_signal_token(path: &str, presented: &str) -> bool {
    match path
        .strip_prefix("/v1/")
        .unwrap_or_default()
        .split_once('/')
    {
        Some(("signal" | "metadata", token)) => token::is_signal_token(token),
        None => path == "/v1/signal" && token::is_signal_token(presented),
        Some(_) => false,
    }
}

impl<S> Layer<S> for AuthLayer {
    type Service = AuthService<S>;

    fn layer(&self, inner: S) -> AuthService<S> {
        AuthService {
            auth: self.clone(),
            inner,
        }
    }
}

/// A service wrapped by [`AuthLayer`].
#[derive(Clone)]
pub(super) struct AuthService<S> {
    auth: AuthLayer,
    inner: S,
}

type ResponseFuture<E> = Pin<Box<dyn Future<Output = Result<Response<TrackedBody>, E>> + Send>>;

impl<S> Service<Request<Body>> for AuthService<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Error: Send + 'static,
    S::Future: Send + 'static,
{
    type Response = Response<TrackedBody>;
    type Error = S::Error;
    type Future = ResponseFuture<S::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let call = match self.auth.admit_grpc(&mut request) {
            Ok(call) => call,
            Err(rejection) => {
                let rejection = rejection.into_http::<Body>();
                let rejection = rejection.map(|body| TrackedBody { body, _call: None });
                return Box::pin(std::future::ready(Ok(rejection)));
            }
        };
        let path = request.uri().path().to_owned();
        let attribution = request.extensions_mut().remove::<Arc<Attribution>>();
        let attribution = attribution.map(|attribution| (attribution, TracedCall::grpc(&request)));
        let response = self.inner.call(request);
        let response = async move {
            let started = Instant::now();
            let response = response.await?;
            METRICS.record_call(&path, started.elapsed());
            Ok(response.map(|body| TrackedBody { body, _call: call }))
        };
        match attribution {
            Some((attribution, traced)) => {
                Box::pin(traced.run(attribution::with_attribution(attribution, response)))
            }
            None => Box::pin(response),
        }
    }
}

const CONNECTION_LIMIT_MESSAGE: &str =
    "this member has reached its connection limit, and all connections are in use";

/// Returns the status for a call that exceeds the connection limit. The status is retryable,
/// because the call may succeed later or on another member.
fn connection_limit_status() -> Status {
    let detail = ErrorDetail {
        reason: "busy".to_owned(),
        ..Default::default()
    };
    Status::with_details(
        Code::Unavailable,
        CONNECTION_LIMIT_MESSAGE,
        detail.encode_to_vec().into(),
    )
}

/// A response body that keeps its call registered as open until the body is sent or dropped.
pub(super) struct TrackedBody {
    body: Body,
    _call: Option<OpenCall>,
}

impl TrackedBody {
    pub(super) fn grpc(body: Body, call: Option<OpenCall>) -> Self {
        Self { body, _call: call }
    }

    /// Replaces the body, and keeps the call open.
    pub(super) fn map(self, replace: impl FnOnce(Body) -> Body) -> Self {
        Self {
            body: replace(self.body),
            _call: self._call,
        }
    }

    /// Wraps the body of a plain HTTP response.
    pub(super) fn new(body: axum::body::Body, call: Option<OpenCall>) -> Self {
        Self {
            body: Body::new(body),
            _call: call,
        }
    }
}

impl HttpBody for TrackedBody {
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

/// Request extension that marks a request as belonging to a valid session. Other websites cannot
/// forge such a request.
#[derive(Clone, Copy)]
pub(super) struct SignedIn;
