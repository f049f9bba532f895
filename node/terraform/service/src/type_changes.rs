//! Warns if a plan may create an object that it also deletes under another resource type.

use std::collections::BTreeMap;

use anneal_definition::sameness::canonical_type;
use anneal_tf_modules::address::InstanceAddress;
use anneal_tf_plan::{Action, PlannedChanges};
use anneal_tf_syntax::{Diagnostic, Diagnostics};
use anneal_tf_value::Value;

/// Returns a warning for each new block that shares a string argument with a removed resource of a
/// related type, as when `aws_s3_object` succeeds `aws_s3_bucket_object`.
pub(crate) fn warn(plan: &PlannedChanges) -> Diagnostics {
    let with_action = |action: Action| {
        plan.resources
            .iter()
            .filter(move |change| change.action == action)
    };
    let mut removed = BTreeMap::<_, BTreeMap<&str, &InstanceAddress>>::new();
    for change in with_action(Action::Delete) {
        let type_name = canonical_type(&change.address.resource.type_name);
        for argument in strings(&change.before) {
            let by_type = removed.entry((family(type_name), argument)).or_default();
            by_type.insert(type_name, &change.address);
        }
    }
    let mut warnings = BTreeMap::new();
    for change in with_action(Action::Create).filter(|_| !removed.is_empty()) {
        let type_name = canonical_type(&change.address.resource.type_name);
        let arguments = plan.configs.get(&change.address).map(strings);
        let mut others = (arguments.into_iter().flatten())
            .filter_map(|argument| removed.get(&(family(type_name), argument)))
            .flatten();
        if let Some((_, old)) = others.find(|(other, _)| **other != type_name) {
            let summary = format!(
                "if {old} is the same object, its deletion may remove the new object; in that \
                 case, use a `removed` block with `destroy = false`"
            );
            let warning = Diagnostic::warning(summary).for_address(&change.address);
            warnings.insert(change.address.config_resource(), warning);
        }
    }
    warnings.into_values().collect()
}

/// Returns the first and the last word of a type name, without a version such as `_v1`.
fn family(type_name: &str) -> [Option<&str>; 2] {
    let is_version = |word: &str| matches!(word.as_bytes(), [b'v', b'0'..=b'9', ..]);
    let mut words = type_name.split('_').filter(|word| !is_version(word));
    [words.next(), words.next_back()]
}

/// Returns the nonempty string attributes of an object, and of its Kubernetes `metadata` block.
fn strings(object: &Value) -> Vec<(&str, &str)> {
    let metadata = object.get("metadata").into_iter().flat_map(Value::children);
    let attributes = metadata
        .chain([object])
        .flat_map(|block| block.entries().iter());
    let strings = attributes.filter_map(|(name, value)| Some((&**name, value.as_str()?)));
    strings.filter(|(_, text)| !text.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn successor_type_is_in_the_family_of_its_predecessor() {
        for (old, new, is_related) in [
            ("aws_s3_bucket_object", "aws_s3_object", true),
            ("kubernetes_secret", "kubernetes_secret_v1", true),
            ("aws_launch_configuration", "aws_launch_template", false),
            ("local_file", "archive_file", false),
        ] {
            assert_eq!(
                super::family(old) == super::family(new),
                is_related,
                "{new}"
            );
        }
    }
}
