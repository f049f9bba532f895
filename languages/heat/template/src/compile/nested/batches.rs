//! Splits the creation and update of group members into batches, with an optional pause between
//! batches. As in Heat, a rolling update applies when the member definition changes. A group that
//! only grows or shrinks is resized without batching.

use std::ops::Range;

use anneal_definition::body::{self, BodyExtras};
use anneal_definition::nested::{GROUP_STATE_PREFIX, ROLLOUT_SUFFIX};
use anneal_definition::value::{Entries, Value};
use anneal_definition::{CompiledResource, Fragment, ParameterValues};
use serde_json::{Value as Json, json};
use sha2::{Digest as _, Sha256};

use super::group::{GroupResult, Member};
use super::join;

/// The key of the last rollout's record in a group's stored state. The record holds a digest of the
/// member definition, and the batch settings. For a group imported from a stack export, the record
/// is null.
pub(super) const ROLLOUT: &str = anneal_definition::nested::ROLLOUT;
/// The key in a rolling update's stored state that holds the range [`Batches::added`], as `[start,
/// end]`.
const ADDED: &str = "added";

/// The batching plan for a group's rollout.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Batches {
    /// Number of members per batch, or `None` for a single batch.
    batch_size: Option<usize>,
    /// The group's size when the rollout began. Members added later do not wait for a batch. If
    /// `None`, all members are batched.
    members: Option<usize>,
    /// Pause between batches, in seconds.
    pause: f64,
    /// Digest of the member definition. A different digest starts a new rollout.
    rollout_id: String,
    /// The range of member numbers assigned to the extra members that the rolling update creates.
    ///
    /// If `Some`, even with an empty range, removed members are deleted only after the update has
    /// finished.
    added: Option<Range<u64>>,
    /// Whether this revision starts a rolling update that leaves fewer than `min_in_service`
    /// members available.
    pub(super) falls_short: bool,
}

/// The resource that a group member waits for, so that the member is not created or updated before
/// its batch starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BatchDependency {
    /// Wait for the member at this index, which belongs to the previous batch.
    Member(usize),
    /// The pause before the batch with this index.
    Pause(usize),
}

impl Batches {
    /// Returns batches of size 1, so that each group member waits for the previous member.
    pub(super) fn sequential() -> Self {
        Self {
            batch_size: Some(1),
            ..Self::default()
        }
    }

    /// Splits a group's `count` members into batches. `member` is the definition to roll out to all
    /// of them.
    ///
    /// If the definition is new or changed, `policy` determines the batches. Otherwise, the batches
    /// are taken from the group's previous state, `before`. The result is saved in `state` for the
    /// next revision.
    pub(super) fn of(
        member: &Member,
        count: usize,
        policy: &Json,
        before: Option<&Json>,
        state: &mut Json,
    ) -> Self {
        let last = before.map(|before| before.get(ROLLOUT));
        let round = digest(member);
        let rollout = match last {
            Some(Some(last)) if last["round"] == *round => last.clone(),
            Some(Some(Json::Null)) => json!({ "round": round }),
            // The stored state has no rollout record, because an older release created the group.
            // No record is needed if the policy uses no batches, so leave the state unchanged.
            Some(None) if policy_batch_size(policy, count).is_none() => return Self::default(),
            _ => json!({
                "round": round,
                "members": count,
                // As in Heat, a policy that is present but empty (`{}`) means a batch size of 1.
                "at_a_time": policy_batch_size(policy, count).or(policy.is_object().then_some(1)),
                "pause": policy.get("pause_time").and_then(Json::as_f64).unwrap_or(0.0),
            }),
        };
        let number = |name: &str| rollout[name].as_u64().map(|number| number as usize);
        let added = rollout[ADDED][0].as_u64().zip(rollout[ADDED][1].as_u64());
        let in_service = policy["min_in_service"].as_u64().unwrap_or(0);
        let batches = Self {
            batch_size: number("at_a_time"),
            members: number("members"),
            pause: rollout["pause"].as_f64().unwrap_or(0.0),
            rollout_id: round,
            added: added.map(|(start, end)| start..end),
            falls_short: Self::is_due(member, before) && (1..=in_service).contains(&(count as u64)),
        };
        state[ROLLOUT] = rollout;
        batches
    }

    /// Returns whether a rolling update must start, because `member` differs from the definition
    /// that was last rolled out. `before` is the group's stored state.
    pub(super) fn is_due(member: &Member, before: Option<&Json>) -> bool {
        let last = before.and_then(|before| before[ROLLOUT]["round"].as_str());
        last.is_some_and(|last| last != digest(member))
    }

    /// Delays the deletion of removed members until the rolling update has finished, and records
    /// the delay in `state`. `added` holds the numbers of the new members that the update creates
    /// first.
    pub(super) fn delay_removals(&mut self, added: Range<u64>, state: &mut Json) {
        state[ROLLOUT][ADDED] = json!([added.start, added.end]);
        self.added = Some(added);
    }

