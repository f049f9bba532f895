//! A template or patch with its environments, files and parameters, and its encoding as a stream of
//! chunks.
//!
//! The client treats all documents as opaque bytes; only the cluster compiles them.

use anneal_proto::passed::DOCUMENT;
use anneal_proto::v1::{self, submit_chunk::Chunk, text_part::Kind};
use bytes::Bytes;
use futures_util::Stream;
use prost::Message as _;

use crate::name::{RequestId, StackName};

/// Maximum size of a `TextPart` payload, in bytes, as required by the protocol.
const MAX_PART_BYTES: usize = 1024 * 1024;

/// A named document, such as a template, an environment or an included file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Text {
    /// The path or name that identifies the document in error messages and in `get_file`.
    pub name: String,
    /// The document's contents.
    pub data: Bytes,
}

impl Text {
    /// Creates a document from its name and contents.
    pub fn new(name: impl Into<String>, data: impl Into<Bytes>) -> Self {
        Self {
            name: name.into(),
            data: data.into(),
        }
    }

    /// Like [`Text::new`], but converts UTF-16 contents to UTF-8.
    pub fn decoded(name: impl Into<String>, data: impl Into<Bytes>) -> Self {
        Self::new(name, as_utf8(data.into()))
    }
}

/// Converts UTF-16, which some editors call "Unicode", to UTF-8. Other data is returned unchanged.
fn as_utf8(data: Bytes) -> Bytes {
    let read: Option<fn([u8; 2]) -> u16> = match *data {
        [0xff, 0xfe, ..] => Some(u16::from_le_bytes),
        [0xfe, 0xff, ..] => Some(u16::from_be_bytes),
        // The data has no byte order mark. Assume that the text starts with two ASCII characters.
        // In UTF-16 each has a zero byte, whose position reveals the byte order.
        [1..=0xff, 0, 1..=0xff, 0, ..] => Some(u16::from_le_bytes),
        [0, 1..=0xff, 0, 1..=0xff, ..] => Some(u16::from_be_bytes),
        _ => None,
    };
    let Some(read) = read.filter(|_| data.len().is_multiple_of(2)) else {
        return data;
    };
    let units = data.as_chunks().0.iter().copied().map(read);
    let text: Result<String, _> = char::decode_utf16(units).collect();
    match text {
        Ok(text) => text.trim_start_matches('\u{feff}').to_owned().into(),
        Err(_) => data,
    }
}

/// Less common options for a [`Submission`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SubmitOptions {
    /// Existing objects to import, as pairs of resource name and physical id.
    pub imports: Vec<(String, String)>,
    /// Whether to look for an existing object before creating each resource. Use this after losing
    /// a cluster's state, to adopt the objects that the lost cluster created. If no object is
    /// found, the resource is created as usual.
    pub adopt: bool,
    /// Replaces the stack's tags. `None` keeps the current tags.
    pub tags: Option<Vec<String>>,
    /// Whether omitted inputs keep their current values when a stack is updated. For example, an
    /// omitted parameter is not reset to its default, and an empty template keeps the current
    /// template.
    pub keep_absent: bool,
    /// Parameters to reset to their default values. Needed only with `keep_absent`, where omitting
    /// a parameter keeps its current value.
    pub clear_parameters: Vec<String>,
    /// Whether the submitted document is the output of `anneal stack export` instead of a template.
    /// If so, the new stack manages the existing objects that the export lists.
    pub is_export: bool,
}

/// Options for [`Client::plan`](crate::Client::plan). Pass the same options to
/// [`Client::apply`](crate::Client::apply).
///
/// Later releases may add fields, so start from [`Default`] or from a [`SubmitOptions`].
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct PlanOptions {
    /// The options that planning shares with `Client::submit_with`, such as imports and tags.
    pub submit: SubmitOptions,
    /// Whether to read the real state of every resource before planning. If `false`, only the
    /// resources that would change are read.
    pub refresh: bool,
    /// Resources to replace even if their definitions are unchanged.
    pub replace: Vec<String>,
    /// The revision that a rollback restores. `None` selects the last settled revision, which is
    /// the last revision at which all resources matched the template.
    pub to_revision: Option<u64>,
    /// Whether the stack reports the change as the restore of a snapshot. To plan a restore, set
    /// this flag on a rollback to the snapshot's revision.
    pub restores: bool,
    /// Where the template is. `None` keeps the location that the stack has recorded.
    pub template_link: Option<v1::TemplateLink>,
    /// Whether the plan is applied without a pause for review. The apply may then reuse what the
    /// plan has read from the objects.
    pub is_auto_approved: bool,
    /// Whether the plan is for readers who may not see secrets, and so also masks short secrets
    /// inside public values.
    pub is_for_viewers: bool,
    /// Whether to plan the template and the inputs of the stack's last apply. The submission must be
    /// an update with an empty document.
    pub stored_source: bool,
    /// If set, also plans the stacks that read the changed outputs.
    pub downstream: Option<v1::Downstream>,
    /// For the deletion of a Terraform configuration's stack: the credentials with which the
    /// providers run. They are sent only over TLS or to a loopback address, and are never stored.
    /// Any other submission refuses them.
    pub credentials: Option<v1::PassedCredentials>,
    /// The codes of the plan's [conflicts](crate::conflict) that a person has accepted.
    pub accepted_conflicts: Vec<String>,
}

