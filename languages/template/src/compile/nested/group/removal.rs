//! Applies the `removal_policies` of a `ResourceGroup`: decides which names are members.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::nested::{MemberReferences, reference_text};
use anneal_definition::value::Value;
use serde_json::Value as Json;
use sha2::{Digest as _, Sha256};

use super::{GroupProperties, GroupResult, PreviousGroup, StoredGroupState};

/// The property that lists the members to remove.
pub(in crate::compile::nested) const REMOVAL_POLICIES: &str = "removal_policies";
/// The only key of a removal policy.
const RESOURCE_LIST: &str = "resource_list";
/// The key under which a group stores [`Removals::resolved`].
pub(super) const RESOLVED: &str = "resolved";

/// The result of applying `removal_policies`.
#[derive(Default)]
pub(super) struct Removals {
    /// The names of the members, in ascending order.
    pub(super) members: Vec<String>,
    /// The names that are not used again.
    pub(super) removed: BTreeSet<String>,
    /// The member that each listed reference removed, by the digest of the reference. A reference
    /// can be a secret, and cannot be looked up again once its member is deleted.
    pub(super) resolved: BTreeMap<String, String>,
    /// All entries of the list.
    pub(super) listed: BTreeSet<String>,
    pub(super) warnings: Vec<String>,
}

/// Chooses the `count` members of a group. As in Heat, an entry is a member name or a reference.
pub(super) fn apply(
    given: &GroupProperties<'_>,
    count: usize,
    before: &PreviousGroup<'_>,
) -> GroupResult<Removals> {
    let mut removals = Removals::default();
    let entries = entries(given, &mut removals.warnings)?;
    let is_secret = given.0.get(REMOVAL_POLICIES).is_some_and(Value::is_marked);
    let label = |entry: &str| match is_secret {
        true => "a hidden entry".to_owned(),
        false => format!("{entry:?}"),
    };
    let state = StoredGroupState(before.state);
    let was_removed: BTreeSet<String> = state.names("removed").into_iter().collect();
    let existing: Vec<String> = all_names()
        .filter(|name| !was_removed.contains(name))
        .take(state.number("count").unwrap_or(0) as usize)
        .collect();
    let mode = given.known("removal_policies_mode")?;
    if mode.as_ref().and_then(Json::as_str) != Some("update") {
        removals.removed.clone_from(&was_removed);
    }
    let names: BTreeSet<&String> = existing.iter().chain(&was_removed).collect();
    let mut unmatched = BTreeSet::new();
    for entry in &entries {
        let resolved = before.state.map(|state| &state[RESOLVED][digest(entry)]);
        match resolved.and_then(Json::as_str) {
            Some(member) => removals.remove_by_reference(entry, member),
            None if names.contains(entry) => removals.removed.extend([entry.clone()]),
            None => unmatched.extend([entry.clone()]),
        }
    }
    if let Some(deployed) = before.deployed
        && !unmatched.is_empty()
        && !existing.is_empty()
    {
        let references = deployed.references(before.path, &existing);
        unmatched.retain(|entry| !removals.match_reference(entry, &references, &label(entry)));
    }
    // Exports and older stacks do not record which member a reference removed, so the reference may
    // belong to any removed name. Reusing that name would delete the highest member.
    let is_unresolved = |entry: &String| {
        entry.parse::<usize>().is_err() && !removals.resolved.contains_key(&digest(entry))
    };
    if entries.iter().any(is_unresolved) {
        removals.removed.extend(was_removed);
    }
    removals.choose_members(count, &unmatched);
    for entry in &unmatched {
        let effect = match removals.removed.contains(entry) {
            true => "no new member gets this name",
            false => "list a member's name or its value in `refs_map`",
        };
        removals.warnings.push(format!(
            "{} matches no member of {} and removes nothing; {effect}",
            label(entry),
            before.path
        ));
    }
    removals.listed = entries;
    Ok(removals)
}

impl Removals {
    fn remove_by_reference(&mut self, reference: &str, member: &str) {
        self.removed.insert(member.to_owned());
        self.resolved.insert(digest(reference), member.to_owned());
    }

    /// Removes the member that `entry` references. Returns false if no member matches.
    ///
    /// Only a newly listed reference removes a member. Otherwise an unchanged template could delete
    /// a member, for example a new member that was given the address of an old entry.
    fn match_reference(&mut self, entry: &str, references: &MemberReferences, label: &str) -> bool {
        let Some(member) = references.members.get(entry) else {
            return false;
        };
        if references.listed.contains(entry) && !self.removed.contains(member) {
            self.warnings.push(format!(
                "{label} matches member {member}, but is ignored because it matched no member \
                 when it was first listed; list \"{member}\" to remove the member"
            ));
        } else {
            self.remove_by_reference(entry, member);
        }
        true
    }

    /// Takes the lowest names that are neither removed nor listed. A new member with a listed
    /// name would be deleted by the next update.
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
        // These are not errors, because a deployed template that has them must still compile.
        if policy.as_object().is_some_and(|keys| keys.len() > 1) {
            warnings.push("keys other than `resource_list` are ignored".to_owned());
        }
        if listed.contains(&Json::Null) {
            warnings.push("a null entry of `resource_list` removes nothing".to_owned());
        }
        entries.extend(listed.iter().filter_map(reference_text));
    }
    Ok(entries)
}

fn digest(reference: &str) -> String {
    let digest = Sha256::digest(reference.as_bytes());
    let bytes = digest[..16].iter();
    bytes.map(|byte| format!("{byte:02x}")).collect()
}
