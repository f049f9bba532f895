//! Keeps a plan from deleting an object that another resource manages too.
//!
//! This happens if a create overwrites an object with the same name, for example when `-target`
//! applies only the new half of a rename. Terraform then deletes the shared object.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::sameness::{ObjectDescription, Sameness, compare};
use anneal_tf_modules::address::InstanceAddress;
use anneal_tf_plan::{Action, PlannedChanges};
use anneal_tf_syntax::{Diagnostic, Diagnostics};
use anneal_tf_value::Value;

/// The stored state of an object. A plan reads no identities.
struct StoredObject<'a>(&'a Value);

impl ObjectDescription for StoredObject<'_> {
    fn has_equal_state(&self, other: &Self) -> bool {
        self.0.known_equals(other.0) == Some(true)
    }

    fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.as_str()
    }

    fn identity(&self) -> Option<&serde_json::Value> {
        None
    }
}

/// Turns the deletion of each shared object into a removal from the state, and returns a warning
/// for each. A replacement or a targeted destroy asks for the deletion, and only gets the warning.
pub(crate) fn spare(plan: &mut PlannedChanges, is_destroy: bool) -> Diagnostics {
    let ends = |action| matches!(action, Action::Delete | Action::Forget);
    let (mut ended, mut deletions) = (BTreeSet::new(), BTreeMap::<_, Vec<usize>>::new());
    for (index, change) in plan
        .resources
        .iter()
        .enumerate()
        .filter(|(_, it)| ends(it.action) || it.action.is_replace())
    {
        // A replaced resource still needs its object until its own deletion.
        ended.extend(ends(change.action).then_some(&change.address));
        let is_kept = matches!(change.action, Action::Forget | Action::ForgetThenCreate);
        if let Some(key) = key(&change.address, &change.before).filter(|_| !is_kept) {
            deletions.entry(key).or_default().push(index);
        }
    }
    let mut shared = BTreeMap::new();
    let objects = plan.prior_state.resources.iter();
    for (address, object) in objects.filter(|(it, _)| !deletions.is_empty() && !ended.contains(it))
    {
        let candidates = key(address, &object.value).and_then(|key| deletions.get(&key));
        for index in candidates.into_iter().flatten() {
            let change = &plan.resources[*index];
            let source = object.provider.config.provider.to_string();
            if change.address != *address
                && change.address.resource.mode == address.resource.mode
                && change.provider == object.provider
                && compare(
                    &source,
                    &StoredObject(&change.before),
                    &StoredObject(&object.value),
                ) == Sameness::Same
            {
                shared.insert(*index, address.clone());
            }
        }
    }
    let warnings = shared.into_iter().map(|(index, other)| {
        let change = &mut plan.resources[index];
        let summary = if is_destroy || change.action.is_replace() {
            format!("destroying the object also removes it from {other}, which manages it too")
        } else {
            change.action = Action::Forget;
            format!(
                "the object is not destroyed, and no destroy provisioner runs, because {other} \
                 manages it too"
            )
        };
        Diagnostic::warning(summary).for_address(&change.address)
    });
    warnings.collect()
}

/// Returns the id of each object that `plan` deletes or replaces.
pub(crate) fn deleted_ids(plan: &PlannedChanges) -> Vec<&str> {
    let changes = plan.resources.iter();
    let deleted =
        changes.filter(|change| change.action == Action::Delete || change.action.is_replace());
    let keys = deleted.filter_map(|change| key(&change.address, &change.before));
    keys.map(|(_, id)| id).collect()
}

/// Returns the type name and the id of an object, if the object has an id.
fn key<'a>(address: &'a InstanceAddress, value: &'a Value) -> Option<(&'a str, &'a str)> {
    let id = value.get("id")?.as_str().filter(|id| !id.is_empty())?;
    Some((&address.resource.type_name, id))
}
