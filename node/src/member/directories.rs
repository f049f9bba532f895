//! The background upkeep of the working directories of Terraform configurations.

use std::{io, sync::Arc, time::Duration};

use anneal_changes::configuration::{ReplicaStacks, StoredStacks as _};
use anneal_statemachine::{
    event::{Event, EventKind},
    id::StackId,
    message::Message,
};
use anneal_store::replica::Replica;
use tokio::{
    task::spawn_blocking,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use super::stack_files::{StackFiles, directories};

/// Minimum time between two cleanups, each of which lists all working directories.
const MIN_CLEANUP_INTERVAL: Duration = Duration::from_secs(2);
/// Interval between cleanups of working directories in an idle cluster, where no new log entry
/// triggers a cleanup.
const MAX_CLEANUP_INTERVAL: Duration = Duration::from_secs(600);
/// Number of events to read at a time when deciding whether to remove a deleted stack's working
/// directory.
const PAGE_EVENTS: usize = 1024;

/// Spawns a task that periodically removes the working directories of destroyed stacks, and stores
/// those that the file store lacks. The task ends when `stop` is cancelled.
pub(super) fn spawn_upkeep(files: Arc<StackFiles>, replica: &Replica, stop: &CancellationToken) {
    let (replica, stop) = (replica.clone(), stop.clone());
    tokio::spawn(async move {
        tokio::select! {
            () = stop.cancelled() => {}
            () = clean_up_repeatedly(&files, &replica) => {}
        }
    });
}

async fn clean_up_repeatedly(files: &Arc<StackFiles>, replica: &Replica) {
    replica.level().until_live().await;
    let mut applied = replica.applied();
    loop {
        sleep(MIN_CLEANUP_INTERVAL).await;
        applied.mark_unchanged();
        let is_pending = clean_up(replica).await;
        let problem = is_pending.as_ref().err();
        let text =
            problem.map(|error| format!("cannot remove unused working directories: {error}"));
        replica.alarms().set("cleanup_failed", text);
        let files = Arc::clone(files);
        let stored = spawn_blocking(move || files.synchronize()).await;
        let problem = stored
            .map_err(io::Error::from)
            .and_then(|stored| stored)
            .err();
        let text = problem.map(|error| format!("cannot synchronize a working directory: {error}"));
        replica.alarms().set("directory_not_stored", text);
        if !is_pending.unwrap_or(false) {
            let _ = timeout(MAX_CLEANUP_INTERVAL, applied.changed()).await;
        }
    }
}

/// Runs a single cleanup pass. Returns `true` if some work was postponed, so the pass must be
/// repeated soon.
async fn clean_up(replica: &Replica) -> io::Result<bool> {
    let directories = directories(replica);
    let stacks = ReplicaStacks::new(replica.clone());
    let cleanup = spawn_blocking(move || {
        if let Err(error) = directories.assign_all(&stacks) {
            anneal_telemetry::warn!(%error, "failed to change the owner of a working directory");
        }
        if let Err(error) = directories.remove_unused_copies(&stacks) {
            anneal_telemetry::warn!(%error, "failed to remove the files of a finished plan");
        }
        directories.scan(|namespace, name| stacks.find(namespace, name).is_some())
    });
    let cleanup = cleanup.await??;
    if cleanup.is_empty() {
        return Ok(false);
    }
    // Catch up with the leader first. A replica that lags behind would mistake a new stack for a
    // deleted stack.
    if replica.linearize().await.is_err() {
        return Ok(true);
    }
    let (stacks, replica) = (ReplicaStacks::new(replica.clone()), replica.clone());
    spawn_blocking(move || cleanup.run(&stacks, &|id| was_destroyed(&replica, StackId(id)))).await?
}

/// Returns whether the stack's events prove that it was deleted without leaving any object behind.
/// Only then may its working directory be removed, because a retained object could be a file in
/// that directory. Returns `false` if the event history is incomplete.
fn was_destroyed(replica: &Replica, stack: StackId) -> io::Result<bool> {
    replica.read_then(
        |_| (),
        |(), rows| {
            let mut page = rows.events(Some(stack), (0, 0), PAGE_EVENTS)?;
            // Give up if early events were pruned. A stack's id is the log index of its creation,
            // so a complete history starts at that index.
            if page.first().is_none_or(|first| first.index != stack.0) {
                return Ok(false);
            }
            let mut is_deleted = false;
            while let Some(after) = page.last().map(|last| (last.index, last.ordinal)) {
                if page.iter().any(leaves_objects) {
                    return Ok(false);
                }
                is_deleted |= page.iter().any(|event| event.kind == EventKind::Deleted);
                page = rows.events(Some(stack), after, PAGE_EVENTS)?;
            }
            Ok(is_deleted)
        },
    )
}

fn leaves_objects(event: &Event) -> bool {
    match event.kind {
        EventKind::Forgotten => true,
        EventKind::Deleting => !matches!(event.message(), Message::Deleting),
        _ => false,
    }
}
