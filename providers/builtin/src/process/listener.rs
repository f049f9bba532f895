//! Uses `/proc` to find the process that listens on a local address, so that a health check does
//! not pass merely because another process responds on the same port.

use std::fs;
use std::net::{SocketAddr, UdpSocket};

use anneal_socket_table::{Socket, State};
use serde::{Deserialize, Serialize};

use super::record::ProcessRecord;
use anneal_provider_core::process_id::{
    INSTANCE_VARIABLE, ProcessId, RECORD_VARIABLE, inspect_process, record_name,
};
use anneal_provider_core::process_tree::descendants;

/// The owner of the socket that a health check connects to. The owner may be the process being
/// checked, or an unrelated process that uses the port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PortOwner {
    /// The process being checked, or one of its descendants.
    Own(ListeningSocket),
    /// A process that belongs to another instance. Holds a description for error messages.
    OtherInstance(String),
    /// A process that Anneal did not start. Holds a description for error messages.
    Unmanaged(String),
    /// The address is not local, or the kernel does not report a listener.
    Unknown,
}

/// A listening socket and the process that holds it open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ListeningSocket {
    process: ProcessId,
    socket: u64,
}

impl ListeningSocket {
    /// Returns `true` if the process is alive and still has the socket open. This check is cheaper
    /// than `find_port_owner`, because it reads neither other processes nor the kernel's socket
    /// table.
    pub(super) fn is_open(&self) -> bool {
        self.process.is_alive() && find_open_socket(self.process.pid, &[self.socket]).is_some()
    }
}

/// Finds the process that listens on `at`, and determines whether it is `process` (or a
/// descendant), belongs to another instance, or is unmanaged.
pub(super) fn find_port_owner(
    at: SocketAddr,
    process: &ProcessId,
    instance_id: &str,
    record: &ProcessRecord,
) -> PortOwner {
    let sockets = sockets_at(at);
    if sockets.is_empty() {
        return PortOwner::Unknown;
    }
    if let Some(ear) = descendants(process.pid)
        .into_iter()
        .find_map(|pid| listening_socket(pid, &sockets))
    {
        return PortOwner::Own(ear);
    }
    let Ok(entries) = fs::read_dir("/proc") else {
        return PortOwner::Unknown;
    };
    let pids = entries
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    // Several processes can share a port. The port counts as ours if any listener belongs to this
    // instance.
    let mut owner = PortOwner::Unmanaged("a process of another user".to_owned());
    for ear in pids.filter_map(|pid| listening_socket(pid, &sockets)) {
        match classify_owner(&ear, instance_id, record) {
            PortOwner::Own(ear) => return PortOwner::Own(ear),
            found => owner = found,
        }
    }
    owner
}

fn classify_owner(
    socket: &ListeningSocket,
    instance_id: &str,
    record: &ProcessRecord,
) -> PortOwner {
    let pid = socket.process.pid;
    let environment = inspect_process(pid, || fs::read(format!("/proc/{pid}/environ")));
    let environment = environment.unwrap_or_default();
    let variable = |name: &str| {
        let mut variables = environment.split(|byte| *byte == 0);
        variables.find_map(|variable| {
            let value = variable.strip_prefix(name.as_bytes())?.strip_prefix(b"=")?;
            Some(String::from_utf8_lossy(value).into_owned())
        })
    };
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    let description = format!("process {pid} ({})", name.trim_end());
    let Some(instance) = variable(INSTANCE_VARIABLE) else {
        return PortOwner::Unmanaged(description);
    };
    // A matching instance id does not prove that the process is ours: an engine that runs on a copy
    // of the host directory starts a second process with the same id. So also check that
    // `RECORD_VARIABLE` in the process's environment names our record directory.
    let by_record = variable(RECORD_VARIABLE);
    if instance == instance_id && (by_record.is_none() || by_record == record_name(&record.dir)) {
        return PortOwner::Own(socket.clone());
    }
    let (stack, resource) = (variable("ANNEAL_STACK"), variable("ANNEAL_RESOURCE"));
    PortOwner::OtherInstance(match (stack, resource) {
        (Some(stack), Some(resource)) => {
            format!("{description}, which belongs to resource {resource} in stack {stack}")
        }
        _ => description,
    })
}

