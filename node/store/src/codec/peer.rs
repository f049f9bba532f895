//! Protobuf encoding of the Raft RPCs between members, independent of the transport.

use anneal_proto::peer::v1 as proto;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};

use super::{
    DecodeError,
    raft::{entry, log_id, read_entry, read_log_id, read_vote, vote},
    required,
};
use crate::types::TypeConfig;

/// Converts an `AppendEntries` request to protobuf.
pub fn append_request(request: &AppendEntriesRequest<TypeConfig>) -> proto::AppendRequest {
    proto::AppendRequest {
        vote: Some(vote(&request.vote)),
        previous: request.prev_log_id.as_ref().map(log_id),
        entries: request.entries.iter().map(entry).collect(),
        commit: request.leader_commit.as_ref().map(log_id),
    }
}

/// Converts an `AppendEntries` request from protobuf.
pub fn read_append_request(
    request: proto::AppendRequest,
) -> Result<AppendEntriesRequest<TypeConfig>, DecodeError> {
    Ok(AppendEntriesRequest {
        vote: read_vote(required(
            request.vote,
            "the `vote` field of a Raft append request is missing",
        )?),
        prev_log_id: request.previous.map(read_log_id),
        entries: request
            .entries
            .into_iter()
            .map(read_entry)
            .collect::<Result<_, _>>()?,
        leader_commit: request.commit.map(read_log_id),
    })
}

/// Converts an `AppendEntries` response to protobuf.
pub fn append_response(result: &AppendResult<TypeConfig>) -> proto::AppendResponse {
    use proto::append_response::Result;
    proto::AppendResponse {
        result: Some(match result {
            Ok(last) => Result::Matched(proto::Matched {
                last: last.as_ref().map(log_id),
            }),
            // The protocol has no field for the hint, so the leader searches for the common prefix.
            Err(AppendError::Conflict {
                log_id: id,
                hint: _,
            }) => Result::Conflict(log_id(id)),
            Err(AppendError::HigherVote(higher)) => Result::HigherVote(vote(higher)),
        }),
    }
}

/// Converts an `AppendEntries` response from protobuf.
pub fn read_append_response(
    response: proto::AppendResponse,
) -> Result<AppendResult<TypeConfig>, DecodeError> {
    use proto::append_response::Result;
    Ok(
        match required(
            response.result,
            "the `result` field of a Raft append response is missing",
        )? {
            Result::Matched(matched) => Ok(matched.last.map(read_log_id)),
            Result::Conflict(id) => Err(AppendError::Conflict {
                log_id: read_log_id(id),
                hint: None,
            }),
            Result::HigherVote(higher) => Err(AppendError::HigherVote(read_vote(higher))),
        },
    )
}

/// Converts a vote request to protobuf.
pub fn vote_request(request: &VoteRequest<TypeConfig>) -> proto::VoteRequest {
    proto::VoteRequest {
        vote: Some(vote(&request.vote)),
        last: request.last_log_id.as_ref().map(log_id),
        transfer_from: request.leadership_transfer_from.as_ref().map(vote),
    }
}

/// Converts a vote request from protobuf.
pub fn read_vote_request(
    request: proto::VoteRequest,
) -> Result<VoteRequest<TypeConfig>, DecodeError> {
    Ok(VoteRequest {
        vote: read_vote(required(
            request.vote,
            "the `vote` field of a Raft vote request is missing",
        )?),
        last_log_id: request.last.map(read_log_id),
        leadership_transfer_from: request.transfer_from.map(read_vote),
    })
}

/// Converts a vote response to protobuf.
pub fn vote_response(response: &VoteResponse<TypeConfig>) -> proto::VoteResponse {
    proto::VoteResponse {
        vote: Some(vote(&response.vote)),
        granted: response.vote_granted,
        last: response.last_log_id.as_ref().map(log_id),
    }
}

/// Converts a vote response from protobuf.
pub fn read_vote_response(
    response: proto::VoteResponse,
) -> Result<VoteResponse<TypeConfig>, DecodeError> {
    Ok(VoteResponse {
        vote: read_vote(required(
            response.vote,
            "the `vote` field of a Raft vote response is missing",
        )?),
        vote_granted: response.granted,
        last_log_id: response.last.map(read_log_id),
    })
}

/// Converts a leadership transfer request to protobuf.
pub fn transfer_request(
    request: &TransferLeaderRequest<TypeConfig>,
) -> proto::TransferLeaderRequest {
    proto::TransferLeaderRequest {
        from: Some(vote(request.from_leader())),
        to: *request.to_node_id(),
        last: request.last_log_id().map(log_id),
    }
}

/// Converts a leadership transfer request from protobuf.
pub fn read_transfer_request(
    request: proto::TransferLeaderRequest,
) -> Result<TransferLeaderRequest<TypeConfig>, DecodeError> {
    let from = read_vote(required(
        request.from,
        "the `from` field of a leadership transfer request is missing",
    )?);
    Ok(TransferLeaderRequest::new(
        from,
        request.to,
        request.last.map(read_log_id),
    ))
}

/// Converts a leadership transfer response to protobuf.
pub fn transfer_response(
    response: &TransferLeaderResponse<TypeConfig>,
) -> proto::TransferLeaderResponse {
    use proto::transfer_leader_response::Refusal;
    let refusal = match response {
        Ok(()) => None,
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            let (expected, found) = (Some(vote(expected)), Some(vote(actual)));
            Some(Refusal::VoteChanged(proto::VoteChanged { expected, found }))
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            let (expected, found) = (expected.as_ref().map(log_id), actual.as_ref().map(log_id));
            Some(Refusal::LogNotFlushed(proto::LogNotFlushed {
                expected,
                found,
            }))
        }
    };
    proto::TransferLeaderResponse { refusal }
}

/// Converts a leadership transfer response from protobuf.
pub fn read_transfer_response(
    response: proto::TransferLeaderResponse,
) -> Result<TransferLeaderResponse<TypeConfig>, DecodeError> {
    use proto::transfer_leader_response::Refusal;
    Ok(match response.refusal {
        None => Ok(()),
        Some(Refusal::VoteChanged(refusal)) => Err(TransferLeaderError::VoteChanged {
            expected: read_vote(required(
                refusal.expected,
                "the `expected` field of a leadership transfer response is missing",
            )?),
            actual: read_vote(required(
                refusal.found,
                "the `found` field of a leadership transfer response is missing",
            )?),
        }),
        Some(Refusal::LogNotFlushed(refusal)) => Err(TransferLeaderError::LogNotFlushed {
            expected: refusal.expected.map(read_log_id),
            actual: refusal.found.map(read_log_id),
        }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Vote;

    #[test]
    fn vote_request_names_the_leader_that_asked_for_a_transfer() {
        let mut request = VoteRequest::new(Vote::new(3, 3), None);
        for former in [None, Some(Vote::new_committed(1, 1))] {
            request.leadership_transfer_from = former;
            let received = read_vote_request(vote_request(&request)).unwrap();
            assert_eq!(received.leadership_transfer_from, former);
        }
    }
}
