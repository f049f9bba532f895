//! Configs: texts for servers, with their inputs and outputs.

use anneal_client::RequestId;
use serde_json::{Value, json};

use super::{CONFIGS, DEPLOYMENTS, Software, given, part, submit};
use crate::{
    call::{Answer, Call, Object, found},
    failure::Failure,
    stack::{show::object, submission::Extent},
    words::time,
};

const WHAT: &str = "Software Config";
/// What every input and output says, also where nobody has said it.
const ALWAYS: [(&str, &str, Value); 2] = [
    ("inputs", "default", Value::Null),
    ("outputs", "error_output", Value::Bool(false)),
];
/// What makes up a config, beside its name.
const PARTS: [&str; 5] = ["group", "config", "inputs", "outputs", "options"];

/// `POST /software_configs`.
pub(crate) async fn create(call: Call) -> Answer {
    let body = call.body()?;
    let asked = object(json!({
        "name": given(&body, "name", "".into()),
        "group": given(&body, "group", "Heat::Ungrouped".into()),
        "config": given(&body, "config", "".into()),
        "inputs": given(&body, "inputs", json!([])),
        "outputs": given(&body, "outputs", json!([])),
        "options": given(&body, "options", json!({})),
    }));
    let name = format!("software-config-{}", RequestId::fresh().as_str());
    let properties = PARTS.map(|name| (name.to_owned(), part(name)));
    let properties = Value::Object(properties.into_iter().collect());
    let stack = submit(
        &call,
        (&name, Extent::Create),
        (CONFIGS[0], properties),
        asked,
    );
    let id = super::alone(call.uids, stack.await?);
    found("software_config", with_id(&call, &id).await?.as_config())
}

/// The config with an id. That of a deployment is what its server was told.
pub(super) async fn with_id(call: &Call, id: &str) -> Result<Software, Failure> {
    let types: Vec<&str> = CONFIGS.iter().chain(&DEPLOYMENTS).copied().collect();
    call.software_with(id, &types, WHAT).await
}

/// `GET /software_configs`.
pub(crate) async fn list(call: Call) -> Answer {
    let mut configs = call.software(&CONFIGS).await?;
    if let Some(marker) = call.query("marker") {
        let place = configs.iter().position(|config| config.id == marker);
        configs.drain(..place.map_or(configs.len(), |place| place + 1));
    }
    let limit = call.number("limit")?.filter(|limit| *limit > 0);
    let page = configs.iter().take(limit.unwrap_or(usize::MAX));
    let shown = page.map(|config| {
        let mut shown = config.as_config();
        shown.retain(|name, _| name == "group" || !PARTS.contains(&name.as_str()));
        Value::from(shown)
    });
    found("software_configs", shown.collect::<Vec<Value>>())
}

/// `GET /software_configs/{id}`.
pub(crate) async fn show(call: Call) -> Answer {
    let config = with_id(&call, call.name("id")).await?;
    found("software_config", config.as_config())
}

/// `DELETE /software_configs/{id}`.
pub(crate) async fn delete(call: Call) -> Answer {
    let config = call.software_with(call.name("id"), &CONFIGS, WHAT).await?;
    let deployments = call.software(&DEPLOYMENTS).await?;
    let uses = |it: &&Software| {
        it.asked
            .as_ref()
            .is_some_and(|it| it["config_id"] == config.id)
    };
    if let Some(deployment) = deployments.iter().find(uses) {
        let (id, by) = (&config.id, &deployment.id);
        let text = format!("The {WHAT} ({id}) is in use: delete the deployment {by} first.");
        return Err(Failure::bad_request(text));
    }
    config.delete(&call).await
}

impl Software {
    /// Its name, and what it is made up of.
    pub(super) fn definition(&self) -> Object {
        let is_config = CONFIGS.contains(&self.resource.r#type.as_str());
        let definition = match (&self.asked, is_config) {
            (Some(asked), true) => asked.clone(),
            (None, true) => object(self.attribute("definition")),
            (_, false) => self.to_do().unwrap_or_default(),
        };
        let mut made_up = Object::new();
        let name = given(
            &definition,
            "name",
            self.resource.physical_id.clone().into(),
        );
        made_up.insert("name".to_owned(), name);
        for name in PARTS {
            made_up.insert(name.to_owned(), given(&definition, name, Value::Null));
        }
        made_up
    }

    fn as_config(&self) -> Object {
        let mut shown = self.definition();
        for (list, name, absent) in ALWAYS {
            let variables = shown.get_mut(list).and_then(Value::as_array_mut);
            for variable in variables.into_iter().flatten() {
                complete(variable, (name, &absent));
            }
        }
        shown.insert("id".to_owned(), self.id.as_str().into());
        shown.insert("creation_time".to_owned(), time(self.created_ms()));
        shown
    }
}

/// Adds what is left out of an input or output.
fn complete(variable: &mut Value, (name, absent): (&str, &Value)) {
    let Some(variable) = variable.as_object_mut() else {
        return;
    };
    for (name, absent) in [
        ("type", &"String".into()),
        ("description", &Value::Null),
        (name, absent),
    ] {
        let said = variable.entry(name).or_insert(Value::Null);
        if said.is_null() {
            said.clone_from(absent);
        }
    }
}
