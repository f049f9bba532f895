//! Chooses the members of an `AutoScalingGroup`. Members are numbered in order of creation, and
//! numbers are never reused.

use std::collections::BTreeSet;

use anneal_definition::nested::{
    COOLDOWN, GENERATION, GROUP_COOLDOWN, LAST_SCALING, MemberHealth, SCALED_MS, SCALED_TO,
};
use serde_json::{Map, Value as Json, json};

use super::names::{self, BY_POSITION, NAMES};
use super::{
    GroupProperties, GroupResult, MemberList, Members, PreviousGroup, StoredGroupState,
    check_count, surge,
};
use crate::compile::nested::batches::{Batches, digest, read_batch};
use anneal_definition::ProblemCode;

/// The state key for the list of member numbers. Omitted if the numbers are `first..first + size`.
const MEMBERS: &str = "members";
/// The state key for the next unused member number. Omitted if the number is `first + size`.
const NEXT: &str = "next";
/// The key under which a scaling group's stored state holds a digest of its availability zones.
/// Omitted if the zones are not known.
const ZONES: &str = "zones";

/// The sequence numbers that identify a group's members, and the next number to assign.
struct MemberNumbers {
    /// The member numbers in ascending order, so the oldest member comes first.
    members: Vec<u64>,
    next: u64,
}

impl MemberNumbers {
    fn read(state: &StoredGroupState<'_>) -> Self {
        let first = state.number("first").unwrap_or(0);
        let end = first + state.number("size").unwrap_or(0);
        let members = match state.0.and_then(|state| state.get(MEMBERS)?.as_array()) {
            Some(listed) => listed.iter().filter_map(Json::as_u64).collect(),
            None => (first..end).collect(),
        };
        let next = state.number(NEXT).unwrap_or(end);
        Self { members, next }
    }

    fn first(&self) -> u64 {
        self.members.first().copied().unwrap_or(self.next)
    }

    fn has_gaps(&self) -> bool {
        self.members.windows(2).any(|pair| pair[1] != pair[0] + 1)
    }

    /// Resizes the group to `size` members. `reused` is the maximum number of existing members to
    /// keep. New members fill the remaining places.
    fn resize(&mut self, size: usize, reused: usize, before: &PreviousGroup<'_>) {
        if reused < self.members.len() {
            self.shrink(reused, before);
        }
        while self.members.len() < size {
            self.members.push(self.next);
            self.next += 1;
        }
    }

    /// Shrinks the group to `size`, removing the least healthy members first and breaking ties by
    /// removing the oldest.
    fn shrink(&mut self, size: usize, before: &PreviousGroup<'_>) {
        let health = before.deployed.map(|stack| stack.health(before.path));
        let health = health.unwrap_or_default();
        let mut by_priority = self.members.clone();
        by_priority.sort_by_cached_key(|number| {
            let key = number.to_string();
            let name = names::stored(before, &key).unwrap_or(&key);
            let found = health.get(name).copied();
            (found.unwrap_or(MemberHealth::Healthy), *number)
        });
        let survivors: BTreeSet<u64> = by_priority.into_iter().rev().take(size).collect();
        self.members = survivors.into_iter().collect();
    }

    /// Stores the member numbers and the next unused number in `state`.
    ///
    /// For consecutively numbered members, both can be derived from the `first` and `size` fields,
    /// and are omitted. The stored state of such a group thus stays byte-identical to that of
    /// earlier releases.
    fn write(&self, state: &mut Json) {
        if self.has_gaps() {
            state[MEMBERS] = json!(self.members);
        }
        if self.next != self.first() + self.members.len() as u64 {
            state[NEXT] = self.next.into();
        }
    }
}

/// Initializes the stored `state` of a scaling group that is imported with existing members.
/// `numbers` holds their member numbers in ascending order.
pub(super) fn adopt(numbers: Vec<u64>, state: &mut Json) {
    let numbers = MemberNumbers {
        next: numbers.last().map_or(0, |last| last + 1),
        members: numbers,
    };
    state[SCALED_TO] = numbers.members.len().into();
    state["size"] = numbers.members.len().into();
    state["first"] = numbers.first().into();
    numbers.write(state);
}

