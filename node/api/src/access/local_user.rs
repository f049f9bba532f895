//! Whose process is at the other end of a connection within this machine. The kernel knows, and can't be lied to.

use std::{
    fs, io,
    net::{IpAddr, SocketAddr, TcpListener, TcpStream},
    sync::LazyLock,
};

use netlink_packet_core::{NLM_F_REQUEST, NetlinkHeader, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::{
    SockDiagMessage,
    constants::{AF_INET, AF_INET6, IPPROTO_TCP},
    inet::{ExtensionFlags, InetRequest, SocketId, StateFlags},
};
use netlink_sys::{Socket, SocketAddr as KernelAddr, protocols::NETLINK_SOCK_DIAG};

/// In both tables of the kernel.
const ESTABLISHED: u8 = 1;
/// Asks for the socket of these addresses, whichever of those that had them.
const ANY_COOKIE: [u8; 8] = [0xff; 8];

/// The user id of whoever has the socket at `theirs` that is connected to `ours`. `None`: nobody on this machine, or nobody any
/// more. A socket that its process has left belongs to root as far as the kernel tells, and would make anybody root who hangs up
/// quickly: so only one counts that is open, and in somebody's hands.
pub(super) fn user_of(theirs: SocketAddr, ours: SocketAddr) -> Option<u32> {
    let found = match *KERNEL_ANSWERS {
        true => ask_kernel(theirs, ours),
        false => read_tables(theirs, ours),
    };
    match found {
        Ok(user) => user,
        Err(error) => {
            anneal_telemetry::warn!(%error, "the kernel does not tell whose connections are: callers need a token or a certificate");
            None
        }
    }
}

/// Some sandboxes, and kernels without one module, have the old way only; the latter say of every socket that it is not there. So
/// it is asked about one that is.
static KERNEL_ANSWERS: LazyLock<bool> = LazyLock::new(|| {
    let asked = || {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let caller = TcpStream::connect(listener.local_addr()?)?;
        let (_taken, theirs) = listener.accept()?;
        Ok::<_, io::Error>(ask_kernel(theirs, caller.peer_addr()?)?.is_some())
    };
    let answers = asked().unwrap_or(false);
    if !answers {
        anneal_telemetry::info!(
            "the kernel does not answer about single sockets: its tables are read, which takes longer"
        );
    }
    answers
});

fn ask_kernel(theirs: SocketAddr, ours: SocketAddr) -> io::Result<Option<u32>> {
    let request = InetRequest {
        family: if theirs.is_ipv4() { AF_INET } else { AF_INET6 },
        protocol: IPPROTO_TCP,
        extensions: ExtensionFlags::empty(),
        states: StateFlags::all(),
        socket_id: SocketId {
            source_port: theirs.port(),
            destination_port: ours.port(),
            source_address: theirs.ip(),
            destination_address: ours.ip(),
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

    let mut socket = Socket::new(NETLINK_SOCK_DIAG)?;
    socket.bind_auto()?;
    socket.connect(&KernelAddr::new(0, 0))?;
    socket.send(&bytes, 0)?;
    let (answer, _) = socket.recv_from_full()?;
    let answer = NetlinkMessage::<SockDiagMessage>::deserialize(&answer);
    match answer.map_err(io::Error::other)?.payload {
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
            "an answer of another kind: {other:?}"
        ))),
    }
}

/// The same from text: it takes the longer, the more connections there are.
fn read_tables(theirs: SocketAddr, ours: SocketAddr) -> io::Result<Option<u32>> {
    let mut tables = fs::read_to_string("/proc/net/tcp")?;
    // Not there without IPv6.
    tables.push_str(&fs::read_to_string("/proc/net/tcp6").unwrap_or_default());
    Ok(find_in(&tables, theirs, ours))
}

/// Columns: number, own address, other address, state, queues, timer, retransmits, user, timeout, inode.
fn find_in(tables: &str, theirs: SocketAddr, ours: SocketAddr) -> Option<u32> {
    let [theirs, ours] =
        [theirs, ours].map(|address| [in_table(address), mapped_in_table(address)]);
    tables.lines().find_map(|line| {
        let columns: Vec<&str> = line.split_ascii_whitespace().collect();
        let [_, own, other, state, _, _, _, user, _, inode, ..] = columns[..] else {
            return None;
        };
        let is_it = theirs.iter().any(|it| it == own) && ours.iter().any(|it| it == other);
        let held = u8::from_str_radix(state, 16) == Ok(ESTABLISHED) && inode != "0";
        (is_it && held).then(|| user.parse().ok())?
    })
}

/// Each four bytes of an address are a number of this machine, in hexadecimal.
fn in_table(address: SocketAddr) -> String {
    let octets = match address.ip() {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let words = octets.chunks(4).map(|four| {
        let four = four.try_into().expect("addresses have whole words");
        format!("{:08X}", u32::from_ne_bytes(four))
    });
    format!("{}:{:04X}", words.collect::<String>(), address.port())
}

/// The other side of a socket for both families may be listed in either.
fn mapped_in_table(address: SocketAddr) -> String {
    let ip = match address.ip() {
        IpAddr::V4(ip) => IpAddr::V6(ip.to_ipv6_mapped()),
        IpAddr::V6(ip) => ip.to_ipv4_mapped().map_or(IpAddr::V6(ip), IpAddr::V4),
    };
    in_table(SocketAddr::new(ip, address.port()))
}

#[cfg(test)]
mod tests {
    use rustix::process::geteuid;

    use super::*;

    #[test]
    fn whoever_calls_is_known_and_whoever_has_hung_up_is_nobody() {
        let own = geteuid().as_raw();
        for address in ["127.0.0.1:0", "[::1]:0", "[::]:0"] {
            let Ok(listener) = TcpListener::bind(address) else {
                continue; // Without IPv6.
            };
            let port = listener.local_addr().expect("an address").port();
            let host = if address.starts_with("[::1]") {
                "::1"
            } else {
                "127.0.0.1"
            };
            let caller = TcpStream::connect((host, port)).expect("it listens");
            let (taken, theirs) = listener.accept().expect("somebody has called");
            let ours = taken.local_addr().expect("an address");
            assert_eq!(
                ask_kernel(theirs, ours).expect("it answers"),
                Some(own),
                "{address}"
            );
            assert_eq!(
                read_tables(theirs, ours).expect("tables"),
                Some(own),
                "{address}"
            );
            drop(caller);
            assert_eq!(
                ask_kernel(theirs, ours).expect("it answers"),
                None,
                "{address}"
            );
            assert_eq!(
                read_tables(theirs, ours).expect("tables"),
                None,
                "{address}"
            );
        }
    }
}