    /// Returns whether member `number` is an extra member, created at the start of the rolling
    /// update.
    pub(super) fn has_added(&self, number: u64) -> bool {
        self.added.as_ref().is_some_and(|it| it.contains(&number))
    }

    /// Builds a helper resource that completes when the rolling update of `group` has finished.
    /// Removed members are deleted only after that. Returns `None` if their deletion need not wait.
    /// `members` holds the member names in update order.
    pub(super) fn marker(&self, group: &str, members: &[String]) -> Option<CompiledResource> {
        let added = self.added.as_ref()?;
        // The `round` property must change with every rollout, so that this resource is updated
        // again. `rollout_id` alone would repeat if the same member definition were rolled out
        // twice. Append a member number, because those are never reused.
        let round = format!("{}-{}", self.rollout_id, added.end);
        let end = members.len().min(self.members.unwrap_or(usize::MAX));
        // Depending on the last batch is sufficient, because that batch transitively depends on all
        // earlier members.
        let last = members[self.previous_batch(end)].iter();
        let last = last.map(|name| format!("{group}/{name}")).collect();
        let properties = [("round".to_owned(), Value::Text(round))];
        Some(helper(
            format!("{group}{ROLLOUT_SUFFIX}"),
            properties.into(),
            last,
        ))
    }

    /// Returns the dependency that holds back the member at `index` until its batch starts. This is
    /// the pause between batches, if configured, and otherwise a member of the previous batch.
    ///
    /// Returns `None` if the member is in the first batch or is not batched.
    pub(super) fn dependency_of(&self, index: usize) -> Option<BatchDependency> {
        let batch_size = self.batch_size?;
        let earlier = index.checked_sub(batch_size)?;
        if self.members.is_some_and(|members| index >= members) {
            return None;
        }
        Some(if self.pause > 0.0 {
            BatchDependency::Pause(index / batch_size)
        } else {
            BatchDependency::Member(earlier)
        })
    }

    /// Returns whether the member at `index` is the first of its batch.
    pub(super) fn starts_batch(&self, index: usize) -> bool {
        self.batch_size
            .is_some_and(|batch_size| index.is_multiple_of(batch_size))
    }

    /// Returns the member indices of the previous batch, given the first `index` of a batch.
    pub(super) fn previous_batch(&self, index: usize) -> Range<usize> {
        index.saturating_sub(self.batch_size.unwrap_or(index))..index
    }

    /// Builds the helper resource that pauses a rolling update between two batches. The resource
    /// waits for the previous batch's members (`ended`), and then for another `self.pause` seconds.
    ///
    /// The properties include the rollout id, so each new rollout updates the resource and waits
    /// again.
    pub(super) fn pause(&self, name: String, ended: Vec<String>) -> CompiledResource {
        let seconds = Value::from_json(&self.pause.into());
        let extra = [
            ("pause".to_owned(), seconds),
            ("round".to_owned(), Value::Text(self.rollout_id.clone())),
        ];
        helper(name, extra.into(), ended)
    }
}

fn helper(name: String, properties: Entries, depends_on: Vec<String>) -> CompiledResource {
    CompiledResource {
        name,
        fragment: Fragment {
            text: "{}".to_owned(),
            ..Fragment::default()
        },
        definition: Some(join::helper_definition(
            Entries::new(),
            properties,
            depends_on,
        )),
    }
}

/// Hashes a member's type, properties and metadata.
pub(super) fn digest(member: &Member) -> String {
    let fields = [
        ("type".to_owned(), Value::Text(member.type_name.clone())),
        (
            "properties".to_owned(),
            Value::Map(member.properties.clone()),
        ),
        ("metadata".to_owned(), member.metadata.clone()),
    ];
    let bytes = body::encode_resource("", &fields.into(), BodyExtras::default());
    short_digest(&bytes, 8)
}

/// Returns the first `length` bytes of the SHA-256 digest of `data`, in hexadecimal.
pub(super) fn short_digest(data: &[u8], length: usize) -> String {
    let digest = Sha256::digest(data);
    let bytes = digest[..length].iter();
    bytes.map(|byte| format!("{byte:02x}")).collect()
}

/// Returns the total pause time of the slowest new rollout, in milliseconds. A rollout is new if it
/// is recorded in `values` but not in `before`. Groups roll out concurrently, so their times are
/// not summed.
pub(crate) fn longest_pause_ms(values: &ParameterValues, before: &ParameterValues) -> u64 {
    let groups = values
        .iter()
        .filter(|(name, _)| name.starts_with(GROUP_STATE_PREFIX));
    let pauses = groups.filter_map(|(name, state)| {
        let rollout = state.value.get(ROLLOUT)?;
        if before
            .get(name)
            .and_then(|before| before.value.get(ROLLOUT))
            == Some(rollout)
        {
            return None;
        }
        let batch_size = rollout["at_a_time"].as_u64()?.max(1);
        let batches = rollout["members"].as_u64()?.div_ceil(batch_size);
        let seconds = rollout["pause"].as_f64()? * batches.saturating_sub(1) as f64;
        Some((seconds * 1000.0) as u64)
    });
    pauses.max().unwrap_or(0)
}

