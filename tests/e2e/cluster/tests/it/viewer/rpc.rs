//! Calls every RPC, over gRPC and through the endpoint of the web UI.

use std::sync::LazyLock;

use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor, MethodDescriptor};
use reqwest::header::{CONTENT_TYPE, COOKIE, HeaderMap, SET_COOKIE};
use serde_json::{Value, json};
use tonic::{
    Code, Request, Status,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    transport::Channel,
};

use super::{
    Transcript,
    fixture::{CFN_STACK, Fixture, NESTED, STACK},
};

static PROTOCOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(anneal_proto::DESCRIPTORS).expect("descriptors"));

/// The methods of each service that a viewer may not call.
const DENIED: &[(&str, &str)] = &[
    (
        "anneal.v1.Stacks",
        "Submit Preview Validate Delete Pause Resume Cancel Rollback Check Suspend BeginCheck \
         Abandon TakeSnapshot RestoreSnapshot DeleteSnapshot Approve DetectDrift FindStoredFiles \
         GeneratedFiles ProviderLogs",
    ),
    (
        "anneal.v1.Resources",
        "Retry Resolve CheckId Import PreviewImport Restart MarkHealth",
    ),
    ("anneal.v1.Signals", "Send Metadata ClearHook"),
    (
        "anneal.v1.Cluster",
        "Promote Demote Remove TransferLeader ForgetHost Upgrade Backup ClearAlarm Drain Undrain \
         Pause Resume PreviewForgetHost Configure Plans CancelPlan",
    ),
    (
        "anneal.v1.Access",
        "CreateToken RevokeToken RevokeCertificate List",
    ),
    ("anneal.v1.Issuer", "Enable Disable Rotate Activate"),
    ("anneal.v1.Namespaces", "SetPolicy UnsetPolicy EndReads"),
    ("anneal.v1.IssuedCredentials", "Set Unset"),
    ("anneal.v1.Reviews", "Create Approve Reject Apply"),
    ("anneal.v1.Secrets", "Set SetMany Delete"),
    ("anneal.v1.Webhooks", "Add Remove Test"),
    ("anneal.worker.v1.Workers", "Serve"),
    (
        "anneal.peer.v1.Peer",
        "Append Vote PreVote TransferLeader InstallSnapshot ReadIndex Progress ClearAlarm",
    ),
    (
        "anneal.peer.v1.Admission",
        "Admit Enlist Identify Meet TakeBack",
    ),
    ("anneal.peer.v1.Files", "Replicate Locate Read"),
    ("anneal.peer.v1.Programs", "Offered Send"),
    ("anneal.peer.v1.LateInputs", "Evaluate"),
    ("anneal.peer.v1.SharedMemory", "Promise Accept Probe"),
    ("anneal.engine.v1.Hosts", "Report"),
    ("anneal.engine.v1.Engines", "Register Attach"),
];

