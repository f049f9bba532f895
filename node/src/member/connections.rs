//! The connections that a member has open: how many there may be, and which one makes way for the next.
//!
//! Knows of each how many calls are open on it, and nothing of what they say.

use std::{
    collections::HashMap,
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use anneal_api::access::caller::Proof;
use rustix::process::{Resource, getrlimit};
use tokio_util::sync::CancellationToken;
use tonic::transport::server::TcpConnectInfo;

/// Open files that are kept for all else: the rows have 512, the log and checkpoints theirs, and so have the commands
/// that run and the calls that they make.
const FILES_KEPT: usize = 768;
/// Each takes some tens of KiB while it is idle.
const MOST_CONNECTIONS: usize = 10_000;
/// So many more are let in for other members while clients hold all that there may be.
const FOR_MEMBERS: usize = 32;

/// Both ends of a connection: no two that are open have the same.
type Ends = (SocketAddr, SocketAddr);

/// The open connections of a member; clones share them.
#[derive(Clone)]
pub(super) struct Connections {
    open: Arc<Mutex<Open>>,
    at_most: usize,
}

#[derive(Default)]
struct Open {
    connections: HashMap<Ends, Known>,
    /// Grows with everything that happens: what is idle longest has the smallest.
    moment: u64,
}

/// What is known of one connection.
struct Known {
    /// The moment at which it was made: another may have the same ends later.
    made: u64,
    /// Those that are open, by the moment of their begin, with what shows who makes each.
    calls: HashMap<u64, Arc<Proof>>,
    /// When it was made, or when its last call ended.
    idle_since: u64,
    /// The certificate that was shown on it, if any was.
    shown: Option<Arc<Proof>>,
    /// Whoever calls on it says nothing until the answer is there, as HTTP/1 has it.
    is_patient: bool,
    /// Another member has called on it.
    is_members: bool,
    /// There was no room for it, except for another member.
    is_late: bool,
    cut: CancellationToken,
}

/// An open connection's place among the others, until it is dropped.
pub(super) struct Place {
    connections: Connections,
    ends: Ends,
    made: u64,
    /// Says when it has to make way.
    pub(super) cut: CancellationToken,
}

/// A call that is open, until it is dropped.
pub(super) struct OpenCall {
    connections: Connections,
    ends: Ends,
    made: u64,
    begun: u64,
}

/// A client calls on a connection that there is room for only if it is another member's.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Crowded;

impl Connections {
    /// As many as the limit of open files of this process has room for.
    pub(super) fn as_files_allow() -> Self {
        let files = getrlimit(Resource::Nofile).current;
        let files = files.and_then(|files| usize::try_from(files).ok());
        Self::of(at_most(files.unwrap_or(usize::MAX)))
    }

    fn of(at_most: usize) -> Self {
        Self {
            open: Arc::default(),
            at_most,
        }
    }

    fn open(&self) -> MutexGuard<'_, Open> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Gives a new connection its place; the one that has been idle longest makes way for it if it has to. `None`: it can't be
    /// kept. `all` cuts every connection.
    pub(super) fn admit(&self, info: &TcpConnectInfo, all: &CancellationToken) -> Option<Place> {
        let ends = ends(info)?;
        let mut open = self.open();
        let is_late = open.connections.len() >= self.at_most && !open.cut_idle();
        if is_late && open.connections.len() >= self.at_most + FOR_MEMBERS {
            return None;
        }
        let cut = all.child_token();
        let made = open.next_moment();
        let known = Known {
            made,
            calls: HashMap::new(),
            shown: None,
            is_patient: false,
            idle_since: made,
            is_members: false,
            is_late,
            cut: cut.clone(),
        };
        open.connections.insert(ends, known);
        Some(Place {
            connections: self.clone(),
            ends,
            made,
            cut,
        })
    }

    /// Ends the connection that has been idle longest, if there is one.
    pub(super) fn make_room(&self) {
        self.open().cut_idle();
    }

    /// A call begins on a connection.
    ///
    /// # Errors
    /// There is no room for clients on it.
    pub(super) fn begin(
        &self,
        info: &TcpConnectInfo,
        of_member: bool,
        proof: Arc<Proof>,
    ) -> Result<Option<OpenCall>, Crowded> {
        let mut open = self.open();
        let begun = open.next_moment();
        let is_full = open.connections.len() > self.at_most;
        let Some((ends, known)) =
            ends(info).and_then(|ends| Some((ends, open.connections.get_mut(&ends)?)))
        else {
            // It has made way already.
            return Ok(None);
        };
        known.is_members |= of_member;
        if known.is_late && is_full && !known.is_members {
            return Err(Crowded);
        }
        known.is_late = false;
        known.calls.insert(begun, proof);
        let made = known.made;
        Ok(Some(OpenCall {
            connections: self.clone(),
            ends,
            made,
            begun,
        }))
    }

    /// A certificate was shown on a connection. It is looked at again, also while no call is open: whoever keeps the connection would
    /// never be let in again, though he has a new one by now.
    pub(super) fn note_certificate(&self, info: &TcpConnectInfo, proof: impl FnOnce() -> Proof) {
        let mut open = self.open();
        let known = ends(info).and_then(|ends| open.connections.get_mut(&ends));
        if let Some(known) = known.filter(|known| known.shown.is_none()) {
            known.shown = Some(Arc::new(proof()));
        }
    }

    /// Whoever calls on this connection can give no sign of life while they wait for an answer.
    pub(super) fn let_wait(&self, info: &TcpConnectInfo) {
        let mut open = self.open();
        if let Some(known) = ends(info).and_then(|ends| open.connections.get_mut(&ends)) {
            known.is_patient = true;
        }
    }

    /// Cuts every connection whose caller may not go on. Whoever may after all, with a new certificate, connects again.
    pub(super) fn cut_unless(&self, may_go_on: impl Fn(&Proof) -> bool) -> usize {
        let calls = |known: &Known| {
            let proofs = known.calls.values().chain(&known.shown);
            let proofs: Vec<_> = proofs.cloned().collect();
            (proofs, known.cut.clone())
        };
        // Looked at without the lock: that takes a while.
        let known: Vec<_> = self.open().connections.values().map(calls).collect();
        let over = known
            .iter()
            .filter(|(proofs, _)| !proofs.iter().all(|proof| may_go_on(proof)));
        over.map(|(_, cut)| cut.cancel()).count()
    }
}

impl Place {
    /// Whether it is for this side to say something.
    pub(super) fn is_waited_on(&self) -> bool {
        let mut open = self.connections.open();
        let known = open.known(&self.ends, self.made);
        known.is_some_and(|known| known.is_patient && !known.calls.is_empty())
    }
}

impl Open {
    fn next_moment(&mut self) -> u64 {
        self.moment += 1;
        self.moment
    }

    /// The one that was made between these ends at that moment, if it has not made way.
    fn known(&mut self, ends: &Ends, made: u64) -> Option<&mut Known> {
        self.connections
            .get_mut(ends)
            .filter(|known| known.made == made)
    }

    /// Whether there was one.
    fn cut_idle(&mut self) -> bool {
        let idle = self.connections.iter();
        let idle = idle.filter(|(_, known)| known.calls.is_empty() && !known.is_members);
        let Some(ends) = idle
            .min_by_key(|(_, known)| known.idle_since)
            .map(|(ends, _)| *ends)
        else {
            return false;
        };
        if let Some(known) = self.connections.remove(&ends) {
            known.cut.cancel();
        }
        true
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut open = self.connections.open();
        if open.known(&self.ends, self.made).is_some() {
            open.connections.remove(&self.ends);
        }
    }
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        let mut open = self.connections.open();
        let moment = open.next_moment();
        if let Some(known) = open.known(&self.ends, self.made) {
            known.calls.remove(&self.begun);
            known.idle_since = moment;
        }
    }
}

