//! The `Events` service.

use anneal_changes::submission::values::has_hidden_parameters;
use anneal_proto::v1::{self, events_server::Events};
use anneal_statemachine::id::{StackId, Text};
use tonic::{Code, Request, Response, Status};

use super::{
    Api,
    event_message::{StackNames, event_to_proto, physical_id},
    in_progress::in_progress_events,
    operations, page_token,
    redact::redact_watch,
    stacks::Replies,
    watch,
};
use crate::{
    access::disclosure::authorize_read,
    status::{status, storage_error_status},
};

/// Maximum number of events scanned per page, which bounds the latency of a listing filtered by
/// resource.
const MAX_EVENTS_SCANNED: usize = 20_000;

#[tonic::async_trait]
impl Events for Api {
    type WatchStream = Replies<v1::WatchReply>;

    async fn list(
        &self,
        request: Request<v1::ListEventsRequest>,
    ) -> Result<Response<v1::ListEventsReply>, Status> {
        let (message, disclosure) = authorize_read(request)?;
        let stack = self.find_including_deleted(message.stack.as_ref()).await?;
        let limit = page_token::page_items(message.page_size);
        let mut last = start_position(&message)?;
        let now_ms = self.replica.state_ms_now();
        let resource = message.resource.as_str();
        let (names, is_gone, in_progress) = self.replica.read(|state| {
            let gone = state.deleted_stack(stack);
            let gone = gone.map(|row| (row.namespace.clone(), row.name.clone()));
            let in_progress = if message.under_way {
                in_progress_events(state, stack, resource, now_ms)
            } else {
                Vec::new()
            };
            let names = StackNames::read_current(state, [stack]).get(stack).cloned();
            let is_gone = names.is_none();
            (names.or(gone), is_gone, in_progress)
        });
        let Some(names) = &names else {
            return Ok(Response::new(v1::ListEventsReply::default()));
        };
        // Physical ids may contain the values of hidden parameters. A deleted stack's parameters
        // are no longer available, so assume that the stack had hidden parameters.
        let is_hiding =
            !disclosure.shows_derived() && (is_gone || has_hidden_parameters(&self.replica, stack));
        let mut events = Vec::new();
        let mut scanned = 0;
        loop {
            let reader = self.replica.rows();
            let rows = reader.newest();
            let page = if message.newest_first {
                rows.events_before(stack, last, limit)
            } else {
                rows.events(Some(stack), last, limit)
            };
            let page = page.map_err(storage_error_status)?;
            let ended = page.len() < limit;
            scanned += page.len();
            for event in page {
                last = (event.index, event.ordinal);
                let event_resource = event.resource.as_ref().map(|(_, name)| &**name);
                let is_stack_event = event_resource.is_none() && message.with_stack;
                if resource.is_empty() || event_resource == Some(resource) || is_stack_event {
                    let id = physical_id(&event, &rows, is_hiding).map_err(storage_error_status)?;
                    events.push(v1::Event {
                        physical_id: id,
                        ..event_to_proto(&event, names, &rows).map_err(storage_error_status)?
                    });
                }
                if events.len() == limit {
                    break;
                }
            }
            let full = events.len() == limit;
            if full || ended || scanned >= MAX_EVENTS_SCANNED {
                let next_page_token = if ended && !full {
                    String::new()
                } else {
                    page_token::encode(&[&last.0.to_string(), &last.1.to_string()])
                };
                self.mark_nested(stack, &mut events);
                if let Some(redactor) = self.redactor(stack, disclosure) {
                    events.iter_mut().for_each(|event| redactor.event(event));
                }
                return Ok(Response::new(v1::ListEventsReply {
                    events,
                    next_page_token,
                    under_way: in_progress,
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
    /// Resolves a stack reference, including deleted stacks whose events are still retained.
    async fn find_including_deleted(
        &self,
        reference: Option<&v1::StackRef>,
    ) -> Result<StackId, Status> {
        let missing = match self.find_stack(reference).await {
            Err(missing) if missing.code() == Code::NotFound => missing,
            found => return found,
        };
        let gone = reference.and_then(|reference| operations::find_deleted_stack(self, reference));
        gone.map(|stack| StackId(stack.id)).ok_or(missing)
    }

    /// Sets each event's `nests` flag to whether the event's resource has children.
    fn mark_nested(&self, stack: StackId, events: &mut [v1::Event]) {
        self.replica.read(|state| {
            let has_children = |name: &str| {
                let path = Text::from(format!("{name}/"));
                let next = state.resources_after(stack, Some(&path)).next();
                let next = next.and_then(|id| state.resource(id));
                next.is_some_and(|next| next.name.starts_with(&*path))
            };
            for event in events.iter_mut().filter(|it| !it.resource.is_empty()) {
                event.nests = has_children(&event.resource);
            }
        });
    }
}

/// Returns the position after which the requested page starts, in listing order.
fn start_position(message: &v1::ListEventsRequest) -> Result<(u64, u32), Status> {
    let Some([index, ordinal]) = page_token::decode::<2>(&message.page_token)? else {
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
            "invalid page token",
        )),
    }
}
