//! Finds the parameters that a stack's templates hide, so that an export can conceal their values in
//! `parameter_defaults`.

use std::collections::HashSet;

use anneal_template::{Limits, document};
use serde_json::Value;

/// The keys that identify a template. Only a text that contains one of them is parsed.
const VERSION_KEYS: [&str; 3] = [
    "heat_template_version",
    "HeatTemplateFormatVersion",
    "AWSTemplateFormatVersion",
];

/// Adds the hidden parameters of every template in a part of a template, which is given as JSON.
pub(super) fn add_from_json(text: &str, hidden: &mut HashSet<String>) {
    add_hidden(&serde_json::from_str(text).unwrap_or_default(), hidden);
}

/// Adds the hidden parameters of a text that may be a template, such as an included file.
pub(super) fn add_from_text(text: &str, hidden: &mut HashSet<String>) {
    if VERSION_KEYS.iter().any(|key| text.contains(key))
        && let Ok(template @ Value::Object(_)) = document(text, &Limits::default())
    {
        add_hidden(&template, hidden);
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
        Value::String(text) => add_from_text(text, hidden),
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
    use super::*;

    #[test]
    fn parameter_is_hidden_if_any_template_hides_it() {
        let mut hidden = HashSet::new();
        let head = r#"{"parameters": {"root": {"hidden": true}, "open": {"hidden": false}}}"#;
        add_from_json(head, &mut hidden);
        for file in [
            "heat_template_version: rocky\nparameters: { nested: { hidden: true } }",
            r#"{"HeatTemplateFormatVersion": "2012-12-12", "Parameters": {"cfn": {"NoEcho": "true"}}}"#,
            "heat_template_version",
        ] {
            add_from_text(file, &mut hidden);
        }
        assert_eq!(hidden, ["root", "nested", "cfn"].map(str::to_owned).into());
    }
}
