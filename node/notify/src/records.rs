//! The layout of a webhook's replicated records.

use anneal_proto::v1::{
    StoredNotification, StoredOutbox, StoredReview, StoredReviewRequest, WebhookConfig,
    WebhookEvent,
};
use anneal_statemachine::{
    StateMachine,
    id::Text,
    record::{Record, RecordKey, RecordKind, RecordWrite},
};
use prost::Message;

/// Follows a stack's id in the name of the plan record that holds its `StoredReviewRequest`.
pub const REVIEW_REQUEST_SUFFIX: &str = "/request";
/// The reason of the notification that the cluster could not request a review.
pub(crate) const REVIEW_FAILED: &str = "review_failed";

#[derive(Clone, Debug)]
pub(crate) struct WebhookId {
    pub(crate) namespace: Text,
    pub(crate) name: Text,
}

impl WebhookId {
    pub(crate) fn new(namespace: &str, name: &str) -> Self {
        Self {
            namespace: namespace.into(),
            name: name.into(),
        }
    }

    pub(crate) fn config_key(&self) -> RecordKey {
        self.key(RecordKind::Webhook, self.name.clone())
    }

    pub(crate) fn outbox_key(&self) -> RecordKey {
        self.key(RecordKind::Delivery, self.name.clone())
    }

    /// Returns the record key of a queued notification. Each notification is stored separately, so
    /// that adding a notification does not rewrite the whole queue.
    pub(crate) fn notification_key(&self, sequence: u64) -> RecordKey {
        self.key(
            RecordKind::Delivery,
            format!("{}/{sequence}", self.name).into(),
        )
    }

    pub(crate) fn config(&self, state: &StateMachine) -> Option<WebhookConfig> {
        read(state, &self.config_key())
    }

    pub(crate) fn outbox(&self, state: &StateMachine) -> Option<StoredOutbox> {
        read(state, &self.outbox_key())
    }

    pub(crate) fn notification(
        &self,
        state: &StateMachine,
        sequence: u64,
    ) -> Option<StoredNotification> {
        read(state, &self.notification_key(sequence))
    }

    fn key(&self, kind: RecordKind, name: Text) -> RecordKey {
        let namespace = self.namespace.clone();
        RecordKey {
            kind,
            namespace,
            name,
        }
    }
}

fn read<M: Message + Default>(state: &StateMachine, key: &RecordKey) -> Option<M> {
    M::decode(&*state.record(key.kind, &key.namespace, &key.name)?.value).ok()
}

/// Returns the version of a record, or 0 if the record is absent.
pub(crate) fn version(state: &StateMachine, key: &RecordKey) -> u64 {
    let record = state.record(key.kind, &key.namespace, &key.name);
    record.map_or(0, |record| record.version)
}

pub(crate) fn put(
    key: RecordKey,
    value: &impl Message,
    expected_version: Option<u64>,
) -> RecordWrite {
    let value = Some(value.encode_to_vec().into());
    RecordWrite {
        key,
        value,
        expected_version,
    }
}

pub(crate) fn delete(key: RecordKey, expected_version: Option<u64>) -> RecordWrite {
    RecordWrite {
        key,
        value: None,
        expected_version,
    }
}

/// Returns the notifications for the open and the recently closed reviews, and for the reviews that
/// the cluster has failed to request. Each comes with an id that tells whether it is new.
pub(crate) fn reviews(state: &StateMachine, namespace: &str) -> Vec<(String, StoredNotification)> {
    let records = state.records(RecordKind::Plan, Some(namespace));
    let notifications = records.filter_map(|(key, record)| {
        if key.name.ends_with(REVIEW_REQUEST_SUFFIX) {
            failed_request(record)
        } else if key.name.contains('/') {
            // The record holds the content of a review, which contains secrets.
            None
        } else {
            pending_review(record)
        }
    });
    notifications.collect()
}

/// A review that is already approved or rejected counts too, because every review starts as pending.
fn pending_review(record: &Record) -> Option<(String, StoredNotification)> {
    let stored = StoredReview::decode(record.value.clone()).ok()?;
    let review = stored.review?;
    let notification = StoredNotification {
        event: WebhookEvent::PlanPending.into(),
        time_ms: review.created_ms,
        stack: review.stack,
        review_id: review.id.clone(),
        planned_by: review.planned_by,
        changes: review.changes,
        destructive: review.destructive,
        changed_sources: stored.changed_sources,
        ..StoredNotification::default()
    };
    Some((review.id, notification))
}

fn failed_request(record: &Record) -> Option<(String, StoredNotification)> {
    let request = StoredReviewRequest::decode(record.value.clone()).ok()?;
    let notification = StoredNotification {
        event: WebhookEvent::Failed.into(),
        time_ms: record.updated_ms,
        stack: request.stack,
        revision: request.revision,
        reasons: vec![REVIEW_FAILED.to_owned()],
        ..StoredNotification::default()
    };
    (!request.problem.is_empty()).then_some((request.id, notification))
}
