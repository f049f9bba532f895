//! Copies software configs and deployments, which Heat stores outside the stack and omits from an
//! export.

use serde_json::{Value, json};

use crate::error::Error;
use crate::export::{decoded_data, is_deployment, objects_mut, physical_id};
use crate::heat::{Heat, unexpected};

const CONFIGS: &str = "software_configs";
const DEPLOYMENTS: &str = "software_deployments";
const OUTPUTS: &str = "output_values";

/// Fetches the outputs of each software deployment from Heat, and adds them to `export`. Heat keeps
/// the deployments of an abandoned stack, so this works at any step of a migration.
pub(crate) async fn add_outputs(heat: &Heat<'_>, export: &mut Value) -> Result<(), Error> {
    for resource in objects_mut(export, is_deployment) {
        if let Some(found) = heat.object(DEPLOYMENTS, physical_id(resource)).await?
            && let outputs @ Value::Object(_) = &found["software_deployment"][OUTPUTS]
        {
            resource["resource_data"][OUTPUTS] = outputs.to_string().into();
        }
    }
    Ok(())
}

/// Prepares a stack export for adoption by Heat, which stores software configs and deployments
/// outside the stack. Creates these objects in Heat, and writes their ids into `export`. Reuses any
/// that Heat still has from an earlier migration.
pub(crate) async fn register(heat: &Heat<'_>, export: &mut Value) -> Result<(), Error> {
    for resource in objects_mut(export, |_| true) {
        let definition = decoded_data(resource, "definition");
        if is_deployment(resource["type"].as_str().unwrap_or_default()) {
            resource["resource_id"] = register_deployment(heat, resource).await?.into();
        } else if definition.is_object() && !has_config(heat, resource, &definition).await? {
            resource["resource_id"] = create_config(heat, resource, definition).await?.into();
        }
    }
    Ok(())
}

async fn has_config(heat: &Heat<'_>, resource: &Value, definition: &Value) -> Result<bool, Error> {
    let found = heat.object(CONFIGS, physical_id(resource)).await?;
    let mut fields = definition.as_object().into_iter().flatten();
    Ok(found.is_some_and(|it| fields.all(|(name, value)| it["software_config"][name] == *value)))
}

async fn create_config(
    heat: &Heat<'_>,
    resource: &Value,
    mut body: Value,
) -> Result<String, Error> {
    body["name"] = resource["name"].clone();
    created_id(&heat.require("POST", CONFIGS, Some(&body)).await?["software_config"])
}

/// Ensures that Heat has a record of a completed software deployment, and returns the record's id.
///
/// A missing record is created with an empty config, so that the agent on the server does not run
/// the script again.
async fn register_deployment(heat: &Heat<'_>, resource: &Value) -> Result<String, Error> {
    let server = &resource["resource_data"]["server"];
    let found = heat.object(DEPLOYMENTS, physical_id(resource)).await?;
    let id = match found.filter(|it| it["software_deployment"]["server_id"] == *server) {
        Some(_) => physical_id(resource).to_owned(),
        None => {
            let empty = json!({ "group": "Heat::Ungrouped", "config": "" });
            let body = json!({
                "config_id": create_config(heat, resource, empty).await?,
                "server_id": server,
                "action": "CREATE",
                "status": "COMPLETE",
                "status_reason": "Adopted from Anneal",
            });
            let created = heat.require("POST", DEPLOYMENTS, Some(&body)).await?;
            created_id(&created["software_deployment"])?
        }
    };
    let outputs = json!({ OUTPUTS: decoded_data(resource, OUTPUTS) });
    let path = format!("{DEPLOYMENTS}/{id}");
    heat.require("PUT", &path, Some(&outputs)).await?;
    Ok(id)
}

pub(crate) fn created_id(object: &Value) -> Result<String, Error> {
    let id = object["id"].as_str().map(str::to_owned);
    id.ok_or_else(|| unexpected("the created object has no id"))
}
