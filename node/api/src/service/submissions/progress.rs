//! Sends the progress of a slow preview ahead of its plan.
//!
//! The response to a preview starts with the first progress item, or else when the plan is complete.
//! A client that has not asked for progress therefore gets neither such an item, nor an error inside
//! the stream.

use std::{future::ready, time::Duration};

use anneal_changes::{queue, submission::SubmitError};
use anneal_proto::{progress::REPORT_INTERVAL, v1};
use anneal_provider_core::activity::{Activity, Snapshot};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tokio::{sync::watch, time::sleep};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use super::PreviewItems;
use crate::{service::Api, status::to_status};

/// A plan that ends sooner reports no progress.
const FIRST_REPORT_DELAY: Duration = Duration::from_millis(500);

/// Holds the latest progress of a preview. A slow client skips the earlier reports.
pub(super) type Reports = watch::Sender<v1::PlanProgress>;

/// Runs a preview, and returns its reports followed by its items. Dropping the future or the stream
/// cancels the preview.
pub(super) async fn respond<F>(preview: impl FnOnce(Reports) -> F) -> Result<PreviewItems, Status>
where
    F: Future<Output = Result<PreviewItems, Status>> + Send + 'static,
{
    let (sender, mut reports) = watch::channel(v1::PlanProgress::default());
    let mut preview = Box::pin(preview(sender));
    tokio::select! {
        biased;
        items = &mut preview => return items,
        Ok(()) = reports.changed() => reports.mark_changed(),
    }
    // Inside the stream, a client that stops reading would stall the preview and its job queue.
    let preview = AbortOnDropHandle::new(tokio::spawn(preview));
    let progress = stream::unfold(reports, |mut reports| async move {
        reports.changed().await.ok()?;
        let item = reports.borrow_and_update().clone().into();
        Some((Ok(item), reports))
    });
    let items = stream::once(preview).then(|joined| {
        let failed = |error| to_status(SubmitError::Internal(format!("cannot plan: {error}")));
        ready(joined.map_err(failed).and_then(|items| items))
    });
    Ok(Box::pin(progress.chain(items.try_flatten())))
}

impl Api {
    /// Runs `plan`, and meanwhile reports its operations to the caller who sent `header`.
    pub(super) async fn report_progress<T>(
        &self,
        header: &v1::SubmitHeader,
        reports: &Reports,
        plan: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let activity = Activity::recording();
        let report = async {
            sleep(FIRST_REPORT_DELAY).await;
            let redactor = match self.caller_redactor(header).await {
                Ok(redactor) => redactor,
                Err(error) => return error,
            };
            loop {
                let mut progress = queue::progress(activity.snapshot());
                if let Some(redactor) = &redactor {
                    redactor.plan_progress(&mut progress);
                }
                reports.send_replace(progress);
                sleep(REPORT_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            result = activity.scope(plan) => result,
            error = report => Err(error),
        }
    }
}

pub(super) fn from_proto(progress: v1::PlanProgress) -> Snapshot {
    Snapshot {
        running: progress.running,
        running_count: progress.running_count,
        finished_reads: progress.finished,
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    /// Starts a preview that reports once, and fails when the returned sender is used.
    async fn slow_preview() -> (PreviewItems, oneshot::Sender<Status>) {
        let (fail, failure) = oneshot::channel();
        let items = respond(|reports| async move {
            reports.send_replace(v1::PlanProgress::default());
            Err(failure.await.unwrap())
        });
        (items.await.unwrap(), fail)
    }

    #[tokio::test]
    async fn error_without_progress_precedes_the_stream() {
        let response = respond(|_| ready(Err(Status::aborted("stale")))).await;
        assert_eq!(response.err().unwrap().message(), "stale");
    }

    #[tokio::test]
    async fn error_after_progress_ends_the_stream() {
        let (mut items, fail) = slow_preview().await;
        let first = items.next().await.unwrap().unwrap();
        assert_eq!(first, v1::PlanProgress::default().into());
        fail.send(Status::aborted("stale")).unwrap();
        assert_eq!(items.next().await.unwrap().unwrap_err().message(), "stale");
    }

    #[tokio::test]
    async fn dropping_the_stream_cancels_the_preview() {
        let (items, mut fail) = slow_preview().await;
        drop(items);
        fail.closed().await;
    }
}
