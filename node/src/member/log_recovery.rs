//! Recovers log entries that a former leader replicated but did not persist.
//!
//! A leader sends entries to its followers while writing them to its own disk. If the leader
//! crashes before the write completes, the entries may still be committed. On restart, this is
//! indistinguishable from a slightly rolled-back data directory.
//!
//! The member therefore fetches the entries of its last term as leader from its peers before taking
//! part in Raft. The result is the same as if the write had completed before the crash.

use std::{io, time::Duration};

use anneal_proto::peer::v1::{Roster, TakeBackRequest};
use anneal_store::{
    codec,
    network::{Channels, MAX_MESSAGE_BYTES, identify::connect_admission},
    storage::log::LogStore,
    types::{Entry, LogId},
};
use tonic::{Code, Status};

/// A peer that does not return entries within this time is considered unreachable.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Recovers log entries that this member replicated in its last term as leader, but did not persist
/// locally. Fetches the entries from the peer at `address` and appends them to the log.
///
/// # Errors
///
/// Returns an error if the log cannot be written.
pub(super) async fn recover_own_entries(
    log: &LogStore,
    member_id: u64,
    channels: &Channels,
    address: &str,
    peer_roster: &Roster,
) -> io::Result<()> {
    let peer_last_index = peer_roster.last.map_or(0, |last| last.index);
    while let (Some(vote), Some(last)) = log.vote_and_last() {
        if vote.leader_id.node_id != member_id || last.index >= peer_last_index {
            return Ok(());
        }
        let entries = match fetch_entries(channels, address, &peer_roster.cluster_id, last).await {
            Ok(entries) => entries,
            Err(status) => {
                tracing::warn!(
                    address,
                    error = status.message(),
                    "failed to recover log entries from a peer"
                );
                return Ok(());
            }
        };
        let is_own = |entry: &Entry| entry.log_id.leader_id == vote.leader_id;
        let entries: Vec<Entry> = entries.into_iter().take_while(is_own).collect();
        let Some(newest) = entries.last().map(|entry| entry.log_id.index) else {
            return Ok(());
        };
        log.clone().append_durably(entries).await?;
        tracing::info!(
            from = last.index + 1,
            newest,
            "recovered log entries from a peer"
        );
    }
    Ok(())
}

/// Fetches a batch of the entries that follow `after`. Returns no entries if the peer's log has
/// diverged.
async fn fetch_entries(
    channels: &Channels,
    address: &str,
    cluster_id: &str,
    after: LogId,
) -> Result<Vec<Entry>, Status> {
    let request = TakeBackRequest {
        cluster_id: cluster_id.to_owned(),
        after: Some(codec::raft::log_id(&after)),
    };
    let mut client =
        connect_admission(channels, address)?.max_decoding_message_size(MAX_MESSAGE_BYTES);
    let response = tokio::time::timeout(FETCH_TIMEOUT, client.take_back(request)).await;
    let response = match response.map_err(|_| Status::deadline_exceeded("request timed out"))? {
        Ok(response) => response.into_inner(),
        Err(status) if status.code() == Code::NotFound => return Ok(Vec::new()),
        Err(status) => return Err(status),
    };
    let entries = response.entries.into_iter().map(codec::raft::read_entry);
    let entries: Result<_, _> = entries.collect();
    entries.map_err(|error| Status::data_loss(error.to_string()))
}