/// Returns sample requests for `method`, or `None` if it is not listed as a method that viewers may
/// call.
fn reads(method: &str, fixture: &Fixture) -> Option<Vec<Value>> {
    let stack = json!({ "name": STACK });
    let stacks = vec![stack.clone(), json!({ "name": CFN_STACK })];
    let deleted = json!({ "id": fixture.deleted_stack_id });
    let of_stacks = stacks.iter().map(|stack| json!({ "stack": stack }));
    let per_resource = |field: &'static str| {
        let resources = fixture.resources.iter();
        resources.map(move |name| json!({ "stack": { "name": STACK }, field: name }))
    };
    Some(match method.strip_prefix("anneal.v1.")? {
        "Stacks.Show" => {
            let nested = NESTED.map(|path| json!({ "name": STACK, "path": path }));
            stacks.into_iter().chain(nested).chain([deleted]).collect()
        }
        "Stacks.Template" | "Stacks.Graph" | "Stacks.Overview" | "Stacks.Snapshots" => stacks,
        "Stacks.Export" => {
            let revisions = [1, 2].map(|it| json!({ "name": STACK, "revision": it }));
            stacks.into_iter().chain(revisions).collect()
        }
        "Stacks.Outputs" | "Stacks.History" | "Stacks.ListHeld" => of_stacks.collect(),
        "Stacks.Explain" => of_stacks.chain(per_resource("resource")).collect(),
        "Resources.List" => {
            let levels = NESTED.iter().chain(&[""]);
            let levels = levels.map(|path| json!({ "stack": stack, "path": path }));
            of_stacks.chain(levels).collect()
        }
        // The viewer may plan in another namespace, so the handler refuses each stack by itself.
        "Stacks.CompareInputs" => vec![json!({ "stacks": [stack] })],
        "Resources.Find" => ["Anneal::Command", "Anneal::File", "OS::Heat::RandomString"]
            .into_iter()
            .chain([
                "OS::Heat::Value",
                "AWS::CloudFormation::WaitConditionHandle",
            ])
            // A match would put the secret into the transcript.
            .chain(["id-PLANTED-new-parameter"])
            .map(|text| json!({ "text": text }))
            .collect(),
        "Resources.Show" => per_resource("name").collect(),
        "Resources.Logs" => ["printer", "nested/printer", "nested/failing"]
            .map(|name| json!({ "stack": stack, "name": name }))
            .into(),
        "Events.List" => of_stacks
            .chain([json!({ "stack": deleted })])
            .chain(["wait", "nested/failing"].map(|it| json!({ "stack": stack, "resource": it })))
            .collect(),
        "Reviews.List" | "IssuedCredentials.List" => vec![json!({})],
        "Reviews.Show" => vec![json!({ "id": fixture.review_id })],
        "SignOn.Issuers" | "Issuer.Get" => vec![json!({})],
        "Events.Watch" => vec![json!({ "stack": STACK }), json!({})],
        "Namespaces.Get" | "Namespaces.List" => vec![json!({})],
        "Stacks.List" | "Cluster.Members" | "Cluster.Status" | "Cluster.Engines"
        | "Cluster.Providers" | "Cluster.Audit" | "Cluster.Activity" | "Access.WhoAmI"
        | "Secrets.List" | "Webhooks.List" | "Access.SignIn" => vec![json!({})],
        _ => return None,
    })
}

/// Returns the JSON pointers of all boolean fields of a request, including fields of nested
/// messages.
fn flags(message: &MessageDescriptor) -> Vec<String> {
    let mut found = Vec::new();
    for field in message.fields().filter(|field| !field.is_list()) {
        match field.kind() {
            Kind::Bool => found.push(format!("/{}", field.name())),
            Kind::Message(inner) => {
                found.extend(
                    flags(&inner)
                        .iter()
                        .map(|it| format!("/{}{it}", field.name())),
                );
            }
            _ => {}
        }
    }
    found
}

/// Returns variants of `request`: with no boolean flags set, with each flag set on its own, and
/// with all flags set except those that ask for secrets.
fn with_flags(method: &MethodDescriptor, request: &Value) -> Vec<Value> {
    let with = |flags: &[String]| {
        let mut request = request.clone();
        for flag in flags {
            let steps = flag.split('/').skip(1);
            *steps.fold(&mut request, |value, step| &mut value[step]) = true.into();
        }
        request
    };
    let mut flags = flags(&method.input());
    let mut requests = vec![with(&[])];
    requests.extend(flags.chunks(1).map(with));
    flags.retain(|flag| !flag.ends_with("show_secrets") && flag != "/terraform_json");
    requests.push(with(&flags));
    requests
}

fn asks_for_secrets(request: &Value) -> bool {
    request["show_secrets"] == true || request["stack"]["show_secrets"] == true
}

/// The JSON form of a review's plan always contains secrets.
fn asks_for_json_plan(request: &Value) -> bool {
    request["terraform_json"] == true
}

