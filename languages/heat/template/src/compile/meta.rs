//! Parses a resource's settings other than its type and properties, such as policies and timeouts.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::value::Value;
use anneal_definition::{DeletionPolicy, DriftPolicy, Meta, Placement, ReplacementPolicy};
use serde_json::Value as Json;

use crate::compile::fold::Folder;
use crate::compile::ignore_changes;
use crate::eval::PLACEHOLDER;
use crate::field_path::Step;
use crate::tree::Entry;

/// The types for which Heat accepts `deletion_policy: snapshot`.
const SNAPSHOT_TYPES: &[&str] = &[
    "OS::Cinder::Volume",
    "OS::Nova::Server",
    "OS::Heat::DeployedServer",
    PLACEHOLDER,
];

/// Parses a setting of a resource of type `type_name` into `meta`, and reports any problems.
pub(crate) fn read<'t>(
    entry: Entry<'t>,
    type_name: &str,
    meta: &mut Meta,
    folder: &mut Folder<'_, 't, '_>,
) {
    folder.place.enter(Step::Key(entry.name()));
    let outer = folder
        .constant
        .replace("a resource setting outside `properties`");
    let folded = folder.fold(entry.value, None);
    folder.constant = outer;
    if let Ok(Some(mut value)) = folded {
        if value.strip() {
            folder.error(
                entry.value,
                "this setting would reveal the value of a hidden parameter; use hidden \
                 parameters only in properties",
            );
        } else if entry.name() == "deletion_policy" && is_snapshot(&value) {
            retain_instead_of_snapshot(entry, type_name, meta, folder);
        } else if let Err(message) = set_field(entry.name(), value, meta) {
            folder.error(entry.value, message);
        }
    }
    folder.place.leave();
}

fn is_snapshot(policy: &Value) -> bool {
    matches!(policy, Value::Text(word) if word.eq_ignore_ascii_case("snapshot"))
}

/// Treats `deletion_policy: snapshot` as `retain`, with a warning. Heat would save the object's
/// data to a backup or image and then delete the object. Keeping the object preserves the same
/// data. Reports an error if the type does not support `snapshot`.
fn retain_instead_of_snapshot(
    entry: Entry<'_>,
    type_name: &str,
    meta: &mut Meta,
    folder: &mut Folder<'_, '_, '_>,
) {
    if !SNAPSHOT_TYPES.contains(&type_name) {
        let message =
            "the deletion policy snapshot is not supported for this type; use delete or retain";
        folder.error(entry.value, message);
        return;
    }
    meta.deletion_policy = DeletionPolicy::Retain;
    let message = "the deletion policy `snapshot` is treated as `retain`: the object is kept \
         instead of being backed up and deleted, so delete it yourself when you no longer need \
         its data";
    folder
        .reporter
        .warning(entry.value, folder.place.text(), message);
}

/// Parses the `update_policy` of a nested template or group. Returns null if the policy is empty or
/// invalid.
pub(crate) fn read_update_policy<'t>(entry: Entry<'t>, folder: &mut Folder<'_, 't, '_>) -> Json {
    folder.place.enter(Step::Key(entry.name()));
    let outer = folder
        .constant
        .replace("a resource setting outside `properties`");
    let folded = folder.fold(entry.value, None);
    folder.constant = outer;
    folder.place.leave();
    folded
        .ok()
        .flatten()
        .map_or(Json::Null, |value| value.to_json())
}

/// Parses `metadata`, which may reference other resources. The referenced resources are added to
/// `depends_on`, so that the metadata is known by the time this resource exists.
pub(crate) fn read_metadata<'t>(
    entry: Entry<'t>,
    own: &str,
    depends_on: &mut BTreeSet<String>,
    folder: &mut Folder<'_, 't, '_>,
) -> Value {
    folder.place.enter(Step::Key(entry.name()));
    let references = std::mem::take(&mut folder.uses.references);
    let metadata = folder.fold(entry.value, None).ok().flatten();
    let metadata = metadata.unwrap_or_default();
    match metadata.unmarked().0 {
        Value::Map(_) | Value::Null | Value::Call(_) => {}
        other => {
            let message = format!("must be a map, not {}", other.describe_type());
            folder.error(entry.value, message);
        }
    }
    let referred = std::mem::replace(&mut folder.uses.references, references);
    let referred = referred.into_iter().map(|reference| reference.resource);
    depends_on.extend(referred);
    if depends_on.contains(&folder.scope.level.qualified_name(own)) {
        folder.error(entry.value, "metadata cannot reference its own resource");
    }
    folder.place.leave();
    metadata
}

fn set_field(key: &str, value: Value, meta: &mut Meta) -> Result<(), String> {
    // A null value counts as unset.
    if value == Value::Null {
        return Ok(());
    }
    match key {
        "description" => meta.description = Some(text(value)?),
        "external_id" => match text(value)? {
            id if id.is_empty() => return Err("must be a non-empty object id".to_owned()),
            id => meta.external_id = Some(id),
        },
        "deletion_policy" => meta.deletion_policy = deletion_policy(&text(value)?)?,
        "replacement_policy" => {
            meta.replacement_policy = one_of(
                &text(value)?,
                &[
                    ("create_first", ReplacementPolicy::CreateFirst),
                    ("delete_first", ReplacementPolicy::DeleteFirst),
                ],
            )?;
        }
        "drift" => {
            meta.drift = Some(one_of(
                &text(value)?,
                &[("heal", DriftPolicy::Heal), ("report", DriftPolicy::Report)],
            )?);
        }
        "protect" => meta.protect = boolean(value)?,
        "stateful" => meta.stateful = Some(boolean(value)?),
        "allow_destructive_repair" => meta.allow_destructive_repair = Some(boolean(value)?),
        "ignore_changes" => meta.ignore_changes = ignore_changes::parse(value)?,
        "timeout" => meta.timeout_ms = Some(timeout_ms(&value)?),
        "placement" => meta.placement = placement(value)?,
        "update_policy" => match value {
            Value::Map(entries) if entries.is_empty() => {}
            _ => return Err("this resource type does not support an update policy".to_owned()),
        },
        _ => {}
    }
    Ok(())
}

