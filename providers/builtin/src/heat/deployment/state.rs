//! The stored state of a deployment, and the attributes that expose the state to agents.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::derive::{DeployAction, DeploymentSpec, SERVER_ID, config_text, declared};
use super::schema::is_group;
use crate::heat::single_attribute;
use anneal_provider_core::agent::{DEPLOYMENTS, RUNS_ON_SUSPEND};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::PropertyDigests;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::read_values::{given, to_private};
use anneal_provider_core::request::{ObjectState, Values};
use anneal_provider_core::signal_token::signal_token;

const SIGNAL_TOKEN: &str = "signal_token";

/// A single execution of a software deployment: the configs published for the servers' agents to
/// run. The maps are keyed by server name, which is empty for a single-server deployment.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Run {
    #[serde(rename = "to_do")]
    pub(super) configs: Map<String, Value>,
    /// For each server, the fencing token of the call that published its current config. Any signal
    /// that arrives later has a `number` above that token. Other signals belong to an earlier
    /// config, and are ignored.
    pub(super) since: BTreeMap<String, u64>,
    /// The outputs that the config declares.
    pub(super) outputs: Vec<Value>,
}

/// An execution of a software deployment for `SUSPEND`, `RESUME` or `DELETE`.
///
/// The servers' outputs from this execution are not stored as attributes. Changed attributes would
/// update or replace the resources that depend on the deployment.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct LifecycleRun {
    pub(super) action: DeployAction,
    pub(super) run: Run,
    pub(super) is_complete: bool,
}

/// The state of a deployment, stored as private data between calls.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct DeploymentState {
    #[serde(rename = "made_of")]
    applied: PropertyDigests,
    token: String,
    #[serde(rename = "base")]
    signal_url: String,
    /// The server ids, by name.
    pub(super) servers: Map<String, Value>,
    /// The configs that were last published to the servers for a `CREATE` or `UPDATE` action.
    #[serde(flatten)]
    pub(super) run: Run,
    /// The configs that the servers must run for a `SUSPEND`, `RESUME` or `DELETE`. While this
    /// field is set, the servers' agents receive these configs instead of the earlier configs in
    /// `run`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) lifecycle: Option<LifecycleRun>,
    /// The config that the servers run when the deployment is deleted. Stored in advance, because a
    /// delete request does not include the resource's properties.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) on_delete: Option<DeploymentSpec>,
    #[serde(default)]
    pub(super) runs_on_suspend: bool,
    #[serde(default)]
    pub(super) is_suspended: bool,
}

impl DeploymentState {
    /// Creates the state of a deployment that has not published a config to any server yet. The
    /// signal token, the signal URL and the suspended flag are copied from `previous`.
    pub(super) fn new(
        ctx: &CallContext,
        (type_name, properties): (&str, &Values),
        spec: &DeploymentSpec,
        previous: Option<&Self>,
    ) -> Result<Self, Failure> {
        Ok(Self {
            applied: PropertyDigests::of(&declared(properties)),
            token: previous.map_or_else(|| signal_token(ctx), |it| it.token.clone()),
            signal_url: previous
                .map_or_else(|| ctx.signal_url.to_string(), |it| it.signal_url.clone()),
            servers: servers(type_name, properties)?,
            run: Run::default(),
            lifecycle: None,
            on_delete: spec.runs_on(DeployAction::Delete).then(|| spec.clone()),
            runs_on_suspend: spec.runs_on(DeployAction::Suspend),
            is_suspended: previous.is_some_and(|it| it.is_suspended),
        })
    }

    /// Returns the digests of the last applied properties, for comparison with `declared`.
    ///
    /// In nested templates, earlier releases set the `config` property to just the script text,
    /// whereas it now holds the full definition. That alone must not count as a change. So if the
    /// stored digest matches the script text in `declared`, `config` is reported as unchanged.
    pub(super) fn applied_for(&self, declared: &Values) -> PropertyDigests {
        let mut applied = self.applied.clone();
        if let Some(text) = given(declared, "config").and_then(config_text) {
            applied.record("config", &single_attribute("config", text.into()));
            if applied == self.applied {
                applied.record("config", declared)
            } else {
                applied.clone_from(&self.applied)
            }
        }
        applied
    }

    /// Returns the signal token and the base of the signal URL.
    pub(super) fn signal_address(&self) -> (&str, &str) {
        (&self.token, &self.signal_url)
    }

    /// Builds the deployment's state for the engine to store. Its attributes are `results`, the
    /// outputs that the servers have reported, plus the configs that the servers' agents should
    /// fetch.
    pub(super) fn to_object(&self, physical_id: String, results: Values) -> ObjectState {
        let run = self.lifecycle.as_ref().map_or(&self.run, |it| &it.run);
        let configs = run.configs.iter().filter_map(|(name, config)| {
            let server = self.servers.get(name)?.as_str()?;
            Some((server.to_owned(), config.clone()))
        });
        let mut attributes = results;
        attributes.insert(DEPLOYMENTS.to_owned(), Value::Object(configs.collect()));
        attributes.insert(SIGNAL_TOKEN.to_owned(), self.token.clone().into());
        // A single-server deployment stores its server under the key `""`. Expose the server's id
        // as an attribute. The cluster uses that attribute to find a server's deployments, even
        // across stacks.
        if let Some(server) = self.servers.get("") {
            attributes.insert(SERVER_ID.to_owned(), server.clone());
        }
        if self.runs_on_suspend {
            attributes.insert(RUNS_ON_SUSPEND.to_owned(), true.into())
        } else {
            attributes.remove(RUNS_ON_SUSPEND)
        };
        ObjectState {
            physical_id,
            attributes,
            secret_attributes: vec![SIGNAL_TOKEN.to_owned()],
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
