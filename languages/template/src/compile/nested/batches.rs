//! The order in which members of a group are made and changed: so many at a time, and a pause after each batch. As in Heat, that holds for
//! what a change of their definition does to those that there are; a group that only grows or shrinks does so at once.

use std::ops::Range;

use anneal_definition::body::{self, Beside};
use anneal_definition::nested::KEPT;
use anneal_definition::value::{Entries, Value};
use anneal_definition::{CompiledResource, Fragment, ParameterValues};
use serde_json::{Value as Json, json};
use sha2::{Digest as _, Sha256};

use super::group::{Found, Member};
use super::join;

/// Under which a group keeps how its members became what they are. Null: they were so before anybody here knew of them.
pub(super) const ROLLED: &str = "rolled";

/// How the members of a group become what they are to be.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Batches {
    /// So many at a time; none: all.
    at_a_time: Option<usize>,
    /// How many members there were when it began. Later ones wait for nobody. None: it is so for all.
    members: Option<usize>,
    /// Seconds after each batch.
    pause: f64,
    /// What tells this time from the one before.
    round: String,
}

/// What a member waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum After {
    /// The member at this place.
    Member(usize),
    /// The pause before this batch.
    Pause(usize),
}

impl Batches {
    /// Each waits for the one before.
    pub(super) fn one_by_one() -> Self {
        Self {
            at_a_time: Some(1),
            ..Self::default()
        }
    }

    /// Those of a group whose members are to be this. `policy`: how it is to be done if that is new. Notes in `kept` what the next revision
    /// has to know.
    pub(super) fn of(
        member: &Member,
        count: usize,
        policy: &Json,
        before: Option<&Json>,
        kept: &mut Json,
    ) -> Self {
        let last = before.map(|before| before.get(ROLLED));
        let round = digest(member);
        let rolled = match last {
            Some(Some(last)) if last["round"] == *round => last.clone(),
            Some(Some(Json::Null)) => json!({ "round": round }),
            // It was made before anything was noted of this.
            Some(None) if at_a_time(policy, count).is_none() => return Self::default(),
            _ => json!({
                "round": round,
                "members": count,
                "at_a_time": at_a_time(policy, count),
                "pause": policy.get("pause_time").and_then(Json::as_f64).unwrap_or(0.0),
            }),
        };
        let number = |name: &str| rolled[name].as_u64().map(|number| number as usize);
        let batches = Self {
            at_a_time: number("at_a_time"),
            members: number("members"),
            pause: rolled["pause"].as_f64().unwrap_or(0.0),
            round,
        };
        kept[ROLLED] = rolled;
        batches
    }

    /// What the member at this place waits for.
    pub(super) fn before(&self, index: usize) -> Option<After> {
        let together = self.at_a_time?;
        let earlier = index.checked_sub(together)?;
        if self.members.is_some_and(|members| index >= members) {
            return None;
        }
        Some(match self.pause > 0.0 {
            true => After::Pause(index / together),
            false => After::Member(earlier),
        })
    }

    /// Whether a batch begins with the member at this place.
    pub(super) fn begins(&self, index: usize) -> bool {
        self.at_a_time
            .is_some_and(|together| index.is_multiple_of(together))
    }

    /// The batch that ends before this place.
    pub(super) fn ended_before(&self, index: usize) -> Range<usize> {
        index.saturating_sub(self.at_a_time.unwrap_or(index))..index
    }

    /// The resource that is a pause. It is there as soon as so much time has passed since the members before it are there; and as it says for
    /// which round it is, that is so in each of them.
    pub(super) fn pause(&self, name: String, ended: Vec<String>) -> CompiledResource {
        let seconds = Value::from_json(&self.pause.into());
        let beside = [
            ("pause".to_owned(), seconds),
            ("round".to_owned(), Value::Text(self.round.clone())),
        ];
        CompiledResource {
            name,
            fragment: Fragment {
                text: "{}".to_owned(),
                ..Fragment::default()
            },
            definition: Some(join::giving(Entries::new(), beside.into(), ended)),
        }
    }
}

