//! Routes requests on the member's port to the gRPC services or to the plain HTTP handlers for Heat
//! clients, monitoring and the web UI.
//!
//! The content type selects the protocol. Request bodies are not inspected.

use std::{
    convert::Infallible,
    future::{Future, ready},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use anneal_api::access::{connection_info::ConnectionInfo, token::redact_tokens};
use anneal_store::network::ClusterLevel;
use anneal_telemetry::traces::TracedCall;
use axum::Router;
use tokio::runtime::Handle;
use tonic::{
    Status,
    body::Body,
    codegen::http::{
        Request, Response,
        header::{CONTENT_TYPE, ORIGIN},
    },
    service::Routes,
};
use tower::{Layer, Service};

use super::{
    auth_layer::{AuthLayer, AuthService, TrackedBody},
    browser::{self, BrowserAuth},
    discovery, level_gate, offload, rich_errors, web,
};

/// Content type prefix that identifies a gRPC request.
const GRPC_CONTENT_TYPE: &[u8] = b"application/grpc";

/// A Tower layer that adds authentication and the HTTP handlers to the gRPC routes.
#[derive(Clone)]
pub(super) struct PortLayer {
    pub(super) auth: AuthLayer,
    pub(super) cluster_id: String,
    pub(super) level: ClusterLevel,
    /// Routes for health probes and metrics.
    pub(super) monitors: Router,
    /// Serves the issuer's public documents.
    pub(super) discovery: Router,
    pub(super) browsers: BrowserAuth,
    /// The runtime for all requests except those of Raft, leases and health checks.
    pub(super) work: Handle,
}

impl Layer<Routes> for PortLayer {
    type Service = PortService;

    fn layer(&self, grpc: Routes) -> PortService {
        let grpc = self.auth.layer(grpc);
        // The Heat API and the web UI pass their caller's credentials on to the gRPC services, so
        // their calls go through the same authentication layer.
        let heat = anneal_heat_api::router(grpc.clone(), &self.cluster_id);
        let ui = anneal_ui::router(grpc.clone()).merge(self.browsers.router());
        PortService {
            auth: self.auth.clone(),
            level: self.level.clone(),
            grpc,
            web: self.monitors.clone().merge(ui).merge(heat),
            discovery: self.discovery.clone(),
            browsers: self.browsers.clone(),
            work: self.work.clone(),
        }
    }
}

/// The service that handles every request on the member's port.
#[derive(Clone)]
pub(super) struct PortService {
    auth: AuthLayer,
    level: ClusterLevel,
    grpc: AuthService<Routes>,
    web: Router,
    discovery: Router,
    browsers: BrowserAuth,
    work: Handle,
}

type ResponseFuture =
    Pin<Box<dyn Future<Output = Result<Response<TrackedBody>, Infallible>> + Send>>;

impl Service<Request<Body>> for PortService {
    type Response = Response<TrackedBody>;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        // Only the gRPC service needs polling, because the HTTP router is always ready.
        self.grpc.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> ResponseFuture {
        if !is_grpc(&request) || !rich_errors::is_expected(request.headers()) {
            return self.dispatch(request);
        }
        let response = self.dispatch(request);
        Box::pin(async {
            let response = rich_errors::convert_head(response.await?);
            Ok(response.map(|body| body.map(rich_errors::convert_trailers)))
        })
    }
}

impl PortService {
    /// Handles a request on the runtime that the request belongs to.
    fn dispatch(&mut self, request: Request<Body>) -> ResponseFuture {
        if offload::is_control_path(request.uri().path()) {
            return self.handle(request);
        }
        let mut port = self.clone();
        let response = offload::respond_on(self.work.clone(), async move {
            if level_gate::holds(&port.level, request.uri().path())
                && let Err(rejection) = level_gate::wait(&port.level).await
            {
                return reject(&request, rejection);
            }
            let Ok(response) = port.handle(request).await;
            response
        });
        Box::pin(async { Ok(response.await) })
    }

    fn handle(&mut self, mut request: Request<Body>) -> ResponseFuture {
        if let Some(connection) = request.extensions_mut().get_mut::<ConnectionInfo>() {
            self.auth
                .authenticator
                .retry_rejected_certificate(connection);
        }
        // A namespace can make a member call a URL, such as a webhook, that points back at this
        // port. The request would then be authenticated as the member's own Unix user. Members mark
        // such requests with this header, so ignore the local user if the header is present.
        if request
            .headers()
            .contains_key(anneal_provider::SANDBOX_HEADER)
            && let Some(connection) = request.extensions_mut().get_mut::<ConnectionInfo>()
        {
            connection.local_user = None;
        }
        self.browsers.apply_session(&mut request);
        if self.auth.sign_on.applies_to(&request) {
            let mut port = self.clone();
            return Box::pin(async move {
                match port.auth.sign_on.prepare(&mut request).await {
                    Ok(()) => port.route(request).await,
                    Err(rejection) => Ok(reject(&request, rejection)),
                }
            });
        }
        let Some(external_user) = self.auth.authenticate_external(&mut request) else {
            return self.route(request);
        };
        let mut port = self.clone();
        Box::pin(async move {
            match external_user.await {
                Ok(external_user) => {
                    if let Some(connection) = request.extensions_mut().get_mut::<ConnectionInfo>() {
                        connection.external_user = Some(Arc::new(external_user));
                    }
                    port.route(request).await
                }
                Err(rejection) => Ok(reject(&request, rejection)),
            }
        })
    }

    fn route(&mut self, mut request: Request<Body>) -> ResponseFuture {
        if is_grpc(&request) {
            // Only browsers send `Origin`. Reject such requests, because a website would otherwise
            // act with the access of the local user.
            if request.headers().contains_key(ORIGIN) {
                let rejection =
                    Status::permission_denied("gRPC requests from web pages are not allowed");
                let rejection = rejection.into_http::<Body>();
                return Box::pin(ready(Ok(
                    rejection.map(|body| TrackedBody::grpc(body, None))
                )));
            }
            return self.grpc.call(request);
        }
        let wants_ui = browser::is_browser_at_root(&request);
        let path = request.uri().path();
        let is_discovery = discovery::is_document(path);
        let is_public = is_discovery || web::PUBLIC_PATHS.contains(&path);
        let is_metrics = path == web::METRICS_PATH;
        let respond = |rejection: axum::response::Response| -> ResponseFuture {
            Box::pin(ready(
                Ok(rejection.map(|body| TrackedBody::new(body, None))),
            ))
        };
        let call = if is_public {
            None
        } else {
            match self.auth.admit_http(&mut request) {
                Ok(call) => call,
                Err(reason) => return respond(anneal_heat_api::forbidden(&reason)),
            }
        };
        if wants_ui {
            return respond(browser::redirect_to_ui());
        }
        if is_metrics && let Err(reason) = self.auth.check_viewer(&request) {
            return respond(anneal_heat_api::error_response(reason));
        }
        let traced = (!is_public && !is_metrics).then(|| TracedCall::http(&request, redact_tokens));
        let router = if is_discovery {
            &mut self.discovery
        } else {
            &mut self.web
        };
        let response = router.call(request.map(axum::body::Body::new));
        Box::pin(async move {
            let response = match traced {
                Some(traced) => traced.run(response).await?,
                None => response.await?,
            };
            Ok(response.map(|body| TrackedBody::new(body, call)))
        })
    }
}

/// Renders a rejection in the protocol of the request.
fn reject(request: &Request<Body>, rejection: Status) -> Response<TrackedBody> {
    if is_grpc(request) {
        let rejection = rejection.into_http::<Body>();
        return rejection.map(|body| TrackedBody::grpc(body, None));
    }
    anneal_heat_api::error_response(rejection).map(|body| TrackedBody::new(body, None))
}

pub(super) fn is_grpc<B>(request: &Request<B>) -> bool {
    let content = request.headers().get(CONTENT_TYPE);
    content.is_some_and(|content| content.as_bytes().starts_with(GRPC_CONTENT_TYPE))
}
