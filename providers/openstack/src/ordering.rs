//! Implicit dependencies between resource types.

use anneal_provider::{ComesAfter, TypeSchema};

/// An implicit dependency, as `(other type, own property path, other property path)`. A resource of
/// the other type is created first if the values at the two paths are equal.
pub(crate) type ImplicitDependency = (&'static str, &'static str, &'static str);

/// Adds implicit dependencies to `schema`. The paths also match deprecated property names such as
/// `network_id`.
pub(crate) fn comes_after(schema: &mut TypeSchema, after: &[ImplicitDependency]) {
    let with_aliases = |property_path: &str| {
        let word = |word: &str| match word {
            "network" | "subnet" | "router" | "floating_network" => format!("{word}|{word}_id"),
            other => other.to_owned(),
        };
        let steps = property_path.split('>').map(|step| {
            let words: Vec<String> = step.split('.').map(word).collect();
            words.join(".")
        });
        steps.collect::<Vec<_>>().join(">")
    };
    let after = after.iter().map(|(type_name, own, others)| ComesAfter {
        type_name: (*type_name).to_owned(),
        own: with_aliases(own),
        others: with_aliases(others),
    });
    schema.comes_after.extend(after);
}
