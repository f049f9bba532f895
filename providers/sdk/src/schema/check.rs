//! Validates properties against a schema, collecting all errors.
//!
//! As in Heat, a number is accepted as a string, and a numeric string is accepted as a number.

use serde_json::Value;

use super::{Constraint, Kind, Nested, PropertySchema, TypeSchema};
use crate::path::PropertyPath;
use crate::request::{Diagnostic, Values};
use crate::value::{as_boolean, as_integer, as_mode, as_number, as_text};

/// The maximum edit distance for a suggestion is the input's length divided by this number, but at
/// least 1.
const SUGGESTION_DISTANCE_DIVISOR: usize = 3;

/// Returns the closest match for `word` in `known`, if similar enough to be a likely typo. For type
/// names, a common prefix up to the last `::` is ignored.
pub fn nearest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let near = |candidate: &'a str| {
        let (own, other) = match (word.rsplit_once("::"), candidate.rsplit_once("::")) {
            (Some((family, own)), Some((same, other))) if family == same => (own, other),
            _ => (word, candidate),
        };
        let distance = strsim::damerau_levenshtein(own, other);
        (distance <= (own.chars().count() / SUGGESTION_DISTANCE_DIVISOR).max(1))
            .then_some((distance, candidate))
    };
    let (_, found) = known.into_iter().filter_map(near).min()?;
    Some(found)
}

pub(super) fn check(
    schema: &TypeSchema,
    properties: &Values,
    unknown: &[PropertyPath],
) -> Vec<Diagnostic> {
    let mut checker = Checker {
        unknown,
        diagnostics: Vec::new(),
    };
    checker.check_keys(
        &PropertyPath::default(),
        &schema.properties,
        properties,
        schema.any_property,
        "property",
    );
    checker.diagnostics
}

struct Checker<'a> {
    unknown: &'a [PropertyPath],
    diagnostics: Vec<Diagnostic>,
}

impl Checker<'_> {
    fn is_unknown(&self, path: &PropertyPath) -> bool {
        self.unknown.iter().any(|unknown| unknown.covers(path))
    }

    fn report(&mut self, path: PropertyPath, message: String) {
        self.diagnostics.push(Diagnostic { path, message });
    }

    fn check_keys(
        &mut self,
        at: &PropertyPath,
        known: &[PropertySchema],
        values: &Values,
        any: bool,
        noun: &str,
    ) {
        if self.is_unknown(at) {
            return;
        }
        for property in known.iter().filter(|property| property.required) {
            let path = at.name(&property.name);
            let is_unset = |value: &Value| value.is_null() && property.null.is_none();
            let missing = values.get(&property.name).is_none_or(is_unset);
            if missing && !self.is_unknown(&path) {
                self.report(
                    path,
                    format!("required {noun} `{}` is missing", property.name),
                );
            }
        }
        for (name, value) in values {
            let path = at.name(name);
            match known.iter().find(|property| property.name == *name) {
                Some(property) => self.check_value(&path, property, value),
                None if any => {}
                None => {
                    let suggestion =
                        nearest(name, known.iter().map(|property| property.name.as_str()));
                    let suggestion = suggestion
                        .map(|word| format!("; did you mean `{word}`?"))
                        .unwrap_or_default();
                    self.report(path, format!("unknown {noun} `{name}`{suggestion}"));
                }
            }
        }
    }

    fn check_value(&mut self, path: &PropertyPath, property: &PropertySchema, value: &Value) {
        // An unknown value cannot be checked yet. A null needs no check: the property then counts
        // as unset, or takes the fallback value in `PropertySchema::null`.
        if value.is_null() || self.is_unknown(path) {
            return;
        }
        if !property.kinds.iter().any(|kind| is_kind(value, *kind)) {
            self.report(
                path.clone(),
                format!(
                    "expected {}, found {}",
                    describe_kinds(&property.kinds),
                    describe_value(value)
                ),
            );
            return;
        }
        if let Some(reason) = &property.refused {
            self.report(path.clone(), reason.clone());
            return;
        }
        for constraint in &property.constraints {
            if let Some(message) = constraint_violation(constraint, value) {
                self.report(path.clone(), message);
            }
        }
        match (&property.nested, value) {
            (Some(Nested::Keys(known)), Value::Object(values)) => {
                self.check_keys(path, known, values, false, "key")
            }
            (Some(Nested::ListOfKeys(known)), Value::Array(items)) => {
                for (index, item) in items.iter().enumerate() {
                    let at = path.index(index);
                    match item {
                        Value::Object(values) => self.check_keys(&at, known, values, false, "key"),
                        _ if self.is_unknown(&at) => {}
                        other => self.report(
                            at,
                            format!("expected a map, found {}", describe_value(other)),
                        ),
                    }
                }
            }
            (Some(Nested::EachOf(allowed)), Value::Array(items)) => {
                for (index, item) in items.iter().enumerate() {
                    self.check_item(path.index(index), allowed, item);
                }
            }
            (Some(Nested::EachOf(allowed)), Value::Object(values)) => {
                for (name, item) in values {
                    self.check_item(path.name(name), allowed, item);
                }
            }
            _ => {}
        }
    }

    fn check_item(&mut self, at: PropertyPath, allowed: &[Kind], item: &Value) {
        if !self.is_unknown(&at) && !allowed.iter().any(|kind| is_kind(item, *kind)) {
            self.report(
                at,
                format!(
                    "expected {}, found {}",
                    describe_kinds(allowed),
                    describe_value(item)
                ),
            );
        }
    }
}

