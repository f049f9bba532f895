//! Maps each row to a column family and a key. This layout is part of the on-disk format.
//!
//! A key starts with one byte for the row kind, followed by its components. Integers are encoded as
//! eight big-endian bytes and strings come last, so keys sort by their components and every
//! component can be decoded.

use anneal_statemachine::{
    digest::Digest,
    id::{InstanceId, RequestId, ResourceId, RetrySubject, Revision, StackId, Text},
    record::RecordKey,
    row::RowKey,
};

use super::{DecodeError, record};

/// Column family of the rows that are loaded in full at startup to rebuild the in-memory state.
pub const STATE: &str = "state";
/// Column family of resource definitions and of blobs (parts of a stack's source), keyed by the
/// digest of their content. The bodies of definitions are not kept in memory.
pub const CONTENT: &str = "content";
/// Column family of instance attributes, properties and private data. These rows are read on
/// demand, and never by the state machine.
pub const VALUES: &str = "values";
/// Column family of past revisions and stored request outcomes.
pub const HISTORY: &str = "history";
/// Column family of events, ordered by stack.
pub const EVENTS: &str = "events";

/// All column families of the state database.
pub const FAMILIES: [&str; 5] = [STATE, CONTENT, VALUES, HISTORY, EVENTS];

const CLUSTER: u8 = 1;
const STACK: u8 = 2;
const RESOURCE: u8 = 3;
const INSTANCE: u8 = 4;
const RESOURCE_RETRY: u8 = 5;
const INSTANCE_RETRY: u8 = 6;
const ENGINE: u8 = 7;
const STAGE: u8 = 8;
const STAGED: u8 = 9;
const TOMBSTONE: u8 = 10;
const DEFINITION: u8 = 11;
const BLOB: u8 = 12;
const REFERENCE_ID: u8 = 13;
const ATTRIBUTE: u8 = 14;
const PRIVATE: u8 = 15;
const PROPERTIES: u8 = 16;
const REQUEST: u8 = 17;
const REVISION: u8 = 18;
const PAST: u8 = 19;
const TOKEN: u8 = 20;
const REVOKED_CERTIFICATE: u8 = 21;
const DECLARED_EDGES: u8 = 22;
const EDGE_PAGE: u8 = 23;
const SIGNAL: u8 = 80;
const DELETED_STACK: u8 = 60;
const AUDIT: u8 = 110;
const TYPE: u8 = 111;
const RECORD: u8 = 120;

/// Returns the column family that stores the row `key`.
pub fn family(key: &RowKey) -> &'static str {
    match key {
        RowKey::Cluster
        | RowKey::Stack(_)
        | RowKey::Resource(_)
        | RowKey::Instance(_)
        | RowKey::DeclaredEdges(_)
        | RowKey::EdgePage(..)
        | RowKey::Retry(_)
        | RowKey::Engine(_)
        | RowKey::Stage(_)
        | RowKey::Staged(..)
        | RowKey::Tombstone(_)
        | RowKey::Token(_)
        | RowKey::RevokedCertificate(_)
        | RowKey::Signal(..)
        | RowKey::DeletedStack(_)
        | RowKey::Audit(_)
        | RowKey::Record(_)
        | RowKey::Type(_) => STATE,
        RowKey::Definition(_) | RowKey::Blob(_) => CONTENT,
        RowKey::Attribute(..) | RowKey::Private(_) | RowKey::Properties(_) => VALUES,
        RowKey::Request(_) | RowKey::Revision(..) | RowKey::Undo(..) => HISTORY,
    }
}

