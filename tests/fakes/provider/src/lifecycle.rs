//! The test provider's resource lifecycle: plan, apply, read, list and import.

use anneal_terraform::schema::{ProviderSchema, Schema};
use anneal_terraform::value::{Type, Value, ValueExt as _};
use anneal_terraform::wire::{
    ApplyResourceChangeRequest, ApplyResourceChangeResponse, AttributePath, ConfigureRequest,
    Deferred, Diagnostic, DiagnosticsResponse, DynamicValue, ImportResourceStateRequest,
    ImportResourceStateResponse, ImportedResource, ListResourceEvent, ListResourceRequest,
    MoveResourceStateRequest, MoveResourceStateResponse, PlanResourceChangeRequest,
    PlanResourceChangeResponse, ReadDataSourceRequest, ReadDataSourceResponse, ReadResourceRequest,
    ReadResourceResponse, ResourceIdentityData, Selector, Severity, Step,
    UpgradeResourceStateRequest, UpgradeResourceStateResponse, ValidateConfigRequest,
};
use bytes::Bytes;
use tokio::sync::RwLock;

use crate::cloud::CloudClient;
use crate::extensions::default_comment;
use crate::fault::{
    Fault, Operation, active_fault, crash, distort_read, forces_replacement, mode, wait,
    wait_unless_stopped,
};
use crate::identity::{self, identity_type};
use crate::objects::{null, number, resolve_unknowns, set, text};
use crate::schemas::{LEGACY_TYPE, THING};
use crate::upload;

/// Opaque `private` bytes that the provider returns with a state. Anneal must store them and pass
/// them back in later requests.
const STATE_PRIVATE: &[u8] = b"of a rehearsal";
/// Opaque `private` bytes that the provider returns with a plan. Anneal must pass them back in the
/// apply request.
const PLAN_PRIVATE: &[u8] = b"of a plan";
/// Largest `value` that passes validation.
const VALUE_MAX: u64 = 1_000_000;

pub(crate) struct Provider {
    pub(crate) schemas: ProviderSchema,
    cloud: RwLock<CloudClient>,
}

