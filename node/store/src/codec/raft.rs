//! Protobuf encoding of log entries, votes and memberships, and the on-disk record format of a log
//! entry.
//!
//! Commands are opaque bytes to this module.

use std::collections::{BTreeMap, BTreeSet};

use anneal_proto::log::v1 as proto;
use anneal_seal::{Seals, is_sealed};
use bytes::Bytes;
use openraft::vote::RaftLeaderId;
use prost::Message;

use super::{DecodeError, decode_strict, required};
use crate::types::{
    Entry, EntryPayload, LeadershipId, LogId, MemberNode, Membership, Proposal, StoredMembership,
    Vote,
};

/// Size of the CRC-32C that precedes the entry in a log record.
const CRC_BYTES: usize = 4;

/// Converts a log ID to protobuf.
pub fn log_id(id: &LogId) -> proto::LogId {
    proto::LogId {
        term: id.leader_id.term,
        leader_id: id.leader_id.node_id,
        index: id.index,
    }
}

/// Converts a log ID from protobuf.
pub fn read_log_id(id: proto::LogId) -> LogId {
    LogId::new(
        LeadershipId {
            term: id.term,
            node_id: id.leader_id,
        },
        id.index,
    )
}

/// Converts a vote to protobuf.
pub fn vote(vote: &Vote) -> proto::Vote {
    proto::Vote {
        term: vote.leader_id.term,
        member_id: *vote.leader_id.node_id(),
        committed: vote.committed,
    }
}

/// Converts a vote from protobuf.
pub fn read_vote(vote: proto::Vote) -> Vote {
    if vote.committed {
        Vote::new_committed(vote.term, vote.member_id)
    } else {
        Vote::new(vote.term, vote.member_id)
    }
}

/// Converts the vote history, a map from candidate ID to latest term, to protobuf.
pub fn vote_history(history: &BTreeMap<u64, u64>) -> proto::Stood {
    proto::Stood {
        last_terms: history
            .iter()
            .map(|(member, term)| (*member, *term))
            .collect(),
    }
}

/// Decodes the vote history: for each peer, the latest term in which this member voted for or
/// followed that peer.
pub fn read_vote_history(history: proto::Stood) -> BTreeMap<u64, u64> {
    history.last_terms.into_iter().collect()
}

/// Converts a log entry to protobuf. The command bytes are shared, not copied.
pub fn entry(entry: &Entry) -> proto::Entry {
    use proto::entry::Payload;
    let payload = match &entry.payload {
        EntryPayload::Blank => Payload::Blank(proto::Blank {}),
        EntryPayload::Normal(proposal) => Payload::Command(proposal.command.clone()),
        EntryPayload::Membership(value) => Payload::Membership(membership(value)),
    };
    proto::Entry {
        id: Some(log_id(&entry.log_id)),
        payload: Some(payload),
    }
}

/// Converts a log entry from protobuf.
pub fn read_entry(entry: proto::Entry) -> Result<Entry, DecodeError> {
    use proto::entry::Payload;
    let payload = match required(entry.payload, "the payload of a log entry is missing")? {
        Payload::Blank(proto::Blank {}) => EntryPayload::Blank,
        Payload::Command(command) => EntryPayload::Normal(Proposal { command }),
        Payload::Membership(value) => EntryPayload::Membership(read_membership(value)?),
    };
    let log_id = read_log_id(required(entry.id, "the id of a log entry is missing")?);
    Ok(Entry { log_id, payload })
}

/// Converts a membership config to protobuf.
pub fn membership(membership: &Membership) -> proto::Membership {
    proto::Membership {
        voter_sets: membership
            .get_joint_config()
            .iter()
            .map(|set| proto::VoterSet {
                member_ids: set.iter().copied().collect(),
            })
            .collect(),
        members: membership
            .nodes()
            .map(|(id, node)| proto::MemberNode {
                id: *id,
                address: node.address.clone(),
                becomes_voter: node.becomes_voter,
            })
            .collect(),
    }
}

/// Converts a membership config from protobuf.
pub fn read_membership(membership: proto::Membership) -> Result<Membership, DecodeError> {
    let sets: Vec<BTreeSet<u64>> = membership
        .voter_sets
        .into_iter()
        .map(|set| set.member_ids.into_iter().collect())
        .collect();
    let nodes: BTreeMap<u64, MemberNode> = membership
        .members
        .into_iter()
        .map(|member| {
            let proto::MemberNode {
                id,
                address,
                becomes_voter,
            } = member;
            (
                id,
                MemberNode {
                    address,
                    becomes_voter,
                },
            )
        })
        .collect();
    Membership::new(sets, nodes).map_err(|error| DecodeError::Malformed(error.to_string()))
}

