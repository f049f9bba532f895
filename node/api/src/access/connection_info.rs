//! Information about the peer of a connection, collected before any request is read.

use std::{net::SocketAddr, sync::Arc};

use anneal_store::network::{PeerCertificate, Tls};
use rustls::pki_types::CertificateDer;
use tonic::transport::server::TcpConnectInfo;

use super::{external_user::ExternalUser, local_user::peer_user_id};

/// The addresses and peer identity of a connection. Every request carries a copy in its extensions.
#[derive(Clone, Debug)]
pub struct ConnectionInfo {
    /// Local and remote socket addresses.
    pub addresses: TcpConnectInfo,
    /// User id of the peer process, if the peer runs on this machine.
    pub local_user: Option<u32>,
    /// Whether the connection uses TLS.
    pub is_secure: bool,
    /// The result of verifying the peer's certificate. `None` for a plaintext connection or if the
    /// peer sent no certificate.
    pub certificate: Option<Arc<PeerCertificate>>,
    /// The peer's certificate chain. Retained for re-verification, because the certificate can
    /// expire and its CA can be removed from the trust store.
    pub chain: Arc<[CertificateDer<'static>]>,
    /// The user who owns the external token in the request, if any.
    pub external_user: Option<Arc<ExternalUser>>,
}

impl ConnectionInfo {
    pub fn new(addresses: TcpConnectInfo) -> Self {
        let user = match (addresses.remote_addr, addresses.local_addr) {
            (Some(remote), Some(local)) if is_loopback(remote) => peer_user_id(remote, local),
            _ => None,
        };
        Self {
            addresses,
            local_user: user,
            is_secure: false,
            certificate: None,
            chain: Arc::default(),
            external_user: None,
        }
    }

    /// Verifies the peer's certificate chain against the current time and trust store.
    pub fn verify_certificate(&mut self, tls: &Tls) {
        self.certificate = tls.verify_caller(&self.chain).map(Arc::new);
    }
}

/// Whether the address is a loopback address. Also recognizes IPv4-mapped addresses from a
/// dual-stack socket.
fn is_loopback(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}
