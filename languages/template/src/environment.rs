//! Environments: parameter values, defaults, and which resource type stands for which. Knows no resources.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::body::write_text;
use anneal_definition::budget::{self, KEYS_PER_STEP};
use anneal_definition::problem::Collector;
use anneal_definition::value::Value;
use serde_json::{Map, Value as Json};

use crate::guard::Guards;
use crate::literal::Reporter;
use crate::misread::Misread;
use crate::parameter::{self, Declaration, Given, Strategy};
use crate::tree::{Entry, NodeKind, NodeRef};

const SECTIONS: &[&str] = &[
    "parameters",
    "parameter_defaults",
    "resource_registry",
    "providers",
    "parameter_merge_strategies",
];

/// Sections and keys that are known and refused, and why.
const REFUSED: &[(&str, &str)] = &[(
    "event_sinks",
    "event sinks need OpenStack's message queues; `anneal stack watch` streams events",
)];

/// How many aliases may lead to one type: each environment adds one or two.
const ALIAS_STEPS: usize = 32;

/// All environments of a stack, merged in their order.
#[derive(Debug, Default)]
pub(crate) struct Environment {
    pub(crate) parameters: BTreeMap<String, Given>,
    pub(crate) defaults: BTreeMap<String, Given>,
    /// What earlier environments give that later ones don't replace.
    earlier: Vec<Earlier>,
    /// By parameter, as the first environment that gives it a value has it.
    strategies: BTreeMap<String, Strategy>,
    pub(crate) registry: Registry,
    /// As they are written: functions are computed when the parameters are known.
    pub(crate) providers: BTreeMap<String, Json>,
}

/// A value that a later one is merged with.
#[derive(Debug)]
struct Earlier {
    is_default: bool,
    parameter: String,
    value: Json,
}

/// Which type stands for which.
#[derive(Debug, Default)]
pub(crate) struct Registry {
    types: Aliases,
    /// By resource name.
    resources: BTreeMap<String, Aliases>,
    pub(crate) guards: Guards,
}

#[derive(Debug, Default)]
struct Aliases {
    exact: BTreeMap<String, String>,
    /// By what stands before the star.
    globs: BTreeMap<String, String>,
}

impl Aliases {
    fn set(&mut self, name: &str, value: &str) {
        match name.strip_suffix('*') {
            Some(prefix) => self.globs.insert(prefix.to_owned(), value.to_owned()),
            None => self.exact.insert(name.to_owned(), value.to_owned()),
        };
    }

    fn find(&self, name: &str) -> Option<String> {
        if let Some(value) = self.exact.get(name) {
            return Some(value.clone());
        }
        budget::spend(self.globs.len() / KEYS_PER_STEP).ok()?;
        let (prefix, value) = self
            .globs
            .iter()
            .filter(|(prefix, _)| name.starts_with(*prefix))
            .max_by_key(|(p, _)| p.len())?;
        Some(match value.strip_suffix('*') {
            Some(start) => format!("{start}{}", &name[prefix.len()..]),
            None => value.clone(),
        })
    }

    fn to_json(&self) -> Map<String, Json> {
        let globs = self
            .globs
            .iter()
            .map(|(prefix, value)| (format!("{prefix}*"), value));
        let exact = self.exact.iter().map(|(name, value)| (name.clone(), value));
        let sorted: BTreeMap<String, &String> = exact.chain(globs).collect();
        sorted
            .into_iter()
            .map(|(name, value)| (name, Json::String(value.clone())))
            .collect()
    }
}

impl Registry {
    /// The type that a resource's type stands for in the end; an error if aliases go in a circle. `resource`: its name in the stack.
    pub(crate) fn resolve(&self, resource: &str, type_name: &str) -> Result<String, String> {
        self.resolve_but(resource, type_name, |_| false)
    }

