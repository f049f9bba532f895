//! Describes the ways in which a generated template differs from the configuration.

use std::collections::BTreeSet;

use crate::configuration::Configuration;
use crate::object::{ImportedObject, Source};

/// Returns the notes to show the user after an import, such as Terraform features that could not be
/// converted. Generating the template may add further notes.
pub(crate) fn all(objects: &[ImportedObject], configuration: &Configuration) -> Vec<String> {
    let mut notes = Vec::from_iter(objects.iter().flat_map(recorded_values));
    notes.extend(missing_source(objects));
    notes.extend(BTreeSet::from_iter(objects.iter().filter_map(unconverted)));
    if !configuration.defaulted.is_empty() {
        notes.push(format!(
            "these variables have their default values: {}. If you set any of them with -var or \
             -var-file, add that value to terraform.tfvars first",
            configuration.defaulted.join(", ")
        ));
    }
    notes
}

/// Returns a note that tells the user that `property` was written as a fixed value and will not
/// follow changes of `sources`. Used when a Terraform expression has no equivalent in a template.
pub(crate) fn copied<'a>(
    object: &ImportedObject,
    property: &str,
    sources: impl Iterator<Item = &'a (usize, &'a ImportedObject)>,
) -> String {
    format!(
        "{property} of {} was imported as a fixed value, so it will not be updated by changes to \
         {}",
        object.address,
        Vec::from_iter(sources.map(|(_, it)| it.address.as_str())).join(", ")
    )
}

/// Returns notes that explain why arguments take their values from the state instead of the
/// configuration.
fn recorded_values(object: &ImportedObject) -> Vec<String> {
    let address = &object.address;
    let mut notes = Vec::from_iter(object.unavailable().map(|(name, reason)| {
        format!(
            "{name} of {address} was copied from the state file, because its expression could \
                 not be evaluated: {reason}"
        )
    }));
    for (name, source) in &object.included {
        if matches!(source, Source::State(_)) && object.configured(name).is_some() {
            notes.push(format!(
                "argument {name} of {address} differs between the .tf files and the state file; \
                 the template uses the value from the state file"
            ));
        }
    }
    let ignored = object.included_but_ignored();
    if !ignored.is_empty() {
        notes.push(format!(
            "{address}: `ignore_changes` for {} was converted to `drift: report`, which disables \
             drift repair. Unlike in Terraform, the next update of {} resets these properties to \
             the template's values",
            ignored.join(", "),
            object.name,
        ));
    }
    notes
}

fn unconverted(object: &ImportedObject) -> Option<String> {
    let omitted = object.block.as_ref()?.unconverted.join(", ");
    (!omitted.is_empty()).then(|| {
        format!(
            "the template omits these parts of {}: {omitted}; to keep them, apply the .tf files \
             directly with `anneal apply --import-state FILE`",
            object.resource
        )
    })
}

/// Returns a note for the user about resources that have dependencies but were not found in the
/// `.tf` files. The template uses literal values for these resources, because their references are
/// unknown.
fn missing_source(objects: &[ImportedObject]) -> Option<String> {
    let objects = objects.iter();
    let missing = objects.filter(|it| it.block.is_none() && !it.dependencies.is_empty());
    let missing: BTreeSet<&str> = missing.map(|it| it.resource.as_str()).collect();
    (!missing.is_empty()).then(|| {
        format!(
            "no .tf source was found for {}, so the template uses literal values and `depends_on` \
             instead of references. To keep the references, pass the directory of the .tf files \
             with --configuration",
            Vec::from_iter(missing).join(", ")
        )
    })
}
