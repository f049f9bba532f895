//! Queries an address to find out which member, of which cluster, is listening there.

use std::{collections::BTreeSet, time::Duration};

use anneal_proto::peer::v1::{IdentifyRequest, admission_client::AdmissionClient};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use tonic::{Status, transport::Channel};

use super::{Channels, Purpose};

/// A member that does not respond to `Identify` within this time is considered unreachable.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(2);

/// The bytes with which a plaintext HTTP/2 connection starts (RFC 9113, section 3.4).
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The content type and the major version of a TLS alert record (RFC 8446, section 5.1).
const TLS_ALERT: [u8; 2] = [21, 3];

/// The identity and state that a peer reported.
pub struct PeerInfo {
    pub cluster_id: String,
    pub member_id: u64,
    /// A number that changes each time the peer's process starts.
    pub process: u64,
    /// A fingerprint of the peer's machine. Cloned machines can share a host id, and the
    /// fingerprint tells them apart.
    pub machine: String,
    /// Whether the peer's cluster has a leader.
    pub has_leader: bool,
    /// Whether the peer's cluster is paused.
    pub is_paused: bool,
}

/// Requests the identity of the member at `address` without sending a roster.
pub async fn identify(channels: &Channels, address: &str) -> Result<PeerInfo, Status> {
    let mut client = connect_admission(channels, address)?;
    let response =
        tokio::time::timeout(IDENTIFY_TIMEOUT, client.identify(IdentifyRequest {})).await;
    let response = response.map_err(|_| Status::deadline_exceeded("request timed out"))?;
    let response = response?.into_inner();
    Ok(PeerInfo {
        cluster_id: response.cluster_id,
        member_id: response.member_id,
        process: response.process,
        machine: response.machine,
        has_leader: response.is_led,
        is_paused: response.is_paused,
    })
}

/// Returns a client for the `Admission` gRPC service of the member at `address`. This service can
/// be called without knowing the member's ID.
pub fn connect_admission(
    channels: &Channels,
    address: &str,
) -> Result<AdmissionClient<Channel>, Status> {
    let channel = channels.get(address, Purpose::Calls);
    let channel = channel.map_err(|error| Status::invalid_argument(error.to_string()))?;
    Ok(AdmissionClient::new(channel))
}

/// Returns the address of a reachable member that belongs to `cluster_id` and knows of a leader.
pub async fn find_member_with_leader(
    channels: &Channels,
    cluster_id: &str,
    addresses: impl IntoIterator<Item = String>,
) -> Option<String> {
    find_address(addresses, |address| async move {
        let peer = identify(channels, &address).await.ok()?;
        (peer.has_leader && peer.cluster_id == cluster_id).then_some(address)
    })
    .await
}

/// Returns an address whose server rejects a plaintext connection with a TLS alert. A caller without
/// TLS settings cannot identify that server, and so cannot conclude that a member has stopped.
pub async fn find_tls_server(addresses: impl IntoIterator<Item = String>) -> Option<String> {
    find_address(addresses, |address| async move {
        let answer = async {
            let mut stream = TcpStream::connect(&address).await?;
            stream.write_all(HTTP2_PREFACE).await?;
            let mut start = [0; TLS_ALERT.len()];
            stream.read_exact(&mut start).await.map(|_| start)
        };
        let start = tokio::time::timeout(IDENTIFY_TIMEOUT, answer).await;
        matches!(start, Ok(Ok(TLS_ALERT))).then_some(address)
    })
    .await
}

/// Probes all addresses concurrently, and returns the first address that `probe` returns.
async fn find_address<F: Future<Output = Option<String>>>(
    addresses: impl IntoIterator<Item = String>,
    probe: impl Fn(String) -> F,
) -> Option<String> {
    let addresses: BTreeSet<String> = addresses.into_iter().collect();
    let contacted = addresses.into_iter().filter(|it| !it.is_empty()).map(probe);
    let responses = futures_util::future::join_all(contacted).await;
    responses.into_iter().flatten().next()
}