/// Returns an almost empty request for `method`. The `header` and `stack` fields, where the request
/// type has them, are set to empty messages. The member needs them to determine the request's
/// namespace.
fn minimal_request(method: &MethodDescriptor) -> Value {
    if method.name() == "Serve" {
        return json!({"hello": {"namespace": "default"}});
    }
    let is_message = |name: &&str| {
        let field = method.input().get_field_by_name(name);
        field.is_some_and(|field| field.kind().as_message().is_some())
    };
    let parts = ["header", "stack"].into_iter().filter(is_message);
    Value::Object(parts.map(|name| (name.to_owned(), json!({}))).collect())
}

fn methods() -> Vec<MethodDescriptor> {
    let services = PROTOCOL.services();
    services
        .flat_map(|it| it.methods().collect::<Vec<_>>())
        .collect()
}

fn method(name: &str) -> MethodDescriptor {
    let found = methods().into_iter().find(|it| it.full_name() == name);
    found.expect("a method")
}

/// Calls every RPC as a user with the viewer role. Methods listed in `DENIED`, and requests for
/// secrets, must be denied. Other calls must succeed, except for `SignIn` from a browser session.
pub(super) async fn call_all_as_viewer(
    transport: &Transport,
    fixture: &Fixture,
    transcript: &mut Transcript,
) {
    let is_browser = matches!(transport, Transport::Browser { .. });
    for method in methods() {
        let (name, service) = (method.full_name(), method.parent_service());
        let Some(requests) = reads(name, fixture) else {
            let is_listed = DENIED.iter().any(|(of, methods)| {
                *of == service.full_name() && methods.split(' ').any(|it| it == method.name())
            });
            assert!(
                is_listed,
                "{name} is not covered: add it to `reads` or `DENIED`"
            );
            let expected = if is_browser && service.package_name() != "anneal.v1" {
                Code::Unimplemented
            } else {
                Code::PermissionDenied
            };
            transport
                .expect(&method, &minimal_request(&method), expected, transcript)
                .await;
            continue;
        };
        // A caller that authenticates with a browser session may not call `SignIn`, which would
        // create another session.
        let is_denied = is_browser && method.name() == "SignIn";
        for request in requests.iter().flat_map(|it| with_flags(&method, it)) {
            let expected =
                if is_denied || asks_for_secrets(&request) || asks_for_json_plan(&request) {
                    Code::PermissionDenied
                } else {
                    Code::Ok
                };
            transport
                .expect(&method, &request, expected, transcript)
                .await;
        }
    }
    // This log contains a generated secret that has since been rotated. The call may succeed or
    // fail, but must not reveal the old secret.
    let request = json!({ "stack": { "name": STACK }, "name": "rotated_printer" });
    let response = transport
        .call(&method("anneal.v1.Resources.Logs"), &request)
        .await;
    transcript.record(format!("Resources.Logs {request}"), format!("{response:?}"));
}

/// Repeats the viewer's requests as an operator with `show_secrets` set. The responses must reveal
/// every secret.
pub(super) async fn read_all_as_operator(
    transport: &Transport,
    fixture: &Fixture,
    transcript: &mut Transcript,
) {
    for method in methods() {
        let requests = reads(method.full_name(), fixture).unwrap_or_default();
        let requests = requests.iter().flat_map(|it| with_flags(&method, it));
        for request in requests.filter(asks_for_secrets) {
            transport
                .expect(&method, &request, Code::Ok, transcript)
                .await;
        }
    }
    let request =
        json!({ "stack": { "name": STACK, "show_secrets": true }, "name": "rotated_printer" });
    let logs = method("anneal.v1.Resources.Logs");
    transport
        .expect(&logs, &request, Code::Ok, transcript)
        .await;
}

