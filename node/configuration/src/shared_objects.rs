//! Keeps a plan from deleting an object that another resource manages too.
//!
//! This happens if a create overwrites an object with the same name, for example when `-target`
//! applies only the new half of a rename. Terraform then deletes the shared object.

use std::collections::{BTreeMap, BTreeSet};

use anneal_hcl_config::address::InstanceAddress;
use anneal_hcl_plan::{Action, Plan};
use anneal_hcl_syntax::{Diagnostic, Diagnostics};
use anneal_hcl_value::Value;

/// The providers whose objects exist only in the state, and so are never shared.
const LOGICAL_PROVIDERS: [&str; 3] = ["random", "time", "tls"];

/// Turns the deletion of each shared object into a removal from the state, and returns a warning
/// for each. A replacement or a targeted destroy asks for the deletion, and only gets the warning.
///
/// Ids alone prove nothing, because some providers give many objects the same id. Two instances
/// share an object if their provider configuration and all of their attributes are equal, because
/// the provider could not tell their delete requests apart.
pub(crate) fn spare(plan: &mut Plan, is_destroy: bool) -> Diagnostics {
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
            if change.address != *address
                && change.address.resource.mode == address.resource.mode
                && !LOGICAL_PROVIDERS.contains(&&*object.provider.config.provider.type_name)
                && change.provider == object.provider
                && change.before.known_equals(&object.value) == Some(true)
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
pub(crate) fn deleted_ids(plan: &Plan) -> Vec<&str> {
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
