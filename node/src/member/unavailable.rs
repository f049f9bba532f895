//! The answer of a member that cannot serve requests yet.

use anneal_proto::v1::ErrorDetail;
use prost::Message as _;
use tonic::{Code, Status};

/// Returns the status that makes clients and peers try another member.
pub(super) fn unavailable(message: &str) -> Status {
    let detail = ErrorDetail {
        reason: "no_leader".to_owned(),
        ..Default::default()
    };
    Status::with_details(Code::Unavailable, message, detail.encode_to_vec().into())
}