/// Tries to bypass secret redaction by reading a resource's log a few bytes at a time, including
/// from the middle of lines. Adds the reassembled log to `transcript`, which is later searched for
/// secrets.
pub(super) async fn read_logs_in_pieces(transport: &Transport, transcript: &mut Transcript) {
    /// Number of log bytes to request per read. Every secret is longer, so the test detects a
    /// server that redacts each piece separately and misses secrets that span pieces.
    const PIECE_BYTES: usize = 3;
    let logs = method("anneal.v1.Resources.Logs");
    let read = async |after: &str, max_bytes: usize| {
        let request = json!({
            "stack": { "name": STACK }, "name": "printer", "after": after, "max_bytes": max_bytes,
        });
        let (messages, status) = transport.call(&logs, &request).await;
        assert_eq!(status.code(), Code::Ok, "{status}");
        messages[0]
            .transcode_to::<anneal_client::v1::LogsReply>()
            .expect("a reply")
    };
    let whole = read("", 0).await;
    assert!(whole.text.contains("PUBLIC-log"), "{}", whole.text);
    assert_eq!(
        read(&whole.end, 0).await.text,
        "",
        "a cursor skips what was read"
    );

    // Read the log in small pieces that start in the middle of lines. A cursor has the form
    // `FILE.OFFSET.…`, so build the cursors by replacing the offset.
    let mut parts: Vec<String> = whole.end.split('.').map(str::to_owned).collect();
    let length: usize = parts[1].parse().expect("an offset");
    let mut joined = String::new();
    for offset in (0..length).step_by(PIECE_BYTES) {
        parts[1] = offset.to_string();
        joined += &read(&parts.join("."), PIECE_BYTES).await.text;
    }
    transcript.record("Resources.Logs in pieces".to_owned(), joined);
}

/// An authenticated connection for calling RPCs, either over gRPC or through the web UI's endpoint.
pub(super) enum Transport {
    Grpc {
        channel: Channel,
        token: String,
    },
    Browser {
        client: reqwest::Client,
        url: String,
    },
}

impl Transport {
    pub(super) async fn grpc(fixture: &Fixture, token: &str) -> Self {
        let endpoint = Channel::from_shared(fixture.url("")).expect("a URL");
        Self::Grpc {
            channel: endpoint.connect().await.expect("a connection"),
            token: token.to_owned(),
        }
    }

    /// Signs in as the web UI does.
    pub(super) async fn browser(fixture: &Fixture, token: &str) -> Self {
        let request = anneal_test_harness::http_client().post(fixture.url("/ui/session"));
        let request = request.header(CONTENT_TYPE, "application/json");
        let request = request.body(json!({ "token": token }).to_string());
        let response = request.send().await.expect("a session");
        let cookie = response.headers()[SET_COOKIE].to_str().expect("a cookie");
        let cookie = cookie.split(';').next().unwrap_or_default();
        let mut headers = HeaderMap::new();
        headers.insert(COOKIE, cookie.parse().expect("a header"));
        let session: Value =
            serde_json::from_str(&response.text().await.expect("a body")).expect("JSON");
        let key = session["key"].as_str().expect("a key");
        headers.insert("x-anneal-key", key.parse().expect("a header"));
        headers.insert(
            CONTENT_TYPE,
            "application/x-ndjson".parse().expect("a header"),
        );
        let client = anneal_test_harness::http_client_builder()
            .default_headers(headers)
            .build();
        Self::Browser {
            client: client.expect("a client"),
            url: fixture.url("/ui/call"),
        }
    }

    /// Calls `method`, checks the status, and records the response.
    async fn expect(
        &self,
        method: &MethodDescriptor,
        request: &Value,
        expected: Code,
        transcript: &mut Transcript,
    ) {
        let described = format!("{} {request}", method.full_name());
        let (messages, status) = self.call(method, request).await;
        assert_eq!(status.code(), expected, "{described}: {status}");
        assert_eq!(messages.is_empty(), expected != Code::Ok, "{described}");
        // Protobuf encodes strings and bytes verbatim, so the encoded messages can be searched for
        // secrets.
        let mut response: Vec<u8> = messages.iter().flat_map(|it| it.encode_to_vec()).collect();
        response.extend([status.message().as_bytes(), status.details()].concat());
        transcript.record(described, String::from_utf8_lossy(&response).into_owned());
    }

