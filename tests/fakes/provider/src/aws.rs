//! The provider's mode that imitates how the AWS provider tags, lists and imports objects.
//!
//! `REHEARSAL_AWS` names the directory that holds one JSON file per object. The mode file can say
//! `ignore_filter`, `reject_list`, `reject_read` or `china`. With `conflict`, an object appears and
//! its create fails without a state. With `cancel`, that failure waits for `Stop`. With `late`, a
//! create writes its object to the file `late` next to the directory, and crashes.
//! `REHEARSAL_AWS_OLD` removes the list resources.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::OnceLock;

use anneal_terraform::schema::{Block, Nesting, ProviderSchema, Schema};
use anneal_terraform::value::{Type, TypeExt as _, Value, ValueExt as _};
use anneal_terraform::wire::{
    ApplyResourceChangeRequest, ApplyResourceChangeResponse, ConfigureRequest, Diagnostic,
    DiagnosticsResponse, DynamicValue, Empty, IdentityAttribute, IdentitySchema,
    IdentitySchemasResponse, ImportResourceStateRequest, ImportResourceStateResponse,
    ImportedResource, ListResourceEvent, ListResourceRequest, PlanResourceChangeRequest,
    PlanResourceChangeResponse, ReadDataSourceResponse, ReadResourceRequest, ReadResourceResponse,
    ResourceIdentityData, Severity, UpgradeResourceStateRequest, UpgradeResourceStateResponse,
};
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use serde_json::{Value as Json, json};
use tonic::Status;

use crate::fault::{mode, wait_unless_stopped};
use crate::objects::{null, set};
use crate::schemas::ValueSource::{Computed, Optional};
use crate::schemas::{blocks, flat_schema, text, typed_attribute};
use crate::to_wire::{in_v5, in_v6};
use crate::unary::call;

/// Each type, and the attribute that is its identity. A `name` is also the object's id.
const TYPES: [(&str, &str); 3] = [
    ("aws_vpc", "id"),
    ("aws_iam_role", "name"),
    ("aws_sqs_queue", "name"),
];

/// The tags that this process neither reads nor removes.
static IGNORED: OnceLock<Vec<String>> = OnceLock::new();

fn directory() -> Option<PathBuf> {
    std::env::var_os("REHEARSAL_AWS").map(PathBuf::from)
}

/// Serves the calls that differ in this mode. Returns any other request unchanged.
pub(crate) async fn handle(method: &str, request: Request) -> Result<Response, Box<Request>> {
    if directory().is_none() {
        return Err(Box::new(request));
    }
    let response = match method {
        "GetSchema" => call!(request, async |Empty {}| {
            in_v5::with_listings(&schemas(), &listings())
        }),
        "GetProviderSchema" => call!(request, async |Empty {}| {
            in_v6::with_listings(&schemas(), &listings())
        }),
        "GetResourceIdentitySchemas" => call!(request, async |Empty {}| identity_schemas()),
        "Configure" | "ConfigureProvider" => call!(request, async |message| configure(&message)),
        "ValidateResourceTypeConfig" | "ValidateResourceConfig" => {
            call!(request, async |Empty {}| DiagnosticsResponse::default())
        }
        "UpgradeResourceState" => call!(request, async |message| upgrade(message)),
        "ImportResourceState" => call!(request, async |message| import(message)),
        "PlanResourceChange" => call!(request, async |message| plan(&message)),
        "ReadResource" => call!(request, async |message| read(&message)),
        "ApplyResourceChange" => call!(request, async |message| apply(&message).await),
        "ReadDataSource" => call!(request, async |Empty {}| partition()),
        "ListResource" => {
            let all = tower::service_fn(async |message: tonic::Request<ListResourceRequest>| {
                let events = list(message.get_ref()).into_iter().map(Ok::<_, Status>);
                Ok::<_, Status>(tonic::Response::new(tokio_stream::iter(events)))
            });
            let mut grpc = tonic::server::Grpc::new(tonic_prost::ProstCodec::default());
            grpc.server_streaming(all, request).await
        }
        _ => return Err(Box::new(request)),
    };
    Ok(response.map(Body::new))
}

fn object_schema() -> Schema {
    flat_schema([
        ("id", text(Computed)),
        ("name", text(Optional)),
        ("name_prefix", text(Optional)),
        ("tags", typed_attribute(Type::map(Type::String), Optional)),
        ("force_destroy", typed_attribute(Type::Bool, Optional)),
        ("skip_destroy", typed_attribute(Type::Bool, Optional)),
    ])
}

