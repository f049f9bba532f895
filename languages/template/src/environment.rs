//! Parses and merges environments: parameter values, parameter defaults and resource type aliases.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::body::write_text;
use anneal_definition::budget::{self, KEYS_PER_STEP};
use anneal_definition::problem::Collector;
use anneal_definition::value::Value;
use serde_json::{Map, Value as Json};

use crate::guard::Guards;
use crate::literal::Reporter;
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

/// Heat sections and keys that are not supported, each with its error message.
const UNSUPPORTED: &[(&str, &str)] = &[(
    "event_sinks",
    "event sinks require OpenStack's message queues and are not supported; use `anneal stack \
     watch` to stream events",
)];

/// Maximum length of an alias chain. An environment typically adds one or two links.
const MAX_ALIAS_STEPS: usize = 32;

/// All environments of a stack, merged in order.
#[derive(Debug, Default)]
pub(crate) struct Environment {
    pub(crate) parameters: BTreeMap<String, SuppliedValue>,
    pub(crate) defaults: BTreeMap<String, SuppliedValue>,
    /// Values from earlier environments that must be merged with later values instead of being
    /// overwritten.
    earlier: Vec<EarlierValue>,
    /// The merge strategy of each parameter, fixed by the first environment that sets the
    /// parameter.
    strategies: BTreeMap<String, MergeStrategy>,
    pub(crate) registry: Registry,
    /// Unevaluated provider declarations. Their functions are evaluated once the parameters are
    /// resolved.
    pub(crate) providers: BTreeMap<String, Json>,
}

/// A value from an earlier environment that is still to be merged with a later value.
#[derive(Debug)]
struct EarlierValue {
    is_default: bool,
    parameter: String,
    value: Json,
}

/// The `resource_registry`: type aliases, hooks and restricted actions.
#[derive(Debug, Default)]
pub(crate) struct Registry {
    types: Aliases,
    /// Aliases that apply to a single resource, by resource name.
    resources: BTreeMap<String, Aliases>,
    pub(crate) guards: Guards,
}

#[derive(Debug, Default)]
struct Aliases {
    exact: BTreeMap<String, String>,
    /// Wildcard aliases, keyed by the prefix before the `*`.
    globs: BTreeMap<String, String>,
}

impl Aliases {
    fn set(&mut self, name: &str, value: &str) {
        match name.strip_suffix('*') {
            Some(prefix) => self.globs.insert(prefix.to_owned(), value.to_owned()),
            None => self.exact.insert(name.to_owned(), value.to_owned()),
        };
    }

    fn remove(&mut self, name: &str) {
        match name.strip_suffix('*') {
            Some(prefix) => self.globs.remove(prefix),
            None => self.exact.remove(name),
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
    /// Follows the aliases of `type_name` to the final type, and fails on a cycle. `resource` is
    /// the resource's full name in the stack.
    pub(crate) fn resolve(&self, resource: &str, type_name: &str) -> Result<String, String> {
        self.resolve_excluding(resource, type_name, |_| false)
    }

    /// Like [`Self::resolve`], but ignores aliases to templates for which `is_excluded` is true.
    /// This lets a template use the type that it overrides.
    pub(crate) fn resolve_excluding(
        &self,
        resource: &str,
        type_name: &str,
        is_excluded: impl Fn(&str) -> bool,
    ) -> Result<String, String> {
        let own = self.resources.get(resource);
        let mut seen = BTreeSet::new();
        let mut name = type_name.to_owned();
        for _ in 0..MAX_ALIAS_STEPS {
            let next = own
                .and_then(|aliases| aliases.find(&name))
                .or_else(|| self.types.find(&name));
            match next.filter(|next| !(is_template_file(next) && is_excluded(next))) {
                Some(next) if next != name => {
                    if !seen.insert(name.clone()) || seen.contains(&next) {
                        return Err(format!(
                            "the environment's aliases for {type_name:?} form a cycle"
                        ));
                    }
                    name = next;
                }
                _ => return Ok(name),
            }
        }
        Err(format!(
            "the environment's alias chain for {type_name:?} is longer than \
             {MAX_ALIAS_STEPS} steps"
        ))
    }

    /// Returns the type names that have an exact alias.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.types.exact.keys().map(String::as_str)
    }

    /// Whether any alias applies to a single resource only.
    pub(crate) fn has_resource_aliases(&self) -> bool {
        !self.resources.is_empty()
    }

    /// Returns whether the registry has no type aliases.
    pub(crate) fn is_empty(&self) -> bool {
        self.types.exact.is_empty() && self.types.globs.is_empty() && self.resources.is_empty()
    }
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
                "encrypted_param_names" => {
                    if section.value.len() > 0 {
                        let message = "this section is ignored: members with an encryption key encrypt all \
                         stored data";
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
                other => report_unsupported_or_unknown(
                    section, other, "section", SECTIONS, other, reporter,
                ),
            }
        }
    }

