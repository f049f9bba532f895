//! Paginated reads of the audit log.

use anneal_changes::submission::namespace;
use anneal_proto::v1;
use anneal_statemachine::row::{AuditRow, RowKey, RowValue};
use anneal_store::replica::Replica;
use tonic::Status;

use crate::{access::permit::Permit, status::storage_error_status};

const MAX_PAGE_SIZE: usize = 1000;
/// Maximum number of rows scanned per call. Bounds the work when a filter rejects most rows.
const MAX_ROWS_SCANNED: usize = 20_000;

/// Returns a page of the audit entries that the caller may read, newest first.
pub(super) fn page(
    replica: &Replica,
    permit: &Permit,
    request: &v1::AuditRequest,
) -> Result<v1::AuditReply, Status> {
    let within = if request.all_namespaces {
        None
    } else {
        Some(namespace(&request.namespace).map_err(crate::status::to_status)?)
    };
    let is_match = |row: &AuditRow| {
        within.is_none_or(|within| *row.namespace == *within)
            && (request.stack.is_empty() || *row.stack == *request.stack)
            && permit.covers(&row.namespace)
    };
    let size = match request.page_size as usize {
        0 => MAX_PAGE_SIZE,
        size => size.min(MAX_PAGE_SIZE),
    };
    let before = Some(request.before_index).filter(|before| *before > 0);
    let mut reply = v1::AuditReply::default();
    let read = replica.read_then(
        |state| {
            state
                .audit_indexes_before(before)
                .take(MAX_ROWS_SCANNED)
                .collect::<Vec<u64>>()
        },
        |indexes, rows| {
            let reaches_start = indexes.len() < MAX_ROWS_SCANNED;
            for index in indexes {
                if reply.entries.len() == size {
                    reply.next_before_index = index + 1;
                    return Ok(());
                }
                if let Some(RowValue::Audit(row)) = rows.get(&RowKey::Audit(index))?
                    && is_match(&row)
                {
                    reply.entries.push(entry_to_proto(index, *row));
                }
                reply.next_before_index = if reaches_start { 0 } else { index };
            }
            Ok::<(), std::io::Error>(())
        },
    );
    read.map_err(storage_error_status)?;
    Ok(reply)
}

fn entry_to_proto(index: u64, row: AuditRow) -> v1::AuditEntry {
    v1::AuditEntry {
        index,
        time_ms: row.wall_ms,
        by: row.caller.to_string(),
        action: row.action.to_string(),
        namespace: row.namespace.to_string(),
        stack: row.stack.to_string(),
        about: row.target.to_string(),
    }
}
