//! Applies the `removal_policies` of a `ResourceGroup` to decide which members the group has.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::nested::{MemberReferences, reference_text};
use anneal_definition::value::Value;
use serde_json::Value as Json;

use super::{GroupProperties, GroupResult, PreviousGroup, StoredGroupState};
use crate::compile::nested::batches::short_digest;

/// The property that lists the members to remove.
pub(in crate::compile::nested) const REMOVAL_POLICIES: &str = "removal_policies";
/// The only key allowed in an item of `removal_policies`. Its value lists the members to remove.
const RESOURCE_LIST: &str = "resource_list";
/// The key under which [`Removals::resolved`] is saved in a group's stored state.
pub(super) const RESOLVED: &str = "resolved";

/// The result of applying `removal_policies`.
#[derive(Default)]
pub(super) struct Removals {
    /// The names of the members, in ascending order.
    pub(super) members: Vec<String>,
    /// The names of removed members, which are not reused.
    pub(super) removed: BTreeSet<String>,
    /// Maps each id or address in `removal_policies` to the name of the member that it matched.
    ///
    /// The map is persisted, because an id cannot be resolved after its member is deleted. The ids
    /// and addresses may be secret, so the keys are their digests.
    pub(super) resolved: BTreeMap<String, String>,
    /// All entries of `removal_policies`.
    pub(super) listed: BTreeSet<String>,
    pub(super) warnings: Vec<String>,
}

/// Chooses the `count` members of a group. As in Heat, a `removal_policies` entry is either a
/// member name or a reference to a member, such as its physical id.
pub(super) fn apply(
    given: &GroupProperties<'_>,
    count: usize,
    before: &PreviousGroup<'_>,
) -> GroupResult<Removals> {
    let mut removals = Removals::default();
    let entries = entries(given, &mut removals.warnings)?;
    let is_secret = given.0.get(REMOVAL_POLICIES).is_some_and(Value::is_marked);
    let label = |entry: &str| {
        if is_secret {
            "a hidden entry".to_owned()
        } else {
            format!("{entry:?}")
        }
    };
    let state = StoredGroupState(before.state);
    let was_removed: BTreeSet<String> = state.names("removed").into_iter().collect();
    let existing = state.number("count").unwrap_or(0) as usize;
    let end = end_of_numbers(existing, &was_removed);
    let mode = given.known("removal_policies_mode")?;
    if mode.as_ref().and_then(Json::as_str) != Some("update") {
        removals.removed.clone_from(&was_removed);
    }
    let is_name = |it: &str| was_removed.contains(it) || number_of(it).is_some_and(|it| it < end);
    let mut unmatched = BTreeSet::new();
    let (mut existing_members, mut new_unmatched) = (Vec::new(), None);
    for entry in &entries {
        let resolved = before.state.map(|state| &state[RESOLVED][digest(entry)]);
        match resolved.and_then(Json::as_str) {
            Some(member) => removals.remove_by_reference(entry, member),
            None if is_name(entry) => removals.removed.extend([entry.clone()]),
            None => unmatched.extend([entry.clone()]),
        }
    }
    if let Some(deployed) = before.deployed
        && !unmatched.is_empty()
        && existing > 0
    {
        let names = all_names().filter(|name| !was_removed.contains(name));
        existing_members.extend(names.take(existing));
        let references = deployed.references(before.path, &existing_members);
        unmatched.retain(|entry| !removals.match_reference(entry, &references, &label(entry)));
        new_unmatched = unmatched.difference(&references.listed).next().cloned();
    }
    // If a physical id in `removal_policies` cannot be resolved, keep all previously removed names
    // reserved. The id could belong to any of those members, because imported and older stacks have
    // no record of the match.
    //
    // Freeing a name would replace a live member. For example, freeing `1` in a group with members
    // 0 and 2 would create member 1 and delete member 2.
    let is_unresolved = |entry: &String| {
        entry.parse::<usize>().is_err() && !removals.resolved.contains_key(&digest(entry))
    };
    if entries.iter().any(is_unresolved) {
        removals.removed.extend(was_removed);
    }
    removals.choose_members(count, &unmatched);
    // The entry was probably meant to choose the member that the smaller group loses.
    if let Some(entry) = new_unmatched
        && let Some(member) = removals.deleted_by_count(&existing_members)
    {
        let message = format!(
            "{} matches no member of {}, so member {member} would be deleted instead; use a \
             member's name or its value in the group's `refs_map` attribute, or remove the entry",
            label(&entry),
            before.path
        );
        return Err((REMOVAL_POLICIES, message.into()));
    }
    for entry in &unmatched {
        let effect = if removals.removed.contains(entry) {
            "this name will not be given to new group members"
        } else {
            "identify the member to remove by its name or by its value in the group's \
                 `refs_map` attribute"
        };
        removals.warnings.push(format!(
            "{} matches no member of {}, so the entry removes no member; {effect}",
            label(entry),
            before.path
        ));
    }
    removals.listed = entries;
    Ok(removals)
}