fn listening_socket(pid: i32, sockets: &[u64]) -> Option<ListeningSocket> {
    let socket = find_open_socket(pid, sockets)?;
    let process = ProcessId::of(pid)?;
    Some(ListeningSocket { process, socket })
}

/// Returns the first of `sockets` that the process has open, or `None` if there is no match or the
/// process belongs to another user.
fn find_open_socket(pid: i32, sockets: &[u64]) -> Option<u64> {
    let files = fs::read_dir(format!("/proc/{pid}/fd")).ok()?;
    files.flatten().find_map(|file| {
        let open = inspect_process(pid, || fs::read_link(file.path())).ok()?;
        let number = open.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?;
        let socket = number.parse().ok()?;
        sockets.contains(&socket).then_some(socket)
    })
}

/// Returns the inodes of the sockets that accept connections to `at`. Empty if the address is not
/// local.
fn sockets_at(at: SocketAddr) -> Vec<u64> {
    let at = SocketAddr::new(at.ip().to_canonical(), at.port());
    // Test whether the IP address belongs to this host by binding a throwaway UDP socket, which
    // succeeds only for a local address.
    if UdpSocket::bind((at.ip(), 0)).is_err() {
        return Vec::new();
    }
    let mut rows = anneal_socket_table::read().unwrap_or_default();
    rows.retain(|row| row.state == State::Listening && row.local.port() == at.port());
    // The kernel routes a connection to the socket with the most specific bind address.
    let fits: [&dyn Fn(&Socket) -> bool; 3] = [
        &|row| row.local.ip().to_canonical() == at.ip(),
        &|row| row.local.ip().is_unspecified() && row.local.is_ipv4() == at.is_ipv4(),
        &|row| row.local.ip().is_unspecified(),
    ];
    let found = fits.iter().map(|fits| {
        let rows = rows.iter().filter(|row| fits(row));
        rows.map(|row| row.inode).collect::<Vec<u64>>()
    });
    let mut found = found.filter(|sockets| !sockets.is_empty());
    found.next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    fn current_process() -> ProcessId {
        ProcessId::of(i32::try_from(std::process::id()).unwrap()).unwrap()
    }

    #[test]
    fn listener_is_found_for_ipv4_and_wildcard_addresses() {
        assert_listener_is_found("127.0.0.1:0", "127.0.0.1");
        assert_listener_is_found("0.0.0.0:0", "127.0.0.1");
    }

    #[test]
    fn listener_is_found_for_ipv6_addresses() {
        for (bound, target) in [("[::]:0", "127.0.0.1"), ("[::1]:0", "::1")] {
            if let Err(error) = TcpListener::bind(bound) {
                anneal_test_support::skip(format!("needs IPv6, to bind {bound}: {error}"));
            }
            assert_listener_is_found(bound, target);
        }
    }

    fn assert_listener_is_found(bound: &str, target: &str) {
        let records = tempfile::tempdir().unwrap();
        let record = ProcessRecord::at(records.path().to_owned());
        let socket = TcpListener::bind(bound).unwrap();
        let port = socket.local_addr().unwrap().port();
        let at = SocketAddr::new(target.parse().unwrap(), port);
        let PortOwner::Own(ear) = find_port_owner(at, &current_process(), "listener-1", &record)
        else {
            panic!("{bound} should belong to this process");
        };
        assert!(ear.is_open());
        drop(socket);
        assert!(!ear.is_open());
    }

    #[test]
    fn socket_of_another_process_is_not_ours() {
        let records = tempfile::tempdir().unwrap();
        let record = ProcessRecord::at(records.path().to_owned());
        let socket = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut other = std::process::Command::new("sleep")
            .arg("1000")
            .spawn()
            .unwrap();
        let process = ProcessId::of(i32::try_from(other.id()).unwrap()).unwrap();
        let found = find_port_owner(
            socket.local_addr().unwrap(),
            &process,
            "listener-2",
            &record,
        );
        other.kill().unwrap();
        other.wait().unwrap();
        let PortOwner::Unmanaged(description) = found else {
            panic!("{found:?}");
        };
        assert!(
            description.starts_with(&format!("process {} (", std::process::id())),
            "{description}"
        );
    }
}
