//! The gRPC reflection services. Each is built on its first call, because indexing the descriptors
//! takes milliseconds, and every command on local state starts a member.

use std::{
    convert::Infallible,
    future::{Ready, ready},
    sync::{Arc, LazyLock},
    task::{Context, Poll},
};

use futures_util::future::Either;
use tonic::{
    Status,
    body::Body,
    codegen::http::{Request, Response},
    server::NamedService,
    service::RoutesBuilder,
};
use tonic_reflection::server::{Builder, Error};
use tower::Service;

pub(super) fn add_services(routes: &mut RoutesBuilder) {
    routes.add_service(LazyService::new(|| builder().build_v1()));
    // Many tools still use the `v1alpha` name of the reflection service.
    routes.add_service(LazyService::new(|| builder().build_v1alpha()));
}

fn builder() -> Builder<'static> {
    Builder::configure()
        .register_encoded_file_descriptor_set(anneal_proto::DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}

/// Wraps a generated gRPC server, which is always ready.
struct LazyService<S>(Arc<LazyLock<Result<S, Error>>>);

impl<S> LazyService<S> {
    fn new(build: fn() -> Result<S, Error>) -> Self {
        Self(Arc::new(LazyLock::new(build)))
    }
}

impl<S> Clone for LazyService<S> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<S: NamedService> NamedService for LazyService<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for LazyService<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, Ready<Result<Response<Body>, Infallible>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        match &**self.0 {
            Ok(service) => Either::Left(service.clone().call(request)),
            Err(error) => {
                let message = format!("failed to start the gRPC reflection service: {error}");
                Either::Right(ready(Ok(Status::internal(message).into_http())))
            }
        }
    }
}
