//! The services of the member, asked as whoever has called would ask them.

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

/// Answers gRPC within this process.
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
        let services = services.map_response(|answer: Response<B>| answer.map(Body::new));
        Self(BoxCloneSyncService::new(services))
    }
}

/// The services as one caller has them.
#[derive(Clone)]
pub(crate) struct Member {
    services: Services,
    /// What is known of the connection.
    extensions: Extensions,
    /// The token, if one was shown.
    authorization: Option<HeaderValue>,
}

/// Defines a client of each service.
macro_rules! clients {
    ($($name:ident: $client:ident,)*) => {
        $(pub(crate) fn $name(&self) -> $client<Self> {
            // Each bounds its answers itself.
            $client::new(self.clone()).max_decoding_message_size(usize::MAX)
        })*
    };
}

impl Member {
    pub(crate) fn of(services: &Services, request: &Parts) -> Self {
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

impl Service<Request<Body>> for Member {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.services.0.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        request.extensions_mut().extend(self.extensions.clone());
        if let Some(shown) = &self.authorization {
            request.headers_mut().insert(AUTHORIZATION, shown.clone());
        }
        self.services.0.call(request)
    }
}
