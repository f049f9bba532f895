//! Suspends and resumes stacks by setting a flag in the definition of each resource that supports
//! suspension. Engines then converge on those definitions as usual.

use std::collections::HashMap;

use anneal_definition::body::with_suspended;
use anneal_provider::Registry;
use anneal_statemachine::{
    command::{Definition, Difference, StackAction, StackOptions},
    digest::{Digest, definition_digest},
};
use anneal_store::replica::Replica;

use super::{
    error::SubmitError,
    reader::{CurrentStack, each_desired},
    rollback::{restore_resource, sort_by_dependencies},
};

/// Sets the suspension flag in `definition`, if its type supports suspension and the object is not
/// external.
pub(crate) fn set_suspended(registry: &Registry, definition: &mut Definition, suspended: bool) {
    let schema = registry.schema(&definition.type_name);
    if schema.is_some_and(|schema| schema.suspends) && !definition.traits.is_reference() {
        definition.body = with_suspended(&definition.body, suspended).into();
        definition.digest = definition_digest(&definition.type_name, &definition.body);
    }
}

pub(crate) fn suspension_difference(
    registry: &Registry,
    replica: &Replica,
    current: &CurrentStack,
    suspended: bool,
) -> Result<Difference, SubmitError> {
    let mut suspends: HashMap<Digest, bool> = HashMap::new();
    let mut affected = Vec::new();
    each_desired(replica, current.id, |name, desired| {
        let Some(digest) = desired.definition else {
            return;
        };
        let can_suspend = *suspends.entry(digest).or_insert_with(|| {
            replica.read(|state| {
                let known = state.definition(digest);
                let schema = known.and_then(|(type_name, _)| registry.schema(type_name));
                schema.is_some_and(|schema| schema.suspends)
            })
        });
        if can_suspend {
            affected.push((name, desired));
        }
    });
    let mut set = Vec::with_capacity(affected.len());
    for (name, desired) in affected {
        let mut resource = restore_resource(replica, name, desired)?;
        if let Some(definition) = &mut resource.definition {
            set_suspended(registry, definition, suspended);
        }
        set.push(resource);
    }
    Ok(Difference {
        set: sort_by_dependencies(set),
        options: Some(StackOptions {
            suspended,
            ..current.options.clone()
        }),
        action: Some(match suspended {
            true => StackAction::Suspend,
            false => StackAction::Resume,
        }),
        ..Difference::default()
    })
}