/// Encodes a row key for use within its column family.
pub fn encode(key: &RowKey) -> Vec<u8> {
    match key {
        RowKey::Cluster => vec![CLUSTER],
        RowKey::Stack(stack) => build(STACK, &[stack.0], b""),
        RowKey::Resource(resource) => build(RESOURCE, &[resource.0], b""),
        RowKey::Instance(instance) => build(INSTANCE, &[instance.0], b""),
        RowKey::DeclaredEdges(resource) => build(DECLARED_EDGES, &[resource.0], b""),
        RowKey::EdgePage(instance, number) => build(EDGE_PAGE, &[instance.0, *number], b""),
        RowKey::Retry(RetrySubject::Resource(id)) => build(RESOURCE_RETRY, &[id.0], b""),
        RowKey::Retry(RetrySubject::Instance(id)) => build(INSTANCE_RETRY, &[id.0], b""),
        RowKey::Engine(member) => build(ENGINE, &[*member], b""),
        RowKey::Stage(request) => build(STAGE, &[], &request.0),
        RowKey::Staged(request, item) => {
            let mut key = build(STAGED, &[], &request.0);
            key.extend_from_slice(&item.to_be_bytes());
            key
        }
        RowKey::Tombstone(instance) => build(TOMBSTONE, &[instance.0], b""),
        RowKey::Definition(digest) => build(DEFINITION, &[], &digest.0),
        RowKey::Blob(digest) => build(BLOB, &[], &digest.0),
        RowKey::Attribute(instance, None) => build(REFERENCE_ID, &[instance.0], b""),
        RowKey::Attribute(instance, Some(name)) => build(ATTRIBUTE, &[instance.0], name.as_bytes()),
        RowKey::Private(instance) => build(PRIVATE, &[instance.0], b""),
        RowKey::Properties(instance) => build(PROPERTIES, &[instance.0], b""),
        RowKey::Request(request) => build(REQUEST, &[], &request.0),
        RowKey::Revision(stack, revision) => build(REVISION, &[stack.0, revision.0], b""),
        RowKey::Undo(stack, revision, name) => build(PAST, &[stack.0, revision.0], name.as_bytes()),
        RowKey::Token(id) => build(TOKEN, &[], id.as_bytes()),
        RowKey::RevokedCertificate(fingerprint) => build(REVOKED_CERTIFICATE, &[], &fingerprint.0),
        RowKey::Signal(instance, id) => build(SIGNAL, &[instance.0], id.as_bytes()),
        RowKey::DeletedStack(stack) => build(DELETED_STACK, &[stack.0], b""),
        RowKey::Audit(index) => build(AUDIT, &[*index], b""),
        RowKey::Record(key) => {
            let numbers = [record::kind(key.kind), key.namespace.len() as u64];
            let names = [key.namespace.as_bytes(), key.name.as_bytes()].concat();
            build(RECORD, &numbers, &names)
        }
        RowKey::Type(name) => build(TYPE, &[], name.as_bytes()),
    }
}

/// Decodes a row key produced by [`encode`].
pub fn decode(key: &[u8]) -> Result<RowKey, DecodeError> {
    let (&kind, parts) = key.split_first().ok_or(DecodeError::Missing(
        "the type prefix of a database key is missing",
    ))?;
    let mut parts = KeyReader(parts);
    let key = match kind {
        CLUSTER => RowKey::Cluster,
        STACK => RowKey::Stack(StackId(parts.number()?)),
        RESOURCE => RowKey::Resource(ResourceId(parts.number()?)),
        INSTANCE => RowKey::Instance(InstanceId(parts.number()?)),
        DECLARED_EDGES => RowKey::DeclaredEdges(ResourceId(parts.number()?)),
        EDGE_PAGE => RowKey::EdgePage(InstanceId(parts.number()?), parts.number()?),
        RESOURCE_RETRY => RowKey::Retry(RetrySubject::Resource(ResourceId(parts.number()?))),
        INSTANCE_RETRY => RowKey::Retry(RetrySubject::Instance(InstanceId(parts.number()?))),
        ENGINE => RowKey::Engine(parts.number()?),
        STAGE => RowKey::Stage(RequestId(parts.take()?)),
        STAGED => RowKey::Staged(RequestId(parts.take()?), u32::from_be_bytes(parts.take()?)),
        TOMBSTONE => RowKey::Tombstone(InstanceId(parts.number()?)),
        DEFINITION => RowKey::Definition(Digest(parts.take()?)),
        BLOB => RowKey::Blob(Digest(parts.take()?)),
        REFERENCE_ID => RowKey::Attribute(InstanceId(parts.number()?), None),
        ATTRIBUTE => RowKey::Attribute(InstanceId(parts.number()?), Some(parts.text()?)),
        PRIVATE => RowKey::Private(InstanceId(parts.number()?)),
        PROPERTIES => RowKey::Properties(InstanceId(parts.number()?)),
        REQUEST => RowKey::Request(RequestId(parts.take()?)),
        REVISION => RowKey::Revision(StackId(parts.number()?), Revision(parts.number()?)),
        PAST => {
            let stack = StackId(parts.number()?);
            RowKey::Undo(stack, Revision(parts.number()?), parts.text()?)
        }
        TOKEN => RowKey::Token(parts.text()?),
        REVOKED_CERTIFICATE => RowKey::RevokedCertificate(Digest(parts.take()?)),
        SIGNAL => RowKey::Signal(InstanceId(parts.number()?), parts.text()?),
        DELETED_STACK => RowKey::DeletedStack(StackId(parts.number()?)),
        AUDIT => RowKey::Audit(parts.number()?),
        RECORD => RowKey::Record(parts.record_key()?.into()),
        TYPE => RowKey::Type(parts.text()?),
        other => {
            return Err(DecodeError::Unknown {
                field: "row kind",
                value: other.to_string(),
            });
        }
    };
    match parts.0 {
        [] => Ok(key),
        _ => Err(DecodeError::Malformed(
            "a row key has trailing bytes".into(),
        )),
    }
}

