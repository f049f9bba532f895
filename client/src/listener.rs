//! Checks which Unix user would receive a token that is sent to a loopback address without TLS.
//!
//! Any local user can bind the port of a member that is down, and would then receive the token. The
//! kernel's socket tables tell who owns the other end of a connection. Only Linux has these tables,
//! so other systems go unchecked.

use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::{env, fs, io};

use anneal_socket_table::{Socket, State, canonical};
use nix::unistd::User;
use tokio::net::TcpStream;

/// Names further trusted users, by name or id, separated by commas.
const MEMBER_USER_VARIABLE: &str = "ANNEAL_MEMBER_USER";
/// Belongs to the user of the packaged service. Only root can create it.
const SERVICE_DIRECTORY: &str = "/var/lib/anneal";
const ROOT: u32 = 0;

/// Returns the user at the other end of `stream`, unless that user is trusted or unknown. Fails if
/// the tables cannot be read.
pub(crate) async fn untrusted_user(stream: &TcpStream) -> io::Result<Option<u32>> {
    if !cfg!(target_os = "linux") {
        return Ok(None);
    }
    let client = stream.local_addr()?;
    let server = stream.peer_addr()?;
    let search = move || -> io::Result<Option<u32>> {
        let sockets = anneal_socket_table::read().map_err(|error| {
            let message = format!(
                "the token was not sent, because the port has no TLS and /proc/net, which names \
                 its owner, cannot be read: {error}; mount /proc, or use TLS"
            );
            io::Error::new(error.kind(), message)
        })?;
        let mut owners = owners(&sockets, server, client).into_iter();
        Ok(owners.find(|user| !is_trusted(*user)))
    };
    tokio::task::spawn_blocking(search).await?
}

fn is_trusted(user: u32) -> bool {
    let is_named = || {
        let named = env::var(MEMBER_USER_VARIABLE).unwrap_or_default();
        let mut names = named.split(',');
        names.any(|name| user_id(name.trim()) == Some(user))
    };
    user == ROOT
        || user == rustix::process::geteuid().as_raw()
        || fs::metadata(SERVICE_DIRECTORY).is_ok_and(|directory| directory.uid() == user)
        || is_named()
}

/// Resolves a user id, or the name of an account. A failed lookup trusts nobody.
fn user_id(name: &str) -> Option<u32> {
    let account = || Some(User::from_name(name).ok()??.uid.as_raw());
    name.parse().ok().or_else(account)
}

/// Returns the users who can read what `client` sends to `server`.
///
/// The result is empty if a rule of the firewall, which only root can set, leads the connection out
/// of this network namespace, as some container runtimes do.
fn owners(sockets: &[Socket], server: SocketAddr, client: SocketAddr) -> Vec<u32> {
    let server = canonical(server);
    let mut listeners = Vec::new();
    for socket in sockets {
        if socket.connects(server, client) {
            return vec![socket.user];
        }
        let ip = socket.local.ip().to_canonical();
        if socket.state == State::Listening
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
            let sockets = anneal_socket_table::parse(&rows.concat());
            assert_eq!(owners(&sockets, server, client), expected, "{rows:?}");
        }
    }

    #[test]
    fn user_is_named_by_account_or_by_id() {
        for (name, expected) in [
            ("root", Some(0)),
            ("61001", Some(61001)),
            ("no-such-account", None),
            ("", None),
        ] {
            assert_eq!(user_id(name), expected, "{name}");
        }
    }
}
