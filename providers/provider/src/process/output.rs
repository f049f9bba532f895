//! What a process has printed, for people: with the end of the one before it, since whoever asks often asks why that ended.

use std::fs;
use std::io;

use super::record::Record;
use crate::call::CallContext;
use crate::printed::{Logs, LogsRequest, Part, Place};
use crate::process_id::ProcessId;
use crate::read_values::digest;

/// So much of a digest tells one line about a process from the next.
const SAID_CHARS: usize = 12;

/// What the instance's process has printed, and before it what the last one of the same resource did that has ended. Each is
/// followed by a line that says what became of the process, whenever that has changed.
pub(super) fn of(ctx: &CallContext, request: LogsRequest<'_>) -> io::Result<Option<Logs>> {
    let own = Record::of(ctx);
    let after = Place::read(request.after);
    let is_after = |record: &Record| after.as_ref().is_some_and(|it| it.file == name(record));
    let mut records = vec![own];
    if !is_after(&records[0]) {
        let before = before(ctx, &records[0]);
        // Whoever reads on needs no more of it than what is new.
        if let Some(before) = before.filter(|before| after.is_none() || is_after(before)) {
            records.insert(0, before);
        }
    }
    records.retain(|record| record.printed().exists());
    let each = u64::try_from(request.max_bytes / records.len().max(1)).unwrap_or(u64::MAX);
    let mut logs = None;
    for record in &records {
        let known = after.as_ref().filter(|after| after.file == name(record));
        let begin = match (known, &after) {
            (Some(known), _) => Some(known.at),
            // It has come since.
            (None, Some(_)) => Some(0),
            (None, None) => None,
        };
        let said = known.map_or("", |known| known.said.as_str());
        let Some((part, said)) = told(record, begin, said, each, request.whole_lines)? else {
            continue;
        };
        let end = Place {
            file: name(record),
            at: part.end,
            said,
        };
        let whole = logs.get_or_insert_with(|| Logs {
            text: String::new(),
            end: String::new(),
            changed: part.changed,
        });
        whole.text.push_str(&part.text);
        whole.end = end.write();
        whole.changed = whole.changed.max(part.changed);
        if part.more {
            break;
        }
    }
    Ok(logs)
}

fn name(record: &Record) -> String {
    let name = record.dir.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

/// What a process has printed, and the digest of what is said of it.
fn told(
    record: &Record,
    after: Option<u64>,
    said: &str,
    max_bytes: u64,
    whole_lines: bool,
) -> io::Result<Option<(Part, String)>> {
    // Before its output, so that nothing follows on its end.
    let state = record.state();
    let runs = state.process.as_ref().filter(|process| process.is_alive());
    let line = match (runs, &state.ended) {
        (Some(process), _) => format!(
            "--- process {} runs since {}",
            process.pid, state.started_at
        ),
        (None, Some(ended)) => format!("--- {ended}; it was started at {}", state.started_at),
        (None, None) => "--- it does not run".to_owned(),
    };
    let whole_lines = whole_lines && runs.is_some();
    let Some(mut part) = record.printed().part(after, max_bytes, whole_lines)? else {
        return Ok(None);
    };
    let now = digest(line.as_bytes())[..SAID_CHARS].to_owned();
    if part.more || now == said {
        return Ok(Some((part, said.to_owned())));
    }
    if !part.text.is_empty() && !part.text.ends_with('\n') {
        part.text.push('\n');
    }
    part.text.push_str(&line);
    part.text.push('\n');
    Ok(Some((part, now)))
}

/// The record of the last process of the same resource that has ended, if there was another instance.
fn before(ctx: &CallContext, own: &Record) -> Option<Record> {
    let of = Owner {
        cluster: cluster_of(&ctx.instance_id).to_owned(),
        stack: Some(ctx.stack.to_string()),
        resource: Some(ctx.resource.to_string()),
    };
    let records = fs::read_dir(own.dir.parent()?).ok()?;
    let ended = records
        .flatten()
        .map(|entry| Record::sealed(entry.path(), &ctx.seals));
    let ended = ended.filter(|record| record.dir != own.dir);
    let ended = ended.filter_map(|record| {
        let state = record.state();
        let runs = state.process.as_ref().is_some_and(ProcessId::is_alive);
        (!runs && Owner::of(&record)? == of).then_some((state.started_at, record))
    });
    // Written as RFC 3339, always in the same way, the later one is the greater text.
    let last = ended.max_by(|one, other| one.0.cmp(&other.0));
    last.map(|(_, record)| record)
}

/// The resource that a process is of.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Owner {
    cluster: String,
    stack: Option<String>,
    resource: Option<String>,
}

impl Owner {
    /// Whether it is the resource that a call is about, in whatever cluster.
    pub(super) fn is_same_resource(&self, ctx: &CallContext) -> bool {
        (self.stack.as_deref(), self.resource.as_deref())
            == (Some(&*ctx.stack), Some(&*ctx.resource))
    }

    pub(super) fn of(record: &Record) -> Option<Self> {
        let terms = record.terms()?;
        Some(Self {
            cluster: cluster_of(&terms.instance_id).to_owned(),
            stack: terms.stack,
            resource: terms.resource,
        })
    }
}

fn cluster_of(instance_id: &str) -> &str {
    let parts = instance_id.rsplit_once('-');
    parts.map_or(instance_id, |(cluster, _)| cluster)
}
