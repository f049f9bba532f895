//! Answers on the port of a member that waits for its cluster to form.
//!
//! Such a member has no replica, and so cannot authenticate callers. Every answer is therefore a
//! refusal, which stores no data and reveals only the members' addresses.

use std::sync::{Arc, OnceLock};

use anneal_api::access::connection_info::ConnectionInfo;
use anneal_store::network::PeerCertificate;
use axum::{
    Router,
    body::Body,
    extract::Request,
    http::{HeaderValue, StatusCode},
    response::{IntoResponse, Response},
};
use tonic::{Code, Status};

use super::{
    connections::Connections, misdirected, port::is_grpc, rich_errors, unavailable::unavailable,
    web,
};

const IDENTIFY_PATH: &str = "/anneal.peer.v1.Admission/Identify";
/// Prefixes of the calls that only a member with data sends.
const MEMBER_PATHS: [&str; 2] = ["/anneal.peer.v1.Admission/Meet", "/anneal.peer.v1.Peer/"];
/// Headers of the `NOT_FOUND` response to `Identify`, which hold the fields of [`WaitingMember`].
const ADDRESS_HEADER: &str = "anneal-address";
const INITIAL_MEMBERS_HEADER: &str = "anneal-initial-members";
const SURVIVOR_HEADER: &str = "anneal-survivor";

const MESSAGE: &str = "this member is waiting for a cluster; its log gives the reason";

/// A member that belongs to no cluster.
#[derive(Clone, Debug)]
pub(super) struct WaitingMember {
    /// The member's advertised `HOST:PORT`.
    pub(super) address: String,
    pub(super) initial_members: Vec<String>,
    /// The IP address from which a member of an existing cluster has called. Kept until a restart,
    /// because the operator must stop that member in order to recover its cluster.
    pub(super) survivor: Arc<OnceLock<String>>,
}

impl WaitingMember {
    /// Reads the response of a waiting member to `Identify`. Returns `None` for any other error.
    pub(super) fn from_status(status: &Status) -> Option<Self> {
        if status.code() != Code::NotFound {
            return None;
        }
        let header = |name: &str| status.metadata().get(name)?.to_str().ok();
        let initial_members = header(INITIAL_MEMBERS_HEADER)?.split(',');
        let survivor = header(SURVIVOR_HEADER).filter(|address| !address.is_empty());
        Some(Self {
            address: header(ADDRESS_HEADER)?.to_owned(),
            initial_members: initial_members.map(str::to_owned).collect(),
            survivor: Arc::new(
                survivor.map_or_else(OnceLock::new, |address| address.to_owned().into()),
            ),
        })
    }

    pub(super) fn router(self, connections: Connections) -> Router {
        Router::new().fallback(move |request: Request| {
            let members = || self.initial_members.clone();
            misdirected::close(&request, &self.address, members, &connections);
            if let Some(address) = calling_member(&request) {
                self.survivor.get_or_init(|| address);
            }
            std::future::ready(self.respond(&request))
        })
    }

    fn respond(&self, request: &Request) -> Response {
        match request.uri().path() {
            web::LIVENESS_PATH => "ok\n".into_response(),
            IDENTIFY_PATH => self.identify(),
            _ if is_grpc(request) && rich_errors::is_expected(request.headers()) => {
                rich_errors::convert_head(unavailable(MESSAGE).into_http::<Body>())
            }
            _ if is_grpc(request) => unavailable(MESSAGE).into_http::<Body>(),
            _ => (StatusCode::SERVICE_UNAVAILABLE, format!("{MESSAGE}\n")).into_response(),
        }
    }

    /// Answers with an error, which all callers except [`Self::from_status`] treat like an
    /// unreachable member.
    fn identify(&self) -> Response {
        let mut response = Status::not_found(MESSAGE).into_http::<Body>();
        for (name, value) in [
            (ADDRESS_HEADER, self.address.clone()),
            (INITIAL_MEMBERS_HEADER, self.initial_members.join(",")),
            (
                SURVIVOR_HEADER,
                self.survivor.get().cloned().unwrap_or_default(),
            ),
        ] {
            match HeaderValue::try_from(value) {
                Ok(value) => response.headers_mut().insert(name, value),
                Err(error) => return Status::internal(error.to_string()).into_http::<Body>(),
            };
        }
        response
    }
}

/// Returns the caller's IP address if `request` comes from a member of a cluster. With TLS, a caller
/// without a trusted certificate must not be able to keep a cluster from forming.
fn calling_member(request: &Request) -> Option<String> {
    let connection = request.extensions().get::<ConnectionInfo>()?;
    let is_trusted = !connection.is_secure
        || matches!(
            connection.certificate.as_deref(),
            Some(PeerCertificate::Valid(_))
        );
    let path = request.uri().path();
    let is_member = is_trusted && MEMBER_PATHS.iter().any(|prefix| path.starts_with(prefix));
    let address = connection.addresses.remote_addr?;
    is_member.then(|| address.ip().to_string())
}
