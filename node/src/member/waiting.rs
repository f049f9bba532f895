//! Answers on the port of a member that waits for its cluster to form.
//!
//! Such a member has no replica, and so cannot authenticate callers. Every answer is therefore a
//! refusal, which changes no state and reveals only the members' addresses.

use anneal_proto::v1::ErrorDetail;
use axum::{
    Router,
    body::Body,
    extract::Request,
    http::{HeaderValue, StatusCode},
    response::{IntoResponse, Response},
};
use prost::Message as _;
use tonic::{Code, Status};

use super::{connections::Connections, misdirected, port::is_grpc, web};

const IDENTIFY_PATH: &str = "/anneal.peer.v1.Admission/Identify";
/// Headers of the `NOT_FOUND` response to `Identify`, which hold the fields of [`WaitingMember`].
const ADDRESS_HEADER: &str = "anneal-address";
const INITIAL_MEMBERS_HEADER: &str = "anneal-initial-members";

const MESSAGE: &str = "this member is waiting for a cluster; its log gives the reason";

/// A member that belongs to no cluster.
#[derive(Clone, Debug)]
pub(super) struct WaitingMember {
    /// The member's advertised `HOST:PORT`.
    pub(super) address: String,
    pub(super) initial_members: Vec<String>,
}

impl WaitingMember {
    /// Reads the response of a waiting member to `Identify`. Returns `None` for any other error.
    pub(super) fn from_status(status: &Status) -> Option<Self> {
        if status.code() != Code::NotFound {
            return None;
        }
        let header = |name: &str| status.metadata().get(name)?.to_str().ok();
        let initial_members = header(INITIAL_MEMBERS_HEADER)?.split(',');
        Some(Self {
            address: header(ADDRESS_HEADER)?.to_owned(),
            initial_members: initial_members.map(str::to_owned).collect(),
        })
    }

    pub(super) fn router(self, connections: Connections) -> Router {
        Router::new().fallback(move |request: Request| {
            let members = || self.initial_members.clone();
            misdirected::close(&request, &self.address, members, &connections);
            std::future::ready(self.respond(&request))
        })
    }

    fn respond(&self, request: &Request) -> Response {
        match request.uri().path() {
            web::LIVENESS_PATH => "ok\n".into_response(),
            IDENTIFY_PATH => self.identify(),
            _ if is_grpc(request) => unavailable().into_http::<Body>(),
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
        ] {
            match HeaderValue::try_from(value) {
                Ok(value) => response.headers_mut().insert(name, value),
                Err(error) => return Status::internal(error.to_string()).into_http::<Body>(),
            };
        }
        response
    }
}

/// Returns the status that makes clients and peers try another member.
fn unavailable() -> Status {
    let detail = ErrorDetail {
        reason: "no_leader".to_owned(),
        ..Default::default()
    };
    Status::with_details(Code::Unavailable, MESSAGE, detail.encode_to_vec().into())
}
