//! For how long work has waited that could start.
//!
//! Nobody writes down when something became ready. But the dispatcher takes the work of a stack in order, so what is next in a stack
//! changes for as long as it moves on.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use anneal_statemachine::{StateMachine, id::StackId, view::Work};
use anneal_store::replica::Replica;

/// What was next in each stack, and since when that was seen.
static NEXT: Mutex<BTreeMap<StackId, (Work, Instant)>> = Mutex::new(BTreeMap::new());

/// For how long the same work has been next, in the stack where that is longest. Seen only when somebody asks.
pub fn age(replica: &Replica) -> Duration {
    let now_ms = replica.state_ms_now();
    let found = replica.read(|state| next(state, now_ms));
    let mut known = NEXT.lock().unwrap_or_else(PoisonError::into_inner);
    update(&mut known, found, Instant::now())
}

fn next(state: &StateMachine, now_ms: u64) -> Vec<(StackId, Work)> {
    let stacks = state.ready_stacks(.., now_ms);
    // One that has as many actions in flight as it may waits for itself.
    let has_room = |id: &StackId| {
        state.stack(*id).is_some_and(|stack| {
            let most = stack.row.options.parallelism;
            most.is_none_or(|most| stack.running < u64::from(most))
        })
    };
    let stacks = stacks.filter(has_room);
    let next = stacks.filter_map(|id| Some((id, state.ready_in(id, now_ms).next()?)));
    next.collect()
}

fn update(
    known: &mut BTreeMap<StackId, (Work, Instant)>,
    found: Vec<(StackId, Work)>,
    now: Instant,
) -> Duration {
    let before = std::mem::take(known);
    for (stack, work) in found {
        let since = before.get(&stack).filter(|(same, _)| *same == work);
        known.insert(stack, (work, since.map_or(now, |(_, since)| *since)));
    }
    let ages = known.values().map(|(_, since)| now.duration_since(*since));
    ages.max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use anneal_statemachine::id::ResourceId;

    use super::*;

    #[test]
    fn what_moves_on_does_not_age() {
        let mut known = BTreeMap::new();
        let begin = Instant::now();
        let second = Duration::from_secs(1);
        let next = |stack, resource| (StackId(stack), Work::Make(ResourceId(resource)));
        assert_eq!(
            update(&mut known, vec![next(1, 5), next(2, 7)], begin),
            Duration::ZERO
        );
        let later = update(&mut known, vec![next(1, 6), next(2, 7)], begin + second);
        assert_eq!(later, second);
        assert_eq!(
            update(&mut known, vec![next(1, 8)], begin + 3 * second),
            Duration::ZERO
        );
    }
}
