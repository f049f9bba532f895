//! Carries the stored state of groups and scaling policies from one revision to another.

use anneal_definition::ParameterValues;
use anneal_definition::nested::{GROUP_STATE_PREFIX, LAST_SIGNAL_PREFIX, RESOLVED_PREFIX};
use serde_json::Value as Json;

use super::CompositeKind;
use super::group::{Group, keep_across_rollback};

/// Prepares the parameter `values` of an earlier revision for a rollback. Copies group state and
/// the last processed scaling signals from the current parameters, `now`. Otherwise, the rollback
/// would process those signals again.
///
/// Signals are copied only for the scaling policies that `has_policy` accepts.
pub(crate) fn carry_scaling_state(
    values: &mut ParameterValues,
    now: &ParameterValues,
    has_policy: impl Fn(&str) -> bool,
) {
    for (name, present) in now {
        if name
            .strip_prefix(LAST_SIGNAL_PREFIX)
            .is_some_and(&has_policy)
        {
            values.insert(name.clone(), present.clone());
        } else if name.starts_with(GROUP_STATE_PREFIX)
            && let Some(state) = values.get_mut(name)
            && let Some(state) = state.value.as_object_mut()
        {
            keep_across_rollback(state, &present.value);
        }
    }
}

/// Copies each scaling policy's last processed signal from `previous` to `values`, so that the
/// signal is not processed again. Skips policies that the template no longer declares.
pub(crate) fn keep_processed_signals(
    values: &mut ParameterValues,
    previous: Option<&ParameterValues>,
    is_declared: impl Fn(&str) -> bool,
) {
    let signals = previous
        .into_iter()
        .flatten()
        .filter(|(name, _)| name.starts_with(LAST_SIGNAL_PREFIX));
    for (name, value) in signals {
        if is_declared(&name[LAST_SIGNAL_PREFIX.len()..]) {
            values.insert(name.clone(), value.clone());
        }
    }
}

/// Copies the state of the groups at or below `path` from the previous revision. Used while a
/// property such as `count` is unknown: the existing members stay deployed, so their state must be
/// kept.
pub(super) fn keep_group_state(
    values: &mut ParameterValues,
    previous: Option<&ParameterValues>,
    path: &str,
) {
    let key = format!("{GROUP_STATE_PREFIX}{path}");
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

/// Fails if a group has several members, and its `count` comes from an attribute that turned out to
/// be null. Falling back to the default count of 1 would delete the other members.
pub(super) fn check_deferred_count(
    nest: &CompositeKind,
    previous: Option<&ParameterValues>,
    path: &str,
) -> Result<(), String> {
    let count = |prefix: &str| {
        previous?
            .get(&format!("{prefix}{path}"))?
            .value
            .get("count")
    };
    let members = count(GROUP_STATE_PREFIX)
        .and_then(Json::as_u64)
        .unwrap_or(0);
    let is_null = count(RESOLVED_PREFIX).is_some_and(Json::is_null);
    if matches!(nest, CompositeKind::Group(Group::Resource)) && is_null && members > 1 {
        return Err(format!(
            "`count` resolved to null, which would shrink the group from {members} members to 1; \
             check the attribute that `count` refers to"
        ));
    }
    Ok(())
}
