//! Encodes and decodes the blobs stored alongside the definitions: the template head, parameter
//! values and resource fragments. Blobs are compared by digest, so the encoding must be
//! deterministic. Independent of the storage implementation.

use std::{collections::BTreeMap, sync::Arc};

use anneal_definition as template;
use anneal_proto::stored::v1 as proto;
use anneal_statemachine::{
    command::Blob,
    digest::{Digest, blob_digest},
};
use anneal_store::codec::decode_strict;
use bytes::Bytes;
use prost::Message as _;

use crate::submission::{
    error::SubmitError,
    reader::{CurrentStack, StackReader, each_top_level},
};

/// Wraps `bytes` in a blob with its digest.
pub(crate) fn blob(bytes: Vec<u8>) -> Blob {
    let bytes = Bytes::from(bytes);
    Blob {
        digest: blob_digest(&bytes),
        bytes,
    }
}

/// Encodes the head: the template without its resources, plus the environment and outputs.
pub fn encode_head(
    head: &template::Head,
    environment: &str,
    outputs: &[template::CompiledOutput],
) -> Blob {
    let mut outputs: Vec<proto::Output> = outputs.iter().map(encode_output).collect();
    outputs.sort_by(|a, b| a.name.cmp(&b.name));
    let head = proto::Head {
        template: head.text.clone(),
        environment: environment.to_owned(),
        outputs,
        description: description(&head.text),
        files: head.files.iter().map(write_file).collect(),
        written: head.written.clone(),
        modules: None,
        last_outputs: Vec::new(),
    };
    blob(head.encode_to_vec())
}

/// Extracts the template's `description`.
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

