//! The traces of a member, for whoever collects them by OpenTelemetry's protocol. The variables of its specification say where they
//! go, and which: without an endpoint there are none.

use std::{env, time::Duration};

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

use crate::exit::{Failure, Outcome};

const ENDPOINTS: [&str; 2] = [
    "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
    "OTEL_EXPORTER_OTLP_ENDPOINT",
];
const PROTOCOLS: [&str; 2] = [
    "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL",
    "OTEL_EXPORTER_OTLP_PROTOCOL",
];
/// Where collectors take gRPC, unless told otherwise.
const GRPC_PORT: &str = ":4317";
/// A collector that is gone must not keep a member from ending.
const LAST_SPANS_WITHIN: Duration = Duration::from_secs(2);

/// Records spans, and sends them to the collector.
pub(crate) struct Traces(SdkTracerProvider);

/// Begins to record spans, if there is somebody to send them to.
///
/// # Errors
/// When a variable says something that can't be done.
pub(crate) fn start(address: &str) -> Outcome<Option<Traces>> {
    let is_off = given("OTEL_SDK_DISABLED").is_some_and(|it| it.eq_ignore_ascii_case("true"))
        || given("OTEL_TRACES_EXPORTER").is_some_and(|it| it == "none");
    let Some(endpoint) = first(ENDPOINTS).filter(|_| !is_off) else {
        return Ok(None);
    };
    let exporter = exporter(&endpoint)?;
    let mut resource = Resource::builder()
        .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
        .with_attribute(KeyValue::new("service.instance.id", address.to_owned()));
    if given("OTEL_SERVICE_NAME").is_none() {
        resource = resource.with_service_name("anneal");
    }
    let provider = SdkTracerProvider::builder()
        .with_batch_exporter(exporter)
        .with_resource(resource.build())
        .build();
    let tracer = BoxedTracer::new(Box::new(provider.tracer("anneal")));
    anneal_node::seen::traces::record_with(tracer);
    Ok(Some(Traces(provider)))
}

impl Traces {
    /// Sends what is left.
    pub(crate) async fn end(self) {
        let sent = spawn_blocking(move || self.0.shutdown_with_timeout(LAST_SPANS_WITHIN));
        if let Ok(Err(why)) = sent.await {
            tracing::warn!("the last traces were not sent: {why}");
        }
    }
}

fn exporter(endpoint: &str) -> Outcome<SpanExporter> {
    let is_grpc = match first(PROTOCOLS).as_deref() {
        Some("grpc") => true,
        Some("http/protobuf") => false,
        Some(other) => {
            let known = "grpc and http/protobuf are known";
            let message = format!("{}: `{other}` can't be spoken: {known}", PROTOCOLS[1]);
            return Err(Failure::Usage(message));
        }
        None => endpoint.trim_end_matches('/').ends_with(GRPC_PORT),
    };
    let exporter = match is_grpc {
        true => {
            let exporter = SpanExporter::builder().with_tonic();
            match endpoint.starts_with("https:") {
                true => exporter
                    .with_tls_config(ClientTlsConfig::new().with_native_roots())
                    .build(),
                false => exporter.build(),
            }
        }
        false => SpanExporter::builder()
            .with_http()
            .with_http_client(Posts(Handle::current()))
            .build(),
    };
    exporter.map_err(|why| Failure::Usage(format!("traces can't be sent to {endpoint}: {why}")))
}

/// Sends them by the client that all else here uses. Whoever asks it to is a thread of its own, and no task.
#[derive(Debug)]
struct Posts(Handle);

#[async_trait]
impl HttpClient for Posts {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let posted = self.0.spawn(async move {
            let client = client_for(&request.uri().to_string());
            let answer = client.execute(request.try_into()?).await?;
            let mut response = Response::builder().status(answer.status());
            if let Some(headers) = response.headers_mut() {
                *headers = answer.headers().clone();
            }
            Ok::<_, HttpError>(response.body(answer.bytes().await?)?)
        });
        posted.await?
    }
}

fn given(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

fn first(names: [&str; 2]) -> Option<String> {
    names.into_iter().find_map(given)
}
