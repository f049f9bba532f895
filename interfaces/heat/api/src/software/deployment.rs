//! Handlers for software deployments, which deliver a config to the agent on a server. The agent or
//! a client reports the result by signalling the resource.

use std::time::Duration;

use anneal_client::RequestId;
use anneal_definition::stack_name::deployment_stack_prefix;
use anneal_proto::{codes, v1};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use tonic::Code;

use super::{
    DEPLOYMENT_GROUP_TYPES, DEPLOYMENT_TYPES, SECRET_CONFIG, Software, config, field_or,
    has_secret_config, spec_field, submit_standalone,
};
use crate::{
    advice,
    call::{ApiResult, Call, JsonObject, wrapped_response},
    failure::ApiError,
    formatting::format_time,
    stack::{into_object, submission::SubmitMode},
};

const ENTITY_NAME: &str = "Software Deployment";
/// The fields of a standalone deployment that a client can update.
const UPDATABLE_FIELDS: [&str; 3] = ["config_id", "input_values", "action"];
/// Prefix of the inputs that are added to every software deployment automatically, such as
/// `deploy_action`.
const BUILTIN_INPUT_PREFIX: &str = "deploy_";
const ACTION: &str = "deploy_action";
const STATUS_CODE: &str = "deploy_status_code";
/// Field in which a client explains a deployment's status.
const REASON: &str = "status_reason";
/// Maximum time to wait for a deployment to start or to process a signal. Both normally take far
/// less.
const POLL_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Handles `POST /software_deployments`.
pub(crate) async fn create(call: Call) -> ApiResult {
    let body = call.body()?;
    let Some(server) = body.get("server_id").and_then(Value::as_str) else {
        return Err(ApiError::bad_request(
            "server_id: expected the id of a server",
        ));
    };
    let mut spec = JsonObject::new();
    spec.insert("server_id".to_owned(), server.into());
    merge_into_spec(&call, &body, &mut spec).await?;
    let name = deployment_stack_prefix(server) + RequestId::fresh().as_str();
    let stack = submit_deployment(&call, (&name, SubmitMode::Create), spec).await?;
    let id = super::standalone_id(call.uids, stack);
    let deployment = apply_status(&call, &body, find_deployment(&call, &id).await?).await?;
    wrapped_response(
        "software_deployment",
        deployment.as_deployment(&call).await?,
    )
}

/// Handles `PUT /software_deployments/{id}`.
pub(crate) async fn update(call: Call) -> ApiResult {
    let body = call.body()?;
    let mut deployment = find_deployment(&call, call.path_param("id")).await?;
    let current = deployment.as_deployment(&call).await?;
    let is_changed = |name: &&str| {
        body.get(*name)
            .is_some_and(|item| !item.is_null() && *item != current[*name])
    };
    if UPDATABLE_FIELDS.iter().any(is_changed) || (!has_final_status(&body) && is_changed(&REASON))
    {
        let Some(mut spec) = deployment.spec.clone() else {
            return Err(deployment.managed_by_stack_error());
        };
        merge_into_spec(&call, &body, &mut spec).await?;
        let stack = (&*deployment.stack.name, SubmitMode::Replace);
        submit_deployment(&call, stack, spec).await?;
        deployment = find_deployment(&call, &deployment.id).await?;
    }
    let deployment = apply_status(&call, &body, deployment).await?;
    wrapped_response(
        "software_deployment",
        deployment.as_deployment(&call).await?,
    )
}

/// Returns whether the request reports a final status.
fn has_final_status(body: &JsonObject) -> bool {
    let status = body.get("status").and_then(Value::as_str);
    status.is_some_and(|status| status != "IN_PROGRESS")
}

