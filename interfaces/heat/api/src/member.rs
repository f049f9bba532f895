//! In-process gRPC clients for the member's services, which forward the caller's credentials.

use std::{
    convert::Infallible,
    future::Future,
    pin::Pin,
    task::{Context, Poll},
};

use anneal_proto::v1::{
    access_client::AccessClient, cluster_client::ClusterClient, events_client::EventsClient,
    resources_client::ResourcesClient, signals_client::SignalsClient, stacks_client::StacksClient,
};
use axum::http::{
    Extensions, HeaderValue, Request, Response, header::AUTHORIZATION, request::Parts,
};
use bytes::Bytes;
use http_body::Body as HttpBody;
use tonic::{Status, body::Body};
use tower::{Service, ServiceExt as _, util::BoxCloneSyncService};

/// The member's gRPC services, called in-process.
#[derive(Clone)]
pub(crate) struct Services(BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>);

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
        Self(BoxCloneSyncService::new(services))
    }
}

/// The member's services, bound to the credentials of a single caller.
#[derive(Clone)]
pub(crate) struct MemberClient {
    services: Services,
    /// Extensions of the original request, which describe its connection.
    extensions: Extensions,
    /// The `Authorization` header of the original request.
    authorization: Option<HeaderValue>,
}

/// Defines a method that returns a client for each listed service.
macro_rules! clients {
    ($($name:ident: $client:ident,)*) => {
        $(pub(crate) fn $name(&self) -> $client<Self> {
            // Disable the client's message size limit, because the services already limit their
            // responses.
            $client::new(self.clone()).max_decoding_message_size(usize::MAX)
        })*
    };
}

impl MemberClient {
    pub(crate) fn for_request(services: &Services, request: &Parts) -> Self {
        Self {
            services: services.clone(),
            extensions: request.extensions.clone(),
            authorization: request.headers.get(AUTHORIZATION).cloned(),
        }
    }

    clients! {
        stacks: StacksClient,
        resources: ResourcesClient,
        events: EventsClient,
        cluster: ClusterClient,
        access: AccessClient,
        signals: SignalsClient,
    }
}

impl Service<Request<Body>> for MemberClient {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.services.0.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        request.extensions_mut().extend(self.extensions.clone());
        if let Some(authorization) = &self.authorization {
            request
                .headers_mut()
                .insert(AUTHORIZATION, authorization.clone());
        }
        self.services.0.call(request)
    }
}
