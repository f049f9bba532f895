//! Suspended stacks: the definitions of what can sleep say that it does. That is all: engines make it so as they make every
//! definition so.

use std::collections::HashMap;

use anneal_definition::body::with_sleep;
use anneal_provider::Registry;
use anneal_statemachine::{
    command::{Definition, Difference, StackAction, StackOptions},
    digest::{Digest, definition_digest},
};
use anneal_store::replica::Replica;

use super::{
    reading::{StackNow, each_desired},
    refusal::Refused,
    rollback::{in_order, set_again},
};

/// Has a definition say whether its object sleeps, if that can.
pub(crate) fn put(registry: &Registry, definition: &mut Definition, sleeps: bool) {
    let schema = registry.schema(&definition.type_name);
    if schema.is_some_and(|schema| schema.suspends) && !definition.traits.is_reference() {
        definition.body = with_sleep(&definition.body, sleeps).into();
        definition.digest = definition_digest(&definition.type_name, &definition.body);
    }
}

pub(crate) fn difference(
    registry: &Registry,
    replica: &Replica,
    now: &StackNow,
    sleeps: bool,
) -> Result<Difference, Refused> {
    let mut suspends: HashMap<Digest, bool> = HashMap::new();
    let mut concerned = Vec::new();
    each_desired(replica, now.id, |name, desired| {
        let Some(digest) = desired.definition else {
            return;
        };
        let can_sleep = *suspends.entry(digest).or_insert_with(|| {
            replica.read(|state| {
                let known = state.definition(digest);
                let schema = known.and_then(|(type_name, _)| registry.schema(type_name));
                schema.is_some_and(|schema| schema.suspends)
            })
        });
        if can_sleep {
            concerned.push((name, desired));
        }
    });
    let mut set = Vec::with_capacity(concerned.len());
    for (name, desired) in concerned {
        let mut resource = set_again(replica, name, desired)?;
        if let Some(definition) = &mut resource.definition {
            put(registry, definition, sleeps);
        }
        set.push(resource);
    }
    Ok(Difference {
        set: in_order(set),
        options: Some(StackOptions {
            suspended: sleeps,
            ..now.options.clone()
        }),
        action: Some(match sleeps {
            true => StackAction::Suspend,
            false => StackAction::Resume,
        }),
        ..Difference::default()
    })
}