impl Removals {
    /// Returns a member of `existing` that the group loses although no entry names the member.
    fn deleted_by_count<'a>(&self, existing: &'a [String]) -> Option<&'a String> {
        let mut unnamed = existing.iter().rev();
        let highest = unnamed.find(|member| !self.removed.contains(*member))?;
        (!self.members.contains(highest)).then_some(highest)
    }

    fn remove_by_reference(&mut self, reference: &str, member: &str) {
        self.removed.insert(member.to_owned());
        self.resolved.insert(digest(reference), member.to_owned());
    }

    /// Handles a `removal_policies` entry that gives a member's id or address instead of its name.
    /// Removes the matching member, or returns `false` if none matches.
    ///
    /// An entry takes effect only in the revision that adds it. A later match causes only a
    /// warning. This protects a new member that happens to reuse a listed address from being
    /// deleted without any template change.
    fn match_reference(&mut self, entry: &str, references: &MemberReferences, label: &str) -> bool {
        let Some(member) = references.members.get(entry) else {
            return false;
        };
        if references.listed.contains(entry) && !self.removed.contains(member) {
            self.warnings.push(format!(
                "{label} does not remove member {member}, because `removal_policies` entries are \
                 matched only when they are first added; to remove that member, add \"{member}\" \
                 to `resource_list`"
            ));
        } else {
            self.remove_by_reference(entry, member);
        }
        true
    }

    /// Fills the group to `count` members, trying the names `0`, `1`, ... in order and skipping
    /// removed names.
    ///
    /// Also skips the entries of `removal_policies` (`listed`), because the next update would
    /// delete a member with such a name.
    fn choose_members(&mut self, count: usize, listed: &BTreeSet<String>) {
        for name in all_names() {
            if self.members.len() == count {
                return;
            }
            if listed.contains(&name) {
                self.removed.insert(name);
            } else if !self.removed.contains(&name) {
                self.members.push(name);
            }
        }
    }
}

/// Parses a member name. Other spellings of a number, such as `01`, are not names.
fn number_of(name: &str) -> Option<usize> {
    (name.parse().ok()).filter(|number: &usize| number.to_string() == name)
}

/// Returns the highest member number plus one, when `count` members are numbered from 0, skipping
/// `removed`. For example, with `count = 3` and `removed = {1}`, the members are 0, 2 and 3, so the
/// result is 4.
fn end_of_numbers(count: usize, removed: &BTreeSet<String>) -> usize {
    let removed: BTreeSet<usize> = removed.iter().filter_map(|name| number_of(name)).collect();
    let skip = |end, number| end + usize::from(number < end);
    removed.into_iter().fold(count, skip)
}

fn all_names() -> impl Iterator<Item = String> {
    (0_usize..).map(|index| index.to_string())
}

fn entries(
    given: &GroupProperties<'_>,
    warnings: &mut Vec<String>,
) -> GroupResult<BTreeSet<String>> {
    let policies = given.known(REMOVAL_POLICIES)?;
    let mut entries = BTreeSet::new();
    for policy in policies.iter().filter_map(Json::as_array).flatten() {
        let Some(listed) = policy.get(RESOURCE_LIST).and_then(Json::as_array) else {
            let message = "each policy must be a map whose `resource_list` is a list".to_owned();
            return Err((REMOVAL_POLICIES, message.into()));
        };
        // Unknown keys and null entries cause warnings instead of errors, because deployed
        // templates that contain them must continue to compile.
        if policy.as_object().is_some_and(|keys| keys.len() > 1) {
            warnings.push("keys other than `resource_list` are ignored".to_owned());
        }
        if listed.contains(&Json::Null) {
            warnings.push("a null entry in `resource_list` is ignored".to_owned());
        }
        entries.extend(listed.iter().filter_map(reference_text));
    }
    Ok(entries)
}

fn digest(reference: &str) -> String {
    short_digest(reference.as_bytes(), 16)
}
