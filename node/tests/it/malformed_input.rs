//! Property tests for decoding malformed bytes from disk or from peers. Decoding must never panic,
//! and any value that decodes must survive a round trip.
//!
//! Inputs are random bytes, or golden samples that are truncated, bit-flipped or spliced. Set
//! `PROPTEST_CASES=100000` for a longer run.

use std::fmt::Debug;

use anneal_node::codec::{self, peer, raft};
use anneal_proto::{log::v1 as log, peer::v1 as wire};
use anneal_statemachine::event::Event;
use bytes::Bytes;
use proptest::prelude::*;
use prost::Message;

const GOLDEN: [&str; 6] = [
    include_str!("../golden/commands.txt"),
    include_str!("../golden/entry_events.txt"),
    include_str!("../golden/events.txt"),
    include_str!("../golden/keys.txt"),
    include_str!("../golden/records.txt"),
    include_str!("../golden/rows.txt"),
];

fn golden() -> Vec<Vec<u8>> {
    let lines = GOLDEN.iter().flat_map(|file| file.lines());
    let hex = lines.filter_map(|line| line.split(' ').nth(1));
    hex.filter(|hex| *hex != "-")
        .map(|hex| {
            let digits = hex.as_bytes().chunks(2);
            digits
                .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap())
                .collect()
        })
        .collect()
}

/// A mutation of a byte string.
#[derive(Clone, Debug)]
enum Mutation {
    Flip(usize, u8),
    Cut(usize),
    Drop(usize, usize),
    Insert(usize, Vec<u8>),
    Append(usize, usize),
}

impl Mutation {
    fn apply(&self, mut bytes: Vec<u8>, others: &[Vec<u8>]) -> Vec<u8> {
        let length = bytes.len();
        match self {
            Mutation::Flip(at, bit) if length > 0 => bytes[at % length] ^= 1 << (bit % 8),
            Mutation::Cut(at) => bytes.truncate(at % (length + 1)),
            Mutation::Drop(at, count) if length > 0 => {
                let at = at % length;
                bytes.drain(at..(at + count % 8).min(length));
            }
            Mutation::Insert(at, more) => {
                let at = at % (length + 1);
                bytes.splice(at..at, more.iter().copied());
            }
            Mutation::Append(which, from) => {
                let other = &others[which % others.len()];
                bytes.extend(&other[from % (other.len() + 1)..]);
            }
            Mutation::Flip(..) | Mutation::Drop(..) => {}
        }
        bytes
    }
}

fn harm() -> impl Strategy<Value = Mutation> {
    prop_oneof![
        4 => (any::<usize>(), any::<u8>()).prop_map(|(at, bit)| Mutation::Flip(at, bit)),
        1 => any::<usize>().prop_map(Mutation::Cut),
        1 => (any::<usize>(), any::<usize>()).prop_map(|(at, count)| Mutation::Drop(at, count)),
        // Prefer 0xff for the inserted bytes. When decoded as a length or a count, such bytes give
        // a value larger than the input.
        1 => (any::<usize>(), prop::collection::vec(prop_oneof![Just(0xff), any::<u8>()], 1..10))
            .prop_map(|(at, more)| Mutation::Insert(at, more)),
        1 => (any::<usize>(), any::<usize>()).prop_map(|(which, from)| Mutation::Append(which, from)),
    ]
}

/// Generates random bytes or mutated golden samples.
fn malformed_bytes() -> impl Strategy<Value = Vec<u8>> {
    let golden = golden();
    let picked = (
        any::<prop::sample::Index>(),
        prop::collection::vec(harm(), 0..4),
    );
    prop_oneof![
        1 => prop::collection::vec(any::<u8>(), 0..64),
        5 => picked.prop_map(move |(index, harms)| {
            let bytes = index.get(&golden).clone();
            harms.iter().fold(bytes, |bytes, harm| harm.apply(bytes, &golden))
        }),
    ]
}

/// Checks that `bytes` either fail to decode or decode to a value that survives a round trip.
fn check_round_trip<T: Debug, E: Debug>(
    bytes: &[u8],
    read: impl Fn(Bytes) -> Result<T, E>,
    write: impl Fn(&T) -> Vec<u8>,
) -> Result<(), TestCaseError> {
    if let Ok(value) = read(Bytes::copy_from_slice(bytes)) {
        let again = read(write(&value).into());
        prop_assert_eq!(format!("{:?}", Ok::<_, E>(value)), format!("{again:?}"));
    }
    Ok(())
}

