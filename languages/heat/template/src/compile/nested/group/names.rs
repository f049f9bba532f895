//! Names the members of a scaling group.
//!
//! By default, a member's name is its number. That is ambiguous in a stack with several groups,
//! because Heat clients such as Tacker look up a member without specifying the group. In such a
//! stack, groups created or adopted through the Heat API add a unique suffix to new members, as in
//! `7-1f0c9a2e`.
//!
//! The group's state records these names, and a member's name never changes.

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json};

use super::PreviousGroup;
use crate::compile::nested::batches::{ROLLOUT, short_digest};

/// The key in a group's stored state that maps member numbers to names. Members that are named by
/// their number alone are not listed.
pub(super) const NAMES: &str = "names";
/// A flag in a group's stored state that controls the attribute `resource.N`. If set, `N` is an
/// index into the member list, as in Heat. Otherwise, `N` is a member number. With members 3 and 4,
/// the first is `resource.0` with the flag and `resource.3` without.
pub(super) const BY_POSITION: &str = "by_position";
/// A flag in a group's stored state, set if the group follows Heat's conventions. New members of
/// such a group may get names like `7-1f0c9a2e` instead of `7`, so that their names are unique in
/// the stack.
const UNIQUE: &str = "unique";
/// Length of the suffix of a unique name, in bytes before hex encoding.
const SUFFIX_BYTES: usize = 4;

/// The names of a group's members.
pub(super) struct MemberNames {
    pub(super) names: Vec<String>,
    /// A template reads a group member through the attribute `resource.N`. This map gives the
    /// member's name for each `N`, such as `7-1f0c9a2e`. Members that are simply named `N` are
    /// omitted.
    pub(super) selectors: BTreeMap<String, String>,
}

/// Looks up a member's stored name by its number, for example `7-1f0c9a2e` for `7`. Returns `None`
/// if the member is named by its number alone.
pub(super) fn stored<'k>(before: &PreviousGroup<'k>, number: &str) -> Option<&'k str> {
    before.state?[NAMES][number].as_str()
}

/// Returns whether the Heat API created or adopted the group, which then behaves as in Heat.
pub(super) fn has_heat_form(before: &PreviousGroup<'_>) -> bool {
    let is_requested = || before.deployed.is_some_and(|stack| stack.uses_heat_form());
    before.state.map_or_else(is_requested, |state| {
        let is_adopted = state.get(ROLLOUT).is_some_and(Json::is_null);
        state.get(NAMES).is_some() || state[UNIQUE] == true || (is_adopted && is_requested())
    })
}

/// Assigns a name to each member in `numbers`, and records the names in `state`. `existing` lists
/// the member numbers that were in use in the previous revision, in ascending order.
pub(super) fn assign(
    numbers: &[u64],
    existing: &[u64],
    before: &PreviousGroup<'_>,
    state: &mut Json,
) -> MemberNames {
    let has_names = before.state.is_some_and(|state| state.get(NAMES).is_some());
    let has_heat_form = has_heat_form(before);
    let is_unique =
        before.deployed.is_some() && has_heat_form && (has_names || before.group_context.has_peers);
    let suffix = short_digest(before.path.as_bytes(), SUFFIX_BYTES);
    let by_position = (before.state).map_or(has_heat_form, |state| state[BY_POSITION] == true);
    let (mut names, mut selectors, mut recorded) = (Vec::new(), BTreeMap::new(), Map::new());
    for (position, number) in numbers.iter().enumerate() {
        let key = number.to_string();
        let special = match has_names.then(|| stored(before, &key)).flatten() {
            Some(name) => Some(name.to_owned()),
            None if is_unique && existing.binary_search(number).is_err() => {
                Some(format!("{number}-{suffix}"))
            }
            None => None,
        };
        let name = special.as_ref().unwrap_or(&key);
        let position = by_position.then(|| position.to_string());
        let selector = position.as_ref().unwrap_or(&key);
        if selector != name {
            selectors.insert(selector.clone(), name.clone());
        }
        if key != *name {
            recorded.insert(key.clone(), name.clone().into());
        }
        names.push(special.unwrap_or(key));
    }
    if by_position {
        state[BY_POSITION] = true.into();
    }
    if has_heat_form {
        state[UNIQUE] = true.into();
    }
    if !recorded.is_empty() {
        state[NAMES] = recorded.into();
    }
    MemberNames { names, selectors }
}
