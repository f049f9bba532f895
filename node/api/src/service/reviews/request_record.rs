//! The record of the cluster's last attempt to request a review of a stack.
//!
//! The cluster stores a review only together with this record, and only if the record is unchanged.
//! A stack thus never gets two such reviews, even if a former leader's write is committed late.

use anneal_notify::REVIEW_REQUEST_SUFFIX;
use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    id::StackId,
    record::{RecordKey, RecordKind, RecordWrite},
};
use prost::Message as _;

use super::store::Entry;

pub(super) struct RequestRecord {
    key: RecordKey,
    /// 0 if the record does not exist.
    version: u64,
    pub(super) request: Option<v1::StoredReviewRequest>,
}

impl RequestRecord {
    pub(super) fn find(state: &StateMachine, namespace: &str, stack: StackId) -> Self {
        let key = RecordKey {
            kind: RecordKind::Plan,
            namespace: namespace.into(),
            name: format!("{}{REVIEW_REQUEST_SUFFIX}", stack.0).into(),
        };
        let record = state.record(key.kind, namespace, &key.name);
        Self {
            version: record.map_or(0, |it| it.version),
            request: record.and_then(|it| v1::StoredReviewRequest::decode(it.value.clone()).ok()),
            key,
        }
    }

    /// Returns the stack that a plan record belongs to, or `None` for the records of a review.
    pub(super) fn stack_of(key: &RecordKey) -> Option<StackId> {
        let id = key.name.strip_suffix(REVIEW_REQUEST_SUFFIX)?;
        id.parse().ok().map(StackId)
    }

    /// Returns the review that the request has created.
    pub(super) fn review(&self, state: &StateMachine) -> Option<Entry> {
        Entry::find(state, &self.key.namespace, &self.request.as_ref()?.id)
    }

    /// Returns a write that fails if the record has changed since it was read.
    pub(super) fn replace(&self, request: Option<&v1::StoredReviewRequest>) -> RecordWrite {
        RecordWrite {
            key: self.key.clone(),
            value: request.map(|it| it.encode_to_vec().into()),
            expected_version: Some(self.version),
        }
    }
}
