//! Who takes connections at an address of this host? The kernel knows, so that an answer of one process is never taken for that
//! of another that only wants the port.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use serde::{Deserialize, Serialize};

use super::record::Record;
use crate::process_id::{INSTANCE_VARIABLE, ProcessId, RECORD_VARIABLE, record_name};

/// How the kernel's tables write that a socket listens.
const LISTENS: &str = "0A";

/// Whoever takes connections at an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Listener {
    /// The process that is asked about, or one that it has started.
    Own(Ear),
    /// A process of another instance, in words.
    OtherInstance(String),
    /// A process that no engine has started, in words.
    Stranger(String),
    /// It is no address of this host, or the kernel does not tell.
    NotKnown,
}

/// A process and the socket by which it listens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ear {
    process: ProcessId,
    socket: u64,
}

impl Ear {
    /// Whether it still listens. Costs a few reads, however many processes and connections there are.
    pub(super) fn is_open(&self) -> bool {
        self.process.is_alive() && held_by(self.process.pid, &[self.socket]).is_some()
    }
}

/// Who takes connections at `at`, seen from the process that `record` is about.
pub(super) fn listener(
    at: SocketAddr,
    process: &ProcessId,
    instance_id: &str,
    record: &Record,
) -> Listener {
    let sockets = sockets_at(at);
    if sockets.is_empty() {
        return Listener::NotKnown;
    }
    if let Some(ear) = descendants(process.pid)
        .into_iter()
        .find_map(|pid| ear(pid, &sockets))
    {
        return Listener::Own(ear);
    }
    let Ok(entries) = fs::read_dir("/proc") else {
        return Listener::NotKnown;
    };
    let pids = entries
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    // Several may listen at one port: that one of them is ours is enough.
    let mut others = Listener::Stranger("a process of another user".to_owned());
    for ear in pids.filter_map(|pid| ear(pid, &sockets)) {
        match whose(&ear, instance_id, record) {
            Listener::Own(ear) => return Listener::Own(ear),
            found => others = found,
        }
    }
    others
}

fn whose(ear: &Ear, instance_id: &str, record: &Record) -> Listener {
    let pid = ear.process.pid;
    let environment = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
    let variable = |name: &str| {
        let mut variables = environment.split(|byte| *byte == 0);
        variables.find_map(|variable| {
            let value = variable.strip_prefix(name.as_bytes())?.strip_prefix(b"=")?;
            Some(String::from_utf8_lossy(value).into_owned())
        })
    };
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    let named = format!("process {pid} ({})", name.trim_end());
    let Some(instance) = variable(INSTANCE_VARIABLE) else {
        return Listener::Stranger(named);
    };
    // Who starts an engine on a copy of its host's directory has another process of the same instance.
    let by_record = variable(RECORD_VARIABLE);
    if instance == instance_id && (by_record.is_none() || by_record == record_name(&record.dir)) {
        return Listener::Own(ear.clone());
    }
    let (stack, resource) = (variable("ANNEAL_STACK"), variable("ANNEAL_RESOURCE"));
    Listener::OtherInstance(match (stack, resource) {
        (Some(stack), Some(resource)) => {
            format!("{named}, which is of resource {resource} of stack {stack}")
        }
        _ => named,
    })
}

fn ear(pid: i32, sockets: &[u64]) -> Option<Ear> {
    let socket = held_by(pid, sockets)?;
    let process = ProcessId::of(pid)?;
    Some(Ear { process, socket })
}

/// The first of these sockets that a process has open. None also for a process of another user.
fn held_by(pid: i32, sockets: &[u64]) -> Option<u64> {
    let files = fs::read_dir(format!("/proc/{pid}/fd")).ok()?;
    files.flatten().find_map(|file| {
        let open = fs::read_link(file.path()).ok()?;
        let number = open.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?;
        let socket = number.parse().ok()?;
        sockets.contains(&socket).then_some(socket)
    })
}

/// A process and all that it has started, as far as they have not been left behind.
fn descendants(process: i32) -> Vec<i32> {
    let mut found = vec![process];
    let mut next = 0;
    while let Some(&pid) = found.get(next) {
        next += 1;
        let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else {
            continue;
        };
        for thread in threads.flatten() {
            let children = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
            let children = children
                .split_whitespace()
                .filter_map(|pid| pid.parse::<i32>().ok());
            found.extend(children);
        }
    }
    found
}

