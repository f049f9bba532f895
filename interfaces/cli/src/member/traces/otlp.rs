//! The OTLP exporter, over gRPC or HTTP.

use std::time::Duration;

use anneal_provider::client_for;
use async_trait::async_trait;
use bytes::Bytes;
use opentelemetry::{KeyValue, global::BoxedTracer, trace::TracerProvider as _};
use opentelemetry_http::{HttpClient, HttpError, Request, Response};
use opentelemetry_otlp::{
    SpanExporter, WithHttpConfig as _, WithTonicConfig as _,
    tonic_types::transport::ClientTlsConfig,
};
use opentelemetry_sdk::{Resource, trace::SdkTracerProvider};
use tokio::{runtime::Handle, task::spawn_blocking};

use super::{endpoint, first_env_var, non_empty_env_var};
use anneal_output::exit::{Failure, Outcome};

const PROTOCOLS: [&str; 2] = [
    "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL",
    "OTEL_EXPORTER_OTLP_PROTOCOL",
];
/// Default OTLP gRPC port, used to infer the protocol when no protocol is configured.
const GRPC_PORT: &str = ":4317";
/// Timeout for flushing spans, so that an unreachable collector cannot block shutdown.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// Records spans and sends them to the collector.
pub(crate) struct Traces(SdkTracerProvider);

/// Starts recording spans if a collector endpoint is configured.
///
/// # Errors
///
/// Returns an error if the protocol is unsupported or the exporter cannot be created.
pub(crate) fn start(address: &str) -> Outcome<Option<Traces>> {
    let Some(endpoint) = endpoint() else {
        return Ok(None);
    };
    let exporter = exporter(&endpoint)?;
    let mut resource = Resource::builder()
        .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
        .with_attribute(KeyValue::new("service.instance.id", address.to_owned()));
    if non_empty_env_var("OTEL_SERVICE_NAME").is_none() {
        resource = resource.with_service_name("anneal");
    }
    let provider = SdkTracerProvider::builder()
        .with_batch_exporter(exporter)
        .with_resource(resource.build())
        .build();
    let tracer = BoxedTracer::new(Box::new(provider.tracer("anneal")));
    anneal_node::telemetry::traces::install_tracer(tracer);
    Ok(Some(Traces(provider)))
}

impl Traces {
    /// Flushes the remaining spans and shuts down the exporter.
    pub(crate) async fn shutdown(self) {
        let sent = spawn_blocking(move || self.0.shutdown_with_timeout(FLUSH_TIMEOUT));
        if let Ok(Err(reason)) = sent.await {
            tracing::warn!("failed to flush traces on shutdown: {reason}");
        }
    }
}

fn exporter(endpoint: &str) -> Outcome<SpanExporter> {
    let is_grpc = match first_env_var(PROTOCOLS).as_deref() {
        Some("grpc") => true,
        Some("http/protobuf") => false,
        Some(other) => {
            let expected = "expected grpc or http/protobuf";
            let message = format!(
                "{}: unsupported protocol `{other}`; {expected}",
                PROTOCOLS[1]
            );
            return Err(Failure::Usage(message));
        }
        None => endpoint.trim_end_matches('/').ends_with(GRPC_PORT),
    };
    let exporter = if is_grpc {
        let exporter = SpanExporter::builder().with_tonic();
        if endpoint.starts_with("https:") {
            exporter
                .with_tls_config(ClientTlsConfig::new().with_native_roots())
                .build()
        } else {
            exporter.build()
        }
    } else {
        SpanExporter::builder()
            .with_http()
            .with_http_client(OtlpHttpClient(Handle::current()))
            .build()
    };
    exporter
        .map_err(|reason| Failure::Usage(format!("cannot export traces to {endpoint}: {reason}")))
}

/// Sends OTLP requests with Anneal's shared HTTP client. The exporter runs on its own thread, so
/// each request is spawned on the Tokio runtime.
#[derive(Debug)]
struct OtlpHttpClient(Handle);

#[async_trait]
impl HttpClient for OtlpHttpClient {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let posted = self.0.spawn(async move {
            let client = client_for(&request.uri().to_string());
            let reply = client.execute(request.try_into()?).await?;
            let mut response = Response::builder().status(reply.status());
            if let Some(headers) = response.headers_mut() {
                *headers = reply.headers().clone();
            }
            Ok::<_, HttpError>(response.body(reply.bytes().await?)?)
        });
        posted.await?
    }
}
