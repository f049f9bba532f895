//! Tests that traces link a client request to the resulting provider calls.

use std::{
    collections::BTreeMap,
    fs,
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use anneal_test_harness::{Cluster, TEST_TIMEOUT, Variables, eventually};
use axum::{Router, body::Bytes, routing::post};
use opentelemetry_proto::tonic::{
    collector::trace::v1::{
        ExportTraceServiceRequest, ExportTraceServiceResponse,
        trace_service_server::{TraceService, TraceServiceServer},
    },
    common::v1::any_value::Value,
    trace::v1::{Span, status::StatusCode},
};
use prost::Message as _;
use tokio::{net::TcpListener, runtime::Runtime};
use tonic::{
    Request, Response, Status,
    service::Routes,
    transport::{Server, server::TcpIncoming},
};

/// A fake OTLP collector that accepts gRPC and HTTP. The server stops when its runtime is dropped.
#[derive(Clone, Default)]
struct Collector(Arc<Mutex<Vec<Span>>>);

impl Collector {
    fn start(runtime: &Runtime) -> (Self, SocketAddr) {
        let collector = Self::default();
        let (by_grpc, by_http) = (collector.clone(), collector.clone());
        let take = async move |body: Bytes| {
            by_http.record(ExportTraceServiceRequest::decode(body).expect("spans"));
        };
        let routes = Routes::from(Router::new().route("/v1/traces", post(take)))
            .add_service(TraceServiceServer::new(by_grpc));
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"));
        let listener = listener.expect("a free port");
        let address = listener.local_addr().expect("an address");
        let server = Server::builder().accept_http1(true).add_routes(routes);
        runtime.spawn(server.serve_with_incoming(TcpIncoming::from(listener)));
        (collector, address)
    }

    fn record(&self, request: ExportTraceServiceRequest) {
        let resources = request.resource_spans.into_iter();
        let scopes = resources.flat_map(|resource| resource.scope_spans);
        let spans = scopes.flat_map(|scope| scope.spans);
        self.0.lock().expect("no panic").extend(spans);
    }

    /// Waits until the collector has received the span `name` of `trace`, and its ancestors.
    ///
    /// Returns the span and the chain of span names from that span upwards. The chain ends just
    /// below the span whose id is `root`.
    fn wait_for_ancestry(&self, name: &str, trace: &str, root: &str) -> (Span, Vec<String>) {
        eventually(&format!("a span `{name}` in {trace}"), TEST_TIMEOUT, || {
            let spans = self.0.lock().expect("no panic");
            let of_trace = spans.iter().filter(|span| hex(&span.trace_id) == trace);
            let known: BTreeMap<String, &Span> =
                of_trace.map(|span| (hex(&span.span_id), span)).collect();
            let names = || known.values().map(|span| &span.name).collect::<Vec<_>>();
            let span = known.values().find(|span| span.name == name);
            let span = *span.ok_or_else(|| format!("{:?}", names()))?;
            let mut ancestry = vec![span.name.clone()];
            let mut parent = hex(&span.parent_span_id);
            while parent != root {
                let span = known.get(&parent);
                let span =
                    span.ok_or_else(|| format!("{ancestry:?} ends at {parent}: {:?}", names()))?;
                ancestry.push(span.name.clone());
                parent = hex(&span.parent_span_id);
            }
            Ok((span.clone(), ancestry))
        })
    }
}

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        self.record(request.into_inner());
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

fn hex(id: &[u8]) -> String {
    id.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn variables(address: SocketAddr, protocol: &str) -> Variables {
    let variables = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{address}")),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", protocol.to_owned()),
        ("OTEL_BSP_SCHEDULE_DELAY", "50".to_owned()),
    ];
    let variables = variables.into_iter();
    variables
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
}