/// The sockets that take connections at `at`, if it is an address of this host.
fn sockets_at(at: SocketAddr) -> Vec<u64> {
    let at = SocketAddr::new(at.ip().to_canonical(), at.port());
    // Only an address of this host can be bound.
    if UdpSocket::bind((at.ip(), 0)).is_err() {
        return Vec::new();
    }
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(fs::read_to_string::<&str>);
    let rows: Vec<Row> = tables
        .iter()
        .flatten()
        .flat_map(|table| table.lines().filter_map(listening))
        .filter(|row| row.at.port() == at.port())
        .collect();
    // The kernel gives a connection to whoever has named the address most exactly.
    let fits: [&dyn Fn(&Row) -> bool; 3] = [
        &|row| row.at.ip().to_canonical() == at.ip(),
        &|row| row.at.ip().is_unspecified() && row.at.is_ipv4() == at.is_ipv4(),
        &|row| row.at.ip().is_unspecified(),
    ];
    let found = fits.iter().map(|fits| {
        let rows = rows.iter().filter(|row| fits(row));
        rows.map(|row| row.socket).collect::<Vec<u64>>()
    });
    let mut found = found.filter(|sockets| !sockets.is_empty());
    found.next().unwrap_or_default()
}

struct Row {
    at: SocketAddr,
    socket: u64,
}

/// Reads a line of `/proc/net/tcp` or `/proc/net/tcp6`, if it is of a socket that listens.
fn listening(line: &str) -> Option<Row> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    if *fields.get(3)? != LISTENS {
        return None;
    }
    let (ip, port) = fields.get(1)?.split_once(':')?;
    // Each four bytes are written as a number of this machine.
    let word = |from: usize| {
        let word = u32::from_str_radix(ip.get(from..from + 8)?, 16).ok()?;
        Some(word.to_ne_bytes())
    };
    let ip = match ip.len() {
        8 => IpAddr::from(Ipv4Addr::from(word(0)?)),
        32 => {
            let words = [word(0)?, word(8)?, word(16)?, word(24)?];
            let bytes: [u8; 16] = words.concat().try_into().ok()?;
            IpAddr::from(Ipv6Addr::from(bytes))
        }
        _ => return None,
    };
    Some(Row {
        at: SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?),
        socket: fields.get(9)?.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    fn me() -> ProcessId {
        ProcessId::of(i32::try_from(std::process::id()).unwrap()).unwrap()
    }

    #[test]
    fn whoever_listens_is_found_on_either_family_and_by_a_wildcard_too() {
        let records = tempfile::tempdir().unwrap();
        let record = Record::at(records.path().to_owned());
        for (bound, asked) in [
            ("127.0.0.1:0", "127.0.0.1"),
            ("0.0.0.0:0", "127.0.0.1"),
            ("[::]:0", "127.0.0.1"),
            ("[::1]:0", "::1"),
        ] {
            let Ok(socket) = TcpListener::bind(bound) else {
                assert!(bound.starts_with('['), "{bound}: some hosts have no IPv6");
                continue;
            };
            let port = socket.local_addr().unwrap().port();
            let at = SocketAddr::new(asked.parse().unwrap(), port);
            let Listener::Own(ear) = listener(at, &me(), "listener-1", &record) else {
                panic!("{bound} is ours");
            };
            assert!(ear.is_open());
            drop(socket);
            assert!(!ear.is_open());
        }
    }

    #[test]
    fn what_another_process_listens_at_is_not_ours() {
        let records = tempfile::tempdir().unwrap();
        let record = Record::at(records.path().to_owned());
        let socket = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut other = std::process::Command::new("sleep")
            .arg("1000")
            .spawn()
            .unwrap();
        let process = ProcessId::of(i32::try_from(other.id()).unwrap()).unwrap();
        let found = listener(
            socket.local_addr().unwrap(),
            &process,
            "listener-2",
            &record,
        );
        other.kill().unwrap();
        other.wait().unwrap();
        let Listener::Stranger(who) = found else {
            panic!("{found:?}");
        };
        assert!(
            who.starts_with(&format!("process {} (", std::process::id())),
            "{who}"
        );
    }

    #[test]
    fn a_line_that_is_cut_short_is_none() {
        let line = "   1: 0100007F:4829 00000000:0000 0A 00000000:00000000 00:00000000 00000000  1000        0 77 1";
        let row = listening(line).unwrap();
        assert_eq!(
            (row.at, row.socket),
            ("127.0.0.1:18473".parse().unwrap(), 77)
        );
        for end in 0..line.find(" 77").unwrap() {
            assert!(listening(&line[..end]).is_none());
        }
    }
}