/// Returns the key prefix of an instance's named attributes. The row with the instance's reference
/// ID is not under this prefix.
pub fn attributes_prefix(instance: InstanceId) -> Vec<u8> {
    build(ATTRIBUTE, &[instance.0], b"")
}

/// Returns the key prefix of the signals sent to an instance.
pub fn signals_prefix(instance: InstanceId) -> Vec<u8> {
    build(SIGNAL, &[instance.0], b"")
}

/// Returns the key prefix of a stack's revisions.
pub fn revisions_prefix(stack: StackId) -> Vec<u8> {
    build(REVISION, &[stack.0], b"")
}

/// Returns the key prefix of the history rows for `revision`. Each row holds the previous
/// declaration of a resource that the revision changed.
pub fn past_prefix(stack: StackId, revision: Revision) -> Vec<u8> {
    build(PAST, &[stack.0, revision.0], b"")
}

/// Returns the key of an event. Cluster-wide events use stack ID 0.
pub fn event(stack: Option<StackId>, index: u64, ordinal: u32) -> Vec<u8> {
    let mut key = Vec::with_capacity(20);
    key.extend_from_slice(&stack.map_or(0, |stack| stack.0).to_be_bytes());
    key.extend_from_slice(&index.to_be_bytes());
    key.extend_from_slice(&ordinal.to_be_bytes());
    key
}

/// Returns the key of the row that records the most recent removal of a stack and its events from
/// `namespace`. The row holds the log index of that removal.
///
/// The key starts with `u64::MAX`, which is never a stack ID, so it cannot collide with an event
/// key.
pub fn last_removal(namespace: &str) -> Vec<u8> {
    let mut key = u64::MAX.to_be_bytes().to_vec();
    key.extend_from_slice(namespace.as_bytes());
    key
}

/// Decodes an event key into the stack, the log index and the event's ordinal within the entry.
pub fn decode_event(key: &[u8]) -> Result<(Option<StackId>, u64, u32), DecodeError> {
    let mut parts = KeyReader(key);
    let stack = Some(parts.number()?)
        .filter(|stack| *stack != 0)
        .map(StackId);
    Ok((stack, parts.number()?, u32::from_be_bytes(parts.take()?)))
}

/// Returns the exclusive upper bound of all keys that start with `prefix`.
pub fn prefix_end(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            break;
        }
    }
    end
}

fn build(kind: u8, numbers: &[u64], rest: &[u8]) -> Vec<u8> {
    let mut key = Vec::with_capacity(1 + 8 * numbers.len() + rest.len());
    key.push(kind);
    for number in numbers {
        key.extend_from_slice(&number.to_be_bytes());
    }
    key.extend_from_slice(rest);
    key
}

