//! Converts the consent that earlier feature levels inferred into grants.

use crate::context::ApplyContext;
use crate::id::{ResourceId, StackId};
use crate::permit::legacy::{
    has_approval, is_approved, may_delete, origin_permits, pending_origin,
};
use crate::row::{ActionSet, Grant, GrantSource, Origin};
use crate::state::State;

/// Returns the grant that lets a resource finish the work that the earlier rules allowed.
fn equivalent_grant(state: &State, id: ResourceId, index: u64) -> Option<Grant> {
    let resource = state.resource(id);
    let origin = pending_origin(state, id);
    let is_approved = resource.current.is_some_and(|it| is_approved(state, it));
    let is_deleted =
        (resource.current).is_some_and(|it| !state.wanted(it) && may_delete(state, it));
    let actions = if resource.definition().is_none() {
        ActionSet::DELETE.when(is_deleted)
    } else if resource.settled {
        // A plan may have approved the deletion of a member whose group has not shrunk yet.
        ActionSet::DELETE.when(resource.current.is_some_and(|it| has_approval(state, it)))
    } else {
        let is_tainted = (resource.current).is_some_and(|it| state.instance(it).row.tainted);
        let may_replace = is_approved || is_deleted || origin_permits(state, id, origin);
        ActionSet::CREATE | ActionSet::UPDATE | ActionSet::REPLACE.when(may_replace && !is_tainted)
    };
    let source = match origin {
        Some(Origin::Submission) => GrantSource::Submission,
        Some(Origin::Automatic) => GrantSource::Repair,
        Some(Origin::Plan) | None => GrantSource::Plan,
    };
    (actions != ActionSet::NONE).then(|| Grant::new(source, actions, index))
}

impl ApplyContext<'_> {
    /// Gives all unfinished work its grants. Called once, when the cluster enables permits. The
    /// cost is proportional to the size of the stacks that have not converged.
    pub(crate) fn convert_consent(&mut self) {
        let stacks: Vec<StackId> = self.state.stacks.keys().copied().collect();
        for id in stacks {
            let stack = self.state.stack(id);
            let (settled_revision, is_queued) =
                (stack.row.settled_revision, !stack.row.queue.is_empty());
            let resources = (!stack.converged).then(|| stack.names.values().copied());
            for resource in resources.into_iter().flatten().collect::<Vec<_>>() {
                self.set_grant(resource, equivalent_grant(self.state, resource, self.index));
                self.enqueue(resource);
            }
            self.reset_permits(id, self.index - 1, settled_revision);
            self.wake_held(id);
            if is_queued {
                self.review_resources(id, 0);
            }
        }
    }
}
