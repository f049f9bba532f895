//! The accept loop of the member's listener.
//!
//! TLS handshakes run concurrently, so that a slow client does not delay other clients. The loop
//! backs off when the process runs out of file descriptors. It does not depend on the application
//! protocol.

use std::{io, time::Duration};

use anneal_api::access::connection_info::ConnectionInfo;
use anneal_store::network::Tls;
use futures_util::{Stream, StreamExt as _, stream};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::timeout,
};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tonic::transport::server::{Connected as _, TcpIncoming};

use super::{connection::Connection, connections::Connections, transport::Transport};

/// Delay after a failed `accept`. A shortage of file descriptors or memory does not resolve
/// immediately.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// A connection is closed if its TLS handshake takes longer than this.
const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

struct AcceptLoop {
    incoming: TcpIncoming,
    tls: Option<Tls>,
    /// TLS handshakes in progress.
    handshakes: JoinSet<Option<Transport>>,
    connections: Connections,
    close_all: CancellationToken,
    /// Whether the last `accept` failed and the failure has been logged.
    is_failing: bool,
}

/// Returns the stream of incoming connections. Cancelling `close_all` closes all of them.
pub(super) fn accept(
    socket: TcpListener,
    tls: Option<Tls>,
    keep_alive: Duration,
    connections: Connections,
    close_all: CancellationToken,
) -> impl Stream<Item = io::Result<Transport>> + Unpin {
    let accept_loop = AcceptLoop {
        incoming: TcpIncoming::from(socket).with_keepalive(Some(keep_alive)),
        tls,
        handshakes: JoinSet::new(),
        connections,
        close_all,
        is_failing: false,
    };
    let next = |mut accept_loop: AcceptLoop| async move {
        let transport = accept_loop.next().await?;
        Some((Ok(transport), accept_loop))
    };
    Box::pin(stream::unfold(accept_loop, next))
}

impl AcceptLoop {
    async fn next(&mut self) -> Option<Transport> {
        loop {
            let accepted = tokio::select! {
                // Connections whose handshake failed or timed out are dropped silently.
                Some(handshake) = self.handshakes.join_next() => match handshake {
                    Ok(Some(transport)) => return Some(transport),
                    _ => continue,
                },
                accepted = self.incoming.next() => accepted?,
            };
            let stream = match accepted {
                Ok(stream) => stream,
                Err(error) => {
                    self.back_off(&error).await;
                    continue;
                }
            };
            if std::mem::take(&mut self.is_failing) {
                tracing::info!("resumed accepting connections");
            }
            if let Some(transport) = self.register(stream) {
                return Some(transport);
            }
        }
    }

    /// Registers an accepted socket. Returns a plaintext connection immediately, or starts the TLS
    /// handshake and returns `None`.
    fn register(&mut self, stream: TcpStream) -> Option<Transport> {
        let addresses = stream.connect_info();
        // `admit` returns `None` if the peer has disconnected or the connection limit is reached.
        // Returning closes the socket.
        let slot = self.connections.admit(&addresses, &self.close_all)?;
        let connection = Connection::new(stream, slot).ok()?;
        let info = ConnectionInfo::new(addresses);
        match self.tls.clone() {
            None => Some(Transport::plain(connection, info)),
            Some(tls) => {
                self.handshakes.spawn(tls_handshake(tls, connection, info));
                None
            }
        }
    }

    /// Backs off after a failed `accept`, because an immediate retry would fail again and spin the
    /// CPU.
    async fn back_off(&mut self, error: &io::Error) {
        if !is_client_disconnect(error) {
            if !std::mem::replace(&mut self.is_failing, true) {
                tracing::warn!(%error, "failed to accept a connection; retrying");
            }
            self.connections.evict_idle();
        }
        tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
    }
}

async fn tls_handshake(
    tls: Tls,
    connection: Connection,
    info: ConnectionInfo,
) -> Option<Transport> {
    let acceptor = TlsAcceptor::from(tls.server());
    match timeout(TLS_HANDSHAKE_TIMEOUT, acceptor.accept(connection)).await {
        Ok(Ok(stream)) => Some(Transport::secure(stream, info, &tls)),
        Ok(Err(error)) => {
            tracing::debug!(from = ?info.addresses.remote_addr, %error, "TLS handshake failed");
            None
        }
        Err(_) => None,
    }
}

/// Whether the error only means that the client disconnected before being accepted.
fn is_client_disconnect(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionReset, Interrupted};
    matches!(
        error.kind(),
        ConnectionAborted | ConnectionReset | Interrupted
    )
}
