//! The stored template as one text, put together from its head and fragments while it is sent: it may be larger than what
//! this member has memory for. Knows no template language.

use std::collections::VecDeque;

use anneal_planner::submit::{Refused, Stored as _, read_fragment, stored_head};
use anneal_proto::v1;
use anneal_statemachine::{
    id::{Revision, StackId, Text},
    row::DesiredRow,
};
use anneal_store::replica::Replica;
use anneal_template::{Rendering, hide_defaults};
use bytes::Bytes;
use futures_util::{Stream, stream::try_unfold};
use tokio::task::spawn_blocking;
use tonic::Status;

use super::{Api, redact::Redactor};
use crate::{
    access::disclosure::Disclosure,
    status::{refused, storage},
};

/// Bytes of one chunk, but for the last.
const CHUNK: usize = 256 * 1024;

/// The template of a stack, in chunks; the next ones are put together when those before were taken.
pub(crate) fn chunks(
    api: &Api,
    stack: StackId,
    asked: &v1::StackRef,
    disclosure: Disclosure,
) -> impl Stream<Item = Result<v1::TextChunk, Status>> + Send + use<> {
    let start = Reading {
        replica: api.replica.clone(),
        stack,
        show_secrets: disclosure.shows_derived(),
        redactor: api.redactor(stack, disclosure),
        as_written: asked.hide_values_only,
        revision: Revision::default(),
        rendering: Step::Begin,
        names: VecDeque::new(),
        after: None,
        text: Bytes::new(),
    };
    try_unfold(start, |mut reading| async move {
        // Off the async threads: each piece is read from the rows, parsed and written.
        while reading.text.is_empty() && !matches!(reading.rendering, Step::Over) {
            let read = spawn_blocking(move || reading.read_on().map(|()| reading));
            reading = read.await.map_err(storage)?.map_err(refused)?;
        }
        let length = reading.text.len().min(CHUNK);
        let data = reading.text.split_to(length);
        Ok((length > 0).then_some((v1::TextChunk { data }, reading)))
    })
}

struct Reading {
    replica: Replica,
    stack: StackId,
    show_secrets: bool,
    redactor: Option<Redactor>,
    /// One of CloudFormation's is wanted in its own words.
    as_written: bool,
    /// All of the text is of this one.
    revision: Revision,
    rendering: Step,
    /// The next resources.
    names: VecDeque<(Text, DesiredRow)>,
    /// The last name that was looked at, while there may be more.
    after: Option<Text>,
    /// Put together, and not sent yet.
    text: Bytes,
}

enum Step {
    Begin,
    Resources(Rendering),
    Over,
}

impl Reading {
    /// Puts the next piece of text together.
    fn read_on(&mut self) -> Result<(), Refused> {
        let mut text = String::new();
        let written = self.write_some(&mut text);
        let revision = self
            .replica
            .read(|state| Some(state.stack(self.stack)?.row.revision));
        if revision != Some(self.revision) {
            // Nobody wants half of one revision and half of another.
            return Err(Refused::stack_changed());
        }
        self.text = text.into();
        written
    }

    fn write_some(&mut self, text: &mut String) -> Result<(), Refused> {
        match std::mem::replace(&mut self.rendering, Step::Over) {
            Step::Begin => {
                if let Some(rendering) = self.begin(text)? {
                    self.rendering = Step::Resources(rendering);
                    self.look_further();
                }
            }
            Step::Resources(mut rendering) => {
                while text.len() < CHUNK {
                    let Some((name, desired)) = self.names.pop_front() else {
                        if self.after.is_none() {
                            rendering.end(text);
                            return Ok(());
                        }
                        self.look_further();
                        continue;
                    };
                    let mut fragment = read_fragment(&self.replica.blob(desired.fragment)?)?;
                    if let Some(redactor) = &self.redactor {
                        redactor.document(&mut fragment.text)?;
                    }
                    let written = rendering.resource(&name, &fragment.text, text);
                    written.map_err(Refused::storage)?;
                }
                self.rendering = Step::Resources(rendering);
            }
            Step::Over => {}
        }
        Ok(())
    }

    /// `None`: that was all.
    fn begin(&mut self, text: &mut String) -> Result<Option<Rendering>, Refused> {
        let now = self.replica.read(|state| {
            let row = state.stack(self.stack)?.row;
            Some((row.revision, row.head))
        });
        let (revision, head) = now.ok_or_else(Refused::stack_changed)?;
        self.revision = revision;
        let head = head.map(|digest| stored_head(&self.replica, digest));
        let mut head = head.transpose()?.unwrap_or_default();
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
            template => hide_defaults(template).map_err(Refused::storage)?,
        };
        let rendering = Rendering::begin(&head, text);
        rendering.map(Some).map_err(Refused::storage)
    }

    fn look_further(&mut self) {
        let page = self.replica.desired_after(self.stack, self.after.as_ref());
        self.names.extend(page.desired);
        self.after = page.last;
    }
}
