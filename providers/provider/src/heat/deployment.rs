//! Deployments: a configuration is given to the agent on a server, with values for its inputs, and the agent signals what came of it.
//! Knows nothing of how agents fetch what is theirs: they find it under the attribute `deployments`.

mod derive;
mod outcome;

use std::collections::BTreeMap;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use self::derive::{Action, Told, action_of};
use self::outcome::{has_ended, has_failed, judge};
use super::{as_reported, id_elsewhere, id_of, without_outside};
use crate::call::CallContext;
use crate::compare::{Comparison, Recorded};
use crate::failure::Failure;
use crate::path::PropertyPath;
use crate::provider::Provider;
use crate::read_values::{from_private, given, to_private};
use crate::request::{
    Applied, ApplyRequest, Diagnostic, ImportRequest, LookUpRequest, Made, Observed, Plan,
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
/// Under which attribute a deployment says what there is to do, by the id of the server.
const DEPLOYMENTS: &str = "deployments";

/// The provider of deployments.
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
        "Gives a configuration to the agent on a server, and waits until that has signalled what came of it.",
    );
    let mut properties = vec![
        PropertySchema::new(
            "config",
            &[Kind::Any],
            "What is to be deployed: `get_resource` of a SoftwareConfig or its kin.",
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
        PropertySchema::new("name", &[Kind::String], "The name that the agent sees."),
        PropertySchema::new(
            "input_values",
            &[Kind::Map],
            "Values for its inputs, by name.",
        ),
        PropertySchema::new("actions", &[Kind::List], "When it is deployed.")
            .default(json!(["CREATE", "UPDATE"])),
        PropertySchema::new(
            TRANSPORT,
            &[Kind::String],
            "How the agent signals. Without NO_SIGNAL it does so at a URL, whichever is said.",
        )
        .default("CFN_SIGNAL")
        .words(&["CFN_SIGNAL", "TEMP_URL_SIGNAL", "HEAT_SIGNAL", NO_SIGNAL])
        .on_change(OnChange::Replace),
    ];
    if is_structured(type_name) {
        properties.extend([
            PropertySchema::new("input_key", &[Kind::String], "What stands for an input.")
                .default("get_input"),
            PropertySchema::new(
                "input_values_validate",
                &[Kind::String],
                "STRICT: an input without a value is an error.",
            )
            .default("LAX")
            .words(&["LAX", "STRICT"]),
        ]);
    }
    schema.properties = properties;
    let plural = if is_group(type_name) { "s" } else { "" };
    let told = [
        ("deploy_stdout", "What it has printed."),
        ("deploy_stderr", "What it has printed as errors."),
        ("deploy_status_code", "How it has ended."),
    ];
    let kind = if is_group(type_name) {
        Kind::Map
    } else {
        Kind::String
    };
    schema.attributes = told
        .map(|(name, text)| AttributeSchema::new(&format!("{name}{plural}"), kind, text))
        .into();
    let to_do = "What the agents have to do, by the id of the server.";
    schema
        .attributes
        .push(AttributeSchema::new(DEPLOYMENTS, Kind::Map, to_do).secret());
    // The outputs of its configuration.
    schema.any_attribute = true;
    schema.takes_signals = true;
    schema.known_elsewhere = true;
    without_outside(&mut schema);
    schema
}

/// What is known of a deployment between its calls.
#[derive(Clone, Serialize, Deserialize)]
struct Kept {
    made_of: Recorded,
    token: String,
    base: String,
    /// What each server has to do, by its name; alone it has none.
    to_do: Map<String, Value>,
    /// Signals of a server with smaller numbers are about what it had to do before.
    since: BTreeMap<String, u64>,
    servers: Map<String, Value>,
    outputs: Vec<Value>,
}

impl Kept {
    fn made(&self, physical_id: String, mut attributes: Values) -> Made {
        let to_do = self.to_do.iter().filter_map(|(name, config)| {
            let server = self.servers.get(name)?.as_str()?;
            Some((server.to_owned(), config.clone()))
        });
        attributes.insert(DEPLOYMENTS.to_owned(), Value::Object(to_do.collect()));
        attributes.insert("signal_token".to_owned(), self.token.clone().into());
        Made {
            physical_id,
            attributes,
            secret_attributes: vec!["signal_token".to_owned()],
            private: to_private(self),
            ..Made::default()
        }
    }
}

