//! Collects concurrent requests about individual objects, so that one API call can serve them all.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::oneshot;

/// How long requests are collected before their batch is sent.
const BATCH_WINDOW: Duration = Duration::from_millis(20);

/// The IDs of the objects in a batch, each with the channel for its result.
pub(crate) type Batch<T> = Vec<(String, oneshot::Sender<T>)>;

/// Batches that have not been sent yet. Requests with the same key share a batch.
pub(crate) struct Batches<T>(Arc<Mutex<BTreeMap<&'static str, Batch<T>>>>);

impl<T> Default for Batches<T> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<T: Send + 'static> Batches<T> {
    /// Adds `id` to the pending batch for `key`, and waits for the result. Returns `None` if the
    /// batch produced no result for `id`.
    ///
    /// The first caller of a batch spawns a task. The task waits for `ready` while more IDs arrive,
    /// and then passes the batch to `send`. Cancelling that caller does not stop the task.
    pub(crate) async fn join<F: Future<Output = ()> + Send>(
        &self,
        key: &'static str,
        id: &str,
        ready: impl Future<Output = ()> + Send + 'static,
        send: impl FnOnce(Batch<T>) -> F + Send + 'static,
    ) -> Option<T> {
        let (sender, receiver) = oneshot::channel();
        let is_first = {
            let mut batches = self.0.lock().expect("lock poisoned");
            let batch = batches.entry(key).or_default();
            batch.push((id.to_owned(), sender));
            batch.len() == 1
        };
        if is_first {
            let batches = Arc::clone(&self.0);
            tokio::spawn(async move {
                tokio::time::sleep(BATCH_WINDOW).await;
                ready.await;
                let batch = batches.lock().expect("lock poisoned").remove(key);
                send(batch.unwrap_or_default()).await;
            });
        }
        receiver.await.ok()
    }
}
