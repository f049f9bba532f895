//! The records of standing reads.
//!
//! A reader's namespace has the record `stack/NAME` for each stack that the cluster plans on its own.
//! A source's namespace has the empty record `ended/NAMESPACE`, whose version is the log index at
//! which its administrator ended the reads of that namespace.

use anneal_proto::v1::{self, stored_standing_reads::Read};
use anneal_statemachine::{
    StateMachine,
    access::Role,
    id::StackId,
    record::{RecordKey, RecordKind, RecordWrite},
};
use prost::Message as _;

const READER_PREFIX: &str = "stack/";
const ENDED_PREFIX: &str = "ended/";

/// Why a stack has no standing read of a namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::service) enum Lapse {
    NotGranted,
    Ended,
    /// Holds the name of the credential, as does `LacksRole`.
    Revoked(String),
    LacksRole(String, Role),
}

/// The time from which a standing read gets no new sensitive value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::service) struct Expiry {
    /// The namespace of the sources.
    pub(in crate::service) source: String,
    /// The name of the credential that granted the read, if the cluster has recorded one.
    credential: Option<String>,
    pub(in crate::service) at_ms: u64,
}

impl Expiry {
    /// Returns `None` if the credential behind `read` never expires.
    pub(super) fn of(read: Read) -> Option<Self> {
        let (credential, at_ms) = match read.credential {
            Some(credential) if credential.expires_ms == 0 => return None,
            Some(credential) => (Some(credential.name), credential.expires_ms),
            // Nothing shows that whoever granted the read still has access.
            None => (None, 0),
        };
        Some(Self {
            source: read.namespace,
            credential,
            at_ms,
        })
    }

    /// Explains why the cluster does not plan `stack` with the source's new secrets.
    pub(in crate::service) fn explain(&self, stack: &str) -> String {
        let reason = match &self.credential {
            Some(name) => format!("{name}, which granted that access, has expired"),
            None => "no recorded credential has granted that access".to_owned(),
        };
        format!(
            "the cluster may not read new sensitive outputs of namespace {} for stack {stack}, \
             because {reason}: ask an operator of both namespaces to apply {stack} again",
            self.source
        )
    }
}

impl Lapse {
    /// Explains why the cluster does not plan `stack` with the outputs of the namespace `source`.
    pub(in crate::service) fn explain(&self, stack: &str, source: &str) -> String {
        let reason = match self {
            Self::NotGranted => "no apply has granted that access".to_owned(),
            Self::Ended => format!("an administrator of {source} has ended that access"),
            Self::Revoked(name) => format!("{name}, which granted that access, was revoked"),
            Self::LacksRole(name, role) => format!(
                "{name}, which granted that access, no longer has the {} role there",
                role.as_str()
            ),
        };
        format!(
            "the cluster may not read the outputs of namespace {source} for stack {stack}, because \
             {reason}: ask a user with a role in both namespaces to apply {stack} again"
        )
    }
}

pub(super) struct ReaderRecord {
    key: RecordKey,
    /// 0 if the record does not exist.
    version: u64,
    pub(super) updated_ms: u64,
    /// `None` if the record does not exist. A record that cannot be decoded grants nothing.
    pub(super) stored: Option<v1::StoredStandingReads>,
}

fn key(namespace: &str, prefix: &str, name: &str) -> RecordKey {
    RecordKey {
        kind: RecordKind::StandingRead,
        namespace: namespace.into(),
        name: format!("{prefix}{name}").into(),
    }
}

impl ReaderRecord {
    pub(super) fn find(state: &StateMachine, namespace: &str, stack: &str) -> Self {
        let key = key(namespace, READER_PREFIX, stack);
        let record = state.record(key.kind, namespace, &key.name);
        Self {
            version: record.map_or(0, |it| it.version),
            updated_ms: record.map_or(0, |it| it.updated_ms),
            stored: record
                .map(|it| v1::StoredStandingReads::decode(&*it.value).unwrap_or_default()),
            key,
        }
    }