fn ends(info: &TcpConnectInfo) -> Option<Ends> {
    Some((info.local_addr?, info.remote_addr?))
}

/// How many connections there may be when so many files may be open.
fn at_most(files: usize) -> usize {
    let beside = files.saturating_sub(FILES_KEPT);
    // Of very few files each has to take what it gets.
    beside.max(files / 4).min(MOST_CONNECTIONS)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(port: u16) -> TcpConnectInfo {
        let address = |port: u16| Some(SocketAddr::from(([127, 0, 0, 1], port)));
        TcpConnectInfo {
            local_addr: address(7400),
            remote_addr: address(port),
        }
    }

    fn admit(connections: &Connections, port: u16) -> Place {
        let place = connections.admit(&info(port), &CancellationToken::new());
        place.expect("there is room")
    }

    #[test]
    fn most_files_are_for_connections_only_where_there_are_many() {
        assert_eq!(at_most(256), 64);
        assert_eq!(at_most(1_024), 256);
        assert_eq!(at_most(4_096), 4_096 - FILES_KEPT);
        assert_eq!(at_most(1 << 20), MOST_CONNECTIONS);
    }

    #[test]
    fn the_one_that_is_idle_longest_makes_way_and_none_with_an_open_call() {
        let connections = Connections::of(3);
        let [first, second, third] = [1, 2, 3].map(|port| admit(&connections, port));
        let watch = connections
            .begin(&info(1), false, Arc::default())
            .expect("there is room");
        drop(connections.begin(&info(2), false, Arc::default()));
        let fourth = admit(&connections, 4);
        let gone = [&first, &second, &third, &fourth].map(|place| place.cut.is_cancelled());
        assert_eq!(gone, [false, false, true, false]);
        drop(watch);
        let _fifth = admit(&connections, 5);
        assert!(second.cut.is_cancelled() && !first.cut.is_cancelled());
    }

    #[test]
    fn members_get_in_when_clients_hold_all_that_there_may_be() {
        let connections = Connections::of(2);
        let _places = [1, 2].map(|port| admit(&connections, port));
        let watches = [1, 2].map(|port| {
            connections
                .begin(&info(port), false, Arc::default())
                .expect("there is room")
        });
        let mut late = admit(&connections, 3);
        assert_eq!(
            connections.begin(&info(3), false, Arc::default()).err(),
            Some(Crowded)
        );
        assert!(connections.begin(&info(3), true, Arc::default()).is_ok());
        // From now on that is a member's, which never makes way.
        let other = admit(&connections, 4);
        let _another = admit(&connections, 5);
        assert!(other.cut.is_cancelled() && !late.cut.is_cancelled());
        drop(watches);
        late = admit(&connections, 6);
        assert!(
            connections.begin(&info(6), false, Arc::default()).is_ok(),
            "clients have left"
        );
        drop(late);
    }

    #[test]
    fn more_than_members_need_is_not_let_in() {
        let connections = Connections::of(1);
        let hold = |port: u16, of_member| {
            let place = admit(&connections, port);
            let call = connections.begin(&info(port), of_member, Arc::default());
            (place, call.expect("there is room"))
        };
        let _client = hold(1, false);
        let _members: Vec<_> = (2..)
            .take(FOR_MEMBERS)
            .map(|port| hold(port, true))
            .collect();
        let all = CancellationToken::new();
        assert!(connections.admit(&info(1_000), &all).is_none());
    }

    #[test]
    fn a_call_that_outlives_its_connection_is_not_counted_on_the_next_between_the_same_ends() {
        let connections = Connections::of(2);
        let first = admit(&connections, 1);
        let call = connections
            .begin(&info(1), false, Arc::default())
            .expect("there is room");
        drop(first);
        let _second = admit(&connections, 1);
        drop(call);
        assert_eq!(
            connections
                .open()
                .connections
                .values()
                .map(|known| known.calls.len())
                .sum::<usize>(),
            0
        );
    }
}
