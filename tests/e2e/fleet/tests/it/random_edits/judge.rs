//! Compares a report with separate plans, and with the calls that the cloud has received.

use std::collections::BTreeMap;

use anneal_test_harness::cloud::{CallEffect, JournalEvent, Operation, Record};
use serde_json::Value;

use super::model::{Commit, Read, Root, object_at};

/// The JSON of each root's separate plan, or the output of the failed command, by the root's index.
pub(super) type SeparatePlans = BTreeMap<usize, Result<Value, String>>;

pub(super) fn rows(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Returns the resources of `plan` that have something to do, by address.
pub(super) fn actions(plan: &Value) -> BTreeMap<&str, &Value> {
    let resources = rows(&plan["resources"]);
    let changed = resources.filter(|it| it["action"] != "unchanged" || it["delete_replaced"] != 0);
    (changed.map(|it| (it["name"].as_str().unwrap(), it))).collect()
}

/// Returns the report's entry for `root`.
pub(super) fn entry<'a>(report: &'a Value, root: &Root) -> &'a Value {
    let found = rows(&report["roots"]).find(|it| it["directory"] == root.directory());
    found.unwrap_or_else(|| panic!("the report lacks {}: {report:#}", root.directory()))
}

fn change<'a>(resource: &'a Value, property: &str) -> Option<&'a Value> {
    rows(&resource["changes"]).find(|it| it["property"] == property)
}

/// Asserts that `reported`, the report's entry for `root`, has the actions of the separate plan.
/// Returns the number of actions that were compared.
pub(super) fn compare(
    commit: &Commit,
    root: &Root,
    reported: &Value,
    plans: &SeparatePlans,
) -> usize {
    let name = root.name();
    let plan = match &plans[&root.index] {
        Ok(plan) => plan,
        Err(error) => {
            // An output that is new or has failed exists only in the plan of its source.
            let mut sources = root.reads.iter().map(|read| &plans[&read.source]);
            let awaits_source = sources.any(|it| !it.as_ref().is_ok_and(|it| !has_changes(it)));
            assert!(awaits_source, "{error}");
            assert!(reported["plan"].is_object(), "{error}\n{reported:#}");
            return 0;
        }
    };
    let separate = actions(plan);
    let shown = actions(&reported["plan"]);
    let context = || format!("separate plan: {plan:#}\nreport: {reported:#}");
    let mut has_cancelled_action = false;
    for &address in separate.keys().chain(shown.keys()) {
        let own = separate.get(address).copied();
        let other = shown.get(address).copied();
        let is_fed = |read: &&Read| address == format!("rehearsal_thing.{}", read.object());
        let agrees = match root.reads.iter().find(is_fed) {
            Some(read) => follows_source(commit, read, own, other, plans),
            None => own == other,
        };
        assert!(
            agrees,
            "the plans of {name} differ at {address}\n{}",
            context()
        );
        has_cancelled_action |= other.is_none();
    }
    // This covers the changes that are no actions, such as new outputs and moves.
    if has_changes(plan) && !has_cancelled_action {
        assert_eq!(reported["status"], "changes", "{name}\n{}", context());
    }
    separate.len()
}

fn has_changes(plan: &Value) -> bool {
    plan["has_changes"] == true
}

/// Judges the resource that depends on `read`. The separate plan has used the source's current
/// output, but the report must show the value that the output is going to have.
fn follows_source(
    commit: &Commit,
    read: &Read,
    separate: Option<&Value>,
    reported: Option<&Value>,
    plans: &SeparatePlans,
) -> bool {
    let is_update = |it: Option<&Value>| it.is_none_or(|it| it["action"] == "update");
    let has_same_action = separate.map(|it| &it["action"]) == reported.map(|it| &it["action"]);
    if !(has_same_action || is_update(separate) && is_update(reported)) {
        return false;
    }
    if separate.is_some_and(|it| it["action"] == "create") {
        return true;
    }
    if read.output == Read::APP {
        let is_unknown = reported.and_then(|it| change(it, "refs"));
        let is_unknown = is_unknown.is_some_and(|it| it["unknown"] == true);
        let Ok(source) = &plans[&read.source] else {
            return is_unknown || separate == reported;
        };
        let app = actions(source).remove("module.service/rehearsal_thing.app");
        if app.is_some_and(|it| it["action"] == "create" || it["action"] == "replace") {
            return is_unknown;
        }
        return separate == reported;
    }
    let future = commit.value(read);
    let [separate_change, reported_change] = [separate, reported].map(|it| change(it?, "value"));
    match (separate_change, reported_change) {
        (_, Some(change)) => change["after"] == future,
        // The source returns to the value that the reader still has.
        (Some(change), None) => change["before"] == future,
        (None, None) => separate == reported,
    }
}

/// Asserts that `report` has an action for each change in `records`, with the same known value.
/// Returns the number of changes.
pub(super) fn require_reported(report: &Value, records: &[Record]) -> usize {
    let mut allowed = permitted_calls(report);
    let mut arrivals = BTreeMap::new();
    let mut changes = 0;
    for record in records {
        let value = match &record.what {
            JournalEvent::In {
                operation,
                stack,
                name,
                ..
            } => {
                arrivals.insert(record.call, (stack.as_str(), name.as_str(), *operation));
                continue;
            }
            JournalEvent::Effect(
                CallEffect::Created { body, .. } | CallEffect::Updated { body, .. },
            ) => Some(body.value),
            JournalEvent::Effect(CallEffect::Deleted { .. }) => None,
            _ => continue,
        };
        let call = arrivals[&record.call];
        let position = allowed.iter().position(|(permitted, resource)| {
            let known = change(resource, "value").and_then(|it| it["after"].as_u64());
            *permitted == call && value.zip(known).is_none_or(|(sent, known)| sent == known)
        });
        let position =
            position.unwrap_or_else(|| panic!("unreported: {call:?} with {value:?}\n{report:#}"));
        allowed.swap_remove(position);
        changes += 1;
    }
    changes
}

/// A stack, the name of an object, and what is done to the object.
type CloudCall<'a> = (&'a str, &'a str, Operation);

/// Returns each call that `report` announces, with its resource.
fn permitted_calls(report: &Value) -> Vec<(CloudCall<'_>, &Value)> {
    let mut calls = Vec::new();
    for root in rows(&report["roots"]) {
        let stack = root["stack"].as_str().unwrap();
        for (address, resource) in actions(&root["plan"]) {
            let mut operations = match resource["action"].as_str().unwrap() {
                "create" => vec![Operation::Create],
                "update" => vec![Operation::Update],
                "replace" => vec![Operation::Delete, Operation::Create],
                "delete" => vec![Operation::Delete],
                _ => Vec::new(),
            };
            let replaced = 0..resource["delete_replaced"].as_u64().unwrap();
            operations.extend(replaced.map(|_| Operation::Delete));
            let call = |operation| ((stack, object_at(address), operation), resource);
            calls.extend(operations.into_iter().map(call));
        }
    }
    calls
}
