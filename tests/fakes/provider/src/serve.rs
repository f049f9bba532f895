//! The provider's gRPC services, for plugin protocol versions 5 and 6.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anneal_terraform::wire::{
    DiagnosticsResponse, Empty, ListResourceRequest, PrepareProviderConfigResponse,
    ReadDataSourceRequest, ReadDataSourceResponse, StdioData, StopResponse, ValidateConfigRequest,
    ValidateProviderConfigRequest, ValidateProviderConfigResponse,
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

use crate::extensions::{call_function, open_token};
use crate::fault::{IS_STOPPED, needs_schema_request};
use crate::identity;
use crate::lifecycle::Provider;
use crate::login;
use crate::schemas::{ARCHIVE, BUILD, LOGIN, identity_schemas, schemas};
use crate::to_wire::{in_v5, in_v6};
use crate::unary::call;

/// Time allowed for the response to `Shutdown` to be sent before the process exits.
const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_millis(10);

/// Serves requests until the host calls `Shutdown`.
pub(crate) async fn serve(
    listener: UnixListener,
    protocol: u32,
    extra_types: usize,
) -> io::Result<()> {
    let provider = Arc::new(Provider::new(schemas(protocol, extra_types)));
    let shutdown = Arc::new(Notify::new());
    let shutdown_requested = Arc::clone(&shutdown);
    let router = Router::new().fallback(move |request: Request| {
        let (provider, shutdown) = (Arc::clone(&provider), Arc::clone(&shutdown));
        async move { handle(&provider, &shutdown, protocol, request).await }
    });
    let served = Server::builder()
        .add_routes(Routes::from(router))
        .serve_with_incoming(UnixListenerStream::new(listener));
    tokio::select! {
        served = served => served.map_err(io::Error::other),
        // Like real providers, exit without waiting for calls in progress.
        () = shutdown_requested.notified() => {
            tokio::time::sleep(SHUTDOWN_GRACE_PERIOD).await;
            Ok(())
        }
    }
}

static HAS_SENT_SCHEMAS: AtomicBool = AtomicBool::new(false);

/// Appends the call to the file named by `REHEARSAL_CALLS`, if set.
fn record_call(method: &str) {
    let Some(path) = std::env::var_os("REHEARSAL_CALLS") else {
        return;
    };
    let line = format!("{} {method}\n", std::process::id());
    let file = OpenOptions::new().create(true).append(true).open(path);
    let written = file.and_then(|mut file| file.write_all(line.as_bytes()));
    written.expect("failed to write to the `REHEARSAL_CALLS` file");
}

async fn handle(
    provider: &Provider,
    shutdown: &Notify,
    protocol: u32,
    request: Request,
) -> Response {
    let path = request.uri().path().to_owned();
    let prefix = format!("/tfplugin{protocol}.Provider/");
    let method = path.strip_prefix(&prefix).unwrap_or(&path);
    record_call(method);
    let request = match crate::slow::handle(method, request).await {
        Ok(response) => return response,
        Err(request) => *request,
    };
    let request = match crate::aws::handle(method, request).await {
        Ok(response) => return response,
        Err(request) => *request,
    };
    let is_ready = !needs_schema_request() || HAS_SENT_SCHEMAS.load(Ordering::Relaxed);
    if matches!(method, "GetSchema" | "GetProviderSchema") {
        HAS_SENT_SCHEMAS.store(true, Ordering::Relaxed);
    } else if !is_ready && method.contains("Resource") {
        return Status::not_found("the provider has no resource types yet").into_http();
    }
    let response = match method {
        "/plugin.GRPCController/Shutdown" => call!(request, async |Empty {}| {
            shutdown.notify_one();
            Empty {}
        }),
        "/plugin.GRPCStdio/StreamStdio" => stdio(request).await,
        "GetSchema" => call!(request, async |Empty {}| in_v5::schemas(&provider.schemas)),
        "GetProviderSchema" => call!(request, async |Empty {}| in_v6::schemas(&provider.schemas)),
        "PrepareProviderConfig" => {
            call!(request, async |message: ValidateProviderConfigRequest| {
                PrepareProviderConfigResponse {
                    prepared_config: message.config,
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
            call!(request, async |message| {
                login::remember_token(&provider.schemas, &message);
                provider.configure(message).await
            })
        }
        "ValidateResourceTypeConfig" | "ValidateResourceConfig" => {
            call!(request, async |message| provider.validate(&message))
        }
        "UpgradeResourceState" => call!(request, async |message| provider.upgrade(&message)),
        "UpgradeResourceIdentity" => call!(request, async |message| identity::upgrade(&message)),
        "ReadResource" => call!(request, async |message| provider.read(message).await),
        "PlanResourceChange" => call!(request, async |message| provider.plan(&message)),
        "ApplyResourceChange" => call!(request, async |message| provider.apply(message).await),
        "ImportResourceState" => call!(request, async |message| provider.import(message).await),
        "GetResourceIdentitySchemas" if has_identities() => {
            call!(request, async |Empty {}| identity_schemas())
        }
        "ListResource" => list(provider, request).await,
        "ValidateDataSourceConfig"
        | "ValidateDataResourceConfig"
        | "ValidateEphemeralResourceConfig" => {
            call!(request, async |_: ValidateConfigRequest| {
                DiagnosticsResponse::default()
            })
        }
        "ReadDataSource" => call!(request, async |message: ReadDataSourceRequest| {
            crate::fault::hang_in_program().await;
            crate::fault::run_script().await;
            if message.type_name == LOGIN {
                ReadDataSourceResponse {
                    state: login::log_in(message.config.as_ref()),
                    ..ReadDataSourceResponse::default()
                }
            } else if [ARCHIVE, BUILD].contains(&&*message.type_name) {
                ReadDataSourceResponse {
                    state: crate::archive::write(message.config.as_ref()).and(message.config),
                    ..ReadDataSourceResponse::default()
                }
            } else {
                provider.read_data(message).await
            }
        }),
        "MoveResourceState" => call!(request, async |message| provider.move_state(message)),
        "CallFunction" => call!(request, async |message| call_function(&message)),
        "OpenEphemeralResource" => call!(request, async |message| open_token(&message)),
        "RenewEphemeralResource" | "CloseEphemeralResource" => {
            call!(request, async |Empty {}| DiagnosticsResponse::default())
        }
        "Stop" | "StopProvider" => call!(request, async |Empty {}| {
            IS_STOPPED.store(true, Ordering::Relaxed);
            StopResponse::default()
        }),
        _ => Status::unimplemented(path).into_http(),
    };
    response.map(Body::new)
}

/// Returns whether the provider supports resource identities, which older providers lack.
fn has_identities() -> bool {
    std::env::var_os("REHEARSAL_IDENTITY").is_none()
}

/// Serves `StreamStdio` with a stream that stays open and never yields output.
async fn stdio(request: Request) -> tonic::codegen::http::Response<tonic::body::Body> {
    let silent = tower::service_fn(async |_: tonic::Request<Empty>| {
        let silent: Pending<Result<StdioData, Status>> = tokio_stream::pending();
        Ok::<_, Status>(tonic::Response::new(silent))
    });
    let mut grpc = tonic::server::Grpc::new(ProstCodec::default());
    grpc.server_streaming(silent, request).await
}

async fn list(
    provider: &Provider,
    request: Request,
) -> tonic::codegen::http::Response<tonic::body::Body> {
    let all = tower::service_fn(async |message: tonic::Request<ListResourceRequest>| {
        let all = provider
            .list(message.get_ref())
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
