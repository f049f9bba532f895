//! Gives parameters their values: what is given, else the environment's defaults, else the template's.

use std::collections::BTreeMap;

use anneal_definition::budget::{self, KEYS_PER_STEP};
use anneal_definition::problem::{Collector, SourceId};
use anneal_definition::value::{Value, json_weight, number_text};
use anneal_definition::{
    Constraint, CustomCheck, ParameterValue, ParameterValues, Position, text_constraints,
};
use serde_json::Value as Json;

use super::{Declaration, KINDS, ParameterKind};
use crate::coercion::{flag_of, number_of};
use crate::constraint;
use crate::misread::Misread;
use crate::scalar::{self, Scalar};
use anneal_definition::{ProblemCode, ProblemMessage};

/// A value that someone gave, and where.
#[derive(Clone, Debug)]
pub(crate) struct Given {
    pub(crate) value: Json,
    pub(crate) source: SourceId,
    /// None if it was given outside of any text.
    pub(crate) position: Option<Position>,
    /// What in it is not read as it is written.
    pub(crate) misread: Vec<Misread>,
}

impl Given {
    /// Whether it was given outside of any text as Heat's client takes several at once: `a=1;b=2`.
    fn holds_another(&self, is_missing: impl Fn(&str) -> bool) -> bool {
        let text = self.value.as_str().filter(|_| self.position.is_none());
        let parts = text.unwrap_or_default().split(';').skip(1);
        let mut names = parts
            .filter_map(|part| part.split_once('='))
            .map(|(name, _)| name.trim());
        names.any(is_missing)
    }
}

/// Values of all declared parameters; none for one whose problem has been told.
#[derive(Debug, Default)]
pub(crate) struct Parameters {
    values: BTreeMap<String, Option<ParameterValue>>,
    /// What is left to check of them.
    custom_checks: Vec<CustomCheck>,
    /// By name, what in their values is not read as it is written.
    misread: BTreeMap<String, Vec<Misread>>,
    /// Values that wait for resources: only a template that stands for a resource is given any.
    expressions: BTreeMap<String, Value>,
    /// Something is wrong with what gives the values, which has been told: one that is missing may be there.
    may_be_given: bool,
}

impl Parameters {
    /// None yet. `may_be_given`: something is wrong with what gives the values, so that a missing one is nobody's fault.
    pub(crate) fn new(may_be_given: bool) -> Self {
        Self {
            may_be_given,
            ..Self::default()
        }
    }

