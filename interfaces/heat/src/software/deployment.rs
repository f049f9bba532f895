//! Deployments: a config is given to the agent on a server. Whoever tells how that went, the agent or a client, signals the resource.

use std::time::Duration;

use anneal_client::RequestId;
use anneal_proto::v1;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{
    DEPLOYMENTS, GROUPS, SECRET_CONFIG, Software, config, deployments_on, given, has_secret_config,
    part, submit,
};
use crate::{
    call::{Answer, Call, Object, found},
    failure::Failure,
    signal::told,
    stack::{show::object, submission::Extent},
    words::time,
};

const WHAT: &str = "Software Deployment";
/// What a client may change of one that it has made.
const CHANGEABLE: [&str; 3] = ["config_id", "input_values", "action"];
/// What begins the inputs that every deployment has.
const OWN_INPUTS: &str = "deploy_";
const ACTION: &str = "deploy_action";
const STATUS_CODE: &str = "deploy_status_code";
/// What a client says of the end of a deployment, beside its outputs.
const REASON: &str = "status_reason";
/// A deployment has begun, and a signal is heard, long before.
const LONGEST: Duration = Duration::from_secs(10);
const BETWEEN_LOOKS: Duration = Duration::from_millis(20);

/// `POST /software_deployments`.
pub(crate) async fn create(call: Call) -> Answer {
    let body = call.body()?;
    let Some(server) = body.get("server_id").and_then(Value::as_str) else {
        return Err(Failure::bad_request(
            "server_id: expected the id of a server",
        ));
    };
    let mut asked = Object::new();
    asked.insert("server_id".to_owned(), server.into());
    take_over(&call, &body, &mut asked).await?;
    let name = deployments_on(server) + RequestId::fresh().as_str();
    let stack = submit_deployment(&call, (&name, Extent::Create), asked).await?;
    let id = super::alone(call.uids, stack);
    let deployment = end(&call, &body, with_id(&call, &id).await?).await?;
    found(
        "software_deployment",
        deployment.as_deployment(&call).await?,
    )
}

/// `PUT /software_deployments/{id}`.
pub(crate) async fn update(call: Call) -> Answer {
    let body = call.body()?;
    let mut deployment = with_id(&call, call.name("id")).await?;
    let now = deployment.as_deployment(&call).await?;
    let is_new = |name: &&str| {
        body.get(*name)
            .is_some_and(|it| !it.is_null() && *it != now[*name])
    };
    if CHANGEABLE.iter().any(is_new) || (!tells_end(&body) && is_new(&REASON)) {
        let Some(mut asked) = deployment.asked.clone() else {
            return Err(deployment.part_of_stack());
        };
        take_over(&call, &body, &mut asked).await?;
        let stack = (&*deployment.stack.name, Extent::Replace);
        submit_deployment(&call, stack, asked).await?;
        deployment = with_id(&call, &deployment.id).await?;
    }
    let deployment = end(&call, &body, deployment).await?;
    found(
        "software_deployment",
        deployment.as_deployment(&call).await?,
    )
}

/// Whether a client tells how a deployment has ended.
fn tells_end(body: &Object) -> bool {
    let status = body.get("status").and_then(Value::as_str);
    status.is_some_and(|status| status != "IN_PROGRESS")
}

/// Takes over what a client says of a deployment that is its own.
async fn take_over(call: &Call, body: &Object, asked: &mut Object) -> Result<(), Failure> {
    if let Some(id) = body.get("config_id").and_then(Value::as_str) {
        let config = config::with_id(call, id).await?;
        let mut definition = config.definition();
        definition.insert("id".to_owned(), id.into());
        if config.resource.attributes.iter().any(|it| it.sensitive) {
            let public = object(json!({ "name": definition["name"], SECRET_CONFIG: true }));
            let secret = std::mem::replace(&mut definition, public);
            asked.insert(SECRET_CONFIG.to_owned(), secret.into());
        }
        asked.insert("definition".to_owned(), definition.into());
    }
    for (name, absent) in [
        ("config_id", Value::Null),
        ("input_values", json!({})),
        ("action", "CREATE".into()),
        ("definition", json!({ "name": null })),
    ] {
        let before = given(asked, name, absent);
        asked.insert(name.to_owned(), given(body, name, before));
    }
    // That of an end is signalled with it.
    let reason = body.get(REASON).filter(|_| !tells_end(body)).cloned();
    asked.insert(REASON.to_owned(), reason.unwrap_or_default());
    Ok(())
}

