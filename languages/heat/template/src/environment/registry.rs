//! The `resource_registry` of an environment: type aliases, hooks and restricted actions.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::budget::{self, KEYS_PER_STEP};
use serde_json::{Map, Value as Json};

use crate::guard::Guards;
use crate::literal::Reporter;
use crate::tree::{Entry, NodeKind};

/// Maximum length of an alias chain. An environment typically adds one or two links.
const MAX_ALIAS_STEPS: usize = 32;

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

    /// Like [`Self::resolve`], but skips an alias if its target is a template file and
    /// `is_excluded(target)` is true. This lets a template use the type that it overrides.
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

    /// Returns the aliased type names, excluding wildcard patterns.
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

    /// Returns the registry in the format of an environment file.
    pub(super) fn to_json(&self) -> Json {
        let mut registry = self.types.to_json();
        if !self.resources.is_empty() || !self.guards.is_empty() {
            let resources = self.resources.iter();
            let mut resources: Map<String, Json> = resources
                .map(|(name, aliases)| (name.clone(), Json::Object(aliases.to_json())))
                .collect();
            self.guards.add_to(&mut resources);
            registry.insert("resources".to_owned(), Json::Object(resources));
        }
        Json::Object(registry)
    }

    /// Merges the `resource_registry` section of an environment.
    pub(super) fn merge(&mut self, section: Entry<'_>, reporter: &mut Reporter<'_>) {
        let Some(entries) = reporter.section(section.value, section.name()) else {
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

    /// Adds the `resource_registry` entries for a single resource to `self`. `outer` is the path
    /// prefix of the resource in the stack.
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
                "a `resource_registry` value can end with `*` only if its key also ends with `*`",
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
