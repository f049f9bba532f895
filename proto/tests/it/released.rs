//! What crossed the wire or stood on disk in an earlier release can still be read: of the messages and services that it
//! left in `tests/released/`, none lost anything, and nothing has another number or kind. More may come.
//!
//! `RECORD=NAME make test CRATE=proto ONLY=released::` writes those of this release to `tests/released/NAME/`.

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

/// An encoded `FileDescriptorSet`, without comments.
const NAME: &str = "messages.binpb";

#[test]
fn no_message_or_service_has_lost_anything() {
    if let Some(release) = std::env::var_os("RECORD") {
        record(&releases().join(release));
    }
    let now = facts(anneal_proto::DESCRIPTORS);
    let entries = fs::read_dir(releases()).expect("the recordings of releases");
    let paths = entries.map(|entry| entry.expect("a readable directory").path().join(NAME));
    let recorded: Vec<PathBuf> = paths.filter(|path| path.exists()).collect();
    assert!(!recorded.is_empty(), "nothing was recorded");
    for path in recorded {
        let then = facts(&fs::read(&path).expect("a recording"));
        assert!(
            then.len() > 500,
            "{} has {} facts",
            path.display(),
            then.len()
        );
        let lost: Vec<&String> = then.difference(&now).collect();
        assert!(
            lost.is_empty(),
            "{} has what is no more:\n{lost:#?}",
            path.display()
        );
    }
}

fn releases() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/released")
}

fn record(release: &Path) {
    let mut set = FileDescriptorSet::decode(anneal_proto::DESCRIPTORS).expect("descriptors");
    for file in &mut set.file {
        file.source_code_info = None;
    }
    fs::create_dir_all(release).expect("a directory for the release");
    fs::write(release.join(NAME), set.encode_to_vec()).expect("a recording");
}

/// The messages that programs are written against. Of all others, which only members read, numbers and kinds count.
const PUBLIC: &str = "anneal.v1";

/// Everything that somebody on the other side relies on, one thing a line. Which file it stands in is no such thing.
fn facts(set: &[u8]) -> BTreeSet<String> {
    let set = FileDescriptorSet::decode(set).expect("a set of descriptors");
    let mut facts = BTreeSet::new();
    for file in &set.file {
        let package = file.package();
        for message in &file.message_type {
            message_facts(package, message, &mut facts);
        }
        for of in &file.enum_type {
            enum_facts(package, of, &mut facts);
        }
        for service in &file.service {
            service_facts(package, service, &mut facts);
        }
    }
    facts
}

fn message_facts(within: &str, message: &DescriptorProto, facts: &mut BTreeSet<String>) {
    let name = format!("{within}.{}", message.name());
    facts.insert(format!("message {name}"));
    for field in &message.field {
        let (kind, number) = (kind(field), field.number());
        let field_name = public(&name, field.name());
        // A lone optional field stands in a oneof of its own.
        let group = match field.oneof_index {
            Some(_) if field.proto3_optional() => "optional ",
            Some(index) => public(&name, message.oneof_decl[index as usize].name()),
            None => "",
        };
        facts.insert(format!("{name}.{field_name} = {number}: {group} {kind}"));
    }
    for inner in &message.nested_type {
        message_facts(&name, inner, facts);
    }
    for inner in &message.enum_type {
        enum_facts(&name, inner, facts);
    }
}

fn public<'a>(within: &str, name: &'a str) -> &'a str {
    if within.starts_with(PUBLIC) { name } else { "" }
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

fn enum_facts(within: &str, of: &EnumDescriptorProto, facts: &mut BTreeSet<String>) {
    for value in &of.value {
        let (name, number) = (public(within, value.name()), value.number());
        facts.insert(format!("{within}.{}: {name} = {number}", of.name()));
    }
}

fn service_facts(package: &str, service: &ServiceDescriptorProto, facts: &mut BTreeSet<String>) {
    for call in &service.method {
        let many = |streams| if streams { "stream " } else { "" };
        facts.insert(format!(
            "{package}.{}/{}({}{}) -> {}{}",
            service.name(),
            call.name(),
            many(call.client_streaming()),
            call.input_type(),
            many(call.server_streaming()),
            call.output_type(),
        ));
    }
}
