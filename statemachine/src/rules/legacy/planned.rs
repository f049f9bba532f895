//! Applies a Terraform plan in the form that feature level 2 uses.

use crate::command::PlannedActions;
use crate::context::ApplyContext;
use crate::id::{InstanceId, StackId};
use crate::level::Feature;
use crate::permit::{Evidence, Permit};
use crate::row::ReportedDrift;

impl ApplyContext<'_> {
    /// Applies the explicit actions listed in a reviewed plan, such as tainting an instance or
    /// removing it from the state. Actions on instances that no longer exist are ignored.
    pub(crate) fn apply_planned_actions(&mut self, stack: StackId, actions: &PlannedActions) {
        self.edit_stack(stack).consent.planned_at = self.index;
        if let Some(host) = &actions.host {
            self.move_to_host(stack, host);
        }
        self.wake_cascades(stack);
        // Track the instances whose deletion the plan cancels. `State::wanted` cannot identify them
        // yet, because their resource definitions are applied only after this method returns.
        let mut restored = Vec::new();
        if self.state.has(Feature::Configurations) {
            self.set_plan(stack, &actions.order, &actions.skip);
            restored = self.present_instances(stack, &actions.restore);
            restored.retain(|id| self.cancel_deletion(*id));
        }
        let is_restored = |id| restored.binary_search(&id).is_ok();
        self.cancel_planned_replacements(stack);
        for id in self.present_instances(stack, &actions.forget) {
            self.track_drift(id, false);
            self.retain_instance(Permit::to_forget(self.state, id, Evidence::Requested));
        }
        for id in self.present_instances(stack, &actions.vanished) {
            self.repair_drift(id, ReportedDrift::Vanished);
        }
        for id in self.present_instances(stack, &actions.update) {
            if self.state.wanted(id) || is_restored(id) {
                self.release_hold(id);
                self.edit(id, |row| row.fingerprint = None);
            }
        }
        for id in actions.destroy.iter().chain(&actions.replace) {
            if self.belongs_to(*id, stack) {
                self.approve_destruction(*id);
                self.release_hold(*id);
            }
        }
        for id in self.present_instances(stack, &actions.replace) {
            if self.state.wanted_unless_cascaded(id) || is_restored(id) {
                self.schedule_replacement(id);
            }
        }
        for id in self.present_instances(stack, &actions.taint) {
            if self.state.wanted_unless_cascaded(id) || is_restored(id) {
                self.edit_metadata(id, |row| {
                    row.consent.extras.edit(|extras| extras.approved_at = 0);
                });
                self.schedule_replacement(id);
            } else {
                self.approve_destruction(id);
            }
        }
    }

    fn present_instances(&self, stack: StackId, ids: &[InstanceId]) -> Vec<InstanceId> {
        let is_present = |id: &InstanceId| {
            self.belongs_to(*id, stack) && self.state.instance(*id).row.is_present()
        };
        let mut present: Vec<InstanceId> = ids.iter().copied().filter(is_present).collect();
        present.sort();
        present.dedup();
        present
    }
}