    async fn call(
        &self,
        method: &MethodDescriptor,
        request: &Value,
    ) -> (Vec<DynamicMessage>, Status) {
        let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
        let mut messages = Vec::new();
        // Stores a message and returns whether to stop reading. `Watch` and `Overview` streams
        // never end, so stop once they have delivered the current state.
        let mut receive = |message: DynamicMessage| {
            let has_caught_up = match method.name() {
                "Watch" if request["with_stack"] == true && request["stack"] == STACK => {
                    message.has_field_by_name("stack")
                }
                "Watch" => message.has_field_by_name("progress"),
                name => name == "Overview",
            };
            messages.push(message);
            has_caught_up
        };
        let result = match self {
            Self::Grpc { channel, token } => {
                call_grpc(channel, token, (method, &path), request, &mut receive).await
            }
            Self::Browser { client, url } => {
                let call = client
                    .post(format!("{url}{path}"))
                    .body(request.to_string());
                call_ui(call, method, &mut receive).await
            }
        };
        (messages, result.err().unwrap_or_else(|| Status::ok("")))
    }
}

async fn call_grpc(
    channel: &Channel,
    token: &str,
    (method, path): (&MethodDescriptor, &str),
    request: &Value,
    receive: &mut impl FnMut(DynamicMessage) -> bool,
) -> Result<(), Status> {
    let message = DynamicMessage::deserialize(method.input(), request).expect("a valid request");
    let mut request = Request::new(futures_util::stream::iter([message]));
    let authorization = format!("Bearer {token}").parse().expect("a header");
    request
        .metadata_mut()
        .insert("authorization", authorization);
    let mut client = tonic::client::Grpc::new(channel.clone());
    client.ready().await.expect("a connection");
    let (path, codec) = (path.parse().expect("a path"), DynamicCodec(method.output()));
    let mut stream = client.streaming(request, path, codec).await?.into_inner();
    while let Some(message) = stream.message().await? {
        if receive(message) {
            break;
        }
    }
    Ok(())
}

async fn call_ui(
    call: reqwest::RequestBuilder,
    method: &MethodDescriptor,
    receive: &mut impl FnMut(DynamicMessage) -> bool,
) -> Result<(), Status> {
    let mut response = call.send().await.expect("a response");
    let mut buffer = Vec::new();
    loop {
        let Some(newline) = buffer.iter().position(|byte| *byte == b'\n') else {
            let chunk = response.chunk().await.expect("a readable body");
            buffer.extend_from_slice(&chunk.expect("a response ends with a status"));
            continue;
        };
        let line: Vec<u8> = buffer.drain(..=newline).collect();
        let line: Value = serde_json::from_slice(&line).expect("JSON");
        if let Some(end) = line.get("end") {
            let code = end["code"].as_i64().and_then(|it| it.try_into().ok());
            return Err(Status::new(
                Code::from_i32(code.expect("a code")),
                end.to_string(),
            ));
        }
        let message = DynamicMessage::deserialize(method.output(), &line["message"]);
        if receive(message.expect("a valid response")) {
            return Ok(());
        }
    }
}

/// A gRPC codec that encodes any request message and decodes responses using the given descriptor.
#[derive(Clone)]
struct DynamicCodec(MessageDescriptor);

impl Codec for DynamicCodec {
    type Encode = DynamicMessage;
    type Decode = DynamicMessage;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        self.clone()
    }

    fn decoder(&mut self) -> Self {
        self.clone()
    }
}

impl Encoder for DynamicCodec {
    type Item = DynamicMessage;
    type Error = Status;

    fn encode(&mut self, item: DynamicMessage, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        item.encode(buffer)
            .map_err(|error| Status::internal(error.to_string()))
    }
}

impl Decoder for DynamicCodec {
    type Item = DynamicMessage;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<DynamicMessage>, Status> {
        let message = DynamicMessage::decode(self.0.clone(), buffer);
        message
            .map(Some)
            .map_err(|error| Status::internal(error.to_string()))
    }
}
