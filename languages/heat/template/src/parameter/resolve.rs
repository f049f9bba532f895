//! Resolves parameter values. An explicit value takes precedence over the environment's default,
//! which takes precedence over the template's default.

use std::collections::{BTreeMap, BTreeSet};

use crate::eval::{ParameterKind, coerce_parameter, describe_violation};
use anneal_definition::budget::{self, KEYS_PER_STEP};
use anneal_definition::problem::{Collector, SourceId};
use anneal_definition::value::{Value, json_weight};
use anneal_definition::{
    Constraint, CustomCheck, ParameterValue, ParameterValues, Position, text_constraints,
};
use serde_json::Value as Json;

use super::Declaration;
use crate::misread::Misread;
use anneal_definition::{ProblemCode, ProblemMessage};

/// A user-supplied parameter value and its origin.
#[derive(Clone, Debug)]
pub(crate) struct SuppliedValue {
    pub(crate) value: Json,
    pub(crate) source: SourceId,
    /// Source position, or `None` if the value did not come from a document (e.g. it was passed
    /// with `-p`).
    pub(crate) position: Option<Position>,
    /// Unquoted scalars in the value that YAML may have parsed unexpectedly, such as `0644` (420).
    pub(crate) misread: Vec<Misread>,
}

impl SuppliedValue {
    /// Detects a command-line value in the Heat client's multi-parameter syntax, such as `-p
    /// 'a=1;b=2'`. Returns `true` if the value contains `;NAME=` and `is_missing(NAME)` is true.
    /// Values from documents never match.
    fn embeds_other_parameter(&self, is_missing: impl Fn(&str) -> bool) -> bool {
        let text = self.value.as_str().filter(|_| self.position.is_none());
        let parts = text.unwrap_or_default().split(';').skip(1);
        let mut names = parts
            .filter_map(|part| part.split_once('='))
            .map(|(name, _)| name.trim());
        names.any(is_missing)
    }
}

/// The resolved values of all declared parameters. A value is `None` if its error was already
/// reported.
#[derive(Debug, Default)]
pub(crate) struct Parameters {
    values: BTreeMap<String, Option<ParameterValue>>,
    /// Custom constraints that the caller still has to check.
    custom_checks: Vec<CustomCheck>,
    /// Unquoted scalars that YAML may have parsed unexpectedly, such as `0644`, by parameter name.
    misread: BTreeMap<String, Vec<Misread>>,
    /// Values that depend on unresolved resources. Only nested templates receive such values.
    expressions: BTreeMap<String, Value>,
    /// The names of the parameters of type `json`. If the stored value of such a parameter is a
    /// string, the string must be parsed as JSON before use.
    json_names: BTreeSet<String>,
    /// Whether a source of parameter values was invalid. Missing values are then not reported,
    /// because that source may have contained them.
    inputs_incomplete: bool,
}

impl Parameters {
    /// Creates an empty set of parameter values. Set `inputs_incomplete` if a source of values,
    /// such as an environment file, was invalid. Missing values are then not reported, because that
    /// source may have contained them.
    pub(crate) fn new(inputs_incomplete: bool) -> Self {
        Self {
            inputs_incomplete,
            ..Self::default()
        }
    }

