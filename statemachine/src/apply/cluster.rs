//! Commands for cluster-wide settings, the feature level, member ids and deadlines.

use crate::command::Settings;
use crate::context::ApplyContext;
use crate::id::{InstanceId, RequestId, RetrySubject, StackId};
use crate::level::Feature;
use crate::outcome::{Outcome, Rejection};
use crate::row::{Action, InstanceRow, ObservedState};

impl ApplyContext<'_> {
    pub(crate) fn set_settings(&mut self, settings: Settings) -> Outcome {
        self.state.cluster.settings = settings;
        self.touch_cluster();
        Outcome::Accepted
    }

    pub(crate) fn raise_feature_level(&mut self, level: u32) -> Outcome {
        let current = self.state.cluster.feature_level;
        if level < current {
            return Outcome::Rejected(Rejection::FeatureLevelShrinks { present: current });
        }
        self.state.cluster.feature_level = level;
        self.touch_cluster();
        let is_new = |feature: Feature| (current + 1..=level).contains(&feature.since());
        if is_new(Feature::RetryAfterFailure) {
            self.wake_failed();
        }
        if is_new(Feature::DeclinedCallsHaveNoEffect) {
            self.end_declined_calls();
        }
        if is_new(Feature::Permits) {
            self.convert_consent();
        }
        if is_new(Feature::NeededNamesAreFreed) {
            let holders: Vec<_> = self.state.blocked.iter().map(|(id, _)| *id).collect();
            for holder in holders {
                self.wake_holder(holder);
            }
        }
        Outcome::Accepted
    }

    /// Queues all failing resources for re-evaluation. Called when the cluster's feature level is
    /// raised, because the newly enabled rules may allow a retry.
    fn wake_failed(&mut self) {
        let stacks = self.state.stacks.values();
        let subjects: Vec<RetrySubject> = stacks
            .flat_map(|stack| stack.retrying.iter().copied())
            .collect();
        for subject in subjects {
            let owner = match subject {
                RetrySubject::Resource(id) => id,
                RetrySubject::Instance(id) => self.state.instance(id).row.resource,
            };
            self.enqueue(owner);
        }
    }

    /// Shortens the call deadlines that an earlier release stored for `Unknown` instances.
    ///
    /// An `Unknown` instance waits until its last provider call can no longer take effect. Earlier
    /// releases waited up to an hour, even if the engine never made the call. This method reduces
    /// the wait to a short grace period.
    fn end_declined_calls(&mut self) {
        let deadline_ms = self.late_effect_deadline_ms();
        let waits = |row: &InstanceRow| {
            let effect = row.effect.as_ref();
            // Shorten the deadline even if a probe is running. If that probe finds no object, the
            // instance resumes waiting for the deadline.
            let flight = row.in_flight();
            let is_idle_or_probing = flight.is_none_or(|flight| flight.action == Action::Probe);
            row.observed == ObservedState::Unknown
                && is_idle_or_probing
                && effect.is_some_and(|effect| effect.not_after_ms > deadline_ms)
        };
        let instances = self.state.instances.iter();
        let waiting: Vec<InstanceId> = instances
            .filter(|(_, instance)| waits(&instance.row))
            .map(|(id, _)| id)
            .collect();
        for id in waiting {
            self.edit(id, |row| {
                if let Some(effect) = &mut row.effect {
                    effect.not_after_ms = deadline_ms;
                }
            });
        }
    }

    pub(crate) fn allocate_member(&mut self) -> Outcome {
        self.state.cluster.last_member += 1;
        self.touch_cluster();
        Outcome::Member(self.state.cluster.last_member)
    }

    /// Handles expired deadlines. Stack operations that have run too long time out. Changes that
    /// were uploaded in parts but not committed in time are dropped.
    pub(crate) fn fire_deadlines(&mut self) -> Outcome {
        let now_ms = self.stamp.state_ms;
        let passed = |id: &StackId| {
            let at_ms = self.state.stack(*id).row.times_out_ms();
            at_ms.is_some_and(|at_ms| at_ms <= now_ms)
        };
        let stacks: Vec<StackId> = self.state.timed.iter().copied().filter(passed).collect();
        let stages: Vec<RequestId> = self
            .state
            .stages
            .iter()
            .filter(|(_, stage)| stage.row.expires_ms.is_some_and(|at_ms| at_ms <= now_ms))
            .map(|(id, _)| *id)
            .collect();
        let count = (stacks.len() + stages.len()) as u64;
        for id in stacks {
            self.time_out(id);
        }
        for id in stages {
            self.drop_staged(id, self.items_per_entry());
        }
        Outcome::Fired { count }
    }
}
