//! Parses and merges environments: parameter values, parameter defaults and resource type aliases.

mod registry;

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::body::write_text;
use anneal_definition::problem::{Collector, nearest};
use anneal_definition::value::Value;
use serde_json::{Map, Value as Json};

pub(crate) use self::registry::{Registry, is_template_file};
use crate::literal::{Reporter, is_empty};
use crate::misread::Misread;
use crate::parameter::{self, Declaration, MergeStrategy, SuppliedValue};
use crate::tree::{Entry, NodeKind, NodeRef};

const SECTIONS: &[&str] = &[
    "parameters",
    "parameter_defaults",
    "resource_registry",
    "providers",
    "parameter_merge_strategies",
];

/// The sections of a Heat environment file that Anneal ignores, each with the reason.
const IGNORED_SECTIONS: &[(&str, &str)] = &[
    (
        "encrypted_param_names",
        "Anneal encrypts all stored data if an encryption key is configured",
    ),
    (
        "event_sinks",
        "events are not sent to message queues; use `anneal stack watch` to stream them",
    ),
];

/// All environments of a stack, merged in order.
#[derive(Debug, Default)]
pub(crate) struct Environment {
    pub(crate) parameters: BTreeMap<String, SuppliedValue>,
    pub(crate) defaults: BTreeMap<String, SuppliedValue>,
    /// The names in the first non-empty `parameters` section among the environments. Heat rejects
    /// undeclared parameters in that environment, but not in later environments (see
    /// `remove_undeclared`).
    first_names: BTreeSet<String>,
    /// Values from earlier environments that must be merged with later values instead of being
    /// overwritten.
    earlier: Vec<EarlierValue>,
    /// How each parameter's values from several environments are combined, for example by
    /// overwriting or merging. The first environment that sets a parameter determines its strategy.
    strategies: BTreeMap<String, MergeStrategy>,
    pub(crate) registry: Registry,
    /// Unevaluated provider declarations. Their functions are evaluated once the parameters are
    /// resolved.
    pub(crate) providers: BTreeMap<String, Json>,
}

/// A parameter value from an earlier environment file that a later file also sets. The value is
/// saved here because the parameter's merge strategy combines both values.
#[derive(Debug)]
struct EarlierValue {
    is_default: bool,
    parameter: String,
    value: Json,
}

impl Environment {
    /// Merges another environment, which takes precedence over the earlier environments.
    pub(crate) fn merge(&mut self, root: NodeRef<'_>, reporter: &mut Reporter<'_>) {
        if root.kind() == NodeKind::Null {
            return;
        }
        let Some(sections) = root.entries() else {
            reporter.error(
                root,
                "",
                format!("an environment must be a map, not {}", root.describe_type()),
            );
            return;
        };
        let strategies = root
            .get("parameter_merge_strategies")
            .map(|section| strategies(section, reporter))
            .unwrap_or_default();
        for section in sections {
            match section.name() {
                "parameters" | "parameter_defaults" => {
                    self.add_values(section, &strategies, reporter);
                }
                "parameter_merge_strategies" => {}
                "resource_registry" => self.registry.merge(section, reporter),
                "providers" => {
                    let mut providers = BTreeMap::new();
                    values(section, &mut providers, reporter);
                    let providers = providers.into_iter();
                    self.providers
                        .extend(providers.map(|(name, given)| (name, given.value)));
                }
                _ => report_other_section(section, reporter),
            }
        }
    }

