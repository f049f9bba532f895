//! Checks that the protocol is backward compatible with the latest release in
//! `tests/released/`. Messages, fields and RPCs may be added, but must not be removed, renumbered
//! or given a different type. That release passed the same test, so its recording also covers the
//! messages that earlier releases stored.
//!
//! `RECORD=NAME make test CRATE=proto ONLY=released::` records the current protocol in
//! `tests/released/NAME/`.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use prost::Message;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorSet,
    ServiceDescriptorProto,
    field_descriptor_proto::{Label, Type},
};

/// File name of a recorded protocol: an encoded `FileDescriptorSet` with its comments stripped.
const RECORDING_FILE: &str = "messages.binpb";

/// Prefixes of the declarations that were deliberately removed since the latest release. That
/// release needs none of these fields, and their numbers are reserved.
const REMOVED: [&str; 5] = [
    // `leadership_transfer`. Only the public package has field names in its declarations.
    "anneal.peer.v1.VoteRequest. = 3:",
    "anneal.v1.Configuration.hides_sensitive_output = ",
    "anneal.v1.Configuration.inherited_variables = ",
    "anneal.v1.InheritedVariable.",
    "message anneal.v1.InheritedVariable",
];

#[test]
fn protocol_is_compatible_with_the_latest_release() {
    if let Some(release) = std::env::var_os("RECORD") {
        record(&releases().join(release));
    }
    let current = declarations(anneal_proto::DESCRIPTORS);
    let versions = fs::read_to_string(releases().join("versions.txt")).expect("the versions");
    let commit = versions.split_whitespace().last().expect("a release");
    let recording = fs::read(releases().join(commit).join(RECORDING_FILE));
    let released = declarations(&recording.expect("failed to read the recording"));
    assert!(released.len() > 500, "only {} declarations", released.len());
    let missing: Vec<&String> = released
        .difference(&current)
        .filter(|line| !REMOVED.iter().any(|prefix| line.starts_with(prefix)))
        .collect();
    assert!(
        missing.is_empty(),
        "declarations were removed or changed:\n{missing:#?}"
    );
}

fn releases() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/released")
}

fn record(release: &Path) {
    let mut set = FileDescriptorSet::decode(anneal_proto::DESCRIPTORS).expect("descriptors");
    for file in &mut set.file {
        file.source_code_info = None;
    }
    fs::create_dir_all(release).expect("failed to create the release directory");
    fs::write(release.join(RECORDING_FILE), set.encode_to_vec())
        .expect("failed to write the recording");
}

/// The protobuf package of the public API. Field numbers and types must stay the same across
/// releases in every package. In this package, field names must stay the same too.
const PUBLIC_PACKAGE: &str = "anneal.v1";

/// Describes the protobuf messages, enums and services in the encoded `FileDescriptorSet`, as lines
/// of text that can be compared between releases. The lines omit file names, so moving a
/// declaration to another file is not a change.
fn declarations(set: &[u8]) -> BTreeSet<String> {
    let set = FileDescriptorSet::decode(set).expect("failed to decode the descriptor set");
    let mut lines = BTreeSet::new();
    for file in &set.file {
        let package = file.package();
        for message in &file.message_type {
            collect_message(package, message, &mut lines);
        }
        for enumeration in &file.enum_type {
            collect_enum(package, enumeration, &mut lines);
        }
        for service in &file.service {
            collect_service(package, service, &mut lines);
        }
    }
    lines
}

fn collect_message(scope: &str, message: &DescriptorProto, lines: &mut BTreeSet<String>) {
    let name = format!("{scope}.{}", message.name());
    lines.insert(format!("message {name}"));
    for field in &message.field {
        let (kind, number) = (kind(field), field.number());
        let field_name = name_if_public(&name, field.name());
        // Protobuf wraps each `optional` field in a synthetic oneof.
        let group = match field.oneof_index {
            Some(_) if field.proto3_optional() => "optional ",
            Some(index) => name_if_public(&name, message.oneof_decl[index as usize].name()),
            None => "",
        };
        lines.insert(format!("{name}.{field_name} = {number}: {group} {kind}"));
    }
    for inner in &message.nested_type {
        collect_message(&name, inner, lines);
    }
    for inner in &message.enum_type {
        collect_enum(&name, inner, lines);
    }
}

fn name_if_public<'a>(scope: &str, name: &'a str) -> &'a str {
    if scope.starts_with(PUBLIC_PACKAGE) {
        name
    } else {
        ""
    }
}

fn kind(field: &FieldDescriptorProto) -> String {
    let label = if field.label() == Label::Repeated {
        "repeated "
    } else {
        ""
    };
    match field.r#type() {
        Type::Message | Type::Enum => format!("{label}{}", field.type_name()),
        scalar => format!("{label}{scalar:?}"),
    }
}

fn collect_enum(scope: &str, enumeration: &EnumDescriptorProto, lines: &mut BTreeSet<String>) {
    for value in &enumeration.value {
        let (name, number) = (name_if_public(scope, value.name()), value.number());
        lines.insert(format!("{scope}.{}: {name} = {number}", enumeration.name()));
    }
}

fn collect_service(package: &str, service: &ServiceDescriptorProto, lines: &mut BTreeSet<String>) {
    for call in &service.method {
        let stream_prefix = |streams| if streams { "stream " } else { "" };
        lines.insert(format!(
            "{package}.{}/{}({}{}) -> {}{}",
            service.name(),
            call.name(),
            stream_prefix(call.client_streaming()),
            call.input_type(),
            stream_prefix(call.server_streaming()),
            call.output_type(),
        ));
    }
}
