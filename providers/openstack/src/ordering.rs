//! Implicit dependencies between resource types.

use anneal_provider_core::{ComesAfter, TypeSchema};

/// A dependency that templates need not declare, as `(other type, property of this type, property
/// of the other type)`.
///
/// For example, `("OS::Neutron::Subnet", "network", "network")` on ports makes each port wait for
/// the subnets with the same `network`.
pub(crate) type ImplicitDependency = (&'static str, &'static str, &'static str);

/// Adds the implicit dependencies in `after` to the schema, such as "a port waits for the subnets
/// of its network". Each property name also matches its deprecated alias, so `network` matches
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
