//! Allocates loopback ports that no other test uses, in this process or another.

use std::{
    hash::{BuildHasher as _, RandomState},
    io::ErrorKind,
    net::{TcpListener, UdpSocket},
    ops::Range,
    sync::Mutex,
};

/// Lowest port to allocate. Lower ports are left to system services.
const LOWEST_PORT: u16 = 12_000;

/// UDP sockets that reserve the allocated ports until this process exits. Binding the same port
/// number over UDP marks it as taken for other test processes, but leaves it available for TCP.
static RESERVATIONS: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());

/// Reserves a free TCP port on loopback.
///
/// The port is outside the kernel's ephemeral range, so no outgoing connection can take it while a
/// member restarts.
pub fn free_port() -> u16 {
    let ports = below_ephemeral_range();
    let offset = RandomState::new().hash_one(()) as usize % ports.len();
    for port in ports.clone().cycle().skip(offset).take(ports.len()) {
        let address = ("127.0.0.1", port);
        let reserved = UdpSocket::bind(address)
            .and_then(|reservation| TcpListener::bind(address).map(|_| reservation));
        match reserved {
            Ok(reservation) => {
                RESERVATIONS.lock().expect("not poisoned").push(reservation);
                return port;
            }
            Err(error) if error.kind() == ErrorKind::AddrInUse => {}
            Err(error) => panic!("cannot reserve port {port}: {error}"),
        }
    }
    panic!("no port in {ports:?} is free")
}

/// Returns `127.0.0.1:PORT` with a port from [`free_port`].
pub fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

fn below_ephemeral_range() -> Range<u16> {
    let range = std::fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range");
    let range = range.expect("the ephemeral port range is readable");
    let first = range.split_whitespace().next();
    let first: u16 = first.and_then(|port| port.parse().ok()).expect("a port");
    assert!(
        first > LOWEST_PORT,
        "net.ipv4.ip_local_port_range starts at {first}; tests need it to start above {LOWEST_PORT}"
    );
    LOWEST_PORT..first
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_reserved_against_other_processes_but_accepts_a_listener() {
        let address = free_address();
        assert!(UdpSocket::bind(&address).is_err());
        crate::eventually("the port accepts a listener", crate::TEST_TIMEOUT, || {
            TcpListener::bind(&address).map_err(|error| error.to_string())
        });
    }
}
