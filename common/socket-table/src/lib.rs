//! Reads the TCP sockets of this network namespace from `/proc/net`, which only Linux has.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::{fs, io};

/// `TCP_ESTABLISHED`, as the tables print it.
const ESTABLISHED: &str = "01";
/// `TCP_LISTEN`, as the tables print it.
const LISTENING: &str = "0A";

/// A row of a socket table. A dual-stack socket shows an IPv4 address in its IPv6 form, which
/// [`canonical`] undoes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Socket {
    pub local: SocketAddr,
    pub remote: SocketAddr,
    pub state: State,
    /// The kernel may report a socket that no process holds as root's.
    pub user: u32,
    /// Zero if no process holds the socket.
    pub inode: u64,
}

/// The state of a [`Socket`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Listening,
    Established,
    /// The connection is opening or closing.
    Other,
}

impl Socket {
    /// Returns whether a process holds this socket as the `local` end of a connection to `remote`.
    pub fn connects(&self, local: SocketAddr, remote: SocketAddr) -> bool {
        self.inode != 0
            && canonical(self.local) == canonical(local)
            && canonical(self.remote) == canonical(remote)
    }
}

/// Returns the IPv4 sockets, and then the IPv6 sockets. Each table starts with its listeners. The
/// cost grows with the number of connections.
///
/// # Errors
///
/// Fails if a table cannot be read.
pub fn read() -> io::Result<Vec<Socket>> {
    read_in(Path::new("/proc/net"))
}

fn read_in(directory: &Path) -> io::Result<Vec<Socket>> {
    let mut sockets = parse(&fs::read_to_string(directory.join("tcp"))?);
    match fs::read_to_string(directory.join("tcp6")) {
        Ok(table) => sockets.extend(parse(&table)),
        // IPv6 is disabled.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    Ok(sockets)
}

/// Parses the text of a table, and skips its heading.
pub fn parse(table: &str) -> Vec<Socket> {
    table.lines().filter_map(parse_row).collect()
}

/// Turns the IPv6 form of an IPv4 address into that address.
pub fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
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
        state: match state {
            LISTENING => State::Listening,
            ESTABLISHED => State::Established,
            _ => State::Other,
        },
        user: user.parse().ok()?,
        inode: inode.parse().ok()?,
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
    Some(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_endian = "little")]
    fn truncated_line_is_rejected() {
        let line = "   1: 0100007F:4829 00000000:0000 0A 00000000:00000000 00:00000000 00000000  1000        0 77 1";
        let row = parse_row(line).unwrap();
        assert_eq!(row.local, "127.0.0.1:18473".parse().unwrap());
        assert_eq!(row.inode, 77);
        for end in 0..line.find(" 77").unwrap() {
            assert!(parse_row(&line[..end]).is_none());
        }
    }

    #[test]
    fn only_a_missing_ipv6_table_counts_as_empty() {
        let top = tempfile::tempdir().unwrap();
        let top = top.path();
        assert!(read_in(top).is_err());

        let table = "sl local_address\n0: 00000000:1CE8 00000000:0000 0A 0:0 0:0 0 7 0 71\n";
        fs::write(top.join("tcp"), table).unwrap();
        let listener = Socket {
            local: "0.0.0.0:7400".parse().unwrap(),
            remote: "0.0.0.0:0".parse().unwrap(),
            state: State::Listening,
            user: 7,
            inode: 71,
        };
        assert_eq!(read_in(top).unwrap(), [listener]);

        fs::create_dir(top.join("tcp6")).unwrap();
        assert!(read_in(top).is_err());
    }
}
