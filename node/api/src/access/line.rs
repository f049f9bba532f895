//! What is known of whoever is at the other end of a connection, before anything is asked on it.

use std::{net::SocketAddr, sync::Arc};

use anneal_store::network::{Shown, Tls};
use rustls::pki_types::CertificateDer;
use tonic::transport::server::TcpConnectInfo;

use super::{local_user::user_of, visitor::Visitor};

/// One connection. Every request that comes on it has this among its extensions.
#[derive(Clone, Debug)]
pub struct Line {
    /// Both ends.
    pub ends: TcpConnectInfo,
    /// The user whose process is there, if it is on this machine.
    pub user: Option<u32>,
    /// It is encrypted.
    pub is_secure: bool,
    /// What it has shown; `None`: nothing, or the connection is in plain text.
    pub certificate: Option<Arc<Shown>>,
    /// The same, to be judged again later: it ends, and so may the trust in whoever signed it.
    pub chain: Arc<[CertificateDer<'static>]>,
    /// Whose token of another service the request shows.
    pub visitor: Option<Arc<Visitor>>,
}

impl Line {
    pub fn new(ends: TcpConnectInfo) -> Self {
        let user = match (ends.remote_addr, ends.local_addr) {
            (Some(theirs), Some(ours)) if is_loopback(theirs) => user_of(theirs, ours),
            _ => None,
        };
        Self {
            ends,
            user,
            is_secure: false,
            certificate: None,
            chain: Arc::default(),
            visitor: None,
        }
    }

    /// Judges what was shown, as of now.
    pub fn judge(&mut self, tls: &Tls) {
        self.certificate = tls.judge(&self.chain).map(Arc::new);
    }
}

/// Also of a connection that came to a socket for both families.
fn is_loopback(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}
