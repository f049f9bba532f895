//! Finds the resources whose type changes, so that the old object is deleted before the create.

use std::collections::BTreeMap;

use anneal_hcl_config::address::InstanceAddress;
use anneal_hcl_plan::{Action, Plan};
use anneal_hcl_value::Value;

/// Pairs each new resource with the removed resources of related types that may have its object, as
/// when `aws_s3_object` succeeds `aws_s3_bucket_object`. The two must share a string argument.
pub(crate) fn find(plan: &Plan) -> Vec<(&InstanceAddress, &InstanceAddress)> {
    let with_action = |action: Action| {
        plan.resources
            .iter()
            .filter(move |change| change.action == action)
    };
    let mut removed = BTreeMap::<_, BTreeMap<&str, &InstanceAddress>>::new();
    for change in with_action(Action::Delete) {
        let type_name = &*change.address.resource.type_name;
        for argument in strings(&change.before) {
            let by_type = removed.entry((family(type_name), argument)).or_default();
            by_type.insert(type_name, &change.address);
        }
    }
    let entries = with_action(Action::Create).filter_map(|change| {
        let type_name = &*change.address.resource.type_name;
        let mut others = BTreeMap::<&str, &InstanceAddress>::new();
        for argument in strings(plan.configs.get(&change.address)?) {
            others.extend(
                removed
                    .get(&(family(type_name), argument))
                    .cloned()
                    .unwrap_or_default(),
            );
        }
        others.remove(type_name);
        Some(others.into_values().map(|old| (&change.address, old)))
    });
    entries.flatten().collect()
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
            ("local_file", "local_sensitive_file", true),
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
