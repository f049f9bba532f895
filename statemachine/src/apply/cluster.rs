//! Commands for cluster-wide settings, the feature level, member ids and deadlines.

use crate::command::Settings;
use crate::context::ApplyContext;
use crate::id::{RequestId, StackId};
use crate::outcome::{Outcome, Rejection};
use crate::rules::legacy;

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
        legacy::upgrade(self, current);
        Outcome::Accepted
    }

    pub(crate) fn allocate_member(&mut self) -> Outcome {
        self.state.cluster.last_member += 1;
        self.touch_cluster();
        Outcome::Member(self.state.cluster.last_member)
    }

    /// Handles expired deadlines. Stack operations that have run too long time out. Changes that
    /// were uploaded in parts but not committed in time are dropped. Lost hosts are taken over.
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
        self.fire_takeovers();
        Outcome::Fired { count }
    }
}
