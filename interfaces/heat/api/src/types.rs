//! Handlers that describe the available resource types.

use anneal_proto::v1;
use axum::http::StatusCode;
use regex::Regex;
use serde_json::{Value, json};

use crate::{
    call::{ApiResult, Call, JsonObject, json_response, wrapped_response},
    failure::ApiError,
};

/// Name prefixes of the types that a cloud's default policy reserves for administrators.
const ADMIN_TYPES: [&str; 12] = [
    "OS::Cinder::EncryptedVolumeType",
    "OS::Cinder::QoS",
    "OS::Cinder::Quota",
    "OS::Cinder::VolumeType",
    "OS::Keystone::",
    "OS::Neutron::ProviderNet",
    "OS::Neutron::QoS",
    "OS::Neutron::Quota",
    "OS::Neutron::Segment",
    "OS::Nova::Flavor",
    "OS::Nova::HostAggregate",
    "OS::Nova::Quota",
];

/// Handles `GET /resource_types`. As in Heat, the list omits `ADMIN_TYPES` for an ordinary Keystone
/// user.
pub(crate) async fn list(call: Call) -> ApiResult {
    let pattern = call
        .query("name")
        .map(|name| Regex::new(&format!("^(?:{name})")));
    let pattern = pattern.transpose().map_err(|error| {
        ApiError::bad_request(format!("Invalid filter parameter name: {error}"))
    })?;
    let mut types = fetch_types(&call, "").await?;
    let caller = call.authenticate().await?;
    if caller.known_by == "visitor" && caller.grants.iter().all(|grant| grant.role != "admin") {
        types.retain(|entry| {
            !ADMIN_TYPES
                .iter()
                .any(|name| entry.r#type.starts_with(name))
        });
    }
    types.retain(|entry| {
        pattern
            .as_ref()
            .is_none_or(|pattern| pattern.is_match(&entry.r#type))
    });
    if call
        .query("support_status")
        .is_some_and(|status| status != "SUPPORTED")
    {
        types.clear();
    }
    types.sort_by(|a, b| a.r#type.cmp(&b.r#type));
    let with_description = call.bool_param("with_description")?;
    let rendered = types.iter().map(|entry| {
        if with_description {
            json!({ "resource_type": entry.r#type, "description": entry.description })
        } else {
            entry.r#type.as_str().into()
        }
    });
    wrapped_response("resource_types", rendered.collect::<Vec<Value>>())
}

async fn fetch_types(call: &Call, name: &str) -> Result<Vec<v1::ProviderType>, ApiError> {
    let request = v1::ProvidersRequest {
        r#type: name.to_owned(),
        ..Default::default()
    };
    let reply = call.member.cluster().providers(request).await?;
    Ok(reply.into_inner().types)
}

/// Fetches the schema of the resource type named in the request path.
async fn fetch_schema(call: &Call) -> Result<Value, ApiError> {
    let name = call.path_param("type");
    find_schema(name, fetch_types(call, name).await)
}

/// Returns the schema of the type `name` from `listing`. Returns Heat's `EntityNotFound` error if
/// the type is not listed, or if `listing` is a 404 error.
fn find_schema(
    name: &str,
    listing: Result<Vec<v1::ProviderType>, ApiError>,
) -> Result<Value, ApiError> {
    let types = match listing {
        Err(error) if error.status == StatusCode::NOT_FOUND => Vec::new(),
        listing => listing?,
    };
    let found = types.into_iter().find(|entry| entry.r#type == name);
    let found = found.ok_or_else(|| {
        let text = format!("The Resource Type ({name}) could not be found.");
        ApiError::new(StatusCode::NOT_FOUND, "EntityNotFound", text)
    })?;
    serde_json::from_str(&found.schema_json).map_err(|error| {
        ApiError::internal(format!("failed to parse the schema of {name}: {error}"))
    })
}

/// Iterates over the list named `list` in a schema, yielding `(name, entry)` pairs.
fn named_entries<'a>(schema: &'a Value, list: &str) -> impl Iterator<Item = (&'a str, &'a Value)> {
    let items = schema[list].as_array().into_iter().flatten();
    items.filter_map(|item| Some((item["name"].as_str()?, item)))
}

/// Handles `GET /resource_types/{type}`.
pub(crate) async fn show(call: Call) -> ApiResult {
    let schema = fetch_schema(&call).await?;
    let properties = named_entries(&schema, "properties");
    let properties: JsonObject = properties
        .filter(|(_, entry)| entry["refused"].is_null())
        .map(|(name, entry)| (name.to_owned(), render_property(entry)))
        .collect();
    let mut attributes: JsonObject = named_entries(&schema, "attributes")
        .map(|(name, entry)| {
            let kind = heat_type_name(&entry["kind"]);
            let rendered = json!({ "type": kind, "description": entry["description"] });
            (name.to_owned(), rendered)
        })
        .collect();
    // In Heat, every resource type has a `show` attribute.
    attributes.entry("show").or_insert_with(
        || json!({ "type": "map", "description": "Detailed information about resource." }),
    );
    let mut rendered = json!({
        "resource_type": call.path_param("type"),
        "properties": properties,
        "attributes": attributes,
        "support_status": {
            "status": "SUPPORTED",
            "version": null,
            "message": null,
            "previous_status": null,
        },
    });
    if call.bool_param("with_description")? {
        rendered["description"] = schema["description"].clone();
    }
    Ok(json_response(StatusCode::OK, &rendered))
}

fn render_property(entry: &Value) -> Value {
    let mut rendered = json!({
        "type": entry["kinds"].as_array().and_then(|kinds| kinds.first()).map_or("any", heat_type_name),
        "description": entry["description"],
        "required": entry["required"],
        "update_allowed": entry["update"] == "in_place",
        "immutable": false,
    });
    if !entry["default"].is_null() {
        rendered["default"] = entry["default"].clone();
    }
    let constraints = entry["constraints"].as_array().into_iter().flatten();
    let constraints: Vec<Value> = constraints.map(render_constraint).collect();
    if !constraints.is_empty() {
        rendered["constraints"] = constraints.into();
    }
    rendered
}

/// Renders a constraint in Heat's format. A constraint that is validated by a service is rendered
/// as `custom_constraint`.
fn render_constraint(entry: &Value) -> Value {
    match entry.get("custom") {
        Some(name) => json!({ "custom_constraint": name }),
        None => entry.clone(),
    }
}

/// Returns Heat's name for a value type.
fn heat_type_name(entry: &Value) -> &'static str {
    match entry.as_str().unwrap_or_default() {
        "string" | "mode" => "string",
        "integer" => "integer",
        "number" => "number",
        "boolean" => "boolean",
        "list" => "list",
        "map" => "map",
        _ => "any",
    }
}

/// Handles `GET /resource_types/{type}/template`, which generates a template with a single resource
/// and a parameter for each property.
pub(crate) async fn template(call: Call) -> ApiResult {
    let schema = fetch_schema(&call).await?;
    let is_hot = match call.query("template_type") {
        None | Some("cfn") => false,
        Some("hot") => true,
        Some(other) => {
            let text = format!("Template type is not supported: {other}");
            return Err(ApiError::bad_request(text));
        }
    };
    let name = call.path_param("type");
    let (mut parameters, mut properties, mut outputs) =
        (JsonObject::new(), JsonObject::new(), JsonObject::new());
    for (property, entry) in
        named_entries(&schema, "properties").filter(|(_, entry)| entry["refused"].is_null())
    {
        parameters.insert(property.to_owned(), parameter_declaration(entry, is_hot));
        let function = if is_hot { "get_param" } else { "Ref" };
        properties.insert(property.to_owned(), json!({ function: property }));
    }
    for (attribute, entry) in named_entries(&schema, "attributes") {
        let output = if is_hot {
            json!({
                "description": entry["description"],
                "value": { "get_attr": ["TestResource", attribute] },
            })
        } else {
            json!({
                "Description": entry["description"],
                "Value": { "Fn::GetAtt": ["TestResource", attribute] },
            })
        };
        outputs.insert(attribute.to_owned(), output);
    }
    let body = if is_hot {
        json!({
            "heat_template_version": "2016-10-14",
            "description": format!("Initial template of {name}"),
            "parameters": parameters,
            "resources": { "TestResource": { "type": name, "properties": properties } },
            "outputs": outputs,
        })
    } else {
        json!({
            "HeatTemplateFormatVersion": "2012-12-12",
            "Description": format!("Initial template of {name}"),
            "Parameters": parameters,
            "Resources": { "TestResource": { "Type": name, "Properties": properties } },
            "Outputs": outputs,
        })
    };
    Ok(json_response(StatusCode::OK, &body))
}

/// Renders a property as a template parameter declaration.
fn parameter_declaration(entry: &Value, is_hot: bool) -> Value {
    let kinds = entry["kinds"].as_array().and_then(|kinds| kinds.first());
    let (hot, cfn) = match kinds.map_or("any", heat_type_name) {
        "integer" | "number" => ("number", "Number"),
        "boolean" => ("boolean", "Boolean"),
        "list" => ("comma_delimited_list", "CommaDelimitedList"),
        "map" => ("json", "Json"),
        _ => ("string", "String"),
    };
    let mut rendered = if is_hot {
        json!({ "type": hot, "description": entry["description"] })
    } else {
        json!({ "Type": cfn, "Description": entry["description"] })
    };
    if !entry["default"].is_null() {
        rendered[if is_hot { "default" } else { "Default" }] = entry["default"].clone();
    }
    rendered
}

#[cfg(test)]
mod tests {
    use tonic::Status;

    use super::*;

    #[test]
    fn only_a_missing_type_is_reported_as_not_found() {
        let error = |status: Status| find_schema("T", Err(status.into())).unwrap_err();
        assert_eq!(error(Status::not_found("")).kind, "EntityNotFound");
        let outage = error(Status::unavailable("no leader"));
        assert_eq!(outage.status, StatusCode::SERVICE_UNAVAILABLE);
        let anonymous = error(Status::unauthenticated(""));
        assert_eq!(anonymous.status, StatusCode::UNAUTHORIZED);
    }
}
