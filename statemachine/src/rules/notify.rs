//! Notifies dependents when a resource has settled, that is, reached its desired state.
//!
//! Each log entry delivers a limited number of notifications. The remaining work is saved in the
//! stack's row, and no action starts in the stack until that work is done.
//!
//! The traversal is depth-first, so only the resources on the current path need to be saved, even
//! in a large graph.

use crate::context::ApplyContext;
use crate::id::{ResourceId, RetrySubject};
use crate::level::Feature;
use crate::rules::unsettle::ALL;

impl ApplyContext<'_> {
    /// Starts notifying the dependents of a resource that has settled.
    pub(crate) fn begin_notifying(&mut self, id: ResourceId) {
        if self.loading {
            let through = self.state.notified.get(&id).copied().unwrap_or(ALL);
            let dependents = self.state.dependents_of(id);
            let notified: Vec<ResourceId> = dependents.take_while(|id| *id <= through).collect();
            notified
                .into_iter()
                .for_each(|dependent| self.notify_one(dependent));
        } else if self.state.dependents.has_dependents(id) {
            self.state.notified.insert(id, ResourceId(0));
            self.settling.push(id);
        }
    }

    fn notify_one(&mut self, dependent: ResourceId) {
        let resource = self.state.resource_mut(dependent);
        resource.unsettled -= 1;
        if resource.unsettled > 0 {
            return;
        }
        let failed = resource
            .retry_state
            .as_ref()
            .is_some_and(|retry_state| retry_state.failed && !retry_state.is_final());
        // Retry a failed dependent without waiting for its backoff, because the change to its
        // dependency may have fixed the cause.
        if failed && !self.loading && self.state.has(Feature::RetryAfterFailure) {
            self.clear_retry_state(RetrySubject::Resource(dependent));
        }
        self.enqueue(dependent);
    }

    /// Notifies the next dependent. Returns `false` if no notifications remain or the log entry has
    /// reached its limit.
    pub(crate) fn notify_next(&mut self) -> bool {
        let Some(id) = self.settling.last().copied() else {
            return false;
        };
        let Some(through) = self.state.notified.get(&id).copied() else {
            // Drop a stale list entry. Either the resource is no longer settled, or it was listed
            // twice and its dependents have already been notified.
            self.settling.pop();
            return true;
        };
        if self.notifications_left == 0 {
            return false;
        }
        let from = ResourceId(through.0 + 1);
        let (next, last) = {
            let mut rest = self.state.dependents.starting_at(id, from);
            (rest.next(), rest.next().is_none())
        };
        match next {
            Some(dependent) if !last => {
                self.state.notified.insert(id, dependent);
            }
            _ => {
                // This is the last dependent, so pop the resource now, before `notify_one` can push
                // that dependent. As with a tail call, this keeps `settling` from growing along a
                // long dependency chain.
                self.state.notified.remove(&id);
                self.settling.pop();
            }
        }
        if let Some(dependent) = next {
            self.notifications_left -= 1;
            self.notify_one(dependent);
        }
        true
    }

    /// Stops notifying dependents that the resource is up to date (settled), because the resource
    /// has changed again.
    ///
    /// Dependents are notified in id order. Returns the id of the last dependent notified, or `ALL`
    /// if every dependent was already notified.
    pub(crate) fn cancel_notifications(&mut self, id: ResourceId) -> ResourceId {
        match self.state.notified.remove(&id) {
            Some(through) => {
                self.stale_cursors.insert(self.state.resource(id).row.stack);
                through
            }
            None => ALL,
        }
    }
}
