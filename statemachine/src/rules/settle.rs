//! Settling: a resource that is as declared, and whose requirements are settled, is settled without an action. Knows
//! nothing of what makes a resource unsettled.

use crate::context::ApplyContext;
use crate::digest::{Digest, fingerprint_with};
use crate::id::{InstanceId, ResourceId, Subject};
use crate::row::Observed;
use crate::state::State;

impl ApplyContext<'_> {
    /// A resource that is as declared is settled without an action.
    pub(super) fn judge_settled(&mut self, id: ResourceId) {
        let resource = self.state.resource(id);
        let held = resource
            .row
            .hooks
            .as_ref()
            .is_some_and(|it| it.at.is_some());
        if resource.settled && !held {
            // It was declared again, and nothing was to be done.
            self.pass_hooks(id);
        }
        let resource = self.state.resource(id);
        if resource.settled || held || !self.is_heard(id) || !as_desired(self.state, id) {
            return;
        }
        let current = resource
            .current
            .expect("what is as desired has a current instance");
        let dependencies = dependency_instances(self.state, id);
        if self.state.instance(current).row.requires != dependencies && self.holds_still(id) {
            return;
        }
        self.set_requires(current, dependencies);
        self.mark_along(current, false);
        self.clear_trouble(Subject::Resource(id));
        let resource = self.state.resource_mut(id);
        resource.settled = true;
        if resource.row.replacing.take().is_some() {
            self.touch_resource(id);
        }
        if self.state.resource(id).put_back().is_none() {
            self.set_predecessor(id, None);
        }
        self.pass_hooks(id);
        self.begin_notifying(id);
    }
}

/// The current instances of all direct dependencies, sorted.
pub(crate) fn dependency_instances(state: &State, id: ResourceId) -> Box<[InstanceId]> {
    let requires = &state.resource(id).row.requires;
    let mut dependencies: Vec<InstanceId> = requires
        .iter()
        .filter_map(|required| state.resource(*required).current)
        .collect();
    dependencies.sort();
    dependencies.into()
}

/// The fingerprint that the resource should have. Meaningful once all that it requires is settled.
pub(crate) fn desired_fingerprint(state: &State, id: ResourceId) -> Option<Digest> {
    let resource = state.resource(id);
    let definition = resource.definition()?;
    let stack = state.stack(resource.row.stack);
    let references = &state.catalogue.definition(definition).references;
    Some(fingerprint_with(
        definition,
        references,
        |name, attribute| {
            let required = state.resource(*stack.names.get(name)?);
            state.instance(required.current?).row.output(attribute)
        },
    ))
}

/// Whether a resource is as declared. The instances of its dependencies are not compared: they are noted when it settles.
fn as_desired(state: &State, id: ResourceId) -> bool {
    let resource = state.resource(id);
    let Some(current) = resource.current else {
        return false;
    };
    let row = &state.instance(current).row;
    resource.unsettled == 0
        && row.observed == Observed::Present { healthy: true }
        && row.flight().is_none()
        && state.wanted(current)
        && row.fingerprint.is_some()
        && row.fingerprint == desired_fingerprint(state, id)
}
