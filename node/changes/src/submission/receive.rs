//! Assembles a streamed submission, a header followed by chunked documents, and enforces its size
//! limits. Does not interpret templates.

mod configuration;
pub(crate) mod export;

use std::{collections::BTreeMap, sync::Arc};

use anneal_definition::Limits;
pub use anneal_planner::namespace;
use anneal_proto::v1::{self, submit_chunk::Chunk, text_part::Kind};
use bytes::Bytes;
use uuid::Uuid;

use crate::submission::{
    error::{SubmitError, TooLarge},
    memory::Claim,
    receive::export::{Export, ExportedState},
};

/// Maximum number of documents and files in one submission.
const MAX_FILES: usize = 10_000;
/// The same for a Terraform configuration, which comes with the files of its repository.
const MAX_CONFIGURATION_FILES: usize = 20_010;
/// Maximum total size of a submission, as a multiple of the template size limit. This leaves as
/// much space for files as for the template.
const TOTAL_SIZE_FACTOR: usize = 2;
/// For memory accounting, each JSON value in an exported stack counts as this many bytes of
/// template text. An export is parsed entirely in memory.
const EXPORT_VALUE_BYTES: usize = 25;
/// The flag that sets the template size limit.
const TEMPLATE_FLAG: &str = "--max-template-bytes";
/// Size of the buffers that hold an incomplete upload, in bytes. A single growing buffer would be
/// copied repeatedly.
const PIECE_BYTES: usize = 1024 * 1024;
/// Maximum length of the author (`by`) in characters.
pub const AUTHOR_LIMIT: usize = 255;

/// A submitted template, environment or file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubmittedFile {
    /// Path used in diagnostics and to resolve `get_file`.
    pub name: String,
    /// The file's contents.
    pub data: Bytes,
}

/// A completely received submission.
#[derive(Debug, Clone)]
pub struct ReceivedSubmission {
    /// The request's verb, target stack and options.
    pub header: v1::SubmitHeader,
    /// The main document: a template, a patch, or a saved plan of a Terraform configuration.
    pub document: SubmittedFile,
    /// Environments in order of increasing precedence.
    pub environments: Vec<SubmittedFile>,
    /// Files available to `get_file`, by path.
    pub files: BTreeMap<String, Arc<[u8]>>,
    /// The digests of the `files` that were read from the stack's stored files.
    pub stored_digests: BTreeMap<String, Bytes>,
    /// The credentials that the run of a Terraform configuration has passed.
    pub credentials: Option<v1::PassedCredentials>,
    /// The authenticated caller, whom issued tokens name. Empty if the cluster itself asks.
    pub requested_by: String,
    /// The submission's memory reservation.
    pub memory: Claim,
    /// Whether the document came from an exported stack, whose objects are adopted.
    pub is_export: bool,
    /// Existing state to import, from either an exported stack or a Terraform state file.
    pub exported: ExportedState,
}

impl ReceivedSubmission {
    /// Parses the request id in the header.
    ///
    /// # Errors
    /// Returns an error if the id is not a UUIDv7.
    pub fn request_id(&self) -> Result<anneal_statemachine::id::RequestId, SubmitError> {
        request_id(&self.header.request_id)
    }

    /// Returns whether the submission must be planned before it is proposed.
    pub fn is_planned(&self) -> bool {
        self.header.plan_id.is_some()
            || self.header.refresh
            || !self.header.replace.is_empty()
            || self.edits_deletes()
    }

    /// Returns whether the submission deletes a stack with the `delete` commands of its document.
    pub fn edits_deletes(&self) -> bool {
        self.header.verb() == v1::Verb::Delete && !self.document.data.is_empty()
    }
}

/// Parses a request id.
///
/// # Errors
///
/// Returns an error if `text` is not a UUIDv7. That version is required because stored responses
/// expire based on the timestamp in the id.
pub fn request_id(text: &str) -> Result<anneal_statemachine::id::RequestId, SubmitError> {
    let id = Uuid::parse_str(text)
        .ok()
        .filter(|id| id.get_version_num() == 7)
        .ok_or_else(|| {
            SubmitError::Argument(format!("invalid request id `{text}`: expected a UUIDv7"))
        })?;
    Ok(anneal_statemachine::id::RequestId(*id.as_bytes()))
}

/// Author prefix of the revisions that the cluster creates automatically.
const BY_CLUSTER: &str = "anneal (";

