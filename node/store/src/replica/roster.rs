//! The roster: where each member of the cluster listens, and what it has promised, as far as this member knows.
//!
//! A member whose files were rolled back can't tell by itself. The others can: a leader knows what each has acknowledged to
//! it, and members tell each other all that they know. It is kept beside the log, so that it outlives them. Knows nothing of
//! how members reach each other.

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

/// What a member has promised: the leadership that it last voted for or followed, and the last entry that it has
/// acknowledged to that leader. A later promise is larger: votes never go back, and entries that were acknowledged to a
/// leader are not replaced as long as it leads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Promise {
    /// Raft's term.
    pub term: u64,
    /// Who leads or wants to, in this term.
    pub leader_id: u64,
    /// The last entry.
    pub last_log_index: u64,
}

/// A member, as it was last seen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sighting {
    /// HOST:PORT where others reach it.
    pub address: String,
    /// Which process it was: the number of a later one is larger. 0: not known.
    pub process: u64,
    /// What it has promised at least.
    pub promise: Promise,
}

impl Sighting {
    /// Takes over what somebody else has seen: the address of the latest process, and the largest promise.
    fn update(&mut self, told: Self) -> Change {
        let before = self.clone();
        if told.process > self.process || self.address.is_empty() {
            (self.address, self.process) = (told.address, told.process);
        }
        self.promise = self.promise.max(told.promise);
        if self.address != before.address {
            Change::Move
        } else if *self != before {
            Change::Detail
        } else {
            Change::Nothing
        }
    }
}

/// This member's files hold less than it has promised.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the data directory is older than what member {member_id} has promised: member {told_by} knows that it has \
     acknowledged entry {} in term {}, and here the log ends at entry {} in term {}. A copy was put back, or a disk has lost \
     what was written. It can't take part again: while the other members run, remove it with `anneal cluster remove \
     {member_id}`, and start it with an empty data directory and --join HOST:PORT",
    .promised.last_log_index, .promised.term, .found.last_log_index, .found.term
)]
pub struct RolledBack {
    /// This member.
    pub member_id: u64,
    /// Who knows better.
    pub told_by: u64,
    /// What it has promised.
    pub promised: Promise,
    /// What is in its files.
    pub found: Promise,
}

/// The roster of one member; clones share it.
#[derive(Clone)]
pub struct Roster(Arc<Inner>);

struct Inner {
    owner: Addressee,
    log: LogStore,
    seen: Mutex<BTreeMap<u64, Sighting>>,
    /// Changes with the address of any member.
    moves: watch::Sender<()>,
    /// Changes with all that others should hear of at once.
    news: watch::Sender<()>,
}

/// What a change of the roster comes to.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    Nothing,
    /// Worth keeping.
    Detail,
    /// Worth telling.
    News,
    /// Somebody is elsewhere.
    Move,
}

