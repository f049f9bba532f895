//! Which objects are replaced along with one that is deleted before its successor is made. Of Terraform's types only the provider's plan
//! can tell, so the engine asks just as a preview does.

use std::collections::{BTreeSet, VecDeque};

use anneal_definition::Evaluator;
use anneal_provider::{Registry, is_hosted};
use anneal_resource::along::{Along, replacement};
use anneal_statemachine::{
    StateMachine,
    command::ReplacementPolicy,
    id::{StackId, Text},
    row::Observed,
    view::Phase,
};
use anneal_store::replica::Replica;

use super::walk::Walk;
use crate::submit::Stored as _;

/// Asks the providers. Blocks.
///
/// # Errors
/// Why that can't be told now. Nothing is to be deleted on a guess.
pub fn replaced_along(
    evaluator: &dyn Evaluator,
    registry: &Registry,
    replica: &Replica,
    stack: StackId,
    resource: &Text,
) -> Result<Along, String> {
    let called = replica.read(|state| {
        let row = state.stack(stack)?.row;
        Some((row.namespace.clone(), row.name.clone()))
    });
    let Some(now) = called.and_then(|(namespace, name)| replica.stack(&namespace, &name)) else {
        return Ok(Along::default());
    };
    let mut ahead = Forecast {
        walk: Walk::of_stored(evaluator, registry, replica, Some(now))
            .map_err(|it| it.to_string())?,
        stack,
        begun: BTreeSet::from([resource.clone()]),
    };
    ahead.weigh_one(resource, true)?;
    let mut going = BTreeSet::new();
    let mut queue = VecDeque::from(replica.dependents(stack, resource));
    while let Some(name) = queue.pop_front() {
        if !going.contains(&name) && ahead.is_replaced(&name)? {
            queue.extend(replica.dependents(stack, &name));
            going.insert(name);
        }
    }
    Ok(replica.read(|state| {
        let named = |name: &Text| state.resource_named(stack, name);
        let current = |name| Some(state.resource(named(name)?)?.current?.id);
        let policy = |name: &Text| named(name).map(|id| replacement(state, id));
        let stays = |name: &&Text| policy(name) == Some(ReplacementPolicy::CreateFirst);
        Along {
            instances: going.iter().filter_map(current).collect(),
            create_first: going.iter().find(stays).cloned(),
            must_go_first: policy(resource) == Some(ReplacementPolicy::DeleteFirst),
        }
    }))
}

/// Weighs resources, each after all that it requires and that is not settled: other changes may be under way beside this one.
struct Forecast<'a> {
    walk: Walk<'a>,
    stack: StackId,
    begun: BTreeSet<Text>,
}

impl Forecast<'_> {
    fn is_replaced(&mut self, name: &Text) -> Result<bool, String> {
        let mut open = vec![(name.clone(), false)];
        while let Some((name, is_due)) = open.pop() {
            if is_due {
                self.weigh_one(&name, false)?;
            } else if self.begun.insert(name.clone()) {
                let replica = self.walk.replica();
                let first = replica.read(|state| unsettled_below(state, self.stack, &name))?;
                open.push((name, true));
                open.extend(first.into_iter().map(|name| (name, false)));
            }
        }
        let weighed = self.walk.weighed(name);
        Ok(weighed.is_some_and(|(it, type_name)| it.action == "replace" && is_hosted(type_name)))
    }

    fn weigh_one(&mut self, name: &Text, is_replaced: bool) -> Result<(), String> {
        let weighed = self.walk.weigh_next(name, is_replaced);
        weighed.map_err(|error| error.to_string())?;
        let weighed = self.walk.weighed(name);
        match weighed.and_then(|(it, _)| it.unplanned.as_ref()) {
            Some(why) => Err(format!("{name}: {why}")),
            None => Ok(()),
        }
    }
}

/// # Errors
/// One of them is in doubt. Its values would be taken for unknown, and may well stay as they are.
fn unsettled_below(state: &StateMachine, stack: StackId, name: &str) -> Result<Vec<Text>, String> {
    let id = state.resource_named(stack, name);
    let below = id.map(|id| state.requires(id)).unwrap_or_default();
    let below = below.iter().filter_map(|id| state.resource(*id));
    below
        .filter(|it| it.phase != Some(Phase::Settled))
        .map(|it| match it.current.map(|current| current.row.observed) {
            Some(Observed::Unknown) => Err(format!("{} has to be looked at first", it.name)),
            _ => Ok(it.name.clone()),
        })
        .collect()
}
