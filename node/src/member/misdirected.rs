//! Closes connections that were meant for another member.
//!
//! When members change their IP addresses, an outdated DNS record can lead to the wrong member.
//! TLS does not detect the mistake if the members share a certificate. The caller resolves a name
//! only when it connects, and would keep using the healthy connection forever.

use std::time::Duration;

use anneal_api::access::connection_info::ConnectionInfo;
use tonic::codegen::http::Request;

use super::connections::Connections;

/// Time until the connection is closed. The delay lets short calls finish, because an operator may
/// have pointed a former member's name at this member on purpose, and limits the rate of
/// reconnections.
const CLOSE_DELAY: Duration = Duration::from_secs(2);

/// Closes the connection of `request` soon, if the caller dialled the address of one of the
/// `members` other than `own`.
pub(super) fn close<B>(
    request: &Request<B>,
    own: &str,
    members: impl FnOnce() -> Vec<String>,
    connections: &Connections,
) {
    let dialled = request.uri().authority().map(|address| address.as_str());
    if let Some(dialled) = dialled.filter(|dialled| *dialled != own)
        && members().iter().any(|member| member == dialled)
        && let Some(connection) = request.extensions().get::<ConnectionInfo>()
    {
        tracing::debug!(dialled, "closing a connection to another member's address");
        connections.close_after(&connection.addresses, CLOSE_DELAY);
    }
}
