//! Golden tests for the durable format. Data written by any release must remain readable.
//!
//! Each line of a file in `golden/` holds a sample name and the bytes that a release wrote. Never
//! change or remove a line. Run with `BLESS=1` to add the line for a new kind of command or row.

use std::{collections::BTreeSet, env, fmt::Debug, fs, path::Path};

use crate::samples::{Sample, commands, entries, events, rows};
use anneal_node::codec;
use anneal_statemachine::row::RowValue;
use bytes::Bytes;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, Value};

/// Samples in the first release's encoding, which omitted some settings. Later releases decode
/// these samples but encode them differently.
const DECODE_ONLY_SAMPLES: [&str; 3] = ["cluster", "cluster_forgetting", "cluster_settings"];
/// Represents an empty byte string in a golden file.
const EMPTY: &str = "-";

fn hex(bytes: &[u8]) -> String {
    if bytes.is_empty() {
        return EMPTY.into();
    }
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn bytes(hex: &str) -> Bytes {
    let digits: Vec<char> = hex.replace(EMPTY, "").chars().collect();
    let byte = |pair: &[char]| {
        u8::from_str_radix(&pair.iter().collect::<String>(), 16).expect("two digits")
    };
    digits.chunks(2).map(byte).collect()
}

/// Checks that each sample encodes to its line in `file` and decodes back to the same value. With
/// `BLESS` set, appends missing lines but never changes existing lines.
fn check_golden<T: Debug + PartialEq>(
    file: &str,
    samples: &[Sample<T>],
    write: impl Fn(&T) -> Vec<u8>,
    read: impl Fn(&T, Bytes) -> T,
) {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    let path = directory.join(file);
    let mut golden = fs::read_to_string(&path).unwrap();
    let mut missing = Vec::new();
    for Sample { name, value } in samples {
        let written = hex(&write(value));
        let lines = golden.lines().filter_map(|line| line.split_once(' '));
        match lines.into_iter().find(|(known, _)| known == name) {
            None => missing.push(format!("{name} {written}\n")),
            Some((_, known)) => {
                if !DECODE_ONLY_SAMPLES.contains(name) {
                    assert_eq!(known, written, "the encoding of {name} has changed");
                }
                assert_eq!(
                    &read(value, bytes(known)),
                    value,
                    "{name} decodes to a different value"
                );
            }
        }
    }
    if !missing.is_empty() {
        let missing = missing.concat();
        assert!(
            env::var_os("BLESS").is_some(),
            "{file} lacks these lines, which BLESS=1 adds:\n{missing}"
        );
        golden.push_str(&missing);
        fs::write(&path, &golden).unwrap();
    }
    let names: BTreeSet<_> = samples.iter().map(|sample| sample.name).collect();
    for line in golden.lines() {
        let name = line.split(' ').next().unwrap_or_default();
        assert!(names.contains(name), "golden line {name} has no sample");
    }
}

#[test]
fn commands_match_golden_bytes() {
    check_golden(
        "commands.txt",
        &commands::all(),
        |command| codec::encode_command(command).to_vec(),
        |_, bytes| codec::decode_command(bytes).unwrap(),
    );
}

#[test]
fn every_command_kind_has_a_sample() {
    let pool = DescriptorPool::decode(anneal_proto::DESCRIPTORS).unwrap();
    let command = pool.get_message_by_name("anneal.log.v1.Command").unwrap();
    let kinds = command.oneofs().find(|oneof| oneof.name() == "kind");
    let samples = commands::all().into_iter().map(|sample| {
        let bytes = codec::encode_command(&sample.value);
        DynamicMessage::decode(command.clone(), bytes).unwrap()
    });
    let samples: Vec<_> = samples.collect();
    for kind in kinds.expect("a command has a kind").fields() {
        let has_sample = samples.iter().any(|sample| sample.has_field(&kind));
        assert!(has_sample, "samples/commands.rs has no {}", kind.name());
    }
}

#[test]
fn rows_and_keys_match_golden_bytes() {
    let samples = rows::all();
    check_golden(
        "rows.txt",
        &samples,
        |(_, value)| codec::encode_row(value).to_vec(),
        |(key, _), bytes| (key.clone(), codec::decode_row(key, bytes).unwrap()),
    );
    check_golden(
        "keys.txt",
        &samples,
        |(key, _)| codec::key::encode(key),
        |(_, value), bytes| (codec::key::decode(&bytes).unwrap(), value.clone()),
    );
}

#[test]
fn events_match_golden_bytes() {
    check_golden(
        "events.txt",
        &events::all(),
        |event| codec::encode_events(&[event]),
        |event, bytes| {
            let mut events = codec::decode_events(&codec::event_key(event), bytes).unwrap();
            assert_eq!(events.len(), 1);
            events.remove(0)
        },
    );
}

#[test]
fn event_batches_match_golden_bytes() {
    check_golden(
        "entry_events.txt",
        &events::entry_batches(),
        |events| codec::encode_events(&events.iter().collect::<Vec<_>>()),
        |events, bytes| codec::decode_events(&codec::event_key(&events[0]), bytes).unwrap(),
    );
}

#[test]
fn entry_events_are_split_into_rows_by_stack_without_loss() {
    let sample = events::all().remove(0).value;
    let events: Vec<_> = (0..300)
        .map(|ordinal| anneal_statemachine::event::Event {
            ordinal,
            stack: [sample.stack, None][ordinal as usize % 7 / 6],
            ..sample.clone()
        })
        .collect();
    let mut found = Vec::new();
    let mut rows = 0;
    for (key, row) in codec::event_rows(&events) {
        rows += 1;
        found.extend(codec::decode_events(&key, row.into()).unwrap());
    }
    assert_eq!(rows, 6, "expected five stack rows and one cluster row");
    found.sort_by_key(|event| event.ordinal);
    assert_eq!(found, events);
}

#[test]
fn log_records_match_golden_bytes() {
    check_golden(
        "records.txt",
        &entries::all(),
        |entry| codec::raft::record(entry).to_vec(),
        |entry, bytes| codec::raft::read_record(entry.log_id.index, bytes).unwrap(),
    );
}

#[test]
fn unknown_command_kind_is_rejected() {
    // Simulate a command from a future release. These protobuf bytes set field 2047, which no
    // release uses as a command kind, to an empty message.
    let newer = Bytes::from_static(&[0x08, 0x01, 0xfa, 0x7f, 0x00]);
    assert!(codec::decode_command(newer).is_err());
}

/// Adds an empty protobuf field with the unused number 2047 to `message` or to a message nested in
/// it. `n` selects the message in depth-first order, where 0 is `message` itself. Returns `false`
/// if `n` is out of range.
fn insert_unknown_field(message: &mut DynamicMessage, n: &mut usize) -> bool {
    if *n == 0 {
        message.merge(&[0xfa, 0x7f, 0x00][..]).unwrap();
        return true;
    }
    *n -= 1;
    message.fields_mut().any(|(_, value)| match value {
        Value::Message(inner) => insert_unknown_field(inner, n),
        Value::List(list) => list.iter_mut().any(|item| match item {
            Value::Message(inner) => insert_unknown_field(inner, n),
            _ => false,
        }),
        _ => false,
    })
}

/// Inserts an unknown field into the message and each nested message in turn, and asserts that
/// decoding fails every time. Returns the number of positions tested.
fn assert_rejects_unknown_fields<T: Debug>(
    message: &str,
    bytes: &[u8],
    read: impl Fn(Bytes) -> Result<T, codec::DecodeError>,
) -> usize {
    let pool = DescriptorPool::decode(anneal_proto::DESCRIPTORS).unwrap();
    let message = format!("anneal.log.v1.{message}");
    let descriptor = pool
        .get_message_by_name(&message)
        .expect("the message type should exist");
    let mut positions = 0;
    loop {
        let mut mutated = DynamicMessage::decode(descriptor.clone(), bytes).unwrap();
        if !insert_unknown_field(&mut mutated, &mut positions.clone()) {
            return positions;
        }
        let read = read(mutated.encode_to_vec().into());
        assert!(read.is_err(), "{message}, position {positions}: {read:?}");
        positions += 1;
    }
}

#[test]
fn unknown_fields_are_rejected_at_any_depth() {
    let mut positions = 0;
    for Sample { value, .. } in commands::all() {
        let bytes = codec::encode_command(&value);
        positions += assert_rejects_unknown_fields("Command", &bytes, codec::decode_command);
    }
    for Sample { value, .. } in rows::all() {
        let (key, value) = value;
        let message = match &value {
            RowValue::Cluster(_) => "ClusterRow",
            RowValue::Stack(_) => "StackRow",
            RowValue::Resource(_) => "ResourceRow",
            RowValue::Instance(_) => "InstanceRow",
            RowValue::DeclaredEdges(_) => "DeclaredEdges",
            RowValue::EdgePage(_) => "EdgePage",
            RowValue::Attribute(_) => "AttributeRow",
            RowValue::Retry(_) => "TroubleRow",
            RowValue::Definition(_) => "DefinitionRow",
            RowValue::Engine(_) => "EngineRow",
            RowValue::Request(_) => "AnswerRow",
            RowValue::Revision(_) => "RevisionRow",
            RowValue::Undo(_) => "PastRow",
            RowValue::Stage(_) => "StageRow",
            RowValue::Staged(_) => "StagedRow",
            RowValue::Tombstone(_) => "TombstoneRow",
            RowValue::Record(_) => "NamespaceRecord",
            RowValue::Token(_) => "AccessToken",
            RowValue::RevokedCertificate(_) => "RevokedCertificate",
            RowValue::Signal(_) => "SignalRow",
            RowValue::DeletedStack(_) => "GoneRow",
            RowValue::Audit(_) => "AskedRow",
            RowValue::Private(_)
            | RowValue::Properties(_)
            | RowValue::Blob(_)
            | RowValue::Type(_) => continue,
        };
        let read = |bytes| codec::decode_row(&key, bytes);
        positions += assert_rejects_unknown_fields(message, &codec::encode_row(&value), read);
    }
    for Sample { value, .. } in events::entry_batches() {
        let key = codec::event_key(&value[0]);
        let bytes = codec::encode_events(&value.iter().collect::<Vec<_>>());
        let read = |bytes| codec::decode_events(&key, bytes);
        positions += assert_rejects_unknown_fields("EventRow", &bytes, read);
    }
    assert!(positions > 300, "only {positions} positions were tested");
}