async fn submit_deployment(
    call: &Call,
    stack: (&str, Extent),
    asked: Object,
) -> Result<u64, Failure> {
    let config = match has_secret_config(&asked) {
        true => json!({ "get_param": SECRET_CONFIG }),
        false => part("definition"),
    };
    let properties = json!({
        "server": part("server_id"),
        "config": config,
        "input_values": { "map_merge": [{ ACTION: part("action") }, part("input_values")] },
        "name": { "get_param": [super::ASKED, "definition", "name"] },
    });
    submit(call, stack, (DEPLOYMENTS[0], properties), asked).await
}

async fn with_id(call: &Call, id: &str) -> Result<Software, Failure> {
    call.software_with(id, &DEPLOYMENTS, WHAT).await
}

/// Tells a deployment what a client says of its end, if it does, and waits until it has heard.
async fn end(call: &Call, body: &Object, deployment: Software) -> Result<Software, Failure> {
    let failed = match body.get("status").and_then(Value::as_str) {
        Some("COMPLETE") => false,
        Some("FAILED") => true,
        // Its server's agent finds it at once.
        None | Some("IN_PROGRESS") => return begun(call, deployment).await,
        Some(other) => {
            let text = format!("status: expected COMPLETE, IN_PROGRESS or FAILED, not {other:?}");
            return Err(Failure::bad_request(text));
        }
    };
    let mut said = object(given(body, "output_values", json!({})));
    let code = given(&said, STATUS_CODE, "0".into());
    if failed && [json!("0"), json!(0)].contains(&code) {
        said.insert(STATUS_CODE.to_owned(), "1".into());
    }
    if let Some(reason) = body.get(REASON).filter(|reason| !reason.is_null()) {
        said.insert(REASON.to_owned(), reason.clone());
    }
    let deployment = begun(call, deployment).await?;
    let request = v1::SignalRequest {
        request_id: RequestId::fresh().as_str().to_owned(),
        namespace: deployment.stack.namespace.clone(),
        stack: deployment.stack.whole_name.clone(),
        name: deployment.resource.name.clone(),
        json: Value::from(said).to_string(),
        ..Default::default()
    };
    call.member.signals().send(request).await?;
    // Also one that had ended has something to look at now.
    let told = with_id(call, &deployment.id).await?;
    until(call, told, Software::has_ended).await
}

/// The same once there is something to do, or that takes too long.
async fn begun(call: &Call, deployment: Software) -> Result<Software, Failure> {
    let has_begun = |it: &Software| it.resource.awaits_signal || it.has_ended();
    until(call, deployment, has_begun).await
}

/// Looks at a deployment until it is so, or that takes too long.
async fn until(
    call: &Call,
    mut deployment: Software,
    is_so: impl Fn(&Software) -> bool,
) -> Result<Software, Failure> {
    let latest = Instant::now() + LONGEST;
    while !is_so(&deployment) && Instant::now() < latest {
        sleep(BETWEEN_LOOKS).await;
        deployment = with_id(call, &deployment.id).await?;
    }
    Ok(deployment)
}

/// `GET /software_deployments`.
pub(crate) async fn list(call: Call) -> Answer {
    let server = call.query("server_id");
    let mut shown = Vec::new();
    for deployment in call.software(&DEPLOYMENTS).await? {
        if server.is_none_or(|server| deployment.server() == server) {
            shown.push(Value::from(deployment.as_deployment(&call).await?));
        }
    }
    found("software_deployments", shown)
}

/// `GET /software_deployments/{id}`.
pub(crate) async fn show(call: Call) -> Answer {
    let deployment = with_id(&call, call.name("id")).await?;
    found(
        "software_deployment",
        deployment.as_deployment(&call).await?,
    )
}

