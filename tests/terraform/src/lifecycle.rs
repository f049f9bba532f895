//! What this provider answers about its objects: planned, made, changed, read, deleted and found.

use anneal_terraform::schema::{ProviderSchema, Schema};
use anneal_terraform::value::{Type, Value};
use anneal_terraform::wire::{
    ApplyResourceChangeRequest, ApplyResourceChangeResponse, AttributePath, ConfigureRequest,
    Deferred, Diagnostic, DiagnosticsResponse, DynamicValue, ImportResourceStateRequest,
    ImportResourceStateResponse, ImportedResource, ListResourceEvent, ListResourceRequest,
    PlanResourceChangeRequest, PlanResourceChangeResponse, ReadDataSourceRequest,
    ReadDataSourceResponse, ReadResourceRequest, ReadResourceResponse, ResourceIdentityData,
    Selector, Severity, Step, UpgradeResourceStateRequest, UpgradeResourceStateResponse,
    ValidateConfigRequest,
};
use bytes::Bytes;
use tokio::sync::RwLock;

use crate::cloud::Cloud;
use crate::fault::{Change, Fault, crash, fault_of, mode, replaces, wait};
use crate::objects::{number, set, settle, text, whole};
use crate::schemas::{OLD, THING};

/// What a host has to keep beside a state, and to show again.
const PRIVATE: &[u8] = b"of a rehearsal";
/// What it has to bring from the plan.
const PLANNED: &[u8] = b"of a plan";
/// A larger value is refused.
const VALUE_MAX: u64 = 1_000_000;

pub(crate) struct Provider {
    pub(crate) schemas: ProviderSchema,
    cloud: RwLock<Cloud>,
}

fn problem(summary: impl Into<String>, attribute: Option<&str>) -> Vec<Diagnostic> {
    vec![Diagnostic {
        severity: Severity::Error.into(),
        summary: summary.into(),
        detail: String::new(),
        attribute: attribute.map(path),
    }]
}

fn path(attribute: &str) -> AttributePath {
    let selector = Some(Selector::AttributeName(attribute.to_owned()));
    AttributePath {
        steps: vec![Step { selector }],
    }
}

/// A value that this provider itself has made by its own schema.
fn sent(value: &Value, of: &Type) -> Option<DynamicValue> {
    Some(value.to_wire(of).expect("a value of this type"))
}

type Read<T> = Result<T, Vec<Diagnostic>>;

/// Reads a value of a request. Providers of the older SDK crash where there is none; this one says so.
fn received(wire: Option<&DynamicValue>, of: &Type) -> Read<Value> {
    let wire = Some(wire.ok_or_else(|| problem("a value is missing: not even null", None))?);
    Value::from_wire(wire, of).map_err(|error| problem(error.to_string(), None))
}

impl Provider {
    pub(crate) fn new(schemas: ProviderSchema) -> Self {
        let cloud = RwLock::default();
        Self { schemas, cloud }
    }

    fn schema(&self, type_name: &str) -> Read<(&Schema, Type)> {
        let schema = self.schemas.resources.get(type_name);
        let schema = schema.ok_or_else(|| problem(format!("no type {type_name}"), None))?;
        Ok((schema, schema.block.implied_type()))
    }

    async fn cloud(&self) -> Cloud {
        self.cloud.read().await.clone()
    }

    pub(crate) async fn configure(&self, request: ConfigureRequest) -> DiagnosticsResponse {
        let of = self.schemas.config.block.implied_type();
        let diagnostics = match received(request.config.as_ref(), &of) {
            Err(diagnostics) => diagnostics,
            Ok(config) if text(&config, "token") == Some("wrong") => {
                problem("the token is wrong", Some("token"))
            }
            Ok(config) if text(&config, "region") == Some("nowhere") => {
                problem("unknown region", Some("region"))
            }
            Ok(config) => {
                *self.cloud.write().await =
                    Cloud::at(text(&config, "endpoint").unwrap_or_default());
                Vec::new()
            }
        };
        DiagnosticsResponse { diagnostics }
    }

    pub(crate) fn validate(&self, request: &ValidateConfigRequest) -> DiagnosticsResponse {
        let check = || {
            let (_, of) = self.schema(&request.type_name)?;
            let config = received(request.config.as_ref(), &of)?;
            let able = request.client_capabilities.as_ref();
            if text(&config, "password").is_some()
                && !able.is_some_and(|it| it.write_only_attributes_allowed)
            {
                return Err(problem("this client would keep it", Some("password")));
            }
            Ok(match number(&config, "value") {
                Some(value) if value > VALUE_MAX => {
                    problem(format!("{value} is more than {VALUE_MAX}"), Some("value"))
                }
                _ => Vec::new(),
            })
        };
        let diagnostics = check().unwrap_or_else(|diagnostics: Vec<_>| diagnostics);
        DiagnosticsResponse { diagnostics }
    }

