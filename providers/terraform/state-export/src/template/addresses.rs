//! Assigns Terraform addresses to exported objects, and rejects addresses that conflict within a
//! state.

use std::collections::BTreeMap;
use std::mem::discriminant;

use anneal_terraform::state_file::{AddressParts, Provider, address};

use crate::Error;

/// Returns a resource's Terraform address. Uses `declared`, the address in the resource's metadata,
/// if that address has the resource type `type_name`. Otherwise derives an address from `name`.
pub(super) fn address_of(name: &str, type_name: &str, declared: Option<&str>) -> AddressParts {
    let declared = declared.and_then(AddressParts::parse);
    declared
        .filter(|it| it.kind == type_name)
        .unwrap_or_else(|| {
            let legal = |c: char| {
                if c.is_alphanumeric() || c == '-' {
                    c
                } else {
                    '_'
                }
            };
            let mut name: String = name.chars().map(legal).collect();
            // Terraform's names cannot begin with a digit.
            if !name.starts_with(|c: char| c.is_alphabetic() || c == '_') {
                name.insert(0, '_');
            }
            AddressParts {
                module: None,
                kind: type_name.to_owned(),
                name,
                key: None,
            }
        })
}

/// Returns the address of the `resource` block that an instance belongs to.
pub(super) fn block_of(parts: &AddressParts) -> String {
    address(parts.module.as_deref(), &parts.kind, &parts.name, None)
}

/// Checks the resources' addresses and providers for conflicts. Terraform allows only one object
/// per address, and one provider and one kind of instance key per block.
///
/// # Errors
///
/// Returns an error that lists every pair of conflicting resources.
pub(super) fn check<'a>(
    all: impl Iterator<Item = (&'a str, &'a AddressParts, &'a Provider)>,
) -> Result<(), Error> {
    let (mut instances, mut blocks) = (BTreeMap::new(), BTreeMap::new());
    let mut conflicts = Vec::new();
    for (name, parts, provider) in all {
        let (address, block) = (parts.address(), block_of(parts));
        let key_kind = parts.key.as_ref().map(discriminant);
        let (first, first_kind, first_provider) = *blocks
            .entry(block.clone())
            .or_insert((name, key_kind, provider));
        if let Some(other) = instances.insert(address.clone(), name) {
            conflicts.push(format!(
                "{other} and {name} both have the address {address}"
            ));
        } else if first_kind != key_kind {
            conflicts.push(format!(
                "{first} and {name} are instances of {block} with different kinds of keys (count \
                 index, for_each key or no key)"
            ));
        } else if first_provider != provider {
            conflicts.push(format!(
                "{first} and {name} are instances of {block} with different providers, but must \
                 use the same provider"
            ));
        }
    }
    if conflicts.is_empty() {
        return Ok(());
    }
    Err(Error::with_hint(
        format!(
            "cannot export the stack as a Terraform state: {}",
            conflicts.join("; ")
        ),
        "give each resource its own address with `metadata: { terraform: TYPE.NAME }`, and update \
         the stack",
    ))
}
