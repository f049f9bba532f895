//! The gRPC services of a provider, in both versions of the protocol.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::sync::Arc;
use std::time::Duration;

use anneal_terraform::wire::{
    DiagnosticsResponse, Empty, ListResourceRequest, PrepareProviderConfigResponse, StdioData,
    StopResponse, ValidateConfigRequest, ValidateProviderConfigRequest,
    ValidateProviderConfigResponse,
};
use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use tokio::net::UnixListener;
use tokio::sync::Notify;
use tokio_stream::Pending;
use tokio_stream::wrappers::UnixListenerStream;
use tonic::Status;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic_prost::ProstCodec;

use crate::lifecycle::Provider;
use crate::schemas::{identity_schemas, schemas};
use crate::to_wire::{in_v5, in_v6};

/// So long the answer to who asks it to end may be on its way.
const LAST_ANSWER: Duration = Duration::from_millis(10);

/// Serves until it is asked to end.
pub(crate) async fn serve(
    listener: UnixListener,
    protocol: u32,
    more_types: usize,
) -> io::Result<()> {
    let provider = Arc::new(Provider::new(schemas(protocol, more_types)));
    let asked_to_end = Arc::new(Notify::new());
    let end = Arc::clone(&asked_to_end);
    let router = Router::new().fallback(move |request: Request| {
        let (provider, asked_to_end) = (Arc::clone(&provider), Arc::clone(&asked_to_end));
        async move { answer(&provider, &asked_to_end, protocol, request).await }
    });
    let served = Server::builder()
        .add_routes(Routes::from(router))
        .serve_with_incoming(UnixListenerStream::new(listener));
    tokio::select! {
        served = served => served.map_err(io::Error::other),
        // It does not wait for the calls that are open, as other providers don't.
        () = end.notified() => {
            tokio::time::sleep(LAST_ANSWER).await;
            Ok(())
        }
    }
}

/// Writes down what was called, if somebody wants to know.
fn note(method: &str) {
    let Some(path) = std::env::var_os("REHEARSAL_CALLS") else {
        return;
    };
    let line = format!("{} {method}\n", std::process::id());
    let file = OpenOptions::new().create(true).append(true).open(path);
    let written = file.and_then(|mut file| file.write_all(line.as_bytes()));
    written.expect("a file for the calls");
}

/// Answers a call with what `does` gives.
macro_rules! call {
    ($request:expr, $does:expr) => {{
        let does = tower::service_fn(async |request: tonic::Request<_>| {
            Ok::<_, Status>(tonic::Response::new($does(request.into_inner()).await))
        });
        let mut grpc = tonic::server::Grpc::new(ProstCodec::default());
        grpc.unary(does, $request).await
    }};
}

async fn answer(
    provider: &Provider,
    asked_to_end: &Notify,
    protocol: u32,
    request: Request,
) -> Response {
    let path = request.uri().path().to_owned();
    let ours = format!("/tfplugin{protocol}.Provider/");
    let method = path.strip_prefix(&ours).unwrap_or(&path);
    note(method);
    let answer = match method {
        "/plugin.GRPCController/Shutdown" => call!(request, async |Empty {}| {
            asked_to_end.notify_one();
            Empty {}
        }),
        "/plugin.GRPCStdio/StreamStdio" => stdio(request).await,
        "GetSchema" => call!(request, async |Empty {}| in_v5::schemas(&provider.schemas)),
        "GetProviderSchema" => call!(request, async |Empty {}| in_v6::schemas(&provider.schemas)),
        "PrepareProviderConfig" => {
            call!(request, async |asked: ValidateProviderConfigRequest| {
                PrepareProviderConfigResponse {
                    prepared_config: asked.config,
                    diagnostics: Vec::new(),
                }
            })
        }
        "ValidateProviderConfig" => {
            call!(request, async |_: ValidateProviderConfigRequest| {
                ValidateProviderConfigResponse::default()
            })
        }
        "Configure" | "ConfigureProvider" => {
            call!(request, async |asked| provider.configure(asked).await)
        }
        "ValidateResourceTypeConfig" | "ValidateResourceConfig" => {
            call!(request, async |asked| provider.validate(&asked))
        }
        "UpgradeResourceState" => call!(request, async |asked| provider.upgrade(&asked)),
        "ReadResource" => call!(request, async |asked| provider.read(asked).await),
        "PlanResourceChange" => call!(request, async |asked| provider.plan(&asked)),
        "ApplyResourceChange" => call!(request, async |asked| provider.apply(asked).await),
        "ImportResourceState" => call!(request, async |asked| provider.import(asked).await),
        "GetResourceIdentitySchemas" if has_identities() => {
            call!(request, async |Empty {}| identity_schemas())
        }
        "ListResource" => list(provider, request).await,
        "ValidateDataSourceConfig" | "ValidateDataResourceConfig" => {
            call!(request, async |_: ValidateConfigRequest| {
                DiagnosticsResponse::default()
            })
        }
        "ReadDataSource" => call!(request, async |asked| provider.read_data(asked).await),
        "Stop" | "StopProvider" => call!(request, async |Empty {}| StopResponse::default()),
        _ => Status::unimplemented(path).into_http(),
    };
    answer.map(Body::new)
}

/// Whether it is young enough to say by what objects are known.
fn has_identities() -> bool {
    std::env::var_os("REHEARSAL_IDENTITY").is_none()
}

/// What is printed from now on: nothing, for as long as somebody listens.
async fn stdio(request: Request) -> tonic::codegen::http::Response<tonic::body::Body> {
    let nothing = tower::service_fn(async |_: tonic::Request<Empty>| {
        let nothing: Pending<Result<StdioData, Status>> = tokio_stream::pending();
        Ok::<_, Status>(tonic::Response::new(nothing))
    });
    let mut grpc = tonic::server::Grpc::new(ProstCodec::default());
    grpc.server_streaming(nothing, request).await
}

async fn list(
    provider: &Provider,
    request: Request,
) -> tonic::codegen::http::Response<tonic::body::Body> {
    let all = tower::service_fn(async |asked: tonic::Request<ListResourceRequest>| {
        let all = provider
            .list(asked.get_ref())
            .await
            .into_iter()
            .map(Ok::<_, Status>);
        Ok::<_, Status>(tonic::Response::new(tokio_stream::iter(
            all.collect::<Vec<_>>(),
        )))
    });
    let mut grpc = tonic::server::Grpc::new(ProstCodec::default());
    grpc.server_streaming(all, request).await
}
