//! The names that objects of Terraform have in a template: that of the configuration where it is the only one, else with the type.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

/// A template takes 255 characters; who reads them has less patience.
const CHARACTERS_MAX: usize = 120;

/// By what Terraform knows an object.
#[derive(Debug, Clone, Copy)]
pub(super) struct Known<'a> {
    pub(super) module: Option<&'a str>,
    pub(super) kind: &'a str,
    pub(super) name: &'a str,
    pub(super) key: Option<&'a Json>,
}

impl Known<'_> {
    fn name(&self, with_type: bool) -> String {
        let module = self.module.unwrap_or_default();
        let module = module.split('.').filter(|part| *part != "module");
        let kind = self
            .kind
            .split_once('_')
            .map_or(self.kind, |(_, rest)| rest);
        let key = match self.key {
            Some(Json::String(key)) => key.clone(),
            Some(Json::Null) | None => String::new(),
            Some(other) => other.to_string(),
        };
        let kind = Some(kind).filter(|_| with_type);
        let parts = module.chain(kind).chain([self.name, &key]);
        let parts = parts.map(legal).filter(|part| !part.is_empty());
        let name = parts.collect::<Vec<_>>().join("_");
        match name.is_empty() {
            true => "resource".to_owned(),
            false => name.chars().take(CHARACTERS_MAX).collect(),
        }
    }
}

/// Letters, digits, dashes and underscores; whatever else there is becomes one underscore.
fn legal(part: &str) -> String {
    let mut name = String::new();
    for found in part.chars() {
        match found {
            _ if found.is_alphanumeric() || found == '-' => name.push(found),
            _ if name.ends_with('_') => {}
            _ => name.push('_'),
        }
    }
    name.trim_matches('_').to_owned()
}

/// A name for each, in their order. It depends on nothing but what is called the same.
pub(super) fn names(all: &[Known<'_>]) -> Vec<String> {
    let short: Vec<String> = all.iter().map(|known| known.name(false)).collect();
    let mut count: BTreeMap<&str, usize> = BTreeMap::new();
    for name in &short {
        *count.entry(name).or_default() += 1;
    }
    let chosen = all.iter().zip(&short);
    let chosen = chosen.map(|(known, short)| match count.get(short.as_str()) {
        Some(1) => short.clone(),
        _ => known.name(true),
    });
    let chosen: Vec<String> = chosen.collect();
    let mut taken: BTreeSet<String> = BTreeSet::new();
    let unique = chosen.iter().map(|name| {
        let mut unique = name.clone();
        let mut number = 1_usize;
        while taken.contains(&unique) || (number > 1 && chosen.contains(&unique)) {
            number += 1;
            unique = format!("{name}_{number}");
        }
        taken.insert(unique.clone());
        unique
    });
    unique.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn names_are_legal_unique_and_as_short_as_can_be() {
        let known = |module, kind, name, key| Known {
            module,
            kind,
            name,
            key,
        };
        let (zero, key) = (json!(0), json!("eu/west 1"));
        let (space, dot) = (json!("a b"), json!("a.b"));
        let all = [
            known(None, "aws_vpc", "main", None),
            known(None, "aws_subnet", "main", None),
            known(None, "aws_instance", "web", Some(&zero)),
            known(None, "aws_instance", "web", Some(&key)),
            known(
                Some("module.net[\"a\"].module.in"),
                "aws_subnet",
                "one",
                None,
            ),
            known(None, "aws_subnet", "same", Some(&space)),
            known(None, "aws_subnet", "same", Some(&dot)),
            known(None, "aws_eip", "ü", None),
        ];
        assert_eq!(
            names(&all),
            [
                "vpc_main",
                "subnet_main",
                "web_0",
                "web_eu_west_1",
                "net_a_in_one",
                "subnet_same_a_b",
                "subnet_same_a_b_2",
                "ü",
            ]
        );
    }
}
