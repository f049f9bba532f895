//! Chooses the members of an `AutoScalingGroup`. Members are numbered in order of creation, and a
//! number is not used twice.

use std::collections::BTreeSet;

use anneal_definition::nested::{GROUP_COOLDOWN, LAST_SCALING, MemberHealth, SCALED_MS, SCALED_TO};
use serde_json::{Map, Value as Json, json};

use super::{Before, Found, Given, Kept, Member, Members, check_count};
use crate::compile::nested::batches::{Batches, check_batch};
use anneal_definition::ProblemCode;

/// The key of the member numbers. Absent if they are the `size` numbers from `first` on.
const MEMBERS: &str = "members";
/// The key of the next unused number. Absent if that is `first + size`.
const NEXT: &str = "next";

/// The numbers of a group's members.
struct Numbers {
    /// In ascending order, which is the order of age.
    members: Vec<u64>,
    next: u64,
}

impl Numbers {
    fn read(kept: &Kept<'_>) -> Self {
        let first = kept.number("first").unwrap_or(0);
        let end = first + kept.number("size").unwrap_or(0);
        let members = match kept.0.and_then(|kept| kept.get(MEMBERS)?.as_array()) {
            Some(listed) => listed.iter().filter_map(Json::as_u64).collect(),
            None => (first..end).collect(),
        };
        let next = kept.number(NEXT).unwrap_or(end);
        Self { members, next }
    }

    fn first(&self) -> u64 {
        self.members.first().copied().unwrap_or(self.next)
    }

    fn has_gaps(&self) -> bool {
        self.members.windows(2).any(|pair| pair[1] != pair[0] + 1)
    }

    fn resize(&mut self, size: usize, before: &Before<'_>) -> Found<()> {
        let allows_gaps = before.deployed.is_none_or(|stack| stack.allows_gaps());
        if size < self.members.len() {
            self.shrink(size, before);
        }
        if !allows_gaps && let Some(last) = self.members.last() {
            self.next = last + 1;
        }
        while self.members.len() < size {
            self.members.push(self.next);
            self.next += 1;
        }
        if !allows_gaps && self.has_gaps() {
            let message = "the unhealthy members cannot be removed first at the cluster's \
                           feature level; run `anneal cluster upgrade`, then try again";
            return Err(("", message.into()));
        }
        Ok(())
    }

    /// Removes the least healthy members, and the oldest among equally healthy ones.
    fn shrink(&mut self, size: usize, before: &Before<'_>) {
        let health = before.deployed.map(|stack| stack.health(before.path));
        let health = health.unwrap_or_default();
        let mut by_priority = self.members.clone();
        by_priority.sort_by_cached_key(|number| {
            let found = health.get(&number.to_string()).copied();
            (found.unwrap_or(MemberHealth::Healthy), *number)
        });
        let survivors: BTreeSet<u64> = by_priority.into_iter().rev().take(size).collect();
        self.members = survivors.into_iter().collect();
    }

    /// Writes only what `first` and `size` do not imply, so that the stored bytes of a group with
    /// consecutive numbers are the same in every release.
    fn write(&self, kept: &mut Json) {
        if self.has_gaps() {
            kept[MEMBERS] = json!(self.members);
        }
        if self.next != self.first() + self.members.len() as u64 {
            kept[NEXT] = self.next.into();
        }
    }
}

/// Adds to `kept` the state of an exported group whose members have these ascending `numbers`.
pub(super) fn adopt(numbers: Vec<u64>, kept: &mut Json) {
    let numbers = Numbers {
        next: numbers.last().map_or(0, |last| last + 1),
        members: numbers,
    };
    kept[SCALED_TO] = numbers.members.len().into();
    kept["size"] = numbers.members.len().into();
    kept["first"] = numbers.first().into();
    numbers.write(kept);
}

