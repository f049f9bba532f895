//! Masks the values of hidden parameters in an environment's `parameter_defaults`.

use std::collections::HashSet;

use anneal_mask::MASK;
use anneal_template::{Limits, document};
use serde_json::Value;

/// The keys that identify a template. Only a text that contains one of them is parsed.
const VERSION_KEYS: [&str; 3] = [
    "heat_template_version",
    "HeatTemplateFormatVersion",
    "AWSTemplateFormatVersion",
];

/// Masks each default of an exported stack that its template, or any nested template, hides.
pub(super) fn mask(export: &mut Value) {
    let defaults = export["environment"]["parameter_defaults"].as_object();
    if defaults.is_none_or(serde_json::Map::is_empty) {
        return;
    }
    let mut hidden = HashSet::new();
    add_hidden(&export["template"], &mut hidden);
    add_hidden(&export["files"], &mut hidden);
    for name in hidden {
        if let Some(value) = export["environment"]["parameter_defaults"].get_mut(&name) {
            *value = MASK.into();
        }
    }
}

/// Adds the hidden parameters of every template in `value`, including those given as text.
fn add_hidden(value: &Value, hidden: &mut HashSet<String>) {
    match value {
        Value::Object(entries) => {
            for (key, inner) in entries {
                let declared = inner.as_object();
                let declared = declared.filter(|_| key.eq_ignore_ascii_case("parameters"));
                let found = declared.into_iter().flatten();
                let found = found.filter(|(_, declaration)| is_hidden(declaration));
                hidden.extend(found.map(|(name, _)| name.clone()));
                add_hidden(inner, hidden);
            }
        }
        Value::Array(items) => {
            for item in items {
                add_hidden(item, hidden);
            }
        }
        Value::String(text) if VERSION_KEYS.iter().any(|key| text.contains(key)) => {
            if let Ok(template @ Value::Object(_)) = document(text, &Limits::default()) {
                add_hidden(&template, hidden);
            }
        }
        _ => {}
    }
}

fn is_hidden(declaration: &Value) -> bool {
    match declaration.get("hidden").or(declaration.get("NoEcho")) {
        None | Some(Value::Null | Value::Bool(false)) => false,
        Some(Value::String(text)) => !text.eq_ignore_ascii_case("false"),
        Some(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn defaults_are_masked_if_any_template_hides_them() {
        let mut export = json!({
            "template": { "parameters": { "root": { "hidden": true }, "open": { "hidden": false } } },
            "files": {
                "db.yaml": "heat_template_version: rocky\nparameters: { nested: { hidden: true } }",
                "old.json": r#"{"HeatTemplateFormatVersion": "2012-12-12", "Parameters": {"cfn": {"NoEcho": "true"}}}"#,
                "notes.txt": "heat_template_version",
            },
            "environment": {
                "parameter_defaults": { "root": "a", "nested": [1], "cfn": "c", "open": "d", "unused": "e" },
            },
        });
        mask(&mut export);
        assert_eq!(
            export["environment"]["parameter_defaults"],
            json!({ "root": MASK, "nested": MASK, "cfn": MASK, "open": "d", "unused": "e" })
        );
    }
}
