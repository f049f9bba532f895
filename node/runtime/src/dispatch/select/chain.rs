//! Decides whether to assign a chain of dependent updates as a *chunk*, which one engine runs in
//! sequence without contacting the leader.
//!
//! A chunk saves two log commits per update. The drawback is that if the engine dies, every object
//! in the chunk must be probed to learn whether it was updated. Chunks are therefore used only for
//! long chains of fast updates, where commits take most of the time.
//!
//! Stateful types are excluded. Some are probed with user-written commands or requests, which may
//! give a wrong answer if the update never started.

use std::time::Duration;

use anneal_statemachine::view::WorkView;

use super::{MAX_BATCH_ITEMS, SelectionContext, Selector};
use crate::dispatch::candidate::Candidate;
use crate::dispatch::load::LoadKind;

/// Minimum length at which a chain of dependent updates is assigned to an engine all at once. Doing
/// so avoids log commits between the updates, but a shorter chain would gain only milliseconds.
const MIN_CHAIN_STEPS: usize = 8;
/// If a type's provider calls take longer than this, its updates are assigned individually instead
/// of as a chain. A chain saves two log commits per call, which is negligible for a slow call.
const SLOW_CALL: Duration = Duration::from_millis(500);

impl Selector {
    /// Records the duration of a provider call, from scheduling until its result is committed.
    pub fn record_call_duration(&mut self, type_name: &str, duration: Duration) {
        if let Some(profile) = self.profiles.get_mut(type_name) {
            profile.is_slow = duration > SLOW_CALL;
        }
    }

    /// Returns a chain of updates that depend on `first` and can be assigned along with it, for the
    /// same engine to run in sequence. The chain has at most `limit` steps, including `first`.
    pub(super) fn update_followers(
        &mut self,
        ctx: &SelectionContext<'_>,
        first: &WorkView,
        candidate: &Candidate,
        limit: usize,
    ) -> Vec<WorkView> {
        // Assigning dependent updates together reduces the number of log commits. That gains little
        // if the stack has plenty of ready work, because many actions then share each commit
        // anyway.
        let is_narrow = ctx.machine.stack(first.stack).is_some_and(|stack| {
            stack.row.options.parallelism.is_none() && stack.counts.ready < MAX_BATCH_ITEMS as u64
        });
        if !is_narrow || !self.can_chain(&first.type_name) {
            return Vec::new();
        }
        let may_call = self.loads.free(&candidate.engine, LoadKind::Call) > 0;
        let followers: Vec<WorkView> = (ctx.machine.updates_after(first.resource))
            .take(limit.saturating_sub(1))
            .take_while(|next| {
                self.can_chain(&next.type_name)
                    && (may_call || self.load_kind(&next.type_name) == LoadKind::Inline)
                    && candidate.fits(next)
                    && !self.pending.contains(&next.work)
            })
            .collect();
        if followers.len() + 1 >= MIN_CHAIN_STEPS {
            followers
        } else {
            Vec::new()
        }
    }

    /// Returns whether a sequence of updates of this type may be assigned all at once. Types with a
    /// rate or concurrency limit are excluded, because an assigned update counts against the limit
    /// even before it starts.
    fn can_chain(&mut self, type_name: &str) -> bool {
        let profile = self.profiles.get(type_name);
        profile.is_some_and(|profile| profile.forms_chains && !profile.is_slow)
            && self.rates.allowance(type_name) == usize::MAX
    }
}
