//! Decides which signals to scaling policies take effect, and computes the new group sizes with
//! Heat's arithmetic. Recompiling the stack is up to the caller.
//!
//! The decision to ignore a signal is not stored, so the signal is evaluated again whenever another
//! signal arrives. Every evaluation must reach the same decision, or an old signal would take
//! effect late.

use std::collections::BTreeMap;

use anneal_definition::{
    Evaluator, Lookup, ParameterValue, ParameterValues,
    nested::{LAST_SIGNAL_PREFIX, LastScaling, Scale, declared_cooldown, is_scaling_policy},
};
use anneal_proto::SUSPENDED_SIGNAL_ID;
use anneal_statemachine::{id::Text, row::SignalRow, view::Phase};
use anneal_store::replica::Replica;
use serde_json::{Map, Value, json};

use crate::submission::{
    error::SubmitError,
    reader::{CurrentStack, StackReader as _},
};

/// A scaling policy and the signals that it has received.
pub struct Policy {
    name: Text,
    group: Text,
    properties: Map<String, Value>,
    signals: Vec<SignalRow>,
}

impl Policy {
    /// Returns whether the resource `name` is inside the policy's group.
    pub fn scales(&self, name: &str) -> bool {
        name.strip_prefix(&*self.group)
            .is_some_and(|rest| rest.starts_with('/'))
    }
}

/// Reads the resource `name` as a scaling policy. Returns `None` if it is not a policy, or cannot
/// act on signals now.
pub fn policy(
    evaluator: &dyn Evaluator,
    replica: &Replica,
    current_stack: &CurrentStack,
    name: &Text,
    lookup: &dyn Lookup,
    values: &ParameterValues,
) -> Result<Option<Policy>, SubmitError> {
    let found = replica.read(|state| {
        let resource = state.resource(state.resource_named(current_stack.id, name)?)?;
        let current = resource.current?;
        let is_policy = is_scaling_policy(state.definition(current.row.definition)?.0);
        // A scaling policy normally handles signals only when its own resource is up to date. That
        // never happens while a group member has failed, because the policy depends on the group.
        // So let the policy act if the stack cannot progress, so that the group can still shrink.
        let is_blocked = resource.unsettled > 0 && !state.stack(current_stack.id)?.can_progress;
        let can_act = resource.phase == Some(Phase::Settled) || is_blocked;
        (is_policy && can_act).then_some((current.id, current.row.definition))
    });
    let Some((instance, definition)) = found else {
        return Ok(None);
    };
    let definition = replica.definition(definition)?;
    let mut referred = definition.references.iter().map(|it| &it.resource);
    let group = referred.find(|name| Scale::of(values, name).is_some());
    // Skip the scaling policy if its properties cannot be evaluated. A policy that is blocked by a
    // failed dependency may reference a value that is currently missing.
    let (Some(group), Ok(evaluated)) = (group, evaluator.evaluate(&definition.body, lookup)) else {
        return Ok(None);
    };
    let signals = replica.rows().newest().signals(instance);
    let signals = signals.map_err(SubmitError::storage)?.into_iter();
    let signals = signals.filter(|(id, _)| &**id != SUSPENDED_SIGNAL_ID);
    Ok(Some(Policy {
        name: name.clone(),
        group: group.clone(),
        properties: with_heat_names(evaluated.properties),
        signals: signals.map(|(_, signal)| signal).collect(),
    }))
}

/// Renames the properties of an `AWS::AutoScaling::ScalingPolicy` to those of Heat's own type.
fn with_heat_names(mut properties: Map<String, Value>) -> Map<String, Value> {
    for (aws, heat) in [
        ("AdjustmentType", "adjustment_type"),
        ("ScalingAdjustment", "scaling_adjustment"),
        ("Cooldown", "cooldown"),
        ("MinAdjustmentStep", "min_adjustment_step"),
    ] {
        if let Some(value) = properties.remove(aws) {
            properties.insert(heat.to_owned(), value);
        }
    }
    properties
}

/// Summarizes a series of changes to a group's members: when the last change happened, and whether
/// any change failed.
#[derive(Clone, Copy)]
pub struct MemberChange {
    /// The log index of the last change.
    pub(crate) index: u64,
    /// The time of the last change, in milliseconds since 1970.
    pub(crate) wall_ms: u64,
    /// Whether any of the changes failed.
    pub(crate) failed: bool,
}