/// `DELETE /software_deployments/{id}`.
pub(crate) async fn delete(call: Call) -> Answer {
    with_id(&call, call.name("id")).await?.delete(&call).await
}

/// `GET /software_deployments/metadata/{server}`: what the agent there is told.
pub(crate) async fn metadata(call: Call) -> Answer {
    let types: Vec<&str> = DEPLOYMENTS.iter().chain(&GROUPS).copied().collect();
    let deployments = call.software(&types).await?;
    let to_do = deployments.iter().filter_map(|deployment| {
        let mut config = deployment
            .attribute("deployments")
            .get_mut(call.name("server"))?
            .take();
        config["creation_time"] = time(deployment.created_ms());
        Some(config)
    });
    let mut to_do: Vec<Value> = to_do.collect();
    to_do.sort_by_key(|config| config["name"].as_str().unwrap_or_default().to_owned());
    found("metadata", to_do)
}

impl Software {
    fn has_ended(&self) -> bool {
        ["settled", "failed", "on_hold"].contains(&self.resource.phase.as_str())
    }

    fn status(&self) -> &'static str {
        match self.resource.phase.as_str() {
            "settled" => "COMPLETE",
            "failed" | "on_hold" => "FAILED",
            _ => "IN_PROGRESS",
        }
    }

    /// What its server was told, as far as it is that far.
    pub(super) fn to_do(&self) -> Option<Object> {
        let Value::Object(by_server) = self.attribute("deployments") else {
            return None;
        };
        by_server
            .into_iter()
            .next()
            .map(|(_, config)| object(config))
    }

    fn server(&self) -> String {
        if let Some(asked) = &self.asked {
            return asked["server_id"].as_str().unwrap_or_default().to_owned();
        }
        let by_server = object(self.attribute("deployments"));
        by_server.keys().next().cloned().unwrap_or_default()
    }

    async fn as_deployment(&self, call: &Call) -> Result<Object, Failure> {
        let asked = self.asked.clone().unwrap_or_else(|| self.as_if_asked());
        let mut outputs = match self.has_ended() {
            true => self.outputs(call).await?,
            false => Object::new(),
        };
        let reason = outputs.remove(REASON);
        let reason = reason.unwrap_or_else(|| match self.status() {
            "COMPLETE" => "Outputs received".into(),
            "FAILED" => self.resource.reason.as_str().into(),
            _ => given(&asked, REASON, "Deploy data available".into()),
        });
        Ok(object(json!({
            "id": self.id,
            "server_id": self.server(),
            "config_id": asked["config_id"],
            "input_values": asked["input_values"],
            "output_values": outputs,
            "action": asked["action"],
            "status": self.status(),
            "status_reason": reason,
            "creation_time": time(self.created_ms()),
            "updated_time": time(self.resource.updated_ms),
        })))
    }

    /// What a client would have asked for the same.
    fn as_if_asked(&self) -> Object {
        let mut action = Value::from("CREATE");
        let mut values = Object::new();
        let mut to_do = self.to_do().unwrap_or_default();
        let inputs = to_do.get_mut("inputs").and_then(Value::as_array_mut);
        for input in inputs.into_iter().flatten() {
            let name = input["name"].as_str().unwrap_or_default().to_owned();
            let value = input["value"].take();
            match name.strip_prefix(OWN_INPUTS) {
                Some("action") => action = value,
                Some(_) => {}
                None => _ = values.insert(name, value),
            }
        }
        object(json!({ "config_id": self.id, "input_values": values, "action": action }))
    }

    /// What was signalled last. Who may not see that sees none.
    async fn outputs(&self, call: &Call) -> Result<Object, Failure> {
        let told = match told(call, &self.stack, &self.resource.name).await {
            Ok(told) => object(told),
            Err(status) if status.code() == tonic::Code::PermissionDenied => Object::new(),
            Err(status) => return Err(status.into()),
        };
        // Signals are numbered unless they have a name.
        let numbered = told
            .into_iter()
            .filter_map(|(id, said)| Some((id.parse::<u64>().ok()?, said)));
        let last = numbered.max_by_key(|(number, _)| *number);
        Ok(last.map(|(_, said)| object(said)).unwrap_or_default())
    }
}