/// Returns the author string for a revision that the cluster creates automatically. The string
/// embeds `reason`.
pub fn cluster_author(reason: &str) -> anneal_statemachine::id::Text {
    format!("{BY_CLUSTER}{reason})").into()
}

/// Returns whether the revision author `by` is the cluster itself instead of a user.
pub fn is_by_cluster(by: &str) -> bool {
    by.starts_with(BY_CLUSTER)
}

/// Validates the author that a client supplied. Returns `None` if the author is blank.
///
/// # Errors
/// Returns an error if the author is too long, contains control characters, or uses the prefix
/// reserved for the cluster.
pub fn author(given: &str) -> Result<Option<anneal_statemachine::id::Text>, SubmitError> {
    let given = given.trim();
    if given.chars().count() > AUTHOR_LIMIT || given.contains(char::is_control) {
        return Err(SubmitError::Argument(format!(
            "the author (`by`) must be one line of at most {AUTHOR_LIMIT} characters, \
             without control characters"
        )));
    }
    if is_by_cluster(given) {
        let message = format!(
            "the author (`by`) must not start with {BY_CLUSTER:?}, which is reserved for the \
             cluster"
        );
        return Err(SubmitError::Argument(message));
    }
    Ok(Some(given)
        .filter(|given| !given.is_empty())
        .map(Into::into))
}

/// Validates a name by Heat's rules for stack names.
///
/// # Errors
/// Returns an error if the name does not start with a letter, is too long, or contains characters
/// other than letters, digits, `_`, `.` and `-`.
pub fn check_name(subject: &str, name: &str) -> Result<(), SubmitError> {
    anneal_request::check_name(subject, name).map_err(invalid_name)
}

fn invalid_name(error: anneal_request::InvalidName) -> SubmitError {
    SubmitError::Argument(error.to_string())
}

/// Returns whether the request is Heat's `converge`, which repairs drift whatever the stack's policy.
pub fn is_converge(header: &v1::SubmitHeader) -> bool {
    header.heat_groups && header.refresh
}

/// Returns whether the request is a delete or a rollback. Neither comes with a template.
pub fn is_revert(header: &v1::SubmitHeader) -> bool {
    matches!(header.verb(), v1::Verb::Delete | v1::Verb::Rollback)
}

/// Rejects inputs that do not apply to the requested operation, such as parameters on a delete,
/// instead of silently ignoring them.
fn check_verb_fields(header: &v1::SubmitHeader, has_documents: bool) -> Result<(), SubmitError> {
    // Credentials that were delegated for a deletion do not allow changing the stack.
    let may_edit_deletes =
        header.verb() == v1::Verb::Delete && header.keep_absent && header.delegated.is_empty();
    let has_inputs = (has_documents && !may_edit_deletes)
        || !header.parameters.is_empty()
        || !header.imports.is_empty()
        || header.tags.is_some()
        || header.options.is_some_and(|it| it != Default::default());
    let message = match header.verb() {
        v1::Verb::Delete | v1::Verb::Rollback if has_inputs => {
            "a request to delete or roll back a stack must not include a template, parameters, \
             imports or options"
        }
        v1::Verb::Delete if !header.replace.is_empty() => {
            "a request to delete a stack cannot also replace resources: remove the `replace` option"
        }
        verb if verb != v1::Verb::Rollback && header.to_revision.is_some() => {
            "`to_revision` applies only to a rollback"
        }
        _ => return Ok(()),
    };
    Err(SubmitError::Argument(message.to_owned()))
}

/// Assembles a submission from chunks. An oversized upload is rejected as soon as its announced or
/// received size exceeds a limit.
#[derive(Debug)]
pub struct SubmissionReceiver {
    limits: Arc<Limits>,
    memory: Claim,
    header: Option<v1::SubmitHeader>,
    files: Vec<PartialFile>,
    bytes: usize,
    /// Number of JSON values in the data received so far, possibly overestimated. Counted only if
    /// the upload is an exported stack.
    export_values: usize,
    /// The sum of the received and the announced bytes at the last [`Self::account_memory`].
    accounted: usize,
    is_complete: bool,
}

/// A document or file that is still being received.
#[derive(Debug)]
struct PartialFile {
    kind: Kind,
    name: String,
    /// The chunks received so far, in order. Nothing is allocated for the announced size, because
    /// the upload may stall.
    pieces: Vec<Vec<u8>>,
    bytes: usize,
    /// Size announced by the client, or 0 if unknown.
    announced_bytes: usize,
    /// Empty unless the client has sent a digest instead of the data.
    stored_digest: Bytes,
}