fn is_kind(value: &Value, kind: Kind) -> bool {
    match kind {
        Kind::String => as_text(value).is_some(),
        Kind::Integer => as_integer(value).is_some(),
        Kind::Number => as_number(value).is_some(),
        Kind::Boolean => as_boolean(value).is_some(),
        Kind::List => value.is_array(),
        Kind::Map => value.is_object(),
        Kind::Mode => as_mode(value).is_some(),
        Kind::Any => true,
    }
}

fn constraint_violation(constraint: &Constraint, value: &Value) -> Option<String> {
    match constraint {
        Constraint::Range { min, max } => {
            let number = as_number(value)?;
            if min.is_some_and(|min| number < min) || max.is_some_and(|max| number > max) {
                return Some(format!("{number} is out of range: {}", bounds(*min, *max)));
            }
            None
        }
        Constraint::Length { min, max } => {
            let length = match value {
                Value::Array(items) => items.len(),
                Value::Object(values) => values.len(),
                other => as_text(other)?.chars().count(),
            };
            if min.is_some_and(|min| length < min) || max.is_some_and(|max| length > max) {
                return Some(format!(
                    "length {length} is out of range: {}",
                    bounds(*min, *max)
                ));
            }
            None
        }
        Constraint::Custom(_) => None,
        Constraint::AllowedValues(allowed) => match value {
            Value::Array(items) => items
                .iter()
                .find_map(|item| constraint_violation(constraint, item)),
            one if allowed.contains(one) => None,
            other => {
                let words: Vec<String> = allowed.iter().filter_map(as_text).collect();
                let given = as_text(other).unwrap_or_else(|| describe_value(other).to_owned());
                let suggestion = nearest(&given, words.iter().map(String::as_str));
                let suggestion = suggestion
                    .map(|word| format!("; did you mean `{word}`?"))
                    .unwrap_or_default();
                Some(format!(
                    "`{given}` is not one of {}{suggestion}",
                    words.join(", ")
                ))
            }
        },
    }
}

fn bounds<T: std::fmt::Display>(min: Option<T>, max: Option<T>) -> String {
    match (min, max) {
        (Some(min), Some(max)) => format!("{min} to {max}"),
        (Some(min), None) => format!("at least {min}"),
        (None, Some(max)) => format!("at most {max}"),
        (None, None) => "anything".to_owned(),
    }
}

fn describe_kinds(kinds: &[Kind]) -> String {
    let words: Vec<&str> = kinds.iter().map(|kind| describe_kind(*kind)).collect();
    words.join(" or ")
}

fn describe_kind(kind: Kind) -> &'static str {
    match kind {
        Kind::String => "a string",
        Kind::Integer => "an integer",
        Kind::Number => "a number",
        Kind::Boolean => "a boolean",
        Kind::List => "a list",
        Kind::Map => "a map",
        Kind::Mode => "an octal mode such as \"0644\"",
        Kind::Any => "anything",
    }
}

/// Describes the type of a value without revealing the content, which may be secret.
fn describe_value(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(_) => "a list",
        Value::Object(_) => "a map",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn schema() -> TypeSchema {
        let mut schema = TypeSchema::new("Test::Type", "");
        schema.properties = vec![
            PropertySchema::new("path", &[Kind::String], "").required(),
            PropertySchema::new("length", &[Kind::Integer], "").at_least(1.0),
            PropertySchema::new("restart", &[Kind::String], "").words(&["never", "always"]),
            PropertySchema::new("health", &[Kind::Map], "").nested(Nested::Keys(vec![
                PropertySchema::new("tcp", &[Kind::String], ""),
                PropertySchema::new("command", &[Kind::List], "")
                    .nested(Nested::EachOf(vec![Kind::String])),
            ])),
        ];
        schema
    }

    fn errors(properties: Value, unknown: &[PropertyPath]) -> Vec<String> {
        let properties = properties.as_object().unwrap();
        let found = schema().check(properties, unknown);
        found
            .iter()
            .map(|diagnostic| format!("{}: {}", diagnostic.path, diagnostic.message))
            .collect()
    }

    #[test]
    fn all_errors_are_reported_with_their_paths() {
        let properties = json!({"lenght": 3, "length": 0, "restart": "alwayss",
            "health": {"tpc": 1, "command": [[], "x"]}});
        assert_eq!(
            errors(properties, &[]),
            [
                "path: required property `path` is missing",
                "lenght: unknown property `lenght`; did you mean `length`?",
                "length: 0 is out of range: at least 1",
                "restart: `alwayss` is not one of never, always; did you mean `always`?",
                "health.tpc: unknown key `tpc`; did you mean `tcp`?",
                "health.command[0]: expected a string, found a list",
            ]
        );
    }

    #[test]
    fn unknown_values_are_assumed_valid() {
        let unknown = [
            PropertyPath::property("path"),
            PropertyPath::property("health").name("command").index(0),
        ];
        assert!(
            errors(
                json!({"path": null, "health": {"command": [null]}}),
                &unknown
            )
            .is_empty()
        );
    }

    #[test]
    fn meaningful_null_satisfies_required_property() {
        let mut schema = schema();
        let null = json!({"path": null});
        let missing = |schema: &TypeSchema| schema.check(null.as_object().unwrap(), &[]).len();
        assert_eq!(missing(&schema), 1);
        schema.properties[0].null = Some(Value::Null);
        assert_eq!(missing(&schema), 0);
        assert_eq!(schema.check(&Values::new(), &[]).len(), 1);
    }

    #[test]
    fn strings_and_numbers_are_interchangeable() {
        assert!(errors(json!({"path": 5, "length": "12"}), &[]).is_empty());
        assert_eq!(errors(json!({"path": [], "length": "x"}), &[]).len(), 2);
    }
}
