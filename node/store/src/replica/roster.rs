//! The roster records each member's last known address and acknowledged Raft state.
//!
//! A member cannot detect on its own that its files were rolled back, but its peers can: the leader
//! knows what each member has acknowledged, and members exchange their rosters. The roster is
//! persisted next to the log so that it survives restarts. This module does not depend on the
//! transport.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex, MutexGuard},
};

use anneal_proto::peer::v1 as proto;
use tokio::sync::watch;

use crate::{
    codec,
    network::Addressee,
    storage::log::LogStore,
    types::{LeadershipId, MemberNode, Membership},
};

/// The Raft state that a member has confirmed to its peers: the leader or candidate of its latest
/// vote, and the last log index that it acknowledged to that leader.
///
/// This value only ever increases. Votes never go backwards, and a leader never replaces entries
/// that were acknowledged in its own term. A decrease therefore means that the member's files were
/// replaced by an older copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Promise {
    /// Raft term of the vote.
    pub term: u64,
    /// ID of the leader or candidate in `term`.
    pub leader_id: u64,
    /// Index of the last acknowledged entry.
    pub last_log_index: u64,
}

/// The latest known information about a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberObservation {
    /// The `HOST:PORT` at which peers can reach the member.
    pub address: String,
    /// Identifies the member's process, and increases with every restart. 0 means unknown.
    pub process: u64,
    /// The latest vote and log index that the member is known to have acknowledged. The member's
    /// actual state may be further ahead.
    pub promise: Promise,
}

impl MemberObservation {
    /// Merges `received`, a peer's record of the same member, into this record. Keeps the address
    /// from the member's most recent start, and the newer acknowledged Raft state.
    fn merge(&mut self, received: Self) -> RosterChange {
        let before = self.clone();
        if received.process > self.process || self.address.is_empty() {
            (self.address, self.process) = (received.address, received.process);
        }
        self.promise = self.promise.max(received.promise);
        if self.address != before.address {
            RosterChange::AddressChanged
        } else if *self != before {
            RosterChange::Minor
        } else {
            RosterChange::Unchanged
        }
    }
}

/// Error returned when this member's files are behind the state that it has acknowledged to its
/// peers.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the data directory is missing writes that member {member_id} has acknowledged: member \
     {told_by} recorded entry {} in term {}, but the local log ends at entry {} in term {}. \
     The directory was restored from a copy, or the disk lost writes. This member cannot rejoin \
     as is: while the other members are running, remove it with `anneal cluster remove \
     {member_id}`, then start it with an empty data directory and --join HOST:PORT",
    .promised.last_log_index, .promised.term, .found.last_log_index, .found.term
)]
pub struct RolledBack {
    /// ID of the member that was rolled back.
    pub member_id: u64,
    /// ID of the peer that reported the discrepancy.
    pub told_by: u64,
    /// The Raft vote and log index that the member had acknowledged earlier, according to the peer
    /// `told_by`.
    pub promised: Promise,
    /// The Raft vote and last log index that the member's files actually contain.
    pub found: Promise,
}

/// This member's record of every member's last known address and acknowledged Raft state. Clones
/// share the same data.
#[derive(Clone)]
pub struct Roster(Arc<RosterInner>);

struct RosterInner {
    owner: Addressee,
    log: LogStore,
    sightings: Mutex<BTreeMap<u64, MemberObservation>>,
    /// Notified when any member's address changes.
    address_changes: watch::Sender<()>,
    /// Notified on changes that should be sent to peers immediately.
    urgent_changes: watch::Sender<()>,
}

/// How significant a change to the `Roster` is, from least to most. Determines whether the change
/// is persisted and how soon peers are notified.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum RosterChange {
    Unchanged,
    /// The changed roster must be persisted, but peers do not need the change immediately.
    Minor,
    /// The changed roster must be persisted, and sent to peers immediately.
    Urgent,
    /// A member's address changed, so connections must be updated too.
    AddressChanged,
}

