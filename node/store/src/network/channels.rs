//! Connections to other members, by address and purpose; made when first used, and made again when broken.
//!
//! Knows nothing of what is sent.

use std::{
    collections::HashMap,
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};
use tonic::{
    codegen::http::Uri,
    transport::{Channel, Endpoint},
};

use super::Tls;

/// Waiting for a connection: above a round trip anywhere, below what a caller waits for an answer.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A silent connection is asked for a sign of life this often, and given up after as long again: a cut
/// line is noticed within two of these.
const KEEP_ALIVE: Duration = Duration::from_secs(3);

/// Errors travel in headers, with every problem of a template: more than the usual 16 KiB.
const HEADER_BYTES: u32 = 256 * 1024;

/// What a connection is for. Each has its own, so that a heartbeat does not wait behind a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Purpose {
    /// Log entries.
    Log,
    /// Raft's heartbeats and elections.
    Heartbeat,
    /// Checkpoints, and programs.
    Checkpoint,
    /// All else: reads, forwarded calls, engine traffic.
    Calls,
}

/// Connections by address and purpose; clones share them.
#[derive(Clone, Default)]
pub struct Channels {
    tls: Option<Tls>,
    open: Arc<Mutex<HashMap<(String, Purpose), Channel>>>,
}

impl Channels {
    /// Connections in plain text, or with certificates.
    pub fn new(tls: Option<Tls>) -> Self {
        Self {
            tls,
            open: Arc::default(),
        }
    }

    /// The connection to HOST:PORT.
    ///
    /// # Errors
    /// If the address is not HOST:PORT.
    pub fn get(&self, address: &str, purpose: Purpose) -> Result<Channel, tonic::transport::Error> {
        let mut open = self.open.lock().expect("no holder panics");
        if let Some(channel) = open.get(&(address.to_owned(), purpose)) {
            return Ok(channel.clone());
        }
        let endpoint = endpoint(address)?;
        let channel = match self.tls.clone() {
            None => endpoint.connect_lazy(),
            // Not by the library's own means: those keep the certificates that there were at first.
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
        .http2_max_header_list_size(HEADER_BYTES))
}

/// Connects to another member, and makes sure that it is one.
async fn connect(tls: &Tls, to: &Uri) -> io::Result<TlsStream<TcpStream>> {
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
    checked.map_err(io::Error::other)?;
    Ok(connected)
}