/// Initializes the stored `state` of a group that is imported with existing members. The members
/// keep their `names`, which must be ordered oldest first.
pub(super) fn adopt_named(names: &[String], state: &mut Json) {
    // The name of an imported member may start with a number, as in `3-1f0c9a2e`. Start numbering
    // above the highest such number to avoid collisions.
    let number = |name: &String| name.split('-').next()?.parse::<u32>().ok();
    let highest = names.iter().filter_map(number).max();
    let numbers = (highest.map_or(0, |number| u64::from(number) + 1)..).take(names.len());
    let named = numbers.clone().zip(names);
    let named = named.map(|(number, name)| (number.to_string(), Json::from(name.as_str())));
    state[NAMES] = named.collect::<Map<_, _>>().into();
    state[BY_POSITION] = true.into();
    adopt(numbers.collect(), state);
}

/// The size of a group and the properties that determine it.
struct Size {
    min: usize,
    max: usize,
    desired: Option<usize>,
    /// The size that `desired_capacity` or a scaling policy requested last.
    requested: usize,
    members: usize,
}

impl Size {
    /// Computes the group's size from its properties and stored `state`. `state` is empty if the
    /// group is being created or replaced.
    fn of(given: &GroupProperties<'_>, state: &StoredGroupState<'_>) -> GroupResult<Self> {
        let (min, max) = (given.size("min_size")?, given.size("max_size")?);
        let (min, max) = (min.unwrap_or(0), max.unwrap_or(usize::MAX));
        if min > max {
            let message =
                ProblemCode::MinSizeAboveMaxSize.message("must not be greater than `max_size`");
            return Err(("min_size", message));
        }
        let desired = given.size("desired_capacity")?;
        if desired.is_some_and(|desired| !(min..=max).contains(&desired)) {
            let message = format!("must be between `min_size` ({min}) and `max_size` ({max})");
            let message = ProblemCode::DesiredCapacityOutOfRange.message(message);
            return Err((
                "desired_capacity",
                message.with("min", min).with("max", max),
            ));
        }
        let present = state.number("size").unwrap_or(0) as usize;
        let is_changed = desired.is_some_and(|it| Some(it as u64) != state.number("wanted"));
        let requested = requested_size(state, desired).unwrap_or(min);
        // Unless a new size was requested, keep at least the current number of members. As in Heat,
        // raising `min_size` and then lowering it again therefore leaves the added members in
        // place.
        let members = if is_changed || state.number(SCALED_TO).is_some() {
            requested
        } else {
            requested.max(present)
        };
        Ok(Self {
            min,
            max,
            desired,
            requested,
            members: members.clamp(min, max),
        })
    }
}

