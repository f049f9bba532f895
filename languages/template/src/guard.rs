//! Hooks and restricted actions: where resources wait until somebody lets them go on, and what is not done to them. Environments say
//! so by the resources' names, in which `*` stands for any text. Knows nothing of what follows from either.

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

/// What is said of each name or pattern.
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

    /// Takes a key of a resource, if it is one of these. What a later environment says of a pattern holds.
    pub(crate) fn take(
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
        let words = words(entry, known, path, reporter);
        let guard = self.by_pattern.entry(resource.to_owned()).or_default();
        match entry.name() {
            HOOKS => guard.hooks = Some(words),
            _ => guard.restricted = Some(words),
        }
        true
    }

    /// Says in the meta data of a resource what holds for it: everything that is said of a pattern that fits.
    pub(crate) fn fill(&self, resource: &str, meta: &mut Meta) {
        if budget::spend(self.by_pattern.len()).is_err() {
            return;
        }
        for (pattern, guard) in &self.by_pattern {
            if fits(pattern, resource) {
                meta.hooks.extend(guard.hooks.iter().flatten().cloned());
                let restricted = guard.restricted.iter().flatten().cloned();
                meta.restricted_actions.extend(restricted);
            }
        }
    }

    /// Puts them beside what else is said of resources.
    pub(crate) fn add_to(&self, resources: &mut Map<String, Json>) {
        for (pattern, guard) in &self.by_pattern {
            let said = resources.entry(pattern.clone());
            let Json::Object(said) = said.or_insert_with(|| Json::Object(Map::new())) else {
                continue;
            };
            for (key, words) in [(HOOKS, &guard.hooks), (RESTRICTED, &guard.restricted)] {
                if let Some(words) = words {
                    let words = words.iter().cloned().map(Json::from);
                    said.insert(key.to_owned(), words.collect());
                }
            }
        }
    }
}

/// One word, or a list of them.
fn words(
    entry: Entry<'_>,
    known: &[&str],
    path: &str,
    reporter: &mut Reporter<'_>,
) -> BTreeSet<String> {
    let said = match reporter.literal(entry.value, path) {
        Ok(value) => value.to_json(),
        Err(_) => return BTreeSet::new(),
    };
    let all = match said {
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

/// `*` stands for any text.
fn fits(pattern: &str, name: &str) -> bool {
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
    fn a_star_stands_for_any_text() {
        for (pattern, name) in [
            ("*", "web"),
            ("web", "web"),
            ("web*", "web"),
            ("*_a*_*", "group_a1_b"),
            ("w*b", "web"),
        ] {
            assert!(fits(pattern, name), "{pattern} {name}");
        }
        for (pattern, name) in [
            ("web", "web2"),
            ("web*b", "web"),
            ("*a", "web"),
            ("", "web"),
        ] {
            assert!(!fits(pattern, name), "{pattern} {name}");
        }
    }
}
