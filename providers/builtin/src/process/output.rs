//! Reads the log of a process. Includes the tail of the previous process's log, which often
//! explains why that process exited.

use std::fs;
use std::io;

use super::record::ProcessRecord;
use anneal_provider_core::call::CallContext;
use anneal_provider_core::log_file::{LogChunk, LogCursor, Logs, LogsRequest};
use anneal_provider_core::process_id::ProcessId;
use anneal_provider_core::read_values::digest;
use anneal_provider_core::sandbox::Sandbox;

/// Length of the status digest in a log cursor. The digest identifies the last status line that the
/// client received, so that the line is not sent again.
const STATUS_DIGEST_CHARS: usize = 12;

/// Reads the resource's process output, starting at the cursor `request.after`. If the current
/// process replaced an earlier process, the earlier log comes first.
///
/// A status line is appended to a log if its process's status has changed since the cursor was
/// issued.
pub(super) fn read_logs(ctx: &CallContext, request: LogsRequest<'_>) -> io::Result<Option<Logs>> {
    let own = ProcessRecord::of(ctx);
    let after = LogCursor::parse(request.after);
    let is_after =
        |record: &ProcessRecord| after.as_ref().is_some_and(|it| it.file == log_name(record));
    let mut records = vec![own];
    if !is_after(&records[0]) {
        let before = previous_record(ctx, &records[0]);
        // The log of the resource's previous process comes first. Include that log if the client is
        // reading from the beginning (no cursor), or if its cursor is still within that log.
        if let Some(before) = before.filter(|before| after.is_none() || is_after(before)) {
            records.insert(0, before);
        }
    }
    records.retain(|record| record.log_file().exists());
    let max_per_log = u64::try_from(request.max_bytes / records.len().max(1)).unwrap_or(u64::MAX);
    let mut logs = None;
    for record in &records {
        let known = after
            .as_ref()
            .filter(|after| after.file == log_name(record));
        let begin = match (known, &after) {
            (Some(known), _) => Some(known.offset),
            // This log was created after the cursor was issued, so read from the start.
            (None, Some(_)) => Some(0),
            (None, None) => None,
        };
        let status_digest = known.map_or("", |known| known.status_digest.as_str());
        let Some((part, status_digest)) = read_with_status(
            record,
            begin,
            status_digest,
            max_per_log,
            request.whole_lines,
        )?
        else {
            continue;
        };
        let end = LogCursor {
            file: log_name(record),
            offset: part.end,
            status_digest,
        };
        let combined = logs.get_or_insert_with(|| Logs {
            text: String::new(),
            end: String::new(),
            changed: part.modified,
        });
        combined.text.push_str(&part.text);
        combined.end = end.encode();
        combined.changed = combined.changed.max(part.modified);
        if part.has_more {
            break;
        }
    }
    Ok(logs)
}

fn log_name(record: &ProcessRecord) -> String {
    let name = record.dir.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

/// Reads a chunk of a process's log, followed by a line that describes the process's status.
///
/// `status_digest` identifies the last status line that the client has received, and an unchanged
/// line is not repeated. Returns the chunk and the digest to pass next time.
fn read_with_status(
    record: &ProcessRecord,
    after: Option<u64>,
    status_digest: &str,
    max_bytes: u64,
    whole_lines: bool,
) -> io::Result<Option<(LogChunk, String)>> {
    // Read the process state before the log. In the opposite order, the process could print more
    // and exit between the two reads, and the client would see that output after the exit status
    // line.
    let state = record.state();
    let running = state.process.as_ref().filter(|process| process.is_alive());
    let line = match (running, &state.ended) {
        (Some(process), _) => format!(
            "--- process {} running since {}",
            process.pid, state.started_at
        ),
        (None, Some(ended)) => format!("--- {ended}; started at {}", state.started_at),
        (None, None) => "--- the process is not running".to_owned(),
    };
    let whole_lines = whole_lines && running.is_some();
    let Some(mut part) = record
        .log_file()
        .read_chunk(after, max_bytes, whole_lines)?
    else {
        return Ok(None);
    };
    let now = digest(line.as_bytes())[..STATUS_DIGEST_CHARS].to_owned();
    if part.has_more || now == status_digest {
        return Ok(Some((part, status_digest.to_owned())));
    }
    if !part.text.is_empty() && !part.text.ends_with('\n') {
        part.text.push('\n');
    }
    part.text.push_str(&line);
    part.text.push('\n');
    Ok(Some((part, now)))
}

/// Returns the record of the process that this resource ran before it was last replaced. If several
/// earlier processes have exited, picks the process that started last.
fn previous_record(ctx: &CallContext, own: &ProcessRecord) -> Option<ProcessRecord> {
    let key = ResourceKey {
        cluster: cluster_of(&ctx.instance_id).to_owned(),
        namespace: Sandbox::current().namespace().map(str::to_owned),
        stack: Some(ctx.stack.to_string()),
        resource: Some(ctx.resource.to_string()),
    };
    let records = fs::read_dir(own.dir.parent()?).ok()?;
    let ended = records
        .flatten()
        .map(|entry| ProcessRecord::sealed(entry.path(), &ctx.seals));
    let ended = ended.filter(|record| record.dir != own.dir);
    let ended = ended.filter_map(|record| {
        let state = record.state();
        let running = state.process.as_ref().is_some_and(ProcessId::is_alive);
        (!running && ResourceKey::of(&record)? == key).then_some((state.started_at, record))
    });
    // The timestamps use a fixed RFC 3339 format, so string order is chronological order.
    let last = ended.max_by(|one, other| one.0.cmp(&other.0));
    last.map(|(_, record)| record)
}

/// Identifies the resource that a process belongs to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ResourceKey {
    cluster: String,
    namespace: Option<String>,
    stack: Option<String>,
    resource: Option<String>,
}

impl ResourceKey {
    /// Returns `true` if this key has the same stack and resource names as the current call. The
    /// cluster and the namespace are not compared.
    pub(super) fn is_same_resource(&self, ctx: &CallContext) -> bool {
        (self.stack.as_deref(), self.resource.as_deref())
            == (Some(&*ctx.stack), Some(&*ctx.resource))
    }

    pub(super) fn of(record: &ProcessRecord) -> Option<Self> {
        let terms = record.settings()?;
        Some(Self {
            cluster: cluster_of(&terms.instance_id).to_owned(),
            namespace: record.origin().namespace,
            stack: terms.stack,
            resource: terms.resource,
        })
    }
}

fn cluster_of(instance_id: &str) -> &str {
    let parts = instance_id.rsplit_once('-');
    parts.map_or(instance_id, |(cluster, _)| cluster)
}
