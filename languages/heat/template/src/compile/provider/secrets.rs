//! Carries provider secrets from one revision to the next.

use std::collections::BTreeSet;

use crate::eval::function::Function;
use anneal_definition::provider::PREFIX;
use anneal_definition::{Limits, ParameterValue, ParameterValues};

use crate::tree::{NodeRef, Tree};

/// Prepares a rollback by copying the current provider secrets (`now`) into the parameters of the
/// revision being restored (`values`).
///
/// The old secrets are not enough. Passwords may have been rotated since, and deleting newer
/// objects may need newer credentials.
///
/// `texts` is the `[template, environment]` source of the old revision. The template's resources
/// are omitted.
pub(crate) fn carry_provider_secrets(
    values: &mut ParameterValues,
    now: &ParameterValues,
    texts: [&str; 2],
) {
    let used = parameters_of_providers(texts);
    for (name, present) in now.iter().filter(|(_, present)| present.hidden) {
        match values.get_mut(name) {
            Some(value) if name.starts_with(PREFIX) => value.value = present.value.clone(),
            Some(value) if used.contains(name) && value.hidden => *value = present.clone(),
            None if name.starts_with(PREFIX) => {
                let retained = ParameterValue {
                    given: true,
                    ..present.clone()
                };
                values.insert(name.clone(), retained);
            }
            _ => {}
        }
    }
}

/// Returns the names of the parameters that provider configurations read. `texts` holds a stored
/// template and its environment, each of which may have a `providers` section.
fn parameters_of_providers(texts: [&str; 2]) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    // Stored documents were parsed successfully before. Skip any document that fails to parse now.
    let trees: Vec<Tree> = texts
        .iter()
        .filter_map(|text| Tree::read(text, &Limits::default()).ok())
        .collect();
    let mut open: Vec<NodeRef<'_>> = trees
        .iter()
        .filter_map(|tree| tree.root().get("providers"))
        .collect();
    while let Some(node) = open.pop() {
        open.extend(node.items().into_iter().flatten());
        for entry in node.entries().into_iter().flatten() {
            open.push(entry.value);
            if node.len() == 1 && entry.name() == Function::GetParam.name() {
                let listed = entry.value.items().and_then(|mut items| items.next());
                let name = listed.unwrap_or(entry.value).text();
                names.extend(name.map(str::to_owned));
            }
        }
    }
    names
}
