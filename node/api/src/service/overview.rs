//! The picture of a stack, for as long as somebody looks at it.

use anneal_proto::v1;
use anneal_statemachine::id::StackId;
use futures_util::Stream;
use tokio::time::sleep;
use tonic::Status;

use super::{Api, stacks::no_stack};

/// Told at once, and again whenever it has changed.
pub(super) fn pictures(
    api: Api,
    stack: StackId,
    name: String,
) -> impl Stream<Item = Result<v1::Overview, Status>> + Send {
    let start = Some((api, name, None));
    futures_util::stream::unfold(start, move |state| async move {
        let (api, name, told) = state?;
        let mut applied = api.replica.applied();
        loop {
            let drawn = match api.overviews.of(&api.replica, stack).await {
                Ok(Some(drawn)) => drawn,
                Ok(None) => return Some((Err(no_stack(&name)), None)),
                Err(error) => return Some((Err(Status::internal(error.to_string())), None)),
            };
            if told.as_ref() != Some(&drawn.overview) {
                let answer = v1::Overview::clone(&drawn.overview);
                return Some((Ok(answer), Some((api, name, Some(drawn.overview)))));
            }
            tokio::select! {
                () = api.stop.cancelled() => return None,
                () = sleep(drawn.holds()) => {}
            }
            // What was applied while it was drawn is not in it.
            tokio::select! {
                () = api.stop.cancelled() => return None,
                news = applied.wait_for(|index| *index > drawn.index) => drop(news.ok()?),
            }
        }
    })
}
