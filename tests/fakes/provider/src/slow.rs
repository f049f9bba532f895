//! The provider's mode for tests on separate hosts, which `REHEARSAL_SLOW_CLOUD` turns on.
//!
//! The mode offers two resource types. A `rehearsal_database` has an identity, and its name
//! determines its id. A `rehearsal_server` has no identity, and gets its id from the cloud. Like a
//! real provider, a change reads a local file, sends a request, and waits for the cloud to finish.
//! An update then sends a last request, although a read already shows its new values.
//! The data source `rehearsal_plan` tells the cloud which host runs a plan.

mod cloud;

use anneal_terraform::schema::{Attribute, AttributeKind, Block, ProviderSchema, Schema};
use anneal_terraform::value::{Type, TypeExt as _, Value, ValueExt as _};
use anneal_terraform::wire::{
    ApplyResourceChangeRequest, ApplyResourceChangeResponse, AttributePath, Diagnostic,
    DiagnosticsResponse, DynamicValue, Empty, IdentityAttribute, IdentitySchema,
    IdentitySchemasResponse, ImportResourceStateRequest, ImportResourceStateResponse,
    ImportedResource, PlanResourceChangeRequest, PlanResourceChangeResponse, ReadDataSourceRequest,
    ReadDataSourceResponse, ReadResourceRequest, ReadResourceResponse, ResourceIdentityData,
    Selector, Severity, Step, StopResponse, UpgradeResourceStateRequest,
    UpgradeResourceStateResponse,
};
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use serde_json::{Value as Json, json};

use crate::objects::{null, set, text};
use crate::to_wire::in_v5;
use crate::unary::call;

const DATABASE: &str = "rehearsal_database";
const SERVER: &str = "rehearsal_server";
const PLAN: &str = "rehearsal_plan";
/// The attributes of every type. A change of `zone` forces a replacement.
const ATTRIBUTES: [&str; 6] = ["id", "name", "size", "zone", "file", "after"];

/// Serves the calls that differ in this mode. Returns any other request unchanged.
pub(crate) async fn handle(method: &str, request: Request) -> Result<Response, Box<Request>> {
    if !cloud::is_configured() {
        return Err(Box::new(request));
    }
    let response = match method {
        "GetSchema" => call!(request, async |Empty {}| in_v5::schemas(&schemas())),
        "GetResourceIdentitySchemas" => call!(request, async |Empty {}| identity_schemas()),
        "ValidateResourceTypeConfig" => {
            call!(request, async |Empty {}| DiagnosticsResponse::default())
        }
        "UpgradeResourceState" => call!(request, async |message| upgrade(message)),
        "ImportResourceState" => call!(request, async |message| import(message)),
        "PlanResourceChange" => call!(request, async |message| plan(&message)),
        "ReadResource" => call!(request, read),
        "ApplyResourceChange" => call!(request, apply),
        "ReadDataSource" => call!(request, report_plan),
        "Stop" => call!(request, async |Empty {}| {
            cloud::cancel_changes();
            StopResponse::default()
        }),
        _ => return Err(Box::new(request)),
    };
    Ok(response.map(Body::new))
}

fn schemas() -> ProviderSchema {
    let attribute = |name: &str| Attribute {
        kind: AttributeKind::Value(Type::String),
        description: String::new(),
        required: name == "name",
        optional: name != "name" && name != "id",
        computed: name == "id",
        sensitive: false,
        write_only: false,
        deprecated: false,
    };
    let block = Block {
        attributes: ATTRIBUTES.map(|it| (it.to_owned(), attribute(it))).into(),
        ..Block::default()
    };
    let named = |name: &str| {
        let block = block.clone();
        (name.to_owned(), Schema { version: 0, block })
    };
    ProviderSchema {
        resources: [DATABASE, SERVER].map(named).into(),
        data_sources: [named(PLAN)].into(),
        ..crate::schemas::schemas(5, 0)
    }
}

fn identity_schemas() -> IdentitySchemasResponse {
    let name = IdentityAttribute {
        name: "name".to_owned(),
        r#type: Type::String.to_json().to_string().into(),
        required_for_import: true,
        optional_for_import: false,
    };
    let schema = IdentitySchema {
        version: 0,
        identity_attributes: vec![name],
    };
    IdentitySchemasResponse {
        identity_schemas: [(DATABASE.to_owned(), schema)].into(),
        diagnostics: Vec::new(),
    }
}

fn object_type() -> Type {
    Type::object(ATTRIBUTES.map(|name| (name, Type::String)))
}

fn identity_type() -> Type {
    Type::object([("name", Type::String)])
}

fn decode(wire: Option<&DynamicValue>) -> Value {
    Value::from_wire(wire, &object_type()).expect("the value matches the schema")
}

fn encode(value: &Value) -> Option<DynamicValue> {
    let wire = value.to_wire(&object_type());
    Some(wire.expect("the value matches the schema"))
}

