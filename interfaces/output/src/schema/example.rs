//! Generates an example template with a single resource of a Terraform type.

use serde_json::{Map, Value, json};

use super::{array_field, string_field};

/// Returns the example template. Placeholders are in upper case.
pub(super) fn template(schema: &Value) -> String {
    let name = string_field(schema, "name");
    let source = string_field(schema, "source");
    let base_name = name.strip_prefix("data.").unwrap_or(name);
    // By default, a resource uses the provider whose name is the prefix of its type.
    let provider = base_name.split('_').next().unwrap_or(base_name);
    let resource = base_name.rsplit('_').next().unwrap_or(base_name);
    let versions = version_constraint(string_field(schema, "version"));
    let mut text = format!(
        "heat_template_version: 2021-04-16\nproviders:\n  {provider}: {{ source: {source}{versions} }}\nresources:\n  {resource}:\n    type: {name}\n"
    );
    let properties = array_field(schema, "properties");
    let mut given = required(properties);
    if given.is_empty() {
        // The type has no required property, so show a property that names the object. This is
        // usually `name`, or the type's own name, such as `bucket` for a bucket.
        let names = ["name", resource];
        let named = properties
            .iter()
            .find(|it| names.contains(&string_field(it, "name")));
        given.extend(
            named.map(|property| (string_field(property, "name").to_owned(), value(property))),
        );
    }
    if !given.is_empty() {
        text.push_str("    properties:\n");
        for (name, value) in &given {
            text.push_str(&format!("      {name}: {}\n", flow_yaml(value)));
        }
    }
    text
}

/// Returns a constraint for the same major version, such as `~> 5.0` for 5.100.0. Pre-release
/// builds get no constraint.
fn version_constraint(version: &str) -> String {
    match version.split_once('.') {
        Some((first, rest)) if !rest.contains('-') => format!(", version: \"~> {first}.0\""),
        _ => String::new(),
    }
}

fn required(properties: &[Value]) -> Map<String, Value> {
    let required = properties.iter().filter(|it| it["required"] == true);
    required
        .map(|property| (string_field(property, "name").to_owned(), value(property)))
        .collect()
}

/// Returns a placeholder value of the property's type.
fn value(property: &Value) -> Value {
    let nested = &property["nested"];
    if let Some(keys) = nested["list_of_keys"].as_array() {
        return json!([required(keys)]);
    }
    if let Some(keys) = nested["keys"].as_array() {
        return Value::Object(required(keys));
    }
    let name = string_field(property, "name").to_uppercase();
    match array_field(property, "kinds")
        .first()
        .and_then(Value::as_str)
    {
        Some("boolean") => json!(false),
        Some("integer" | "number") => json!(1),
        Some("list") => json!([name]),
        Some("map") => json!({ "KEY": name }),
        _ => json!(name),
    }
}

/// Formats a value as single-line YAML. Property names and placeholders never need quotes.
fn flow_yaml(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => {
            let items: Vec<_> = items.iter().map(flow_yaml).collect();
            format!("[{}]", items.join(", "))
        }
        Value::Object(values) if values.is_empty() => "{}".into(),
        Value::Object(values) => {
            let values = values.iter();
            let values: Vec<_> = values
                .map(|(key, value)| format!("{key}: {}", flow_yaml(value)))
                .collect();
            format!("{{ {} }}", values.join(", "))
        }
        scalar => scalar.to_string(),
    }
}
