//! The `Events` service, and events as the wire has them.

use std::collections::HashMap;

use anneal_planner::submit::{is_by_cluster, values::has_hidden_parameters};
use anneal_proto::v1::{self, events_server::Events};
use anneal_provider::shown_id;
use anneal_statemachine::{
    StateMachine,
    event::{Event, EventKind},
    id::{StackId, Text},
    message::Message,
    row::{RevisionRow, RowKey, RowValue},
};
use anneal_store::replica::Rows;
use tonic::{Code, Request, Response, Status};

use super::{
    Api, coded::coded, found, mask::MASK, operations, redact::redact_watch, resource::is_secret_id,
    stack::end_word, stacks::Replies, token, under_way::under_way, watch,
};
use crate::{
    access::disclosure::authorize_read,
    status::{status, storage},
};

/// Events looked at for one page of a resource's own, so that a page ends in bounded time.
const LOOKED_AT: usize = 20_000;

/// The names of stacks, also of those that have gone since.
#[derive(Default)]
pub(crate) struct Names(HashMap<StackId, (Text, Text)>);

impl Names {
    /// Those of these stacks, as they are now.
    pub(crate) fn now(state: &StateMachine, ids: impl IntoIterator<Item = StackId>) -> Self {
        let names = |id| {
            let row = state.stack(id)?.row;
            Some((id, (row.namespace.clone(), row.name.clone())))
        };
        Self(ids.into_iter().filter_map(names).collect())
    }

    /// Namespace and name of a stack, if they are known.
    pub(crate) fn get(&self, id: StackId) -> Option<&(Text, Text)> {
        self.0.get(&id)
    }

    /// Takes in what is known of a stack.
    pub(crate) fn learn(&mut self, id: StackId, names: &(Text, Text)) {
        self.0.entry(id).or_insert_with(|| names.clone());
    }

    /// Takes in what is known of others.
    pub(crate) fn learn_all(&mut self, others: Self) {
        self.0.extend(others.0);
    }
}

/// An event as the wire has it. What is said of a revision is read from the revision's own row.
///
/// # Errors
/// If that can't be read.
pub(crate) fn shown(
    event: &Event,
    (namespace, stack): &(Text, Text),
    rows: &Rows<'_>,
) -> std::io::Result<v1::Event> {
    let resource = event.resource.as_ref();
    let made = revision(event, rows)?;
    let by = made.as_ref().and_then(|made| made.by.as_deref());
    let back_to = made.as_ref().and_then(|made| made.rollback_to);
    let action = event.action;
    let (kind, message) = match found::is_found(event, rows)? {
        true => (found::KIND, Message::ExternalObjectFound),
        false => (event.kind.word(), event.message()),
    };
    let v1::CodedMessage {
        code,
        arguments,
        text,
    } = coded(&message);
    Ok(v1::Event {
        index: event.index,
        sequence: event.ordinal,
        time_ms: event.wall_ms,
        namespace: namespace.to_string(),
        stack: stack.to_string(),
        resource: resource
            .map(|(_, name)| name.to_string())
            .unwrap_or_default(),
        kind: kind.to_owned(),
        text,
        code,
        arguments,
        stack_id: event.stack.map_or(0, |id| id.0),
        revision: event.revision.0,
        back_to: back_to.map_or(0, |revision| revision.0),
        goes_on: back_to.is_none() && by.is_some_and(is_by_cluster),
        action: action.map_or("", |(action, _)| action.word()).to_owned(),
        action_status: action.map_or("", |(_, end)| end_word(end)).to_owned(),
        physical_id: String::new(),
        instance: event.instance.map_or(0, |id| id.0),
        begun_index: event.begun.map_or(0, |begun| begun.index),
        begun_ms: event.begun.map_or(0, |begun| begun.wall_ms),
        nests: false,
    })
}

/// What the object of an event was called then, or is by now. Where a stack hides something, that may be an id as well: of what is
/// gone nobody knows.
fn physical_id(event: &Event, rows: &Rows<'_>, is_hiding: bool) -> std::io::Result<String> {
    let Some(instance) = event.instance else {
        return Ok(String::new());
    };
    let row = match event.physical_id.is_none() || is_hiding {
        true => rows.get(&RowKey::Instance(instance))?,
        false => None,
    };
    let by_now = match &row {
        Some(RowValue::Instance(row)) => row.physical_id.as_ref(),
        _ => None,
    };
    let Some(id) = event.physical_id.as_ref().or(by_now) else {
        return Ok(String::new());
    };
    Ok(
        match is_hiding && (row.is_none() || is_secret_id(rows, instance, id)?) {
            true => MASK.to_owned(),
            false => shown_id(id).to_owned(),
        },
    )
}

/// What is kept of a new revision.
fn revision(event: &Event, rows: &Rows<'_>) -> std::io::Result<Option<Box<RevisionRow>>> {
    let (Some(stack), EventKind::Revised) = (event.stack, event.kind) else {
        return Ok(None);
    };
    Ok(match rows.get(&RowKey::Revision(stack, event.revision))? {
        Some(RowValue::Revision(row)) => Some(row),
        _ => None,
    })
}

