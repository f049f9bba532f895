//! Checks which Unix user would receive a token that is sent to a loopback address without TLS.
//!
//! Any local user can bind the port of a member that is down, and would then receive the token. The
//! kernel's socket tables tell who owns the other end of a connection. Only Linux has these tables,
//! and only a known owner is a reason to refuse.

use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::MetadataExt as _;
use std::{env, fs, io};

use tokio::net::TcpStream;

/// Names further trusted users, by name or id, separated by commas.
const MEMBER_USER_VARIABLE: &str = "ANNEAL_MEMBER_USER";
/// Belongs to the user of the packaged service. Only root can create it.
const SERVICE_DIRECTORY: &str = "/var/lib/anneal";
const ROOT: u32 = 0;
/// `TCP_LISTEN`, as the socket tables print it.
const LISTENING: &str = "0A";

/// Returns the user at the other end of `stream`, unless that user is trusted or unknown.
pub(crate) async fn untrusted_user(stream: &TcpStream) -> io::Result<Option<u32>> {
    let client = stream.local_addr()?;
    let server = stream.peer_addr()?;
    let search = move || {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        let tables = read("/proc/net/tcp") + &read("/proc/net/tcp6");
        let mut owners = owners(&tables, server, client).into_iter();
        owners.find(|user| !is_trusted(*user))
    };
    Ok(tokio::task::spawn_blocking(search).await?)
}

fn is_trusted(user: u32) -> bool {
    let is_named = || {
        let named = env::var(MEMBER_USER_VARIABLE).unwrap_or_default();
        let accounts = fs::read_to_string("/etc/passwd").unwrap_or_default();
        let mut names = named.split(',');
        names.any(|name| user_id(name.trim(), &accounts) == Some(user))
    };
    user == ROOT
        || user == rustix::process::geteuid().as_raw()
        || fs::metadata(SERVICE_DIRECTORY).is_ok_and(|directory| directory.uid() == user)
        || is_named()
}

/// Resolves a user id, or a name in the text of `/etc/passwd`.
fn user_id(name: &str, accounts: &str) -> Option<u32> {
    let listed = accounts.lines().find_map(|line| {
        let mut fields = line.split(':');
        (fields.next()? == name).then(|| fields.nth(1))?
    });
    listed.unwrap_or(name).parse().ok()
}

/// A row of a socket table.
struct Socket {
    local: SocketAddr,
    remote: SocketAddr,
    is_listening: bool,
    /// Whether a process holds the socket. The kernel may report any other socket as root's.
    is_held: bool,
    user: u32,
}

/// Returns the users who can read what `client` sends to `server`.
///
/// The result is empty if a rule of the firewall, which only root can set, leads the connection out
/// of this network namespace, as some container runtimes do.
fn owners(tables: &str, server: SocketAddr, client: SocketAddr) -> Vec<u32> {
    let server = canonical(server);
    let client = canonical(client);
    let mut listeners = Vec::new();
    for socket in tables.lines().filter_map(parse_row) {
        if socket.is_held && socket.local == server && socket.remote == client {
            return vec![socket.user];
        }
        let ip = socket.local.ip();
        if socket.is_listening
            && socket.local.port() == server.port()
            && (ip == server.ip() || ip.is_unspecified())
        {
            listeners.push(socket.user);
        }
    }
    // Nobody has accepted the connection yet. A table lists its listeners first, so a listener that
    // has accepted it and closed in the meantime would have been found above.
    listeners
}

/// The columns are: slot, local address, remote address, state, queues, timer, retransmits, user id,
/// timeout and inode.
fn parse_row(line: &str) -> Option<Socket> {
    let columns = Vec::from_iter(line.split_ascii_whitespace());
    let [_, local, remote, state, _, _, _, user, _, inode, ..] = columns[..] else {
        return None;
    };
    Some(Socket {
        local: parse_address(local)?,
        remote: parse_address(remote)?,
        is_listening: state == LISTENING,
        is_held: inode != "0",
        user: user.parse().ok()?,
    })
}

/// Parses `IP:PORT` in hexadecimal, where each four bytes of `IP` are a native-endian integer.
fn parse_address(text: &str) -> Option<SocketAddr> {
    let (ip, port) = text.split_once(':')?;
    let mut octets = Vec::new();
    for start in (0..ip.len()).step_by(8) {
        let word = u32::from_str_radix(ip.get(start..start + 8)?, 16).ok()?;
        octets.extend(word.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(&octets[..]) {
        Ok(octets) => IpAddr::from(octets),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(&octets[..]).ok()?),
    };
    let port = u16::from_str_radix(port, 16).ok()?;
    Some(canonical(SocketAddr::new(ip, port)))
}

/// A dual-stack socket shows an IPv4 address in its IPv6 form.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOOPBACK: &str = "0100007F";
    const MAPPED: &str = "0000000000000000FFFF00000100007F";

    fn listener(ip: &str, port: u16, user: u32) -> String {
        format!("0: {ip}:{port:04X} 00000000:0000 0A 0:0 0:0 0 {user} 0 71\n")
    }

    fn connection(ip: &str, user: u32, inode: u32) -> String {
        format!("1: {ip}:1CE8 {ip}:C350 01 0:0 0:0 0 {user} 0 {inode}\n")
    }

    #[test]
    #[cfg(target_endian = "little")]
    fn owner_is_who_accepted_the_connection_or_else_who_listens() {
        let server = "127.0.0.1:7400".parse().unwrap();
        let client = "127.0.0.1:50000".parse().unwrap();
        let any = "0".repeat(32);
        for (rows, expected) in [
            (vec![connection(LOOPBACK, 7, 72)], vec![7]),
            (
                vec![listener(&any, 7400, 0), connection(MAPPED, 7, 72)],
                vec![7],
            ),
            // A listener that delays its accept must not pass for root.
            (
                vec![listener(LOOPBACK, 7400, 7), connection(LOOPBACK, 0, 0)],
                vec![7],
            ),
            (
                vec![listener(&any, 7400, 7), connection(MAPPED, 0, 0)],
                vec![7],
            ),
            // Keep: listeners on other addresses, and a port that the firewall forwards.
            (
                vec![listener("0200007F", 7400, 7), listener(LOOPBACK, 7401, 7)],
                vec![],
            ),
            (vec!["sl local_address rem_address st".to_owned()], vec![]),
        ] {
            assert_eq!(owners(&rows.concat(), server, client), expected, "{rows:?}");
        }
    }

    #[test]
    fn user_is_named_by_account_or_by_id() {
        let accounts = "root:x:0:0::/root:/bin/sh\nanneal:x:7400:7400::/:/bin/false\n";
        for (name, expected) in [
            ("anneal", Some(7400)),
            ("61001", Some(61001)),
            ("nobody", None),
            ("", None),
        ] {
            assert_eq!(user_id(name, accounts), expected, "{name}");
        }
    }
}