    /// The same, but for aliases that lead to such a template: what stands for a type may use that type.
    pub(crate) fn resolve_but(
        &self,
        resource: &str,
        type_name: &str,
        is_left_out: impl Fn(&str) -> bool,
    ) -> Result<String, String> {
        let own = self.resources.get(resource);
        let mut seen = BTreeSet::new();
        let mut name = type_name.to_owned();
        for _ in 0..ALIAS_STEPS {
            let next = own
                .and_then(|aliases| aliases.find(&name))
                .or_else(|| self.types.find(&name));
            match next.filter(|next| !(is_template_file(next) && is_left_out(next))) {
                Some(next) if next != name => {
                    if !seen.insert(name.clone()) || seen.contains(&next) {
                        return Err(format!(
                            "the aliases of {type_name:?} in the environment go in a circle"
                        ));
                    }
                    name = next;
                }
                _ => return Ok(name),
            }
        }
        Err(format!(
            "more than {ALIAS_STEPS} aliases in the environment lead on from {type_name:?}"
        ))
    }

    /// All names that an alias stands under.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.types.exact.keys().map(String::as_str)
    }

    /// Whether any alias applies to a single resource only.
    pub(crate) fn has_resource_aliases(&self) -> bool {
        !self.resources.is_empty()
    }

    /// Whether no type stands for another.
    pub(crate) fn is_empty(&self) -> bool {
        self.types.exact.is_empty() && self.types.globs.is_empty() && self.resources.is_empty()
    }
}

impl Environment {
    /// Merges a further environment; what it says wins.
    pub(crate) fn merge(&mut self, root: NodeRef<'_>, reporter: &mut Reporter<'_>) {
        if root.kind() == NodeKind::Null {
            return;
        }
        let Some(sections) = root.entries() else {
            reporter.error(
                root,
                "",
                format!("an environment is a map, not {}", root.in_words()),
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
                "encrypted_param_names" => {
                    if section.value.len() > 0 {
                        let message = "it is ignored: members that have an encryption key encrypt all that they store";
                        reporter.warning(section.key, section.name(), message);
                    }
                }
                "resource_registry" => self.registry.merge(section, reporter),
                "providers" => {
                    let mut providers = BTreeMap::new();
                    values(section, &mut providers, reporter);
                    let providers = providers.into_iter();
                    self.providers
                        .extend(providers.map(|(name, given)| (name, given.value)));
                }
                other => refused_or_unknown(section, other, "section", SECTIONS, other, reporter),
            }
        }
    }

    /// Values of a further environment, and what has to be merged with them.
    fn add_values(
        &mut self,
        section: Entry<'_>,
        strategies: &BTreeMap<String, Strategy>,
        reporter: &mut Reporter<'_>,
    ) {
        let is_default = section.name() == "parameter_defaults";
        let mut given = BTreeMap::new();
        values(section, &mut given, reporter);
        for (name, given) in given {
            let there = match is_default {
                true => &mut self.defaults,
                false => &mut self.parameters,
            };
            // Left blank it is as if it were not there: what an earlier environment says stays.
            if given.value.is_null() {
                there.entry(name).or_insert(given);
                continue;
            }
            let own = strategies.get(&name).copied();
            let default = strategies.get("default").copied().unwrap_or_default();
            let first = self.strategies.get(&name).copied();
            let strategy = own.or(first).unwrap_or(default);
            if first.is_some_and(|first| first != strategy) {
                let message =
                    "another environment before this one has another merge strategy for it";
                let position = given.position.unwrap_or_default();
                let path = format!("{}.{name}", section.name());
                reporter
                    .collector
                    .error(reporter.source, position, path, message.to_owned());
            }
            self.strategies.insert(name.clone(), strategy);
            let before = there.insert(name.clone(), given);
            let is_merged = strategy != Strategy::Overwrite;
            if let Some(before) = before.filter(|before| is_merged && !before.value.is_null()) {
                self.earlier.push(Earlier {
                    is_default,
                    parameter: name,
                    value: before.value,
                });
            }
        }
    }