impl Roster {
    /// The roster that is kept beside this log.
    pub fn open(owner: Addressee, log: LogStore) -> io::Result<Self> {
        let kept = log.roster()?.unwrap_or_default();
        let seen = kept.sightings.into_iter().map(read_sighting).collect();
        Ok(Self(Arc::new(Inner {
            owner,
            log,
            seen: Mutex::new(seen),
            moves: watch::Sender::new(()),
            news: watch::Sender::new(()),
        })))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Sighting>> {
        self.0.seen.lock().expect("no holder of the roster panics")
    }

    /// Changes whenever others should hear of something at once.
    pub fn news(&self) -> watch::Receiver<()> {
        self.0.news.subscribe()
    }

    /// Changes whenever a member is found at another address.
    pub fn moves(&self) -> watch::Receiver<()> {
        self.0.moves.subscribe()
    }

    /// A new process of this member begins, which others reach at this address.
    pub async fn begin(&self, address: &str) -> io::Result<()> {
        let roster = {
            let mut seen = self.lock();
            let own = seen.entry(self.0.owner.member_id).or_default();
            own.address = address.to_owned();
            own.process = next_process(own.process);
            self.message_of(&seen)
        };
        self.0.log.set_roster(&roster).await
    }

    /// The number of this process.
    pub fn process(&self) -> u64 {
        let seen = self.lock();
        let own = seen.get(&self.0.owner.member_id);
        own.map_or(0, |own| own.process)
    }

    /// Where a member was last seen; if it never was, where the membership says that it is.
    pub fn address_of(&self, member_id: u64, listed: &MemberNode) -> String {
        let seen = self.sighting(member_id).address;
        match seen.is_empty() {
            true => listed.address.clone(),
            false => seen,
        }
    }

    /// All addresses at which members were seen last, this one's among them.
    pub fn addresses(&self) -> Vec<String> {
        let seen = self.lock();
        let addresses = seen.values().map(|seen| seen.address.clone());
        addresses.filter(|address| !address.is_empty()).collect()
    }

    /// What is known of a member.
    pub fn sighting(&self, member_id: u64) -> Sighting {
        self.lock().get(&member_id).cloned().unwrap_or_default()
    }

    /// All of it, to be told or kept.
    pub fn message(&self) -> proto::Roster {
        self.message_of(&self.lock())
    }

    fn message_of(&self, seen: &BTreeMap<u64, Sighting>) -> proto::Roster {
        let last = self.0.log.last();
        let mut seen = seen.clone();
        // Whom this member has voted for, or followed, stood in that term, and has promised itself no less.
        for (leader_id, term) in self.0.log.stood() {
            let promise = Promise {
                term,
                leader_id,
                last_log_index: 0,
            };
            let leader = seen.entry(leader_id).or_default();
            leader.promise = leader.promise.max(promise);
        }
        proto::Roster {
            cluster_id: self.0.owner.cluster_id.clone(),
            member_id: self.0.owner.member_id,
            sightings: seen.iter().map(sighting_message).collect(),
            last: last.as_ref().map(codec::raft::log_id),
        }
    }

    /// Takes over what another member knows; of itself, this one knows best.
    pub fn learn(&self, told: proto::Roster) -> io::Result<()> {
        let told = told.sightings.into_iter().map(read_sighting);
        let me = self.0.owner.member_id;
        self.change(|all| {
            let others = told.filter(|(id, _)| *id != me);
            let changes = others.map(|(id, told)| all.entry(id).or_default().update(told));
            changes.max().unwrap_or(Change::Nothing)
        })
    }

    /// A member of a release that has no roster was found at this address.
    pub fn found(&self, member_id: u64, address: &str) -> io::Result<()> {
        self.change(|all| {
            let known = all.entry(member_id).or_default();
            let before = std::mem::replace(&mut known.address, address.to_owned());
            match before == address {
                true => Change::Nothing,
                false => Change::Move,
            }
        })
    }

    /// What members, this one among them, have acknowledged to this one in its leadership.
    pub fn acknowledged(
        &self,
        leadership: &LeadershipId,
        matched: impl IntoIterator<Item = (u64, u64)>,
    ) -> io::Result<()> {
        self.change(|all| {
            let mut change = Change::Nothing;
            for (id, last_log_index) in matched {
                let promise = Promise {
                    term: leadership.term,
                    leader_id: leadership.node_id,
                    last_log_index,
                };
                let known = all.entry(id).or_default();
                if promise > known.promise {
                    known.promise = promise;
                    change = Change::News;
                }
            }
            change
        })
    }

    /// Forgets who is no member any more.
    pub fn retain(&self, members: &Membership) -> io::Result<()> {
        let me = self.0.owner.member_id;
        self.change(|all| {
            let before = all.len();
            let stays = |id| id == me || members.get_node(&id).is_some();
            self.0.log.retain_stood(stays);
            all.retain(|id, _| stays(*id));
            match all.len() == before {
                true => Change::Nothing,
                false => Change::Detail,
            }
        })
    }

    /// Keeps what a change has changed, and tells of it if it is news.
    fn change(
        &self,
        change: impl FnOnce(&mut BTreeMap<u64, Sighting>) -> Change,
    ) -> io::Result<()> {
        let mut seen = self.lock();
        let change = change(&mut seen);
        if change > Change::Nothing {
            self.0.log.keep_roster(&self.message_of(&seen))?;
        }
        drop(seen);
        if change >= Change::News {
            self.0.news.send_replace(());
        }
        if change >= Change::Move {
            self.0.moves.send_replace(());
        }
        Ok(())
    }

    /// Compares what another member knows of this one with what its log holds.
    pub fn check(&self, told: &proto::Roster) -> Result<(), RolledBack> {
        let me = self.0.owner.member_id;
        let own = told.sightings.iter().find(|it| it.member_id == me);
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
            told_by: told.member_id,
            promised,
            found,
        })
    }
}

/// The upper half counts the starts of a data directory; the lower half is chance, which tells a copy's process from its
/// original's.
fn next_process(before: u64) -> u64 {
    let starts = (before >> 32) + 1;
    (starts << 32) | u64::from(rand::random::<u32>())
}

fn sighting_message((member_id, seen): (&u64, &Sighting)) -> proto::Sighting {
    let Promise {
        term,
        leader_id,
        last_log_index,
    } = seen.promise;
    proto::Sighting {
        member_id: *member_id,
        address: seen.address.clone(),
        process: seen.process,
        promise: Some(proto::Promise {
            term,
            leader_id,
            last_log_index,
        }),
    }
}

fn read_sighting(seen: proto::Sighting) -> (u64, Sighting) {
    let read = Sighting {
        address: seen.address,
        process: seen.process,
        promise: read_promise(seen.promise),
    };
    (seen.member_id, read)
}

fn read_promise(promise: Option<proto::Promise>) -> Promise {
    promise.map_or(Promise::default(), |promise| Promise {
        term: promise.term,
        leader_id: promise.leader_id,
        last_log_index: promise.last_log_index,
    })
}
