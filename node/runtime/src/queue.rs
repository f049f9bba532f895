//! Estimates how long ready work has been waiting for dispatch.
//!
//! The state does not record when work became ready. The estimate instead measures how long the
//! same item has been at the head of a stack's queue. The dispatcher takes work in order, so the
//! head keeps changing as long as the stack makes progress.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use anneal_statemachine::{StateMachine, id::StackId, view::Work};
use anneal_store::replica::Replica;

/// For each stack, the work at the head of its ready queue and the time it was first seen there.
static QUEUE_HEADS: Mutex<BTreeMap<StackId, (Work, Instant)>> = Mutex::new(BTreeMap::new());

/// Estimates how long ready work has been waiting for dispatch. Measures how long the head of each
/// stack's queue has been unchanged, and returns the maximum. Queues are sampled only when this
/// function is called.
pub fn age(replica: &Replica) -> Duration {
    let now_ms = replica.state_ms_now();
    let observed = replica.read(|state| queue_heads(state, now_ms));
    let mut heads = QUEUE_HEADS.lock().unwrap_or_else(PoisonError::into_inner);
    update_heads(&mut heads, observed, Instant::now())
}

fn queue_heads(state: &StateMachine, now_ms: u64) -> Vec<(StackId, Work)> {
    let stacks = state.ready_stacks(.., now_ms);
    // Skip stacks that are at their own parallelism limit, because they are not waiting for the
    // dispatcher.
    let is_below_limit = |id: &StackId| {
        state.stack(*id).is_some_and(|stack| {
            let limit = stack.row.options.parallelism;
            limit.is_none_or(|limit| stack.running < u64::from(limit))
        })
    };
    let stacks = stacks.filter(is_below_limit);
    let next = stacks.filter_map(|id| Some((id, state.ready_in(id, now_ms).next()?)));
    next.collect()
}

fn update_heads(
    heads: &mut BTreeMap<StackId, (Work, Instant)>,
    observed: Vec<(StackId, Work)>,
    now: Instant,
) -> Duration {
    let before = std::mem::take(heads);
    for (stack, work) in observed {
        let since = before.get(&stack).filter(|(same, _)| *same == work);
        heads.insert(stack, (work, since.map_or(now, |(_, since)| *since)));
    }
    let ages = heads.values().map(|(_, since)| now.duration_since(*since));
    ages.max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use anneal_statemachine::id::ResourceId;

    use super::*;

    #[test]
    fn queue_age_resets_when_the_head_changes() {
        let mut heads = BTreeMap::new();
        let begin = Instant::now();
        let second = Duration::from_secs(1);
        let next = |stack, resource| (StackId(stack), Work::Apply(ResourceId(resource)));
        assert_eq!(
            update_heads(&mut heads, vec![next(1, 5), next(2, 7)], begin),
            Duration::ZERO
        );
        let later = update_heads(&mut heads, vec![next(1, 6), next(2, 7)], begin + second);
        assert_eq!(later, second);
        assert_eq!(
            update_heads(&mut heads, vec![next(1, 8)], begin + 3 * second),
            Duration::ZERO
        );
    }
}
