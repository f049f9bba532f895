//! The limits on the size of a namespace's open reviews. Their number is not limited.

use std::collections::BTreeSet;

use anneal_policy::Policy;
use anneal_statemachine::{StateMachine, record::RecordKind};
use anneal_store::files::{
    FileId, FileStore,
    references::{BUNDLE_RECORD_SUFFIX, BundleReference},
};
use tonic::{Code, Status};

use super::store::{CONTENT_RECORD_SUFFIX, Entry};
use crate::{
    service::Api,
    status::{status, storage_error_status, to_status},
};

/// Maximum size of a request for a review, in bytes: the largest upload of a Terraform
/// configuration, with room for variables and a state to import.
pub(super) const MAX_REQUEST_BYTES: usize = 320 << 20;
/// Maximum size of a namespace's open reviews in the file store, in bytes.
const MAX_NAMESPACE_BYTES: u64 = 2 << 30;
/// Maximum size of the summaries of a namespace's open reviews, which every member keeps in memory.
/// A summary takes about 1 KiB, and 40 KiB for the largest plans.
const MAX_SUMMARY_BYTES: u64 = 256 << 20;
/// Size of the open reviews that a namespace may have beyond its `max-storage` rule, in bytes. A
/// namespace at its quota can therefore still have deletions reviewed.
const BASIC_NAMESPACE_BYTES: u64 = 64 << 20;

/// The space of the reviews that are stored as open.
#[derive(Default)]
struct Occupied {
    summary_bytes: u64,
    /// The content of the reviews from before feature level 4, which is in their records.
    logged_bytes: u64,
    bundles: BTreeSet<FileId>,
    /// The size of `bundles` if they shared no file.
    unshared_bytes: u64,
}

impl Occupied {
    /// Leaves out the `replaced` reviews. A closed review has no content after its checks.
    fn of(state: &StateMachine, namespace: &str, replaced: &[Entry]) -> Self {
        let mut occupied = Self::default();
        for (key, record) in state.records(RecordKind::Plan, Some(namespace)) {
            let bundled = key.name.strip_suffix(BUNDLE_RECORD_SUFFIX);
            let Some(id) = bundled.or(key.name.strip_suffix(CONTENT_RECORD_SUFFIX)) else {
                continue;
            };
            if replaced.iter().any(|entry| entry.review.id == id) {
                continue;
            }
            let summary = state.record(RecordKind::Plan, namespace, id);
            occupied.summary_bytes += summary.map_or(0, |it| it.value.len() as u64);
            match bundled.and_then(|_| BundleReference::decode(&record.value)) {
                Some(bundle) => {
                    occupied.bundles.insert(bundle.id);
                    occupied.unshared_bytes += bundle.bytes;
                }
                None => occupied.logged_bytes += record.value.len() as u64,
            }
        }
        occupied
    }
}

impl Api {
    /// Returns whether the namespace's open reviews stay within `limit` if the review `entry`, of
    /// `bytes`, is added. A file that several open reviews share counts once. The new review needs
    /// room for all of its files, because this check precedes storing them.
    async fn fits(&self, entry: &Entry, bytes: u64, limit: u64) -> Result<bool, Status> {
        let namespace = entry.review.namespace.clone();
        let occupied = self
            .replica
            .read(|state| Occupied::of(state, &namespace, &entry.with_same_key(state)));
        let bytes = bytes + occupied.logged_bytes;
        if occupied.summary_bytes >= MAX_SUMMARY_BYTES {
            return Ok(false);
        }
        if bytes + occupied.unshared_bytes <= limit {
            return Ok(true);
        }
        let measure = move |files: &FileStore| files.review_usage(&namespace, &occupied.bundles);
        Ok(bytes + self.with_files("measure", measure).await? <= limit)
    }

    /// Checks that the review `entry`, of `bytes`, fits beside the namespace's open reviews.
    pub(super) async fn check_review_limit(&self, entry: &Entry, bytes: u64) -> Result<(), Status> {
        if self.fits(entry, bytes, MAX_NAMESPACE_BYTES).await? {
            return Ok(());
        }
        let namespace = &entry.review.namespace;
        self.close_stale_reviews_in(namespace).await?;
        if self.fits(entry, bytes, MAX_NAMESPACE_BYTES).await? {
            return Ok(());
        }
        let message = format!(
            "the open reviews of namespace {namespace} have reached the limit of {} MiB, or of {} \
             MiB for their summaries: close some with `anneal review reject ID`",
            MAX_NAMESPACE_BYTES >> 20,
            MAX_SUMMARY_BYTES >> 20
        );
        Err(status(
            Code::ResourceExhausted,
            "too_many_reviews",
            &message,
        ))
    }

    /// Like [`Self::check_review_limit`], but also checks the namespace's `max-storage` rule.
    pub(super) async fn check_review_space(&self, entry: &Entry, bytes: u64) -> Result<(), Status> {
        self.check_review_limit(entry, bytes).await?;
        let namespace = &entry.review.namespace;
        let policy = self.replica.read(|state| Policy::of(state, namespace));
        if policy.max_storage_bytes.is_none()
            || entry.review.deletes_stack
            || self.fits(entry, bytes, BASIC_NAMESPACE_BYTES).await?
        {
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
