//! Reports objects that seem to be missing because their provider now points somewhere else.
//!
//! As in Terraform, a plan reads every object with the latest `provider` block. After a change of
//! region, the read finds nothing, and an apply would stop managing an object that still exists.
//!
//! A deleted object looks the same. A plan therefore fails only if two facts coincide: the provider
//! finds none of its objects, and its settings, environment variables or credentials files have
//! changed.

mod environment;

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::provider::possible_location_pointers;
use anneal_hcl_compile::late::LATE_KEY;
use anneal_hcl_config::address::{InstanceAddress, ResourceMode};
use anneal_hcl_plan::{Action, Plan, ProviderInstance, ResourceChange};
use anneal_hcl_syntax::Diagnostic;
use anneal_hcl_value::Value;
use anneal_planner::configuration::StoredInstance;
use anneal_terraform::account_key;
use serde_json::Value as Json;

pub(crate) use self::environment::Environments;
use crate::applied::{equals, is_empty_collection};
use crate::stored::{Stored, applied_provider};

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
    let reached = LazyCell::new(|| reached_accounts(plan, stored));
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
        let key = account_key(&instance.private);
        let finds_nothing = !(*reached)
            .get(provider)
            .is_some_and(|keys| key.is_none() || keys.contains(&None) || keys.contains(&key));
        // The settings and files may come from a server that this stack has replaced, along with its
        // objects.
        let is_independent = !depends_on_object(plan, address);
        let source = &provider.config.provider;
        let edited = if !finds_nothing {
            None
        } else if is_independent && has_new_settings(plan, provider, instance, stored) {
            Some("settings")
        } else if environments.has_changed(source, stored) {
            Some("environment variables")
        } else {
            (is_independent && environments.has_new_files(source, stored))
                .then_some("credentials files")
        };
        let cause = provider_change(plan, change, instance, stored)
            .or_else(|| edited.map(|inputs| format!("the {inputs} of {provider} changed")));
        let Some(cause) = cause else {
            continue;
        };
        let planned = (plan.resources).binary_search_by(|other| other.address.cmp(address));
        let is_recreated = planned.is_ok_and(|at| !plan.resources[at].after.is_null());
        let is_protected = plan.prevent_destroy.get(&address.abs_resource()) == Some(&Some(true));
        let reason = if is_protected {
            "has `prevent_destroy`"
        } else if is_recreated && edited.is_some() {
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

/// Returns the providers that have found an object, ignoring untargeted and skipped objects. If an
/// incremental plan fails for that reason, the full plan that follows sees every object.
///
/// Each provider comes with the [`account_key`] of those objects, because an object that a targeted
/// apply has created in another account proves nothing about the older objects.
fn reached_accounts<'a>(
    plan: &'a Plan,
    stored: &Stored<'_>,
) -> BTreeMap<&'a ProviderInstance, BTreeSet<Option<String>>> {
    let mut reached = BTreeMap::<_, BTreeSet<_>>::new();
    for (address, object) in &plan.prior_state.resources {
        if plan.coverage.is_limited() && !plan.covers_instance(address) {
            continue;
        }
        if address.resource.mode == ResourceMode::Managed && !object.value.is_null() {
            let key = (stored.instance(address)).and_then(|found| account_key(&found.private));
            reached.entry(&*object.provider).or_default().insert(key);
        }
    }
    reached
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
        (Some(old @ Json::Object(_)), Some(new)) => {
            old.get(LATE_KEY).is_none() && new.is_wholly_known() && !is_same(new, &old)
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
        let differs = old.is_object() && !is_same(new, &old);
        return differs.then(|| format!("the provider changed from {applied} to {provider}"));
    }
    let mut pointers = possible_location_pointers();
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
        Some(old) => new.is_none_or(|new| new.is_wholly_known() && !is_same(new, old)),
        // A setting that is evaluated for each call, such as an ephemeral value, is not stored.
        None => new.is_some_and(|new| !is_same(new, &Json::Null)) && old.get(LATE_KEY).is_none(),
    }
}

/// Compares settings with their stored form, which omits unset arguments and blocks at every level.
fn is_same(new: &Value, old: &Json) -> bool {
    match old {
        Json::Null => new.is_null() || is_empty_collection(new),
        Json::Object(stored) => {
            (stored.keys()).all(|name| name.starts_with('$') || new.get(name).is_some())
                && (new.entries().iter()).all(|(name, value)| is_same(value, &old[&**name]))
        }
        Json::Array(blocks) if blocks.iter().any(Json::is_object) => {
            let is_stored = |block: &Value| blocks.iter().any(|stored| is_same(block, stored));
            new.items().len() == blocks.len() && new.items().iter().all(is_stored)
        }
        _ => equals(new, old),
    }
}

#[cfg(test)]
mod tests {
    use anneal_hcl_value::{Name, Type};
    use serde_json::json;

    use super::*;

    #[test]
    fn added_setting_is_a_change_but_unset_setting_is_not() {
        let arguments = [
            ("s3", Value::string("a")),
            ("sqs", Value::null(Type::String)),
        ];
        let block = Value::object(arguments.map(|(name, value)| (Name::from(name), value)));
        for (old, blocks, expected) in [
            (json!({}), vec![], false),
            (json!({}), vec![block.clone()], true),
            (json!({"endpoints": [{}]}), vec![block.clone()], true),
            (
                json!({"endpoints": [{"s3": "a"}]}),
                vec![block.clone()],
                false,
            ),
            (json!({"endpoints": [{"s3": "b"}]}), vec![block], true),
        ] {
            let new = Value::object([(Name::from("endpoints"), Value::tuple(blocks))]);
            assert_eq!(has_changed(&old, &new, "/endpoints"), expected, "{old}");
        }
    }
}
