//! Which events of the cluster are read to tell what is asked for.

use anneal_proto::v1;

use super::{
    each,
    told::{Place, Told},
};
use crate::{call::Call, failure::Failure, nested::Stack};

/// Events of one page where a few may do.
const FEW: u32 = 200;

/// All that happened to a whole stack, oldest first, and what is under way. `resource`: only to that one, and to the stack itself.
pub(super) async fn all(
    call: &Call,
    stack: &Stack,
    resource: &str,
) -> Result<Vec<v1::Event>, Failure> {
    let mut request = v1::ListEventsRequest {
        stack: Some(stack.reference()),
        resource: resource.to_owned(),
        with_stack: true,
        under_way: true,
        ..Default::default()
    };
    let (mut all, mut under_way) = (Vec::new(), None);
    loop {
        let page = call.member.events().list(request.clone()).await;
        let page = page.map_err(Failure::of_stack(&stack.name))?.into_inner();
        // What ends while the pages are read is told twice, but not left out.
        under_way.get_or_insert(page.under_way);
        all.extend(page.events);
        if page.next_page_token.is_empty() {
            all.extend(under_way.unwrap_or_default());
            return Ok(all);
        }
        request.page_token = page.next_page_token;
    }
}

/// How far back a list goes.
pub(super) enum Back<'a> {
    /// To this place.
    To(Place),
    /// Until so many of those that are wanted are found, none of which is after a place.
    Count(usize, Option<Place>, &'a (dyn Fn(&Told) -> bool + Sync)),
}

/// What the newest events of a whole stack tell, in order. `None`: what they mean depends on earlier ones.
pub(super) async fn newest(
    call: &Call,
    stack: &Stack,
    back: Back<'_>,
) -> Result<Option<Vec<Told>>, Failure> {
    let mut request = v1::ListEventsRequest {
        stack: Some(stack.reference()),
        newest_first: true,
        under_way: true,
        page_size: FEW,
        ..Default::default()
    };
    let mut events = Vec::new();
    loop {
        let page = call.member.events().list(request.clone()).await;
        let page = page.map_err(Failure::of_stack(&stack.name))?.into_inner();
        if request.page_token.is_empty() {
            events.extend(page.under_way);
        }
        events.extend(page.events);
        if !events.iter().all(stands_alone) {
            return Ok(None);
        }
        let is_all = page.next_page_token.is_empty();
        // Of the entry with the last event there may be more.
        let since = match events.last() {
            Some(last) if !is_all => last.index + 1,
            _ => 0,
        };
        let is_enough = match back {
            Back::To(place) => since <= place.0,
            // Each tells two at most.
            Back::Count(count, ..) if events.len() * 2 < count => false,
            Back::Count(_, Some(before), _) if since > before.0 => false,
            Back::Count(count, _, is_wanted) => {
                let told = told(&events, since);
                told.iter().filter(|it| is_wanted(it)).count() >= count
            }
        };
        if is_all || is_enough {
            return Ok(Some(told(&events, since)));
        }
        request.page_token = page.next_page_token;
        request.page_size = 0;
    }
}

/// What events tell that come newest first, as far as nothing is missing.
fn told(events: &[v1::Event], since: u64) -> Vec<Told> {
    let mut told = each::told(events.iter().rev().cloned().collect());
    told.retain(|it| it.place.0 >= since);
    told
}

/// Whether an event tells the same whatever was before it. What a failure of the stack or of a nested one is told with came earlier, and
/// so did the resources that were there when something was done to all.
fn stands_alone(event: &v1::Event) -> bool {
    let is_nested = event.nests || event.resource.contains('/');
    let has_failed = event.resource.is_empty() && event.action_status == "failed";
    !is_nested && !has_failed && !each::is_of_each(event)
}
