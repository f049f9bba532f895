//! Restarts what every submission restarts, even for an unchanged resource: hooks, `always_update`
//! and the reading of read-only resources.

use crate::command::{ConsentScope, Policy};
use crate::context::ApplyContext;
use crate::hook;
use crate::id::{ResourceId, StackId};
use crate::permit::inherit::pending_grant;
use crate::permit::{GrantUpdate, rule_set};

impl ApplyContext<'_> {
    /// Called when a user submits the stack. Makes the hooks of all resources pending again, even
    /// if an operator cleared them during an earlier change.
    pub(crate) fn resubmit_resources(&mut self, stack: StackId, consent: ConsentScope) {
        for id in Vec::from_iter(self.state.stack(stack).hooked.iter().copied()) {
            self.resubmit_resource(id, consent);
        }
    }

    pub(crate) fn resubmit_resource(&mut self, id: ResourceId, consent: ConsentScope) {
        let arming = hook::arm(self.state, id);
        self.set_planned_result(id, None);
        self.force_update_if_configured(id, consent);
        self.change_hooks(arming.change);
        if arming.forces_update {
            self.force_update(id);
        }
        if arming.unsettles {
            self.unsettle(id);
        }
    }

    /// Clears the fingerprint of an `always_update` or read-only resource to force an update.
    fn force_update_if_configured(&mut self, id: ResourceId, consent: ConsentScope) {
        let resource = self.state.resource(id);
        let is_set = |flag: fn(&Policy) -> bool| resource.policy().is_some_and(flag);
        let (always_update, read_only) = (is_set(|it| it.always_update), is_set(|it| it.read_only));
        let current = resource.current.filter(|_| always_update || read_only);
        let Some(current) = current.filter(|id| self.state.instance(*id).row.is_present()) else {
            return;
        };
        let row = &self.state.instance(current).row;
        match resource.definition() {
            None => {}
            Some(_) if !read_only => self.update_grants(GrantUpdate::Revised(
                id,
                consent,
                pending_grant(self.state, id, self.index),
            )),
            // A plan has already read the resource, and lists an update if the result has changed.
            Some(_) if rule_set(self.state).lists_every_action(consent) => return,
            // The user did not edit this read-only resource, so any new values must come from an
            // external change. Attribute them to drift, not to the user's submission.
            Some(desired) if desired == row.definition && row.fingerprint.is_some() => {
                self.update_grants(GrantUpdate::Drifted(id))
            }
            Some(_) => {}
        }
        self.force_update(id);
    }

    /// Makes the resource's object due for an update, unless an action is already running.
    pub(crate) fn force_update(&mut self, id: ResourceId) {
        let current = self.state.resource(id).current;
        if let Some(current) = current.filter(|id| self.state.instance(*id).row.is_present()) {
            self.edit(current, |row| row.fingerprint = None);
        }
    }
}
