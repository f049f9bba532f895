//! The layout of a webhook's replicated records.

use anneal_proto::v1::{Review, StoredNotification, StoredOutbox, StoredReview, WebhookConfig};
use anneal_statemachine::{
    StateMachine,
    id::Text,
    record::{RecordKey, RecordKind, RecordWrite},
};
use prost::Message;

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

/// Returns the open and the recently closed reviews, sorted by id. Skips the `ID/content` records,
/// which contain secrets.
pub(crate) fn reviews(state: &StateMachine, namespace: &str) -> Vec<Review> {
    state
        .records(RecordKind::Plan, Some(namespace))
        .filter(|(key, _)| !key.name.contains('/'))
        .filter_map(|(_, record)| StoredReview::decode(&*record.value).ok()?.review)
        .collect()
}