/// Like [`check_round_trip`], for a value wrapped in a protobuf message.
fn check_message_round_trip<M: Message + Default, T: Debug>(
    bytes: &[u8],
    read: fn(M) -> Result<T, codec::DecodeError>,
    write: fn(&T) -> M,
) -> Result<(), TestCaseError> {
    check_round_trip(
        bytes,
        |bytes| read(M::decode(bytes)?),
        |value| write(value).encode_to_vec(),
    )
}

/// The mutation tests are only meaningful if the unmodified samples decode.
#[test]
fn unmodified_samples_decode() {
    for sample in crate::samples::commands::all() {
        let read = codec::decode_command(codec::encode_command(&sample.value));
        assert_eq!(read.as_ref(), Ok(&sample.value), "{}", sample.name);
    }
    for sample in crate::samples::entries::all() {
        let record = raft::record(&sample.value);
        let read = raft::read_record(sample.value.log_id.index, record);
        assert_eq!(read.as_ref(), Ok(&sample.value), "{}", sample.name);
    }
    assert!(golden().len() > 50);
}

proptest! {
    #[test]
    fn commands(bytes in malformed_bytes()) {
        check_round_trip(&bytes, codec::decode_command, |command| codec::encode_command(command).to_vec())?;
        check_message_round_trip::<log::Report, _>(&bytes, codec::read_report, codec::report)?;
        check_message_round_trip::<log::Observed, _>(&bytes, codec::read_observed, codec::observed)?;
    }

    #[test]
    fn rows_of_every_kind(bytes in malformed_bytes()) {
        for sample in crate::samples::rows::all() {
            let (key, _) = sample.value;
            check_round_trip(&bytes, |bytes| codec::decode_row(&key, bytes), |row| codec::encode_row(row).to_vec())?;
        }
    }

    #[test]
    fn keys(bytes in malformed_bytes()) {
        check_round_trip(&bytes, |bytes| codec::key::decode(&bytes), codec::key::encode)?;
        check_round_trip(&bytes, |bytes| codec::key::decode_event(&bytes), |(stack, index, ordinal)| {
            codec::key::event(*stack, *index, *ordinal)
        })?;
    }

    #[test]
    fn events(key in malformed_bytes(), bytes in malformed_bytes()) {
        let first = |sample: &crate::samples::Sample<Vec<Event>>| codec::event_key(&sample.value[0]);
        let several = crate::samples::events::entry_batches().iter().map(first).collect::<Vec<_>>();
        let single = crate::samples::events::all();
        for key in single.iter().map(|sample| codec::event_key(&sample.value)).chain(several).chain([key]) {
            let encode = |events: &Vec<Event>| codec::encode_events(&events.iter().collect::<Vec<_>>());
            check_round_trip(&bytes, |bytes| codec::decode_events(&key, bytes), encode)?;
        }
    }

    #[test]
    fn log_records(bytes in malformed_bytes()) {
        for sample in crate::samples::entries::all() {
            let index = sample.value.log_id.index;
            let stable = |record: &[u8]| {
                check_round_trip(record, |bytes| raft::read_record(index, bytes), |entry| raft::record(entry).to_vec())
            };
            stable(&bytes)?;
            // Repeat with a valid checksum, so that decoding gets past the checksum test.
            for body in [&bytes[..], bytes.get(4..).unwrap_or_default()] {
                let mut record = crc32c(index, body).to_le_bytes().to_vec();
                record.extend(body);
                stable(&record)?;
            }
        }
    }

    #[test]
    fn peer_messages_are_rejected_or_round_trip(bytes in malformed_bytes()) {
        check_message_round_trip::<log::Entry, _>(&bytes, raft::read_entry, raft::entry)?;
        check_message_round_trip::<log::StoredMembership, _>(&bytes, raft::read_stored_membership, raft::stored_membership)?;
        check_message_round_trip::<wire::AppendRequest, _>(&bytes, peer::read_append_request, peer::append_request)?;
        check_message_round_trip::<wire::AppendResponse, _>(&bytes, peer::read_append_response, peer::append_response)?;
        check_message_round_trip::<wire::VoteRequest, _>(&bytes, peer::read_vote_request, peer::vote_request)?;
        check_message_round_trip::<wire::VoteResponse, _>(&bytes, peer::read_vote_response, peer::vote_response)?;
        check_message_round_trip::<wire::TransferLeaderRequest, _>(&bytes, peer::read_transfer_request, peer::transfer_request)?;
        check_message_round_trip::<wire::TransferLeaderResponse, _>(&bytes, peer::read_transfer_response, peer::transfer_response)?;
    }
}

fn crc32c(index: u64, body: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&index.to_be_bytes()), body)
}