    /// Adds the values of a `parameters` or `parameter_defaults` section. If a parameter already
    /// has a value that must be merged, saves the old value for `merge_values`.
    fn add_values(
        &mut self,
        section: Entry<'_>,
        strategies: &BTreeMap<String, MergeStrategy>,
        reporter: &mut Reporter<'_>,
    ) {
        let is_default = section.name() == "parameter_defaults";
        let mut given = BTreeMap::new();
        values(section, &mut given, reporter);
        if !is_default && self.first_names.is_empty() {
            self.first_names = given.keys().cloned().collect();
        }
        for (name, given) in given {
            let target = if is_default {
                &mut self.defaults
            } else {
                &mut self.parameters
            };
            // A null value counts as unset, so the value from an earlier environment is retained.
            if given.value.is_null() {
                target.entry(name).or_insert(given);
                continue;
            }
            let own = strategies.get(&name).copied();
            let default = strategies.get("default").copied().unwrap_or_default();
            let first = self.strategies.get(&name).copied();
            let strategy = own.or(first).unwrap_or(default);
            if first.is_some_and(|first| first != strategy) {
                let message =
                    "the merge strategy for this parameter conflicts with an earlier environment";
                let position = given.position.unwrap_or_default();
                let path = format!("{}.{name}", section.name());
                reporter
                    .collector
                    .error(reporter.source, position, path, message.to_owned());
            }
            self.strategies.insert(name.clone(), strategy);
            let before = target.insert(name.clone(), given);
            let is_merged = strategy != MergeStrategy::Overwrite;
            if let Some(before) = before.filter(|before| is_merged && !before.value.is_null()) {
                self.earlier.push(EarlierValue {
                    is_default,
                    parameter: name,
                    value: before.value,
                });
            }
        }
    }

    /// Drops values for undeclared parameters, with a warning, wherever Heat would ignore them.
    ///
    /// Heat checks only the explicitly passed values or, if there are none, the first environment.
    /// Undeclared parameters in the checked values are kept, so that they cause an error later.
    pub(crate) fn remove_undeclared(
        &mut self,
        declared: &[Declaration],
        collector: &mut Collector,
    ) {
        /// Maximum number of warnings that suggest a similar name. Finding a suggestion is
        /// expensive.
        const MAX_SUGGESTIONS: usize = 20;
        let known: BTreeSet<&str> = declared.iter().map(|it| it.name.as_str()).collect();
        let has_explicit = self.parameters.values().any(|it| it.position.is_none());
        let mut suggestions = 0..MAX_SUGGESTIONS;
        self.parameters.retain(|name, given| {
            let is_checked = !has_explicit && self.first_names.contains(name);
            let is_kept = is_checked || known.contains(name.as_str());
            let Some(position) = given.position.filter(|_| !is_kept) else {
                return true;
            };
            let mut message = format!("unknown parameter {name:?} is ignored");
            if let Some(near) = suggestions
                .next()
                .and_then(|_| nearest(name, known.iter().copied()))
            {
                message.push_str(&format!("; did you mean {near}?"));
            }
            collector.warning(
                given.source,
                position,
                format!("parameters.{name}"),
                message,
            );
            false
        });
    }

    /// Merges the values of the declared parameters according to their types and merge strategies.
    pub(crate) fn merge_values(&mut self, declared: &[Declaration], collector: &mut Collector) {
        // Each parameter currently holds the value from the last environment. Merge in the earlier
        // values in reverse order: `merge(a, merge(b, c))`.
        for earlier in std::mem::take(&mut self.earlier).into_iter().rev() {
            let name = &earlier.parameter;
            let Some(declared) = declared.iter().find(|declared| declared.name == *name) else {
                continue;
            };
            let target = if earlier.is_default {
                &mut self.defaults
            } else {
                &mut self.parameters
            };
            // Merge only values that come from environment files. A value that the caller passed
            // explicitly has no source position, and is left unchanged.
            let Some((later, position)) = target
                .get_mut(name)
                .and_then(|later| later.position.map(|position| (later, position)))
            else {
                continue;
            };
            let strategy = self.strategies.get(name).copied().unwrap_or_default();
            match parameter::merge_parameter(declared, &earlier.value, &later.value, strategy) {
                Ok(merged) => later.value = merged,
                Err(message) => {
                    let path = format!("parameters.{name}");
                    let message = format!(
                        "cannot merge with the value from an earlier environment: {message}"
                    );
                    collector.error(later.source, position, path, message);
                }
            }
        }
    }

    /// Serializes the environment as normalized JSON for use by later compilations. Parameter
    /// values are omitted.
    pub(crate) fn normal_form(&self) -> String {
        let defaults = self
            .defaults
            .iter()
            .map(|(name, given)| (name.clone(), given.value.clone()))
            .collect();
        let mut sections = Map::from_iter([
            ("parameter_defaults".to_owned(), Json::Object(defaults)),
            ("resource_registry".to_owned(), self.registry.to_json()),
        ]);
        if !self.providers.is_empty() {
            sections.insert("providers".to_owned(), self.providers_json());
        }
        let mut out = String::new();
        write_json_value(&Json::Object(sections), &mut out);
        out
    }

