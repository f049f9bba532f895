//! Builds the config that an agent receives, including the input values and the signal URL. Results
//! are evaluated in the `outcome` module.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value, json};

use crate::call::CallContext;
use crate::failure::Failure;
use crate::name::physical_name;
use crate::read_values::{digest, given, optional_text};
use crate::request::Values;
use crate::signal_token::SIGNAL_PATH;
use crate::value::as_text;

/// Length of a config id. Agents use the id to skip configs that they have already run.
const ID_CHARACTERS: usize = 32;

/// The input that holds the lifecycle action.
const ACTION: &str = "deploy_action";

/// The lifecycle action that triggered a deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DeployAction {
    Create,
    Update,
}

impl DeployAction {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Create => "CREATE",
            Self::Update => "UPDATE",
        }
    }
}

/// Returns the lifecycle action recorded in a server's config.
pub(super) fn action_of(server_config: &Value) -> DeployAction {
    let mut inputs = server_config["inputs"].as_array().into_iter().flatten();
    let is_update =
        |input: &Value| input["name"] == ACTION && input["value"] == DeployAction::Update.as_str();
    match inputs.any(is_update) {
        true => DeployAction::Update,
        false => DeployAction::Create,
    }
}

/// The part of a deployment's config that is the same for all servers.
pub(super) struct DeploymentSpec {
    name: String,
    config: Map<String, Value>,
    body: Value,
    inputs: Vec<Value>,
    /// The outputs that the configuration declares.
    pub(super) outputs: Vec<Value>,
}

impl DeploymentSpec {
    pub(super) fn parse(
        ctx: &CallContext,
        properties: &Values,
        structured: bool,
    ) -> Result<Self, Failure> {
        let config = match given(properties, "config") {
            Some(Value::Object(config)) => config.clone(),
            // `config` is an inline script instead of a config definition.
            Some(other) => [("config".to_owned(), other.clone())].into_iter().collect(),
            None => Map::new(),
        };
        let list = |name: &str| {
            let items = config.get(name).and_then(Value::as_array);
            items.cloned().unwrap_or_default()
        };
        let values = given(properties, "input_values").and_then(Value::as_object);
        let values = values.cloned().unwrap_or_default();
        let inputs = inputs(list("inputs"), &values);
        let body = config.get("config").cloned().unwrap_or_else(|| "".into());
        Ok(Self {
            name: optional_text(properties, "name")?.unwrap_or_else(|| physical_name(ctx)),
            body: match structured {
                true => substitute_inputs(body, properties, &inputs)?,
                false => body,
            },
            inputs,
            outputs: list("outputs"),
            config,
        })
    }

    /// Builds the config for a single server. `is_first` is set for the server's first deployment.
    /// `signals` holds the signal token and the base URL.
    pub(super) fn server_config(
        &self,
        ctx: &CallContext,
        (action, is_first): (DeployAction, bool),
        signals: (&str, &str),
        server: (&str, &Value),
    ) -> Value {
        // Each action needs a new id, because an agent runs each id only once.
        let seed = format!("{} {} {}", ctx.idempotency_key, ctx.fencing_token, server.0);
        let id = self
            .config
            .get("id")
            .filter(|id| is_first && id.is_string());
        let id = id.cloned();
        let id = id.unwrap_or_else(|| digest(seed.as_bytes())[..ID_CHARACTERS].into());
        let standard = standard_inputs(ctx, action, signals, server);
        let inputs = merge_standard_inputs(self.inputs.clone(), standard);
        let setting = |name: &str| self.config.get(name).cloned();
        json!({
            "id": id,
            "name": self.name,
            "group": setting("group").unwrap_or_else(|| "Heat::Ungrouped".into()),
            "config": self.body,
            "inputs": inputs,
            "outputs": self.outputs,
            "options": setting("options").unwrap_or_else(|| json!({})),
        })
    }
}

