//! Makes a rollback follow the batches of the rolling update that it undoes.
//!
//! A front end compiles batches into `depends_on` entries and pause resources. A rollback restores
//! the resources of an earlier revision, which has no batches if the group was created at once.

use serde_json::Value as Json;

use super::GROUP_STATE_PREFIX;
use crate::definition::ParameterValues;

/// The key of the last rollout's record in a group's stored state.
pub const ROLLOUT: &str = "rolled";
/// The key in a rollout's record that holds the digest of the member definition.
const ROUND: &str = "round";
/// The key in a rollout's record that holds the batch size, which is null without batches.
const BATCH_SIZE: &str = "at_a_time";
/// The keys in a rollout's record that determine the batches.
const BATCH_KEYS: [&str; 3] = ["members", BATCH_SIZE, "pause"];

/// The rolling updates that a rollback undoes.
#[derive(Debug, Default)]
pub struct UndoneRollouts(Vec<UndoneRollout>);

#[derive(Debug)]
struct UndoneRollout {
    /// The group's name, followed by `/`.
    prefix: String,
    present_round: String,
    restored_round: String,
}

impl UndoneRollouts {
    /// Finds the groups whose member definition was rolled out in batches since the revision with
    /// the parameters `restored`. Copies the batch settings from `present` to `restored`, so that
    /// later compilations produce the same batches.
    pub fn find(restored: &mut ParameterValues, present: &ParameterValues) -> Self {
        let undone = present.iter().filter_map(|(name, state)| {
            let group = name.strip_prefix(GROUP_STATE_PREFIX)?;
            let now = state.value.get(ROLLOUT)?;
            let earlier = restored.get_mut(name)?.value.get_mut(ROLLOUT)?;
            let round = |record: &Json| Some(record.get(ROUND)?.as_str()?.to_owned());
            let (present_round, restored_round) = (round(now)?, round(earlier)?);
            if present_round == restored_round || now[BATCH_SIZE].is_null() {
                return None;
            }
            for key in BATCH_KEYS {
                earlier[key] = now[key].clone();
            }
            Some(UndoneRollout {
                prefix: format!("{group}/"),
                present_round,
                restored_round,
            })
        });
        Self(undone.collect())
    }

    /// Returns whether the rollback undoes no rolling update.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether `resource` is a pause between two batches.
    pub fn is_pause(&self, resource: &str) -> bool {
        self.0.iter().any(|rollout| rollout.has_pause(resource))
    }

    /// Returns whether `resource` depends on `dependency` in order to wait for its batch. Such a
    /// dependency is a pause, or another member of the same group.
    pub fn is_batch_dependency(&self, resource: &str, dependency: &str) -> bool {
        self.0.iter().any(|rollout| {
            let inside = resource.strip_prefix(&rollout.prefix);
            let member = inside.and_then(|inside| inside.split('/').next());
            let other = dependency.strip_prefix(&rollout.prefix);
            let (Some(member), Some(other)) = (member, other) else {
                return false;
            };
            // The names of generated resources have an empty segment, as in `group//pause1`.
            let is_batched = !member.is_empty() || rollout.has_pause(resource);
            let is_other_member = other != member && !other.contains('/');
            is_batched && (is_other_member || rollout.has_pause(dependency))
        })
    }

    /// Returns the body with which the pause `resource` waits again during the rollback. `body` is
    /// the present body, which contains the digest of the member definition.
    pub fn restart_pause(&self, resource: &str, body: &[u8]) -> Vec<u8> {
        let Some(rollout) = self.0.iter().find(|rollout| rollout.has_pause(resource)) else {
            return body.to_vec();
        };
        let body = String::from_utf8_lossy(body);
        body.replace(&rollout.present_round, &rollout.restored_round)
            .into_bytes()
    }
}

impl UndoneRollout {
    fn has_pause(&self, resource: &str) -> bool {
        let inside = resource.strip_prefix(&self.prefix);
        inside.is_some_and(|inside| inside.starts_with("/pause"))
    }
}