fn servers(type_name: &str, properties: &Values) -> Result<Map<String, Value>, Failure> {
    let wrong = || Failure::refused("it names no server");
    if is_group(type_name) {
        let servers = given(properties, "servers").and_then(Value::as_object);
        return servers.cloned().ok_or_else(wrong);
    }
    let server = given(properties, "server").cloned().ok_or_else(wrong)?;
    Ok([(String::new(), server)].into_iter().collect())
}

impl DeploymentProvider {
    fn schema(&self, type_name: &str) -> &TypeSchema {
        let mut schemas = self.schemas.iter();
        let schema = schemas.find(|schema| schema.name == type_name);
        schema.unwrap_or(&self.schemas[0])
    }

    /// Tells the agents, and waits for them unless nobody is to. Servers that have nothing else to do than before are left alone.
    fn begin(
        &self,
        ctx: &CallContext,
        (type_name, properties): (&str, &Values),
        before: Option<&Before<'_>>,
        physical_id: String,
    ) -> Result<Applied, Failure> {
        let known = before.map(|before| before.kept);
        let drawn = || (signal_token(ctx), ctx.signal_url.to_string());
        let (token, base) = known.map_or_else(drawn, |it| (it.token.clone(), it.base.clone()));
        let mut kept = Kept {
            made_of: Recorded::of(properties),
            token,
            base,
            to_do: Map::new(),
            since: BTreeMap::new(),
            servers: servers(type_name, properties)?,
            outputs: known.map_or_else(Vec::new, |known| known.outputs.clone()),
        };
        let told = Told::of(ctx, properties, is_structured(type_name))?;
        let actions = given(properties, "actions").and_then(Value::as_array);
        for (name, server) in &kept.servers {
            let earlier = before.filter(|before| before.kept.servers.get(name) == Some(server));
            let action = earlier.map_or(Action::Create, |before| before.next_action(name));
            let is_first = earlier.is_none();
            let is_wanted =
                actions.is_none_or(|actions| actions.iter().any(|it| it == action.word()));
            let earlier = earlier
                .filter(|before| before.is_well(name) && (before.is_said_again || !is_wanted));
            let (to_do, since) = match earlier {
                Some(Before { kept, .. }) => (kept.to_do.get(name).cloned(), kept.since.get(name)),
                None if is_wanted => {
                    kept.outputs.clone_from(&told.outputs);
                    let to_do = told.to_do(
                        ctx,
                        (action, is_first),
                        (&kept.token, &kept.base),
                        (name, server),
                    );
                    (Some(to_do), Some(&ctx.fencing_token))
                }
                None => (None, None),
            };
            kept.to_do.extend(to_do.map(|to_do| (name.clone(), to_do)));
            kept.since.extend(since.map(|since| (name.clone(), *since)));
        }
        let transport = given(properties, TRANSPORT).and_then(Value::as_str);
        if kept.to_do.is_empty() || transport == Some(NO_SIGNAL) {
            return Ok(Applied::Done(kept.made(physical_id, Values::new())));
        }
        // Signals that came before are shown again to whoever waits.
        let signals = before.and_then(|before| before.signals);
        conclude(signals.unwrap_or_default(), &kept, type_name, physical_id)
    }
}

/// What there is before an update.
struct Before<'a> {
    kept: &'a Kept,
    /// What servers have signalled; none: it does not wait for them.
    signals: Option<&'a [Signal]>,
    /// All of them have signalled, and nothing had failed.
    is_done: bool,
    /// Nothing has changed but which servers there are.
    is_said_again: bool,
    group: bool,
}

impl Before<'_> {
    /// Whether a server has done what it had to, or is still to do it.
    fn is_well(&self, name: &str) -> bool {
        match (self.kept.to_do.contains_key(name), self.signals) {
            (false, _) => true,
            (true, Some(signals)) => !has_failed(signals, self.kept, name, self.group),
            (true, None) => self.is_done,
        }
    }

    /// What has failed is done again as what it was.
    fn next_action(&self, name: &str) -> Action {
        match self.kept.to_do.get(name).filter(|_| !self.is_well(name)) {
            Some(to_do) => action_of(to_do),
            None => Action::Update,
        }
    }
}