/// Merges the request `body` into `spec`, the stored fields of a software deployment that was
/// created through the API. If the request has a `config_id`, also copies that config's definition
/// into `spec`.
async fn merge_into_spec(
    call: &Call,
    body: &JsonObject,
    spec: &mut JsonObject,
) -> Result<(), ApiError> {
    if let Some(id) = body.get("config_id").and_then(Value::as_str) {
        let config = config::find_config(call, id).await?;
        let mut definition = config.definition();
        definition.insert("id".to_owned(), id.into());
        if config.resource.attributes.iter().any(|item| item.sensitive) {
            let public = into_object(json!({ "name": definition["name"], SECRET_CONFIG: true }));
            let secret = std::mem::replace(&mut definition, public);
            spec.insert(SECRET_CONFIG.to_owned(), secret.into());
        }
        spec.insert("definition".to_owned(), definition.into());
    }
    for (name, default) in [
        ("config_id", Value::Null),
        ("input_values", json!({})),
        ("action", "CREATE".into()),
        ("definition", json!({ "name": null })),
    ] {
        let previous = field_or(spec, name, default);
        spec.insert(name.to_owned(), field_or(body, name, previous));
    }
    // If the request reports a final status, `apply_status` delivers `status_reason` together with
    // that status. Store the reason here only for other requests.
    let reason = body
        .get(REASON)
        .filter(|_| !has_final_status(body))
        .cloned();
    spec.insert(REASON.to_owned(), reason.unwrap_or_default());
    Ok(())
}

async fn submit_deployment(
    call: &Call,
    stack: (&str, SubmitMode),
    spec: JsonObject,
) -> Result<u64, ApiError> {
    let config = if has_secret_config(&spec) {
        json!({ "get_param": SECRET_CONFIG })
    } else {
        spec_field("definition")
    };
    let properties = json!({
        "server": spec_field("server_id"),
        "config": config,
        "input_values": { "map_merge": [{ ACTION: spec_field("action") }, spec_field("input_values")] },
        "name": { "get_param": [super::SPEC_PARAMETER, "definition", "name"] },
    });
    submit_standalone(call, stack, (DEPLOYMENT_TYPES[0], properties), spec).await
}

async fn find_deployment(call: &Call, id: &str) -> Result<Software, ApiError> {
    call.find_software(id, &DEPLOYMENT_TYPES, ENTITY_NAME).await
}

/// Applies the `status` field of a request to a software deployment.
///
/// `COMPLETE` or `FAILED` is sent to the deployment's resource as a signal, and the function waits
/// until the signal is processed. With `IN_PROGRESS` or no status, the function only waits until
/// the deployment has started.
async fn apply_status(
    call: &Call,
    body: &JsonObject,
    deployment: Software,
) -> Result<Software, ApiError> {
    let failed = match body.get("status").and_then(Value::as_str) {
        Some("COMPLETE") => false,
        Some("FAILED") => true,
        // The deployment has not finished, so there is no result to signal. Wait until the
        // deployment has started and is therefore visible to the agent on the server.
        None | Some("IN_PROGRESS") => return wait_until_started(call, deployment).await,
        Some(other) => {
            let text = format!("status: expected COMPLETE, IN_PROGRESS or FAILED, not {other:?}");
            return Err(ApiError::bad_request(text));
        }
    };
    let mut payload = into_object(field_or(body, "output_values", json!({})));
    let code = field_or(&payload, STATUS_CODE, "0".into());
    if failed && [json!("0"), json!(0)].contains(&code) {
        payload.insert(STATUS_CODE.to_owned(), "1".into());
    }
    if let Some(reason) = body.get(REASON).filter(|reason| !reason.is_null()) {
        payload.insert(REASON.to_owned(), reason.clone());
    }
    let deployment = wait_until_started(call, deployment).await?;
    let request = v1::SignalRequest {
        request_id: RequestId::fresh().as_str().to_owned(),
        namespace: deployment.stack.namespace.clone(),
        stack: deployment.stack.root_name.clone(),
        name: deployment.resource.name.clone(),
        json: Value::from(payload).to_string(),
        ..Default::default()
    };
    call.member.signals().send(request).await?;
    // The signal reopens a deployment that had already ended. Reload the deployment first, or
    // `has_ended` would see the old state and return before the signal is processed.
    let reloaded = find_deployment(call, &deployment.id).await?;
    poll_until(call, reloaded, Software::has_ended).await
}