fn config_schema() -> Schema {
    let keys = typed_attribute(Type::set(Type::String), Optional);
    let mut schema = Schema::default();
    let ignored = blocks(Nesting::List, [("keys", keys)]);
    schema.block.blocks.insert("ignore_tags".into(), ignored);
    schema
}

fn list_schema() -> Schema {
    let values = typed_attribute(Type::list(Type::String), Optional);
    let mut schema = Schema::default();
    let filter = blocks(
        Nesting::List,
        [("name", text(Optional)), ("values", values)],
    );
    schema.block.blocks.insert("filter".into(), filter);
    schema
}

fn partition_schema() -> Schema {
    flat_schema([("partition", text(Computed))])
}

fn schemas() -> ProviderSchema {
    ProviderSchema {
        config: config_schema(),
        resources: (TYPES.map(|(name, _)| (name.to_owned(), object_schema()))).into(),
        data_sources: [("aws_partition".to_owned(), partition_schema())].into(),
        plans_deletions: false,
    }
}

/// Returns the schemas of the list resources.
fn listings() -> BTreeMap<String, Schema> {
    if std::env::var_os("REHEARSAL_AWS_OLD").is_some() {
        return BTreeMap::new();
    }
    (TYPES.map(|(name, _)| (name.to_owned(), list_schema()))).into()
}

fn identity_schemas() -> IdentitySchemasResponse {
    let schema = |(type_name, name): (&str, &str)| {
        let attribute = IdentityAttribute {
            name: name.to_owned(),
            r#type: Type::String.to_json().to_string().into(),
            required_for_import: true,
            optional_for_import: false,
        };
        let schema = IdentitySchema {
            version: 0,
            identity_attributes: vec![attribute],
        };
        (type_name.to_owned(), schema)
    };
    IdentitySchemasResponse {
        identity_schemas: TYPES.map(schema).into(),
        diagnostics: Vec::new(),
    }
}

fn identity_attribute(type_name: &str) -> &'static str {
    let found = TYPES.iter().find(|(name, _)| *name == type_name);
    found.expect("a known type").1
}

fn decode(wire: Option<&DynamicValue>, block: &Block) -> Json {
    let value = Value::from_wire(wire, &block.implied_type());
    value.expect("a value of the schema").to_json()
}

fn encode(json: &Json, block: &Block) -> Option<DynamicValue> {
    let of = block.implied_type();
    let value = Value::from_state(json.to_string().as_bytes(), &of).ok()?;
    value.to_wire(&of).ok()
}

fn error(summary: &str) -> Vec<Diagnostic> {
    vec![Diagnostic {
        severity: Severity::Error.into(),
        summary: summary.to_owned(),
        ..Diagnostic::default()
    }]
}

fn file(id: &Json) -> PathBuf {
    directory()
        .unwrap_or_default()
        .join(id.as_str().expect("an id"))
}

fn stored(id: &Json) -> Option<Json> {
    serde_json::from_slice(&fs::read(file(id)).ok()?).ok()
}

fn configure(request: &ConfigureRequest) -> DiagnosticsResponse {
    let config = decode(request.config.as_ref(), &config_schema().block);
    let keys = serde_json::from_value(config["ignore_tags"][0]["keys"].clone());
    IGNORED.get_or_init(|| keys.unwrap_or_default());
    DiagnosticsResponse::default()
}

fn partition() -> ReadDataSourceResponse {
    let partition = if mode() == "china" { "aws-cn" } else { "aws" };
    ReadDataSourceResponse {
        state: encode(&json!({"partition": partition}), &partition_schema().block),
        ..ReadDataSourceResponse::default()
    }
}

fn upgrade(request: UpgradeResourceStateRequest) -> UpgradeResourceStateResponse {
    let state = serde_json::from_slice(&request.raw_state.unwrap_or_default().json);
    UpgradeResourceStateResponse {
        upgraded_state: encode(&state.expect("a state"), &object_schema().block),
        diagnostics: Vec::new(),
    }
}

/// Like a real import, guesses the options for deletion.
fn import(request: ImportResourceStateRequest) -> ImportResourceStateResponse {
    let name = identity_attribute(&request.type_name);
    let id = request.identity.map_or(request.id.into(), |identity| {
        let block = flat_schema([(name, text(Optional))]).block;
        decode(identity.identity_data.as_ref(), &block)[name].clone()
    });
    let state = json!({"id": id, "force_destroy": true});
    ImportResourceStateResponse {
        imported_resources: vec![ImportedResource {
            type_name: request.type_name,
            state: encode(&state, &object_schema().block),
            ..ImportedResource::default()
        }],
        diagnostics: Vec::new(),
    }
}

