//! Describes the parameters of a template, with the CloudFormation field names that Heat uses.

use serde_json::{Value, json};

use super::environment::MergedEnvironment;
use crate::call::{JsonObject, parse_bool};

/// Renders the description, parameters and parameter groups of a template. `given` holds the
/// values that the caller or the parent resource sets.
pub(super) fn render_template(
    template: &Value,
    given: &JsonObject,
    environment: &MergedEnvironment,
) -> Value {
    let declared = template["parameters"].as_object().into_iter().flatten();
    let parameters = declared.map(|(name, declared)| {
        let mut rendered = render_declaration(name, declared);
        if let Some(default) = environment.defaults.get(name) {
            rendered["Default"] = default.clone();
        }
        if let Some(value) = given.get(name).filter(|value| is_truthy(value)) {
            rendered["Value"] = value.clone();
        }
        (name.clone(), rendered)
    });
    let description = template["description"].as_str().filter(|it| !it.is_empty());
    let mut rendered = json!({
        "Description": description.unwrap_or("No description"),
        "Parameters": parameters.collect::<JsonObject>(),
    });
    if is_truthy(&template["parameter_groups"]) {
        rendered["ParameterGroups"] = template["parameter_groups"].clone();
    }
    rendered
}

/// Returns whether the value is truthy in Python. Heat omits fields with falsy values from its
/// response.
fn is_truthy(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(flag) => *flag,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(entries) => !entries.is_empty(),
    }
}

fn render_declaration(name: &str, declared: &Value) -> Value {
    let kind = match declared["type"].as_str().unwrap_or_default() {
        "number" => "Number",
        "boolean" => "Boolean",
        "json" => "Json",
        "comma_delimited_list" => "CommaDelimitedList",
        _ => "String",
    };
    let hidden = &declared["hidden"];
    let hidden = hidden
        .as_str()
        .and_then(parse_bool)
        .unwrap_or_else(|| is_truthy(hidden));
    let mut rendered = json!({
        "Type": kind,
        "Label": declared["label"].as_str().unwrap_or(name),
        "Description": declared["description"].as_str().unwrap_or_default(),
        "NoEcho": hidden.to_string(),
    });
    if !declared["default"].is_null() {
        rendered["Default"] = declared["default"].clone();
    }
    if is_truthy(&declared["tags"]) {
        rendered["Tags"] = declared["tags"].clone();
    }
    let constraints = declared["constraints"].as_array();
    add_constraints(&mut rendered, constraints.map_or(&[], Vec::as_slice));
    rendered
}

fn add_constraints(rendered: &mut Value, constraints: &[Value]) {
    let fields = [
        ("/length/min", "MinLength"),
        ("/length/max", "MaxLength"),
        ("/range/min", "MinValue"),
        ("/range/max", "MaxValue"),
        ("/modulo/step", "Step"),
        ("/modulo/offset", "Offset"),
        ("/allowed_values", "AllowedValues"),
        ("/allowed_pattern", "AllowedPattern"),
        ("/custom_constraint", "CustomConstraint"),
    ];
    for constraint in constraints {
        for (pointer, field) in fields {
            if let Some(value) = constraint.pointer(pointer).filter(|it| !it.is_null()) {
                rendered[field] = value.clone();
            }
        }
    }
    let descriptions = constraints
        .iter()
        .filter_map(|it| it["description"].as_str());
    let descriptions: Vec<&str> = descriptions.collect();
    if !descriptions.is_empty() {
        rendered["ConstraintDescription"] = descriptions.join(" ").into();
    }
}

#[cfg(test)]
mod tests {
    use anneal_template::{Limits, to_hot_json};

    use super::*;

    #[test]
    fn cloudformation_template_is_described_in_the_same_format() {
        let text = r#"{"AWSTemplateFormatVersion": "2010-09-09", "Description": "old", "Parameters": {
            "Key": {"Type": "String", "NoEcho": "true", "MinLength": 2}, "Size": {"Type": "Number", "Default": 1}}}"#;
        let template = to_hot_json(text, &Limits::default()).expect("the template is valid");
        let rendered =
            render_template(&template, &JsonObject::new(), &MergedEnvironment::default());
        assert_eq!(rendered["Description"], "old");
        let key = json!({
            "Type": "String", "Label": "Key", "Description": "", "NoEcho": "true", "MinLength": 2,
        });
        assert_eq!(rendered["Parameters"]["Key"], key);
        assert_eq!(rendered["Parameters"]["Size"]["Default"], 1);
    }
}