/// Waits until the deployment awaits a signal or has ended, for at most [`POLL_TIMEOUT`].
async fn wait_until_started(call: &Call, deployment: Software) -> Result<Software, ApiError> {
    let has_begun = |item: &Software| item.resource.awaits_signal || item.has_ended();
    poll_until(call, deployment, has_begun).await
}

/// Polls a deployment until `condition` holds or [`POLL_TIMEOUT`] passes, and returns its latest
/// state.
async fn poll_until(
    call: &Call,
    mut deployment: Software,
    condition: impl Fn(&Software) -> bool,
) -> Result<Software, ApiError> {
    let deadline = Instant::now() + POLL_TIMEOUT;
    while !condition(&deployment) && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        deployment = find_deployment(call, &deployment.id).await?;
    }
    Ok(deployment)
}

/// Handles `GET /software_deployments`.
pub(crate) async fn list(call: Call) -> ApiResult {
    let server = call.query("server_id");
    let mut rendered = Vec::new();
    for deployment in call.list_software(&DEPLOYMENT_TYPES).await? {
        if server.is_none_or(|server| deployment.server() == server) {
            rendered.push(Value::from(deployment.as_deployment(&call).await?));
        }
    }
    wrapped_response("software_deployments", rendered)
}

/// Handles `GET /software_deployments/{id}`.
pub(crate) async fn show(call: Call) -> ApiResult {
    let deployment = find_deployment(&call, call.path_param("id")).await?;
    wrapped_response(
        "software_deployment",
        deployment.as_deployment(&call).await?,
    )
}

/// Handles `DELETE /software_deployments/{id}`.
pub(crate) async fn delete(call: Call) -> ApiResult {
    find_deployment(&call, call.path_param("id"))
        .await?
        .delete(&call)
        .await
}

/// Handles `GET /software_deployments/metadata/{server}`, which lists the configs for the server's
/// agent.
pub(crate) async fn metadata(call: Call) -> ApiResult {
    let types: Vec<&str> = DEPLOYMENT_TYPES
        .iter()
        .chain(&DEPLOYMENT_GROUP_TYPES)
        .copied()
        .collect();
    let deployments = call.list_software(&types).await?;
    let configs = deployments.iter().filter_map(|deployment| {
        let mut config = deployment
            .attribute("deployments")
            .get_mut(call.path_param("server"))?
            .take();
        config["creation_time"] = format_time(deployment.created_ms());
        Some(config)
    });
    let mut configs: Vec<Value> = configs.collect();
    configs.sort_by_key(|config| config["name"].as_str().unwrap_or_default().to_owned());
    wrapped_response("metadata", configs)
}

impl Software {
    fn has_ended(&self) -> bool {
        ["settled", "failed", "on_hold"].contains(&self.resource.phase.as_str())
    }

    /// Returns whether the stack timed out while the deployment was running.
    fn is_cancelled(&self) -> bool {
        let failure = self.resource.failure_detail.as_ref();
        failure.is_some_and(|failure| failure.code == codes::ACTION_ABORTED)
    }