    /// Version 0 of a thing had its name as `title`.
    pub(crate) fn upgrade(
        &self,
        request: &UpgradeResourceStateRequest,
    ) -> UpgradeResourceStateResponse {
        let upgrade = || {
            let (_, of) = self.schema(&request.type_name)?;
            let stored = request.raw_state.clone().unwrap_or_default().json;
            let wrong = |error: String| problem(error, None);
            let mut json: serde_json::Value =
                serde_json::from_slice(&stored).map_err(|error| wrong(error.to_string()))?;
            if let Some(title) = json.as_object_mut().and_then(|state| state.remove("title")) {
                json["name"] = title;
            }
            let state = Value::from_state(json.to_string().as_bytes(), &of);
            let state = state.map_err(|error| wrong(error.to_string()))?;
            let is_lost = mode() == "null_upgrade";
            Ok(sent(if is_lost { &Value::Null } else { &state }, &of))
        };
        match upgrade() {
            Ok(upgraded_state) => UpgradeResourceStateResponse {
                upgraded_state,
                diagnostics: Vec::new(),
            },
            Err(diagnostics) => UpgradeResourceStateResponse {
                upgraded_state: None,
                diagnostics,
            },
        }
    }

    pub(crate) async fn read(&self, request: ReadResourceRequest) -> ReadResourceResponse {
        let mode = mode();
        if mode == "defer_read" {
            return ReadResourceResponse {
                deferred: Some(Deferred::default()),
                ..ReadResourceResponse::default()
            };
        }
        let found = async {
            let (_, of) = self.schema(&request.type_name)?;
            let state = received(request.current_state.as_ref(), &of)?;
            if state.is_null() {
                return Ok(sent(&state, &of));
            }
            let id = text(&state, "id").unwrap_or_default();
            let there = self.cloud().await.read(id, &state).await;
            let mut there = there.map_err(|error| problem(error, None))?;
            if let (Some(there), Some(account)) = (&mut there, mode.strip_prefix("account=")) {
                let arn = format!("arn:aws:rehearsal::{account}:{id}");
                set(there, "arn", Value::String(arn));
            }
            Ok(sent(&there.unwrap_or(Value::Null), &of))
        };
        let (new_state, diagnostics) = match found.await {
            Ok(state) => (state, Vec::new()),
            Err(diagnostics) => (request.current_state, diagnostics),
        };
        ReadResourceResponse {
            new_state,
            diagnostics,
            private: request.private,
            ..ReadResourceResponse::default()
        }
    }

    pub(crate) fn plan(&self, request: &PlanResourceChangeRequest) -> PlanResourceChangeResponse {
        let plan = || {
            let (_, of) = self.schema(&request.type_name)?;
            let prior = received(request.prior_state.as_ref(), &of)?;
            let config = received(request.config.as_ref(), &of)?;
            let mut planned = received(request.proposed_new_state.as_ref(), &of)?;
            if !prior.is_null() && request.prior_private != PRIVATE {
                return Err(problem("what belongs to the state is lost", None));
            }
            if planned.is_null() || mode() == "null_plan" {
                return Ok((Value::Null, Vec::new(), of));
            }
            if text(&planned, "fault") == Some("fail_with_partial_state@update")
                && !prior.is_null()
                && prior.get("secret") != planned.get("secret")
            {
                return Ok((planned, vec![path("secret")], of));
            }
            if prior.is_null() && text(&planned, "fault") == Some("reject_create") {
                return Err(problem("rehearsed: cannot plan a new object", None));
            }
            let moves = prior.get("place") != planned.get("place");
            let replaces = !prior.is_null() && (moves || replaces(&planned));
            if request.type_name == OLD {
                // It has never learnt that there is nothing.
                if planned.get("note").is_some_and(Value::is_null) {
                    set(&mut planned, "note", Value::String(String::new()));
                }
            } else if prior.is_null() || !config.get("password").is_none_or(Value::is_null) {
                set(&mut planned, "password_length", Value::Unknown);
            }
            if request.type_name == THING {
                set(&mut planned, "password", Value::Null);
            }
            give_unknown(&mut planned, &config, prior.is_null());
            Ok((
                planned,
                if replaces {
                    vec![path(if moves { "place" } else { "value" })]
                } else {
                    Vec::new()
                },
                of,
            ))
        };
        match plan() {
            Ok((planned, requires_replace, of)) => PlanResourceChangeResponse {
                planned_state: sent(&planned, &of),
                requires_replace,
                planned_private: PLANNED.into(),
                legacy_type_system: is_legacy(&request.type_name),
                ..PlanResourceChangeResponse::default()
            },
            Err(diagnostics) => PlanResourceChangeResponse {
                diagnostics,
                ..PlanResourceChangeResponse::default()
            },
        }
    }

