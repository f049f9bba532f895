//! The resource types that stacks may have.

use anneal_proto::v1;
use axum::http::StatusCode;
use regex::Regex;
use serde_json::{Value, json};

use crate::{
    call::{Answer, Call, Object, answer, found},
    failure::Failure,
};

/// `GET /resource_types`.
pub(crate) async fn list(call: Call) -> Answer {
    let pattern = call
        .query("name")
        .map(|name| Regex::new(&format!("^(?:{name})")));
    let pattern = pattern
        .transpose()
        .map_err(|error| Failure::bad_request(format!("Invalid filter parameter name: {error}")))?;
    let mut types = types(&call, "").await?;
    types.retain(|it| {
        pattern
            .as_ref()
            .is_none_or(|pattern| pattern.is_match(&it.r#type))
    });
    if call
        .query("support_status")
        .is_some_and(|status| status != "SUPPORTED")
    {
        types.clear();
    }
    types.sort_by(|a, b| a.r#type.cmp(&b.r#type));
    let with_description = call.flag("with_description")?;
    let shown = types.iter().map(|it| match with_description {
        true => json!({ "resource_type": it.r#type, "description": it.description }),
        false => it.r#type.as_str().into(),
    });
    found("resource_types", shown.collect::<Vec<Value>>())
}

async fn types(call: &Call, name: &str) -> Result<Vec<v1::ProviderType>, Failure> {
    let request = v1::ProvidersRequest {
        r#type: name.to_owned(),
    };
    let reply = call.member.cluster().providers(request).await?;
    Ok(reply.into_inner().types)
}

/// The schema of the type in the path.
async fn schema(call: &Call) -> Result<Value, Failure> {
    let name = call.name("type");
    let types = types(call, name).await;
    let found = types
        .ok()
        .and_then(|types| types.into_iter().find(|it| it.r#type == name));
    let found = found.ok_or_else(|| {
        let text = format!("The Resource Type ({name}) could not be found.");
        Failure::new(StatusCode::NOT_FOUND, "EntityNotFound", text)
    })?;
    serde_json::from_str(&found.schema_json)
        .map_err(|error| Failure::internal(format!("the schema of {name} can't be read: {error}")))
}

/// The items of a list in a schema, by their names.
fn by_name<'a>(schema: &'a Value, list: &str) -> impl Iterator<Item = (&'a str, &'a Value)> {
    let items = schema[list].as_array().into_iter().flatten();
    items.filter_map(|item| Some((item["name"].as_str()?, item)))
}

/// `GET /resource_types/{type}`.
pub(crate) async fn show(call: Call) -> Answer {
    call.authenticate().await?;
    let schema = schema(&call).await?;
    let properties = by_name(&schema, "properties");
    let properties: Object = properties
        .filter(|(_, it)| it["refused"].is_null())
        .map(|(name, it)| (name.to_owned(), property(it)))
        .collect();
    let mut attributes: Object = by_name(&schema, "attributes")
        .map(|(name, it)| {
            let kind = kind(&it["kind"]);
            let shown = json!({ "type": kind, "description": it["description"] });
            (name.to_owned(), shown)
        })
        .collect();
    // Each resource has this one.
    attributes.entry("show").or_insert_with(
        || json!({ "type": "map", "description": "Detailed information about resource." }),
    );
    let mut shown = json!({
        "resource_type": call.name("type"),
        "properties": properties,
        "attributes": attributes,
        "support_status": {
            "status": "SUPPORTED",
            "version": null,
            "message": null,
            "previous_status": null,
        },
    });
    if call.flag("with_description")? {
        shown["description"] = schema["description"].clone();
    }
    Ok(answer(StatusCode::OK, &shown))
}

fn property(it: &Value) -> Value {
    let mut shown = json!({
        "type": it["kinds"].as_array().and_then(|kinds| kinds.first()).map_or("any", kind),
        "description": it["description"],
        "required": it["required"],
        "update_allowed": it["update"] == "in_place",
        "immutable": false,
    });
    if !it["default"].is_null() {
        shown["default"] = it["default"].clone();
    }
    let constraints = it["constraints"].as_array().into_iter().flatten();
    let constraints: Vec<Value> = constraints.map(constraint).collect();
    if !constraints.is_empty() {
        shown["constraints"] = constraints.into();
    }
    shown
}

/// Heat names one that a service checks `custom_constraint`.
fn constraint(it: &Value) -> Value {
    match it.get("custom") {
        Some(name) => json!({ "custom_constraint": name }),
        None => it.clone(),
    }
}

/// Heat's word for what a value is.
fn kind(it: &Value) -> &'static str {
    match it.as_str().unwrap_or_default() {
        "string" | "mode" => "string",
        "integer" => "integer",
        "number" => "number",
        "boolean" => "boolean",
        "list" => "list",
        "map" => "map",
        _ => "any",
    }
}

/// `GET /resource_types/{type}/template`: a template with one resource of the type, whose properties are its parameters.
pub(crate) async fn template(call: Call) -> Answer {
    let schema = schema(&call).await?;
    let is_hot = match call.query("template_type") {
        None | Some("cfn") => false,
        Some("hot") => true,
        Some(other) => {
            let text = format!("Template type is not supported: {other}");
            return Err(Failure::bad_request(text));
        }
    };
    let name = call.name("type");
    let (mut parameters, mut properties, mut outputs) =
        (Object::new(), Object::new(), Object::new());
    for (property, it) in by_name(&schema, "properties").filter(|(_, it)| it["refused"].is_null()) {
        parameters.insert(property.to_owned(), declared(it, is_hot));
        let refer = if is_hot { "get_param" } else { "Ref" };
        properties.insert(property.to_owned(), json!({ refer: property }));
    }
    for (attribute, it) in by_name(&schema, "attributes") {
        let output = match is_hot {
            true => json!({
                "description": it["description"],
                "value": { "get_attr": ["TestResource", attribute] },
            }),
            false => json!({
                "Description": it["description"],
                "Value": { "Fn::GetAtt": ["TestResource", attribute] },
            }),
        };
        outputs.insert(attribute.to_owned(), output);
    }
    let body = match is_hot {
        true => json!({
            "heat_template_version": "2016-10-14",
            "description": format!("Initial template of {name}"),
            "parameters": parameters,
            "resources": { "TestResource": { "type": name, "properties": properties } },
            "outputs": outputs,
        }),
        false => json!({
            "HeatTemplateFormatVersion": "2012-12-12",
            "Description": format!("Initial template of {name}"),
            "Parameters": parameters,
            "Resources": { "TestResource": { "Type": name, "Properties": properties } },
            "Outputs": outputs,
        }),
    };
    Ok(answer(StatusCode::OK, &body))
}

/// A property as a parameter.
fn declared(it: &Value, is_hot: bool) -> Value {
    let kinds = it["kinds"].as_array().and_then(|kinds| kinds.first());
    let (hot, cfn) = match kinds.map_or("any", kind) {
        "integer" | "number" => ("number", "Number"),
        "boolean" => ("boolean", "Boolean"),
        "list" => ("comma_delimited_list", "CommaDelimitedList"),
        "map" => ("json", "Json"),
        _ => ("string", "String"),
    };
    let mut shown = match is_hot {
        true => json!({ "type": hot, "description": it["description"] }),
        false => json!({ "Type": cfn, "Description": it["description"] }),
    };
    if !it["default"].is_null() {
        shown[if is_hot { "default" } else { "Default" }] = it["default"].clone();
    }
    shown
}
