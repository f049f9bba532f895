//! What a client asks for can be followed to the calls of providers, by whoever collects traces.

use std::{
    collections::BTreeMap,
    fs,
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use anneal_tests::{Cluster, PATIENCE, Variables, eventually};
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

/// A collector, by both forms of the protocol. It ends with its runtime.
#[derive(Clone, Default)]
struct Collector(Arc<Mutex<Vec<Span>>>);

impl Collector {
    fn start(runtime: &Runtime) -> (Self, SocketAddr) {
        let collector = Self::default();
        let (by_grpc, by_http) = (collector.clone(), collector.clone());
        let take = async move |body: Bytes| {
            by_http.take(ExportTraceServiceRequest::decode(body).expect("spans"));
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

    fn take(&self, request: ExportTraceServiceRequest) {
        let resources = request.resource_spans.into_iter();
        let scopes = resources.flat_map(|resource| resource.scope_spans);
        let spans = scopes.flat_map(|scope| scope.spans);
        self.0.lock().expect("no panic").extend(spans);
    }

    /// Waits for a span, and gives the names of those that it follows from, itself first, up to the one that is given.
    fn way_to(&self, name: &str, trace: &str, root: &str) -> (Span, Vec<String>) {
        eventually(&format!("a span `{name}` in {trace}"), PATIENCE, || {
            let spans = self.0.lock().expect("no panic");
            let of_trace = spans.iter().filter(|span| hex(&span.trace_id) == trace);
            let known: BTreeMap<String, &Span> =
                of_trace.map(|span| (hex(&span.span_id), span)).collect();
            let names = || known.values().map(|span| &span.name).collect::<Vec<_>>();
            let span = known.values().find(|span| span.name == name);
            let span = *span.ok_or_else(|| format!("{:?}", names()))?;
            let mut way = vec![span.name.clone()];
            let mut above = hex(&span.parent_span_id);
            while above != root {
                let span = known.get(&above);
                let span = span.ok_or_else(|| format!("{way:?} ends at {above}: {:?}", names()))?;
                way.push(span.name.clone());
                above = hex(&span.parent_span_id);
            }
            Ok((span.clone(), way))
        })
    }
}

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        self.take(request.into_inner());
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

fn text(span: &Span, key: &str) -> Option<String> {
    let attribute = span.attributes.iter().find(|it| it.key == key)?;
    match attribute.value.as_ref()?.value.as_ref()? {
        Value::StringValue(text) => Some(text.clone()),
        _ => None,
    }
}

#[test]
fn a_change_is_followed_from_a_pipeline_to_each_action() {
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
    let anneal = cluster.anneal().showing(vec![pipeline]);
    let template = template.to_str().expect("a readable path");
    anneal.run(&["up", "shop", "-f", template]);

    let (span, way) = collector.way_to("create Anneal::File", trace, root);
    assert!(
        way[1..].iter().all(|it| it == "anneal.v1.Stacks/Submit") && way.len() > 1,
        "{way:?}"
    );
    assert_eq!(text(&span, "anneal.stack").as_deref(), Some("shop"));
    assert_eq!(text(&span, "anneal.resource").as_deref(), Some("made"));
    assert_eq!(text(&span, "anneal.result").as_deref(), Some("done"));
    let (span, _) = collector.way_to("create Anneal::Command", trace, root);
    let status = span.status.expect("it has failed");
    assert_eq!(status.code(), StatusCode::Error);
    assert!(status.message.contains("no luck"), "{}", status.message);

    // A request that nobody else follows has a trace of its own, and what was followed goes on in it.
    cluster.anneal().ok(&["stack", "delete", "shop", "--wait"]);
    let ends_elsewhere =
        |span: &Span| span.name == "delete Anneal::File" && hex(&span.trace_id) != trace;
    eventually("its end has a trace too", PATIENCE, || {
        let spans = collector.0.lock().expect("no panic");
        match spans.iter().any(ends_elsewhere) {
            true => Ok(()),
            false => Err(format!("{} spans", spans.len())),
        }
    });
}

#[test]
fn what_a_client_of_heat_asks_for_is_followed_too() {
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
    let asked = reqwest::Client::new()
        .post(url)
        .header("content-type", "application/json")
        .header("traceparent", format!("00-{trace}-{root}-01"))
        .body(body);
    let answer = runtime.block_on(asked.send()).expect("an answer");
    assert_eq!(answer.status(), 201);
    let (_, way) = collector.way_to("create Anneal::File", trace, root);
    assert_eq!(
        way,
        ["create Anneal::File", "anneal.v1.Stacks/Submit", "POST"]
    );
}