/// The ongoing and past changes to the members of a stack's groups.
pub trait Activity {
    /// Whether members of `group` are being created, updated or deleted.
    fn is_changing(&self, group: &str) -> bool;

    /// Returns a cutoff time, in milliseconds since 1970. Scaling signals that arrived before this
    /// time are ignored.
    fn outdated_before_ms(&self) -> Result<u64, SubmitError>;

    /// Returns the time at which `group` may scale again after a user's latest stack update:
    /// `cooldown_ms` after the group finished changing. Returns 0 if a group member failed to
    /// update.
    fn update_cooldown_end_ms(&self, group: &str, cooldown_ms: u64) -> Result<u64, SubmitError>;

    /// Scans the stack's events forward from log index `index` until the next `Converged` event.
    /// Returns the last change to a member of `group` in that range. Events of revisions before
    /// `revision` are ignored.
    fn last_change(
        &self,
        group: &str,
        index: u64,
        revision: u64,
    ) -> Result<Option<MemberChange>, SubmitError>;
}

/// The group resizes that result from the accepted scaling signals.
pub struct Accepted {
    /// Names of the scaling policies whose signals took effect.
    pub policies: Vec<Text>,
    /// The stack's parameter values, updated with the new group sizes.
    pub scaled: ParameterValues,
    /// Stored instead of `scaled` if the resize is rejected. These values keep the old group sizes,
    /// but still record that the signals were processed.
    pub processed: ParameterValues,
}

type Signal<'p> = (&'p Policy, &'p SignalRow);

/// Evaluates the unprocessed signals sent to `policies`, and computes the group sizes for the new
/// `revision`. Returns `None` if no signal is accepted.
pub fn accept(
    policies: &[Policy],
    values: &ParameterValues,
    activity: &dyn Activity,
    revision: u64,
) -> Result<Option<Accepted>, SubmitError> {
    let mut processed = values.clone();
    let mut by_group: BTreeMap<&str, Vec<Signal<'_>>> = BTreeMap::new();
    for policy in policies {
        let signals = take_unprocessed(policy, &mut processed);
        by_group.entry(&policy.group).or_default().extend(signals);
    }
    let mut scaled = processed.clone();
    let mut accepted = Vec::new();
    for (group, mut signals) in by_group {
        let Some(scale) = Scale::of(values, group) else {
            continue;
        };
        if signals.is_empty() || activity.is_changing(group) {
            continue;
        }
        let mut cutoff_ms = activity.outdated_before_ms()?;
        // As in Heat, the group's cooldown also starts when the stack is created or updated.
        let cooldown_ms = declared_cooldown(values, group).saturating_mul(1000);
        if cooldown_ms > 0 {
            cutoff_ms = cutoff_ms.max(activity.update_cooldown_end_ms(group, cooldown_ms)?);
        }
        signals.retain(|(_, row)| row.wall_ms >= cutoff_ms);
        signals.sort_by_key(|(_, row)| row.index);
        let mut gate = Gate::new(group, scale, values, activity)?;
        for (policy, row) in signals {
            if !gate.admits(policy, row)? {
                continue;
            }
            accepted.push(policy.name.clone());
            let size = adjusted_size(scale.size, &policy.properties);
            let size = size.max(scale.min).min(scale.max);
            if size != scale.size {
                let scaled_ms = Some(row.wall_ms);
                Scale {
                    size,
                    scaled_ms,
                    ..scale
                }
                .put(&mut scaled, group);
                record(policies, (policy, row), revision).put(&mut scaled, group);
                // This signal has started a resize. The group's remaining signals arrived before
                // that resize could finish, so ignore them.
                break;
            }
        }
    }
    accepted.sort();
    accepted.dedup();
    Ok((!accepted.is_empty()).then_some(Accepted {
        policies: accepted,
        scaled,
        processed,
    }))
}

/// Returns the policy's unprocessed signals, and marks them as processed in `values`.
fn take_unprocessed<'p>(policy: &'p Policy, values: &mut ParameterValues) -> Vec<Signal<'p>> {
    let key = format!("{LAST_SIGNAL_PREFIX}{}", policy.name);
    let through = values.get(&key).and_then(|last| last.value.as_u64());
    let new = policy.signals.iter();
    let new = new.filter(|row| row.index > through.unwrap_or(0));
    if let Some(last) = new.clone().map(|row| row.index).max() {
        let value = ParameterValue {
            value: json!(last),
            hidden: true,
            given: false,
        };
        values.insert(key, value);
    }
    new.map(|row| (policy, row)).collect()
}