    pub(crate) async fn apply(
        &self,
        request: ApplyResourceChangeRequest,
    ) -> ApplyResourceChangeResponse {
        let (new_state, diagnostics) = match self.applied(&request).await {
            Ok(answer) => answer,
            // Nothing has changed.
            Err(diagnostics) => (request.prior_state, diagnostics),
        };
        ApplyResourceChangeResponse {
            new_state,
            private: PRIVATE.into(),
            diagnostics,
            legacy_type_system: is_legacy(&request.type_name),
            new_identity: None,
        }
    }

    async fn applied(
        &self,
        request: &ApplyResourceChangeRequest,
    ) -> Read<(Option<DynamicValue>, Vec<Diagnostic>)> {
        let (_, of) = self.schema(&request.type_name)?;
        let prior = received(request.prior_state.as_ref(), &of)?;
        let config = received(request.config.as_ref(), &of)?;
        let mut state = received(request.planned_state.as_ref(), &of)?;
        let (change, object) = match (prior.is_null(), state.is_null()) {
            (true, _) => (Change::Create, &state),
            (false, false) => (Change::Update, &state),
            (false, true) => (Change::Delete, &prior),
        };
        if change != Change::Delete && request.planned_private != PLANNED {
            return Err(problem("what belongs to the plan is lost", None));
        }
        let fault = fault_of(object, change).await;
        match fault {
            Some(Fault::FailBefore) => return Err(problem("rehearsed: nothing was done", None)),
            Some(Fault::CrashBefore) => crash(),
            Some(Fault::FailWithPlan) => {
                return Ok((sent(&state, &of), problem("rehearsed: upload failed", None)));
            }
            Some(Fault::FailWithPartialState) => {
                let mut partial = prior.clone();
                set(&mut partial, "secret", Value::Null);
                return Ok((
                    sent(&partial, &of),
                    problem("rehearsed: upload failed", None),
                ));
            }
            Some(Fault::Ignore) => return Ok((sent(&prior, &of), Vec::new())),
            _ => {}
        }
        let id = self.carried_out(change, &prior, object).await?;
        if change != Change::Delete {
            set(&mut state, "id", Value::String(id));
            if let Some(Value::String(password)) = config.get("password") {
                set(&mut state, "password_length", whole(password.len() as u64));
            }
            settle(&mut state, &of);
        }
        let mut diagnostics = Vec::new();
        match fault {
            Some(Fault::CrashAfter) => crash(),
            Some(Fault::Hang) => wait(&state).await,
            Some(Fault::FailAfter) => diagnostics = problem("rehearsed: it was done", None),
            Some(Fault::LeaveUnknown) => set(&mut state, "comment", Value::Unknown),
            Some(Fault::ReturnNull) => state = Value::Null,
            Some(Fault::Inconsistent) => {
                set(&mut state, "name", Value::String("another".to_owned()));
            }
            _ => {}
        }
        Ok((sent(&state, &of), diagnostics))
    }

    /// Changes the cloud. The object's id.
    async fn carried_out(&self, change: Change, prior: &Value, object: &Value) -> Read<String> {
        let cloud = self.cloud().await;
        let id = text(prior, "id").unwrap_or_default().to_owned();
        let done = match change {
            Change::Create => cloud.create(object).await,
            Change::Update => match cloud.update(&id, object).await {
                Ok(false) => Err(format!("{id} is gone")),
                done => done.map(|_| id),
            },
            Change::Delete => cloud.delete(&id, object).await.map(|()| id),
        };
        done.map_err(|error| problem(error, None))
    }

    /// The id of what has a name; of what nobody has if there is none.
    async fn id_of(&self, identity: &ResourceIdentityData) -> Read<String> {
        let of = identity_type();
        let identity = received(identity.identity_data.as_ref(), &of)?;
        self.id_by(&identity).await
    }

    async fn id_by(&self, identity: &Value) -> Read<String> {
        let found = self.cloud().await.find(identity).await;
        let found = found.map_err(|error| problem(error, None))?;
        let id = found.as_ref().and_then(|found| text(found, "id"));
        Ok(id.unwrap_or("nobody's").to_owned())
    }

