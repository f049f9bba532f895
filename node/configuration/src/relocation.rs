//! Reports objects that seem to be missing because their provider now points somewhere else.
//!
//! As in Terraform, a plan reads every object with the latest `provider` block. After a change of
//! region, the read finds nothing, and an apply would stop managing an object that still exists.
//!
//! A deleted object looks the same. A plan therefore fails only if two facts coincide: the provider
//! finds none of its objects, and any of its settings or environment variables has changed.

mod environment;

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::provider::LOCATION_POINTERS;
use anneal_hcl_compile::late::LATE_KEY;
use anneal_hcl_config::address::{InstanceAddress, ResourceMode};
use anneal_hcl_plan::{Action, Plan, ProviderInstance, ResourceChange};
use anneal_hcl_syntax::Diagnostic;
use anneal_hcl_value::Value;
use anneal_planner::configuration::StoredInstance;
use serde_json::Value as Json;

pub(crate) use self::environment::Environments;
use crate::applied::{equals, members_equal};
use crate::stored::{Stored, applied_provider};

/// Settings that select a location through a file of credentials.
const PROFILE_POINTERS: [&str; 2] = ["/config_context", "/profile"];

/// Returns a warning for each change of a provider after which objects are missing.
///
/// # Errors
///
/// Fails if such an object has `prevent_destroy`, or if the user asks for its deletion, which the
/// apply would report without deleting anything. Also fails if the provider finds no object at all.
pub(crate) fn check(
    plan: &Plan,
    stored: &Stored<'_>,
    environments: &Environments,
) -> Result<Vec<String>, Diagnostic> {
    let without_objects = providers_without_objects(plan);
    let mut missing = BTreeMap::<String, Vec<&InstanceAddress>>::new();
    for change in &plan.drift {
        let address = &change.address;
        if change.action != Action::Delete || !plan.covers_instance(address) {
            continue;
        }
        let Some(instance) = stored.instance(plan.stored_address(change)) else {
            continue;
        };
        let provider = &*change.provider;
        let finds_nothing = without_objects.contains(provider);
        // The settings may come from a server that this stack has replaced, along with its objects.
        let is_edited = finds_nothing
            && !depends_on_object(plan, address)
            && has_new_settings(plan, provider, instance, stored);
        let has_new_environment =
            finds_nothing && environments.has_changed(&provider.config.provider, stored);
        let cause = provider_change(plan, change, instance, stored)
            .or_else(|| is_edited.then(|| format!("the settings of {provider} changed")))
            .or_else(|| {
                has_new_environment
                    .then(|| format!("the environment variables of {provider} changed"))
            });
        let Some(cause) = cause else {
            continue;
        };
        let planned = (plan.resources).binary_search_by(|other| other.address.cmp(address));
        let is_recreated = planned.is_ok_and(|at| !plan.resources[at].after.is_null());
        let is_protected = plan.prevent_destroy.get(&address.abs_resource()) == Some(&Some(true));
        let reason = if is_protected {
            "has `prevent_destroy`"
        } else if is_recreated && (is_edited || has_new_environment) {
            "would be created again"
        } else if is_recreated || plan.is_refresh_only || instance.is_retained {
            missing.entry(cause).or_default().push(address);
            continue;
        } else {
            "cannot be destroyed"
        };
        let summary = format!("{address} {reason}, and is not found since {cause}");
        let advice = if is_protected {
            ""
        } else {
            " To forget all missing objects, run `anneal apply -refresh-only`."
        };
        return Err(Diagnostic::error(summary).with_detail(format!(
            "The object may still exist in its earlier location. Restore the provider's settings \
             and credentials, or stop managing the object with `anneal tofu state rm '{}'`.{advice}",
            plan.stored_address(change)
        )));
    }
    let warnings = missing.into_iter().map(|(cause, addresses)| {
        let objects = match addresses.len() {
            1 => format!("{} is", addresses[0]),
            count => format!("{} and {} more are", addresses[0], count - 1),
        };
        format!(
            "{objects} not found since {cause}. Applying abandons any object that still exists in \
             the earlier location. To keep or destroy such an object, restore the provider's \
             settings first."
        )
    });
    Ok(warnings.collect())
}

/// Returns the providers whose objects are all missing, ignoring untargeted and skipped objects.
/// If an incremental plan fails for that reason, the full plan that follows sees every object.
fn providers_without_objects(plan: &Plan) -> BTreeSet<&ProviderInstance> {
    let missing = plan
        .drift
        .iter()
        .filter(|change| change.action == Action::Delete);
    let mut providers = BTreeSet::from_iter(missing.map(|change| &*change.provider));
    if providers.is_empty() {
        return BTreeSet::new();
    }
    for (address, object) in &plan.prior_state.resources {
        if plan.coverage.is_limited() && !plan.covers_instance(address) {
            continue;
        }
        if address.resource.mode == ResourceMode::Managed && !object.value.is_null() {
            providers.remove(&*object.provider);
        }
    }
    providers
}

fn depends_on_object(plan: &Plan, address: &InstanceAddress) -> bool {
    let dependencies = plan
        .dependencies
        .get(&address.config_resource())
        .into_iter();
    let mut blocks = dependencies.flat_map(|blocks| blocks.iter());
    blocks.any(|block| block.resource.mode == ResourceMode::Managed)
}

/// A setting that is evaluated for each call, such as an ephemeral value, is not stored.
fn has_new_settings(
    plan: &Plan,
    provider: &ProviderInstance,
    instance: &StoredInstance,
    stored: &Stored<'_>,
) -> bool {
    match (
        stored.provider_config(instance),
        plan.provider_configs.get(provider),
    ) {
        (Some(Json::Object(old)), Some(new)) => {
            !old.contains_key(LATE_KEY) && new.is_wholly_known() && !members_equal(new, &old, None)
        }
        _ => false,
    }
}

/// Describes how the provider that read the object differs from the provider that last applied the
/// object. Names no value, because a setting may be secret.
fn provider_change(
    plan: &Plan,
    change: &ResourceChange,
    instance: &StoredInstance,
    stored: &Stored<'_>,
) -> Option<String> {
    let provider = &*change.provider;
    let (old, new) = (
        stored.provider_config(instance)?,
        plan.provider_configs.get(provider)?,
    );
    if let Some(applied) = applied_provider(instance).filter(|applied| applied != provider) {
        let differs = !members_equal(new, old.as_object()?, None);
        return differs.then(|| format!("the provider changed from {applied} to {provider}"));
    }
    let mut pointers = LOCATION_POINTERS.iter().chain(&PROFILE_POINTERS);
    let pointer = pointers.find(|pointer| has_changed(&old, new, pointer))?;
    let setting = pointer[1..].replace('/', ".");
    Some(format!("`{setting}` of {provider} changed"))
}

fn has_changed(old: &Json, new: &Value, pointer: &str) -> bool {
    let mut steps = pointer.split('/').skip(1);
    let new = steps.try_fold(new, |value, step| match step.parse::<usize>() {
        Ok(index) => value.items().get(index),
        Err(_) => value.get(step),
    });
    let new = new.filter(|value| !value.is_null());
    match old.pointer(pointer).filter(|value| !value.is_null()) {
        Some(old) => new.is_none_or(|new| new.is_known() && !equals(new, old)),
        // A setting that is evaluated for each call, such as an ephemeral value, is not stored.
        None => new.is_some() && old.get(LATE_KEY).is_none(),
    }
}
