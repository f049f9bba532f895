//! What the agent on a server is told: the configuration, the values of its inputs, and where to signal. Knows nothing of what comes
//! of it.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value, json};

use crate::call::CallContext;
use crate::failure::Failure;
use crate::name::physical_name;
use crate::read_values::{digest, given, optional_text};
use crate::request::Values;
use crate::signal_token::SIGNAL_PATH;
use crate::value::as_text;

/// Characters of the id under which an agent knows what it has done already.
const ID_CHARACTERS: usize = 32;

/// The input that says why something is deployed.
const ACTION: &str = "deploy_action";

/// Why something is deployed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Create,
    Update,
}

impl Action {
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Create => "CREATE",
            Self::Update => "UPDATE",
        }
    }
}

/// The action for which a server was told to do this.
pub(super) fn action_of(to_do: &Value) -> Action {
    let mut inputs = to_do["inputs"].as_array().into_iter().flatten();
    let is_update =
        |input: &Value| input["name"] == ACTION && input["value"] == Action::Update.word();
    match inputs.any(is_update) {
        true => Action::Update,
        false => Action::Create,
    }
}

/// What all servers are told alike.
pub(super) struct Told {
    name: String,
    config: Map<String, Value>,
    body: Value,
    inputs: Vec<Value>,
    /// The outputs that the configuration declares.
    pub(super) outputs: Vec<Value>,
}

impl Told {
    pub(super) fn of(
        ctx: &CallContext,
        properties: &Values,
        structured: bool,
    ) -> Result<Self, Failure> {
        let config = match given(properties, "config") {
            Some(Value::Object(config)) => config.clone(),
            // A text of its own.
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
                true => filled(body, properties, &inputs)?,
                false => body,
            },
            inputs,
            outputs: list("outputs"),
            config,
        })
    }

    /// What a server has to do. `is_first`: it had nothing to do before. `signals`: the token and the address to signal with.
    pub(super) fn to_do(
        &self,
        ctx: &CallContext,
        (action, is_first): (Action, bool),
        signals: (&str, &str),
        server: (&str, &Value),
    ) -> Value {
        // Another one for each action: an agent does each id once.
        let seed = format!("{} {} {}", ctx.idempotency_key, ctx.fencing_token, server.0);
        let id = self
            .config
            .get("id")
            .filter(|id| is_first && id.is_string());
        let id = id.cloned();
        let id = id.unwrap_or_else(|| digest(seed.as_bytes())[..ID_CHARACTERS].into());
        let own = own_inputs(ctx, action, signals, server);
        let inputs = with_own(self.inputs.clone(), own);
        let said = |name: &str| self.config.get(name).cloned();
        json!({
            "id": id,
            "name": self.name,
            "group": said("group").unwrap_or_else(|| "Heat::Ungrouped".into()),
            "config": self.body,
            "inputs": inputs,
            "outputs": self.outputs,
            "options": said("options").unwrap_or_else(|| json!({})),
        })
    }
}

/// The declared ones with their values, and those that were given all the same.
fn inputs(declared: Vec<Value>, values: &Values) -> Vec<Value> {
    let named = |input: &Value| input["name"].as_str().unwrap_or_default().to_owned();
    let undeclared = values.keys().filter(|name| {
        let mut declared = declared.iter();
        !declared.any(|input| named(input) == **name)
    });
    let undeclared: Vec<Value> = undeclared
        .map(|name| json!({"name": name, "type": "String"}))
        .collect();
    let mut all: Vec<Value> = declared.into_iter().chain(undeclared).collect();
    for input in &mut all {
        let given = values.get(&named(input)).or(input.get("value"));
        let value = given.or(input.get("default")).cloned();
        let value = value.unwrap_or_default();
        if let Value::Object(input) = input {
            input.insert("value".to_owned(), value);
        }
    }
    all
}

/// Whoever makes a configuration for one server may have put in what every deployment is told. Where that says how to signal, it is
/// of another place than this one.
fn with_own(mut inputs: Vec<Value>, mut own: Vec<Value>) -> Vec<Value> {
    let has = |inputs: &[Value], name: &Value| inputs.iter().any(|input| input["name"] == *name);
    own.retain(|input| input["name"] != ACTION || !has(&inputs, &input["name"]));
    inputs.retain(|input| !has(&own, &input["name"]));
    inputs.extend(own);
    inputs
}

/// What every deployment is told.
fn own_inputs(
    ctx: &CallContext,
    action: Action,
    (token, base): (&str, &str),
    (server_name, server): (&str, &Value),
) -> Vec<Value> {
    // In a group the signal says by its id which server it is of. Such a name may have any characters.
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
            action.word().into(),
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

/// A structured configuration with the values of its inputs in their places.
fn filled(body: Value, properties: &Values, inputs: &[Value]) -> Result<Value, Failure> {
    let key = optional_text(properties, "input_key")?.unwrap_or_else(|| "get_input".to_owned());
    let strict =
        given(properties, "input_values_validate").and_then(Value::as_str) == Some("STRICT");
    put(body, &key, strict, inputs)
}

fn put(value: Value, key: &str, strict: bool, inputs: &[Value]) -> Result<Value, Failure> {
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
                .map(|(name, value)| Ok((name, put(value, key, strict, inputs)?)));
            Value::Object(filled.collect::<Result<_, Failure>>()?)
        }
        Value::Array(items) => {
            let filled = items.into_iter().map(|item| put(item, key, strict, inputs));
            Value::Array(filled.collect::<Result<_, _>>()?)
        }
        plain => plain,
    })
}