/// Validates an `update_policy`, and converts the numbers that are given as strings.
pub(super) fn read_policy(policy: &Json) -> GroupResult<Json> {
    const PROPERTY: &str = "update_policy";
    let mut read = json!({});
    for (name, batch) in policy.as_object().into_iter().flatten() {
        check_key(name, &["rolling_update", "batch_create"], PROPERTY)?;
        read[name] = read_batch(batch, PROPERTY)?;
    }
    Ok(read)
}

/// Validates the settings for batches, and converts the numbers that are given as strings.
pub(super) fn read_batch(batch: &Json, property: &'static str) -> GroupResult<Json> {
    const KNOWN: [&str; 3] = ["max_batch_size", "min_in_service", "pause_time"];
    let mut read = batch.clone();
    for (name, setting) in read.as_object_mut().into_iter().flatten() {
        check_key(name, &KNOWN, property)?;
        if let Some(number) = setting.as_str().and_then(parse_number) {
            *setting = number;
        }
        if !setting.is_null() && !setting.as_f64().is_some_and(|number| number >= 0.0) {
            let message = format!("{name} must be a non-negative number, not {setting}");
            return Err((property, message.into()));
        }
    }
    Ok(read)
}

fn check_key(name: &str, known: &[&str], property: &'static str) -> GroupResult<()> {
    if known.contains(&name) {
        return Ok(());
    }
    let message = format!("unknown key {name:?}; expected one of {}", known.join(", "));
    Err((property, message.into()))
}

fn parse_number(text: &str) -> Option<Json> {
    let text = text.trim();
    let fraction = || serde_json::Number::from_f64(text.parse().ok()?).map(Json::from);
    text.parse::<u64>().map(Json::from).ok().or_else(fraction)
}

/// Returns the batch size allowed by `max_batch_size` and `min_in_service`, or `None` if the policy
/// requires no batching.
fn policy_batch_size(policy: &Json, count: usize) -> Option<usize> {
    let number = |name: &str| policy.get(name)?.as_u64().map(|number| number as usize);
    let max_batch_size = number("max_batch_size");
    let min_in_service = number("min_in_service").unwrap_or(0);
    let pauses = policy.get("pause_time").and_then(Json::as_f64);
    if max_batch_size.is_none() && min_in_service == 0 && pauses.unwrap_or(0.0) == 0.0 {
        return None;
    }
    let room = count.saturating_sub(min_in_service).max(1);
    Some(max_batch_size.unwrap_or(1).max(1).min(room))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(value: u64) -> Member {
        Member {
            name: String::new(),
            type_name: "T".to_owned(),
            properties: [("value".to_owned(), Value::Number(value.into()))].into(),
            metadata: Value::Null,
        }
    }

    #[test]
    fn batch_size_respects_min_in_service() {
        let policy = json!({ "max_batch_size": 3, "min_in_service": 4 });
        assert_eq!(policy_batch_size(&policy, 10), Some(3));
        assert_eq!(policy_batch_size(&policy, 5), Some(1));
        assert_eq!(policy_batch_size(&json!({ "pause_time": 1 }), 5), Some(1));
        assert_eq!(policy_batch_size(&json!({}), 5), None);
    }

    #[test]
    fn definition_change_starts_a_rollout_but_resize_does_not() {
        let policy = json!({ "max_batch_size": 2, "pause_time": 3 });
        let roll = |value, count, before: Option<&Json>| {
            let mut state = json!({});
            let batches = Batches::of(&member(value), count, &policy, before, &mut state);
            let order: Vec<_> = (0..count)
                .map(|index| batches.dependency_of(index))
                .collect();
            (order, state)
        };
        let in_batches = [
            None,
            None,
            Some(BatchDependency::Pause(1)),
            Some(BatchDependency::Pause(1)),
        ];
        let (order, first) = roll(1, 4, None);
        assert_eq!(order, in_batches);
        let (order, larger) = roll(1, 6, Some(&first));
        assert_eq!(order[..4], in_batches);
        assert_eq!(order[4..], [None, None]);
        assert_eq!(larger, first);
        let (order, changed) = roll(2, 6, Some(&larger));
        assert_eq!(order[5], Some(BatchDependency::Pause(2)));
        assert_ne!(changed, first);

        let state = |rollout: &Json| {
            let value = crate::ParameterValue {
                value: rollout.clone(),
                hidden: true,
                given: false,
            };
            ParameterValues::from([("$group.g".to_owned(), value)])
        };
        let (first, changed) = (state(&first), state(&changed));
        assert_eq!(longest_pause_ms(&changed, &first), 6000);
        assert_eq!(longest_pause_ms(&changed, &changed), 0);
    }

    #[test]
    fn legacy_group_without_policy_keeps_its_state() {
        let mut state = json!({});
        let batches = Batches::of(&member(1), 4, &Json::Null, Some(&json!({})), &mut state);
        assert_eq!((batches, state), (Batches::default(), json!({})));
    }
}
