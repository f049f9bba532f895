//! Programs that bring resource types: how `providers` name them, and which one was chosen. Knows nothing of what they are.

use std::collections::BTreeMap;

use anneal_definition::provider::short_address;

use crate::tree::Entry;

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

/// Whether a source is the address of a program that brings its types.
pub(super) fn is_address(source: &str) -> bool {
    source.contains('/')
}
