//! Keeps the values of outputs whose resources leave the stack, if a plan does not recompute them.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::{Compiled, CompiledOutput, KnownValue, Lookup};
use anneal_hcl_compile::{constant_output, output_references};
use anneal_hcl_config::Config;

use crate::stored::Stored;

/// Adds the stored outputs that `compiled` lacks, as constants with their current values.
///
/// A plan with `-target` or `-exclude` never shows the removal of an output. A reader of the state
/// would take a missing output to mean that the surviving objects are gone too.
pub(crate) fn keep_last_values(compiled: &mut Compiled, config: &Config, stored: &Stored<'_>) {
    let present: BTreeSet<_> = compiled.outputs.iter().map(|output| &output.name).collect();
    let missing = (stored.stack.outputs.iter()).filter(|(name, _)| !present.contains(name));
    let kept = Vec::from_iter(missing.filter_map(|(name, body)| {
        let declared = config.root().module.outputs.get(name.as_str());
        Some(CompiledOutput {
            name: name.clone(),
            description: declared.and_then(|output| output.description.clone()),
            body: constant_output(body, &Masking(stored))?,
            references: Vec::new(),
        })
    }));
    if !kept.is_empty() {
        compiled.outputs.extend(kept);
        compiled.outputs.sort_by(|a, b| a.name.cmp(&b.name));
    }
}

/// Evaluates the outputs that read a resource in `leaving`, so that they keep their values.
pub(crate) fn constant_outputs(
    stored: &Stored<'_>,
    leaving: &BTreeSet<&str>,
) -> BTreeMap<String, Vec<u8>> {
    let outputs = stored.stack.outputs.iter().filter_map(|(name, body)| {
        let mut references = output_references(body)?.into_iter();
        references.find(|reference| leaving.contains(&*reference.resource))?;
        Some((name.clone(), constant_output(body, &Masking(stored))?))
    });
    outputs.collect()
}

/// Reads stored attributes, and reports those that must be masked.
struct Masking<'a>(&'a Stored<'a>);

impl Lookup for Masking<'_> {
    fn stack_id(&self) -> Option<String> {
        None
    }

    fn reference_id(&self, _resource: &str) -> Option<KnownValue> {
        None
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
        let secrets = &self.0.current.get(resource)?.secret_attributes;
        Some(KnownValue {
            sensitive: secrets.iter().any(|name| name == attribute),
            ..self.0.attribute(resource, attribute)?
        })
    }
}
