//! Applies the results of background drift checks. A result is discarded as stale if the instance
//! has had an assignment since the read began.

use crate::command::ObserveItem;
use crate::context::ApplyContext;
use crate::outcome::Outcome;

impl ApplyContext<'_> {
    pub(crate) fn observe(&mut self, items: &[ObserveItem]) -> Outcome {
        let mut accepted = Vec::with_capacity(items.len());
        for item in items {
            let fresh = self
                .state
                .instances
                .get(&item.instance)
                .is_some_and(|instance| {
                    let row = &instance.row;
                    row.last_change == item.last_change
                        && row.assignment.is_none()
                        && row.is_present()
                });
            accepted.push(fresh && self.apply_observation(item.instance, &item.observation));
            self.apply_rules();
        }
        Outcome::Observed(accepted)
    }
}
