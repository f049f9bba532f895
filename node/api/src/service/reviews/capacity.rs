//! The limits on the number and size of a namespace's reviews.

use anneal_policy::Policy;
use anneal_statemachine::{StateMachine, level::Feature};
use tonic::{Code, Status};

use super::store::Entry;
use crate::{
    service::Api,
    status::{status, storage_error_status, to_status},
};

/// Maximum size of a request for a review, in bytes: the largest upload of a Terraform
/// configuration, with room for variables and a state to import.
pub(super) const MAX_REQUEST_BYTES: usize = 320 << 20;
/// Maximum size of a namespace's open reviews in the file store, in bytes.
const MAX_NAMESPACE_BYTES: u64 = 2 << 30;
/// Maximum size of a plan with its inputs below feature level 4, where a review is one log entry.
pub(super) const MAX_LOGGED_REVIEW_BYTES: usize = 16 << 20;
/// Maximum size of a namespace's open reviews below feature level 4, where every member keeps them
/// in memory. This much always fits, so that a namespace at its quota can still have deletions
/// reviewed.
const BASIC_NAMESPACE_BYTES: u64 = 64 << 20;
/// Maximum number of open reviews in a namespace, so that a listing needs no pages.
const MAX_OPEN: usize = 100;

/// Returns whether new reviews keep their plan and inputs in the file store.
pub(super) fn uses_file_store(state: &StateMachine) -> bool {
    state.feature_level() >= Feature::StoredDirectories.since()
}

/// Checks that a review of `bytes` fits, and returns the resulting size of the open reviews.
pub(super) fn check(state: &StateMachine, namespace: &str, bytes: u64) -> Result<u64, Status> {
    let limit = if uses_file_store(state) {
        MAX_NAMESPACE_BYTES
    } else if bytes <= MAX_LOGGED_REVIEW_BYTES as u64 {
        BASIC_NAMESPACE_BYTES
    } else {
        let message = format!(
            "the plan and its inputs exceed the limit of {} MiB for a review at this feature \
             level: run `anneal cluster upgrade`, or split the change",
            MAX_LOGGED_REVIEW_BYTES >> 20
        );
        return Err(status(Code::ResourceExhausted, "too_large", &message));
    };
    let mut open = Entry::list(state, Some(namespace));
    open.retain(Entry::is_open);
    let total = bytes + open.iter().map(|it| it.content_bytes(state)).sum::<u64>();
    if open.len() < MAX_OPEN && total <= limit {
        return Ok(total);
    }
    let message = format!(
        "namespace {namespace} has reached the limit of {MAX_OPEN} open reviews or {} MiB: close \
         some with `anneal review reject ID`",
        limit >> 20
    );
    Err(status(
        Code::ResourceExhausted,
        "too_many_reviews",
        &message,
    ))
}

impl Api {
    /// Like [`check`], but also checks the namespace's `max-storage` rule.
    pub(super) async fn check_review_space(&self, entry: &Entry, bytes: u64) -> Result<(), Status> {
        let namespace = &entry.review.namespace;
        let total = self.replica.read(|state| check(state, namespace, bytes))?;
        let policy = self.replica.read(|state| Policy::of(state, namespace));
        let is_exempt = total <= BASIC_NAMESPACE_BYTES || entry.review.deletes_stack;
        if is_exempt || policy.max_storage_bytes.is_none() {
            return Ok(());
        }
        let (meter, replica) = (self.submitter.storage.clone(), self.replica.clone());
        let namespace = namespace.clone();
        let used = tokio::task::spawn_blocking(move || meter.measure(&replica, &namespace)).await;
        let used = used.map_err(std::io::Error::other).flatten();
        let checked = policy.check_storage(used.map_err(storage_error_status)? + bytes);
        checked.map_err(|violation| to_status(violation.into()))
    }
}
