//! Fetches the cluster events needed to serve an event listing.

use anneal_proto::v1;

use super::{
    fan_out,
    translate::{EventPosition, HeatEvent},
};
use crate::{call::Call, failure::ApiError, nested::HeatStack};

/// Size of the first page when only recent events are needed.
const FIRST_PAGE_SIZE: u32 = 200;

/// Fetches all events of the root stack, oldest first, followed by the actions in progress. A
/// non-empty `resource` limits the result to that resource and the stack itself.
pub(super) async fn fetch_all(
    call: &Call,
    stack: &HeatStack,
    resource: &str,
) -> Result<Vec<v1::Event>, ApiError> {
    let mut request = v1::ListEventsRequest {
        stack: Some(stack.reference()),
        resource: resource.to_owned(),
        with_stack: true,
        under_way: true,
        ..Default::default()
    };
    let (mut all, mut in_progress) = (Vec::new(), None);
    loop {
        let page = call.member.events().list(request.clone()).await;
        let page = page.map_err(ApiError::for_stack(&stack.name))?.into_inner();
        // Every page also lists the actions in progress. Use the first page's list. If an action
        // ends while later pages are fetched, it may be reported twice, but it cannot be missed.
        in_progress.get_or_insert(page.under_way);
        all.extend(page.events);
        if page.next_page_token.is_empty() {
            all.extend(in_progress.unwrap_or_default());
            return Ok(all);
        }
        request.page_token = page.next_page_token;
    }
}

/// Specifies how far back in the history a listing must reach.
pub(super) enum Lookback<'a> {
    /// Fetch all events from the newest back to this position.
    To(EventPosition),
    /// Fetch older events until the given number of them match the predicate. If the
    /// `EventPosition` is set, only events older than that position count.
    Count(
        usize,
        Option<EventPosition>,
        &'a (dyn Fn(&HeatEvent) -> bool + Sync),
    ),
}

/// Fetches only as many recent events as `lookback` needs, and returns them as Heat events, oldest
/// first.
///
/// Returns `None` if an event cannot be converted without older events. The caller must then fetch
/// the full history.
pub(super) async fn fetch_recent(
    call: &Call,
    stack: &HeatStack,
    lookback: Lookback<'_>,
) -> Result<Option<Vec<HeatEvent>>, ApiError> {
    let mut request = v1::ListEventsRequest {
        stack: Some(stack.reference()),
        newest_first: true,
        under_way: true,
        page_size: FIRST_PAGE_SIZE,
        ..Default::default()
    };
    let mut events = Vec::new();
    loop {
        let page = call.member.events().list(request.clone()).await;
        let page = page.map_err(ApiError::for_stack(&stack.name))?.into_inner();
        if request.page_token.is_empty() {
            events.extend(page.under_way);
        }
        events.extend(page.events);
        if !events.iter().all(is_self_contained) {
            return Ok(None);
        }
        let is_last_page = page.next_page_token.is_empty();
        // A Raft log entry can produce several events, so a page may end in the middle of an entry.
        // Treat the oldest fetched entry as incomplete: `since` is the first log index whose events
        // have all been fetched.
        let since = match events.last() {
            Some(last) if !is_last_page => last.index + 1,
            _ => 0,
        };
        let is_enough = match lookback {
            Lookback::To(position) => since <= position.0,
            // Each fetched event converts to at most two Heat events. If that cannot add up to
            // `count`, skip the conversion and fetch the next page.
            Lookback::Count(count, ..) if events.len() * 2 < count => false,
            Lookback::Count(_, Some(before), _) if since > before.0 => false,
            Lookback::Count(count, _, is_wanted) => {
                let translated = translate_since(&events, since);
                translated
                    .iter()
                    .filter(|heat_event| is_wanted(heat_event))
                    .count()
                    >= count
            }
        };
        if is_last_page || is_enough {
            return Ok(Some(translate_since(&events, since)));
        }
        request.page_token = page.next_page_token;
        request.page_size = 0;
    }
}

/// Converts cluster `events`, given newest first, to Heat events.
///
/// Drops the events before log index `since`, because the last page may contain only some of the
/// events of its oldest log entry.
fn translate_since(events: &[v1::Event], since: u64) -> Vec<HeatEvent> {
    let mut translated = fan_out::expand_events(events.iter().rev().cloned().collect());
    translated.retain(|heat_event| heat_event.position.0 >= since);
    translated
}

/// Returns whether `event` can be converted to Heat events without reading earlier events. Earlier
/// events are needed for nested stacks, for stack failures, and for actions such as suspend that
/// are reported for every resource.
fn is_self_contained(event: &v1::Event) -> bool {
    let is_nested = event.nests || event.resource.contains('/');
    let has_failed = event.resource.is_empty() && event.action_status == "failed";
    !is_nested && !has_failed && !fan_out::is_fan_out_event(event)
}