/// Converts an output, or any expression that is evaluated like one, to its stored form.
pub(crate) fn encode_output(output: &template::CompiledOutput) -> proto::Output {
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

/// Encodes parameter values.
pub fn encode_parameters(values: &template::ParameterValues) -> Blob {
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

/// Encodes the source of one resource.
pub(crate) fn encode_fragment(fragment: &template::Fragment) -> Blob {
    let fragment = proto::Fragment {
        text: fragment.text.clone(),
        parameters: fragment.parameters.clone(),
        files: fragment.files.iter().map(write_file).collect(),
        metadata: fragment.metadata.clone().into(),
        nests: fragment.nests,
    };
    blob(fragment.encode_to_vec())
}

/// Converts a stored `proto::Head` to the compiler's `Head`, keeping only the template source and
/// its included files.
pub(crate) fn template_head(head: &proto::Head) -> template::Head {
    template::Head {
        text: head.template.clone(),
        files: head.files.iter().cloned().map(read_file).collect(),
        written: head.written.clone(),
    }
}

/// Reads the head blob with the given `digest`. A stack's *head* is its template without the
/// resources.
///
/// # Errors
///
/// Returns an error if storage cannot be read, or the head does not exist.
pub fn stored_head(stored: &dyn StackReader, digest: Digest) -> Result<proto::Head, SubmitError> {
    read_head(&stored.blob(digest)?)
}

/// Reads the stack's stored environment.
///
/// # Errors
/// Returns an error if storage cannot be read.
pub fn read_environment(
    stored: &dyn StackReader,
    current: &CurrentStack,
) -> Result<String, SubmitError> {
    match current.head {
        Some(digest) => Ok(stored_head(stored, digest)?.environment),
        None => Ok(String::new()),
    }
}

/// The complete source of a stored stack.
pub(crate) struct StackSource {
    /// The template without its resources.
    pub(crate) head: String,
    /// Source of each top-level resource, by name.
    pub(crate) fragments: BTreeMap<String, String>,
    /// All included files.
    pub(crate) files: template::Files,
}

/// Reads the complete source of a stack.
///
/// # Errors
/// Returns an error if storage cannot be read.
pub(crate) fn read_source(
    stored: &dyn StackReader,
    current: &CurrentStack,
) -> Result<StackSource, SubmitError> {
    let head = match current.head {
        Some(digest) => stored_head(stored, digest)?,
        None => proto::Head::default(),
    };
    let mut files = template::Files::new();
    let mut add_files = |found: Vec<template::FileContent>| {
        files.extend(found.into_iter().map(|file| (file.path, file.content)));
    };
    add_files(template_head(&head).files);
    let mut written = Vec::new();
    each_top_level(stored, current.id, |name, desired| {
        written.push((name, desired.fragment));
    });
    let mut fragments = BTreeMap::new();
    for (name, digest) in written {
        let fragment = read_fragment(&stored.blob(digest)?)?;
        fragments.insert(name.to_string(), fragment.text);
        add_files(fragment.files);
    }
    Ok(StackSource {
        head: head.template,
        fragments,
        files,
    })
}

/// Decodes a stack's *head*: the stored part of its template that belongs to no resource.
pub fn read_head(bytes: &[u8]) -> Result<proto::Head, SubmitError> {
    decode_strict(bytes).map_err(SubmitError::storage)
}

/// Decodes stored parameter values.
pub fn read_parameters(bytes: &[u8]) -> Result<template::ParameterValues, SubmitError> {
    anneal_resource::parameters::read_parameters(bytes).map_err(SubmitError::storage)
}

/// Decodes a stored fragment.
pub fn read_fragment(bytes: &[u8]) -> Result<template::Fragment, SubmitError> {
    let stored: proto::Fragment = decode_strict(bytes).map_err(SubmitError::storage)?;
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

    /// Concatenated samples of the three blob formats (head, parameters and fragment), so that a
    /// random slice can resemble any of them.
    const STORED: &[u8] = b"\x0a\x13{\"description\":\"d\"}\x12\x01e\x1a\x0e\x0a\x01x\x1a\x01b\x22\x06\x0a\x01r\x12\x01a\
        \x22\x01d\x0a\x08\x0a\x01p\x12\x011\x18\x01\x0a\x0c{\"type\":\"T\"}\x12\x01p\x1a\x06\x0a\x01f\x12\x01x";

    fn corrupted_blob() -> impl Strategy<Value = Vec<u8>> {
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
        fn corrupt_blob_is_rejected_or_round_trips(bytes in corrupted_blob()) {
            if let Ok(values) = read_parameters(&bytes) {
                prop_assert_eq!(read_parameters(&encode_parameters(&values).bytes).unwrap(), values);
            }
            if let Ok(read) = read_fragment(&bytes) {
                prop_assert_eq!(read_fragment(&encode_fragment(&read).bytes).unwrap(), read);
            }
            if let Ok(read) = read_head(&bytes) {
                prop_assert_eq!(read_head(&read.encode_to_vec()).unwrap(), read);
            }
        }
    }

    #[test]
    fn fragment_matches_golden_bytes_and_round_trips() {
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
        let blob = encode_fragment(&written);
        assert_eq!(
            &blob.bytes[..],
            b"\x0a\x0c{\"type\":\"T\"}\x12\x01p\x1a\x06\x0a\x01f\x12\x01x\x22\x01m\x28\x01"
        );
        assert_eq!(read_fragment(&blob.bytes).unwrap(), written);
    }

    #[test]
    fn parameters_match_golden_bytes_and_round_trip() {
        let mut values = template::ParameterValues::new();
        let value = template::ParameterValue {
            value: json!(1),
            hidden: true,
            given: false,
        };
        values.insert("p".to_owned(), value);
        let blob = encode_parameters(&values);
        assert_eq!(&blob.bytes[..], b"\x0a\x08\x0a\x01p\x12\x011\x18\x01");
        assert_eq!(read_parameters(&blob.bytes).unwrap(), values);
    }

    #[test]
    fn head_encoding_is_independent_of_output_order() {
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
        let one = encode_head(&text, "e", &[output("x"), output("y")]);
        let other = encode_head(&text, "e", &[output("y"), output("x")]);
        assert_eq!(one, other);
        let golden = b"\x0a\x13{\"description\":\"d\"}\x12\x01e\x1a\x0e\x0a\x01x\x1a\x01b\x22\x06\x0a\x01r\x12\x01a\
            \x1a\x0e\x0a\x01y\x1a\x01b\x22\x06\x0a\x01r\x12\x01a\x22\x01d";
        assert_eq!(&one.bytes[..], golden);
        assert_eq!(read_head(&one.bytes).unwrap().outputs.len(), 2);
    }
}
