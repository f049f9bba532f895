//! `OS::Heat::Value`: exposes the `value` property as an attribute, converted to the given `type`.

use std::convert::identity;

use async_trait::async_trait;
use serde_json::{Map, Number, Value};

use super::internal::{InternalProvider, plan_by_digests};
use super::{id_of, mark_internal, single_attribute};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::PropertyDigests;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::path::PropertyPath;
use anneal_provider_core::read_values::{optional_text, to_private};
use anneal_provider_core::request::{
    Applied, ApplyRequest, Diagnostic, ObjectState, PlanRequest, PlanResponse, Values,
};
use anneal_provider_core::schema::{AttributeSchema, Kind, OnChange, PropertySchema, TypeSchema};
use anneal_provider_core::value::as_number;

const TYPES: [&str; 5] = [
    "string",
    "number",
    "comma_delimited_list",
    "json",
    "boolean",
];

/// The provider of `OS::Heat::Value`.
pub struct ValueProvider {
    schemas: Vec<TypeSchema>,
}

impl Default for ValueProvider {
    fn default() -> Self {
        let mut schema = TypeSchema::new(
            "OS::Heat::Value",
            "Stores a value that other resources can read with `get_attr`.",
        );
        schema.properties = vec![
            PropertySchema {
                null: Some(Value::Null),
                ..PropertySchema::new("value", &[Kind::Any], "The value.").required()
            },
            PropertySchema::new("type", &[Kind::String], "The required type of the value.")
                .words(&TYPES),
        ];
        schema.attributes = vec![
            AttributeSchema::new("value", Kind::Any, "The value, converted to `type`.")
                .computed_from("value"),
        ];
        schema.known_elsewhere = true;
        mark_internal(&mut schema);
        Self {
            schemas: vec![schema],
        }
    }
}

/// Converts `value` to `type`, allowing only the conversions that Heat applies to properties.
fn typed(properties: &Values) -> Result<Value, String> {
    // An explicit `value: null` is valid, so only a missing key is an error.
    let value = properties
        .get("value")
        .ok_or("required property `value` is missing")?;
    let Some(type_name) = optional_text(properties, "type").map_err(|failure| failure.message)?
    else {
        return Ok(value.clone());
    };
    let converted = match (type_name.as_str(), value) {
        ("string", Value::String(_)) => Some(value.clone()),
        // Use Python's spelling of booleans, as Heat does.
        ("string", Value::Bool(flag)) => Some(if *flag { "True" } else { "False" }.into()),
        ("string", Value::Number(number)) if !number.is_f64() => Some(number.to_string().into()),
        ("number", Value::Number(_)) => Some(value.clone()),
        ("number", Value::String(text)) => number(text),
        ("boolean", Value::Bool(_)) => Some(value.clone()),
        ("boolean", Value::Number(number)) if !number.is_f64() => {
            Some((number.as_i64() != Some(0)).into())
        }
        ("boolean", Value::String(text)) => match text.to_ascii_lowercase().as_str() {
            "true" => Some(true.into()),
            "false" => Some(false.into()),
            _ => None,
        },
        ("comma_delimited_list", Value::Array(_)) | ("json", Value::Object(_)) => {
            Some(value.clone())
        }
        (_, Value::Null) => empty_value(&type_name),
        _ => None,
    };
    converted.ok_or_else(|| format!("the value is not of type {type_name}"))
}

/// Returns the empty value of a type, used in place of null.
fn empty_value(type_name: &str) -> Option<Value> {
    Some(match type_name {
        "string" => "".into(),
        "number" => 0.into(),
        "boolean" => false.into(),
        "comma_delimited_list" => Value::Array(Vec::new()),
        "json" => Value::Object(Map::new()),
        _ => return None,
    })
}

fn number(text: &str) -> Option<Value> {
    let whole = text.trim().parse::<i64>().ok().map(Number::from);
    whole
        .or_else(|| Number::from_f64(as_number(&text.into())?))
        .map(Value::Number)
}

fn applied(physical_id: String, properties: &Values) -> Result<Applied, Failure> {
    let value = typed(properties).map_err(Failure::refused)?;
    let private = to_private(&PropertyDigests::of(properties));
    Ok(Applied::Done(ObjectState {
        physical_id,
        attributes: single_attribute("value", value),
        private,
        ..ObjectState::default()
    }))
}

#[async_trait]
impl InternalProvider for ValueProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    fn validate(
        &self,
        _type_name: &str,
        properties: &Values,
        unknown: &[PropertyPath],
    ) -> Vec<Diagnostic> {
        let mut diagnostics = self.schemas[0].check(properties, unknown);
        if diagnostics.is_empty()
            && unknown.is_empty()
            && let Err(message) = typed(properties)
        {
            diagnostics.push(Diagnostic {
                path: PropertyPath::property("value"),
                message,
            });
        }
        diagnostics
    }

    fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        let mut plan = plan_by_digests(&request, &self.schemas[0], OnChange::InPlace, identity);
        if request.unknown.is_empty() {
            plan.attributes = single_attribute(
                "value",
                typed(request.properties).map_err(Failure::refused)?,
            );
        }
        Ok(plan)
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        match request {
            ApplyRequest::Create { properties, .. } => applied(id_of(ctx, None), properties),
            ApplyRequest::Update {
                prior, properties, ..
            } => applied(id_of(ctx, Some(prior)), properties),
            ApplyRequest::Delete { .. } => Ok(Applied::Deleted),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn conversions_match_heat() {
        let typed = |value: Value, type_name: &str| {
            typed(
                json!({"value": value, "type": type_name})
                    .as_object()
                    .unwrap(),
            )
            .ok()
        };
        assert_eq!(typed(json!("3"), "number"), Some(json!(3)));
        assert_eq!(typed(json!("3.5"), "number"), Some(json!(3.5)));
        assert_eq!(typed(json!("three"), "number"), None);
        assert_eq!(typed(json!(true), "string"), Some(json!("True")));
        assert_eq!(typed(json!("TRUE"), "boolean"), Some(json!(true)));
        assert_eq!(typed(json!("yes"), "boolean"), None);
        assert_eq!(typed(json!("a,b"), "comma_delimited_list"), None);
        assert_eq!(
            typed(json!(["a", 1]), "comma_delimited_list"),
            Some(json!(["a", 1]))
        );
        assert_eq!(typed(json!({"a": 1}), "json"), Some(json!({"a": 1})));
        assert_eq!(typed(json!([1]), "json"), None);
    }

    #[test]
    fn null_converts_to_empty_value_of_type() {
        let provider = ValueProvider::default();
        for (type_name, wanted) in [
            (Value::Null, Value::Null),
            (json!("string"), json!("")),
            (json!("number"), json!(0)),
            (json!("boolean"), json!(false)),
            (json!("comma_delimited_list"), json!([])),
            (json!("json"), json!({})),
        ] {
            let properties = json!({"value": null, "type": type_name});
            let properties = properties.as_object().unwrap();
            let diagnostics = provider.validate("OS::Heat::Value", properties, &[]);
            assert!(diagnostics.is_empty(), "{type_name}: {diagnostics:?}");
            assert_eq!(typed(properties), Ok(wanted), "{type_name}");
        }
        let no_properties = Values::new();
        let diagnostics = provider.validate("OS::Heat::Value", &no_properties, &[]);
        assert_eq!(diagnostics.len(), 1, "{diagnostics:?}");
    }
}
