//! Formats a failed simulation run as a readable trace of log entries, outcomes and row changes.

use anneal_statemachine::command::{CommandKind, Difference};
use anneal_statemachine::outcome::Outcome;
use anneal_statemachine::row::{InstanceRow, RowKey, RowValue};

use crate::reference::Rows;

/// Formats a log entry for the trace.
pub fn format_entry(kind: &CommandKind) -> String {
    match kind {
        CommandKind::ChangeStack(change) => match &change.change {
            anneal_statemachine::command::Change::Create { difference } => {
                format!("create {}: {}", change.name, format_difference(difference))
            }
            anneal_statemachine::command::Change::Update { base, difference } => {
                format!(
                    "update {} from revision {base}: {}",
                    change.name,
                    format_difference(difference)
                )
            }
            anneal_statemachine::command::Change::Rollback {
                base,
                to,
                difference,
                failed,
            } => format!(
                "roll back {} from {base} to {to} (failed: {failed:?}): {}",
                change.name,
                format_difference(difference)
            ),
            other => format!("{other:?} {}", change.name),
        },
        CommandKind::StagePart(part) => {
            let names: Vec<&str> = part.set.iter().map(|s| &*s.name).collect();
            format!(
                "stage part {} of {:?}: {names:?}, remove {:?}, plan {:?}",
                part.part, part.stage, part.remove, part.plan
            )
        }
        CommandKind::Report { items } => {
            let items: Vec<String> = items
                .iter()
                .map(|i| {
                    let result = format!("{:?}", i.result);
                    let short: String = result.chars().take(160).collect();
                    format!(
                        "i{} token {} from {}: {short}",
                        i.instance, i.token, i.engine
                    )
                })
                .collect();
            format!("report {}", items.join("; "))
        }
        CommandKind::RegisterEngine(register) => {
            format!("register engine {} on {}", register.member, register.host)
        }
        other => format!("{other:?}"),
    }
}

fn format_difference(difference: &Difference) -> String {
    let set: Vec<String> = difference
        .set
        .iter()
        .map(|item| String::from_utf8_lossy(&item.fragment.bytes).into_owned())
        .collect();
    format!(
        "\n        set {}\n        remove {:?}, options {:?}, consent {:?}",
        set.join("\n            "),
        difference.remove,
        difference.options,
        difference.consent
    )
}

/// Formats an outcome for the trace.
pub fn format_outcome(outcome: &Outcome) -> String {
    format!("{outcome:?}")
}

/// Appends changed rows to `trace`, omitting those that are not useful for debugging.
pub fn append_row_changes(trace: &mut Vec<String>, old: &Rows, new: &Rows) {
    for (key, value) in new {
        if old.get(key) == Some(value) {
            continue;
        }
        match value {
            RowValue::Instance(row) => {
                trace.push(format!("       {key:?} {}", format_instance(row)))
            }
            RowValue::Resource(row) => trace.push(format!(
                "       {key:?} {} requires {:?} desired {:?} replacing {:?} cause {:?} {:?} grant {:?}",
                row.name,
                row.requires,
                row.desired.as_ref().and_then(|d| d.definition),
                row.replacing,
                row.cause,
                row.automatic, row.grant
            )),
            RowValue::Stack(row) => trace.push(format!(
                "       {key:?} revision {} settled {} paused {} deleting {} stop {:?} queue {:?} deferred {:?} {:?} {:?}",
                row.revision, row.settled_revision, row.paused, row.deleting, row.stop, row.queue, row.deferred_instances, row.deferred_resources, row.permits
            )),
            RowValue::Retry(row) => trace.push(format!("       {key:?} {row:?}")),
            RowValue::Tombstone(_) => trace.push(format!("       {key:?}")),
            _ => {}
        }
    }
    for key in old.keys() {
        let is_traced = matches!(
            key,
            RowKey::Instance(_)
                | RowKey::Resource(_)
                | RowKey::Stack(_)
                | RowKey::Retry(_)
                | RowKey::Tombstone(_)
        );
        if is_traced && !new.contains_key(key) {
            trace.push(format!("       {key:?} removed"));
        }
    }
}

fn format_instance(row: &InstanceRow) -> String {
    let mut parts = vec![
        format!("of r{}", row.resource),
        format!("{:?}", row.role),
        format!("{:?}", row.observed),
        format!("id {:?}", row.physical_id.as_deref().unwrap_or("-")),
        format!("fp {:?}", row.fingerprint),
        format!("requires {:?}", row.requires),
    ];
    if let Some(a) = &row.assignment {
        let lost = if a.lost { " LOST" } else { "" };
        parts.push(format!(
            "[{} by {} token {}{lost} until {}]",
            a.action, a.engine, a.token, a.not_after_ms
        ));
    }
    if let Some(e) = &row.effect {
        parts.push(format!(
            "effect {} key {} target {:?} until {} in_doubt {} seen_absent {}",
            e.action, e.key, e.target_fingerprint, e.not_after_ms, e.in_doubt, e.seen_absent
        ));
    }
    for (flag, label) in [
        (row.delete_begun, "delete_begun"),
        (row.tainted, "condemned"),
        (row.on_hold, "on_hold"),
        (row.seen_present, "seen"),
    ] {
        if flag {
            parts.push(label.into());
        }
    }
    if row.drift.is_some() {
        parts.push(format!("drift {:?}", row.drift));
    }
    if row.consent != Default::default() {
        parts.push(format!("{:?}", row.consent));
    }
    if row.host.is_some() {
        parts.push(format!("on {:?}", row.host));
    }
    parts.join(" ")
}
