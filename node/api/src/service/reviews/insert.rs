//! Stores a new review, and closes the review that it replaces in the same log entry.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError, Weak},
};

use anneal_changes::submission::bundle;
use anneal_proto::v1;
use anneal_statemachine::{StateMachine, record::RecordWrite};
use anneal_store::files::FileStore;
use bytes::Bytes;
use prost::Message as _;
use tonic::Status;

use super::{
    capacity::{MAX_LOGGED_REVIEW_BYTES, uses_file_store},
    store::Entry,
};
use crate::service::{
    Api,
    record_writes::{MAX_WRITE_ATTEMPTS, conflict},
};

/// A lock for each namespace, which is held while a review is committed. Concurrent requests could
/// otherwise exceed a limit together, or leave two open reviews with one key.
#[derive(Clone, Default)]
pub(crate) struct Insertions(Arc<Mutex<HashMap<String, Weak<tokio::sync::Mutex<()>>>>>);

impl Insertions {
    fn of(&self, namespace: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut locks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        locks.retain(|_, lock| lock.strong_count() > 0);
        let lock = locks.get(namespace).and_then(Weak::upgrade);
        let lock = lock.unwrap_or_default();
        locks.insert(namespace.to_owned(), Arc::downgrade(&lock));
        lock
    }
}

impl Entry {
    /// Returns the author's pending and approved reviews of the same stack with the same key.
    pub(super) fn with_same_key(&self, state: &StateMachine) -> Vec<Self> {
        let review = &self.review;
        if review.key.is_empty() {
            return Vec::new();
        }
        let mut entries = Self::select(state, Some(&review.namespace), |_, outline| {
            outline.is_stored_open() && outline.stack() == review.stack
        });
        entries.retain(|other| {
            other.is_waiting()
                && other.review.key == review.key
                && other.stored.planner == self.stored.planner
        });
        entries
    }

    fn mark_replaced_by(&mut self, newer: &Self) {
        self.mark_stale(format!("review {} has replaced it", newer.review.id));
    }

    /// Returns the writes that close the reviews which this one replaces. If a later request with the
    /// key has finished planning sooner, this review is closed instead.
    fn replace(&mut self, mut others: Vec<Self>) -> Vec<RecordWrite> {
        let mut newer = others.iter();
        if let Some(newer) = newer.find(|it| it.stored.requested_ms > self.stored.requested_ms) {
            self.mark_replaced_by(newer);
            return Vec::new();
        }
        others.iter_mut().for_each(|it| it.mark_replaced_by(self));
        others.iter().flat_map(Self::writes).collect()
    }
}

impl Api {
    /// Stores a new review, together with the write of its request record if it has one.
    pub(super) async fn insert_review(
        &self,
        entry: &mut Entry,
        content: v1::StoredReviewContent,
        request: Option<RecordWrite>,
    ) -> Result<(), Status> {
        let (content, bytes) = self.store_content(entry, content).await?;
        let lock = self.review_insertions.of(&entry.review.namespace);
        let _turn = lock.lock().await;
        self.check_review_limit(entry, bytes).await?;
        // The write fails if the replaced review has just been approved.
        for _ in 0..MAX_WRITE_ATTEMPTS {
            let others = self.replica.read(|state| entry.with_same_key(state));
            let mut writes = entry.replace(others);
            writes.extend(entry.writes());
            writes.extend(request.clone());
            if entry.is_open() {
                writes.push(content.clone());
            }
            let audit = Some(entry.audit("request_review"));
            if let Some(version) = self.try_write_records(writes, audit).await? {
                entry.version = version;
                return Ok(());
            }
        }
        Err(conflict())
    }

    /// Returns the write of the record that holds or names `content`, and the size of the content.
    async fn store_content(
        &self,
        entry: &Entry,
        mut content: v1::StoredReviewContent,
    ) -> Result<(RecordWrite, u64), Status> {
        let [content_key, bundle_key] = entry.content_keys();
        let (key, value, bytes) = if self.replica.read(uses_file_store) {
            let bytes = content.encoded_len() as u64;
            self.check_review_space(entry, bytes).await?;
            let write = move |files: &FileStore| bundle::write(files, content);
            let stored = self.with_files("store", write).await?;
            (bundle_key, stored.encode(), stored.bytes)
        } else {
            // A review that fits only without its JSON form can still be read as text, and applied.
            if content.encoded_len() > MAX_LOGGED_REVIEW_BYTES {
                content.terraform_json_gzip.clear();
            }
            let value = Bytes::from(content.encode_to_vec());
            (content_key, value.clone(), value.len() as u64)
        };
        let write = RecordWrite {
            key,
            value: Some(value),
            expected_version: None,
        };
        Ok((write, bytes))
    }
}

#[cfg(test)]
mod tests {
    use anneal_proto::v1::ReviewState;

    use super::*;

    fn pending(id: &str, requested_ms: u64) -> Entry {
        Entry {
            review: v1::Review {
                id: id.to_owned(),
                state: ReviewState::Pending.into(),
                ..Default::default()
            },
            stored: v1::StoredReview {
                requested_ms,
                ..Default::default()
            },
            version: 0,
        }
    }

    #[test]
    fn slow_plan_of_an_earlier_request_does_not_replace_a_later_one() {
        let mut later = pending("later", 2);
        assert!(!later.replace(vec![pending("earlier", 1)]).is_empty());
        assert!(later.is_open());

        let mut earlier = pending("earlier", 1);
        assert_eq!(earlier.replace(vec![later]), []);
        assert_eq!(earlier.review.stale_reason, "review later has replaced it");
    }
}
