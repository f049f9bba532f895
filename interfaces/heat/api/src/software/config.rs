//! Handlers for software configs. A software config is a script or document that is deployed to a
//! server, and declares its inputs and outputs.

use anneal_client::RequestId;
use serde_json::{Value, json};

use super::{CONFIG_TYPES, DEPLOYMENT_TYPES, Software, field_or, spec_field, submit_standalone};
use crate::{
    call::{ApiResult, Call, JsonObject, wrapped_response},
    failure::ApiError,
    formatting::format_time,
    stack::{into_object, submission::SubmitMode},
};

const ENTITY_NAME: &str = "Software Config";
/// Defaults for the entries of a software config's `inputs` and `outputs` lists, as `(list name,
/// field, default value)`.
const IO_DEFAULTS: [(&str, &str, Value); 2] = [
    ("inputs", "default", Value::Null),
    ("outputs", "error_output", Value::Bool(false)),
];
/// The JSON fields that define a software config in Heat's API, apart from `name`.
const CONFIG_FIELDS: [&str; 5] = ["group", "config", "inputs", "outputs", "options"];

/// Handles `POST /software_configs`.
pub(crate) async fn create(call: Call) -> ApiResult {
    let body = call.body()?;
    let spec = into_object(json!({
        "name": field_or(&body, "name", "".into()),
        "group": field_or(&body, "group", "Heat::Ungrouped".into()),
        "config": field_or(&body, "config", "".into()),
        "inputs": field_or(&body, "inputs", json!([])),
        "outputs": field_or(&body, "outputs", json!([])),
        "options": field_or(&body, "options", json!({})),
    }));
    let name = format!("software-config-{}", RequestId::fresh().as_str());
    let properties = CONFIG_FIELDS.map(|name| (name.to_owned(), spec_field(name)));
    let properties = Value::Object(properties.into_iter().collect());
    let stack = submit_standalone(
        &call,
        (&name, SubmitMode::Create),
        (CONFIG_TYPES[0], properties),
        spec,
    );
    let id = super::standalone_id(call.uids, stack.await?);
    wrapped_response(
        "software_config",
        find_config(&call, &id).await?.as_config(),
    )
}

/// Looks up a software config by id. Also accepts a deployment's id, which identifies the config as
/// it was sent to that deployment's server (Heat's "derived config").
pub(super) async fn find_config(call: &Call, id: &str) -> Result<Software, ApiError> {
    let types: Vec<&str> = CONFIG_TYPES
        .iter()
        .chain(&DEPLOYMENT_TYPES)
        .copied()
        .collect();
    call.find_software(id, &types, ENTITY_NAME).await
}

/// Handles `GET /software_configs`.
pub(crate) async fn list(call: Call) -> ApiResult {
    let mut configs = call.list_software(&CONFIG_TYPES).await?;
    if let Some(marker) = call.query("marker") {
        let index = configs.iter().position(|config| config.id == marker);
        configs.drain(..index.map_or(configs.len(), |index| index + 1));
    }
    let limit = call.usize_param("limit")?.filter(|limit| *limit > 0);
    let page = configs.iter().take(limit.unwrap_or(usize::MAX));
    let rendered = page.map(|config| {
        let mut rendered = config.as_config();
        rendered.retain(|name, _| name == "group" || !CONFIG_FIELDS.contains(&name.as_str()));
        Value::from(rendered)
    });
    wrapped_response("software_configs", rendered.collect::<Vec<Value>>())
}

/// Handles `GET /software_configs/{id}`.
pub(crate) async fn show(call: Call) -> ApiResult {
    let config = find_config(&call, call.path_param("id")).await?;
    wrapped_response("software_config", config.as_config())
}

/// Handles `DELETE /software_configs/{id}`.
pub(crate) async fn delete(call: Call) -> ApiResult {
    let config = call
        .find_software(call.path_param("id"), &CONFIG_TYPES, ENTITY_NAME)
        .await?;
    let deployments = call.list_software(&DEPLOYMENT_TYPES).await?;
    let uses = |item: &&Software| {
        item.spec
            .as_ref()
            .is_some_and(|item| item["config_id"] == config.id)
    };
    if let Some(deployment) = deployments.iter().find(uses) {
        let (id, deployment_id) = (&config.id, &deployment.id);
        let text = format!(
            "The {ENTITY_NAME} ({id}) is in use: delete the deployment {deployment_id} first."
        );
        return Err(ApiError::bad_request(text));
    }
    config.delete(&call).await
}

impl Software {
    /// Returns the config's name and its [`CONFIG_FIELDS`].
    pub(super) fn definition(&self) -> JsonObject {
        let is_config = CONFIG_TYPES.contains(&self.resource.r#type.as_str());
        let definition = match (&self.spec, is_config) {
            (Some(spec), true) => spec.clone(),
            (None, true) => into_object(self.attribute("definition")),
            (_, false) => self.derived_config().unwrap_or_default(),
        };
        let mut fields = JsonObject::new();
        let name = field_or(
            &definition,
            "name",
            self.resource.physical_id.clone().into(),
        );
        fields.insert("name".to_owned(), name);
        for name in CONFIG_FIELDS {
            fields.insert(name.to_owned(), field_or(&definition, name, Value::Null));
        }
        fields
    }

    fn as_config(&self) -> JsonObject {
        let mut rendered = self.definition();
        for (list, name, default) in IO_DEFAULTS {
            let variables = rendered.get_mut(list).and_then(Value::as_array_mut);
            for variable in variables.into_iter().flatten() {
                fill_defaults(variable, (name, &default));
            }
        }
        rendered.insert("id".to_owned(), self.id.as_str().into());
        rendered.insert("creation_time".to_owned(), format_time(self.created_ms()));
        rendered
    }
}

/// Sets defaults for the missing or null fields of a software config's input or output. Covers
/// `type`, `description`, and one more field that the caller passes as `(name, default)`.
fn fill_defaults(variable: &mut Value, (name, default): (&str, &Value)) {
    let Some(variable) = variable.as_object_mut() else {
        return;
    };
    for (name, default) in [
        ("type", &"String".into()),
        ("description", &Value::Null),
        (name, default),
    ] {
        let value = variable.entry(name).or_insert(Value::Null);
        if value.is_null() {
            value.clone_from(default);
        }
    }
}