fn string_attribute(span: &Span, key: &str) -> Option<String> {
    let attribute = span.attributes.iter().find(|it| it.key == key)?;
    match attribute.value.as_ref()?.value.as_ref()? {
        Value::StringValue(text) => Some(text.clone()),
        _ => None,
    }
}

#[test]
fn trace_links_cli_request_to_each_action() {
    let runtime = Runtime::new().expect("a runtime");
    let (collector, address) = Collector::start(&runtime);
    let cluster = Cluster::start_with(variables(address, "grpc"), 3, &[]);
    let template = cluster.dir().join("shop.yaml");
    let file = cluster.dir().join("made");
    let body = format!(
        "heat_template_version: 2021-04-16
resources:
  made: {{type: 'Anneal::File', properties: {{path: {file:?}, content: x}}}}
  wrong: {{type: 'Anneal::Command', properties: {{create: 'echo no luck >&2; exit 3'}}}}
"
    );
    fs::write(&template, body).expect("a template");
    let (trace, root) = ("4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7");
    let pipeline = ("TRACEPARENT".to_owned(), format!("00-{trace}-{root}-01"));
    let anneal = cluster.anneal().with_variables(vec![pipeline]);
    let template = template.to_str().expect("a UTF-8 path");
    anneal.run(&["up", "shop", "-f", template]);

    let (span, ancestry) = collector.wait_for_ancestry("create Anneal::File", trace, root);
    assert!(
        ancestry[1..]
            .iter()
            .all(|it| it == "anneal.v1.Stacks/Submit")
            && ancestry.len() > 1,
        "{ancestry:?}"
    );
    assert_eq!(
        string_attribute(&span, "anneal.stack").as_deref(),
        Some("shop")
    );
    assert_eq!(
        string_attribute(&span, "anneal.resource").as_deref(),
        Some("made")
    );
    assert_eq!(
        string_attribute(&span, "anneal.result").as_deref(),
        Some("done")
    );
    let (span, _) = collector.wait_for_ancestry("create Anneal::Command", trace, root);
    let status = span.status.expect("the failed span has a status");
    assert_eq!(status.code(), StatusCode::Error);
    assert!(status.message.contains("no luck"), "{}", status.message);

    // A request without a `TRACEPARENT` starts a new trace, and its actions belong to the new
    // trace.
    cluster.anneal().ok(&["stack", "delete", "shop", "--wait"]);
    let is_delete_in_new_trace =
        |span: &Span| span.name == "delete Anneal::File" && hex(&span.trace_id) != trace;
    eventually("the deletion has its own trace", TEST_TIMEOUT, || {
        let spans = collector.0.lock().expect("no panic");
        if spans.iter().any(is_delete_in_new_trace) {
            Ok(())
        } else {
            Err(format!("{} spans", spans.len()))
        }
    });
}

#[test]
fn trace_links_heat_api_request_to_action() {
    let runtime = Runtime::new().expect("a runtime");
    let (collector, address) = Collector::start(&runtime);
    let cluster = Cluster::start_with(variables(address, "http/protobuf"), 1, &[]);
    let (trace, root) = ("0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331");
    let file = cluster.dir().join("made");
    let template = serde_json::json!({
        "heat_template_version": "2021-04-16",
        "resources": {"made": {"type": "Anneal::File", "properties": {"path": file, "content": "x"}}},
    });
    let body = serde_json::json!({"stack_name": "shop", "template": template}).to_string();
    let url = format!("http://{}/v1/default/stacks", cluster.members[0].address());
    let request = anneal_test_harness::http_client()
        .post(url)
        .header("content-type", "application/json")
        .header("traceparent", format!("00-{trace}-{root}-01"))
        .body(body);
    let response = runtime.block_on(request.send()).expect("a response");
    assert_eq!(response.status(), 201);
    let (_, ancestry) = collector.wait_for_ancestry("create Anneal::File", trace, root);
    assert_eq!(
        ancestry,
        ["create Anneal::File", "anneal.v1.Stacks/Submit", "POST"]
    );
}
