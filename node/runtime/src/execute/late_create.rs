//! Keeps probing for the object of a lost create until the request's whole timeout has passed.
//!
//! The external system may finish a request long after the engine has died or a gateway has given
//! up. Until the timeout has passed, a search that finds nothing does not justify a second create.

use std::time::Duration;

use anneal_provider_core::{CallContext, Failure, Observed, ReadRequest};
use anneal_statemachine::StateMachine;
use anneal_statemachine::row::Action;
use anneal_store::replica::Replica;

use super::call::{self, ProviderResponse};
use super::preflight::{ActionSnapshot, LostPredecessors};
use super::request::ProviderRequest;

/// Shortest interval between two searches, each of which costs two log entries.
const MIN_SEARCH_INTERVAL: Duration = Duration::from_secs(2);
/// Longest interval between two searches, which bounds the delay in finding a late object.
const MAX_SEARCH_INTERVAL: Duration = Duration::from_secs(15);

/// Checks the `response` to the probe `read`. If the probe found nothing but a lost create could
/// still take effect, reports the probe as pending, so that the state machine repeats it later.
pub(super) async fn await_timeout(
    replica: &Replica,
    ctx: &CallContext,
    request: &ProviderRequest,
    read: ReadRequest<'_>,
    response: ProviderResponse,
) -> ProviderResponse {
    if !matches!(
        response,
        ProviderResponse::Observed(Ok(Observed::Absent { .. }))
    ) {
        return response;
    }
    let elapsed = replica.read(|machine| time_since_lost_create(machine, &request.snapshot));
    let Some(elapsed) = elapsed else {
        return response;
    };
    let timeout = match call::query(ctx, request.provider.request_timeout(ctx, read)).await {
        Ok(timeout) => timeout,
        Err(failure) => return ProviderResponse::Observed(Err(failure)),
    };
    let remaining = timeout.saturating_sub(elapsed);
    if remaining.is_zero() {
        return response;
    }
    let interval = remaining.min(elapsed.clamp(MIN_SEARCH_INTERVAL, MAX_SEARCH_INTERVAL));
    let message = format!(
        "no object was found, but the lost create request may still complete; searching again \
         until the request's timeout of {} s has passed",
        timeout.as_secs_f64()
    );
    ProviderResponse::Observed(Err(Failure::pending(message, interval)))
}

/// Returns the time from the end of the lost create to the start of this probe. Returns `None` if
/// the probe's result does not depend on that time.
fn time_since_lost_create(machine: &StateMachine, snapshot: &ActionSnapshot) -> Option<Duration> {
    let row = machine.instance(snapshot.assignment.instance)?.row;
    let effect = row.effect.as_deref()?;
    let may_be_running = effect.action == Action::Create
        && !row.seen_present
        && snapshot.lost_predecessors != Some(LostPredecessors::NeverCreated)
        // After seeing a probe's fencing token, the external system rejects the lost request.
        && !row.traits.fences;
    let elapsed_ms = (snapshot.assignment.since_ms).saturating_sub(effect.not_after_ms);
    // The first search that finds nothing is never final. Report that result at once, because it
    // allows the create to be repeated with the same idempotency key.
    (may_be_running && effect.seen_absent).then(|| Duration::from_millis(elapsed_ms))
}
