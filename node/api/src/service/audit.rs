//! Who asked for what, page by page.

use anneal_planner::submit::namespace;
use anneal_proto::v1;
use anneal_statemachine::row::{AskedRow, RowKey, RowValue};
use anneal_store::replica::Replica;
use tonic::Status;

use crate::{access::permit::Permit, status::storage};

const PAGE: usize = 1000;
/// Rows that one call reads at most: most of them may be about other stacks.
const READ: usize = 20_000;

/// The entries that a caller may see, the newest first.
pub(super) fn page(
    replica: &Replica,
    permit: &Permit,
    asked: &v1::AuditRequest,
) -> Result<v1::AuditReply, Status> {
    let within = match asked.all_namespaces {
        true => None,
        false => Some(namespace(&asked.namespace).map_err(crate::status::refused)?),
    };
    let is_asked_for = |row: &AskedRow| {
        within.is_none_or(|within| *row.namespace == *within)
            && (asked.stack.is_empty() || *row.stack == *asked.stack)
            && permit.covers(&row.namespace)
    };
    let size = match asked.page_size as usize {
        0 => PAGE,
        size => size.min(PAGE),
    };
    let before = Some(asked.before_index).filter(|before| *before > 0);
    let mut reply = v1::AuditReply::default();
    let read = replica.read_then(
        |state| state.asked_before(before).take(READ).collect::<Vec<u64>>(),
        |indexes, rows| {
            let is_all = indexes.len() < READ;
            for index in indexes {
                if reply.entries.len() == size {
                    reply.next_before_index = index + 1;
                    return Ok(());
                }
                if let Some(RowValue::Asked(row)) = rows.get(&RowKey::Asked(index))?
                    && is_asked_for(&row)
                {
                    reply.entries.push(entry(index, *row));
                }
                reply.next_before_index = if is_all { 0 } else { index };
            }
            Ok::<(), std::io::Error>(())
        },
    );
    read.map_err(storage)?;
    Ok(reply)
}

fn entry(index: u64, row: AskedRow) -> v1::AuditEntry {
    v1::AuditEntry {
        index,
        time_ms: row.wall_ms,
        by: row.by.to_string(),
        action: row.action.to_string(),
        namespace: row.namespace.to_string(),
        stack: row.stack.to_string(),
        about: row.about.to_string(),
    }
}