/// Converts a membership config and its log ID to protobuf.
pub fn stored_membership(stored: &StoredMembership) -> proto::StoredMembership {
    proto::StoredMembership {
        id: stored.log_id().as_ref().map(log_id),
        membership: Some(membership(stored.membership())),
    }
}

/// Converts a membership config and its log ID from protobuf.
pub fn read_stored_membership(
    stored: proto::StoredMembership,
) -> Result<StoredMembership, DecodeError> {
    let membership = read_membership(stored.membership.unwrap_or_default())?;
    Ok(StoredMembership::new(
        stored.id.map(read_log_id),
        membership,
    ))
}

/// Encodes an entry as an unencrypted log record: a CRC-32C of the index and the entry, followed by
/// the entry.
pub fn record(value: &Entry) -> Bytes {
    sealed_record(value, &Seals::default()).into()
}

/// Encodes an entry as a log record, encrypting the entry if `seals` has keys. The CRC covers the
/// bytes as stored.
pub fn sealed_record(value: &Entry, seals: &Seals) -> Vec<u8> {
    let message = entry(value);
    let index = value.log_id.index;
    let mut bytes = Vec::new();
    if seals.is_on() {
        bytes.resize(CRC_BYTES, 0);
        seals.seal_onto(&index.to_be_bytes(), &message.encode_to_vec(), &mut bytes);
    } else {
        bytes.reserve_exact(CRC_BYTES + message.encoded_len());
        bytes.resize(CRC_BYTES, 0);
        message
            .encode(&mut bytes)
            .expect("encoding into a Vec cannot fail");
    }
    let crc = record_crc(index, &bytes[CRC_BYTES..]);
    bytes[..CRC_BYTES].copy_from_slice(&crc.to_le_bytes());
    bytes
}

/// Decodes an unencrypted log record, verifying that the record was written under `index`.
pub fn read_record(index: u64, record: Bytes) -> Result<Entry, DecodeError> {
    read_sealed_record(index, record, &Seals::default())
}

/// Decodes a log record that may be encrypted. Encrypted entries are recognized by a prefix that no
/// plaintext entry has.
pub fn read_sealed_record(index: u64, record: Bytes, seals: &Seals) -> Result<Entry, DecodeError> {
    let corrupt = |reason: &str| {
        Err(DecodeError::Malformed(format!(
            "log record {index} is corrupt: {reason}"
        )))
    };
    if record.len() < CRC_BYTES {
        return corrupt("the record is truncated");
    }
    let written = u32::from_le_bytes(
        record[..CRC_BYTES]
            .try_into()
            .expect("the slice is four bytes long"),
    );
    let mut body = record.slice(CRC_BYTES..);
    if record_crc(index, &body) != written {
        return corrupt("checksum mismatch");
    }
    if is_sealed(&body) {
        drop(record);
        let opened = seals.unseal(&index.to_be_bytes(), body.into());
        let decrypt_error = |error| DecodeError::Malformed(format!("log record {index}: {error}"));
        body = opened.map_err(decrypt_error)?.into();
    }
    let entry = read_entry(decode_strict(body)?)?;
    if entry.log_id.index != index {
        return corrupt("the log entry's index does not match its storage key");
    }
    Ok(entry)
}

fn record_crc(index: u64, body: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&index.to_be_bytes()), body)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn normal(index: u64, command: &'static [u8]) -> Entry {
        Entry {
            log_id: LogId::new(
                LeadershipId {
                    term: 3,
                    node_id: 2,
                },
                index,
            ),
            payload: EntryPayload::Normal(Proposal {
                command: Bytes::from_static(command),
            }),
        }
    }

    #[test]
    fn log_record_round_trips() {
        let nodes = BTreeMap::from([
            (
                1,
                MemberNode {
                    address: "a:1".into(),
                    becomes_voter: true,
                },
            ),
            (
                7,
                MemberNode {
                    address: "b:2".into(),
                    becomes_voter: false,
                },
            ),
        ]);
        let membership = Membership::new(vec![BTreeSet::from([1])], nodes).unwrap();
        let blank = Entry {
            payload: EntryPayload::Blank,
            ..normal(8, b"")
        };
        let changed = Entry {
            payload: EntryPayload::Membership(membership),
            ..normal(9, b"")
        };
        for entry in [normal(7, b"command"), blank, changed] {
            let read = read_record(entry.log_id.index, record(&entry)).unwrap();
            assert_eq!(read, entry);
        }
    }

    #[test]
    fn flipped_bit_anywhere_in_record_is_detected() {
        let good = record(&normal(7, b"command"));
        for position in 0..good.len() {
            let mut bad = good.to_vec();
            bad[position] ^= 0x10;
            assert!(
                read_record(7, bad.into()).is_err(),
                "bit flip in byte {position} was not detected"
            );
        }
    }

    #[test]
    fn record_read_under_wrong_index_is_rejected() {
        assert!(read_record(8, record(&normal(7, b"command"))).is_err());
    }
}
