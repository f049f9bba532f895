//! Software deployments: publish a config and its input values to the agent on a server, then wait
//! for the agent to signal the result.
//!
//! The pending configs are exposed in the `deployments` attribute. This module does not define how
//! agents fetch them.

mod derive;
mod outcome;

use std::collections::BTreeMap;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use self::derive::{DeployAction, DeploymentSpec, action_of};
use self::outcome::{evaluate_signals, has_failed, is_complete};
use super::{id_of, imported_id, last_reported_state, mark_internal};
use crate::call::CallContext;
use crate::compare::{Comparison, PropertyDigests};
use crate::failure::Failure;
use crate::path::PropertyPath;
use crate::provider::Provider;
use crate::read_values::{from_private, given, to_private};
use crate::request::{
    Applied, ApplyRequest, Diagnostic, ImportRequest, LookUpRequest, ObjectState, Observed, Plan,
    PlanRequest, ReadRequest, Signal, Values,
};
use crate::schema::{AttributeSchema, Kind, OnChange, PropertySchema, TypeSchema};
use crate::signal_token::signal_token;

const SOFTWARE: &str = "OS::Heat::SoftwareDeployment";
const STRUCTURED: &str = "OS::Heat::StructuredDeployment";
const SOFTWARE_GROUP: &str = "OS::Heat::SoftwareDeploymentGroup";
const STRUCTURED_GROUP: &str = "OS::Heat::StructuredDeploymentGroup";
const TRANSPORT: &str = "signal_transport";
const NO_SIGNAL: &str = "NO_SIGNAL";
/// The attribute that maps each server id to the config that its agent should run.
const DEPLOYMENTS: &str = "deployments";

/// The provider of `OS::Heat::SoftwareDeployment` and related types.
pub struct DeploymentProvider {
    schemas: Vec<TypeSchema>,
}

impl Default for DeploymentProvider {
    fn default() -> Self {
        let types = [SOFTWARE, STRUCTURED, SOFTWARE_GROUP, STRUCTURED_GROUP];
        Self {
            schemas: types.map(schema).into(),
        }
    }
}

fn is_group(type_name: &str) -> bool {
    type_name.ends_with("Group")
}

fn is_structured(type_name: &str) -> bool {
    type_name.contains("Structured")
}

fn schema(type_name: &str) -> TypeSchema {
    let mut schema = TypeSchema::new(
        type_name,
        "Sends a config to the agent on a server and waits for the agent to signal the result.",
    );
    let mut properties = vec![
        PropertySchema::new(
            "config",
            &[Kind::Any],
            "The config to deploy: `get_resource` of a SoftwareConfig or a related type.",
        )
        .whole("definition"),
        match is_group(type_name) {
            true => {
                PropertySchema::new("servers", &[Kind::Map], "The ids of the servers, by name.")
            }
            false => PropertySchema::new("server", &[Kind::String], "The id of the server.")
                .on_change(OnChange::Replace),
        }
        .required(),
        PropertySchema::new(
            "name",
            &[Kind::String],
            "The deployment name shown to the agent.",
        ),
        PropertySchema::new(
            "input_values",
            &[Kind::Map],
            "The values of the config's inputs, by name.",
        ),
        PropertySchema::new(
            "actions",
            &[Kind::List],
            "The lifecycle actions that trigger the deployment.",
        )
        .default(json!(["CREATE", "UPDATE"])),
        PropertySchema::new(
            TRANSPORT,
            &[Kind::String],
            "How the agent signals the result. Every value except NO_SIGNAL uses a signal URL.",
        )
        .default("CFN_SIGNAL")
        .words(&["CFN_SIGNAL", "TEMP_URL_SIGNAL", "HEAT_SIGNAL", NO_SIGNAL])
        .on_change(OnChange::Replace),
    ];
    if is_structured(type_name) {
        properties.extend([
            PropertySchema::new(
                "input_key",
                &[Kind::String],
                "The key that marks an input reference in the config.",
            )
            .default("get_input"),
            PropertySchema::new(
                "input_values_validate",
                &[Kind::String],
                "With STRICT, a referenced input without a value is an error.",
            )
            .default("LAX")
            .words(&["LAX", "STRICT"]),
        ]);
    }
    schema.properties = properties;
    let plural = if is_group(type_name) { "s" } else { "" };
    let results = [
        ("deploy_stdout", "The standard output of the deployment."),
        ("deploy_stderr", "The standard error of the deployment."),
        ("deploy_status_code", "The exit code of the deployment."),
    ];
    let kind = if is_group(type_name) {
        Kind::Map
    } else {
        Kind::String
    };
    schema.attributes = results
        .map(|(name, text)| AttributeSchema::new(&format!("{name}{plural}"), kind, text))
        .into();
    let to_do = "The config that each agent should run, by server id.";
    schema
        .attributes
        .push(AttributeSchema::new(DEPLOYMENTS, Kind::Map, to_do).secret());
    // The outputs declared by the config also become attributes.
    schema.any_attribute = true;
    schema.takes_signals = true;
    schema.known_elsewhere = true;
    mark_internal(&mut schema);
    schema
}

