//! Assigns Terraform addresses to exported objects, and rejects those that one state cannot hold.

use std::collections::BTreeMap;
use std::mem::discriminant;

use anneal_terraform::state_file::{Parts, Provider, address};

use super::ADDRESS;
use crate::exit::{Failure, Outcome};

/// The address in the resource's metadata if that fits its type, else one derived from its name.
pub(super) fn address_of(name: &str, type_name: &str, declared: Option<&str>) -> Parts {
    let declared = declared.and_then(Parts::of);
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
            Parts {
                module: None,
                kind: type_name.to_owned(),
                name,
                key: None,
            }
        })
}

/// The address of the `resource` block that an instance belongs to.
pub(super) fn block_of(parts: &Parts) -> String {
    address(parts.module.as_deref(), &parts.kind, &parts.name, None)
}

/// Checks resource names with their addresses and providers. Terraform keeps only one object for each
/// address, and one provider and one kind of instance key for each block.
///
/// # Errors
/// Names every pair of resources that conflict.
pub(super) fn check<'a>(all: impl Iterator<Item = (&'a str, &'a Parts, &'a Provider)>) -> Outcome {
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
                "{first} and {name} are instances of {block} with different kinds of keys"
            ));
        } else if first_provider != provider {
            conflicts.push(format!(
                "{first} and {name} are instances of {block} with different providers"
            ));
        }
    }
    if conflicts.is_empty() {
        return Ok(());
    }
    Err(Failure::refused_with(
        format!(
            "cannot export the stack as a Terraform state: {}",
            conflicts.join("; ")
        ),
        format!(
            "give each resource its own address with `metadata: {{ {ADDRESS}: TYPE.NAME }}`, and update the stack"
        ),
    ))
}