/// A file of which a client has sent only the digest.
#[derive(Debug, Clone)]
pub struct OmittedFile {
    /// The file's path in the upload.
    pub name: String,
    /// The BLAKE3 digest of the content.
    pub digest: Bytes,
    /// The size that the client has announced, which is within the limits.
    pub bytes: usize,
}

impl PartialFile {
    fn new(part: &v1::TextPart) -> Self {
        Self {
            kind: part.kind(),
            name: part.name.clone(),
            pieces: Vec::new(),
            bytes: 0,
            announced_bytes: usize::try_from(part.size).unwrap_or(usize::MAX),
            stored_digest: Bytes::copy_from_slice(&part.stored_digest),
        }
    }

    fn append(&mut self, part: &[u8]) {
        self.bytes += part.len();
        match self.pieces.last_mut() {
            Some(last) if last.len() + part.len() <= last.capacity().max(PIECE_BYTES) => {
                last.extend_from_slice(part);
            }
            _ => self.pieces.push(part.to_vec()),
        }
    }

    fn is_omitted(&self) -> bool {
        !self.stored_digest.is_empty() && self.pieces.is_empty()
    }

    /// Returns the larger of the received and announced sizes.
    fn size(&self) -> usize {
        self.bytes.max(self.announced_bytes)
    }

    fn check(&self, limits: &Limits, is_terraform: bool) -> Result<(), TooLarge> {
        let (subject, limit, flag) = match self.kind {
            Kind::File if is_terraform => ("file", limits.text_bytes, TEMPLATE_FLAG),
            Kind::File => ("file", limits.scalar_bytes, "--max-scalar-bytes"),
            Kind::Environment => ("environment", limits.text_bytes, TEMPLATE_FLAG),
            Kind::PlanRecord => ("plan record", limits.text_bytes, TEMPLATE_FLAG),
            Kind::TerraformState => ("state file", limits.text_bytes, TEMPLATE_FLAG),
            Kind::Template | Kind::Export | Kind::VersionGuard | Kind::Unspecified => {
                ("template", limits.text_bytes, TEMPLATE_FLAG)
            }
        };
        if self.size() <= limit {
            return Ok(());
        }
        Err(TooLarge::Bytes {
            what: format!("{subject} `{}`", self.name),
            size: Some(self.announced_bytes).filter(|announced| *announced > limit),
            limit,
            flag: Some(flag),
        })
    }

    /// Concatenates the received buffers. For a large upload, this takes tens of milliseconds.
    fn into_file(mut self) -> SubmittedFile {
        let data = match self.pieces.len() {
            0 | 1 => self.pieces.pop().unwrap_or_default(),
            _ => {
                let mut data = Vec::with_capacity(self.bytes);
                for piece in self.pieces {
                    data.extend_from_slice(&piece);
                }
                data
            }
        };
        SubmittedFile {
            name: self.name,
            data: data.into(),
        }
    }
}

impl SubmissionReceiver {
    /// Creates a receiver for a new submission.
    pub fn new(limits: Arc<Limits>, memory: Claim) -> Self {
        Self {
            limits,
            memory,
            header: None,
            files: Vec::new(),
            bytes: 0,
            export_values: 0,
            accounted: 0,
            is_complete: false,
        }
    }

    /// Adds the next chunk.
    ///
    /// # Errors
    /// Returns an error if the chunk is out of order or exceeds a limit.
    pub fn push(&mut self, chunk: v1::SubmitChunk) -> Result<(), SubmitError> {
        match chunk.chunk {
            Some(Chunk::Header(mut header)) if self.header.is_none() => {
                header.namespace = namespace(&header.namespace)?.to_owned();
                check_name("stack name", &header.name)?;
                author(&header.by)?;
                self.memory.set_namespace(&header.namespace);
                self.header = Some(header);
                Ok(())
            }
            Some(Chunk::Text(part)) if self.header.is_some() && !self.is_complete => {
                self.push_part(part)
            }
            Some(Chunk::End(end)) if end.bytes == self.bytes as u64 => {
                self.is_complete = true;
                Ok(())
            }
            _ => Err(SubmitError::Argument(
                "unexpected message in the upload: a submission must consist of one header, the \
                 documents, and an end marker"
                    .to_owned(),
            )),
        }
    }