/// Returns the declared inputs with their values, followed by values that have no declaration.
fn inputs(declared: Vec<Value>, values: &Values) -> Vec<Value> {
    let name_of = |input: &Value| input["name"].as_str().unwrap_or_default().to_owned();
    let undeclared = values.keys().filter(|name| {
        let mut declared = declared.iter();
        !declared.any(|input| name_of(input) == **name)
    });
    let undeclared: Vec<Value> = undeclared
        .map(|name| json!({"name": name, "type": "String"}))
        .collect();
    let mut all: Vec<Value> = declared.into_iter().chain(undeclared).collect();
    for input in &mut all {
        let given = values.get(&name_of(input)).or(input.get("value"));
        let value = given.or(input.get("default")).cloned();
        let value = value.unwrap_or_default();
        if let Value::Object(input) = input {
            input.insert("value".to_owned(), value);
        }
    }
    all
}

/// Merges the standard `deploy_*` inputs into `inputs`, overwriting existing values except
/// `deploy_action`. A config built for a specific server may already contain these inputs, with
/// signal settings for another endpoint.
fn merge_standard_inputs(mut inputs: Vec<Value>, mut standard: Vec<Value>) -> Vec<Value> {
    let has = |inputs: &[Value], name: &Value| inputs.iter().any(|input| input["name"] == *name);
    standard.retain(|input| input["name"] != ACTION || !has(&inputs, &input["name"]));
    inputs.retain(|input| !has(&standard, &input["name"]));
    inputs.extend(standard);
    inputs
}

/// Returns the standard `deploy_*` inputs that every deployment receives.
fn standard_inputs(
    ctx: &CallContext,
    action: DeployAction,
    (token, base): (&str, &str),
    (server_name, server): (&str, &Value),
) -> Vec<Value> {
    // In a group, the signal id identifies the server. Server names may contain any character, so
    // encode them.
    let id = match server_name {
        "" => String::new(),
        name => format!(".{}", utf8_percent_encode(name, NON_ALPHANUMERIC)),
    };
    let inputs = [
        (
            "deploy_server_id",
            "ID of the server being deployed to",
            server.clone(),
        ),
        (
            ACTION,
            "Name of the current action being deployed",
            action.as_str().into(),
        ),
        (
            "deploy_stack_id",
            "ID of the stack this deployment belongs to",
            (&*ctx.stack).into(),
        ),
        (
            "deploy_resource_name",
            "Name of this deployment resource in the stack",
            (&*ctx.resource).into(),
        ),
        (
            "deploy_signal_transport",
            "How the server should signal to heat with the deployment output values.",
            "CFN_SIGNAL".into(),
        ),
        (
            "deploy_signal_id",
            "ID of signal to use for signaling output values",
            format!("{base}{SIGNAL_PATH}/{token}{id}").into(),
        ),
        (
            "deploy_signal_verb",
            "HTTP verb to use for signaling output values",
            "POST".into(),
        ),
    ];
    let input = |(name, description, value): (&str, &str, Value)| json!({"name": name, "description": description, "type": "String", "value": value});
    inputs.map(input).into()
}

/// Replaces the input references in a structured config with their values.
fn substitute_inputs(body: Value, properties: &Values, inputs: &[Value]) -> Result<Value, Failure> {
    let key = optional_text(properties, "input_key")?.unwrap_or_else(|| "get_input".to_owned());
    let strict =
        given(properties, "input_values_validate").and_then(Value::as_str) == Some("STRICT");
    substitute(body, &key, strict, inputs)
}

fn substitute(value: Value, key: &str, strict: bool, inputs: &[Value]) -> Result<Value, Failure> {
    Ok(match value {
        Value::Object(entries) => {
            if let (1, Some(name)) = (entries.len(), entries.get(key).and_then(as_text)) {
                let input = inputs.iter().find(|input| input["name"] == *name);
                let value = input.and_then(|input| input.get("value")).cloned();
                let value = value.unwrap_or_default();
                return match strict && value.is_null() {
                    true => Err(Failure::refused(format!("the input {name} has no value"))),
                    false => Ok(value),
                };
            }
            let filled = entries
                .into_iter()
                .map(|(name, value)| Ok((name, substitute(value, key, strict, inputs)?)));
            Value::Object(filled.collect::<Result<_, Failure>>()?)
        }
        Value::Array(items) => {
            let filled = items
                .into_iter()
                .map(|item| substitute(item, key, strict, inputs));
            Value::Array(filled.collect::<Result<_, _>>()?)
        }
        plain => plain,
    })
}