    fn status(&self) -> &'static str {
        match self.resource.change_phase() {
            "settled" => "COMPLETE",
            "failed" | "on_hold" => "FAILED",
            _ if self.is_cancelled() => "FAILED",
            _ => "IN_PROGRESS",
        }
    }

    /// Returns the config sent to the server, or `None` if the deployment has not started.
    pub(super) fn derived_config(&self) -> Option<JsonObject> {
        let Value::Object(by_server) = self.attribute("deployments") else {
            return None;
        };
        by_server
            .into_iter()
            .next()
            .map(|(_, config)| into_object(config))
    }

    fn server(&self) -> String {
        if let Some(spec) = &self.spec {
            return spec["server_id"].as_str().unwrap_or_default().to_owned();
        }
        let by_server = into_object(self.attribute("deployments"));
        by_server.keys().next().cloned().unwrap_or_default()
    }

    async fn as_deployment(&self, call: &Call) -> Result<JsonObject, ApiError> {
        let spec = self.spec.clone().unwrap_or_else(|| self.equivalent_spec());
        // As in Heat, a running deployment reports the outputs of its previous run, if any.
        let (mut outputs, signalled_ms) = self.latest_signal(call).await?;
        let reason = outputs.remove(REASON).filter(|_| self.has_ended());
        let has_outputs = self.has_ended() || !outputs.is_empty();
        let reason = reason.unwrap_or_else(|| match self.status() {
            "COMPLETE" => "Outputs received".into(),
            "FAILED" if self.is_cancelled() => "Deployment cancelled.".into(),
            "FAILED" => advice::for_heat(&self.resource.reason).into(),
            _ => field_or(&spec, REASON, "Deploy data available".into()),
        });
        Ok(into_object(json!({
            "id": self.id,
            "server_id": self.server(),
            "config_id": spec["config_id"],
            "input_values": spec["input_values"],
            "output_values": has_outputs.then_some(outputs),
            "action": spec["action"],
            "status": self.status(),
            "status_reason": reason,
            "creation_time": format_time(self.created_ms()),
            "updated_time": format_time(self.resource.updated_ms.max(signalled_ms)),
        })))
    }

    /// Reconstructs the API request that would create an equivalent software deployment. Used for
    /// deployments that were declared in a template, which have no stored request.
    fn equivalent_spec(&self) -> JsonObject {
        let mut action = Value::from("CREATE");
        let mut values = JsonObject::new();
        let mut config = self.derived_config().unwrap_or_default();
        let inputs = config.get_mut("inputs").and_then(Value::as_array_mut);
        for input in inputs.into_iter().flatten() {
            let name = input["name"].as_str().unwrap_or_default().to_owned();
            let value = input["value"].take();
            match name.strip_prefix(BUILTIN_INPUT_PREFIX) {
                Some("action") => action = value,
                Some(_) => {}
                None => _ = values.insert(name, value),
            }
        }
        into_object(json!({ "config_id": self.id, "input_values": values, "action": action }))
    }

    /// Returns the payload and the timestamp of the latest signal that the deployment received.
    /// Returns `({}, 0)` if no signal has arrived, or if the caller may not read signals.
    async fn latest_signal(&self, call: &Call) -> Result<(JsonObject, u64), ApiError> {
        if self.resource.instance == 0 {
            return Ok(Default::default());
        }
        let request = v1::MetadataRequest {
            stack: Some(self.stack.reference()),
            name: self.resource.name.clone(),
            ..Default::default()
        };
        let reply = match call.member.signals().metadata(request).await {
            Ok(reply) => reply.into_inner(),
            // The deployment may have been deleted since it was listed.
            Err(status) if matches!(status.code(), Code::PermissionDenied | Code::NotFound) => {
                return Ok(Default::default());
            }
            Err(status) => return Err(status.into()),
        };
        let signals: JsonObject = serde_json::from_str(&reply.json).unwrap_or_default();
        // Signals without an explicit id are numbered sequentially, so the highest number is the
        // latest.
        let numbered = signals
            .into_iter()
            .filter_map(|(id, payload)| Some((id.parse::<u64>().ok()?, payload)));
        let last = numbered.max_by_key(|(number, _)| *number);
        let payload = last.map(|(_, payload)| into_object(payload));
        Ok((payload.unwrap_or_default(), reply.changed_ms))
    }
}