    fn push_part(&mut self, part: v1::TextPart) -> Result<(), SubmitError> {
        let is_terraform = (self.header.iter()).any(|header| header.configuration.is_some());
        let kind = part.kind();
        let is_whole_file = kind == Kind::File && part.offset == 0 && part.size > 0;
        let may_have_digest = is_terraform && is_whole_file && part.data.is_empty();
        if !part.stored_digest.is_empty() && !may_have_digest {
            return Err(SubmitError::Argument(format!(
                "unexpected digest for `{}`: a digest and a size can only replace all data of a \
                 Terraform configuration's file",
                part.name
            )));
        }
        if part.offset == 0 {
            self.start_file(&part, is_terraform)?;
        }
        let text = self.files.last_mut().filter(|last| {
            let is_open = last.stored_digest.is_empty() || part.offset == 0;
            is_open
                && last.kind == kind
                && last.name == part.name
                && last.bytes as u64 == part.offset
        });
        let Some(text) = text else {
            return Err(SubmitError::Argument(format!(
                "the upload of `{}` is out of order: the data at offset {} does not continue the \
                 previous data",
                part.name, part.offset
            )));
        };
        let before = text.bytes;
        if text.is_omitted() {
            text.bytes = text.announced_bytes;
        } else {
            text.append(&part.data);
        }
        text.check(&self.limits, is_terraform)?;
        self.bytes += text.bytes - before;
        if kind == Kind::Export {
            let separators = part.data.iter().filter(|byte| b",[{".contains(byte));
            self.export_values += separators.count();
        }
        let limit = self.limits.text_bytes.saturating_mul(TOTAL_SIZE_FACTOR);
        if self.expected_bytes() > limit {
            Err(TooLarge::Bytes {
                what: "the template together with its environments and files".to_owned(),
                size: None,
                limit,
                flag: Some(TEMPLATE_FLAG),
            }
            .into())
        } else {
            Ok(())
        }
    }

    /// Starts receiving a new document or file.
    fn start_file(&mut self, part: &v1::TextPart, is_terraform: bool) -> Result<(), SubmitError> {
        let limit = if is_terraform {
            MAX_CONFIGURATION_FILES
        } else {
            MAX_FILES
        };
        if self.files.len() >= limit {
            return Err(TooLarge::new("files in a submission", limit).into());
        }
        let (kind, name) = (part.kind(), part.name.clone());
        let is_document = |kind| matches!(kind, Kind::Template | Kind::Export);
        let is_second = is_document(kind) && self.files.iter().any(|text| is_document(text.kind));
        if is_second || kind == Kind::Unspecified {
            let message = format!(
                "unexpected `{name}`: a submission takes one template, plus environments and \
                 files"
            );
            return Err(SubmitError::Argument(message));
        }
        self.files.push(PartialFile::new(part));
        Ok(())
    }

    /// Returns the files whose content must be passed to [`Self::supply`] before [`Self::finish`],
    /// with the header that names the stack which should store them.
    pub fn omitted_files(&self) -> Option<(&v1::SubmitHeader, Vec<OmittedFile>)> {
        let omitted = self.files.iter().filter(|file| file.is_omitted());
        let omitted = Vec::from_iter(omitted.map(|file| OmittedFile {
            name: file.name.clone(),
            digest: file.stored_digest.clone(),
            bytes: file.bytes,
        }));
        Some((self.header.as_ref()?, omitted)).filter(|(_, files)| !files.is_empty())
    }

    /// Adds the contents of [`Self::omitted_files`], which must have the announced sizes.
    pub fn supply(&mut self, contents: Vec<Vec<u8>>) {
        let omitted = self.files.iter_mut().filter(|file| file.is_omitted());
        for (file, content) in omitted.zip(contents) {
            file.pieces = vec![content];
        }
    }

    /// Accounts for the bytes received so far.
    ///
    /// # Errors
    ///
    /// Returns an error if the submission can never fit in memory, or does not currently fit
    /// alongside the namespace's other uploads.
    pub async fn account_memory(&mut self) -> Result<(), SubmitError> {
        /// Reading the free memory takes far longer than receiving a small file.
        const STEP_BYTES: usize = 1 << 20;
        let announced = self.expected_bytes() + self.export_values * EXPORT_VALUE_BYTES;
        let total = announced.saturating_add(self.bytes);
        if self.files.len() > 1 && !self.is_complete && total.abs_diff(self.accounted) < STEP_BYTES
        {
            return Ok(());
        }
        self.accounted = total;
        self.memory.upload(self.bytes, announced).await
    }

