//! Implicit dependencies between resource types.

use anneal_provider::{ComesAfter, TypeSchema};

/// What comes first without being referred to: type, place in this resource, place in the other one.
pub(crate) type After = (&'static str, &'static str, &'static str);

/// Puts into a schema what comes first. Templates may use the older names of properties.
pub(crate) fn comes_after(schema: &mut TypeSchema, after: &[After]) {
    let with_older = |place: &str| {
        let word = |word: &str| match word {
            "network" | "subnet" | "router" | "floating_network" => format!("{word}|{word}_id"),
            other => other.to_owned(),
        };
        let steps = place.split('>').map(|step| {
            let words: Vec<String> = step.split('.').map(word).collect();
            words.join(".")
        });
        steps.collect::<Vec<_>>().join(">")
    };
    let after = after.iter().map(|(type_name, own, others)| ComesAfter {
        type_name: (*type_name).to_owned(),
        own: with_older(own),
        others: with_older(others),
    });
    schema.comes_after.extend(after);
}
