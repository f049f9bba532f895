//! Converts the export of a stack into a Terraform state file, for the CLI and for members alike.

mod configuration;
mod error;
mod template;

use std::collections::BTreeMap;

use anneal_terraform::PortableState;
use anneal_terraform::state_file::{Instance, Resource, raw};
use anneal_terraform::wire::RawState;
use serde_json::Value as Json;

pub use crate::configuration::{ExportedConfiguration, ExportedVersion, is_configuration};
pub use crate::error::Error;
pub use crate::template::{ExportedOutput, ExportedStack};

/// Terraform version recorded in new state files. It is deliberately old, so that no Terraform
/// release treats the state as coming from a newer version.
pub const TERRAFORM_VERSION: &str = "1.0.0";

/// Checks that an existing state file describes this stack, before an export overwrites the file.
/// `replaced` yields the resources that would be overwritten. `stack_ids` maps the stack's
/// addresses to object ids.
///
/// Returns an error message if the file has an object that the stack lacks, or if every object in
/// the file has a different id in the stack.
pub fn conflict<'a>(
    stack_ids: &BTreeMap<String, Json>,
    replaced: impl Iterator<Item = &'a Resource>,
) -> Option<String> {
    let (mut missing, mut same, mut different) = (Vec::new(), 0_usize, 0_usize);
    for resource in replaced.filter(|it| !it.is_data_source()) {
        let instances = resource.instances.iter();
        for instance in instances.filter(|it| it.deposed.is_none()) {
            let full_address = resource.address_of(instance);
            match stack_ids.get(&full_address) {
                None => missing.push(full_address),
                Some(id) if instance.values().get("id").unwrap_or(&Json::Null) == id => same += 1,
                Some(_) => different += 1,
            }
        }
    }
    if !missing.is_empty() {
        let missing = missing.join(", ");
        return Some(format!(
            "the state contains objects that are not in the stack: {missing}"
        ));
    }
    (same == 0 && different > 0).then(|| {
        "the state belongs to another configuration: the addresses match, but none of the \
         object IDs do"
            .to_owned()
    })
}

/// Derives a stable, UUID-formatted lineage from the stack's ID.
pub fn lineage(id: &str) -> String {
    let digits = id.bytes().filter(u8::is_ascii_alphanumeric);
    let number = digits.fold(0_u128, |sum, digit| {
        sum.wrapping_mul(131).wrapping_add(u128::from(digit))
    });
    let text = format!("{number:032x}");
    let part = |from: usize, to: usize| text.get(from..to).unwrap_or_default();
    [
        part(0, 8),
        part(8, 12),
        part(12, 16),
        part(16, 20),
        part(20, 32),
    ]
    .join("-")
}

/// Builds an `instances` entry of a state file from the state that the provider returned: the
/// attributes, identity, schema versions and private data.
pub fn stored_instance(name: &str, known: &PortableState) -> Result<Instance, Error> {
    let parse = |text: &str| {
        raw(text.to_owned())
            .map_err(|error| Error::new(format!("cannot parse the state of {name}: {error}")))
    };
    let identity = Some(known.identity.as_str()).filter(|it| !it.is_empty());
    let flat = RawState::flatmap_of(&known.attributes);
    Ok(Instance {
        identity_schema_version: identity.map(|_| known.identity_schema_version),
        identity: identity.map(parse).transpose()?,
        schema_version: known.schema_version,
        attributes: (flat.is_none().then(|| parse(&known.attributes))).transpose()?,
        attributes_flat: flat.map(serde_json::Value::from_iter),
        private: Some(known.private.clone()).filter(|it| !it.is_empty()),
        ..Instance::default()
    })
}
