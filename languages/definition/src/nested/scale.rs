//! The part of an `AutoScalingGroup`'s stored state that scaling policies read and write.

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json, json};

use super::GROUP_STATE_PREFIX;
use crate::definition::ParameterValues;

/// The key in a group's stored state that holds the size requested by a scaling policy. The next
/// compilation resizes the group and drops the key.
pub const SCALED_TO: &str = "scaled_to";
/// The JSON key under which a scaling group's stored state holds the time of its last resize
/// signal, [`Scale::scaled_ms`].
pub const SCALED_MS: &str = "scaled_ms";
/// The state key for the [`LastScaling`] record.
pub const LAST_SCALING: &str = "last_scaling";
/// The JSON key under which a group's stored state holds [`LastScaling::group_cooldown`].
pub const GROUP_COOLDOWN: &str = "group_cooldown";
/// The key in a group's stored state that holds the cooldown after a create or update, in seconds
/// (see [`declared_cooldown`]). Omitted if the duration is 0.
pub const COOLDOWN: &str = "cooldown";
/// The key under which a group's stored state counts how often the group was replaced (see
/// [`generation`]). Omitted if the count is zero.
pub const GENERATION: &str = "generation";

/// Returns the duration of the cooldown that follows a create or update of `group`, in seconds.
pub fn declared_cooldown(values: &ParameterValues, group: &str) -> u64 {
    number_or_zero(values, group, COOLDOWN)
}

/// Returns how many times `group` has been replaced.
pub fn generation(values: &ParameterValues, group: &str) -> u64 {
    number_or_zero(values, group, GENERATION)
}

fn number_or_zero(values: &ParameterValues, group: &str, key: &str) -> u64 {
    let state = values.get(&format!("{GROUP_STATE_PREFIX}{group}"));
    state.and_then(|it| it.value[key].as_u64()).unwrap_or(0)
}

/// The size and bounds of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scale {
    /// The group's target size: the size that a scaling policy has requested, if any, and otherwise
    /// the current number of members.
    pub size: u64,
    /// The group's `min_size`.
    pub min: u64,
    /// The group's `max_size`.
    pub max: u64,
    /// Arrival time of the last signal that changed the size, in milliseconds since the Unix epoch.
    pub scaled_ms: Option<u64>,
}

impl Scale {
    /// Reads the size and bounds of `group`. Returns `None` if it is not an `AutoScalingGroup`.
    pub fn of(values: &ParameterValues, group: &str) -> Option<Self> {
        let state = &values.get(&format!("{GROUP_STATE_PREFIX}{group}"))?.value;
        let number = |name: &str| state.get(name).and_then(Json::as_u64);
        Some(Self {
            size: number(SCALED_TO).or(number("size"))?,
            min: number("min")?,
            max: number("max")?,
            scaled_ms: number(SCALED_MS),
        })
    }

    /// Requests that `group` be resized to `self.size`. The request is stored in the stack's
    /// parameters, `values`, and takes effect when the stack is next compiled.
    pub fn put(self, values: &mut ParameterValues, group: &str) {
        if let Some(state) = state_mut(values, group) {
            state.insert(SCALED_TO.to_owned(), self.size.into());
            state.insert(SCALED_MS.to_owned(), self.scaled_ms.into());
        }
    }
}

/// A record of the last time a scaling policy resized the group.
///
/// Signals that arrive during a cooldown are ignored, but stay stored and may be examined again.
/// The record therefore keeps the cooldowns that applied at the resize. Otherwise, shortening a
/// cooldown in the template could activate an old signal.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LastScaling {
    /// The policy that was signalled.
    pub policy: String,
    /// The Raft log index of the signal that triggered the resize.
    pub index: u64,
    /// The revision that resized the group.
    pub revision: u64,
    /// The `cooldown` in seconds, by policy. Policies that set no cooldown are omitted.
    pub policy_cooldowns: BTreeMap<String, f64>,
    /// The `cooldown` property of the group itself, as opposed to that of a scaling policy, in
    /// seconds. The compiler fills in this field when it resizes the group.
    pub group_cooldown: f64,
}

impl LastScaling {
    /// Reads the last resize of `group`. Returns `None` if none is recorded.
    pub fn of(values: &ParameterValues, group: &str) -> Option<Self> {
        let state = &values.get(&format!("{GROUP_STATE_PREFIX}{group}"))?.value;
        let last = state.get(LAST_SCALING)?;
        let cooldowns = last["policy_cooldowns"].as_object()?.iter();
        Some(Self {
            policy: last["policy"].as_str()?.to_owned(),
            index: last["index"].as_u64()?,
            revision: last["revision"].as_u64()?,
            policy_cooldowns: cooldowns
                .filter_map(|(policy, seconds)| Some((policy.clone(), seconds.as_f64()?)))
                .collect(),
            group_cooldown: last[GROUP_COOLDOWN].as_f64().unwrap_or(0.0),
        })
    }

    /// Records `self` as the most recent resize of `group`. The group's state is stored in
    /// `values`, the stack's parameters.
    pub fn put(&self, values: &mut ParameterValues, group: &str) {
        let last = json!({
            "policy": self.policy, "index": self.index, "revision": self.revision,
            "policy_cooldowns": self.policy_cooldowns, GROUP_COOLDOWN: self.group_cooldown,
        });
        if let Some(state) = state_mut(values, group) {
            state.insert(LAST_SCALING.to_owned(), last);
        }
    }

    /// Returns the number of seconds after this resize during which `policy` ignores signals.
    ///
    /// The resize may have been triggered by a different policy, `self.policy`. The longer of the
    /// two policies' cooldowns applies.
    pub fn cooldown_of(&self, policy: &str) -> f64 {
        let of = |policy: &str| {
            let own = self.policy_cooldowns.get(policy);
            own.copied().unwrap_or(self.group_cooldown)
        };
        of(&self.policy).max(of(policy))
    }
}

fn state_mut<'v>(
    values: &'v mut ParameterValues,
    group: &str,
) -> Option<&'v mut Map<String, Json>> {
    let state = values.get_mut(&format!("{GROUP_STATE_PREFIX}{group}"))?;
    state.value.as_object_mut()
}
