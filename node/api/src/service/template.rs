//! Streams a stack's stored template as a single document.
//!
//! A template is stored as a head (everything except the resources) and one fragment per resource.
//! The parts are joined while they are sent, because the whole document may not fit in memory. For
//! a Terraform configuration, the document lists the source files.

use std::collections::VecDeque;

use anneal_changes::submission::{StackReader as _, SubmitError, read_fragment, stored_head};
use anneal_definition::head_language;
use anneal_proto::{stored::v1::Head, v1};
use anneal_statemachine::{
    id::{Revision, StackId, Text},
    row::DesiredRow,
};
use anneal_store::replica::Replica;
use anneal_template::{TemplateRenderer, hide_defaults};
use bytes::Bytes;
use futures_util::{Stream, stream::try_unfold};
use tokio::task::spawn_blocking;
use tonic::Status;

use super::{Api, redact::Redactor};
use crate::{
    access::disclosure::Disclosure,
    status::{storage_error_status, to_status},
};

/// Maximum size of a chunk, in bytes.
const CHUNK_BYTES: usize = 256 * 1024;

/// Returns a stack's template as a stream of chunks, which are rendered as the client consumes
/// them.
pub(crate) fn chunks(
    api: &Api,
    stack: StackId,
    reference: &v1::StackRef,
    disclosure: Disclosure,
) -> impl Stream<Item = Result<v1::TextChunk, Status>> + Send + use<> {
    let start = TemplateStream {
        replica: api.replica.clone(),
        stack,
        show_secrets: disclosure.shows_derived(),
        redactor: api.redactor(stack, disclosure),
        hidden_parameters: (disclosure == Disclosure::Generated)
            .then(|| api.redactor(stack, Disclosure::Redacted))
            .flatten(),
        as_written: reference.hide_values_only,
        revision: Revision::default(),
        rendering: RenderStage::Head,
        names: VecDeque::new(),
        after: None,
        buffer: Bytes::new(),
    };
    try_unfold(start, |mut stream| async move {
        // `fill_buffer` reads from storage, parses and renders, so run it on a blocking thread.
        while stream.buffer.is_empty() && !matches!(stream.rendering, RenderStage::Done) {
            let read = spawn_blocking(move || stream.fill_buffer().map(|()| stream));
            stream = read
                .await
                .map_err(storage_error_status)?
                .map_err(to_status)?;
        }
        let length = stream.buffer.len().min(CHUNK_BYTES);
        let data = stream.buffer.split_to(length);
        Ok((length > 0).then_some((v1::TextChunk { data }, stream)))
    })
}

struct TemplateStream {
    replica: Replica,
    stack: StackId,
    show_secrets: bool,
    redactor: Option<Redactor>,
    /// Masks the values of sensitive variables in a configuration. `None` if the caller requested
    /// the values in clear text.
    hidden_parameters: Option<Redactor>,
    /// Whether to return a CloudFormation template in its original form.
    as_written: bool,
    /// The revision being rendered. The stream fails if the stack's revision changes.
    revision: Revision,
    rendering: RenderStage,
    /// The resources to render next.
    names: VecDeque<(Text, DesiredRow)>,
    /// The name after which the next page of resources starts, or `None` after the last page.
    after: Option<Text>,
    /// Rendered output that has not been sent yet.
    buffer: Bytes,
}

enum RenderStage {
    Head,
    Resources(TemplateRenderer),
    Done,
}

impl TemplateStream {
    /// Renders the next part of the template into the buffer.
    fn fill_buffer(&mut self) -> Result<(), SubmitError> {
        let mut text = String::new();
        let written = self.render_next(&mut text);
        let revision = self
            .replica
            .read(|state| Some(state.stack(self.stack)?.row.revision));
        if revision != Some(self.revision) {
            // The stack changed during rendering. Fail, because the document would mix two
            // revisions.
            return Err(SubmitError::stack_changed());
        }
        self.buffer = text.into();
        written
    }

    fn render_next(&mut self, text: &mut String) -> Result<(), SubmitError> {
        match std::mem::replace(&mut self.rendering, RenderStage::Done) {
            RenderStage::Head => {
                if let Some(rendering) = self.render_head(text)? {
                    self.rendering = RenderStage::Resources(rendering);
                    self.load_next_page();
                }
            }
            RenderStage::Resources(mut rendering) => {
                while text.len() < CHUNK_BYTES {
                    let Some((name, desired)) = self.names.pop_front() else {
                        if self.after.is_none() {
                            rendering.end(text);
                            return Ok(());
                        }
                        self.load_next_page();
                        continue;
                    };
                    let mut fragment = read_fragment(&self.replica.blob(desired.fragment)?)?;
                    if let Some(redactor) = &self.redactor {
                        redactor.document(&mut fragment.text)?;
                    }
                    let written = rendering.resource(&name, &fragment.text, text);
                    written.map_err(SubmitError::storage)?;
                }
                self.rendering = RenderStage::Resources(rendering);
            }
            RenderStage::Done => {}
        }
        Ok(())
    }

    /// Writes everything except the template's resources to `text`, and returns a renderer for the
    /// resources. Returns `None` if `text` already holds the whole source, as for a Terraform
    /// configuration.
    fn render_head(&mut self, text: &mut String) -> Result<Option<TemplateRenderer>, SubmitError> {
        let now = self.replica.read(|state| {
            let row = state.stack(self.stack)?.row;
            Some((row.revision, row.head))
        });
        let (revision, head) = now.ok_or_else(SubmitError::stack_changed)?;
        self.revision = revision;
        let head = head.map(|digest| stored_head(&self.replica, digest));
        let mut head = head.transpose()?.unwrap_or_default();
        if head_language(&head.template).is_some() {
            self.render_configuration(&head, text);
            return Ok(None);
        }
        if let Some(redactor) = &self.redactor {
            redactor.scan_stack(&head, &[])?;
            redactor.document(&mut head.template)?;
            redactor.document(&mut head.written)?;
        }
        if self.as_written && !head.written.is_empty() {
            text.push_str(&head.written);
            return Ok(None);
        }
        let head = match &*head.template {
            "" => "{}".to_owned(),
            template if self.show_secrets => template.to_owned(),
            template => hide_defaults(template).map_err(SubmitError::storage)?,
        };
        let rendering = TemplateRenderer::begin(&head, text);
        rendering.map(Some).map_err(SubmitError::storage)
    }

    /// Renders the files of a Terraform configuration, each under a heading with its path.
    fn render_configuration(&self, head: &Head, text: &mut String) {
        for file in &head.files {
            let mut content = String::from_utf8_lossy(&file.content).into_owned();
            if self.redactor.is_some() {
                // Withhold the whole file. Any literal may be a secret, and this crate cannot parse
                // HCL to mask only the literals.
                "# The source is shown only to operators.".clone_into(&mut content);
            } else if let Some(hidden) = &self.hidden_parameters {
                hidden.text(&mut content);
            }
            let separator = if text.is_empty() { "" } else { "\n" };
            let (path, content) = (&file.path, content.trim_end());
            text.push_str(&format!("{separator}# ==> {path}\n{content}\n"));
        }
    }

    fn load_next_page(&mut self) {
        let page = self.replica.desired_after(self.stack, self.after.as_ref());
        self.names.extend(page.desired);
        self.after = page.last;
    }
}
