//! Carries the stored state of groups and scaling policies from one revision to another.

use anneal_definition::nested::{KEPT, KNOWN, SCALED};
use anneal_definition::{CompiledResource, ParameterValues};
use serde_json::Value as Json;

use super::Nest;
use super::group::{Group, keep_across_rollback};

/// Puts into the parameter values of an earlier revision what was heard of signals since: going back does not have them done again. Only
/// of policies for which `has` holds there.
pub fn bring_heard(
    values: &mut ParameterValues,
    now: &ParameterValues,
    has: impl Fn(&str) -> bool,
) {
    for (name, present) in now {
        if name.strip_prefix(SCALED).is_some_and(&has) {
            values.insert(name.clone(), present.clone());
        } else if name.starts_with(KEPT)
            && let Some(kept) = values.get_mut(name)
            && let Some(kept) = kept.value.as_object_mut()
        {
            keep_across_rollback(kept, &present.value);
        }
    }
}

/// Keeps which signals were heard of policies that are still there.
pub(crate) fn keep_heard(
    values: &mut ParameterValues,
    previous: Option<&ParameterValues>,
    resources: &[CompiledResource],
) {
    let heard = previous
        .into_iter()
        .flatten()
        .filter(|(name, _)| name.starts_with(SCALED));
    for (name, value) in heard {
        if resources
            .iter()
            .any(|resource| name.strip_prefix(SCALED) == Some(&resource.name))
        {
            values.insert(name.clone(), value.clone());
        }
    }
}

/// Copies the state of the groups at or below `path` from the previous revision. While a value that
/// decides the members is unknown, the members stay deployed, and so must the record of them.
pub(super) fn keep_group_state(
    values: &mut ParameterValues,
    previous: Option<&ParameterValues>,
    path: &str,
) {
    let key = format!("{KEPT}{path}");
    let candidates = previous
        .into_iter()
        .flat_map(|all| all.range(key.clone()..));
    for (name, value) in candidates.take_while(|(name, _)| name.starts_with(&key)) {
        let rest = &name[key.len()..];
        if rest.is_empty() || rest.starts_with('/') {
            values.insert(name.clone(), value.clone());
        }
    }
}

/// Rejects a `count` that another resource has resolved to null, if the default of 1 would then
/// delete members. A missing attribute is not a request to shrink the group.
pub(super) fn check_deferred_count(
    nest: &Nest,
    previous: Option<&ParameterValues>,
    path: &str,
) -> Result<(), String> {
    let count = |prefix: &str| {
        previous?
            .get(&format!("{prefix}{path}"))?
            .value
            .get("count")
    };
    let members = count(KEPT).and_then(Json::as_u64).unwrap_or(0);
    let is_null = count(KNOWN).is_some_and(Json::is_null);
    if matches!(nest, Nest::Group(Group::Resource)) && is_null && members > 1 {
        return Err(format!(
            "`count` resolved to null, which would shrink the group from {members} members to 1; \
             check the attribute that `count` refers to"
        ));
    }
    Ok(())
}
