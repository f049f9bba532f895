//! Client for the slow cloud. `tests/harness/src/hosts/cloud.rs` describes the protocol.

use std::io;
use std::sync::LazyLock;

use serde_json::{Value as Json, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::sync::watch;

const ADDRESS_VARIABLE: &str = "REHEARSAL_SLOW_CLOUD";
const HOST_VARIABLE: &str = "REHEARSAL_HOST";

/// Announces each `Stop` call to the changes in progress.
static STOPS: LazyLock<watch::Sender<()>> = LazyLock::new(|| watch::Sender::new(()));

pub(super) fn is_configured() -> bool {
    std::env::var_os(ADDRESS_VARIABLE).is_some()
}

/// Makes the changes in progress fail as soon as they wait for the cloud.
pub(super) fn cancel_changes() {
    STOPS.send_replace(());
}

/// The connection of a single call.
pub(super) struct Connection {
    stream: BufReader<TcpStream>,
    stops: watch::Receiver<()>,
}

impl Connection {
    async fn open(mut request: Json) -> io::Result<Self> {
        let stops = STOPS.subscribe();
        request["host"] = std::env::var(HOST_VARIABLE).unwrap_or_default().into();
        let address = std::env::var(ADDRESS_VARIABLE).unwrap_or_default();
        let mut stream = BufReader::new(TcpStream::connect(address).await?);
        stream.write_all(format!("{request}\n").as_bytes()).await?;
        Ok(Self { stream, stops })
    }

    async fn receive(&mut self) -> io::Result<Json> {
        let mut line = String::new();
        self.stream.read_line(&mut line).await?;
        let reply: Json = serde_json::from_str(&line)?;
        match reply["error"].as_str() {
            Some(error) => Err(io::Error::other(error)),
            None => Ok(reply),
        }
    }

    /// Waits until the cloud lets the change continue. The cloud's line wins over a `Stop` call, so
    /// that a thawed provider sends its late request.
    async fn wait(&mut self) -> io::Result<()> {
        let mut line = String::new();
        tokio::select! {
            biased;
            result = self.stream.read_line(&mut line) => result.map(drop),
            _ = self.stops.changed() => Err(io::Error::other("context canceled")),
        }
    }

    /// Waits until the cloud has finished the change.
    pub(super) async fn finish(&mut self) -> io::Result<()> {
        self.wait().await
    }

    /// Sends the last request of an update, whose new values are already visible.
    pub(super) async fn restart(&mut self) -> io::Result<()> {
        self.stream.write_all(b"\n").await?;
        self.receive().await.map(drop)
    }
}

/// Returns the object, or null if the object does not exist.
pub(super) async fn read(id: &str) -> io::Result<Json> {
    let request = json!({"verb": "read", "id": id});
    Connection::open(request).await?.receive().await
}

pub(super) async fn report_plan(stack: &str) -> io::Result<Json> {
    let request = json!({"verb": "plan", "stack": stack});
    Connection::open(request).await?.receive().await
}

/// Returns the changed object as soon as the change has taken effect.
pub(super) async fn send_change(
    kind: &str,
    action: &str,
    object: Json,
) -> io::Result<(Json, Connection)> {
    let request = json!({"verb": "change", "kind": kind, "action": action, "object": object});
    let mut connection = Connection::open(request).await?;
    connection.wait().await?;
    connection.stream.write_all(b"\n").await?;
    Ok((connection.receive().await?, connection))
}
