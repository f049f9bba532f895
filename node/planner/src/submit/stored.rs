//! What is stored of a submission beside the definitions: head, parameter values and fragments, as blobs. Their bytes
//! are compared by digest, so equal content must be equal bytes. Knows nothing of where blobs are kept.

use std::{collections::BTreeMap, sync::Arc};

use anneal_definition as template;
use anneal_proto::stored::v1 as proto;
use anneal_statemachine::{
    command::Blob,
    digest::{Digest, blob_digest},
};
use anneal_store::codec::read_whole;
use bytes::Bytes;
use prost::Message as _;

use super::{
    reading::{StackNow, Stored, each_desired},
    refusal::Refused,
};

/// A blob under its digest.
pub(crate) fn blob(bytes: Vec<u8>) -> Blob {
    let bytes = Bytes::from(bytes);
    Blob {
        digest: blob_digest(&bytes),
        bytes,
    }
}

/// The template without its resources.
pub(crate) fn head(
    head: &template::Head,
    environment: &str,
    outputs: &[template::CompiledOutput],
) -> Blob {
    let mut outputs: Vec<proto::Output> = outputs.iter().map(output).collect();
    outputs.sort_by(|a, b| a.name.cmp(&b.name));
    let head = proto::Head {
        template: head.text.clone(),
        environment: environment.to_owned(),
        outputs,
        description: description(&head.text),
        files: head.files.iter().map(write_file).collect(),
        written: head.written.clone(),
    };
    blob(head.encode_to_vec())
}

/// What the template says of itself.
fn description(head: &str) -> String {
    let head: serde_json::Value = serde_json::from_str(head).unwrap_or_default();
    head["description"].as_str().unwrap_or_default().to_owned()
}

fn write_file(file: &template::FileContent) -> proto::File {
    proto::File {
        path: file.path.clone(),
        content: Bytes::copy_from_slice(&file.content),
    }
}

fn read_file(file: proto::File) -> template::FileContent {
    template::FileContent {
        path: file.path,
        content: Arc::from(&file.content[..]),
    }
}

/// An output, or whatever else is evaluated like one.
pub(crate) fn output(output: &template::CompiledOutput) -> proto::Output {
    let references = output.references.iter().map(|reference| proto::Reference {
        resource: reference.resource.clone(),
        attribute: reference.attribute.clone(),
    });
    proto::Output {
        name: output.name.clone(),
        description: output.description.clone().unwrap_or_default(),
        body: output.body.clone().into(),
        references: references.collect(),
    }
}

/// The parameter values.
pub(crate) fn parameters(values: &template::ParameterValues) -> Blob {
    let values = values
        .iter()
        .map(|(name, parameter)| proto::Parameter {
            name: name.clone(),
            json: parameter.value.to_string(),
            hidden: parameter.hidden,
            given: parameter.given,
        })
        .collect();
    blob(proto::Parameters { values }.encode_to_vec())
}

/// A resource as the user wrote it.
pub(crate) fn fragment(fragment: &template::Fragment) -> Blob {
    let fragment = proto::Fragment {
        text: fragment.text.clone(),
        parameters: fragment.parameters.clone(),
        files: fragment.files.iter().map(write_file).collect(),
        metadata: fragment.metadata.clone().into(),
        nests: fragment.nests,
    };
    blob(fragment.encode_to_vec())
}

/// The template part of a stored head.
pub(crate) fn template_head(head: &proto::Head) -> template::Head {
    template::Head {
        text: head.template.clone(),
        files: head.files.iter().cloned().map(read_file).collect(),
        written: head.written.clone(),
    }
}

/// The stored head under a digest.
///
/// # Errors
/// If rows can't be read, or it is not there.
pub fn stored_head(stored: &dyn Stored, digest: Digest) -> Result<proto::Head, Refused> {
    read_head(&stored.blob(digest)?)
}

/// The environment of a stack.
///
/// # Errors
/// If rows can't be read.
pub(crate) fn environment(stored: &dyn Stored, now: &StackNow) -> Result<String, Refused> {
    match now.head {
        Some(digest) => Ok(stored_head(stored, digest)?.environment),
        None => Ok(String::new()),
    }
}

/// The text of a whole stack as its user wrote it.
pub(crate) struct Whole {
    /// The template without its resources.
    pub(crate) head: String,
    /// The text of each resource that is written in it.
    pub(crate) fragments: BTreeMap<String, String>,
    /// All files that it includes.
    pub(crate) files: template::Files,
}

/// # Errors
/// If rows can't be read.
pub(crate) fn whole(stored: &dyn Stored, now: &StackNow) -> Result<Whole, Refused> {
    let head = match now.head {
        Some(digest) => stored_head(stored, digest)?,
        None => proto::Head::default(),
    };
    let mut files = template::Files::new();
    let mut keep = |found: Vec<template::FileContent>| {
        files.extend(found.into_iter().map(|file| (file.path, file.content)));
    };
    keep(template_head(&head).files);
    let mut written = Vec::new();
    each_desired(stored, now.id, |name, desired| {
        // What others stand for is in their templates.
        if !template::nested::is_nested(&name) {
            written.push((name, desired.fragment));
        }
    });
    let mut fragments = BTreeMap::new();
    for (name, digest) in written {
        let fragment = read_fragment(&stored.blob(digest)?)?;
        fragments.insert(name.to_string(), fragment.text);
        keep(fragment.files);
    }
    Ok(Whole {
        head: head.template,
        fragments,
        files,
    })
}