/// The end of a deployment, if all servers have signalled.
fn conclude(
    signals: &[Signal],
    kept: &Kept,
    type_name: &str,
    physical_id: String,
) -> Result<Applied, Failure> {
    Ok(match judge(signals, kept, is_group(type_name))? {
        Some(attributes) => Applied::Done(kept.made(physical_id, attributes)),
        None => Applied::Waits {
            made: kept.made(physical_id, Values::new()),
            longest: None,
        },
    })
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
        let mut found = self.schema(type_name).check(properties, unknown);
        let actions = properties.get("actions").and_then(Value::as_array);
        for (index, action) in actions.into_iter().flatten().enumerate() {
            let message = match action.as_str() {
                Some("CREATE" | "UPDATE") => continue,
                Some("DELETE" | "SUSPEND" | "RESUME") => {
                    "a deployment is made and changed here, and nothing more: expected CREATE, UPDATE"
                }
                _ => "expected CREATE or UPDATE",
            };
            found.push(Diagnostic {
                path: PropertyPath::property("actions").index(index),
                message: format!("{action}: {message}"),
            });
        }
        found
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<Plan, Failure> {
        let Some(prior) = request.prior else {
            return Ok(Plan::create());
        };
        let schema = self.schema(request.type_name);
        let mut compared = Comparison::new(&request);
        if let Some(kept) = from_private::<Kept>(prior.private) {
            compared.recorded(&kept.made_of, schema, request.properties, |name| {
                schema.change_of(name)
            });
        }
        Ok(compared.into_plan())
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        let type_name = request.type_name();
        let (prior, properties, heard) = match request {
            ApplyRequest::Delete { .. } => return Ok(Applied::Deleted),
            ApplyRequest::Create { properties, .. } => {
                return self.begin(ctx, (type_name, properties), None, id_of(ctx, None));
            }
            ApplyRequest::Update {
                prior,
                properties,
                heard,
                ..
            } => (prior, properties, heard),
        };
        let physical_id = id_of(ctx, Some(prior));
        let asked = (type_name, properties);
        let Some(kept) = from_private::<Kept>(prior.private) else {
            return self.begin(ctx, asked, None, physical_id);
        };
        let schema = self.schema(type_name);
        let because = kept.made_of.replaced(schema, properties);
        if !because.is_empty() {
            return Ok(Applied::NeedsReplace { because });
        }
        let changed = kept.made_of.changed(schema, properties);
        let signals = heard.map(|heard| heard.signals);
        if let Some(signals) = signals.filter(|_| changed.is_empty()) {
            return conclude(signals, &kept, type_name, physical_id);
        }
        let is_no_signal = given(properties, TRANSPORT).and_then(Value::as_str) == Some(NO_SIGNAL);
        let is_done =
            is_no_signal || kept.to_do.is_empty() || prior.attributes.is_some_and(has_ended);
        if is_done && changed.is_empty() {
            let attributes = prior.attributes.cloned().unwrap_or_default();
            return Ok(Applied::Done(kept.made(physical_id, attributes)));
        }
        let before = Before {
            kept: &kept,
            signals,
            is_done,
            is_said_again: !changed.is_empty()
                && changed.iter().all(|path| path.top() == Some("servers")),
            group: is_group(type_name),
        };
        self.begin(ctx, asked, Some(&before), physical_id)
    }

    async fn read(
        &self,
        _ctx: &CallContext,
        request: ReadRequest<'_>,
    ) -> Result<Observed, Failure> {
        Ok(as_reported(request, None))
    }

    async fn look_up(
        &self,
        _ctx: &CallContext,
        _request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        Ok(None)
    }

    /// Elsewhere it was done: nothing is, until it is to be otherwise.
    async fn import(&self, ctx: &CallContext, request: ImportRequest<'_>) -> Result<Made, Failure> {
        let kept = Kept {
            made_of: Recorded::of(request.properties),
            token: signal_token(ctx),
            base: ctx.signal_url.to_string(),
            to_do: Map::new(),
            since: BTreeMap::new(),
            servers: servers(request.type_name, request.properties)?,
            outputs: Vec::new(),
        };
        Ok(kept.made(id_elsewhere(ctx, &request), Values::new()))
    }
}
