//! Marks a resource's transitive dependents as out of date (unsettled) when the resource changes.
//!
//! Each log entry delivers a bounded number of notifications. The rest are saved in the stack's
//! row, and no action starts in the stack until all are delivered.
//!
//! # Why partial propagation is safe
//!
//! A dependent that has not been notified still appears settled and still relies on the values of
//! its dependencies. *These values must not change* while notifications are pending, so a resource
//! keeps its current instance and outputs until all of its dependents are notified:
//!
//! * No action starts in the stack, and engines decline assignments that they have not started. The
//!   resource itself has no running action, because it was settled.
//! * Steps that need no action also wait. The resource does not settle, get replaced or restore a
//!   deposed instance ([`State::dependents_notified`](crate::state::State::dependents_notified)).
//! * Forgetting an instance cannot wait, so all direct dependents are notified first
//!   ([`ApplyContext::flush_unsettle_notifications`]). They have to be detached from the instance
//!   anyway. Indirect dependents rely on other instances and can be notified later.
//! * A resource whose dependencies have new instances settles only after all pending notifications
//!   ([`ApplyContext::defer_settling`]). Otherwise two instances could come to depend on each
//!   other.
//!
//! Any decision about an unnotified dependent is therefore the same as if the change had arrived
//! slightly later. The decision also follows from the rows, so a restart during propagation finds
//! the same resources settled.
//!
//! The traversal is depth-first, so few resources have partially notified dependents at any time,
//! regardless of the size of the graph.

use crate::context::ApplyContext;
use crate::id::ResourceId;
use crate::rules::cascade::may_cascade_delete;
use crate::state::State;
use crate::state::phase::Phase;
use crate::state::resource::DependentRange;

/// The largest possible resource id. As the upper bound of a range of dependents, this includes
/// every dependent.
pub(super) const ALL: ResourceId = ResourceId(u64::MAX);

impl ApplyContext<'_> {
    /// Marks a resource as no longer up to date (unsettled) and queues it for evaluation. Also
    /// starts propagating that status to its direct and indirect dependents.
    pub(crate) fn unsettle(&mut self, id: ResourceId) {
        self.enqueue(id);
        let resource = self.state.resource_mut(id);
        if resource.settled {
            resource.settled = false;
            self.begin_unsettling(id);
        }
    }

    /// Starts notifying dependents that the resource is no longer up to date (settled).
    ///
    /// Skips dependents that were never notified that the resource had settled, because their view
    /// is already correct.
    fn begin_unsettling(&mut self, id: ResourceId) {
        let through = self.cancel_notifications(id);
        let span = DependentRange {
            after: ResourceId(0),
            through,
        };
        if next_dependent_in(self.state, id, span).0.is_some() {
            self.state.unsettling.insert(id, span);
            self.unsettling.push(id);
            let stack = self.state.resource(id).row.stack;
            self.state.stack_mut(stack).unsettling += 1;
        }
    }

    /// Notifies the next dependent that its dependency is out of date. Returns `false` if no
    /// dependents remain, or if the `notifications_left` budget is used up.
    pub(crate) fn unsettle_next(&mut self) -> bool {
        let Some(id) = self.unsettling.last().copied() else {
            return false;
        };
        if !self.state.unsettling.contains_key(&id) {
            self.unsettling.pop();
            return true;
        }
        if self.notifications_left == 0 {
            return false;
        }
        self.notifications_left -= 1;
        self.unsettle_step(id);
        true
    }

    /// Finishes notifying the direct dependents that resource `id` is out of date, even if that
    /// exceeds the `notifications_left` budget. Used when the resource's current instance is about
    /// to change.
    pub(crate) fn flush_unsettle_notifications(&mut self, id: ResourceId) {
        if !self.state.dependents_notified(id) {
            let stack = self.state.resource(id).row.stack;
            self.stale_cursors.insert(stack);
        }
        while !self.state.dependents_notified(id) {
            self.notifications_left = self.notifications_left.saturating_sub(1);
            self.unsettle_step(id);
        }
    }

    fn unsettle_step(&mut self, id: ResourceId) {
        let span = self.state.unsettling[&id];
        let (next, more) = next_dependent_in(self.state, id, span);
        match next.filter(|_| more) {
            Some(after) => {
                self.state
                    .unsettling
                    .insert(id, DependentRange { after, ..span });
            }
            None => self.finish_unsettling(id),
        }
        if let Some(dependent) = next {
            self.unsettle_dependent(dependent);
        }
    }

    /// Called once all direct dependents have been notified that resource `id` is out of date.
    ///
    /// Re-evaluates `id` if its dependencies are ready. If these were the stack's last such
    /// notifications, also re-evaluates the resources that `defer_settling` postponed.
    fn finish_unsettling(&mut self, id: ResourceId) {
        self.state.unsettling.remove(&id);
        let resource = self.state.resource(id);
        let (stack, may_settle) = (resource.row.stack, resource.unsettled == 0);
        if may_settle {
            self.enqueue(id);
        }
        let stack = self.state.stack_mut(stack);
        stack.unsettling -= 1;
        if stack.unsettling == 0 {
            let deferred = std::mem::take(&mut stack.deferred_settles);
            deferred.into_iter().for_each(|id| self.enqueue(id));
        }
    }

    /// Postpones marking resource `id` as up to date (settled) while a change is still propagating
    /// to dependents anywhere in the stack. Returns `true` if postponed. `id` is re-evaluated when
    /// the propagation ends.
    pub(crate) fn defer_settling(&mut self, id: ResourceId) -> bool {
        let stack = self.state.resource(id).row.stack;
        let stack = self.state.stack_mut(stack);
        let must_defer = stack.unsettling > 0;
        if must_defer {
            stack.deferred_settles.insert(id);
        }
        must_defer
    }

    fn unsettle_dependent(&mut self, id: ResourceId) {
        let resource = self.state.resource_mut(id);
        resource.unsettled += 1;
        if resource.settled {
            resource.settled = false;
            self.begin_unsettling(id);
            self.set_waiting(id);
        } else if resource.unsettled == 1 {
            self.enqueue(id);
        }
    }

    /// Changes a resource's phase from `Settled` to `Waiting` because a dependency has changed.
    /// This shortcut skips the full evaluation of the resource, which matters in large graphs.
    ///
    /// Falls back to a full evaluation if the resource has old instances that await deletion, or
    /// may be part of a cascading delete.
    fn set_waiting(&mut self, id: ResourceId) {
        let may_cascade = may_cascade_delete(self.state, id);
        let resource = self.state.resource_mut(id);
        let only_waits = !resource.has_deposed() && !resource.queued && !may_cascade;
        if !only_waits || resource.phase != Some(Phase::Settled) {
            self.enqueue(id);
            return;
        }
        resource.phase = Some(Phase::Waiting);
        let stack = resource.row.stack;
        let counts = &mut self.state.stack_mut(stack).counts;
        counts.settled -= 1;
        counts.waiting += 1;
        self.state.index_missing(id);
        self.update_apply_step(id);
        self.schedule_stack_check(stack);
    }
}

/// Returns the first dependent of resource `id` within the id range `span`, and whether the
/// range contains more dependents.
fn next_dependent_in(
    state: &State,
    id: ResourceId,
    span: DependentRange,
) -> (Option<ResourceId>, bool) {
    if span.after >= span.through {
        return (None, false);
    }
    let from = ResourceId(span.after.0 + 1);
    let dependents = state.dependents.starting_at(id, from);
    let mut dependents = dependents.take_while(|dependent| *dependent <= span.through);
    (dependents.next(), dependents.next().is_some())
}
