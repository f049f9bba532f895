//! The durable format, pinned: what was written once is read for ever.
//!
//! Each line of a file in `golden/` is a name and the bytes that a release has written. A line is never changed or removed; a new
//! kind of command or row adds one, which `BLESS=1` writes.

use std::{collections::BTreeSet, env, fmt::Debug, fs, path::Path};

use crate::samples::{Sample, commands, entries, events, rows};
use anneal_node::codec;
use anneal_statemachine::row::RowValue;
use bytes::Bytes;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, Value};

/// What the first release wrote otherwise than later ones do, which read it as ever: it left out some settings.
const WRITTEN_BY_THE_FIRST_ONLY: [&str; 3] = ["cluster", "cluster_forgetting", "cluster_settings"];
/// No bytes at all, in a file.
const NONE: &str = "-";

fn hex(bytes: &[u8]) -> String {
    if bytes.is_empty() {
        return NONE.into();
    }
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn bytes(hex: &str) -> Bytes {
    let digits: Vec<char> = hex.replace(NONE, "").chars().collect();
    let byte = |pair: &[char]| {
        u8::from_str_radix(&pair.iter().collect::<String>(), 16).expect("two digits")
    };
    digits.chunks(2).map(byte).collect()
}

/// Holds every sample against its line in this file: written as before, and read as it is. With `BLESS` set, adds the lines
/// that are missing, and changes none.
fn hold<T: Debug + PartialEq>(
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
                if !WRITTEN_BY_THE_FIRST_ONLY.contains(name) {
                    assert_eq!(known, written, "{name} is written differently than before");
                }
                assert_eq!(
                    &read(value, bytes(known)),
                    value,
                    "{name} is read as something else"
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
        assert!(names.contains(name), "nothing reads {name} any more");
    }
}

#[test]
fn commands_are_written_and_read_as_ever() {
    hold(
        "commands.txt",
        &commands::all(),
        |command| codec::encode_command(command).to_vec(),
        |_, bytes| codec::decode_command(bytes).unwrap(),
    );
}

#[test]
fn every_kind_of_command_has_a_sample() {
    let pool = DescriptorPool::decode(anneal_proto::DESCRIPTORS).unwrap();
    let command = pool.get_message_by_name("anneal.log.v1.Command").unwrap();
    let kinds = command.oneofs().find(|oneof| oneof.name() == "kind");
    let samples = commands::all().into_iter().map(|sample| {
        let bytes = codec::encode_command(&sample.value);
        DynamicMessage::decode(command.clone(), bytes).unwrap()
    });
    let samples: Vec<_> = samples.collect();
    for kind in kinds.expect("a command has a kind").fields() {
        let has_one = samples.iter().any(|sample| sample.has_field(&kind));
        assert!(has_one, "samples/commands.rs has no {}", kind.name());
    }
}

#[test]
fn rows_and_their_keys_are_written_and_read_as_ever() {
    let samples = rows::all();
    hold(
        "rows.txt",
        &samples,
        |(_, value)| codec::encode_row(value).to_vec(),
        |(key, _), bytes| (key.clone(), codec::decode_row(key, bytes).unwrap()),
    );
    hold(
        "keys.txt",
        &samples,
        |(key, _)| codec::key::encode(key),
        |(_, value), bytes| (codec::key::decode(&bytes).unwrap(), value.clone()),
    );
}

#[test]
fn events_are_written_and_read_as_ever() {
    hold(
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
fn events_of_one_entry_are_written_and_read_as_ever() {
    hold(
        "entry_events.txt",
        &events::of_one_entry(),
        |events| codec::encode_events(&events.iter().collect::<Vec<_>>()),
        |events, bytes| codec::decode_events(&codec::event_key(&events[0]), bytes).unwrap(),
    );
}

#[test]
fn events_of_one_entry_are_in_rows_of_their_stacks_and_none_is_lost() {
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
    assert_eq!(rows, 6, "five of the stack, one of the cluster");
    found.sort_by_key(|event| event.ordinal);
    assert_eq!(found, events);
}

#[test]
fn log_records_are_written_and_read_as_ever() {
    hold(
        "records.txt",
        &entries::all(),
        |entry| codec::raft::record(entry).to_vec(),
        |entry, bytes| codec::raft::read_record(entry.log_id.index, bytes).unwrap(),
    );
}

#[test]
fn a_command_of_a_newer_release_is_refused_and_not_skipped() {
    // A field that no release has used for a kind of command: 2047, an empty message.
    let newer = Bytes::from_static(&[0x08, 0x01, 0xfa, 0x7f, 0x00]);
    assert!(codec::decode_command(newer).is_err());
}

/// Puts a field that no release has used, 2047 with nothing in it, into a message or the n-th one within it.
fn spoil(message: &mut DynamicMessage, n: &mut usize) -> bool {
    if *n == 0 {
        message.merge(&[0xfa, 0x7f, 0x00][..]).unwrap();
        return true;
    }
    *n -= 1;
    message.fields_mut().any(|(_, value)| match value {
        Value::Message(inner) => spoil(inner, n),
        Value::List(list) => list.iter_mut().any(|item| match item {
            Value::Message(inner) => spoil(inner, n),
            _ => false,
        }),
        _ => false,
    })
}

/// Reads a message with an unknown field anywhere in it; returns at how many places there could be one.
fn refused_anywhere<T: Debug>(
    message: &str,
    bytes: &[u8],
    read: impl Fn(Bytes) -> Result<T, codec::DecodeError>,
) -> usize {
    let pool = DescriptorPool::decode(anneal_proto::DESCRIPTORS).unwrap();
    let message = format!("anneal.log.v1.{message}");
    let descriptor = pool
        .get_message_by_name(&message)
        .expect("it is one of ours");
    let mut places = 0;
    loop {
        let mut spoilt = DynamicMessage::decode(descriptor.clone(), bytes).unwrap();
        if !spoil(&mut spoilt, &mut places.clone()) {
            return places;
        }
        let read = read(spoilt.encode_to_vec().into());
        assert!(read.is_err(), "{message}, place {places}: {read:?}");
        places += 1;
    }
}

#[test]
fn what_a_newer_release_says_beside_the_rest_is_never_dropped() {
    let mut places = 0;
    for Sample { value, .. } in commands::all() {
        let bytes = codec::encode_command(&value);
        places += refused_anywhere("Command", &bytes, codec::decode_command);
    }
    for Sample { value, .. } in rows::all() {
        let (key, value) = value;
        let message = match &value {
            RowValue::Cluster(_) => "ClusterRow",
            RowValue::Stack(_) => "StackRow",
            RowValue::Resource(_) => "ResourceRow",
            RowValue::Instance(_) => "InstanceRow",
            RowValue::Attribute(_) => "AttributeRow",
            RowValue::Trouble(_) => "TroubleRow",
            RowValue::Definition(_) => "DefinitionRow",
            RowValue::Engine(_) => "EngineRow",
            RowValue::Request(_) => "AnswerRow",
            RowValue::Revision(_) => "RevisionRow",
            RowValue::Past(_) => "PastRow",
            RowValue::Stage(_) => "StageRow",
            RowValue::Staged(_) => "StagedRow",
            RowValue::Tombstone(_) => "TombstoneRow",
            RowValue::Token(_) => "AccessToken",
            RowValue::RevokedCertificate(_) => "RevokedCertificate",
            RowValue::Signal(_) => "SignalRow",
            RowValue::Gone(_) => "GoneRow",
            RowValue::Asked(_) => "AskedRow",
            RowValue::Private(_)
            | RowValue::Properties(_)
            | RowValue::Blob(_)
            | RowValue::Type(_) => continue,
        };
        let read = |bytes| codec::decode_row(&key, bytes);
        places += refused_anywhere(message, &codec::encode_row(&value), read);
    }
    for Sample { value, .. } in events::of_one_entry() {
        let key = codec::event_key(&value[0]);
        let bytes = codec::encode_events(&value.iter().collect::<Vec<_>>());
        let read = |bytes| codec::decode_events(&key, bytes);
        places += refused_anywhere("EventRow", &bytes, read);
    }
    assert!(places > 300, "only {places}");
}
