//! Renders the schema of a resource type as human-readable text.
//!
//! The input is the JSON schema that providers produce. Unknown fields are ignored.

mod example;

use std::fmt::Write as _;

use serde_json::Value;

use super::columns;

/// Renders a type's description, properties and attributes.
pub fn show(schema: &Value) -> String {
    let mut text = format!("{}\n", string_field(schema, "name"));
    text.push_str(&columns::paragraph(string_field(schema, "description"), 2));
    // A `version` means that the type comes from a Terraform provider, and is displayed
    // differently. Such a schema lists every property as an attribute too, and does not say which
    // changes force a replacement.
    let version = schema["version"].as_str();
    if let Some(version) = version {
        let provenance = format!(
            "Provided by {} {version}. The provider decides which changes force a \
             replacement; run `anneal plan` to see its plan.",
            string_field(schema, "source")
        );
        text.push_str(&columns::paragraph(&provenance, 2));
    }
    if let Some(is_stateful) = schema["stateful"].as_bool() {
        let note = if is_stateful {
            "Stateful: Anneal needs approval for a deletion or replacement that you did \
                not request."
        } else {
            "Stateless: Anneal may delete or replace the object without approval."
        };
        text.push_str(&columns::paragraph(note, 2));
    }
    text.push_str("\n  Properties:\n");
    let mut rows = Vec::new();
    let show_update_policy = version.is_none();
    properties(
        &mut rows,
        array_field(schema, "properties"),
        4,
        show_update_policy,
    );
    if schema["any_property"] == true {
        rows.push(row("    (any other)", "", "", "also accepted"));
    }
    text.push_str(&listing(rows));
    text.push_str("\n  Attributes:\n");
    let is_property = |attribute: &&Value| {
        let properties = array_field(schema, "properties").iter();
        version.is_some()
            && properties
                .map(|property| &property["name"])
                .any(|name| *name == attribute["name"])
    };
    let mut rows: Vec<_> = array_field(schema, "attributes")
        .iter()
        .filter(|attribute| !is_property(attribute))
        .map(|attribute| {
            let name = format!("    {}", string_field(attribute, "name"));
            let secret = if attribute["secret"] == true {
                "secret"
            } else {
                ""
            };
            row(
                &name,
                string_field(attribute, "kind"),
                secret,
                string_field(attribute, "description"),
            )
        })
        .collect();
    if schema["any_attribute"] == true {
        rows.push(row("    (any other)", "", "", "also available"));
    }
    if version.is_some() {
        rows.push(row("    (each property)", "", "", "also available"));
    }
    text.push_str(&listing(rows));
    if version.is_some() {
        text.push_str("\n  Example:\n");
        for line in example::template(schema).lines() {
            text.push_str(&format!("    {line}\n"));
        }
    }
    text
}

fn listing(rows: Vec<Vec<String>>) -> String {
    if rows.is_empty() {
        return "    none\n".into();
    }
    columns::page(None, rows, &mut columns::ColumnWidths::default())
}

fn properties(
    rows: &mut Vec<Vec<String>>,
    found: &[Value],
    margin: usize,
    show_update_policy: bool,
) {
    for property in found {
        let name = format!("{:margin$}{}", "", string_field(property, "name"));
        rows.push(row(
            &name,
            &kinds(property),
            &notes(property, show_update_policy),
            string_field(property, "description"),
        ));
        for key in ["keys", "list_of_keys"] {
            if let Some(nested) = property["nested"][key].as_array() {
                // Only the top-level property decides whether a change replaces the object.
                properties(rows, nested, margin + 2, false);
            }
        }
    }
}

fn kinds(property: &Value) -> String {
    let kinds: Vec<_> = array_field(property, "kinds")
        .iter()
        .filter_map(Value::as_str)
        .collect();
    match kinds[..] {
        // String properties also accept unquoted numbers and booleans.
        ["string", "number", "boolean"] => "string".into(),
        _ => kinds.join(" or "),
    }
}

fn notes(property: &Value, show_update_policy: bool) -> String {
    let mut notes = Vec::new();
    if property["required"] == true {
        notes.push("required".to_string());
    }
    if !property["default"].is_null() {
        notes.push(format!("default {}", property["default"]));
    }
    for constraint in array_field(property, "constraints") {
        notes.extend(describe_constraint(constraint));
    }
    match property["update"].as_str().filter(|_| show_update_policy) {
        Some("replace") => notes.push("forces replacement".into()),
        Some("depends") => notes.push("may force replacement".into()),
        _ => {}
    }
    if property["secret"] == true {
        notes.push("secret".into());
    }
    if property["refused"].is_string() {
        notes.push("refused".into());
    }
    notes.join(", ")
}

fn describe_constraint(constraint: &Value) -> Option<String> {
    if let Some(values) = constraint["allowed_values"].as_array() {
        let values: Vec<_> = values.iter().map(Value::to_string).collect();
        return Some(format!("one of {}", values.join(" ")));
    }
    let (name, range) = ["range", "length"]
        .into_iter()
        .find_map(|name| Some((name, constraint.get(name)?)))?;
    let mut text = name.to_string();
    if !range["min"].is_null() {
        // Writing into a string cannot fail.
        let _ = write!(text, " from {}", range["min"]);
    }
    if !range["max"].is_null() {
        let _ = write!(text, " to {}", range["max"]);
    }
    Some(text)
}

fn row(name: &str, kind: &str, notes: &str, description: &str) -> Vec<String> {
    [name, kind, notes, description].map(String::from).to_vec()
}

fn string_field<'a>(value: &'a Value, key: &str) -> &'a str {
    value[key].as_str().unwrap_or_default()
}

fn array_field<'a>(value: &'a Value, key: &str) -> &'a [Value] {
    value[key].as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn schema_is_rendered_as_text() {
        let text = show(&json!({
            "name": "Anneal::File",
            "description": "A file.",
            "properties": [
                {"name": "path", "kinds": ["string"], "required": true, "update": "replace", "description": "Where."},
                {"name": "mode", "kinds": ["mode"], "default": "0644", "description": "Octal digits."},
            ],
            "attributes": [{"name": "digest", "kind": "string", "description": "Of its content."}],
        }));
        assert!(text.starts_with("Anneal::File\n  A file.\n"), "{text}");
        assert!(text.contains("required, forces replacement"), "{text}");
        assert!(text.contains("default \"0644\""), "{text}");
        assert!(text.contains("digest"), "{text}");
    }

    #[test]
    fn a_schema_from_a_newer_member_does_not_panic() {
        for unexpected in [json!({}), json!([1]), json!({"properties": {"a": 1}})] {
            assert!(show(&unexpected).contains("Properties"));
        }
    }
}