fn error_diagnostic(summary: impl Into<String>, attribute: Option<&str>) -> Vec<Diagnostic> {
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

/// Encodes a value for a response. Panics on a type mismatch, which would be a bug because the
/// provider builds these values from its own schema.
fn encode(value: &Value, ty: &Type) -> Option<DynamicValue> {
    Some(value.to_wire(ty).expect("value does not match its type"))
}

type ProviderResult<T> = Result<T, Vec<Diagnostic>>;

/// Decodes a value from a request. An absent value is an error, rather than null, because an absent
/// value would crash real providers built with Terraform's legacy SDK.
fn decode(wire: Option<&DynamicValue>, ty: &Type) -> ProviderResult<Value> {
    let wire = Some(wire.ok_or_else(|| {
        error_diagnostic("missing value: expected at least an encoded null", None)
    })?);
    Value::from_wire(wire, ty).map_err(|error| error_diagnostic(error.to_string(), None))
}

impl Provider {
    pub(crate) fn new(schemas: ProviderSchema) -> Self {
        let cloud = RwLock::default();
        Self { schemas, cloud }
    }

    fn schema(&self, type_name: &str) -> ProviderResult<(&Schema, Type)> {
        let schema = self.schemas.resources.get(type_name);
        let schema =
            schema.ok_or_else(|| error_diagnostic(format!("unknown type {type_name}"), None))?;
        Ok((schema, schema.block.implied_type()))
    }

    async fn cloud(&self) -> CloudClient {
        self.cloud.read().await.clone()
    }

    pub(crate) async fn configure(&self, request: ConfigureRequest) -> DiagnosticsResponse {
        let ty = self.schemas.config.block.implied_type();
        let diagnostics = match decode(request.config.as_ref(), &ty) {
            Err(diagnostics) => diagnostics,
            Ok(config) if text(&config, "token") == Some("wrong") => {
                error_diagnostic("the token is wrong", Some("token"))
            }
            Ok(config) if text(&config, "region") == Some("nowhere") => {
                error_diagnostic("unknown region", Some("region"))
            }
            Ok(config) => {
                let default = std::env::var("REHEARSAL_ENDPOINT").unwrap_or_default();
                let url = text(&config, "endpoint").unwrap_or(&default);
                *self.cloud.write().await = CloudClient::new(url, text(&config, "token"));
                Vec::new()
            }
        };
        DiagnosticsResponse { diagnostics }
    }

    pub(crate) fn validate(&self, request: &ValidateConfigRequest) -> DiagnosticsResponse {
        let check = || {
            let (_, ty) = self.schema(&request.type_name)?;
            let config = decode(request.config.as_ref(), &ty)?;
            let capabilities = request.client_capabilities.as_ref();
            if text(&config, "password").is_some()
                && !capabilities.is_some_and(|it| it.write_only_attributes_allowed)
            {
                return Err(error_diagnostic(
                    "the client does not support write-only attributes",
                    Some("password"),
                ));
            }
            Ok(match number(&config, "value") {
                Some(value) if value > VALUE_MAX => {
                    error_diagnostic(format!("{value} is more than {VALUE_MAX}"), Some("value"))
                }
                _ if text(&config, "comment") == Some("deprecated") => vec![Diagnostic {
                    severity: Severity::Warning.into(),
                    summary: "this comment is deprecated".to_owned(),
                    detail: "Write another comment.".to_owned(),
                    attribute: Some(path("comment")),
                }],
                _ => Vec::new(),
            })
        };
        let diagnostics = check().unwrap_or_else(|diagnostics: Vec<_>| diagnostics);
        DiagnosticsResponse { diagnostics }
    }

    /// Upgrades a stored state. Version 0 stored `name` as `title`, and version 2 sets `comment`.
    pub(crate) fn upgrade(
        &self,
        request: &UpgradeResourceStateRequest,
    ) -> UpgradeResourceStateResponse {
        let upgrade = || {
            let (schema, ty) = self.schema(&request.type_name)?;
            let stored = request.raw_state.clone().unwrap_or_default().json;
            let to_diagnostic = |error: String| error_diagnostic(error, None);
            let mut json: serde_json::Value = serde_json::from_slice(&stored)
                .map_err(|error| to_diagnostic(error.to_string()))?;
            if let Some(title) = json.as_object_mut().and_then(|state| state.remove("title")) {
                json["name"] = title;
            }
            if (request.version, schema.version) == (1, 2) || mode() == "normalize" {
                json["comment"] = "upgraded".into();
            }
            let state = Value::from_state(json.to_string().as_bytes(), &ty);
            let state = state.map_err(|error| to_diagnostic(error.to_string()))?;
            let is_lost = mode() == "null_upgrade";
            Ok(encode(&if is_lost { null() } else { state }, &ty))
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

    /// Handles `MoveResourceState`, which moves an object to another resource type. The target type
    /// must have every attribute of the source that is neither null nor empty. The JSON of an
    /// `input` becomes the `comment`.
    pub(crate) fn move_state(
        &self,
        request: MoveResourceStateRequest,
    ) -> MoveResourceStateResponse {
        let mut source = request.source_state.unwrap_or_default();
        if let Ok(serde_json::Value::Object(mut state)) = serde_json::from_slice(&source.json) {
            state.retain(|_, value| !value.is_null() && value != "");
            if let Some(input) = state.remove("input") {
                state.insert("comment".to_owned(), input.to_string().into());
            }
            source.json = serde_json::Value::Object(state).to_string().into();
        }
        let upgraded = self.upgrade(&UpgradeResourceStateRequest {
            type_name: request.target_type_name,
            version: request.source_schema_version,
            raw_state: Some(source),
        });
        MoveResourceStateResponse {
            target_state: upgraded.upgraded_state,
            diagnostics: upgraded.diagnostics,
            target_private: request.source_private,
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
            let (_, ty) = self.schema(&request.type_name)?;
            let state = decode(request.current_state.as_ref(), &ty)?;
            if state.is_null() {
                return Ok(encode(&state, &ty));
            }
            let id = text(&state, "id").unwrap_or_default();
            let remote = self.cloud().await.read(id, &state).await;
            let mut remote = remote.map_err(|error| error_diagnostic(error, None))?;
            if let Some(remote) = &mut remote {
                distort_read(remote, id, &mode);
            }
            Ok(encode(&remote.unwrap_or_else(null), &ty))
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
        log_trace("planning");
        let mut lacks_prerequisite = false;
        let mut plan = || {
            let (_, ty) = self.schema(&request.type_name)?;
            let prior = decode(request.prior_state.as_ref(), &ty)?;
            let config = decode(request.config.as_ref(), &ty)?;
            let mut planned = decode(request.proposed_new_state.as_ref(), &ty)?;
            if !prior.is_null() && request.prior_private != STATE_PRIVATE {
                return Err(error_diagnostic(
                    "the state's private data is missing",
                    None,
                ));
            }
            if !prior.is_null() {
                check_identity(request.prior_identity.as_ref())?;
            }
            if planned.is_null() || mode() == "null_plan" {
                return Ok((null(), Vec::new(), ty));
            }
            if mode() == "needs_password" && text(&config, "password").is_none() {
                return Err(error_diagnostic("a password is required", Some("password")));
            }
            if text(&planned, "fault") == Some("fail_with_partial_state@update")
                && !prior.is_null()
                && prior.get("secret") != planned.get("secret")
            {
                return Ok((planned, vec![path("secret")], ty));
            }
            if prior.is_null() && text(&planned, "fault") == Some("reject_create") {
                return Err(error_diagnostic(
                    "rehearsed: cannot plan a new object",
                    None,
                ));
            }
            let needed = text(&planned, "comment").and_then(|it| it.strip_prefix("needs="));
            if needed.is_some_and(|file| !std::path::Path::new(file).exists()) {
                lacks_prerequisite = true;
                return Err(error_diagnostic(
                    "rehearsed: the kind is not registered",
                    None,
                ));
            }
            let moves = prior.get("place") != planned.get("place");
            let replaces = !prior.is_null() && (moves || forces_replacement(&planned));
            if request.type_name == LEGACY_TYPE {
                // Imitate Terraform's legacy plugin SDK, which turns a null string into an empty
                // string.
                if planned.get("note").is_some_and(Value::is_null) {
                    set(&mut planned, "note", Value::string(""));
                }
            } else if prior.is_null() || sends_password(&config, &prior, &planned) {
                set(&mut planned, "password_length", Value::dynamic());
            }
            if request.type_name == THING {
                set(&mut planned, "password", null());
            }
            plan_computed(&mut planned, &config, prior.is_null());
            upload::plan_comment(&mut planned);
            if let Some(comment) = default_comment(request.provider_meta.as_ref())
                && planned.part("comment").is_unknown()
            {
                set(&mut planned, "comment", comment);
            }
            if mode() == "rename_in_plan" {
                set(&mut planned, "name", Value::string("another"));
            }
            Ok((
                planned,
                if replaces {
                    vec![path(if moves { "place" } else { "value" })]
                } else {
                    Vec::new()
                },
                ty,
            ))
        };
        match plan() {
            Ok((planned, requires_replace, ty)) => PlanResourceChangeResponse {
                planned_state: encode(&planned, &ty),
                requires_replace,
                planned_private: PLAN_PRIVATE.into(),
                legacy_type_system: is_legacy(&request.type_name),
                ..PlanResourceChangeResponse::default()
            },
            Err(_)
                if lacks_prerequisite
                    && (request.client_capabilities.iter()).any(|it| it.deferral_allowed) =>
            {
                PlanResourceChangeResponse {
                    deferred: Some(Deferred::default()),
                    ..PlanResourceChangeResponse::default()
                }
            }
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
        log_trace("applying");
        let (new_state, diagnostics) = match self.try_apply(&request).await {
            Ok(response) => response,
            // The change was not applied, so return the prior state.
            Err(diagnostics) => (request.prior_state, diagnostics),
        };
        ApplyResourceChangeResponse {
            new_state,
            private: STATE_PRIVATE.into(),
            diagnostics,
            legacy_type_system: is_legacy(&request.type_name),
            new_identity: identity::current(),
        }
    }

    async fn try_apply(
        &self,
        request: &ApplyResourceChangeRequest,
    ) -> ProviderResult<(Option<DynamicValue>, Vec<Diagnostic>)> {
        let (_, ty) = self.schema(&request.type_name)?;
        let prior = decode(request.prior_state.as_ref(), &ty)?;
        let config = decode(request.config.as_ref(), &ty)?;
        let mut state = decode(request.planned_state.as_ref(), &ty)?;
        let (operation, object) = match (prior.is_null(), state.is_null()) {
            (true, _) => (Operation::Create, &state),
            (false, false) => (Operation::Update, &state),
            (false, true) => (Operation::Delete, &prior),
        };
        if operation != Operation::Delete && request.planned_private != PLAN_PRIVATE {
            return Err(error_diagnostic("the plan's private data is missing", None));
        }
        if operation != Operation::Create {
            check_identity(request.planned_identity.as_ref())?;
        }
        let fault = active_fault(object, operation).await;
        match fault {
            Some(Fault::FailBefore) => {
                return Err(error_diagnostic("rehearsed: nothing was done", None));
            }
            Some(Fault::NameTaken) => {
                return Err(error_diagnostic("EntityAlreadyExists: choose a name", None));
            }
            Some(Fault::Poll) if state.is_null() && !wait_unless_stopped(&prior).await => {
                return Err(error_diagnostic("stopped", None));
            }
            Some(Fault::CrashBefore) => crash(),
            Some(Fault::FailWithPlan) => {
                return Ok((
                    encode(&state, &ty),
                    error_diagnostic("rehearsed: upload failed", None),
                ));
            }
            Some(Fault::FailWithPartialState) => {
                let mut partial = prior.clone();
                set(&mut partial, "secret", null());
                return Ok((
                    encode(&partial, &ty),
                    error_diagnostic("rehearsed: upload failed", None),
                ));
            }
            Some(Fault::Ignore) => return Ok((encode(&prior, &ty), Vec::new())),
            _ => {}
        }
        let id = self.apply_to_cloud(operation, &prior, object).await?;
        if operation != Operation::Delete {
            set(&mut state, "id", Value::string(id));
            if let Some(password) = text(&config, "password") {
                set(
                    &mut state,
                    "password_length",
                    Value::number(password.len() as u64),
                );
            }
            state = resolve_unknowns(&state);
        }
        let mut diagnostics = Vec::new();
        if [&prior, &state]
            .map(|object| text(object, "comment"))
            .contains(&Some("warn"))
        {
            let password = text(&config, "password").unwrap_or("none");
            diagnostics.push(Diagnostic {
                severity: Severity::Warning.into(),
                summary: format!("weak password: {password}"),
                ..Diagnostic::default()
            });
        }
        match fault {
            Some(Fault::CrashAfter) => crash(),
            Some(Fault::Hang) if operation == Operation::Delete => wait(&prior).await,
            Some(Fault::Hang) => wait(&state).await,
            Some(Fault::Poll) if !state.is_null() && !wait_unless_stopped(&state).await => {
                diagnostics.extend(error_diagnostic("stopped", None));
            }
            Some(Fault::FailAfter) => {
                diagnostics.extend(error_diagnostic("rehearsed: it was done", None));
            }
            Some(Fault::LeaveUnknown) => set(&mut state, "comment", Value::dynamic()),
            Some(Fault::ReturnNull) => state = null(),
            Some(Fault::Inconsistent) => {
                set(&mut state, "name", Value::string("another"));
            }
            _ => {}
        }
        Ok((encode(&state, &ty), diagnostics))
    }

    /// Applies the operation to the cloud and returns the object's ID.
    async fn apply_to_cloud(
        &self,
        operation: Operation,
        prior: &Value,
        object: &Value,
    ) -> ProviderResult<String> {
        let cloud = self.cloud().await;
        let id = text(prior, "id").unwrap_or_default().to_owned();
        let result = match operation {
            Operation::Create => cloud.create(object).await,
            Operation::Update => match cloud.update(&id, object).await {
                Ok(false) => Err(format!("{id} is gone")),
                result => result.map(|_| id),
            },
            Operation::Delete => cloud.delete(&id, object).await.map(|()| id),
        };
        result.map_err(|error| error_diagnostic(error, None))
    }

    /// Resolves an identity to an object ID. Returns a nonexistent ID if no object matches.
    async fn resolve_identity(&self, identity: &ResourceIdentityData) -> ProviderResult<String> {
        let ty = identity_type();
        let identity = decode(identity.identity_data.as_ref(), &ty)?;
        self.find_id(&identity).await
    }

    async fn find_id(&self, identity: &Value) -> ProviderResult<String> {
        let found = self.cloud().await.find(identity).await;
        let found = found.map_err(|error| error_diagnostic(error, None))?;
        let id = found.as_ref().and_then(|found| text(found, "id"));
        Ok(id.unwrap_or("nobody's").to_owned())
    }

    pub(crate) async fn list(&self, request: &ListResourceRequest) -> Vec<ListResourceEvent> {
        let listed = async {
            let (schema, ty) = self.schema(&request.type_name)?;
            let all = self.cloud().await.list(&schema.block.empty()).await;
            let event = |state: &Value| {
                let part = |name: &str| {
                    (
                        name.to_owned(),
                        state.get(name).cloned().unwrap_or_else(null),
                    )
                };
                let identity = Value::object(["name", "stack"].map(part));
                ListResourceEvent {
                    identity: Some(ResourceIdentityData {
                        identity_data: encode(&identity, &identity_type()),
                    }),
                    resource_object: encode(state, &ty).filter(|_| request.include_resource_object),
                    diagnostics: Vec::new(),
                }
            };
            Ok(all
                .map_err(|error| error_diagnostic(error, None))?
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
            _ if mode() == "crash_import" => crash(),
            _ if mode() == "reject_import" => {
                Err(error_diagnostic("ExpiredToken: log in again", None))
            }
            Some(identity) => self.resolve_identity(identity).await,
            None if std::env::var("REHEARSAL_IDENTITY").is_ok_and(|setting| setting == "name") => {
                let named = [("name".to_owned(), Value::string(request.id))];
                self.find_id(&Value::object(named)).await
            }
            None => Ok(request.id),
        };
        match id.and_then(|id| Ok((id, self.schema(&request.type_name)?))) {
            Err(diagnostics) => ImportResourceStateResponse {
                diagnostics,
                ..ImportResourceStateResponse::default()
            },
            Ok((id, (schema, ty))) => {
                let mut state = schema.block.empty();
                set(&mut state, "id", Value::string(id));
                let found = ImportedResource {
                    type_name: request.type_name,
                    state: encode(&state, &ty),
                    private: Bytes::from_static(STATE_PRIVATE),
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
            let source = source.ok_or_else(|| error_diagnostic("no such data source", None))?;
            let ty = source.block.implied_type();
            let config = decode(request.config.as_ref(), &ty)?;
            let found = self.cloud().await.find(&config).await;
            let found = found.map_err(|error| error_diagnostic(error, None))?;
            let found =
                found.ok_or_else(|| error_diagnostic("no object has this name", Some("name")))?;
            let value = found.get("value").filter(|value| !value.is_null()).cloned();
            let mut found = found;
            set(
                &mut found,
                "value",
                value.unwrap_or_else(|| Value::number(0)),
            );
            Ok(encode(&found, &ty))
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

/// Returns whether an update sends the write-only `password` argument to the cloud.
///
/// By default, a configured password is always sent. Real providers send a write-only argument only
/// when a companion version argument changes. The modes `keep_password` and `needs_password`
/// imitate them, with `value` as the version.
fn sends_password(config: &Value, prior: &Value, planned: &Value) -> bool {
    !config.get("password").is_none_or(Value::is_null)
        && (!mode().ends_with("_password") || prior.get("value") != planned.get("value"))
}

/// Fills in the computed attributes of a plan. A new object's `id` and a disk's unset `kind` stay
/// unknown until apply, while a port's `protocol` gets its default.
fn plan_computed(planned: &mut Value, config: &Value, is_new: bool) {
    if is_new {
        set(planned, "id", Value::dynamic());
    }
    let is_configured = |name: &str| {
        config
            .get(name)
            .is_some_and(|configured| !configured.is_null())
    };
    if is_new && planned.get("comment").is_some() && !is_configured("comment") {
        set(planned, "comment", Value::dynamic());
    }
    for (name, unset) in [("disk", "kind"), ("address", "code")] {
        let mut object = planned.part(name).clone();
        if object.get(unset).is_some_and(Value::is_null) {
            set(&mut object, unset, Value::unknown(Type::String));
            set(planned, name, object);
        }
    }
    if let Some(ports) = planned.get("port") {
        let ports = ports.map_children(|_, port| {
            let mut port = port.clone();
            if port.get("protocol").is_some_and(Value::is_null) {
                set(&mut port, "protocol", Value::string("tcp"));
            }
            port
        });
        set(planned, "port", ports);
    }
}

/// Logs like the plugin SDK, if the host has asked for traces.
fn log_trace(message: &str) {
    if std::env::var("TF_LOG_SDK").is_ok_and(|level| level == "trace") {
        eprintln!(r#"{{"@level":"trace","@message":"{message}"}}"#);
    }
}

fn is_legacy(type_name: &str) -> bool {
    type_name == LEGACY_TYPE || std::env::var_os("REHEARSAL_LEGACY").is_some()
}

fn check_identity(sent: Option<&ResourceIdentityData>) -> ProviderResult<()> {
    if sent == identity::current().as_ref() {
        Ok(())
    } else {
        Err(error_diagnostic(
            "the identity is missing or outdated",
            None,
        ))
    }
}
