//! Parses the addresses and version requirements of provider plugins, and looks up the plugin that
//! was selected for a stack.

use std::collections::BTreeMap;

use anneal_definition::provider::short_address;

use crate::tree::Entry;

/// The combined version requirements of all declarations, by plugin address. A stack uses a single
/// version of each plugin.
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

/// Returns the provider name of a Terraform type: `aws` for both `aws_instance` and `data.aws_ami`.
/// Returns `None` for other type names.
pub(crate) fn provider_of(type_name: &str) -> Option<&str> {
    let name = type_name.strip_prefix("data.").unwrap_or(type_name);
    let is_plain = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    let provider = match name.split_once('_') {
        Some((provider, _)) => provider,
        // A data source may be named after its provider alone, without an underscore: `data.http`
        // belongs to the provider `http`.
        None if name.len() < type_name.len() => name,
        None => return None,
    };
    let is_name = name.chars().all(|it| is_plain(it) || "_-".contains(it));
    (is_name && !provider.is_empty()).then_some(provider)
}

/// Returns whether `source` is a plugin address, as opposed to a built-in source.
pub(super) fn is_address(source: &str) -> bool {
    source.contains('/')
}