/// The state of a deployment, stored as private data between calls.
#[derive(Clone, Serialize, Deserialize)]
struct DeploymentState {
    made_of: PropertyDigests,
    token: String,
    base: String,
    /// The config assigned to each server, by server name. A deployment to a single server uses the
    /// empty name.
    to_do: Map<String, Value>,
    /// The fencing token at which each server's config was issued. Signals with lower numbers refer
    /// to an earlier config.
    since: BTreeMap<String, u64>,
    servers: Map<String, Value>,
    outputs: Vec<Value>,
}

impl DeploymentState {
    fn to_object(&self, physical_id: String, mut attributes: Values) -> ObjectState {
        let to_do = self.to_do.iter().filter_map(|(name, config)| {
            let server = self.servers.get(name)?.as_str()?;
            Some((server.to_owned(), config.clone()))
        });
        attributes.insert(DEPLOYMENTS.to_owned(), Value::Object(to_do.collect()));
        attributes.insert("signal_token".to_owned(), self.token.clone().into());
        ObjectState {
            physical_id,
            attributes,
            secret_attributes: vec!["signal_token".to_owned()],
            private: to_private(self),
            ..ObjectState::default()
        }
    }
}

fn servers(type_name: &str, properties: &Values) -> Result<Map<String, Value>, Failure> {
    let missing = || Failure::refused("the deployment does not specify a server");
    if is_group(type_name) {
        let servers = given(properties, "servers").and_then(Value::as_object);
        return servers.cloned().ok_or_else(missing);
    }
    let server = given(properties, "server").cloned().ok_or_else(missing)?;
    Ok([(String::new(), server)].into_iter().collect())
}

impl DeploymentProvider {
    fn schema(&self, type_name: &str) -> &TypeSchema {
        let mut schemas = self.schemas.iter();
        let schema = schemas.find(|schema| schema.name == type_name);
        schema.unwrap_or(&self.schemas[0])
    }

    /// Publishes a config for each server and waits for signals, unless the transport is
    /// `NO_SIGNAL`. Servers whose config is unchanged are not redeployed.
    fn deploy(
        &self,
        ctx: &CallContext,
        (type_name, properties): (&str, &Values),
        before: Option<&PreviousDeployment<'_>>,
        physical_id: String,
    ) -> Result<Applied, Failure> {
        let known = before.map(|before| before.state);
        let generate = || (signal_token(ctx), ctx.signal_url.to_string());
        let (token, base) = known.map_or_else(generate, |it| (it.token.clone(), it.base.clone()));
        let mut state = DeploymentState {
            made_of: PropertyDigests::of(properties),
            token,
            base,
            to_do: Map::new(),
            since: BTreeMap::new(),
            servers: servers(type_name, properties)?,
            outputs: known.map_or_else(Vec::new, |known| known.outputs.clone()),
        };
        let config_template = DeploymentSpec::parse(ctx, properties, is_structured(type_name))?;
        let actions = given(properties, "actions").and_then(Value::as_array);
        for (name, server) in &state.servers {
            let earlier = before.filter(|before| before.state.servers.get(name) == Some(server));
            let action = earlier.map_or(DeployAction::Create, |before| before.next_action(name));
            let is_first = earlier.is_none();
            let is_wanted =
                actions.is_none_or(|actions| actions.iter().any(|it| it == action.as_str()));
            let earlier = earlier
                .filter(|before| before.is_ok(name) && (before.only_servers_changed || !is_wanted));
            let (to_do, since) = match earlier {
                Some(PreviousDeployment { state, .. }) => {
                    (state.to_do.get(name).cloned(), state.since.get(name))
                }
                None if is_wanted => {
                    state.outputs.clone_from(&config_template.outputs);
                    let to_do = config_template.server_config(
                        ctx,
                        (action, is_first),
                        (&state.token, &state.base),
                        (name, server),
                    );
                    (Some(to_do), Some(&ctx.fencing_token))
                }
                None => (None, None),
            };
            state.to_do.extend(to_do.map(|to_do| (name.clone(), to_do)));
            state
                .since
                .extend(since.map(|since| (name.clone(), *since)));
        }
        let transport = given(properties, TRANSPORT).and_then(Value::as_str);
        if state.to_do.is_empty() || transport == Some(NO_SIGNAL) {
            return Ok(Applied::Done(state.to_object(physical_id, Values::new())));
        }
        // Earlier signals still count for servers that were not redeployed.
        let signals = before.and_then(|before| before.signals);
        evaluate_completion(signals.unwrap_or_default(), &state, type_name, physical_id)
    }
}

/// The state of a deployment before an update.
struct PreviousDeployment<'a> {
    state: &'a DeploymentState,
    /// The signals received so far. `None` if the deployment is not waiting for signals.
    signals: Option<&'a [Signal]>,
    /// Whether the deployment completed without a failure.
    is_done: bool,
    /// Whether `servers` is the only changed property.
    only_servers_changed: bool,
    is_group: bool,
}