pub(super) fn members(given: &Given<'_>, before: &Before<'_>) -> Found<Members> {
    let (min, max) = (given.size("min_size")?, given.size("max_size")?);
    let (min, max) = (min.unwrap_or(0), max.unwrap_or(usize::MAX));
    if min > max {
        let message = ProblemCode::MinSizeAboveMaxSize.message("it is more than `max_size`");
        return Err(("min_size", message));
    }
    let wanted = given.size("desired_capacity")?;
    if wanted.is_some_and(|wanted| !(min..=max).contains(&wanted)) {
        let message = format!("must be from `min_size` to `max_size`: from {min} to {max}");
        let message = ProblemCode::DesiredCapacityOutOfRange.message(message);
        return Err((
            "desired_capacity",
            message.with("min", min).with("max", max),
        ));
    }
    let member = given.resource("resource")?;
    let kept = Kept(before.kept);
    let asked = requested_size(&kept, wanted).unwrap_or(min);
    let is_new_request = kept.number(SCALED_TO).is_some()
        || wanted.is_some_and(|wanted| Some(wanted as u64) != kept.number("wanted"));
    // Members that a higher `min_size` added stay when it is lowered again, as in Heat.
    let size = match kept.number("size") {
        Some(present) if !is_new_request => asked.max(present as usize),
        _ => asked,
    };
    let size = size.clamp(min, max);
    check_count("min_size", size, before)?;
    let mut numbers = Numbers::read(&kept);
    numbers.resize(size, before)?;
    let updates = given.known("rolling_updates")?.unwrap_or_default();
    check_batch(&updates, "rolling_updates")?;
    let mut now = json!({
        "asked": asked, "first": numbers.first(), "size": size, "min": min, "max": max,
        "wanted": wanted, SCALED_MS: kept.number(SCALED_MS),
    });
    // A new group creates all members at once.
    let updates = before.kept.map_or(Json::Null, |_| updates);
    let batches = Batches::of(&member, size, &updates, before.kept, &mut now);
    numbers.write(&mut now);
    if let Some(last) = before.kept.and_then(|kept| kept.get(LAST_SCALING)) {
        now[LAST_SCALING] = last.clone();
        if kept.number(SCALED_TO).is_some() {
            now[LAST_SCALING][GROUP_COOLDOWN] = given.known("cooldown")?.unwrap_or_default();
        }
    }
    let numbered = |number: &u64| Member {
        name: number.to_string(),
        ..member.clone()
    };
    Ok(Members {
        members: numbers.members.iter().map(numbered).collect(),
        kept: now,
        batches,
        ..Members::default()
    })
}

/// Returns the size that a policy set, until `desired_capacity` changes.
fn requested_size(kept: &Kept<'_>, desired: Option<usize>) -> Option<usize> {
    let number = |name: &str| kept.number(name).map(|number| number as usize);
    match number(SCALED_TO) {
        Some(size) => Some(size),
        None if desired != number("wanted") => desired.or(number("asked")),
        None => number("asked").or(desired),
    }
}

/// Copies into a group's `earlier` state the parts of its `present` state that a rollback must not
/// undo: the used member numbers and the running cooldown.
pub(in crate::compile::nested) fn keep_across_rollback(
    earlier: &mut Map<String, Json>,
    present: &Json,
) {
    let Some(scaled_ms) = present.get(SCALED_MS) else {
        return;
    };
    earlier.insert(SCALED_MS.to_owned(), scaled_ms.clone());
    let restored = Json::Object(earlier.clone());
    let next = Numbers::read(&Kept(Some(present))).next;
    if next > Numbers::read(&Kept(Some(&restored))).next {
        // Keep the key order that `members` writes, because stored values are compared as bytes.
        let last = earlier.shift_remove(LAST_SCALING);
        earlier.insert(NEXT.to_owned(), next.into());
        if restored["size"] == 0 {
            earlier.insert("first".to_owned(), next.into());
            earlier.shift_remove(NEXT);
        }
        earlier.extend(last.map(|last| (LAST_SCALING.to_owned(), last)));
    }
    if let Some(last) = present.get(LAST_SCALING) {
        earlier.insert(LAST_SCALING.to_owned(), last.clone());
    }
}