    /// Returns the bytes received so far, plus the announced remainder of the current file.
    fn expected_bytes(&self) -> usize {
        let remaining = self.files.last().map_or(0, |last| last.size() - last.bytes);
        self.bytes.saturating_add(remaining)
    }

    /// Returns whether [`Self::finish`] is too slow to run on an async worker thread.
    pub fn is_large(&self) -> bool {
        self.bytes > PIECE_BYTES
    }

    /// Returns the submission after the last chunk has been added.
    ///
    /// # Errors
    /// Returns an error if the header, document or end marker is missing, or an export is invalid.
    pub fn finish(self) -> Result<ReceivedSubmission, SubmitError> {
        if !self.is_complete || self.files.iter().any(PartialFile::is_omitted) {
            // Reject an incomplete upload. A truncated template may still be valid, and applying it
            // would delete the resources that were cut off.
            return Err(SubmitError::Argument(
                "the submission is incomplete: the upload ended early".to_owned(),
            ));
        }
        let mut header = self
            .header
            .ok_or_else(|| SubmitError::Argument("the submission has no header".to_owned()))?;
        if header.configuration.is_some() {
            return configuration::assemble(header, self.files, self.memory);
        }
        let mut document = None;
        let mut environments = Vec::new();
        let mut files = BTreeMap::new();
        let mut adopted = None;
        let mut exported = ExportedState::default();
        let mut credentials = None;
        for text in self.files {
            match text.kind {
                Kind::Environment
                    if header.verb() == v1::Verb::Delete
                        && text.name == anneal_proto::passed::DOCUMENT
                        && credentials.is_none() =>
                {
                    credentials = configuration::decode(text.into_file().data)?;
                }
                Kind::Template | Kind::Unspecified => document = Some(text.into_file()),
                Kind::PlanRecord | Kind::TerraformState | Kind::VersionGuard => {
                    let message = "a saved plan or a state file can only be submitted with a \
                        Terraform configuration: set `configuration` in the request header";
                    return Err(SubmitError::Argument(message.to_owned()));
                }
                Kind::Export => {
                    let text = text.into_file();
                    let export = Export::parse(&text)?;
                    document = Some(export.document(&text.name));
                    // Explicitly submitted environments, files, tags and imports override those of
                    // the export.
                    environments.splice(0..0, export.environment(&text.name));
                    for (name, content) in export.files() {
                        files.entry(name).or_insert(content);
                    }
                    header.tags = header.tags.or(export.tags());
                    export.complete_options(header.options.get_or_insert_default());
                    let named = |import: &v1::Import| {
                        let mut given = header.imports.iter();
                        given.any(|given| given.resource == import.resource)
                    };
                    exported = export.state();
                    let imports = std::mem::take(&mut exported.imports).into_iter();
                    let imports: Vec<_> = imports.filter(|import| !named(import)).collect();
                    header.imports.extend(imports);
                    adopted = Some(export);
                }
                Kind::Environment => environments.push(text.into_file()),
                Kind::File => {
                    let SubmittedFile { name, data } = text.into_file();
                    files.insert(name, Arc::from(&*data));
                }
            }
        }
        if let Some(export) = &adopted {
            if header.verb() != v1::Verb::Create {
                let message = "an exported stack can only be used to create a new stack";
                return Err(SubmitError::Argument(message.to_owned()));
            }
            export.check_omitted_defaults(&environments)?;
        }
        let empty_document = || SubmittedFile {
            name: String::new(),
            data: Bytes::new(),
        };
        let has_documents = document.is_some() || !environments.is_empty() || !files.is_empty();
        check_verb_fields(&header, has_documents)?;
        let is_optional = header.keep_absent || header.stored_source || is_revert(&header);
        let document = document
            .or_else(|| is_optional.then(empty_document))
            .ok_or_else(|| {
                SubmitError::Argument("the submission has no template or patch document".to_owned())
            })?;
        Ok(ReceivedSubmission {
            header,
            document,
            environments,
            files,
            stored_digests: BTreeMap::new(),
            credentials,
            requested_by: String::new(),
            memory: self.memory,
            is_export: adopted.is_some(),
            exported,
        })
    }
}

#[cfg(test)]
mod tests;
