//! Ends a request stream whose peer has stopped answering.
//!
//! A peer whose disk hangs still answers keep-alive pings. Raft waits for the answers to its
//! requests without a timeout, and purges no entry that such a request contains.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures_util::{Stream, StreamExt, stream};
use tonic::Status;

/// Counts the requests of one stream. Clones share the count.
#[derive(Clone, Default)]
pub(super) struct SentRequests(Arc<AtomicU64>);

impl SentRequests {
    pub(super) fn record(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    /// Passes `replies` on, but ends with an error if a request has had no reply for between one and
    /// two times `limit`. An idle stream stays open.
    pub(super) fn require_replies<T>(
        self,
        replies: impl Stream<Item = Result<T, Status>> + Unpin,
        limit: Duration,
    ) -> impl Stream<Item = Result<T, Status>> {
        stream::unfold(Some((self, replies, 0)), move |state| async move {
            let (sent, mut replies, answered) = state?;
            loop {
                let is_reply_due = sent.0.load(Ordering::Relaxed) > answered;
                match tokio::time::timeout(limit, replies.next()).await {
                    Ok(reply) => return Some((reply?, Some((sent, replies, answered + 1)))),
                    Err(_) if is_reply_due => {
                        let reason = format!("the member did not answer within {limit:?}");
                        return Some((Err(Status::deadline_exceeded(reason)), None));
                    }
                    Err(_) => {}
                }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;

    #[tokio::test]
    async fn stream_fails_only_if_a_request_is_unanswered() {
        let limit = Duration::from_millis(5);
        let sent = SentRequests::default();
        let one_reply = stream::iter([Ok(())]).chain(stream::pending());
        let mut replies = pin!(sent.clone().require_replies(one_reply, limit));
        sent.record();
        replies.next().await.unwrap().unwrap();
        let idle = tokio::time::timeout(limit * 10, replies.next()).await;
        assert!(idle.is_err());

        sent.record();
        let error = replies.next().await.unwrap().unwrap_err();
        assert_eq!(error.code(), tonic::Code::DeadlineExceeded);
        assert!(replies.next().await.is_none());
    }
}