#[tonic::async_trait]
impl Events for Api {
    type WatchStream = Replies<v1::WatchReply>;

    async fn list(
        &self,
        request: Request<v1::ListEventsRequest>,
    ) -> Result<Response<v1::ListEventsReply>, Status> {
        let (message, disclosure) = authorize_read(request)?;
        let stack = self.find_kept(message.stack.as_ref()).await?;
        let limit = token::page_items(message.page_size);
        let mut last = place(&message)?;
        let now_ms = self.replica.state_ms_now();
        let resource = message.resource.as_str();
        let (names, is_gone, under_way) = self.replica.read(|state| {
            let gone = state.gone_stack(stack);
            let gone = gone.map(|row| (row.namespace.clone(), row.name.clone()));
            let under_way = match message.under_way {
                true => under_way(state, stack, resource, now_ms),
                false => Vec::new(),
            };
            let names = Names::now(state, [stack]).get(stack).cloned();
            let is_gone = names.is_none();
            (names.or(gone), is_gone, under_way)
        });
        let Some(names) = &names else {
            return Ok(Response::new(v1::ListEventsReply::default()));
        };
        // Whether a stack that is gone had anything to hide, nobody knows.
        let is_hiding =
            !disclosure.shows_derived() && (is_gone || has_hidden_parameters(&self.replica, stack));
        let mut events = Vec::new();
        let mut looked_at = 0;
        loop {
            let reader = self.replica.rows();
            let rows = reader.newest();
            let page = match message.newest_first {
                true => rows.events_before(stack, last, limit),
                false => rows.events(Some(stack), last, limit),
            };
            let page = page.map_err(storage)?;
            let ended = page.len() < limit;
            looked_at += page.len();
            for event in page {
                last = (event.index, event.ordinal);
                let of = event.resource.as_ref().map(|(_, name)| &**name);
                let is_of_stack = of.is_none() && message.with_stack;
                if resource.is_empty() || of == Some(resource) || is_of_stack {
                    let id = physical_id(&event, &rows, is_hiding).map_err(storage)?;
                    events.push(v1::Event {
                        physical_id: id,
                        ..shown(&event, names, &rows).map_err(storage)?
                    });
                }
                if events.len() == limit {
                    break;
                }
            }
            let full = events.len() == limit;
            if full || ended || looked_at >= LOOKED_AT {
                let next_page_token = match ended && !full {
                    true => String::new(),
                    false => token::write(&[&last.0.to_string(), &last.1.to_string()]),
                };
                self.note_nesting(stack, &mut events);
                if let Some(redactor) = self.redactor(stack, disclosure) {
                    events.iter_mut().for_each(|event| redactor.event(event));
                }
                return Ok(Response::new(v1::ListEventsReply {
                    events,
                    next_page_token,
                    under_way,
                }));
            }
        }
    }

    async fn watch(
        &self,
        request: Request<v1::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let (message, disclosure) = authorize_read(request)?;
        let replies = watch::start(self, message, disclosure).await?;
        let replies = redact_watch(self.clone(), disclosure, replies);
        Ok(Response::new(Box::pin(replies)))
    }
}

impl Api {
    /// The stack that a reference means, also if only its events are left.
    async fn find_kept(&self, reference: Option<&v1::StackRef>) -> Result<StackId, Status> {
        let missing = match self.find(reference).await {
            Err(missing) if missing.code() == Code::NotFound => missing,
            found => return found,
        };
        let gone = reference.and_then(|reference| operations::gone_stack(self, reference));
        gone.map(|stack| StackId(stack.id)).ok_or(missing)
    }

    /// Notes of which resources there are others below.
    fn note_nesting(&self, stack: StackId, events: &mut [v1::Event]) {
        self.replica.read(|state| {
            let is_below = |name: &str| {
                let path = Text::from(format!("{name}/"));
                let next = state.resources_after(stack, Some(&path)).next();
                let next = next.and_then(|id| state.resource(id));
                next.is_some_and(|next| next.name.starts_with(&*path))
            };
            for event in events.iter_mut().filter(|it| !it.resource.is_empty()) {
                event.nests = is_below(&event.resource);
            }
        });
    }
}

/// The event that stands before the first of a page, in the direction of the list.
fn place(message: &v1::ListEventsRequest) -> Result<(u64, u32), Status> {
    let Some([index, ordinal]) = token::read::<2>(&message.page_token)? else {
        return Ok(match (message.newest_first, message.from_index) {
            (true, 0) => (u64::MAX, u32::MAX),
            (true, index) => (index, u32::MAX),
            (false, index) => (index.saturating_sub(1), u32::MAX),
        });
    };
    match (index.parse(), ordinal.parse()) {
        (Ok(index), Ok(ordinal)) => Ok((index, ordinal)),
        _ => Err(status(
            Code::InvalidArgument,
            "page_token",
            "this page token is none of ours",
        )),
    }
}