    /// Returns the scalars in parameter `name` that YAML interprets differently from how they are
    /// written.
    pub(crate) fn misread(&self, name: &str) -> &[Misread] {
        self.misread.get(name).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn get(&self, name: &str) -> Option<Option<&ParameterValue>> {
        self.values.get(name).map(Option::as_ref)
    }

    /// Returns the value that `get_param` yields for `parameter`, whose name is `name`.
    pub(crate) fn decode(&self, name: &str, parameter: &ParameterValue) -> Value {
        let text = parameter
            .value
            .as_str()
            .filter(|_| self.json_names.contains(name));
        let parsed = text.and_then(|text| serde_json::from_str::<Json>(text).ok());
        Value::from_json(parsed.as_ref().unwrap_or(&parameter.value)).marked(parameter.hidden)
    }

    /// Returns the expression for parameter `name` if its value depends on unresolved resources.
    pub(crate) fn expression(&self, name: &str) -> Option<&Value> {
        self.expressions.get(name)
    }

    /// Sets parameter `name` to an expression that depends on unresolved resources.
    pub(crate) fn set_expression(&mut self, name: String, value: Value) {
        let known = ParameterValue {
            value: Json::Null,
            hidden: value.unmarked().1,
            given: true,
        };
        self.values.insert(name.clone(), Some(known));
        self.expressions.insert(name, value);
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.values.keys().map(String::as_str)
    }

    pub(crate) fn set(&mut self, declaration: &Declaration, value: Option<ParameterValue>) {
        if declaration.kind == ParameterKind::Json {
            self.json_names.insert(declaration.name.clone());
        }
        self.values.insert(declaration.name.clone(), value);
    }

    /// Estimates the memory usage of all values, in bytes.
    pub(crate) fn weight(&self) -> usize {
        let known = self.values.values().flatten();
        let known = known.map(|known| json_weight(&known.value));
        known
            .chain(self.expressions.values().map(Value::weight))
            .sum()
    }

    /// Removes and returns the pending checks of `custom_constraint` entries. These checks need an
    /// external lookup, so the compiler leaves them to its caller.
    pub(crate) fn take_custom_checks(&mut self) -> Vec<CustomCheck> {
        std::mem::take(&mut self.custom_checks)
    }

    /// Returns the resolved values, omitting parameters that failed to resolve.
    pub(crate) fn into_values(self) -> ParameterValues {
        self.values
            .into_iter()
            .filter_map(|(name, value)| value.map(|value| (name, value)))
            .collect()
    }
}

/// Resolves and validates the `declared` parameters and adds their values to `parameters`.
pub(crate) fn resolve_into(
    parameters: &mut Parameters,
    declared: &[Declaration],
    given: &BTreeMap<String, SuppliedValue>,
    defaults: &BTreeMap<String, SuppliedValue>,
    previous: Option<&ParameterValues>,
    template: SourceId,
    collector: &mut Collector,
) {
    for declaration in declared {
        let name = &declaration.name;
        if declaration.is_invalid {
            parameters.set(declaration, None);
            continue;
        }
        let Some(selected) = SelectedValue::select(declaration, given, defaults, template) else {
            if !parameters.inputs_incomplete {
                let message = format!(
                    "missing parameter value; pass -p {name}=VALUE, set it in an \
                     environment, or declare a default"
                );
                let path = format!("parameters.{name}");
                let message = ProblemCode::MissingParameter
                    .message(message)
                    .with("name", name);
                collector.error(template, declaration.position, path, message);
            }
            parameters.set(declaration, None);
            continue;
        };
        selected.warn(declaration, collector);
        let is_missing = |other: &str| {
            let is_declared = || {
                budget::spend(declared.len() / KEYS_PER_STEP).is_ok()
                    && declared.iter().any(|declared| declared.name == other)
            };
            !given.contains_key(other) && (parameters.get(other).is_some() || is_declared())
        };
        let explicit = given.get(name);
        if explicit.is_some_and(|explicit| explicit.embeds_other_parameter(is_missing)) {
            let message = "the value includes the text after \";\", which looks like another parameter; \
             pass each parameter with its own -p";
            let path = format!("parameters.{name}");
            collector.warning(selected.source, selected.position, path, message);
        }
        if !selected.misread.is_empty() {
            let misread = selected.misread.to_vec();
            parameters.misread.insert(name.clone(), misread);
        }
        let checks = &mut parameters.custom_checks;
        let value = resolve_one(declaration, &selected, template, collector, checks);
        if let (Some(value), Some(before)) = (
            &value,
            previous.and_then(|values| values.get(&declaration.name)),
        ) {
            check_immutable(declaration, value, before, given, template, collector);
        }
        parameters.set(declaration, value);
    }
    for (name, given) in given
        .iter()
        .filter(|(name, _)| parameters.get(name).is_none())
    {
        let message = format!("unknown parameter {name:?}");
        let message = ProblemCode::UnknownParameter
            .message(message)
            .with("name", name);
        let position = given.position.unwrap_or_default();
        let path = format!("parameters.{name}");
        collector.unknown_word(
            given.source,
            position,
            path,
            message,
            name,
            parameters.names(),
        );
    }
}

/// The highest-precedence value of a parameter, and its origin.
struct SelectedValue<'g> {
    json: &'g Json,
    source: SourceId,
    position: Position,
    misread: &'g [Misread],
    /// Whether the value was set explicitly rather than taken from a default.
    is_explicit: bool,
    is_template_default: bool,
}

impl<'g> SelectedValue<'g> {
    fn select(
        declaration: &'g Declaration,
        given: &'g BTreeMap<String, SuppliedValue>,
        defaults: &'g BTreeMap<String, SuppliedValue>,
        template: SourceId,
    ) -> Option<Self> {
        // A null value is treated as absent.
        let in_map = |map: &'g BTreeMap<String, SuppliedValue>| {
            map.get(&declaration.name)
                .filter(|given| !given.value.is_null())
        };
        let explicit = in_map(given);
        if let Some(found) = explicit.or_else(|| in_map(defaults)) {
            let (source, position) = match found.position {
                Some(position) => (found.source, position),
                None => (template, declaration.position),
            };
            return Some(Self {
                json: &found.value,
                source,
                position,
                misread: &found.misread,
                is_explicit: explicit.is_some(),
                is_template_default: false,
            });
        }
        let (json, position) = declaration.default.as_ref()?;
        Some(Self {
            json,
            source: template,
            position: *position,
            misread: &declaration.misread,
            is_explicit: false,
            is_template_default: true,
        })
    }

    /// Warns about parts of a parameter value that are probably not parsed as intended, such as an
    /// unquoted `0644`. Does not repeat the scalar warnings for a parameter's `default`, which was
    /// already checked as part of the declaration.
    fn warn(&self, declaration: &Declaration, collector: &mut Collector) {
        let unreported: &[Misread] = if self.is_template_default {
            &[]
        } else {
            self.misread
        };
        for found in super::unintended_scalars(declaration.kind, unreported) {
            let message = if declaration.hidden {
                Misread::HIDDEN_MESSAGE.to_owned()
            } else {
                found.message()
            };
            let path = format!("parameters.{}", declaration.name);
            collector.warning(self.source, found.position, path, message);
        }
        if declaration.kind == ParameterKind::String
            && (self.json.is_array() || self.json.is_object())
        {
            let message = "a list or map is converted to a string in Python syntax, as in Heat; \
                quote the value, or use the type json or comma_delimited_list";
            let path = format!("parameters.{}", declaration.name);
            collector.warning(self.source, self.position, path, message);
        }
        let is_list = declaration.kind == ParameterKind::CommaDelimitedList;
        let text = self.json.as_str().filter(|_| is_list).unwrap_or_default();
        if text.split(',').any(|item| item != item.trim()) {
            let message = "spaces around commas become part of the list items; remove them if this is \
             unintended";
            let path = format!("parameters.{}", declaration.name);
            collector.warning(self.source, self.position, path, message);
        }
    }
}

