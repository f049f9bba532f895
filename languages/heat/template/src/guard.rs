//! Parses hooks and restricted actions from the `resource_registry` of an environment. They apply
//! to resources by name pattern. Enforcement happens outside this crate.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::{Meta, budget};
use serde_json::{Map, Value as Json};

use crate::literal::Reporter;
use crate::tree::Entry;

const HOOKS: &str = "hooks";
const RESTRICTED: &str = "restricted_actions";
const HOOK_WORDS: [&str; 6] = [
    "pre-create",
    "pre-update",
    "pre-delete",
    "post-create",
    "post-update",
    "post-delete",
];
const RESTRICTED_WORDS: [&str; 2] = ["update", "replace"];

/// Hooks and restricted actions, by resource name or pattern.
#[derive(Debug, Default)]
pub(crate) struct Guards {
    by_pattern: BTreeMap<String, Guard>,
}

#[derive(Debug, Default)]
struct Guard {
    hooks: Option<BTreeSet<String>>,
    restricted: Option<BTreeSet<String>>,
}

impl Guards {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_pattern.is_empty()
    }

    /// Parses `entry` if its key is `hooks` or `restricted_actions`. Returns `false` for any other
    /// key.
    ///
    /// `resource` is a resource name pattern. If several environments configure the same pattern,
    /// the last environment wins.
    pub(crate) fn merge_entry(
        &mut self,
        resource: &str,
        entry: Entry<'_>,
        path: &str,
        reporter: &mut Reporter<'_>,
    ) -> bool {
        let known: &[&str] = match entry.name() {
            HOOKS => &HOOK_WORDS,
            RESTRICTED => &RESTRICTED_WORDS,
            _ => return false,
        };
        let words = parse_keywords(entry, known, path, reporter);
        let guard = self.by_pattern.entry(resource.to_owned()).or_default();
        match entry.name() {
            HOOKS => guard.hooks = Some(words),
            _ => guard.restricted = Some(words),
        }
        true
    }

    /// Adds the hooks and restricted actions of every pattern that matches `resource` to `meta`.
    /// For restricted actions, `*` also matches across nesting levels, so `web*` covers
    /// `web/server`. For hooks, the pattern must have as many levels as the resource name.
    pub(crate) fn apply_to(&self, resource: &str, meta: &mut Meta) {
        if budget::spend(self.by_pattern.len()).is_err() {
            return;
        }
        for (pattern, guard) in &self.by_pattern {
            if matches_pattern(pattern, resource) {
                if pattern.matches('/').count() == resource.matches('/').count() {
                    meta.hooks.extend(guard.hooks.iter().flatten().cloned());
                }
                let restricted = guard.restricted.iter().flatten().cloned();
                meta.restricted_actions.extend(restricted);
            }
        }
    }

    /// Serializes the settings into the `resources` map of the registry.
    pub(crate) fn add_to(&self, resources: &mut Map<String, Json>) {
        for (pattern, guard) in &self.by_pattern {
            let settings = resources.entry(pattern.clone());
            let Json::Object(settings) = settings.or_insert_with(|| Json::Object(Map::new()))
            else {
                continue;
            };
            for (key, words) in [(HOOKS, &guard.hooks), (RESTRICTED, &guard.restricted)] {
                if let Some(words) = words {
                    let words = words.iter().cloned().map(Json::from);
                    settings.insert(key.to_owned(), words.collect());
                }
            }
        }
    }
}

/// Parses a keyword or a list of keywords, each of which must be in `known`.
fn parse_keywords(
    entry: Entry<'_>,
    known: &[&str],
    path: &str,
    reporter: &mut Reporter<'_>,
) -> BTreeSet<String> {
    let settings = match reporter.literal(entry.value, path) {
        Ok(value) => value.to_json(),
        Err(_) => return BTreeSet::new(),
    };
    let all = match settings {
        Json::Null => Vec::new(),
        Json::Array(items) => items,
        one => vec![one],
    };
    let mut words = BTreeSet::new();
    for word in all {
        match word.as_str().filter(|word| known.contains(word)) {
            Some(word) => {
                words.insert(word.to_owned());
            }
            None => {
                let message = format!("{word} is not one of {}", known.join(", "));
                reporter.error(entry.value, path, message);
            }
        }
    }
    words
}

/// Returns whether `name` matches `pattern`, in which `*` matches any string.
fn matches_pattern(pattern: &str, name: &str) -> bool {
    let mut parts = pattern.split('*');
    let first = parts.next().unwrap_or_default();
    let Some(mut rest) = name.strip_prefix(first) else {
        return false;
    };
    let Some(last) = parts.next_back() else {
        return rest.is_empty();
    };
    for part in parts {
        match rest.find(part) {
            Some(at) => rest = &rest[at + part.len()..],
            None => return false,
        }
    }
    rest.len() >= last.len() && rest.ends_with(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_matches_any_string() {
        for (pattern, name) in [
            ("*", "web"),
            ("web", "web"),
            ("web*", "web"),
            ("*_a*_*", "group_a1_b"),
            ("w*b", "web"),
        ] {
            assert!(matches_pattern(pattern, name), "{pattern} {name}");
        }
        for (pattern, name) in [
            ("web", "web2"),
            ("web*b", "web"),
            ("*a", "web"),
            ("", "web"),
        ] {
            assert!(!matches_pattern(pattern, name), "{pattern} {name}");
        }
    }
}