fn plan(request: &PlanResourceChangeRequest) -> PlanResourceChangeResponse {
    let of = object_schema().block.implied_type();
    let planned = Value::from_wire(request.proposed_new_state.as_ref(), &of);
    let mut planned = planned.expect("a state");
    if planned.part("id").is_null() {
        set(&mut planned, "id", Value::dynamic());
    }
    PlanResourceChangeResponse {
        planned_state: planned.to_wire(&of).ok(),
        ..PlanResourceChangeResponse::default()
    }
}

fn read(request: &ReadResourceRequest) -> ReadResourceResponse {
    if mode() == "reject_read" {
        return ReadResourceResponse {
            diagnostics: error("rehearsed: cannot read"),
            ..ReadResourceResponse::default()
        };
    }
    let block = object_schema().block;
    let mut state = decode(request.current_state.as_ref(), &block);
    let state = stored(&state["id"]).map(|object| {
        let mut tags = object["tags"].as_object().cloned().unwrap_or_default();
        tags.retain(|key, _| IGNORED.get().is_none_or(|it| !it.contains(key)));
        if !tags.is_empty() || !state["tags"].is_null() {
            state["tags"] = tags.into();
        }
        state["name"] = object["name"].clone();
        state
    });
    ReadResourceResponse {
        new_state: encode(&state.unwrap_or_default(), &block),
        ..ReadResourceResponse::default()
    }
}

/// Like a type of the plugin framework, returns the planned tags, even those that it ignores.
async fn apply(request: &ApplyResourceChangeRequest) -> ApplyResourceChangeResponse {
    let block = object_schema().block;
    let mut state = decode(request.planned_state.as_ref(), &block);
    if state.is_null() {
        let prior = decode(request.prior_state.as_ref(), &block);
        fs::remove_file(file(&prior["id"])).expect("the object exists");
        return ApplyResourceChangeResponse::default();
    }
    if state["id"].is_null() {
        let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        let prefix = state["name_prefix"].as_str().unwrap_or("id-");
        let generated = format!("{prefix}{}", now.as_nanos());
        state["id"] = state["name"].as_str().unwrap_or(&generated).into();
    }
    if mode() == "late" {
        fs::write(file(&"../late".into()), state.to_string()).expect("a writable directory");
        crate::fault::crash();
    }
    fs::write(file(&state["id"]), state.to_string()).expect("a writable directory");
    let failure = match &*mode() {
        "conflict" => Some("rehearsed: already exists"),
        "cancel" => {
            wait_unless_stopped(&null()).await;
            Some("rehearsed: context canceled")
        }
        _ => None,
    };
    if let Some(failure) = failure {
        return ApplyResourceChangeResponse {
            diagnostics: error(failure),
            ..ApplyResourceChangeResponse::default()
        };
    }
    ApplyResourceChangeResponse {
        new_state: encode(&state, &block),
        ..ApplyResourceChangeResponse::default()
    }
}

fn list(request: &ListResourceRequest) -> Vec<ListResourceEvent> {
    if mode() == "reject_list" {
        return vec![ListResourceEvent {
            diagnostics: error("rehearsed: cannot list"),
            ..ListResourceEvent::default()
        }];
    }
    let filter = &decode(request.config.as_ref(), &list_schema().block)["filter"][0];
    let tag = filter["name"]
        .as_str()
        .and_then(|it| it.strip_prefix("tag:"));
    let is_listed = |object: &Json| {
        mode() == "ignore_filter" || tag.is_none_or(|it| object["tags"][it] == filter["values"][0])
    };
    let name = identity_attribute(&request.type_name);
    let block = flat_schema([(name, text(Optional))]).block;
    let files = fs::read_dir(directory().unwrap_or_default()).expect("a directory");
    let objects = files.filter_map(|it| stored(&it.ok()?.file_name().to_str()?.into()));
    let event = |object: Json| ListResourceEvent {
        identity: Some(ResourceIdentityData {
            identity_data: encode(&json!({name: object["id"]}), &block),
        }),
        ..ListResourceEvent::default()
    };
    objects.filter(is_listed).map(event).collect()
}
