//! Adapts a handler to a unary gRPC call.

/// Serves a unary gRPC call with the given async handler.
macro_rules! call {
    ($request:expr, $does:expr) => {{
        let does = tower::service_fn(async |request: tonic::Request<_>| {
            Ok::<_, tonic::Status>(tonic::Response::new($does(request.into_inner()).await))
        });
        let mut grpc = tonic::server::Grpc::new(tonic_prost::ProstCodec::default());
        grpc.unary(does, $request).await
    }};
}
pub(crate) use call;