    fn providers_json(&self) -> Json {
        let providers = self.providers.iter();
        Json::Object(
            providers
                .map(|(name, declaration)| (name.clone(), declaration.clone()))
                .collect(),
        )
    }

    /// Serializes the `providers` section as a separate document.
    pub(crate) fn providers_text(&self) -> String {
        let mut out = String::new();
        write_json_value(&self.providers_json(), &mut out);
        out
    }
}

/// Parses `parameter_merge_strategies`. The keys are parameter names or `default`.
fn strategies(
    section: NodeRef<'_>,
    reporter: &mut Reporter<'_>,
) -> BTreeMap<String, MergeStrategy> {
    let path = "parameter_merge_strategies";
    let mut strategies = BTreeMap::new();
    for entry in reporter.section(section, path).into_iter().flatten() {
        let word = entry.value.raw_text();
        match MergeStrategy::NAMES
            .iter()
            .find(|(known, _)| *known == word)
        {
            Some((_, strategy)) => {
                strategies.insert(entry.name().to_owned(), *strategy);
            }
            None => {
                let path = format!("{path}.{}", entry.name());
                let known = MergeStrategy::NAMES.iter().map(|(known, _)| *known);
                match entry.value.text() {
                    Some(_) => reporter.ignored(entry.value, path, "merge strategy", known),
                    None => _ = reporter.unknown(entry.value, path, "merge strategy", word, known),
                }
            }
        }
    }
    strategies
}

/// Writes a JSON value in the normalized form that all stored documents use.
fn write_json_value(json: &Json, out: &mut String) {
    match json {
        Json::Number(number) => anneal_definition::body::write_number(number, out),
        Json::String(text) => write_text(text, out),
        Json::Array(items) => {
            out.push('[');
            for (count, item) in items.iter().enumerate() {
                if count > 0 {
                    out.push(',');
                }
                write_json_value(item, out);
            }
            out.push(']');
        }
        Json::Object(map) => {
            out.push('{');
            for (count, (key, value)) in map.iter().enumerate() {
                if count > 0 {
                    out.push(',');
                }
                write_text(key, out);
                out.push(':');
                write_json_value(value, out);
            }
            out.push('}');
        }
        Json::Null | Json::Bool(_) => out.push_str(&json.to_string()),
    }
}

fn report_other_section(section: Entry<'_>, reporter: &mut Reporter<'_>) {
    let name = section.name();
    match IGNORED_SECTIONS.iter().find(|(known, _)| *known == name) {
        // Do not warn about an ignored section that is empty. Exported environments list every
        // section, even if unused.
        Some(_) if is_empty(section.value) => {}
        Some((_, reason)) => {
            reporter.warning(
                section.key,
                name,
                format!("this section is ignored: {reason}"),
            );
        }
        None => _ = reporter.unknown(section.key, name, "section", name, SECTIONS.iter().copied()),
    }
}

/// Reads the parameter values of an environment section, or of the `parameters` section of a patch.
pub(crate) fn values(
    section: Entry<'_>,
    values: &mut BTreeMap<String, SuppliedValue>,
    reporter: &mut Reporter<'_>,
) {
    let Some(entries) = reporter.section(section.value, section.name()) else {
        return;
    };
    for entry in entries {
        let path = format!("{}.{}", section.name(), entry.name());
        if let Ok(value) = reporter
            .literal(entry.value, &path)
            .map(|value: Value| value.to_json())
        {
            let given = SuppliedValue {
                value,
                source: reporter.source,
                position: Some(entry.value.position()),
                misread: Misread::all_in(entry.value),
            };
            // A null value counts as unset, so an existing value is retained.
            if given.value.is_null() && values.contains_key(entry.name()) {
                continue;
            }
            values.insert(entry.name().to_owned(), given);
        }
    }
}

#[cfg(test)]
mod tests;