fn text(value: Value) -> Result<String, String> {
    match value {
        Value::Text(text) => Ok(text),
        other => Err(format!("must be a string, not {}", other.describe_type())),
    }
}

fn boolean(value: Value) -> Result<bool, String> {
    match value {
        Value::Bool(flag) => Ok(flag),
        other => Err(format!(
            "must be true or false, not {}",
            other.describe_type()
        )),
    }
}

fn one_of<T: Copy>(word: &str, known: &[(&str, T)]) -> Result<T, String> {
    let found = known
        .iter()
        .find(|(name, _)| name.eq_ignore_ascii_case(word));
    let names: Vec<&str> = known.iter().map(|(name, _)| *name).collect();
    found
        .map(|(_, value)| *value)
        .ok_or_else(|| format!("{word:?} is not one of {}", names.join(", ")))
}

fn deletion_policy(word: &str) -> Result<DeletionPolicy, String> {
    one_of(
        word,
        &[
            ("delete", DeletionPolicy::Delete),
            ("retain", DeletionPolicy::Retain),
        ],
    )
}

fn placement(value: Value) -> Result<Placement, String> {
    let Value::Map(entries) = value else {
        return Err(format!(
            "must be a map with the keys `host` and `labels`, not {}",
            value.describe_type()
        ));
    };
    let mut placement = Placement::default();
    for (key, value) in entries {
        match (key.as_str(), value) {
            (_, Value::Null) => {}
            ("host", value) => {
                placement.host = Some(text(value).map_err(|message| format!("host {message}"))?)
            }
            ("labels", Value::Map(labels)) => placement.labels = label_texts(labels)?,
            ("labels", other) => {
                return Err(format!(
                    "labels must be a map, not {}",
                    other.describe_type()
                ));
            }
            (other, _) => {
                return Err(format!(
                    "unknown key {other:?}; expected `host` or `labels`"
                ));
            }
        }
    }
    Ok(placement)
}

fn label_texts(
    labels: anneal_definition::value::Entries,
) -> Result<BTreeMap<String, String>, String> {
    let pairs = labels.into_iter().map(|(name, value)| match value {
        Value::Text(text) => Ok((name, text)),
        Value::Number(number) => Ok((name, number.to_string())),
        Value::Bool(flag) => Ok((name, flag.to_string())),
        other => Err(format!(
            "the label {name:?} must be a string, not {}",
            other.describe_type()
        )),
    });
    pairs.collect()
}

/// Duration units in milliseconds. `ms` must precede `m`, because units are matched by prefix.
const UNITS_MS: &[(&str, f64)] = &[
    ("ms", 1.0),
    ("d", 86_400_000.0),
    ("h", 3_600_000.0),
    ("m", 60_000.0),
    ("s", 1_000.0),
];
/// Maximum timeout: one year.
const MAX_TIMEOUT_MS: f64 = 366.0 * 86_400_000.0;

/// Parses a timeout, which is a number of seconds or a string such as `90s` or `1h30m`.
fn timeout_ms(value: &Value) -> Result<u64, String> {
    let ms = match value {
        Value::Number(number) => number.as_f64().map(|seconds| seconds * 1000.0),
        Value::Text(text) => duration_ms(text),
        _ => None,
    };
    match ms {
        Some(ms) if ms > 0.0 && ms <= MAX_TIMEOUT_MS => Ok((ms.ceil()) as u64),
        _ => Err(
            "must be a duration: a number of seconds, or a string such as 90s or 1h30m".to_owned(),
        ),
    }
}

fn duration_ms(text: &str) -> Option<f64> {
    if let Ok(seconds) = text.trim().parse::<f64>() {
        return Some(seconds * 1000.0);
    }
    let mut rest = text.trim();
    let mut sum = 0.0;
    while !rest.is_empty() {
        let digits = rest.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let number: f64 = rest[..digits].parse().ok()?;
        rest = rest[digits..].trim_start();
        let (unit, ms) = UNITS_MS.iter().find(|(unit, _)| rest.starts_with(unit))?;
        sum += number * ms;
        rest = rest[unit.len()..].trim_start();
    }
    (!text.trim().is_empty()).then_some(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_accepts_seconds_and_duration_strings() {
        let of = |text: &str| timeout_ms(&Value::Text(text.to_owned()));
        assert_eq!(timeout_ms(&Value::Number(90.into())), Ok(90_000));
        assert_eq!(of("1h30m"), Ok(5_400_000));
        assert_eq!(of("1m 500ms"), Ok(60_500));
        assert_eq!(of("1.5"), Ok(1_500));
        for wrong in ["", "5x", "-1s", "h", "0"] {
            assert!(of(wrong).is_err(), "{wrong}");
        }
    }
}
