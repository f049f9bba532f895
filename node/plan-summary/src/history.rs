//! Reduces a plan to the form that a revision or a closed review keeps.

use anneal_mask::SecretSet;
use anneal_proto::v1;
use prost::Message as _;
use serde_json::Value;

/// Maximum size of a revision's plan, in bytes. A stack retains about 100 revisions.
pub const REVISION_BYTES: usize = 128 << 10;
/// Maximum size of a closed review's plan, in bytes. Reviews are kept in memory.
pub const REVIEW_BYTES: usize = 32 << 10;

/// Returns the affected `resources` that fit in `limit` bytes, with `secrets` masked in their values.
/// Names take precedence over values, and changes of existing objects over creations.
pub fn record(
    resources: &[v1::PreviewResource],
    secrets: &[String],
    limit: usize,
) -> v1::RecordedPlan {
    let affected = || resources.iter().filter(|it| is_affected(it));
    let is_new = |resource: &&v1::PreviewResource| resource.action == "create";
    let ordered = (affected().filter(|it| !is_new(it))).chain(affected().filter(is_new));
    let mut remaining = limit;
    let mut spend = |bytes| {
        let rest = remaining.checked_sub(bytes);
        rest.inspect(|rest| remaining = *rest).is_some()
    };
    let outlines = ordered.map(|resource| (outline(resource), &resource.changes));
    let mut kept = Vec::from_iter(outlines.take_while(|(it, _)| spend(it.encoded_len())));
    let secrets = SecretSet::from_iter(secrets);
    for (resource, changes) in &mut kept {
        resource.because = secrets.mask(&resource.because);
        if spend(changes.iter().map(v1::PropertyChange::encoded_len).sum()) {
            resource.changes = Vec::from_iter(changes.iter().map(|it| masked(it, &secrets)));
        }
    }
    let mut kept = Vec::from_iter(kept.into_iter().map(|(resource, _)| resource));
    kept.sort_by(|a, b| a.name.cmp(&b.name));
    v1::RecordedPlan {
        changes: crate::totals(resources).to_string(),
        omitted: (affected().count() - kept.len()) as u64,
        resources: kept,
    }
}

/// Returns whether the plan acts on `resource`, or may have to.
pub fn is_affected(resource: &v1::PreviewResource) -> bool {
    let may_lose_object = resource.may_be_replaced || resource.may_be_deleted;
    !resource.nests
        && (resource.action != "unchanged" || resource.delete_replaced > 0 || may_lose_object)
}

/// Returns the action on `resource`, without any value.
fn outline(resource: &v1::PreviewResource) -> v1::PreviewResource {
    v1::PreviewResource {
        name: resource.name.clone(),
        r#type: resource.r#type.clone(),
        action: resource.action.clone(),
        properties: resource.properties.clone(),
        because: resource.because.clone(),
        may_be_replaced: resource.may_be_replaced,
        may_be_deleted: resource.may_be_deleted,
        stateful: resource.stateful,
        drifted: resource.drifted,
        delete_replaced: resource.delete_replaced,
        ..Default::default()
    }
}

fn masked(original: &v1::PropertyChange, secrets: &SecretSet) -> v1::PropertyChange {
    let mut change = original.clone();
    if !(secrets.occurs_in(&change.before) || secrets.occurs_in(&change.after)) {
        return change;
    }
    for json in [&mut change.before, &mut change.after] {
        let masked = serde_json::from_str(json).map(|value| mask(value, secrets).to_string());
        *json = masked.unwrap_or_else(|_| secrets.mask(json));
    }
    change.hidden = true;
    let parse = |json| serde_json::from_str(json).unwrap_or_default();
    crate::add_hidden_changes(
        &mut change,
        &parse(&original.before),
        &parse(&original.after),
    );
    change
}

fn mask(value: Value, secrets: &SecretSet) -> Value {
    match value {
        Value::String(text) => secrets.mask(&text).into(),
        Value::Number(number) if secrets.occurs_in(&number.to_string()) => crate::MASK.into(),
        Value::Array(items) => items.into_iter().map(|it| mask(it, secrets)).collect(),
        Value::Object(entries) => (entries.into_iter())
            .map(|(key, entry)| (secrets.mask(&key), mask(entry, secrets)))
            .collect(),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn planned(name: &str, action: &str, after: &str) -> v1::PreviewResource {
        v1::PreviewResource {
            name: name.to_owned(),
            action: action.to_owned(),
            changes: vec![v1::PropertyChange {
                after: after.to_owned(),
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    #[test]
    fn short_secrets_are_masked_inside_values() {
        let resources = [planned("a", "update", r#"{"url":["db://ann:pw1@host"]}"#)];
        let kept = record(&resources, &["pw1".to_owned()], 1000);
        let change = &kept.resources[0].changes[0];
        assert_eq!(change.after, r#"{"url":["db://ann:******@host"]}"#);
        assert!(change.hidden);
    }

    #[test]
    fn large_plan_loses_its_values_and_its_creations_first() {
        let resources = [
            planned("a", "create", ""),
            planned("b", "unchanged", ""),
            planned("c", "update", &"1".repeat(100)),
            planned("d", "delete", "1"),
        ];
        let summary = |limit| {
            let kept = record(&resources, &[], limit);
            let names = kept.resources.iter();
            let names = names.map(|it| format!("{}{} ", it.name, it.changes.len()));
            format!("{}+{}", String::from_iter(names), kept.omitted)
        };
        assert_eq!(summary(1000), "a1 c1 d1 +0");
        assert_eq!(summary(50), "a1 c0 d1 +0");
        assert_eq!(summary(22), "c0 d0 +1");
    }
}