fn from_json(object: &Json) -> Value {
    let attribute = |name: &str| object[name].as_str().map_or_else(null, Value::string);
    match object {
        Json::Null => null(),
        _ => Value::object(ATTRIBUTES.map(|name| (name, attribute(name)))),
    }
}

fn identity(type_name: &str, state: &Value) -> Option<ResourceIdentityData> {
    let name = text(state, "name").filter(|_| type_name == DATABASE)?;
    let identity = Value::object([("name", Value::string(name))]);
    let identity_data = identity.to_wire(&identity_type()).ok();
    Some(ResourceIdentityData { identity_data })
}

fn diagnostics(error: Option<String>) -> Vec<Diagnostic> {
    Vec::from_iter(error.map(|summary| Diagnostic {
        severity: Severity::Error.into(),
        summary,
        ..Diagnostic::default()
    }))
}

fn upgrade(request: UpgradeResourceStateRequest) -> UpgradeResourceStateResponse {
    let stored = request.raw_state.unwrap_or_default().json;
    let stored = serde_json::from_slice(&stored).expect("a state is JSON");
    UpgradeResourceStateResponse {
        upgraded_state: encode(&from_json(&stored)),
        diagnostics: Vec::new(),
    }
}

fn import(request: ImportResourceStateRequest) -> ImportResourceStateResponse {
    let id = request.identity.map_or(request.id, |identity| {
        let identity = Value::from_wire(identity.identity_data.as_ref(), &identity_type());
        let identity = identity.expect("the identity matches its schema");
        text(&identity, "name").unwrap_or_default().to_owned()
    });
    ImportResourceStateResponse {
        imported_resources: vec![ImportedResource {
            type_name: request.type_name,
            state: encode(&from_json(&json!({"id": id}))),
            ..ImportedResource::default()
        }],
        diagnostics: Vec::new(),
    }
}

fn plan(request: &PlanResourceChangeRequest) -> PlanResourceChangeResponse {
    let prior = decode(request.prior_state.as_ref());
    let mut planned = decode(request.proposed_new_state.as_ref());
    let mut requires_replace = Vec::new();
    if prior.is_null() {
        set(&mut planned, "id", Value::unknown(Type::String));
    } else if !planned.is_null() && text(&prior, "zone") != text(&planned, "zone") {
        let selector = Some(Selector::AttributeName("zone".to_owned()));
        let steps = vec![Step { selector }];
        requires_replace.push(AttributePath { steps });
    }
    PlanResourceChangeResponse {
        planned_state: encode(&planned),
        requires_replace,
        ..PlanResourceChangeResponse::default()
    }
}

async fn read(request: ReadResourceRequest) -> ReadResourceResponse {
    let current = decode(request.current_state.as_ref());
    let (state, error) = match cloud::read(text(&current, "id").unwrap_or_default()).await {
        Ok(object) => (from_json(&object), None),
        Err(error) => (current, Some(error.to_string())),
    };
    ReadResourceResponse {
        new_state: encode(&state),
        new_identity: identity(&request.type_name, &state),
        diagnostics: diagnostics(error),
        ..ReadResourceResponse::default()
    }
}

async fn report_plan(request: ReadDataSourceRequest) -> ReadDataSourceResponse {
    let config = decode(request.config.as_ref());
    let reported = cloud::report_plan(text(&config, "name").unwrap_or_default()).await;
    ReadDataSourceResponse {
        state: request.config,
        diagnostics: diagnostics(reported.err().map(|error| error.to_string())),
        ..ReadDataSourceResponse::default()
    }
}

async fn apply(request: ApplyResourceChangeRequest) -> ApplyResourceChangeResponse {
    let mut state = decode(request.prior_state.as_ref());
    let planned = decode(request.planned_state.as_ref());
    let result = change(&request.type_name, &mut state, &planned).await;
    ApplyResourceChangeResponse {
        new_state: encode(&state),
        new_identity: identity(&request.type_name, &state),
        diagnostics: diagnostics(result.err().map(|error| error.to_string())),
        ..ApplyResourceChangeResponse::default()
    }
}

/// Changes the object from `state` to `planned`. A create that fails after the cloud has accepted
/// the request leaves the new object in `state`.
async fn change(type_name: &str, state: &mut Value, planned: &Value) -> std::io::Result<()> {
    let (action, source) = match (state.is_null(), planned.is_null()) {
        (true, _) => ("create", planned),
        (false, false) => ("update", planned),
        (false, true) => ("delete", &*state),
    };
    let mut object = Json::from_iter(ATTRIBUTES.map(|name| (name, text(source, name))));
    if let Some(file) = text(planned, "file") {
        let content = std::fs::read_to_string(file);
        let content = content.map_err(|error| std::io::Error::other(format!("{file}: {error}")))?;
        object["content"] = content.trim().into();
    }
    let kind = type_name.trim_start_matches("rehearsal_");
    let (result, mut pending) = cloud::send_change(kind, action, object).await?;
    if state.is_null() {
        *state = from_json(&result);
    }
    pending.finish().await?;
    if action == "update" {
        pending.restart().await?;
    }
    *state = from_json(&result);
    Ok(())
}