fn resolve_one(
    declaration: &Declaration,
    selected: &SelectedValue<'_>,
    template: SourceId,
    collector: &mut Collector,
    custom_checks: &mut Vec<CustomCheck>,
) -> Option<ParameterValue> {
    let name = &declaration.name;
    let SelectedValue {
        json,
        source,
        position,
        ..
    } = *selected;
    let mut problem = |message: ProblemMessage| {
        collector.error(source, position, format!("parameters.{name}"), message);
    };
    let value = match coerce_parameter(json, declaration.kind) {
        Ok(value) => value,
        Err(expected) => {
            let displayed = if declaration.hidden {
                "the value".to_owned()
            } else {
                truncate_for_display(json)
            };
            let message = ProblemCode::WrongType.message(format!("{displayed} is not {expected}"));
            problem(message.with("value", displayed));
            return None;
        }
    };
    let weight = value.weight();
    if let Err(exhausted) = budget::spend_bytes(weight) {
        problem(exhausted.into());
        return None;
    }
    let mut is_valid = true;
    for item in &declaration.constraints {
        let displayed = || {
            if declaration.hidden {
                "the value".to_owned()
            } else {
                truncate_for_display(&value.to_json())
            }
        };
        let Some(misfit) = describe_violation(&value, &item.constraint, displayed) else {
            continue;
        };
        budget::spend(0).ok()?;
        is_valid = false;
        problem(misfit.described(item.description.as_deref()));
    }
    for item in &declaration.constraints {
        let Constraint::Custom(constraint) = &item.constraint else {
            continue;
        };
        if text_constraints().any(|known| known == constraint) {
            continue;
        }
        let description = item.description.as_ref().map_or(0, String::len);
        budget::retain(size_of::<CustomCheck>() + constraint.len() + description + weight).ok()?;
        let path = format!("parameters.{name}");
        custom_checks.push(CustomCheck {
            constraint: constraint.clone(),
            description: item.description.clone(),
            value: value.to_json(),
            hidden: declaration.hidden,
            declared: collector.problem_at(template, item.position, format!("{path}.constraints")),
            given: collector.problem_at(source, position, path),
        });
    }
    is_valid.then(|| ParameterValue {
        value: match (declaration.kind, &value) {
            // If a `json` parameter decodes to a string or null, store the undecoded input. The
            // next update parses every stored string as JSON, so an already decoded string would be
            // decoded a second time.
            (ParameterKind::Json, Value::Text(_) | Value::Null) => json.clone(),
            _ => value.to_json(),
        },
        hidden: declaration.hidden,
        given: selected.is_explicit,
    })
}

fn check_immutable(
    declaration: &Declaration,
    value: &ParameterValue,
    before: &ParameterValue,
    given: &BTreeMap<String, SuppliedValue>,
    template: SourceId,
    collector: &mut Collector,
) {
    if !declaration.immutable || value.value == before.value {
        return;
    }
    let location = given
        .get(&declaration.name)
        .and_then(|given| given.position.map(|position| (given.source, position)));
    let (source, position) = location.unwrap_or((template, declaration.position));
    let path = format!("parameters.{}", declaration.name);
    collector.error(
        source,
        position,
        path,
        ProblemCode::ImmutableParameter
            .message("cannot change the value of an immutable parameter in an update")
            .with("name", &declaration.name),
    );
}

/// Maximum number of characters of a value to include in an error message.
const MAX_DISPLAYED_CHARS: usize = 40;

fn truncate_for_display(value: &Json) -> String {
    let text = value.to_string();
    if text.chars().count() <= MAX_DISPLAYED_CHARS {
        return text;
    }
    let start: String = text.chars().take(MAX_DISPLAYED_CHARS).collect();
    format!("{start}…")
}