    /// Merges the values of declared parameters, whose kinds say how.
    pub(crate) fn merge_values(&mut self, declared: &[Declaration], collector: &mut Collector) {
        // The last one first, so that each is put before what was merged already.
        for earlier in std::mem::take(&mut self.earlier).into_iter().rev() {
            let name = &earlier.parameter;
            let Some(declared) = declared.iter().find(|declared| declared.name == *name) else {
                continue;
            };
            let there = match earlier.is_default {
                true => &mut self.defaults,
                false => &mut self.parameters,
            };
            // What is given beside the environments counts alone.
            let Some((later, position)) = there
                .get_mut(name)
                .and_then(|later| later.position.map(|position| (later, position)))
            else {
                continue;
            };
            let strategy = self.strategies.get(name).copied().unwrap_or_default();
            match parameter::merged(declared, &earlier.value, &later.value, strategy) {
                Ok(merged) => later.value = merged,
                Err(message) => {
                    let path = format!("parameters.{name}");
                    let message = format!("it can't be merged with an earlier value: {message}");
                    collector.error(later.source, position, path, message);
                }
            }
        }
    }

    /// The normal form of what later compilations need: all but the parameter values.
    pub(crate) fn normal_form(&self) -> String {
        let mut registry = self.registry.types.to_json();
        if !self.registry.resources.is_empty() || !self.registry.guards.is_empty() {
            let resources = self.registry.resources.iter();
            let mut resources: Map<String, Json> = resources
                .map(|(name, aliases)| (name.clone(), Json::Object(aliases.to_json())))
                .collect();
            self.registry.guards.add_to(&mut resources);
            registry.insert("resources".to_owned(), Json::Object(resources));
        }
        let defaults = self
            .defaults
            .iter()
            .map(|(name, given)| (name.clone(), given.value.clone()))
            .collect();
        let mut sections = Map::from_iter([
            ("parameter_defaults".to_owned(), Json::Object(defaults)),
            ("resource_registry".to_owned(), Json::Object(registry)),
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
                .map(|(name, said)| (name.clone(), said.clone()))
                .collect(),
        )
    }

    /// The providers as a text of their own.
    pub(crate) fn providers_text(&self) -> String {
        let mut out = String::new();
        write_json_value(&self.providers_json(), &mut out);
        out
    }
}

/// How values are merged: by parameter, and under `default`.
fn strategies(section: NodeRef<'_>, reporter: &mut Reporter<'_>) -> BTreeMap<String, Strategy> {
    let path = "parameter_merge_strategies";
    if section.entries().is_none() && section.kind() != NodeKind::Null {
        let message = format!("must be a map, not {}", section.in_words());
        reporter.error(section, path, message);
    }
    let mut strategies = BTreeMap::new();
    for entry in section.entries().into_iter().flatten() {
        let word = entry.value.written();
        match Strategy::WORDS.iter().find(|(known, _)| *known == word) {
            Some((_, strategy)) => {
                strategies.insert(entry.name().to_owned(), *strategy);
            }
            None => {
                let path = format!("{path}.{}", entry.name());
                let known = Strategy::WORDS.iter().map(|(known, _)| *known);
                reporter.unknown(entry.value, path, "merge strategy", word, known);
            }
        }
    }
    strategies
}

/// JSON in the one form that all stored texts have.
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

fn refused_or_unknown(
    entry: Entry<'_>,
    word: &str,
    what: &str,
    known: &[&str],
    path: &str,
    reporter: &mut Reporter<'_>,
) {
    // An exported environment has all sections, and most of them empty.
    let is_empty = match entry.value.kind() {
        NodeKind::Null => true,
        NodeKind::List | NodeKind::Map => entry.value.len() == 0,
        _ => false,
    };
    match REFUSED.iter().find(|(refused, _)| *refused == word) {
        Some(_) if is_empty => return,
        Some((_, why)) => reporter.error(entry.key, path, *why),
        None => reporter.unknown(entry.key, path, what, word, known.iter().copied()),
    };
}

/// Parameter values of a section, or of a `parameters` map given elsewhere.
pub(crate) fn values(
    section: Entry<'_>,
    values: &mut BTreeMap<String, Given>,
    reporter: &mut Reporter<'_>,
) {
    if section.value.kind() == NodeKind::Null {
        return;
    }
    let Some(entries) = section.value.entries() else {
        reporter.error(
            section.value,
            section.name(),
            format!("must be a map, not {}", section.value.in_words()),
        );
        return;
    };
    for entry in entries {
        let path = format!("{}.{}", section.name(), entry.name());
        if let Ok(value) = reporter
            .literal(entry.value, &path)
            .map(|value: Value| value.to_json())
        {
            let given = Given {
                value,
                source: reporter.source,
                position: Some(entry.value.position()),
                misread: Misread::all_in(entry.value),
            };
            // Left blank it is as if it were not there: what an earlier environment says stays.
            if given.value.is_null() && values.contains_key(entry.name()) {
                continue;
            }
            values.insert(entry.name().to_owned(), given);
        }
    }
}

impl Registry {
    fn merge(&mut self, section: Entry<'_>, reporter: &mut Reporter<'_>) {
        if section.value.kind() == NodeKind::Null {
            return;
        }
        let Some(entries) = section.value.entries() else {
            reporter.error(
                section.value,
                section.name(),
                format!("must be a map, not {}", section.value.in_words()),
            );
            return;
        };
        for entry in entries {
            let path = format!("{}.{}", section.name(), entry.name());
            match (entry.name(), entry.value.entries()) {
                ("resources", Some(resources)) => {
                    for resource in resources {
                        self.merge_resource(
                            resource,
                            "",
                            &format!("{path}.{}", resource.name()),
                            reporter,
                        );
                    }
                }
                ("resources", None) => {
                    reporter.error(
                        entry.value,
                        path,
                        format!("must be a map, not {}", entry.value.in_words()),
                    );
                }
                _ => alias(entry, &path, &mut self.types, reporter),
            }
        }
    }