struct KeyReader<'a>(&'a [u8]);

impl KeyReader<'_> {
    fn record_key(&mut self) -> Result<RecordKey, DecodeError> {
        let kind = record::read_kind(self.number()?)?;
        let namespace_len = usize::try_from(self.number()?).unwrap_or(usize::MAX);
        let names = self.text()?;
        let (namespace, name) = names
            .split_at_checked(namespace_len)
            .ok_or_else(|| DecodeError::Malformed("a record key is truncated".into()))?;
        Ok(RecordKey {
            kind,
            namespace: namespace.into(),
            name: name.into(),
        })
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (part, rest) = self
            .0
            .split_first_chunk::<N>()
            .ok_or_else(|| DecodeError::Malformed("a row key is truncated".into()))?;
        self.0 = rest;
        Ok(*part)
    }

    fn number(&mut self) -> Result<u64, DecodeError> {
        Ok(u64::from_be_bytes(self.take()?))
    }

    fn text(&mut self) -> Result<Text, DecodeError> {
        let bytes = std::mem::take(&mut self.0);
        let text = std::str::from_utf8(bytes);
        Ok(text
            .map_err(|_| DecodeError::Malformed("a name in a row key is not valid UTF-8".into()))?
            .into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_removal_key_encoding_is_stable() {
        let key = last_removal("shop");
        assert_eq!(key, b"\xff\xff\xff\xff\xff\xff\xff\xffshop");
        // The key sorts after every event of every stack.
        assert!(key > event(Some(StackId(u64::MAX - 1)), u64::MAX, u32::MAX));
    }

    #[test]
    fn every_row_key_round_trips() {
        let (stack, instance) = (StackId(9), InstanceId(u64::MAX));
        let request = RequestId([7; 16]);
        let keys = [
            RowKey::Cluster,
            RowKey::Stack(stack),
            RowKey::Resource(ResourceId(5)),
            RowKey::Instance(instance),
            RowKey::Attribute(instance, None),
            RowKey::Attribute(instance, Some("".into())),
            RowKey::Attribute(instance, Some("path".into())),
            RowKey::Private(instance),
            RowKey::Properties(instance),
            RowKey::Retry(RetrySubject::Resource(ResourceId(5))),
            RowKey::Retry(RetrySubject::Instance(instance)),
            RowKey::Definition(Digest([3; 32])),
            RowKey::Blob(Digest([4; 32])),
            RowKey::Engine(1),
            RowKey::Request(request),
            RowKey::Revision(stack, Revision(2)),
            RowKey::Undo(stack, Revision(2), "web/3/server".into()),
            RowKey::Stage(request),
            RowKey::Staged(request, 300),
            RowKey::Tombstone(instance),
            RowKey::Token("ci".into()),
            RowKey::RevokedCertificate(Digest([4; 32])),
            RowKey::Signal(instance, "1".into()),
            RowKey::DeletedStack(stack),
            RowKey::Audit(7),
            RowKey::DeclaredEdges(ResourceId(5)),
            RowKey::EdgePage(instance, 2),
        ];
        let mut encoded: Vec<_> = keys.iter().map(encode).collect();
        for (key, bytes) in keys.iter().zip(&encoded) {
            assert_eq!(decode(bytes).as_ref(), Ok(key));
        }
        encoded.sort();
        encoded.dedup();
        assert_eq!(encoded.len(), keys.len(), "two rows share a key");
    }

    #[test]
    fn malformed_keys_are_rejected() {
        for key in [&b""[..], b"\x02short", b"\x02numbernumber", b"\xf0"] {
            assert!(decode(key).is_err(), "{key:?}");
        }
    }

    #[test]
    fn prefix_end_is_exclusive_upper_bound() {
        assert_eq!(prefix_end(b"ab"), b"ac");
        assert_eq!(prefix_end(b"a\xff"), b"b");
        assert_eq!(prefix_end(b"\xff"), b"");
    }
}
