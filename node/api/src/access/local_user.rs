//! Finds the user id of the peer of a local TCP connection. The id comes from the kernel, so the
//! peer cannot forge it.

use std::{
    collections::BTreeMap,
    fs, io,
    net::{SocketAddr, TcpListener, TcpStream},
    sync::{LazyLock, Mutex, PoisonError},
};

use anneal_socket_table::State;
use netlink_packet_core::{NLM_F_REQUEST, NetlinkHeader, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::{
    SockDiagMessage,
    constants::{AF_INET, AF_INET6, IPPROTO_TCP},
    inet::{ExtensionFlags, InetRequest, SocketId, StateFlags},
};
use netlink_sys::{Socket, SocketAddr as KernelAddr};

/// The protocol number of socket diagnostics, from `linux/netlink.h`.
const NETLINK_SOCK_DIAG: i32 = 4;

/// `TCP_ESTABLISHED`, as `sock_diag` reports it.
const ESTABLISHED: u8 = 1;
/// Wildcard cookie that matches any socket with the requested addresses.
const ANY_COOKIE: [u8; 8] = [0xff; 8];

/// Returns the user id that owns the socket at `remote` connected to `local`, or `None` if this
/// machine has no such socket.
///
/// Only an established socket that a process still holds is considered. The kernel reports orphaned
/// sockets as owned by root, so a client could otherwise become root by disconnecting quickly.
pub(super) fn peer_user_id(remote: SocketAddr, local: SocketAddr) -> Option<u32> {
    let found = if *HAS_SOCK_DIAG {
        query_sock_diag(remote, local)
    } else {
        search_proc_tables(remote, local)
    };
    match found {
        Ok(user) => user,
        Err(error) => {
            anneal_telemetry::warn!(%error, "cannot determine the user of a local connection; callers must present a token \
             or a certificate");
            None
        }
    }
}

/// Returns `USER@HOST` for a user id, which is also the author that the CLI sends for that user.
pub(super) fn user_name(uid: u32) -> String {
    // Cached, because every request needs the name. The host's number of users bounds the cache.
    static NAMES: Mutex<BTreeMap<u32, String>> = Mutex::new(BTreeMap::new());
    let look_up = || {
        let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
        let name = users.lines().find_map(|line| {
            let mut fields = line.split(':');
            let name = fields.next()?;
            (fields.nth(1)?.parse() == Ok(uid)).then(|| name.to_owned())
        });
        let name = name.unwrap_or_else(|| format!("uid {uid}"));
        let system = rustix::system::uname();
        format!("{name}@{}", system.nodename().to_string_lossy())
    };
    let mut names = NAMES.lock().unwrap_or_else(PoisonError::into_inner);
    names.entry(uid).or_insert_with(look_up).clone()
}

/// Whether the kernel supports `sock_diag` queries.
///
/// Some sandboxes, and kernels without the diagnostics module, only provide `/proc/net/tcp` and
/// answer every query with "not found". To detect this, open a loopback connection and check that a
/// query finds its socket.
static HAS_SOCK_DIAG: LazyLock<bool> = LazyLock::new(|| {
    let probe = || {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let caller = TcpStream::connect(listener.local_addr()?)?;
        let (_accepted, remote) = listener.accept()?;
        Ok::<_, io::Error>(query_sock_diag(remote, caller.peer_addr()?)?.is_some())
    };
    let is_supported = probe().unwrap_or(false);
    if !is_supported {
        anneal_telemetry::info!(
            "the kernel does not support sock_diag queries; falling back to /proc/net/tcp, \
             which is slower"
        );
    }
    is_supported
});

fn query_sock_diag(remote: SocketAddr, local: SocketAddr) -> io::Result<Option<u32>> {
    let request = InetRequest {
        family: if remote.is_ipv4() { AF_INET } else { AF_INET6 },
        protocol: IPPROTO_TCP,
        extensions: ExtensionFlags::empty(),
        states: StateFlags::all(),
        socket_id: SocketId {
            source_port: remote.port(),
            destination_port: local.port(),
            source_address: remote.ip(),
            destination_address: local.ip(),
            interface_id: 0,
            cookie: ANY_COOKIE,
        },
    };
    let mut header = NetlinkHeader::default();
    header.flags = NLM_F_REQUEST;
    let payload = NetlinkPayload::from(SockDiagMessage::InetRequest(request));
    let mut message = NetlinkMessage::new(header, payload);
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);

    let socket = Socket::new(NETLINK_SOCK_DIAG)?;
    socket.bind_auto()?;
    socket.connect(&KernelAddr::new(0, 0))?;
    socket.send(&bytes, 0)?;
    let (response, _) = socket.recv_from_full()?;
    let response = NetlinkMessage::<SockDiagMessage>::deserialize(&response);
    match response.map_err(io::Error::other)?.payload {
        NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(found)) => {
            let found = found.header;
            let held = found.state == ESTABLISHED && found.inode != 0;
            Ok(held.then_some(found.uid))
        }
        NetlinkPayload::Error(error) => match error.to_io() {
            error if error.kind() == io::ErrorKind::NotFound => Ok(None),
            error => Err(error),
        },
        other => Err(io::Error::other(format!(
            "unexpected netlink response: {other:?}"
        ))),
    }
}

/// Looks up the socket's owner in `/proc/net/tcp` and `/proc/net/tcp6`. The cost grows with the
/// number of connections on the machine.
fn search_proc_tables(remote: SocketAddr, local: SocketAddr) -> io::Result<Option<u32>> {
    let mut sockets = anneal_socket_table::read()?.into_iter();
    let peer = sockets.find(|it| it.state == State::Established && it.connects(remote, local));
    Ok(peer.map(|it| it.user))
}

#[cfg(test)]
mod tests {
    use anneal_test_support::skip;
    use rustix::process::geteuid;

    use super::*;

    #[test]
    fn peer_user_is_reported_only_while_connected() {
        assert_reported_only_while_connected("127.0.0.1:0");
    }

    #[test]
    fn ipv6_peer_user_is_reported_only_while_connected() {
        if let Err(error) = TcpListener::bind("[::1]:0") {
            skip(format!("needs an IPv6 loopback address: {error}"));
        }
        assert_reported_only_while_connected("[::1]:0");
    }

    #[test]
    fn dual_stack_peer_user_is_reported_only_while_connected() {
        if let Err(error) = TcpListener::bind("[::]:0") {
            skip(format!("needs IPv6: {error}"));
        }
        assert_reported_only_while_connected("[::]:0");
    }

    fn assert_reported_only_while_connected(address: &str) {
        let own = geteuid().as_raw();
        let listener = TcpListener::bind(address).expect("failed to bind the listener");
        let port = listener
            .local_addr()
            .expect("listener has a local address")
            .port();
        let host = if address.starts_with("[::1]") {
            "::1"
        } else {
            "127.0.0.1"
        };
        let caller = TcpStream::connect((host, port)).expect("failed to connect to the listener");
        let (accepted, remote) = listener.accept().expect("failed to accept the connection");
        let local = accepted.local_addr().expect("socket has a local address");
        assert_eq!(
            query_sock_diag(remote, local).expect("sock_diag query failed"),
            Some(own),
            "{address}"
        );
        assert_eq!(
            search_proc_tables(remote, local).expect("tables"),
            Some(own),
            "{address}"
        );
        drop(caller);
        assert_eq!(
            query_sock_diag(remote, local).expect("sock_diag query failed"),
            None,
            "{address}"
        );
        assert_eq!(
            search_proc_tables(remote, local).expect("tables"),
            None,
            "{address}"
        );
    }
}