    /// `outer`: what stands before the resource's name in the stack.
    fn merge_resource(
        &mut self,
        resource: Entry<'_>,
        outer: &str,
        path: &str,
        reporter: &mut Reporter<'_>,
    ) {
        let name = format!("{outer}{}", resource.name());
        let Some(entries) = resource.value.entries() else {
            reporter.error(
                resource.value,
                path,
                format!("must be a map, not {}", resource.value.in_words()),
            );
            return;
        };
        for entry in entries {
            let path = format!("{path}.{}", entry.name());
            if self.guards.take(&name, entry, &path, reporter) {
            } else if entry.value.kind() == NodeKind::Map {
                self.merge_resource(entry, &format!("{name}/"), &path, reporter);
            } else {
                alias(
                    entry,
                    &path,
                    self.resources.entry(name.clone()).or_default(),
                    reporter,
                );
            }
        }
    }
}

/// Whether a type name is the name of a template file.
pub(crate) fn is_template_file(type_name: &str) -> bool {
    [".yaml", ".yml", ".template", ".json"]
        .iter()
        .any(|end| type_name.ends_with(end))
}

fn alias(entry: Entry<'_>, path: &str, aliases: &mut Aliases, reporter: &mut Reporter<'_>) {
    match entry.value.text() {
        Some(value) if value.ends_with('*') && !entry.name().ends_with('*') => {
            reporter.error(entry.value, path, "a pattern can stand only for a pattern");
        }
        Some(value) if !value.is_empty() => aliases.set(entry.name(), value),
        _ => {
            reporter.error(
                entry.value,
                path,
                format!("must be the name of a type, not {}", entry.value.in_words()),
            );
        }
    }
}

#[cfg(test)]
mod tests;