    /// Adds the values of a section, and records the earlier values that must be merged with them.
    fn add_values(
        &mut self,
        section: Entry<'_>,
        strategies: &BTreeMap<String, MergeStrategy>,
        reporter: &mut Reporter<'_>,
    ) {
        let is_default = section.name() == "parameter_defaults";
        let mut given = BTreeMap::new();
        values(section, &mut given, reporter);
        for (name, given) in given {
            let target = match is_default {
                true => &mut self.defaults,
                false => &mut self.parameters,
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

    /// Merges the values of the declared parameters according to their types and merge strategies.
    pub(crate) fn merge_values(&mut self, declared: &[Declaration], collector: &mut Collector) {
        // Iterate in reverse, so that each value is prepended to the result merged so far.
        for earlier in std::mem::take(&mut self.earlier).into_iter().rev() {
            let name = &earlier.parameter;
            let Some(declared) = declared.iter().find(|declared| declared.name == *name) else {
                continue;
            };
            let target = match earlier.is_default {
                true => &mut self.defaults,
                false => &mut self.parameters,
            };
            // An explicit parameter value has no position, and is never merged with environment
            // values.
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
    if section.entries().is_none() && section.kind() != NodeKind::Null {
        let message = format!("must be a map, not {}", section.describe_type());
        reporter.error(section, path, message);
    }
    let mut strategies = BTreeMap::new();
    for entry in section.entries().into_iter().flatten() {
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

fn report_unsupported_or_unknown(
    entry: Entry<'_>,
    word: &str,
    category: &str,
    known: &[&str],
    path: &str,
    reporter: &mut Reporter<'_>,
) {
    // Exported environments contain every section, so accept unsupported sections that are empty.
    let is_empty = match entry.value.kind() {
        NodeKind::Null => true,
        NodeKind::List | NodeKind::Map => entry.value.len() == 0,
        _ => false,
    };
    match UNSUPPORTED.iter().find(|(refused, _)| *refused == word) {
        Some(_) if is_empty => return,
        Some((_, reason)) => reporter.error(entry.key, path, *reason),
        None => reporter.unknown(entry.key, path, category, word, known.iter().copied()),
    };
}

/// Reads the parameter values of an environment section, or of the `parameters` section of a patch.
pub(crate) fn values(
    section: Entry<'_>,
    values: &mut BTreeMap<String, SuppliedValue>,
    reporter: &mut Reporter<'_>,
) {
    if section.value.kind() == NodeKind::Null {
        return;
    }
    let Some(entries) = section.value.entries() else {
        reporter.error(
            section.value,
            section.name(),
            format!("must be a map, not {}", section.value.describe_type()),
        );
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

impl Registry {
    fn merge(&mut self, section: Entry<'_>, reporter: &mut Reporter<'_>) {
        if section.value.kind() == NodeKind::Null {
            return;
        }
        let Some(entries) = section.value.entries() else {
            reporter.error(
                section.value,
                section.name(),
                format!("must be a map, not {}", section.value.describe_type()),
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
                ("resources", None) if entry.value.kind() == NodeKind::Null => {}
                ("resources", None) => {
                    reporter.error(
                        entry.value,
                        path,
                        format!("must be a map, not {}", entry.value.describe_type()),
                    );
                }
                _ => alias(entry, &path, &mut self.types, reporter),
            }
        }
    }

    /// Merges the registry entries of a resource. `outer` is the path prefix of the resource in the
    /// stack.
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
                format!("must be a map, not {}", resource.value.describe_type()),
            );
            return;
        };
        for entry in entries {
            let path = format!("{path}.{}", entry.name());
            if self.guards.merge_entry(&name, entry, &path, reporter) {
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

/// Returns whether a type name refers to a template file.
pub(crate) fn is_template_file(type_name: &str) -> bool {
    [".yaml", ".yml", ".template", ".json"]
        .iter()
        .any(|end| type_name.ends_with(end))
}

fn alias(entry: Entry<'_>, path: &str, aliases: &mut Aliases, reporter: &mut Reporter<'_>) {
    match entry.value.text() {
        Some(value) if value.ends_with('*') && !entry.name().ends_with('*') => {
            reporter.error(
                entry.value,
                path,
                "an alias can map to a wildcard only if its own name ends with `*`",
            );
        }
        Some(value) if !value.is_empty() => aliases.set(entry.name(), value),
        // As in Heat, null removes the alias of an earlier environment.
        None if entry.value.kind() == NodeKind::Null => aliases.remove(entry.name()),
        _ => {
            reporter.error(
                entry.value,
                path,
                format!(
                    "must be the name of a type, not {}",
                    entry.value.describe_type()
                ),
            );
        }
    }
}

#[cfg(test)]
mod tests;
