//! Pool of connections to other members, keyed by address and purpose.
//!
//! Connections are established on first use and re-established after a failure. The pool does not
//! depend on the messages being sent.

use std::{
    collections::HashMap,
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::{net::TcpStream, runtime::Handle};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tonic::{
    codegen::http::Uri,
    transport::{Channel, Endpoint},
};

use super::{Tls, revocation::RevocableStream};

/// Connection timeout. Longer than any realistic round trip, and shorter than callers' request
/// timeouts.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval and timeout of HTTP/2 keep-alive pings. A dead connection is detected within twice this
/// duration.
const KEEP_ALIVE: Duration = Duration::from_secs(3);

/// Maximum HTTP/2 header list size. Error details travel in headers and list every problem in a
/// template, which can exceed the default of 16 KiB.
const MAX_HEADER_BYTES: u32 = 256 * 1024;

/// Traffic class of a connection. Each class has its own connection, so that a checkpoint transfer
/// cannot delay heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Purpose {
    /// Log replication.
    Log,
    /// Raft heartbeats and elections.
    Heartbeat,
    /// Transfers of checkpoints and provider plugins.
    Checkpoint,
    /// All other RPCs: reads, forwarded requests and engine traffic.
    Calls,
}

/// Connection pool keyed by address and purpose. Clones share the same connections.
#[derive(Clone, Default)]
pub struct Channels {
    tls: Option<Tls>,
    runtime: Option<Handle>,
    open: Arc<Mutex<HashMap<(String, Purpose), Channel>>>,
}

impl Channels {
    /// Creates an empty pool. Connections use plaintext if `tls` is `None`.
    pub fn new(tls: Option<Tls>) -> Self {
        Self {
            tls,
            ..Self::default()
        }
    }

    /// Runs the connections on `runtime`, instead of on the runtime that first uses each of them.
    #[must_use]
    pub fn on(self, runtime: Handle) -> Self {
        let runtime = Some(runtime);
        Self { runtime, ..self }
    }

    /// Returns the channel to `address` for the given purpose, creating the channel if needed.
    ///
    /// # Errors
    ///
    /// Returns an error if `address` is not a valid `HOST:PORT`.
    pub fn get(&self, address: &str, purpose: Purpose) -> Result<Channel, tonic::transport::Error> {
        let mut open = self
            .open
            .lock()
            .expect("connection pool lock is not poisoned");
        if let Some(channel) = open.get(&(address.to_owned(), purpose)) {
            return Ok(channel.clone());
        }
        let endpoint = endpoint(address)?;
        let _runtime = self.runtime.as_ref().map(Handle::enter);
        let channel = match self.tls.clone() {
            None => endpoint.connect_lazy(),
            // Use a custom connector, because tonic's built-in TLS would not pick up reloaded
            // certificates.
            Some(tls) => endpoint.connect_with_connector_lazy(tower::service_fn(move |to: Uri| {
                let tls = tls.clone();
                async move { connect(&tls, &to).await.map(TokioIo::new) }
            })),
        };
        open.insert((address.to_owned(), purpose), channel.clone());
        Ok(channel)
    }
}

fn endpoint(address: &str) -> Result<Endpoint, tonic::transport::Error> {
    Ok(Endpoint::from_shared(format!("http://{address}"))?
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE)
        .keep_alive_while_idle(true)
        .http2_adaptive_window(true)
        .http2_max_header_list_size(MAX_HEADER_BYTES))
}

/// Opens a TLS connection and verifies that the peer presents a member certificate.
async fn connect(tls: &Tls, to: &Uri) -> io::Result<RevocableStream<TlsStream<TcpStream>>> {
    let host = to.host().unwrap_or_default();
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let stream = TcpStream::connect((host, to.port_u16().unwrap_or_default())).await?;
    stream.set_nodelay(true)?;
    let connected = TlsConnector::from(tls.client())
        .connect(name, stream)
        .await?;
    let chain = connected.get_ref().1.peer_certificates();
    let checked = tls.check_member(chain.unwrap_or_default());
    let digest = checked.map_err(io::Error::other)?;
    Ok(tls.revoked.guard(connected, digest))
}
