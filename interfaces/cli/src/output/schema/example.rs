//! A template to start from, with one resource of a type that a provider of Terraform has.

use serde_json::{Map, Value, json};

use super::{list, word};

/// Its text. What has to be filled in is in capitals.
pub(super) fn template(schema: &Value) -> String {
    let name = word(schema, "name");
    let source = word(schema, "source");
    let own = name.strip_prefix("data.").unwrap_or(name);
    // Where no provider is named, it is the one that is called as the type begins.
    let provider = own.split('_').next().unwrap_or(own);
    let resource = own.rsplit('_').next().unwrap_or(own);
    let versions = of_one_series(word(schema, "version"));
    let mut text = format!(
        "heat_template_version: 2021-04-16\nproviders:\n  {provider}: {{ source: {source}{versions} }}\nresources:\n  {resource}:\n    type: {name}\n"
    );
    let properties = list(schema, "properties");
    let mut given = required(properties);
    if given.is_empty() {
        // Most objects are told by a name, and the name of a bucket is its `bucket`.
        let names = ["name", resource];
        let named = properties
            .iter()
            .find(|it| names.contains(&word(it, "name")));
        given.extend(named.map(|property| (word(property, "name").to_owned(), value(property))));
    }
    if !given.is_empty() {
        text.push_str("    properties:\n");
        for (name, value) in &given {
            text.push_str(&format!("      {name}: {}\n", flow(value)));
        }
    }
    text
}

/// For 5.100.0 all versions that are said to be compatible. What a developer has just built is the only one.
fn of_one_series(version: &str) -> String {
    match version.split_once('.') {
        Some((first, rest)) if !rest.contains('-') => format!(", version: \"~> {first}.0\""),
        _ => String::new(),
    }
}

fn required(properties: &[Value]) -> Map<String, Value> {
    let required = properties.iter().filter(|it| it["required"] == true);
    required
        .map(|property| (word(property, "name").to_owned(), value(property)))
        .collect()
}

/// Something of the right kind.
fn value(property: &Value) -> Value {
    let nested = &property["nested"];
    if let Some(keys) = nested["list_of_keys"].as_array() {
        return json!([required(keys)]);
    }
    if let Some(keys) = nested["keys"].as_array() {
        return Value::Object(required(keys));
    }
    let name = word(property, "name").to_uppercase();
    match list(property, "kinds").first().and_then(Value::as_str) {
        Some("boolean") => json!(false),
        Some("integer" | "number") => json!(1),
        Some("list") => json!([name]),
        Some("map") => json!({ "KEY": name }),
        _ => json!(name),
    }
}

/// A value as YAML on one line. Names and the words above need no quotes.
fn flow(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => {
            let items: Vec<_> = items.iter().map(flow).collect();
            format!("[{}]", items.join(", "))
        }
        Value::Object(values) if values.is_empty() => "{}".into(),
        Value::Object(values) => {
            let values = values.iter();
            let values: Vec<_> = values
                .map(|(key, value)| format!("{key}: {}", flow(value)))
                .collect();
            format!("{{ {} }}", values.join(", "))
        }
        scalar => scalar.to_string(),
    }
}
