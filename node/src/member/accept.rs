//! Takes connections in, one after the other, for as long as the member listens. With certificates, each is handed on once these
//! were exchanged, which keeps no other waiting.
//!
//! Knows that there are not always files for another one, and nothing of what is said on them.

use std::{io, time::Duration};

use anneal_api::access::line::Line;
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

use super::{connection::Connection, connections::Connections, wire::Wire};

/// A connection that can't be taken in for want of files or memory can't be either a moment later.
const AGAIN: Duration = Duration::from_millis(100);
/// Certificates are exchanged within this, or the connection is closed.
const TLS_WITHIN: Duration = Duration::from_secs(10);

struct Accepting {
    incoming: TcpIncoming,
    tls: Option<Tls>,
    /// Connections on which certificates are being exchanged.
    exchanges: JoinSet<Option<Wire>>,
    connections: Connections,
    all: CancellationToken,
    /// The last one could not be taken in, and that was said.
    in_trouble: bool,
}

/// The connections that come in. `all` cuts every one of them.
pub(super) fn accept(
    socket: TcpListener,
    tls: Option<Tls>,
    keep_alive: Duration,
    connections: Connections,
    all: CancellationToken,
) -> impl Stream<Item = io::Result<Wire>> + Unpin {
    let accepting = Accepting {
        incoming: TcpIncoming::from(socket).with_keepalive(Some(keep_alive)),
        tls,
        exchanges: JoinSet::new(),
        connections,
        all,
        in_trouble: false,
    };
    let next = |mut accepting: Accepting| async move {
        let wire = accepting.next().await?;
        Some((Ok(wire), accepting))
    };
    Box::pin(stream::unfold(accepting, next))
}

impl Accepting {
    async fn next(&mut self) -> Option<Wire> {
        loop {
            let taken = tokio::select! {
                // Whoever gave up, or had no certificates to exchange, is not heard of again.
                Some(exchanged) = self.exchanges.join_next() => match exchanged {
                    Ok(Some(wire)) => return Some(wire),
                    _ => continue,
                },
                taken = self.incoming.next() => taken?,
            };
            let stream = match taken {
                Ok(stream) => stream,
                Err(error) => {
                    self.wait_after(&error).await;
                    continue;
                }
            };
            if std::mem::take(&mut self.in_trouble) {
                tracing::info!("connections are taken in again");
            }
            if let Some(wire) = self.take(stream) {
                return Some(wire);
            }
        }
    }

    /// The connection, if all that has to be known of it is known.
    fn take(&mut self, stream: TcpStream) -> Option<Wire> {
        let ends = stream.connect_info();
        // `None`: it has ended already, or there is no room for it and it is closed.
        let place = self.connections.admit(&ends, &self.all)?;
        let connection = Connection::new(stream, place).ok()?;
        let line = Line::new(ends);
        match self.tls.clone() {
            None => Some(Wire::plain(connection, line)),
            Some(tls) => {
                self.exchanges.spawn(exchange(tls, connection, line));
                None
            }
        }
    }

    /// Tried again at once, it would fail at once, and take a processor for itself.
    async fn wait_after(&mut self, error: &io::Error) {
        if !gave_up(error) {
            if !std::mem::replace(&mut self.in_trouble, true) {
                tracing::warn!(%error, "a connection could not be taken in; trying on");
            }
            self.connections.make_room();
        }
        tokio::time::sleep(AGAIN).await;
    }
}

async fn exchange(tls: Tls, connection: Connection, line: Line) -> Option<Wire> {
    let acceptor = TlsAcceptor::from(tls.server());
    match timeout(TLS_WITHIN, acceptor.accept(connection)).await {
        Ok(Ok(stream)) => Some(Wire::secure(stream, line, &tls)),
        Ok(Err(error)) => {
            tracing::debug!(from = ?line.ends.remote_addr, %error, "no certificates were exchanged");
            None
        }
        Err(_) => None,
    }
}

/// Whoever called has gone before it was its turn.
fn gave_up(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionReset, Interrupted};
    matches!(
        error.kind(),
        ConnectionAborted | ConnectionReset | Interrupted
    )
}