    pub(crate) async fn list(&self, request: &ListResourceRequest) -> Vec<ListResourceEvent> {
        let listed = async {
            let (schema, of) = self.schema(&request.type_name)?;
            let all = self.cloud().await.list(&schema.block.empty()).await;
            let event = |state: &Value| {
                let part = |name: &str| {
                    (
                        name.to_owned(),
                        state.get(name).cloned().unwrap_or(Value::Null),
                    )
                };
                let identity = Value::Map(["name", "stack"].map(part).into());
                ListResourceEvent {
                    identity: Some(ResourceIdentityData {
                        identity_data: sent(&identity, &identity_type()),
                    }),
                    resource_object: sent(state, &of).filter(|_| request.include_resource_object),
                    diagnostics: Vec::new(),
                }
            };
            Ok(all
                .map_err(|error| problem(error, None))?
                .iter()
                .map(event)
                .collect())
        };
        listed.await.unwrap_or_else(|diagnostics| {
            vec![ListResourceEvent {
                diagnostics,
                ..ListResourceEvent::default()
            }]
        })
    }

    pub(crate) async fn import(
        &self,
        request: ImportResourceStateRequest,
    ) -> ImportResourceStateResponse {
        let id = match &request.identity {
            _ if mode() == "reject_import" => Err(problem("ExpiredToken: log in again", None)),
            Some(identity) => self.id_of(identity).await,
            None if std::env::var("REHEARSAL_IDENTITY").is_ok_and(|said| said == "name") => {
                let named = [("name".to_owned(), Value::String(request.id))];
                self.id_by(&Value::Map(named.into())).await
            }
            None => Ok(request.id),
        };
        match id.and_then(|id| Ok((id, self.schema(&request.type_name)?))) {
            Err(diagnostics) => ImportResourceStateResponse {
                diagnostics,
                ..ImportResourceStateResponse::default()
            },
            Ok((id, (schema, of))) => {
                let mut state = schema.block.empty();
                set(&mut state, "id", Value::String(id));
                let found = ImportedResource {
                    type_name: request.type_name,
                    state: sent(&state, &of),
                    private: Bytes::from_static(PRIVATE),
                    identity: None,
                };
                ImportResourceStateResponse {
                    imported_resources: vec![found],
                    diagnostics: Vec::new(),
                }
            }
        }
    }

    pub(crate) async fn read_data(&self, request: ReadDataSourceRequest) -> ReadDataSourceResponse {
        let found = async {
            let source = self.schemas.data_sources.get(&request.type_name);
            let source = source.ok_or_else(|| problem("no such data source", None))?;
            let of = source.block.implied_type();
            let config = received(request.config.as_ref(), &of)?;
            let found = self.cloud().await.find(&config).await;
            let found = found.map_err(|error| problem(error, None))?;
            let found = found.ok_or_else(|| problem("nothing has this name", Some("name")))?;
            let value = found.get("value").filter(|value| !value.is_null()).cloned();
            let mut found = found;
            set(&mut found, "value", value.unwrap_or_else(|| whole(0)));
            Ok(sent(&found, &of))
        };
        match found.await {
            Ok(state) => ReadDataSourceResponse {
                state,
                ..ReadDataSourceResponse::default()
            },
            Err(diagnostics) => ReadDataSourceResponse {
                diagnostics,
                ..ReadDataSourceResponse::default()
            },
        }
    }
}

/// What the provider gives is not known before it has: the id and the kind of a new disk. A port's protocol is.
fn give_unknown(planned: &mut Value, config: &Value, is_new: bool) {
    if is_new {
        set(planned, "id", Value::Unknown);
    }
    let is_given = |name: &str| config.get(name).is_some_and(|given| !given.is_null());
    if is_new && planned.get("comment").is_some() && !is_given("comment") {
        set(planned, "comment", Value::Unknown);
    }
    let Value::Map(values) = planned else {
        return;
    };
    if let Some(disk) = values.get_mut("disk").filter(|disk| !disk.is_null())
        && disk.get("kind").is_some_and(Value::is_null)
    {
        set(disk, "kind", Value::Unknown);
    }
    if let Some(Value::List(ports)) = values.get_mut("port") {
        for port in ports {
            if port.get("protocol").is_some_and(Value::is_null) {
                set(port, "protocol", Value::String("tcp".to_owned()));
            }
        }
    }
    if let Some(address) = values
        .get_mut("address")
        .filter(|address| !address.is_null())
        && address.get("code").is_some_and(Value::is_null)
    {
        set(address, "code", Value::Unknown);
    }
}

fn is_legacy(type_name: &str) -> bool {
    type_name == OLD || std::env::var_os("REHEARSAL_LEGACY").is_some()
}

fn identity_type() -> Type {
    Type::Object(
        ["name", "stack"]
            .map(|name| (name.to_owned(), Type::String))
            .into(),
    )
}