impl Roster {
    /// Loads the roster stored with `log`.
    pub fn open(owner: Addressee, log: LogStore) -> io::Result<Self> {
        let stored = log.roster()?.unwrap_or_default();
        let known = stored.sightings.into_iter().map(read_sighting).collect();
        Ok(Self(Arc::new(RosterInner {
            owner,
            log,
            sightings: Mutex::new(known),
            address_changes: watch::Sender::new(()),
            urgent_changes: watch::Sender::new(()),
        })))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, MemberObservation>> {
        self.0
            .sightings
            .lock()
            .expect("roster lock is not poisoned")
    }

    /// Returns a watch that fires when the roster should be sent to peers immediately.
    pub fn urgent_changes(&self) -> watch::Receiver<()> {
        self.0.urgent_changes.subscribe()
    }

    /// Returns a watch that fires when a member's address changes.
    pub fn address_changes(&self) -> watch::Receiver<()> {
        self.0.address_changes.subscribe()
    }

    /// Durably records that a new process of this member has started at `address`.
    pub async fn record_start(&self, address: &str) -> io::Result<()> {
        let roster = {
            let mut known = self.lock();
            let own = known.entry(self.0.owner.member_id).or_default();
            own.address = address.to_owned();
            own.process = next_process(own.process);
            self.message_of(&known)
        };
        self.0.log.set_roster(&roster).await
    }

    /// Returns a number that identifies the current run of this member and increases with every
    /// restart. 0 means unknown.
    pub fn process(&self) -> u64 {
        let known = self.lock();
        let own = known.get(&self.0.owner.member_id);
        own.map_or(0, |own| own.process)
    }

    /// Returns a member's last known address, falling back to the address in the membership.
    pub fn address_of(&self, member_id: u64, listed: &MemberNode) -> String {
        let known = self.sighting(member_id).address;
        if known.is_empty() {
            listed.address.clone()
        } else {
            known
        }
    }

    /// Returns the last known addresses of all members, including this member.
    pub fn addresses(&self) -> Vec<String> {
        let sightings = self.lock();
        let addresses = sightings
            .values()
            .map(|sightings| sightings.address.clone());
        addresses.filter(|address| !address.is_empty()).collect()
    }

    /// Returns the roster entry for a member, or an empty entry if the member is unknown.
    pub fn sighting(&self, member_id: u64) -> MemberObservation {
        self.lock().get(&member_id).cloned().unwrap_or_default()
    }

    /// Returns the roster as a protobuf message, for sending or storing.
    pub fn message(&self) -> proto::Roster {
        self.message_of(&self.lock())
    }

    fn message_of(&self, known: &BTreeMap<u64, MemberObservation>) -> proto::Roster {
        let last = self.0.log.last();
        let mut known = known.clone();
        // This member's own votes reveal how far its peers have got. For example, a vote for peer 2
        // in term 5 proves that peer 2 voted in term 5, because a Raft candidate always votes for
        // itself. Record that in the peer's entry, unless the entry is already newer.
        for (leader_id, term) in self.0.log.vote_history() {
            let promise = Promise {
                term,
                leader_id,
                last_log_index: 0,
            };
            let leader = known.entry(leader_id).or_default();
            leader.promise = leader.promise.max(promise);
        }
        proto::Roster {
            cluster_id: self.0.owner.cluster_id.clone(),
            member_id: self.0.owner.member_id,
            sightings: known.iter().map(sighting_message).collect(),
            last: last.as_ref().map(codec::raft::log_id),
        }
    }

    /// Merges the member addresses and acknowledged Raft states that a peer has sent. The peer's
    /// entry for this member is ignored.
    pub fn merge(&self, received: proto::Roster) -> io::Result<()> {
        let received = received.sightings.into_iter().map(read_sighting);
        let me = self.0.owner.member_id;
        self.modify(|all| {
            let others = received.filter(|(id, _)| *id != me);
            let changes = others.map(|(id, received)| all.entry(id).or_default().merge(received));
            changes.max().unwrap_or(RosterChange::Unchanged)
        })
    }

    /// Records the log indexes that members, including the leader itself, have acknowledged during
    /// `leadership`.
    pub fn record_acknowledged(
        &self,
        leadership: &LeadershipId,
        matched: impl IntoIterator<Item = (u64, u64)>,
    ) -> io::Result<()> {
        self.modify(|all| {
            let mut change = RosterChange::Unchanged;
            for (id, last_log_index) in matched {
                let promise = Promise {
                    term: leadership.term,
                    leader_id: leadership.node_id,
                    last_log_index,
                };
                let known = all.entry(id).or_default();
                if promise > known.promise {
                    known.promise = promise;
                    change = RosterChange::Urgent;
                }
            }
            change
        })
    }

    /// Removes the entries of members that have left the cluster.
    pub fn retain(&self, members: &Membership) -> io::Result<()> {
        let me = self.0.owner.member_id;
        self.modify(|all| {
            let before = all.len();
            let stays = |id| id == me || members.get_node(&id).is_some();
            self.0.log.retain_vote_history(stays);
            all.retain(|id, _| stays(*id));
            if all.len() == before {
                RosterChange::Unchanged
            } else {
                RosterChange::Minor
            }
        })
    }

    /// Runs `change`, persists the roster if it was modified, and notifies the relevant watchers.
    fn modify(
        &self,
        change: impl FnOnce(&mut BTreeMap<u64, MemberObservation>) -> RosterChange,
    ) -> io::Result<()> {
        let mut known = self.lock();
        let change = change(&mut known);
        if change > RosterChange::Unchanged {
            self.0.log.queue_roster(&self.message_of(&known))?;
        }
        drop(known);
        if change >= RosterChange::Urgent {
            self.0.urgent_changes.send_replace(());
        }
        if change >= RosterChange::AddressChanged {
            self.0.address_changes.send_replace(());
        }
        Ok(())
    }

    /// Checks that this member's data directory was not rolled back to an older copy.
    ///
    /// `received` comes from a peer, and includes the vote and log index that this member is known
    /// to have acknowledged. The check fails if the local log is behind those values.
    pub fn check(&self, received: &proto::Roster) -> Result<(), RolledBack> {
        let me = self.0.owner.member_id;
        let own = received.sightings.iter().find(|it| it.member_id == me);
        let promised = own.map_or(Promise::default(), |own| read_promise(own.promise));
        let (vote, last) = self.0.log.vote_and_last();
        let leadership = vote.map(|vote| vote.leader_id);
        let found = Promise {
            term: leadership.map_or(0, |it| it.term),
            leader_id: leadership.map_or(0, |it| it.node_id),
            last_log_index: last.map_or(0, |last| last.index),
        };
        if promised <= found {
            return Ok(());
        }
        Err(RolledBack {
            member_id: me,
            told_by: received.member_id,
            promised,
            found,
        })
    }
}

/// Returns the number that identifies this run of the member, given the number of the previous run.
///
/// The upper 32 bits count how often a member has started from this data directory. The lower 32
/// bits are random, so that a copy of the directory gets a different number than the original.
fn next_process(before: u64) -> u64 {
    let starts = (before >> 32) + 1;
    (starts << 32) | u64::from(rand::random::<u32>())
}

fn sighting_message((member_id, known): (&u64, &MemberObservation)) -> proto::Sighting {
    let Promise {
        term,
        leader_id,
        last_log_index,
    } = known.promise;
    proto::Sighting {
        member_id: *member_id,
        address: known.address.clone(),
        process: known.process,
        promise: Some(proto::Promise {
            term,
            leader_id,
            last_log_index,
        }),
    }
}

fn read_sighting(known: proto::Sighting) -> (u64, MemberObservation) {
    let read = MemberObservation {
        address: known.address,
        process: known.process,
        promise: read_promise(known.promise),
    };
    (known.member_id, read)
}

fn read_promise(promise: Option<proto::Promise>) -> Promise {
    promise.map_or(Promise::default(), |promise| Promise {
        term: promise.term,
        leader_id: promise.leader_id,
        last_log_index: promise.last_log_index,
    })
}