// Prost does not derive `Eq` for the credentials, although they hold only text and bytes.
impl Eq for PlanOptions {}

impl From<SubmitOptions> for PlanOptions {
    fn from(submit: SubmitOptions) -> Self {
        Self {
            submit,
            ..Self::default()
        }
    }
}

/// A change to a stack that can be submitted, previewed or validated.
#[derive(Debug, Clone, PartialEq)]
pub struct Submission {
    /// Idempotency key. Submitting again with the same id returns the original response.
    pub request_id: RequestId,
    /// The stack to change.
    pub stack: StackName,
    /// The operation: create, update, up (create or update as needed), patch, delete or rollback.
    pub verb: v1::Verb,
    /// The template, or the patch document. Not sent with a rollback. A delete sends a template only
    /// with [`SubmitOptions::keep_absent`], and takes only the edited `delete` commands from it.
    pub document: Text,
    /// Environment files. Later files override earlier files.
    pub environments: Vec<Text>,
    /// Files for `get_file`, under the names that the template uses.
    pub files: Vec<Text>,
    /// Parameter names and values. These override the environments.
    pub parameters: Vec<(String, String)>,
    /// Stack options. Unset options keep their current values.
    pub options: v1::StackOptions,
    /// If set, the submission is rejected unless the stack is at this revision.
    pub base_revision: Option<u64>,
    /// If set, the submission is rejected unless it results in exactly this previewed plan.
    pub plan_id: Option<String>,
}

impl Submission {
    /// Creates a submission with a new request id and no environments, files or parameters.
    pub fn new(verb: v1::Verb, stack: StackName, document: Text) -> Self {
        Self {
            request_id: RequestId::fresh(),
            stack,
            verb,
            document,
            environments: Vec::new(),
            files: Vec::new(),
            parameters: Vec::new(),
            options: v1::StackOptions::default(),
            base_revision: None,
            plan_id: None,
        }
    }

    /// Creates a submission that creates the stack, or updates the stack if it exists.
    pub fn up(stack: StackName, path: impl Into<String>, template: impl Into<Bytes>) -> Self {
        Self::new(v1::Verb::Up, stack, Text::new(path, template))
    }

    /// Creates a submission that sets or removes individual resources without resending the whole
    /// template.
    pub fn patch(stack: StackName, path: impl Into<String>, patch: impl Into<Bytes>) -> Self {
        Self::new(v1::Verb::Patch, stack, Text::new(path, patch))
    }

    /// Creates a submission that deletes the stack. Unlike
    /// [`Client::delete_stack`](crate::Client::delete_stack), the submission can be planned first.
    pub fn delete(stack: StackName) -> Self {
        Self::new(v1::Verb::Delete, stack, Text::new("", ""))
    }

    /// Creates a submission that restores the revision [`PlanOptions::to_revision`].
    pub fn rollback(stack: StackName) -> Self {
        Self::new(v1::Verb::Rollback, stack, Text::new("", ""))
    }

    pub(crate) fn header(&self, plan: &PlanOptions, by: &str) -> v1::SubmitHeader {
        let options = &plan.submit;
        let parameter = |(name, value): &(String, String)| v1::Parameter {
            name: name.clone(),
            value: value.clone(),
        };
        let import = |(resource, physical_id): &(String, String)| v1::Import {
            resource: resource.clone(),
            physical_id: physical_id.clone(),
        };
        v1::SubmitHeader {
            configuration: None,
            grants: Vec::new(),
            has_limited_author: false,
            request_id: self.request_id.as_str().to_owned(),
            namespace: self.stack.namespace.clone(),
            name: self.stack.name.clone(),
            verb: self.verb.into(),
            base_revision: self.base_revision,
            options: Some(self.options),
            parameters: self.parameters.iter().map(parameter).collect(),
            plan_id: self.plan_id.clone(),
            imports: options.imports.iter().map(import).collect(),
            adopt: options.adopt,
            by: by.to_owned(),
            tags: options.tags.clone().map(|tags| v1::Tags { tags }),
            keep_absent: options.keep_absent,
            clear_parameters: options.clear_parameters.clone(),
            // Only a member sets this field. The field holds credentials for acting on behalf of a
            // caller who authenticated through another service, such as OpenStack Keystone.
            delegated: String::new(),
            in_full: false,
            // A resource group can pause between the batches of a rolling update, and the member
            // checks that the pauses fit within the stack's timeout. This field is the timeout to
            // assume if the stack has none. Zero skips the check for such a stack.
            usual_timeout_ms: 0,
            heat_groups: false,
            refresh: plan.refresh,
            replace: plan.replace.clone(),
            to_revision: plan.to_revision,
            nested_update: None,
            restores: plan.restores,
            template_link: plan.template_link.clone(),
            is_for_viewers: plan.is_for_viewers,
            note: None,
            stored_source: plan.stored_source,
            downstream: plan.downstream.clone(),
            returns_outputs: false,
            returns_inputs: false,
            planned_sources: Vec::new(),
            seals_outputs: false,
            sealed_sources: Vec::new(),
            keeps_secrets_of: Vec::new(),
            is_auto_approved: plan.is_auto_approved,
            reports_progress: false,
            accepted_conflicts: plan.accepted_conflicts.clone(),
        }
    }

