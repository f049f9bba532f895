//! The context passed to a step's functions.

use std::{
    fmt::Display,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use anneal_proto::worker::v1 as proto;
use serde::Serialize;
use serde_json::Value;
use tokio::sync::{mpsc, watch};

use super::Failed;

/// Describes the current call, and provides logging and cancellation. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Context {
    inner: Arc<ContextInner>,
}

#[derive(Debug)]
struct ContextInner {
    call: proto::Call,
    outbound: mpsc::UnboundedSender<proto::FromWorker>,
    cancelled: watch::Sender<bool>,
    partial_result: Mutex<Option<Value>>,
    /// Whether the step has asked for a value with which a service can recognize a repeated call.
    is_key_used: AtomicBool,
}

impl Context {
    pub(super) fn new(
        call: proto::Call,
        outbound: mpsc::UnboundedSender<proto::FromWorker>,
    ) -> Self {
        Self {
            inner: Arc::new(ContextInner {
                call,
                outbound,
                cancelled: watch::Sender::new(false),
                partial_result: Mutex::default(),
                is_key_used: AtomicBool::new(false),
            }),
        }
    }

    /// Returns the idempotency key. Pass it to external services that deduplicate requests.
    ///
    /// The key stays the same when an operation is retried, except for an update or an undo that
    /// Anneal has had to probe. While the key stays the same, a call that has used the key or
    /// [`Self::object`] counts as safe to repeat.
    pub fn key(&self) -> &str {
        self.inner.is_key_used.store(true, Ordering::Relaxed);
        &self.inner.call.key
    }

    /// Returns the fencing token, which increases with every call for the same object. A service
    /// that stores the highest token can reject late calls.
    pub fn token(&self) -> u64 {
        self.inner.call.token
    }

    /// Returns the name of the stack.
    pub fn stack(&self) -> &str {
        &self.inner.call.stack
    }

    /// Returns the resource's name in its template.
    pub fn resource(&self) -> &str {
        &self.inner.call.resource
    }

    /// Returns an identifier for the object that this call acts on. The identifier is unique across
    /// clusters.
    pub fn object(&self) -> &str {
        self.inner.is_key_used.store(true, Ordering::Relaxed);
        &self.inner.call.instance
    }

    /// Reports a progress message, which is stored with the call's result.
    pub fn log(&self, text: impl Display) {
        let progress = proto::Progress {
            call: self.inner.call.id,
            text: text.to_string(),
            ..proto::Progress::default()
        };
        // If the stream has closed, the progress message can be dropped.
        let _ = self.inner.outbound.send(proto::FromWorker {
            message: Some(proto::from_worker::Message::Progress(progress)),
        });
    }

    /// Records the work that the step has completed so far, such as the id of a half-configured
    /// object. If the step then fails, its `undo` function receives this value to clean up.
    ///
    /// # Errors
    ///
    /// Returns an error if the value cannot be serialized as JSON.
    pub fn record_partial(&self, result: &impl Serialize) -> Result<(), Failed> {
        *self.partial_result() = Some(serde_json::to_value(result)?);
        Ok(())
    }

    /// Completes when the call is cancelled. Cancellation is cooperative: a step that ignores it
    /// runs to completion.
    pub async fn cancelled(&self) {
        // `wait_for` fails only if the channel's sender is dropped. `self` owns the sender, so the
        // result can be ignored.
        let _ = self
            .inner
            .cancelled
            .subscribe()
            .wait_for(|is_cancelled| *is_cancelled)
            .await;
    }

    pub(super) fn cancel(&self) {
        self.inner.cancelled.send_replace(true);
    }

    /// Returns whether the key or the object's identifier was used since [`Self::forget_key_use`].
    pub(super) fn has_used_key(&self) -> bool {
        self.inner.is_key_used.load(Ordering::Relaxed)
    }

    pub(super) fn forget_key_use(&self) {
        self.inner.is_key_used.store(false, Ordering::Relaxed);
    }

    pub(super) fn take_partial_result(&self) -> Option<Value> {
        self.partial_result().take()
    }

    fn partial_result(&self) -> std::sync::MutexGuard<'_, Option<Value>> {
        let guard = self.inner.partial_result.lock();
        guard.unwrap_or_else(PoisonError::into_inner)
    }
}