    /// What in a parameter's value is not read as it is written.
    pub(crate) fn misread(&self, name: &str) -> &[Misread] {
        self.misread.get(name).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn get(&self, name: &str) -> Option<Option<&ParameterValue>> {
        self.values.get(name).map(Option::as_ref)
    }

    /// The value of one that waits for resources.
    pub(crate) fn expression(&self, name: &str) -> Option<&Value> {
        self.expressions.get(name)
    }

    /// Gives one a value that waits for resources.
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

    pub(crate) fn set(&mut self, name: String, value: Option<ParameterValue>) {
        self.values.insert(name, value);
    }

    /// Estimates the memory of all values, in bytes.
    pub(crate) fn weight(&self) -> usize {
        let known = self.values.values().flatten();
        let known = known.map(|known| json_weight(&known.value));
        known
            .chain(self.expressions.values().map(Value::weight))
            .sum()
    }

    /// What only the caller can check, once.
    pub(crate) fn take_custom_checks(&mut self) -> Vec<CustomCheck> {
        std::mem::take(&mut self.custom_checks)
    }

    /// All values, when nothing is wrong.
    pub(crate) fn into_values(self) -> ParameterValues {
        self.values
            .into_iter()
            .filter_map(|(name, value)| value.map(|value| (name, value)))
            .collect()
    }
}

/// Reads a value as a parameter of the kind with this word.
pub(crate) fn read_as(value: &Value, word: &str) -> Result<Value, String> {
    let kind = KINDS.iter().find(|(known, _)| *known == word);
    let (_, kind) = kind.ok_or_else(|| format!("there is no kind of parameter {word:?}"))?;
    coerced(&value.to_json(), *kind).map_err(|wanted| format!("what it is given is not {wanted}"))
}

/// Values for these parameters, added to those there are.
pub(crate) fn resolve_into(
    parameters: &mut Parameters,
    declared: &[Declaration],
    given: &BTreeMap<String, Given>,
    defaults: &BTreeMap<String, Given>,
    previous: Option<&ParameterValues>,
    template: SourceId,
    collector: &mut Collector,
) {
    for declaration in declared {
        let name = &declaration.name;
        if declaration.is_broken {
            parameters.set(name.clone(), None);
            continue;
        }
        let Some(chosen) = Chosen::of(declaration, given, defaults, template) else {
            if !parameters.may_be_given {
                let message = format!(
                    "it has no value: give it one with -p {name}=VALUE or in an environment, or declare a default"
                );
                let path = format!("parameters.{name}");
                let message = ProblemCode::MissingParameter
                    .message(message)
                    .with("name", name);
                collector.error(template, declaration.position, path, message);
            }
            parameters.set(name.clone(), None);
            continue;
        };
        chosen.warn(declaration, collector);
        let is_missing = |other: &str| {
            let is_declared = || {
                budget::spend(declared.len() / KEYS_PER_STEP).is_ok()
                    && declared.iter().any(|declared| declared.name == other)
            };
            !given.contains_key(other) && (parameters.get(other).is_some() || is_declared())
        };
        let own = given.get(name);
        if own.is_some_and(|own| own.holds_another(is_missing)) {
            let message = "its value goes on after the \";\", where another parameter seems to begin: give each one its own -p";
            let path = format!("parameters.{name}");
            collector.warning(chosen.source, chosen.position, path, message);
        }
        if !chosen.misread.is_empty() {
            let misread = chosen.misread.to_vec();
            parameters.misread.insert(name.clone(), misread);
        }
        let checks = &mut parameters.custom_checks;
        let value = resolve_one(declaration, &chosen, template, collector, checks);
        if let (Some(value), Some(before)) = (
            &value,
            previous.and_then(|values| values.get(&declaration.name)),
        ) {
            check_immutable(declaration, value, before, given, template, collector);
        }
        parameters.set(declaration.name.clone(), value);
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

/// The value that counts, and where it comes from.
struct Chosen<'g> {
    json: &'g Json,
    source: SourceId,
    position: Position,
    misread: &'g [Misread],
    /// Somebody gave it for just this parameter.
    is_explicit: bool,
    is_own_default: bool,
}

impl<'g> Chosen<'g> {
    fn of(
        declaration: &'g Declaration,
        given: &'g BTreeMap<String, Given>,
        defaults: &'g BTreeMap<String, Given>,
        template: SourceId,
    ) -> Option<Self> {
        // Left blank it is as if it were not there.
        let in_map = |map: &'g BTreeMap<String, Given>| {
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
                is_own_default: false,
            });
        }
        let (json, position) = declaration.default.as_ref()?;
        Some(Self {
            json,
            source: template,
            position: *position,
            misread: &declaration.misread,
            is_explicit: false,
            is_own_default: true,
        })
    }

    /// Of what is hardly meant as it is read. Of its own default that was told where it is declared.
    fn warn(&self, declaration: &Declaration, collector: &mut Collector) {
        let told: &[Misread] = if self.is_own_default {
            &[]
        } else {
            self.misread
        };
        for found in declaration.kind.surprising(told) {
            let message = match declaration.hidden {
                true => Misread::HIDDEN_MESSAGE.to_owned(),
                false => found.message(),
            };
            let path = format!("parameters.{}", declaration.name);
            collector.warning(self.source, found.position, path, message);
        }
        let is_list = declaration.kind == ParameterKind::CommaDelimitedList;
        let text = self.json.as_str().filter(|_| is_list).unwrap_or_default();
        if text.split(',').any(|item| item != item.trim()) {
            let message = "the spaces around its commas belong to the items; leave them out if they are not meant so";
            let path = format!("parameters.{}", declaration.name);
            collector.warning(self.source, self.position, path, message);
        }
    }
}

fn resolve_one(
    declaration: &Declaration,
    chosen: &Chosen<'_>,
    template: SourceId,
    collector: &mut Collector,
    custom_checks: &mut Vec<CustomCheck>,
) -> Option<ParameterValue> {
    let name = &declaration.name;
    let Chosen {
        json,
        source,
        position,
        ..
    } = *chosen;
    let mut problem = |message: ProblemMessage| {
        collector.error(source, position, format!("parameters.{name}"), message);
    };
    let value = match coerced(json, declaration.kind) {
        Ok(value) => value,
        Err(wanted) => {
            let shown = if declaration.hidden {
                "the value".to_owned()
            } else {
                shortened(json)
            };
            let message = ProblemCode::WrongType.message(format!("{shown} is not {wanted}"));
            problem(message.with("value", shown));
            return None;
        }
    };
    let weight = value.weight();
    if let Err(exhausted) = budget::spend_bytes(weight) {
        problem(exhausted.into());
        return None;
    }
    let mut fits = true;
    for item in &declaration.constraints {
        let shown = || match declaration.hidden {
            true => "the value".to_owned(),
            false => shortened(&value.to_json()),
        };
        let Some(misfit) = constraint::misfit(&value, &item.constraint, shown) else {
            continue;
        };
        budget::spend(0).ok()?;
        fits = false;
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
            declared: collector.place(template, item.position, format!("{path}.constraints")),
            given: collector.place(source, position, path),
        });
    }
    fits.then(|| ParameterValue {
        value: value.to_json(),
        hidden: declaration.hidden,
        given: chosen.is_explicit,
    })
}

