//! Tracks a member's open connections, enforces the connection limit, and evicts idle connections.
//!
//! This module tracks which calls are open on each connection, but does not inspect their contents.

use std::{
    collections::HashMap,
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use anneal_api::access::caller::CallCredentials;
use rustix::process::{Resource, getrlimit};
use tokio_util::sync::CancellationToken;
use tonic::transport::server::TcpConnectInfo;

/// File descriptors reserved for other uses: 512 for the row store, and the rest for the log,
/// checkpoints, child processes and outgoing calls.
const RESERVED_FILES: usize = 768;
/// Upper bound on the connection limit. An idle connection uses some tens of KiB of memory.
const MAX_CONNECTIONS: usize = 10_000;
/// Extra connections reserved for other members when clients have exhausted the limit.
const RESERVED_FOR_MEMBERS: usize = 32;

/// The local and remote address, which uniquely identify an open connection.
type AddressPair = (SocketAddr, SocketAddr);

/// The registry of a member's open connections. Clones share the same state.
#[derive(Clone)]
pub(super) struct Connections {
    table: Arc<Mutex<ConnectionTable>>,
    limit: usize,
}

#[derive(Default)]
struct ConnectionTable {
    connections: HashMap<AddressPair, ConnectionState>,
    /// Logical clock that advances with every event. Used to find the connection that has been idle
    /// longest.
    clock: u64,
}

/// The state of an open connection.
struct ConnectionState {
    /// Logical time at which the connection was accepted. Distinguishes connections that reuse the
    /// same addresses.
    accepted_at: u64,
    /// The credentials of each open call, keyed by the logical time at which the call started.
    calls: HashMap<u64, Arc<CallCredentials>>,
    /// Logical time at which the connection was accepted or its last call ended.
    idle_since: u64,
    /// The client certificate presented on the connection, if any.
    certificate: Option<Arc<CallCredentials>>,
    /// Whether the client uses HTTP/1. Such a client sends nothing while it waits for a response,
    /// so silence does not mean that the client is dead.
    is_http1: bool,
    /// Whether a cluster member has used the connection. Such connections are never evicted.
    is_member: bool,
    /// Whether the connection was accepted over the limit, using one of the slots reserved for
    /// members.
    is_over_limit: bool,
    close: CancellationToken,
}

/// A connection's registration, which is removed on drop.
pub(super) struct ConnectionSlot {
    connections: Connections,
    addresses: AddressPair,
    accepted_at: u64,
    /// Cancelled when the connection must close.
    pub(super) close: CancellationToken,
}

/// Guard that counts a call as open until the guard is dropped.
pub(super) struct OpenCall {
    connections: Connections,
    addresses: AddressPair,
    accepted_at: u64,
    started_at: u64,
}

/// The connection limit for clients is reached. The connection was accepted only because some
/// capacity is reserved for cluster members, and the caller is not a member.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ConnectionLimitReached;

impl Connections {
    /// Creates a registry whose connection limit is derived from the process's open file limit.
    pub(super) fn from_file_limit() -> Self {
        let files = getrlimit(Resource::Nofile).current;
        let files = files.and_then(|files| usize::try_from(files).ok());
        Self::with_limit(connection_limit(files.unwrap_or(usize::MAX)))
    }

    fn with_limit(limit: usize) -> Self {
        Self {
            table: Arc::default(),
            limit,
        }
    }

    fn table(&self) -> MutexGuard<'_, ConnectionTable> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a new connection, evicting the longest-idle connection if the limit is reached.
    /// Returns `None` if the connection must be closed. Cancelling `close_all` closes every
    /// connection.
    pub(super) fn admit(
        &self,
        info: &TcpConnectInfo,
        close_all: &CancellationToken,
    ) -> Option<ConnectionSlot> {
        let addresses = address_pair(info)?;
        let mut table = self.table();
        let is_over_limit = table.connections.len() >= self.limit && !table.close_longest_idle();
        if is_over_limit && table.connections.len() >= self.limit + RESERVED_FOR_MEMBERS {
            return None;
        }
        let close = close_all.child_token();
        let accepted_at = table.tick();
        let connection = ConnectionState {
            accepted_at,
            calls: HashMap::new(),
            certificate: None,
            is_http1: false,
            idle_since: accepted_at,
            is_member: false,
            is_over_limit,
            close: close.clone(),
        };
        table.connections.insert(addresses, connection);
        Some(ConnectionSlot {
            connections: self.clone(),
            addresses,
            accepted_at,
            close,
        })
    }

    /// Closes the connection that has been idle longest, if any.
    pub(super) fn evict_idle(&self) {
        self.table().close_longest_idle();
    }

    /// Closes a connection after `delay`, even if calls are open.
    pub(super) fn close_after(&self, info: &TcpConnectInfo, delay: Duration) {
        let table = self.table();
        let connection = address_pair(info).and_then(|addresses| table.connections.get(&addresses));
        if let Some(close) = connection.map(|connection| connection.close.clone()) {
            tokio::spawn(async move {
                tokio::time::sleep(delay).await;
                close.cancel();
            });
        }
    }

    /// Registers the start of a call on a connection.
    ///
    /// # Errors
    ///
    /// Returns an error if the caller is not a member and its connection occupies a slot reserved
    /// for members.
    pub(super) fn begin_call(
        &self,
        info: &TcpConnectInfo,
        is_member: bool,
        credentials: Arc<CallCredentials>,
    ) -> Result<Option<OpenCall>, ConnectionLimitReached> {
        let mut table = self.table();
        let started_at = table.tick();
        let is_full = table.connections.len() > self.limit;
        let Some((addresses, connection)) = address_pair(info)
            .and_then(|addresses| Some((addresses, table.connections.get_mut(&addresses)?)))
        else {
            // The connection was evicted from the registry, so the call cannot be tracked.
            return Ok(None);
        };
        connection.is_member |= is_member;
        if connection.is_over_limit && is_full && !connection.is_member {
            return Err(ConnectionLimitReached);
        }
        connection.is_over_limit = false;
        credentials.renew(connection.calls.values_mut());
        connection.calls.insert(started_at, credentials);
        let accepted_at = connection.accepted_at;
        Ok(Some(OpenCall {
            connections: self.clone(),
            addresses,
            accepted_at,
            started_at,
        }))
    }

    /// Records the connection's client certificate, so that it is revalidated even while no call is
    /// open.
    ///
    /// This closes the connection once the certificate becomes invalid. Otherwise a client that has
    /// renewed its certificate would keep using the old connection, and keep being rejected.
    pub(super) fn record_certificate(
        &self,
        info: &TcpConnectInfo,
        credentials: impl FnOnce() -> CallCredentials,
    ) {
        let mut table = self.table();
        let connection =
            address_pair(info).and_then(|addresses| table.connections.get_mut(&addresses));
        if let Some(connection) = connection.filter(|connection| connection.certificate.is_none()) {
            connection.certificate = Some(Arc::new(credentials()));
        }
    }

    /// Exempts an HTTP/1 connection from the idle timeout while a call is open, because the client
    /// cannot send pings.
    pub(super) fn mark_http1(&self, info: &TcpConnectInfo) {
        let mut table = self.table();
        if let Some(connection) =
            address_pair(info).and_then(|addresses| table.connections.get_mut(&addresses))
        {
            connection.is_http1 = true;
        }
    }

    /// Closes every connection whose credentials fail `is_valid`, and returns the number closed.
    /// Clients with renewed credentials can reconnect.
    pub(super) fn close_unless(&self, is_valid: impl Fn(&CallCredentials) -> bool) -> usize {
        let calls = |connection: &ConnectionState| {
            let all_credentials = connection.calls.values().chain(&connection.certificate);
            let all_credentials: Vec<_> = all_credentials.cloned().collect();
            (all_credentials, connection.close.clone())
        };
        // Validation is slow, so run it without holding the lock.
        let connection: Vec<_> = self.table().connections.values().map(calls).collect();
        let invalid = connection.iter().filter(|(all_credentials, _)| {
            !all_credentials
                .iter()
                .all(|credentials| is_valid(credentials))
        });
        invalid.map(|(_, close)| close.cancel()).count()
    }
}

impl ConnectionSlot {
    /// Whether an HTTP/1 client is waiting for a response on this connection.
    pub(super) fn is_awaiting_response(&self) -> bool {
        let mut table = self.connections.table();
        let connection = table.find_mut(&self.addresses, self.accepted_at);
        connection.is_some_and(|connection| connection.is_http1 && !connection.calls.is_empty())
    }
}

impl ConnectionTable {
    fn tick(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    /// Looks up a connection by its addresses and accept time. Returns `None` if it was evicted.
    fn find_mut(
        &mut self,
        addresses: &AddressPair,
        accepted_at: u64,
    ) -> Option<&mut ConnectionState> {
        self.connections
            .get_mut(addresses)
            .filter(|connection| connection.accepted_at == accepted_at)
    }

    /// Closes the longest-idle client connection. Returns `false` if no client connection is idle.
    fn close_longest_idle(&mut self) -> bool {
        let idle = self.connections.iter();
        let idle =
            idle.filter(|(_, connection)| connection.calls.is_empty() && !connection.is_member);
        let Some(addresses) = idle
            .min_by_key(|(_, connection)| connection.idle_since)
            .map(|(addresses, _)| *addresses)
        else {
            return false;
        };
        if let Some(connection) = self.connections.remove(&addresses) {
            connection.close.cancel();
        }
        true
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut table = self.connections.table();
        if table.find_mut(&self.addresses, self.accepted_at).is_some() {
            table.connections.remove(&self.addresses);
        }
    }
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        let mut table = self.connections.table();
        let now = table.tick();
        if let Some(connection) = table.find_mut(&self.addresses, self.accepted_at) {
            connection.calls.remove(&self.started_at);
            connection.idle_since = now;
        }
    }
}

fn address_pair(info: &TcpConnectInfo) -> Option<AddressPair> {
    Some((info.local_addr?, info.remote_addr?))
}

/// Returns the connection limit for a given open file limit.
fn connection_limit(files: usize) -> usize {
    let available = files.saturating_sub(RESERVED_FILES);
    // With a low file limit, `RESERVED_FILES` would leave few descriptors or none. Always allow a
    // quarter of the limit for connections.
    available.max(files / 4).min(MAX_CONNECTIONS)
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

    fn admit(connections: &Connections, port: u16) -> ConnectionSlot {
        let slot = connections.admit(&info(port), &CancellationToken::new());
        slot.expect("connection should be admitted")
    }

    #[test]
    fn connection_limit_scales_with_open_file_limit() {
        assert_eq!(connection_limit(256), 64);
        assert_eq!(connection_limit(1_024), 256);
        assert_eq!(connection_limit(4_096), 4_096 - RESERVED_FILES);
        assert_eq!(connection_limit(1 << 20), MAX_CONNECTIONS);
    }

    #[test]
    fn longest_idle_connection_without_open_calls_is_evicted() {
        let connections = Connections::with_limit(3);
        let [first, second, third] = [1, 2, 3].map(|port| admit(&connections, port));
        let watch = connections
            .begin_call(&info(1), false, Arc::default())
            .expect("call should be admitted");
        drop(connections.begin_call(&info(2), false, Arc::default()));
        let fourth = admit(&connections, 4);
        let gone = [&first, &second, &third, &fourth].map(|slot| slot.close.is_cancelled());
        assert_eq!(gone, [false, false, true, false]);
        drop(watch);
        let _fifth = admit(&connections, 5);
        assert!(second.close.is_cancelled() && !first.close.is_cancelled());
    }

    #[test]
    fn members_are_admitted_when_clients_exhaust_the_limit() {
        let connections = Connections::with_limit(2);
        let _slots = [1, 2].map(|port| admit(&connections, port));
        let watches = [1, 2].map(|port| {
            connections
                .begin_call(&info(port), false, Arc::default())
                .expect("call should be admitted")
        });
        let mut late = admit(&connections, 3);
        assert_eq!(
            connections
                .begin_call(&info(3), false, Arc::default())
                .err(),
            Some(ConnectionLimitReached)
        );
        assert!(
            connections
                .begin_call(&info(3), true, Arc::default())
                .is_ok()
        );
        // A cluster member has now used connection 3, which exempts that connection from eviction.
        let other = admit(&connections, 4);
        let _another = admit(&connections, 5);
        assert!(other.close.is_cancelled() && !late.close.is_cancelled());
        drop(watches);
        late = admit(&connections, 6);
        assert!(
            connections
                .begin_call(&info(6), false, Arc::default())
                .is_ok(),
            "a client should be admitted after other clients have left"
        );
        drop(late);
    }

    #[test]
    fn connections_beyond_the_member_reserve_are_rejected() {
        let connections = Connections::with_limit(1);
        let hold = |port: u16, is_member| {
            let slot = admit(&connections, port);
            let call = connections.begin_call(&info(port), is_member, Arc::default());
            (slot, call.expect("call should be admitted"))
        };
        let _client = hold(1, false);
        let _members: Vec<_> = (2..)
            .take(RESERVED_FOR_MEMBERS)
            .map(|port| hold(port, true))
            .collect();
        let close_all = CancellationToken::new();
        assert!(connections.admit(&info(1_000), &close_all).is_none());
    }

    #[test]
    fn call_outliving_its_connection_does_not_affect_the_successor() {
        let connections = Connections::with_limit(2);
        let first = admit(&connections, 1);
        let call = connections
            .begin_call(&info(1), false, Arc::default())
            .expect("call should be admitted");
        drop(first);
        let _second = admit(&connections, 1);
        drop(call);
        assert_eq!(
            connections
                .table()
                .connections
                .values()
                .map(|connection| connection.calls.len())
                .sum::<usize>(),
            0
        );
    }
}