fn record(policies: &[Policy], (signalled, row): Signal<'_>, revision: u64) -> LastScaling {
    let cooldowns = policies
        .iter()
        .filter(|policy| policy.group == signalled.group)
        .filter_map(|it| Some((it.name.to_string(), number(&it.properties, "cooldown")?)));
    LastScaling {
        policy: signalled.name.to_string(),
        index: row.index,
        revision,
        policy_cooldowns: cooldowns.collect(),
        ..LastScaling::default()
    }
}

/// Filters the scaling signals of a resource group. A signal is ignored if it arrived while the
/// group's members were changing, or during a cooldown.
struct Gate<'a> {
    group: &'a str,
    activity: &'a dyn Activity,
    /// The group's last resize. `None` if no policy has resized the group, or an older release did
    /// not record the resize.
    last: Option<LastScaling>,
    /// When the cooldown started. As in Heat, a failed resize does not start a cooldown.
    cooldown_from_ms: Option<u64>,
    /// The log index of the last change to the group's members. Scaling signals at or before this
    /// index are outdated and ignored.
    changed_at: u64,
}

impl<'a> Gate<'a> {
    fn new(
        group: &'a str,
        scale: Scale,
        values: &ParameterValues,
        activity: &'a dyn Activity,
    ) -> Result<Self, SubmitError> {
        let last = LastScaling::of(values, group);
        let end = match &last {
            Some(last) => activity.last_change(group, last.index, last.revision)?,
            None => None,
        };
        Ok(Self {
            group,
            activity,
            last,
            cooldown_from_ms: match end {
                Some(end) => (!end.failed).then_some(end.wall_ms),
                None => scale.scaled_ms,
            },
            changed_at: end.map_or(0, |end| end.index),
        })
    }

    fn admits(&mut self, policy: &Policy, signal: &SignalRow) -> Result<bool, SubmitError> {
        let seconds = match &self.last {
            Some(last) => last.cooldown_of(&policy.name),
            None => number(&policy.properties, "cooldown").unwrap_or(0.0),
        };
        let is_cooling = |from_ms| (signal.wall_ms.saturating_sub(from_ms) as f64) < seconds * 1e3;
        if signal.index <= self.changed_at || self.cooldown_from_ms.is_some_and(is_cooling) {
            return Ok(false);
        }
        // Ignore the signal if any member of the group has changed since the signal arrived, for
        // example because of a stack update.
        let change = self.activity.last_change(self.group, signal.index, 0)?;
        if let Some(change) = change {
            self.changed_at = change.index;
        }
        Ok(change.is_none())
    }
}

fn number(properties: &Map<String, Value>, name: &str) -> Option<f64> {
    properties.get(name)?.as_f64()
}

/// Applies a policy's adjustment to `size`, ignoring the group's minimum and maximum.
fn adjusted_size(size: u64, properties: &Map<String, Value>) -> u64 {
    let adjustment = number(properties, "scaling_adjustment").unwrap_or(0.0);
    let to_integer = |number: f64| number as i64;
    let size = i64::try_from(size).unwrap_or(i64::MAX);
    let new = match properties.get("adjustment_type").and_then(Value::as_str) {
        Some("exact_capacity" | "ExactCapacity") => to_integer(adjustment),
        Some("percent_change_in_capacity" | "PercentChangeInCapacity") => {
            let delta = size as f64 * adjustment / 100.0;
            // Round as Heat does: a change of less than one member is rounded away from zero, so
            // 0.3 becomes 1. Larger changes are truncated, so 2.7 becomes 2.
            let delta = if delta.abs() < 1.0 {
                to_integer(delta.signum() * delta.abs().ceil())
            } else {
                to_integer(delta.trunc())
            };
            let min_step = number(properties, "min_adjustment_step").map_or(0, to_integer);
            size + if delta.abs() < min_step {
                delta.signum() * min_step
            } else {
                delta
            }
        }
        _ => size.saturating_add(to_integer(adjustment)),
    };
    u64::try_from(new).unwrap_or(0)
}

#[cfg(test)]
mod tests;