fn digest(member: &Member) -> String {
    let said = [
        ("type".to_owned(), Value::Text(member.type_name.clone())),
        (
            "properties".to_owned(),
            Value::Map(member.properties.clone()),
        ),
        ("metadata".to_owned(), member.metadata.clone()),
    ];
    let bytes = body::encode_resource("", &said.into(), Beside::default());
    let digest = Sha256::digest(&bytes);
    digest[..8]
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

/// How many milliseconds of pauses the groups of a stack come to that were not under way before, one beside the other.
pub fn longest_pause_ms(values: &ParameterValues, before: &ParameterValues) -> u64 {
    let groups = values.iter().filter(|(name, _)| name.starts_with(KEPT));
    let pauses = groups.filter_map(|(name, kept)| {
        let rolled = kept.value.get(ROLLED)?;
        if before.get(name).and_then(|before| before.value.get(ROLLED)) == Some(rolled) {
            return None;
        }
        let together = rolled["at_a_time"].as_u64()?.max(1);
        let batches = rolled["members"].as_u64()?.div_ceil(together);
        let seconds = rolled["pause"].as_f64()? * batches.saturating_sub(1) as f64;
        Some((seconds * 1000.0) as u64)
    });
    pauses.max().unwrap_or(0)
}

/// Whether a policy says nothing that is unknown.
pub(super) fn check_policy(policy: &Json, property: &'static str, known: &[&str]) -> Found<()> {
    for (name, said) in policy.as_object().into_iter().flatten() {
        if !known.contains(&name.as_str()) {
            return Err((
                property,
                format!("there is no {name:?} here, but {}", known.join(", ")).into(),
            ));
        }
        check_batch(said, property)?;
    }
    Ok(())
}

pub(super) fn check_batch(batch: &Json, property: &'static str) -> Found<()> {
    const KNOWN: [&str; 3] = ["max_batch_size", "min_in_service", "pause_time"];
    for (name, said) in batch.as_object().into_iter().flatten() {
        if !KNOWN.contains(&name.as_str()) {
            let known = KNOWN.join(", ");
            return Err((
                property,
                format!("there is no {name:?} here, but {known}").into(),
            ));
        }
        if !said.is_null() && !said.as_f64().is_some_and(|number| number >= 0.0) {
            return Err((
                property,
                format!("{name} must be a number from 0 on, not {said}").into(),
            ));
        }
    }
    Ok(())
}

/// How many members may be made or changed at a time: no more than the batch, and so many stay in service.
fn at_a_time(policy: &Json, count: usize) -> Option<usize> {
    let number = |name: &str| policy.get(name)?.as_u64().map(|number| number as usize);
    let most = number("max_batch_size");
    let stay = number("min_in_service").unwrap_or(0);
    let pauses = policy.get("pause_time").and_then(Json::as_f64);
    if most.is_none() && stay == 0 && pauses.unwrap_or(0.0) == 0.0 {
        return None;
    }
    let room = count.saturating_sub(stay).max(1);
    Some(most.unwrap_or(1).max(1).min(room))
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
    fn so_many_are_changed_at_a_time_that_enough_stay_in_service() {
        let policy = json!({ "max_batch_size": 3, "min_in_service": 4 });
        assert_eq!(at_a_time(&policy, 10), Some(3));
        assert_eq!(at_a_time(&policy, 5), Some(1));
        assert_eq!(at_a_time(&json!({ "pause_time": 1 }), 5), Some(1));
        assert_eq!(at_a_time(&json!({}), 5), None);
    }

    #[test]
    fn a_pause_comes_with_another_definition_and_not_with_another_size() {
        let policy = json!({ "max_batch_size": 2, "pause_time": 3 });
        let roll = |value, count, before: Option<&Json>| {
            let mut kept = json!({});
            let batches = Batches::of(&member(value), count, &policy, before, &mut kept);
            let order: Vec<_> = (0..count).map(|index| batches.before(index)).collect();
            (order, kept)
        };
        let in_batches = [None, None, Some(After::Pause(1)), Some(After::Pause(1))];
        let (order, first) = roll(1, 4, None);
        assert_eq!(order, in_batches);
        let (order, larger) = roll(1, 6, Some(&first));
        assert_eq!(order[..4], in_batches);
        assert_eq!(order[4..], [None, None]);
        assert_eq!(larger, first);
        let (order, changed) = roll(2, 6, Some(&larger));
        assert_eq!(order[5], Some(After::Pause(2)));
        assert_ne!(changed, first);

        let kept = |rolled: &Json| {
            let value = crate::ParameterValue {
                value: rolled.clone(),
                hidden: true,
                given: false,
            };
            ParameterValues::from([("$group.g".to_owned(), value)])
        };
        let (first, changed) = (kept(&first), kept(&changed));
        assert_eq!(longest_pause_ms(&changed, &first), 6000);
        assert_eq!(longest_pause_ms(&changed, &changed), 0);
    }

    #[test]
    fn a_group_from_before_is_left_alone_until_it_has_a_policy() {
        let mut kept = json!({});
        let batches = Batches::of(&member(1), 4, &Json::Null, Some(&json!({})), &mut kept);
        assert_eq!((batches, kept), (Batches::default(), json!({})));
    }
}