/// Reads a stored head.
pub fn read_head(bytes: &[u8]) -> Result<proto::Head, Refused> {
    read_whole(bytes).map_err(Refused::storage)
}

/// Reads stored parameter values.
pub fn read_parameters(bytes: &[u8]) -> Result<template::ParameterValues, Refused> {
    anneal_resource::parameters::read_parameters(bytes).map_err(Refused::storage)
}

/// Reads a stored fragment.
pub fn read_fragment(bytes: &[u8]) -> Result<template::Fragment, Refused> {
    let stored: proto::Fragment = read_whole(bytes).map_err(Refused::storage)?;
    Ok(template::Fragment {
        text: stored.text,
        parameters: stored.parameters,
        files: stored.files.into_iter().map(read_file).collect(),
        metadata: stored.metadata.to_vec(),
        nests: stored.nests,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    /// Each of the stored kinds once, one after the other: what is cut out of them looks like any of them.
    const STORED: &[u8] = b"\x0a\x13{\"description\":\"d\"}\x12\x01e\x1a\x0e\x0a\x01x\x1a\x01b\x22\x06\x0a\x01r\x12\x01a\
        \x22\x01d\x0a\x08\x0a\x01p\x12\x011\x18\x01\x0a\x0c{\"type\":\"T\"}\x12\x01p\x1a\x06\x0a\x01f\x12\x01x";

    fn spoilt() -> impl Strategy<Value = Vec<u8>> {
        let cut = (any::<usize>(), any::<usize>(), any::<usize>(), any::<u8>());
        cut.prop_map(|(from, length, at, byte)| {
            let from = from % STORED.len();
            let mut bytes = STORED[from..from + length % (STORED.len() - from + 1)].to_vec();
            if let Some(old) = bytes.get_mut(at % STORED.len()) {
                *old = byte;
            }
            bytes
        })
    }

    proptest! {
        #[test]
        fn what_is_damaged_is_refused_or_reads_the_same_again(bytes in spoilt()) {
            if let Ok(values) = read_parameters(&bytes) {
                prop_assert_eq!(read_parameters(&parameters(&values).bytes).unwrap(), values);
            }
            if let Ok(read) = read_fragment(&bytes) {
                prop_assert_eq!(read_fragment(&fragment(&read).bytes).unwrap(), read);
            }
            if let Ok(read) = read_head(&bytes) {
                prop_assert_eq!(read_head(&read.encode_to_vec()).unwrap(), read);
            }
        }
    }

    #[test]
    fn the_bytes_of_a_fragment_are_these_and_are_read_back() {
        let written = template::Fragment {
            text: r#"{"type":"T"}"#.to_owned(),
            parameters: vec!["p".to_owned()],
            files: vec![template::FileContent {
                path: "f".to_owned(),
                content: Arc::from(&b"x"[..]),
            }],
            metadata: b"m".to_vec(),
            nests: true,
        };
        let blob = fragment(&written);
        assert_eq!(
            &blob.bytes[..],
            b"\x0a\x0c{\"type\":\"T\"}\x12\x01p\x1a\x06\x0a\x01f\x12\x01x\x22\x01m\x28\x01"
        );
        assert_eq!(read_fragment(&blob.bytes).unwrap(), written);
    }

    #[test]
    fn the_bytes_of_parameters_are_these_and_are_read_back() {
        let mut values = template::ParameterValues::new();
        let value = template::ParameterValue {
            value: json!(1),
            hidden: true,
            given: false,
        };
        values.insert("p".to_owned(), value);
        let blob = parameters(&values);
        assert_eq!(&blob.bytes[..], b"\x0a\x08\x0a\x01p\x12\x011\x18\x01");
        assert_eq!(read_parameters(&blob.bytes).unwrap(), values);
    }

    #[test]
    fn the_bytes_of_a_head_do_not_depend_on_the_order_of_outputs() {
        let output = |name: &str| template::CompiledOutput {
            name: name.to_owned(),
            description: None,
            body: b"b".to_vec(),
            references: vec![template::Reference {
                resource: "r".to_owned(),
                attribute: Some("a".to_owned()),
            }],
        };
        let text = template::Head {
            text: r#"{"description":"d"}"#.to_owned(),
            files: Vec::new(),
            written: String::new(),
        };
        let one = head(&text, "e", &[output("x"), output("y")]);
        let other = head(&text, "e", &[output("y"), output("x")]);
        assert_eq!(one, other);
        let golden = b"\x0a\x13{\"description\":\"d\"}\x12\x01e\x1a\x0e\x0a\x01x\x1a\x01b\x22\x06\x0a\x01r\x12\x01a\
            \x1a\x0e\x0a\x01y\x1a\x01b\x22\x06\x0a\x01r\x12\x01a\x22\x01d";
        assert_eq!(&one.bytes[..], golden);
        assert_eq!(read_head(&one.bytes).unwrap().outputs.len(), 2);
    }
}
