//! Batches the action results received from engines and proposes them.
//!
//! The state machine decides whether a result is valid. A batch is acknowledged only after it has
//! been applied; in every other case the engine resends it.

use std::sync::Arc;
use std::time::Duration;

use anneal_failpoint::{self as failpoint, Failpoint};
use anneal_statemachine::command::{CommandKind, ReportItem};
use anneal_statemachine::id::EngineRef;
use anneal_store::{
    codec::{self, DecodeError},
    replica::{Leadership, ProposeError, Replica},
};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use prost::Message;
use tokio::sync::mpsc;

use crate::lease::hub::{EngineHub, ReceivedResults};

/// Maximum number of results per log entry. Applying this many takes a few milliseconds.
const MAX_ENTRY_RESULTS: usize = 512;
/// Size in bytes at which no more result batches are added to a log entry. Batches are never split,
/// so an entry can exceed this size.
const MAX_ENTRY_BYTES: usize = 512 * 1_024;
/// Maximum number of proposed but unapplied entries. Kept small so that results arriving in the
/// meantime are combined into one entry.
const MAX_PENDING_ENTRIES: usize = 2;

/// Delay before an engine is asked to resend results, because a lost quorum takes time to recover.
const RESEND_DELAY: Duration = Duration::from_millis(100);

/// Proposes incoming results until the leadership ends.
pub(super) async fn run(
    replica: Replica,
    leadership: Leadership,
    hub: Arc<EngineHub>,
    mut intake: mpsc::Receiver<ReceivedResults>,
) -> Result<(), ProposeError> {
    let mut pending = FuturesUnordered::new();
    loop {
        tokio::select! {
            Some((acks, applied)) = pending.next(), if !pending.is_empty() => {
                let acks: Vec<(EngineRef, u64)> = acks;
                failpoint::pass(Failpoint::ReportDecided);
                for (engine, sequence) in acks {
                    hub.acknowledge_results(engine, sequence, applied);
                }
            }
            first = intake.recv(), if pending.len() < MAX_PENDING_ENTRIES => {
                let Some(first) = first else { return Ok(()) };
                let entry = collect_entry(first, &mut intake);
                let command = CommandKind::Report { items: entry.items };
                let acks = entry.acks;
                failpoint::pass(Failpoint::ReportReceived);
                let submitted = replica.submit(&leadership, command).await?;
                pending.push(async move {
                    let committed = submitted.committed().await;
                    if let Err(error) = &committed {
                        anneal_telemetry::debug!(%error, "failed to apply action results");
                        // The engine resends its results as soon as it learns of the failure. Delay
                        // that response to avoid a tight retry loop.
                        tokio::time::sleep(RESEND_DELAY).await;
                    }
                    (acks, committed.is_ok())
                });
            }
        }
    }
}

/// The action results to commit in one log entry. Engines send results in batches, and `acks` lists
/// the batches to acknowledge once the entry is applied.
struct ReportEntry {
    items: Vec<ReportItem>,
    acks: Vec<(EngineRef, u64)>,
    bytes: usize,
}

/// Combines `first` with other queued batches, until the log entry reaches `MAX_ENTRY_RESULTS` or
/// `MAX_ENTRY_BYTES`.
fn collect_entry(
    first: ReceivedResults,
    intake: &mut mpsc::Receiver<ReceivedResults>,
) -> ReportEntry {
    let mut entry = ReportEntry {
        items: Vec::new(),
        acks: Vec::new(),
        bytes: 0,
    };
    entry.add(first);
    while entry.items.len() < MAX_ENTRY_RESULTS
        && entry.bytes < MAX_ENTRY_BYTES
        && let Ok(next) = intake.try_recv()
    {
        entry.add(next);
    }
    entry
}

impl ReportEntry {
    fn add(&mut self, batch: ReceivedResults) {
        self.acks.push((batch.engine, batch.sequence));
        for report in batch.reports {
            self.bytes += report.len();
            match decode_report(report) {
                Ok(item) => self.items.push(item),
                // Drop the result but still acknowledge its batch, because resending cannot fix a
                // malformed result. The action stays in flight until its engine's lease expires.
                Err(error) => {
                    anneal_telemetry::error!(engine = %batch.engine, %error, "failed to decode action result");
                }
            }
        }
    }
}

fn decode_report(report: bytes::Bytes) -> Result<ReportItem, DecodeError> {
    let report = anneal_proto::log::v1::Report::decode(report)?;
    codec::read_report(report)
}
