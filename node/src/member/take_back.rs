//! A leader sends entries to the others while it writes them itself. If it dies before they are on its disk, others may have
//! them, and they may be decided: but it can't tell that from files that were rolled back by a moment.
//!
//! So it takes back what it finds of its last leadership, before it takes part in anything. To the others it is then as if
//! it had written them just before it died.

use std::{io, time::Duration};

use anneal_proto::peer::v1::{Roster, TakeBackRequest};
use anneal_store::{
    codec,
    network::{Channels, MESSAGE_BYTES, identify::client},
    storage::log::LogStore,
    types::{Entry, LogId},
};
use tonic::{Code, Status};

/// Entries come within this, or their owner counts as away.
const WITHIN: Duration = Duration::from_secs(10);

/// Takes back what a member at this address, which has told its last entry, has of this one's last leadership.
///
/// # Errors
/// The log can't be written.
pub(super) async fn take_back(
    log: &LogStore,
    member_id: u64,
    channels: &Channels,
    address: &str,
    told: &Roster,
) -> io::Result<()> {
    let there = told.last.map_or(0, |last| last.index);
    while let (Some(vote), Some(last)) = log.vote_and_last() {
        if vote.leader_id.node_id != member_id || last.index >= there {
            return Ok(());
        }
        let entries = match ask(channels, address, &told.cluster_id, last).await {
            Ok(entries) => entries,
            Err(status) => {
                tracing::warn!(address, error = status.message(), "nothing is taken back");
                return Ok(());
            }
        };
        let own = |entry: &Entry| entry.log_id.leader_id == vote.leader_id;
        let entries: Vec<Entry> = entries.into_iter().take_while(own).collect();
        let Some(newest) = entries.last().map(|entry| entry.log_id.index) else {
            return Ok(());
        };
        log.clone().add(entries).await?;
        tracing::info!(from = last.index + 1, newest, "entries are taken back");
    }
    Ok(())
}

/// Some of the entries that follow this one; none as well if the log there has gone another way since.
async fn ask(
    channels: &Channels,
    address: &str,
    cluster_id: &str,
    after: LogId,
) -> Result<Vec<Entry>, Status> {
    let request = TakeBackRequest {
        cluster_id: cluster_id.to_owned(),
        after: Some(codec::raft::log_id(&after)),
    };
    let mut client = client(channels, address)?.max_decoding_message_size(MESSAGE_BYTES);
    let answer = tokio::time::timeout(WITHIN, client.take_back(request)).await;
    let answer = match answer.map_err(|_| Status::deadline_exceeded("no answer"))? {
        Ok(answer) => answer.into_inner(),
        Err(status) if status.code() == Code::NotFound => return Ok(Vec::new()),
        Err(status) => return Err(status),
    };
    let entries = answer.entries.into_iter().map(codec::raft::read_entry);
    let entries: Result<_, _> = entries.collect();
    entries.map_err(|error| Status::data_loss(error.to_string()))
}