fn check_immutable(
    declaration: &Declaration,
    value: &ParameterValue,
    before: &ParameterValue,
    given: &BTreeMap<String, Given>,
    template: SourceId,
    collector: &mut Collector,
) {
    if !declaration.immutable || value.value == before.value {
        return;
    }
    let place = given
        .get(&declaration.name)
        .and_then(|given| given.position.map(|position| (given.source, position)));
    let (source, position) = place.unwrap_or((template, declaration.position));
    let path = format!("parameters.{}", declaration.name);
    collector.error(
        source,
        position,
        path,
        ProblemCode::ImmutableParameter
            .message("it is immutable: its value cannot change in an update")
            .with("name", &declaration.name),
    );
}

/// How many characters of a value a message repeats.
const SHOWN_CHARACTERS: usize = 40;

fn shortened(value: &Json) -> String {
    let text = value.to_string();
    if text.chars().count() <= SHOWN_CHARACTERS {
        return text;
    }
    let start: String = text.chars().take(SHOWN_CHARACTERS).collect();
    format!("{start}…")
}

/// The value as the parameter's kind has it; else what it should have been.
pub(super) fn coerced(json: &Json, kind: ParameterKind) -> Result<Value, &'static str> {
    if let (ParameterKind::CommaDelimitedList | ParameterKind::Json, Some(text)) =
        (kind, json.as_str())
    {
        budget::probe_values_in(text).map_err(|_| "small enough to be parsed")?;
    }
    match kind {
        ParameterKind::String => match json {
            Json::String(text) => Ok(Value::Text(text.clone())),
            Json::Number(number) => Ok(Value::Text(number_text(number))),
            Json::Bool(flag) => Ok(Value::Text(if *flag { "True" } else { "False" }.to_owned())),
            _ => Err("a string"),
        },
        ParameterKind::Number => match json {
            Json::Number(number) => Ok(Value::Number(number.clone())),
            Json::String(text) => exact_number(text),
            _ => Err("a number"),
        },
        ParameterKind::Boolean => boolean(json).map(Value::Bool).ok_or("a boolean"),
        ParameterKind::CommaDelimitedList => match json {
            Json::Array(items) => items
                .iter()
                .map(list_item)
                .collect::<Option<_>>()
                .map(Value::List),
            Json::String(text) if text.is_empty() => Some(Value::List(Vec::new())),
            Json::String(text) => Some(Value::List(
                text.split(',')
                    .map(|part| Value::Text(part.to_owned()))
                    .collect(),
            )),
            _ => None,
        }
        .ok_or("a list, or text with commas"),
        ParameterKind::Json => match json {
            Json::Array(_) | Json::Object(_) => Ok(Value::from_json(json)),
            // As in Heat, and as `get_param` gives it for a path that leads nowhere.
            Json::String(text) if text.is_empty() => Ok(Value::Text(String::new())),
            Json::String(text) => match serde_json::from_str::<Json>(text) {
                Ok(_) if loses_digits(text) => Err(
                    "JSON whose whole numbers 64 bits can hold; quote them if their digits matter",
                ),
                Ok(parsed @ (Json::Array(_) | Json::Object(_))) => Ok(Value::from_json(&parsed)),
                _ => Err("JSON of a map or a list"),
            },
            _ => Err("JSON of a map or a list"),
        },
    }
}

/// An id of many digits must not lose the last ones.
fn exact_number(text: &str) -> Result<Value, &'static str> {
    let digits = text.trim().trim_start_matches(['-', '+']);
    let is_whole = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    match (text.trim().parse::<u64>(), number_of(text)) {
        (Ok(whole), _) => Ok(Value::Number(whole.into())),
        (_, Some(number)) if is_whole && number.is_f64() => {
            Err("a number that 64 bits can hold; make the parameter a string if its digits matter")
        }
        (_, Some(number)) => Ok(Value::Number(number)),
        (_, None) => Err("a number"),
    }
}

/// Whether JSON has a whole number that 64 bits can't hold.
fn loses_digits(json: &str) -> bool {
    // Without escaped quotes, every second part is within quotes.
    let plain = json.replace("\\\\", "").replace("\\\"", "");
    let is_between = |c: char| !c.is_ascii_alphanumeric() && !matches!(c, '+' | '-' | '.');
    let unquoted = plain.split('"').step_by(2);
    let mut words = unquoted.flat_map(|part| part.split(is_between));
    words.any(|word| scalar::resolve(word) == Scalar::Int && scalar::int_of(word).is_none())
}

fn list_item(json: &Json) -> Option<Value> {
    match json {
        Json::String(text) => Some(Value::Text(text.clone())),
        Json::Number(number) => Some(Value::Text(number_text(number))),
        Json::Bool(flag) => Some(Value::Text(if *flag { "True" } else { "False" }.to_owned())),
        _ => None,
    }
}

fn boolean(json: &Json) -> Option<bool> {
    match json {
        Json::Bool(flag) => Some(*flag),
        Json::String(text) => flag_of(text),
        Json::Number(number) => flag_of(&number.to_string()),
        _ => None,
    }
}
