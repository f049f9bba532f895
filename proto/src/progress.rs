//! Reads the progress items at the start of a preview, for clients and for members that forward it.

use std::time::{Duration, Instant};

use tonic::{Status, Streaming};

use crate::v1::{PlanProgress, PreviewItem, preview_item::Item};

/// Interval between the progress items of a member, which repeats them even without news.
pub const REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// A member without a progress item for this long has stopped responding. Must be shorter than the
/// time after which keep-alives close a connection.
const MAX_SILENCE: Duration = Duration::from_secs(3);

impl From<Item> for PreviewItem {
    fn from(item: Item) -> Self {
        Self {
            item: Some(item),
            progress: None,
        }
    }
}

impl From<PlanProgress> for PreviewItem {
    fn from(progress: PlanProgress) -> Self {
        Self {
            item: None,
            progress: Some(progress),
        }
    }
}

/// Passes the leading progress items to `report`, and returns the first other item.
///
/// # Errors
///
/// Returns the error that the call would have returned without progress.
pub async fn first_result(
    items: &mut Streaming<PreviewItem>,
    mut report: impl FnMut(PlanProgress),
) -> Result<PreviewItem, Status> {
    loop {
        let since = Instant::now();
        let next = items.message().await;
        match next.map_err(|error| after_silence(error, since.elapsed()))? {
            Some(PreviewItem {
                progress: Some(progress),
                ..
            }) => report(progress),
            Some(item) => return Ok(item),
            None => return Err(Status::internal("the preview ended without a plan")),
        }
    }
}

/// Restores the code of a keep-alive timeout. Once a response has started, the transport reports the
/// timeout like a closed connection, which callers take for a crash and do not retry.
pub fn after_silence(error: Status, silence: Duration) -> Status {
    // Only the errors of a member have details.
    if silence < MAX_SILENCE || !error.details().is_empty() {
        return error;
    }
    Status::unavailable(format!("no response for {} s", silence.as_secs()))
}