impl PreviousDeployment<'_> {
    /// Returns `true` unless the server's deployment has failed. A pending deployment counts as OK.
    fn is_ok(&self, name: &str) -> bool {
        match (self.state.to_do.contains_key(name), self.signals) {
            (false, _) => true,
            (true, Some(signals)) => !has_failed(signals, self.state, name, self.is_group),
            (true, None) => self.is_done,
        }
    }

    /// Returns the action for the server's next deployment. A failed deployment is retried with its
    /// original action.
    fn next_action(&self, name: &str) -> DeployAction {
        match self.state.to_do.get(name).filter(|_| !self.is_ok(name)) {
            Some(to_do) => action_of(to_do),
            None => DeployAction::Update,
        }
    }
}

/// Returns `Done` if all servers have signalled success, and `Waits` while signals are outstanding.
fn evaluate_completion(
    signals: &[Signal],
    state: &DeploymentState,
    type_name: &str,
    physical_id: String,
) -> Result<Applied, Failure> {
    Ok(
        match evaluate_signals(signals, state, is_group(type_name))? {
            Some(attributes) => Applied::Done(state.to_object(physical_id, attributes)),
            None => Applied::Waits {
                made: state.to_object(physical_id, Values::new()),
                longest: None,
            },
        },
    )
}

#[async_trait]
impl Provider for DeploymentProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    async fn validate(
        &self,
        type_name: &str,
        properties: &Values,
        unknown: &[PropertyPath],
    ) -> Vec<Diagnostic> {
        let mut diagnostics = self.schema(type_name).check(properties, unknown);
        let actions = properties.get("actions").and_then(Value::as_array);
        for (index, action) in actions.into_iter().flatten().enumerate() {
            let message = match action.as_str() {
                Some("CREATE" | "UPDATE") => continue,
                Some("DELETE" | "SUSPEND" | "RESUME") => {
                    "deployments only support the CREATE and UPDATE actions"
                }
                _ => "expected CREATE or UPDATE",
            };
            diagnostics.push(Diagnostic {
                path: PropertyPath::property("actions").index(index),
                message: format!("{action}: {message}"),
            });
        }
        diagnostics
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<Plan, Failure> {
        let Some(prior) = request.prior else {
            return Ok(Plan::create());
        };
        let schema = self.schema(request.type_name);
        let mut comparison = Comparison::new(&request);
        if let Some(state) = from_private::<DeploymentState>(prior.private) {
            comparison.recorded(&state.made_of, schema, request.properties, |name| {
                schema.effect_of_change(name)
            });
        }
        Ok(comparison.into_plan())
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        let type_name = request.type_name();
        let (prior, properties, received) = match request {
            ApplyRequest::Delete { .. } => return Ok(Applied::Deleted),
            ApplyRequest::Create { properties, .. } => {
                return self.deploy(ctx, (type_name, properties), None, id_of(ctx, None));
            }
            ApplyRequest::Update {
                prior,
                properties,
                heard: received,
                ..
            } => (prior, properties, received),
        };
        let physical_id = id_of(ctx, Some(prior));
        let target = (type_name, properties);
        let Some(state) = from_private::<DeploymentState>(prior.private) else {
            return self.deploy(ctx, target, None, physical_id);
        };
        let schema = self.schema(type_name);
        let because = state
            .made_of
            .changes_forcing_replacement(schema, properties);
        if !because.is_empty() {
            return Ok(Applied::NeedsReplace { because });
        }
        let changed = state.made_of.changed(schema, properties);
        let signals = received.map(|received| received.signals);
        if let Some(signals) = signals.filter(|_| changed.is_empty()) {
            return evaluate_completion(signals, &state, type_name, physical_id);
        }
        let is_no_signal = given(properties, TRANSPORT).and_then(Value::as_str) == Some(NO_SIGNAL);
        let is_done =
            is_no_signal || state.to_do.is_empty() || prior.attributes.is_some_and(is_complete);
        if is_done && changed.is_empty() {
            let attributes = prior.attributes.cloned().unwrap_or_default();
            return Ok(Applied::Done(state.to_object(physical_id, attributes)));
        }
        let before = PreviousDeployment {
            state: &state,
            signals,
            is_done,
            only_servers_changed: !changed.is_empty()
                && changed.iter().all(|path| path.top() == Some("servers")),
            is_group: is_group(type_name),
        };
        self.deploy(ctx, target, Some(&before), physical_id)
    }

    async fn read(
        &self,
        _ctx: &CallContext,
        request: ReadRequest<'_>,
    ) -> Result<Observed, Failure> {
        Ok(last_reported_state(request, None))
    }

    async fn look_up(
        &self,
        _ctx: &CallContext,
        _request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        Ok(None)
    }

    /// Imports the deployment as completed. The agents run no config until the properties change.
    async fn import(
        &self,
        ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        let state = DeploymentState {
            made_of: PropertyDigests::of(request.properties),
            token: signal_token(ctx),
            base: ctx.signal_url.to_string(),
            to_do: Map::new(),
            since: BTreeMap::new(),
            servers: servers(request.type_name, request.properties)?,
            outputs: Vec::new(),
        };
        Ok(state.to_object(imported_id(ctx, &request), Values::new()))
    }
}
