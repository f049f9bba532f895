//! Streams the overview of a stack to the web UI.

use anneal_proto::v1;
use anneal_statemachine::id::StackId;
use futures_util::Stream;
use tokio::time::sleep;
use tonic::Status;

use super::{Api, target::stack_not_found};

/// Returns a stream that yields the current overview immediately, and a new overview after each
/// change.
pub(super) fn overview_stream(
    api: Api,
    stack: StackId,
    name: String,
) -> impl Stream<Item = Result<v1::Overview, Status>> + Send {
    let start = Some((api, name, None));
    futures_util::stream::unfold(start, move |state| async move {
        let (api, name, last_sent) = state?;
        let mut applied = api.replica.applied();
        loop {
            let computed = match api.overviews.get_or_render(&api.replica, stack).await {
                Ok(Some(computed)) => computed,
                Ok(None) => return Some((Err(stack_not_found(&name)), None)),
                Err(error) => return Some((Err(Status::internal(error.to_string())), None)),
            };
            if last_sent.as_ref() != Some(&computed.overview) {
                let overview = v1::Overview::clone(&computed.overview);
                return Some((Ok(overview), Some((api, name, Some(computed.overview)))));
            }
            tokio::select! {
                () = api.stop.cancelled() => return None,
                () = sleep(computed.ttl()) => {}
            }
            // Wait until the log has advanced past the index at which this overview was computed.
            // That may already have happened during the computation.
            tokio::select! {
                () = api.stop.cancelled() => return None,
                advanced = applied.wait_for(|index| *index > computed.index) => drop(advanced.ok()?),
            }
        }
    })
}