/// Computes the members of a scaling group. `zones` is a digest of the group's availability zones.
/// If the digest has changed, the group is replaced.
pub(super) fn members(
    given: &GroupProperties<'_>,
    zones: Option<String>,
    before: &PreviousGroup<'_>,
) -> GroupResult<Members> {
    let is_replaced = is_replaced(zones.as_deref(), before)?;
    let state = StoredGroupState(before.state);
    let continued = before.state.filter(|_| !is_replaced);
    let has_heat_form = names::has_heat_form(before);
    let size = Size::of(given, &StoredGroupState(continued))?;
    let member = given.resource("resource")?;
    check_count("min_size", size.members, before)?;
    let mut updates = update_policy(given, has_heat_form, continued.is_some())?;
    let mut numbers = MemberNumbers::read(&state);
    let (existing, first_unused) = (numbers.members.clone(), numbers.next);
    let exchanged = surge::exchanged_members(&updates, existing.len(), size.members)
        .filter(|_| has_heat_form && Batches::is_due(&member, continued));
    let reused = if is_replaced {
        0
    } else {
        size.members.min(existing.len()) - exchanged.unwrap_or(0)
    };
    numbers.resize(size.members, reused, before);
    let mut now = json!({
        "asked": size.requested, "first": numbers.first(), "size": size.members,
        "min": size.min, "max": size.max, "wanted": size.desired,
        SCALED_MS: state.number(SCALED_MS),
    });
    if exchanged.is_some() {
        // This update satisfies `min_in_service` by adding members. Clear the setting, so that
        // `Batches::of` does not also shrink the batches.
        updates["min_in_service"] = Json::Null;
    }
    let mut batches = Batches::of(&member, size.members, &updates, continued, &mut now);
    if is_replaced {
        batches.delay_removals(numbers.next..numbers.next, &mut now);
    } else if exchanged.is_some() {
        batches.delay_removals(first_unused..numbers.next, &mut now);
    }
    let named = names::assign(&numbers.members, &existing, before, &mut now);
    let cooldown = given.size("cooldown")?.filter(|_| has_heat_form);
    let generation = state.number(GENERATION).unwrap_or(0) + u64::from(is_replaced);
    for (key, number) in [
        (COOLDOWN, cooldown.unwrap_or(0) as u64),
        (GENERATION, generation),
    ] {
        if number > 0 {
            now[key] = number.into();
        }
    }
    if let Some(zones) = zones {
        now[ZONES] = zones.into();
    }
    numbers.write(&mut now);
    if let Some(last) = before.state.and_then(|state| state.get(LAST_SCALING)) {
        now[LAST_SCALING] = last.clone();
        if state.number(SCALED_TO).is_some() {
            now[LAST_SCALING][GROUP_COOLDOWN] = given.known("cooldown")?.unwrap_or_default();
        }
    }
    let added = numbers.members.iter().zip(&named.names);
    let added = added.filter(|(number, _)| batches.has_added(**number));
    Ok(Members {
        added: added.map(|(_, name)| name.clone()).collect(),
        selectors: named.selectors,
        definition_digest: Some(digest(&member)),
        members: MemberList::uniform(named.names, member, ""),
        state: now,
        batches,
        ..Members::default()
    })
}

/// Returns whether the group must be replaced because `zones`, the digest of its availability
/// zones, has changed. Fails if `restricted_actions` forbids the replacement.
fn is_replaced(zones: Option<&str>, before: &PreviousGroup<'_>) -> GroupResult<bool> {
    let stored = before.state.and_then(|state| state[ZONES].as_str());
    let is_changed = zones.zip(stored).is_some_and(|(new, old)| new != old);
    if is_changed && before.group_context.is_irreplaceable {
        let message = "changing AvailabilityZones replaces the group, which `restricted_actions` \
                       forbids; keep the zones or remove the restriction";
        return Err(("", message.into()));
    }
    Ok(is_changed)
}

/// Returns the policy for a rolling update, or null if all members change at once.
fn update_policy(
    given: &GroupProperties<'_>,
    has_heat_form: bool,
    exists: bool,
) -> GroupResult<Json> {
    let declared = given.known("rolling_updates")?.unwrap_or_default();
    Ok(match read_batch(&declared, "rolling_updates")? {
        _ if !exists => Json::Null,
        // Heat updates one member at a time by default.
        Json::Null if has_heat_form => json!({}),
        policy => policy,
    })
}

/// Returns the requested size of the group. A size set by a scaling policy overrides
/// `desired_capacity` until that property changes.
fn requested_size(state: &StoredGroupState<'_>, desired: Option<usize>) -> Option<usize> {
    let number = |name: &str| state.number(name).map(|number| number as usize);
    match number(SCALED_TO) {
        Some(size) => Some(size),
        None if desired != number("wanted") => desired.or(number("asked")),
        None => number("asked").or(desired),
    }
}

/// Copies the fields that must survive a rollback from a group's `present` state to its `earlier`
/// state: the member numbers already used, and any active cooldown.
pub(in crate::compile::nested) fn keep_across_rollback(
    earlier: &mut Map<String, Json>,
    present: &Json,
) {
    let Some(scaled_ms) = present.get(SCALED_MS) else {
        return;
    };
    earlier.insert(SCALED_MS.to_owned(), scaled_ms.clone());
    let restored = Json::Object(earlier.clone());
    let next = MemberNumbers::read(&StoredGroupState(Some(present))).next;
    if next > MemberNumbers::read(&StoredGroupState(Some(&restored))).next {
        // Stored states are compared as bytes, so the keys must be in the order that `members`
        // writes them: `NEXT` before `LAST_SCALING`. Take `LAST_SCALING` out here, and append it
        // again below.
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