    /// Encodes the submission as a stream of chunks, without copying the documents.
    pub(crate) fn chunks(
        &self,
        options: &PlanOptions,
        by: &str,
    ) -> impl Stream<Item = v1::SubmitChunk> + Send + 'static {
        self::chunks(self.header(options, by), self.documents(options))
    }

    pub(crate) fn documents(&self, options: &PlanOptions) -> Vec<(Kind, Text)> {
        let edits_deletes = options.submit.keep_absent && !self.document.data.is_empty();
        if self.verb == v1::Verb::Rollback || (self.verb == v1::Verb::Delete && !edits_deletes) {
            let credentials = options.credentials.iter().map(|it| it.encode_to_vec());
            return Vec::from_iter(
                credentials.map(|it| (Kind::Environment, Text::new(DOCUMENT, it))),
            );
        }
        let document = if options.submit.is_export {
            Kind::Export
        } else {
            Kind::Template
        };
        std::iter::once((document, self.document.clone()))
            .chain(
                self.environments
                    .iter()
                    .map(|t| (Kind::Environment, t.clone())),
            )
            .chain(self.files.iter().map(|t| (Kind::File, t.clone())))
            .collect()
    }
}

/// Encodes a submission for the wire: the header, each document in parts, and an end marker.
pub fn chunks(
    header: v1::SubmitHeader,
    texts: Vec<(Kind, Text)>,
) -> impl Stream<Item = v1::SubmitChunk> + Send + 'static {
    encode(header, whole_parts(texts))
}

/// Returns each document as a single part, which may be too large for a chunk.
pub(crate) fn whole_parts(texts: Vec<(Kind, Text)>) -> Vec<v1::TextPart> {
    let parts = texts.into_iter().map(|(kind, text)| v1::TextPart {
        kind: kind.into(),
        name: text.name,
        // Every part carries the document's total size, so that the member can reject an
        // oversized document before the upload finishes.
        size: text.data.len() as u64,
        data: text.data,
        ..Default::default()
    });
    parts.collect()
}

/// Like [`chunks`], for the result of [`whole_parts`].
pub(crate) fn encode(
    header: v1::SubmitHeader,
    documents: Vec<v1::TextPart>,
) -> impl Stream<Item = v1::SubmitChunk> + Send + 'static {
    let bytes = documents.iter().map(|document| document.size).sum();
    let parts = documents.into_iter().flat_map(split).map(Chunk::Text);
    let chunks = std::iter::once(Chunk::Header(header))
        .chain(parts)
        .chain([Chunk::End(v1::SubmitEnd { bytes })])
        .map(|chunk| v1::SubmitChunk { chunk: Some(chunk) });
    futures_util::stream::iter(chunks)
}

/// Splits a document into parts of at most [`MAX_PART_BYTES`] bytes. An empty document yields a
/// single empty part, so that the member knows it exists.
fn split(document: v1::TextPart) -> impl Iterator<Item = v1::TextPart> + Send {
    let length = document.data.len();
    let offsets = (0..length.max(1)).step_by(MAX_PART_BYTES);
    offsets.map(move |from| v1::TextPart {
        data: document.data.slice(from..length.min(from + MAX_PART_BYTES)),
        offset: from as u64,
        ..document.clone()
    })
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt as _;

    use super::*;

    #[tokio::test]
    async fn large_document_is_split_and_empty_document_is_sent() {
        let mut submission = Submission::up(
            StackName::new("s"),
            "t.yaml",
            vec![b'x'; MAX_PART_BYTES + 1],
        );
        submission.files.push(Text::new("empty", ""));
        let chunks: Vec<v1::SubmitChunk> = submission
            .chunks(&PlanOptions::default(), "me")
            .collect()
            .await;
        let sizes: Vec<Option<usize>> = chunks
            .iter()
            .map(|chunk| match chunk.chunk.as_ref().unwrap() {
                Chunk::Text(part) => Some(part.data.len()),
                _ => None,
            })
            .collect();
        assert_eq!(sizes, [None, Some(MAX_PART_BYTES), Some(1), Some(0), None]);
    }
}