    pub(super) fn all(state: &StateMachine) -> impl Iterator<Item = Self> {
        let records = state.records(RecordKind::StandingRead, None);
        records.filter_map(|(key, _)| {
            let stack = key.name.strip_prefix(READER_PREFIX)?;
            Some(Self::find(state, &key.namespace, stack))
        })
    }

    pub(super) fn namespace(&self) -> &str {
        &self.key.namespace
    }

    /// Returns the stack that has the record's name.
    pub(super) fn stack(&self, state: &StateMachine) -> Option<StackId> {
        reader_of(state, &self.key)
    }

    /// Returns the read of the namespace `source` that stack `id` was granted, even an ended one.
    pub(super) fn read(&self, id: StackId, source: &str) -> Option<Read> {
        let Some(stored) = &self.stored else {
            return Some(Read {
                namespace: source.to_owned(),
                ..Read::default()
            });
        };
        // A deleted stack passes no permission on to the next stack with its name.
        if stored.stack_id != id.0 {
            return None;
        }
        let mut reads = stored.reads.iter();
        reads.find(|read| read.namespace == source).cloned()
    }

    /// Returns a write that fails if the record has changed since it was read.
    pub(super) fn replace(&self, id: StackId, reads: Vec<Read>) -> RecordWrite {
        let stored = v1::StoredStandingReads {
            stack_id: id.0,
            reads,
        };
        RecordWrite {
            value: Some(stored.encode_to_vec().into()),
            ..self.delete()
        }
    }

    pub(super) fn delete(&self) -> RecordWrite {
        RecordWrite {
            key: self.key.clone(),
            value: None,
            expected_version: Some(self.version),
        }
    }
}

/// Returns the stack that the record `key` is named after, if any.
pub(in crate::service) fn reader_of(state: &StateMachine, key: &RecordKey) -> Option<StackId> {
    state.stack_named(&key.namespace, key.name.strip_prefix(READER_PREFIX)?)
}

/// Returns the log index at which `source` last ended the reads of the namespace `reader`, or 0.
pub(super) fn ended_at(state: &StateMachine, source: &str, reader: &str) -> u64 {
    let key = key(source, ENDED_PREFIX, reader);
    let record = state.record(key.kind, source, &key.name);
    record.map_or(0, |record| record.version)
}

/// Returns the write that ends all reads of `source` that the namespace `reader` has been granted.
pub(super) fn end(source: &str, reader: &str) -> RecordWrite {
    RecordWrite {
        key: key(source, ENDED_PREFIX, reader),
        value: Some(Default::default()),
        expected_version: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(stored: Option<v1::StoredStandingReads>) -> ReaderRecord {
        ReaderRecord {
            key: key("web", READER_PREFIX, "app"),
            version: 0,
            updated_ms: 0,
            stored,
        }
    }

    #[test]
    fn stack_from_before_the_records_keeps_its_reads() {
        let read = record(None).read(StackId(7), "shop").unwrap();
        assert_eq!((read.credential, read.index), (None, 0));
    }

    #[test]
    fn read_expires_with_its_credential_and_at_once_without_one() {
        let expiry = |expires_ms: Option<u64>| {
            let credential = expires_ms.map(|expires_ms| v1::StoredCredential {
                expires_ms,
                ..Default::default()
            });
            let read = Read {
                credential,
                ..Read::default()
            };
            Expiry::of(read).map(|it| it.at_ms)
        };
        assert_eq!(
            [Some(7), Some(0), None].map(expiry),
            [Some(7), None, Some(0)]
        );
    }

    #[test]
    fn record_grants_only_its_own_namespaces_to_its_own_stack() {
        let shop = Read {
            namespace: "shop".to_owned(),
            ..Read::default()
        };
        let record = record(Some(v1::StoredStandingReads {
            stack_id: 7,
            reads: vec![shop.clone()],
        }));
        assert_eq!(record.read(StackId(7), "shop"), Some(shop));
        assert_eq!(record.read(StackId(7), "bank"), None);
        assert_eq!(record.read(StackId(8), "shop"), None);
    }
}
