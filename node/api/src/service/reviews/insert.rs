//! Stores a new review, and closes the reviews that it replaces in the same log entry.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError, Weak},
};

use anneal_changes::submission::bundle;
use anneal_proto::v1::{self, ReviewState};
use anneal_statemachine::{StateMachine, record::RecordWrite};
use anneal_store::files::FileStore;
use prost::Message as _;
use tonic::Status;

use super::{renew::require_renewable, store::Entry};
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
    /// Returns the author's reviews of the same stack with the same key that were neither submitted
    /// nor replaced.
    pub(super) fn with_same_key(&self, state: &StateMachine) -> Vec<Self> {
        let review = &self.review;
        if review.key.is_empty() {
            return Vec::new();
        }
        let mut entries = Self::select(state, Some(&review.namespace), |_, outline| {
            outline.stack() == review.stack
        });
        entries.retain(|other| {
            let state = other.review.state();
            !matches!(state, ReviewState::Applying | ReviewState::Applied)
                && other.review.replaced_by.is_empty()
                && other.review.key == review.key
                && other.stored.planner == self.stored.planner
        });
        entries
    }

    fn mark_replaced_by(&mut self, newer: &Self) {
        self.mark_superseded(format!("review {} has replaced it", newer.review.id));
        self.review.replaced_by.clone_from(&newer.review.id);
    }

    /// Returns whether the review was rejected to say that its change is no longer wanted.
    pub(super) fn is_withdrawn(&self) -> bool {
        self.review.state() == ReviewState::Rejected && !self.review.stale_reason.is_empty()
    }

    /// Rejects the review in the name of `by`. An earlier rejection keeps its name.
    pub(super) fn mark_rejected(&mut self, by: &str) {
        if self.review.state() != ReviewState::Rejected {
            by.clone_into(&mut self.review.rejected_by);
        }
        self.review.set_state(ReviewState::Rejected);
        self.review.is_renewable = false;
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
    /// Stores a new review, together with the write of its request record if it has one. `renews` is
    /// the id of the review that `entry` renews.
    pub(super) async fn insert_review(
        &self,
        entry: &mut Entry,
        content: v1::StoredReviewContent,
        request: Option<RecordWrite>,
        renews: Option<&str>,
    ) -> Result<(), Status> {
        let (content, bytes) = self.store_content(entry, content).await?;
        let lock = self.review_insertions.of(&entry.review.namespace);
        let _turn = lock.lock().await;
        self.check_review_limit(entry, bytes).await?;
        // The write fails if the replaced review has just been approved.
        for _ in 0..MAX_WRITE_ATTEMPTS {
            let others = self.replaced_reviews(entry, renews).await?;
            let mut writes = entry.replace(others);
            writes.extend(entry.writes());
            writes.extend(request.clone());
            if entry.is_open() {
                writes.push(content.clone());
            }
            let action = renews.map_or("request_review", |_| "renew_review");
            let audit = Some(entry.audit(action));
            if let Some(version) = self.try_write_records(writes, audit).await? {
                entry.version = version;
                return Ok(());
            }
        }
        Err(conflict())
    }

    /// Withdraws the reviews that `entry` would replace in the name of `by`, because the plan of
    /// `entry` has no changes.
    pub(super) async fn withdraw_replaced(
        &self,
        entry: &Entry,
        by: &str,
        renews: Option<&str>,
    ) -> Result<(), Status> {
        let lock = self.review_insertions.of(&entry.review.namespace);
        let _turn = lock.lock().await;
        for _ in 0..MAX_WRITE_ATTEMPTS {
            let mut others = self.replaced_reviews(entry, renews).await?;
            others.retain(|it| {
                !it.is_withdrawn() && it.stored.requested_ms <= entry.stored.requested_ms
            });
            for other in &mut others {
                other.mark_rejected(by);
                "a later plan has no changes".clone_into(&mut other.review.stale_reason);
                (other.stored.last_request_id).clone_from(&entry.stored.last_request_id);
            }
            let Some(newest) = others.first() else {
                return Ok(());
            };
            let audit = Some(newest.audit("reject_review"));
            let writes = others.iter().flat_map(Entry::writes).collect();
            if self.try_write_records(writes, audit).await?.is_some() {
                return Ok(());
            }
        }
        Err(conflict())
    }

    /// Fails if the review `renews` has been rejected, replaced or overtaken during the plan.
    async fn replaced_reviews(
        &self,
        entry: &Entry,
        renews: Option<&str>,
    ) -> Result<Vec<Entry>, Status> {
        // One read gives both the same versions, so the caller's write fails if either is outdated.
        let (renewed, others) = self.replica.read(|state| {
            let renewed = renews.map(|id| Entry::find(state, &entry.review.namespace, id));
            (renewed, entry.with_same_key(state))
        });
        if let Some(renewed) = renewed {
            // The record says that a source has changed only once the sweeper has run.
            let renewed = renewed.ok_or_else(conflict)?;
            require_renewable(&self.check_review_reads(renewed).await?)?;
        }
        Ok(others)
    }

    /// Returns the write of the record that names `content`, and the size of the content.
    async fn store_content(
        &self,
        entry: &Entry,
        content: v1::StoredReviewContent,
    ) -> Result<(RecordWrite, u64), Status> {
        let bytes = content.encoded_len() as u64;
        self.check_review_space(entry, bytes).await?;
        let write = move |files: &FileStore| bundle::write(files, content);
        let stored = self.with_files("store", write).await?;
        let [_, bundle_key] = entry.content_keys();
        let write = RecordWrite {
            key: bundle_key,
            value: Some(stored.encode()),
            expected_version: None,
        };
        Ok((write, stored.bytes))
    }
}

#[cfg(test)]
mod tests {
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
