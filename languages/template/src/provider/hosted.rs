//! Programs that bring resource types: how `providers` name them, and which one was chosen. Knows nothing of what they are.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use super::{PREFIX, ProviderConfig};
use crate::definition::ParameterValues;
use crate::tree::Entry;

/// The key under which a provider's configuration has the program that was chosen.
pub const HOSTED: &str = "$program";
/// Where programs are looked for that say nothing else.
const USUAL_REGISTRY: &str = "registry.terraform.io/";

/// The versions that are wanted of each program, over all that name its source: a stack has one of each.
pub(super) type Versions = BTreeMap<String, String>;

pub(super) fn versions(entries: &[Entry<'_>]) -> Versions {
    let mut versions = Versions::new();
    for entry in entries {
        let text = |key: &str| entry.value.get(key).and_then(|node| node.text());
        if let (Some(source), Some(version)) = (text("source"), text("version")) {
            let all = versions.entry(short_address(source)).or_default();
            if !all.is_empty() {
                all.push_str(", ");
            }
            all.push_str(version);
        }
    }
    versions
}

/// The program that was chosen for a source when these values were declared.
pub fn program_of<'a>(values: &'a ParameterValues, source: &str) -> Option<&'a Json> {
    let secrets = values.iter().filter(|(name, _)| name.starts_with(PREFIX));
    let programs =
        secrets.filter_map(|(_, secret)| Some((secret.given, secret.value.get(HOSTED)?)));
    let is_it = |(_, program): &(bool, &Json)| {
        let of = program.get("source").and_then(Json::as_str);
        of.is_some_and(|of| short_address(of) == source)
    };
    // What is only kept of an earlier declaration comes last.
    let found = programs.filter(is_it).min_by_key(|(is_kept, _)| *is_kept);
    found.map(|(_, program)| program)
}

impl ProviderConfig {
    /// The provider's name under `providers`. Known only if its configuration has secrets, as that of
    /// every Terraform provider does.
    pub fn name(&self) -> Option<&str> {
        let (name, _digest) = self
            .secrets
            .as_ref()?
            .strip_prefix(PREFIX)?
            .rsplit_once('.')?;
        Some(name)
    }
}

/// How people call the provider of one of Terraform's types: `aws` for `aws_instance`, and for `data.aws_ami`. None: the name is
/// none of those.
pub(crate) fn provider_of(type_name: &str) -> Option<&str> {
    let name = type_name.strip_prefix("data.").unwrap_or(type_name);
    let is_plain = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    let provider = match name.split_once('_') {
        Some((provider, _)) => provider,
        // A data source may be called as its provider is.
        None if name.len() < type_name.len() => name,
        None => return None,
    };
    let is_name = name.chars().all(|it| is_plain(it) || "_-".contains(it));
    (is_name && !provider.is_empty()).then_some(provider)
}

/// The one way to write an address.
pub(super) fn short_address(source: &str) -> String {
    let source = source.to_lowercase();
    let short = source.strip_prefix(USUAL_REGISTRY).map(str::to_owned);
    short.unwrap_or(source)
}

/// Whether a source is the address of a program that brings its types.
pub(super) fn is_address(source: &str) -> bool {
    source.contains('/')
}
