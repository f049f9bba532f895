//! Support for flows. A flow is a stack whose resources are the steps of a workflow.
//!
//! Provides steps that sleep or wait for a signal, and a handle to an existing flow. The flow may
//! have been started by another process.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anneal_proto::v1;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::{
    client::Client,
    error::Error,
    follow::Goal,
    name::{Read, RequestId, ResourceName, StackName},
    watch::{From, Watch, WatchItem},
};

/// How long `FlowHandle::cancel` waits for cancelled steps to stop. After this time, `cancel`
/// requests the rollback anyway, and the cluster waits for the remaining steps.
const INTERRUPT_TIMEOUT: Duration = Duration::from_secs(2);
/// The id of the signal with which `FlowHandle::cancel` announces that a rollback will follow its
/// pause. The signal has no name, so no wait receives it. The Python package uses the same id.
const ROLLBACK_SIGNAL_ID: &str = "anneal:rollback";
/// How long `FlowHandle::wait` waits for an announced rollback, which normally follows within
/// seconds. After this time, the client that announced the rollback is presumed dead.
const ROLLBACK_TIMEOUT: Duration = Duration::from_secs(60);
/// Number of events that are searched for the announcement. Only the events of interrupted steps
/// follow it.
const MAX_EVENTS_AFTER_ANNOUNCEMENT: u32 = 1_000;

/// A template resource that sleeps or waits for a signal. A wait occupies no worker, and keeps its
/// deadline across restarts. The `result` attribute holds the signal's payload.
///
/// ```
/// # use {anneal_client::Wait, serde_json::json, std::time::Duration};
/// let resources = json!({
///     "approval": Wait::signal("approved").timeout(Duration::from_secs(86_400)),
///     "shipment": {"type": "shop::Ship", "depends_on": "approval"},
/// });
/// ```
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(tag = "type", rename = "Anneal::Wait")]
#[must_use]
pub struct Wait {
    properties: Map<String, Value>,
    depends_on: Vec<String>,
}

impl Wait {
    /// Sleeps for `duration`.
    pub fn sleep(duration: Duration) -> Self {
        Self::new().timeout(duration)
    }

    /// Sleeps until `deadline`.
    pub fn until(deadline: SystemTime) -> Self {
        let since_epoch = deadline.duration_since(UNIX_EPOCH).unwrap_or_default();
        Self::new().with("until", since_epoch.as_secs_f64())
    }

    /// Waits for a signal from [`FlowHandle::signal`], which may arrive before the wait starts.
    pub fn signal(name: &str) -> Self {
        Self::new().with("signal", name)
    }

    /// Fails the wait if no signal arrives within `timeout`.
    pub fn timeout(self, timeout: Duration) -> Self {
        self.with("seconds", timeout.as_secs_f64())
    }

    /// Makes the wait succeed with the result `default` if no signal arrives before the timeout.
    /// Without this setting, a timeout fails the wait. `default` is a template expression.
    pub fn or(self, default: impl Into<Value>) -> Self {
        self.with("optional", true).with("default", default)
    }

    /// Starts the wait once `resource` is complete.
    pub fn after(mut self, resource: &str) -> Self {
        self.depends_on.push(resource.to_owned());
        self
    }

    /// Waits for the next signal after the signal that the resource named `wait` received. Both
    /// resources must use the same signal name.
    ///
    /// For example, if `wait` receives the first `approved` signal, this step receives the second.
    pub fn following(self, wait: &str) -> Self {
        self.with("cursor", json!({"get_attr": [wait, "cursor"]}))
    }

    fn new() -> Self {
        Self {
            properties: Map::new(),
            depends_on: Vec::new(),
        }
    }

    fn with(mut self, property: &str, value: impl Into<Value>) -> Self {
        self.properties.insert(property.to_owned(), value.into());
        self
    }
}

impl Client {
    /// Returns a handle to an existing flow, or to any other stack.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the stack does not exist.
    pub async fn attach(&self, stack: StackName) -> Result<FlowHandle, Error> {
        self.show_stack(&stack, Read::default()).await?;
        Ok(FlowHandle {
            client: self.clone(),
            stack,
        })
    }

    /// Queues a named signal for the stack's [`Wait`] resources.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack does not exist, or if the payload exceeds 1 MiB.
    pub async fn signal_stack(
        &self,
        request_id: &RequestId,
        stack: &StackName,
        name: &str,
        payload: &Value,
    ) -> Result<v1::ChangeReply, Error> {
        let inbox = ResourceName::new(stack.clone(), "");
        let body = json!({"signal": name, "payload": payload}).to_string();
        self.signal_resource(request_id, &inbox, "", &body).await
    }
}

/// The way in which a flow ended.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum FlowOutcome {
    /// All steps are complete. The stack's `outputs` hold the results.
    Completed(Box<v1::Stack>),
    /// A step failed. The stack's `reason` has the details.
    Failed(Box<v1::Stack>),
    /// The flow was rolled back, after a failure or by [`FlowHandle::cancel`].
    Undone,
    /// The flow was paused, and continues after [`Client::resume`].
    Paused,
    /// The flow was deleted.
    Deleted,
}

impl FlowOutcome {
    fn of(stack: Box<v1::Stack>) -> Option<Self> {
        Some(match stack.status.as_str() {
            "converged" if stack.action == "rollback" => Self::Undone,
            "converged" => Self::Completed(stack),
            "failed" => Self::Failed(stack),
            "deleting" if stack.stuck => Self::Failed(stack),
            "paused" => Self::Paused,
            "deleted" => Self::Deleted,
            _ => return None,
        })
    }
}

/// A handle to a flow. Created by [`Client::attach`].
#[derive(Debug, Clone)]
pub struct FlowHandle {
    client: Client,
    stack: StackName,
}

impl FlowHandle {
    /// Returns the flow's current status and outputs.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the flow has been deleted.
    pub async fn status(&self) -> Result<v1::Stack, Error> {
        self.client.show_stack(&self.stack, Read::default()).await
    }

    /// Waits until the flow ends, retrying while the cluster is unavailable. Dropping the future,
    /// for example in `tokio::time::timeout`, does not affect the flow.
    ///
    /// # Errors
    ///
    /// Returns an error if the cluster rejects the watch.
    pub async fn wait(&self) -> Result<FlowOutcome, Error> {
        let mut watch = Watch::new(self.client.clone(), self.stack.clone(), From::Now, true);
        loop {
            let Some(stack) = next_snapshot(&mut watch).await? else {
                return Ok(FlowOutcome::Deleted);
            };
            let is_paused = stack.paused;
            let revision = stack.revision;
            let Some(outcome) = FlowOutcome::of(stack) else {
                continue;
            };
            // This process may be the only worker that can undo the steps of a cancelled flow.
            if !is_paused {
                return Ok(outcome);
            }
            match self.is_rollback_due(revision).await {
                Ok(true) => {}
                Ok(false) => return Ok(outcome),
                Err(Error::NotFound(_)) => return Ok(FlowOutcome::Deleted),
                Err(error) => return Err(error),
            }
            let rollback = async {
                while let Some(stack) = next_snapshot(&mut watch).await? {
                    if !stack.paused || stack.revision != revision {
                        return Ok(FlowOutcome::of(stack));
                    }
                }
                Ok::<_, Error>(Some(FlowOutcome::Deleted))
            };
            let ended = tokio::time::timeout(ROLLBACK_TIMEOUT, rollback).await;
            if let Some(outcome) = ended.unwrap_or(Ok(Some(outcome)))? {
                return Ok(outcome);
            }
        }
    }

    /// Returns whether a rollback of the paused `revision` is announced, or has already started.
    async fn is_rollback_due(&self, revision: u64) -> Result<bool, Error> {
        let events = self
            .client
            .newest_events(&self.stack, MAX_EVENTS_AFTER_ANNOUNCEMENT);
        let events = events.await?;
        let mut recent = events
            .iter()
            .take_while(|event| event.revision >= revision && event.kind != "resumed");
        Ok(recent.any(|event| {
            let signal = event
                .arguments
                .get("id")
                .filter(|id| *id == ROLLBACK_SIGNAL_ID);
            event.revision > revision || (event.kind == "signalled" && signal.is_some())
        }))
    }

    /// Cancels the workflow's current run, and starts undoing the steps of that run.
    ///
    /// Returns `false`, without changing anything, if the run has already completed or is already
    /// rolled back or rolling back.
    ///
    /// # Errors
    ///
    /// Returns an error if the flow has been deleted, or is changed concurrently.
    pub async fn cancel(&self) -> Result<bool, Error> {
        let stack = self.status().await?;
        if stack.settled_revision == stack.revision || stack.action == "rollback" {
            return Ok(false);
        }
        let has_running_steps = stack.counts.is_some_and(|counts| counts.in_flight > 0);
        if stack.status == "converging" || has_running_steps {
            let paused_at = self.interrupt_steps().await?;
            // The flow's program may have seen such a run succeed, and exited.
            if self.has_completed_before(stack.revision, paused_at).await? {
                self.client.resume(&RequestId::fresh(), &self.stack).await?;
                return Ok(false);
            }
        }
        let base = Some(stack.revision);
        let request = RequestId::fresh();
        let reply = self.client.rollback(&request, &self.stack, None, base);
        // The default target is the run itself if the interrupted steps have completed the run, or
        // if the run has resumed a flow that never completed.
        if !reply.await?.changed {
            let to = Some(stack.settled_revision);
            self.client
                .rollback(&RequestId::fresh(), &self.stack, to, base)
                .await?;
        }
        Ok(true)
    }

    /// Returns whether `revision` converged before the log entry `index`.
    async fn has_completed_before(&self, revision: u64, index: u64) -> Result<bool, Error> {
        let events = self
            .client
            .newest_events(&self.stack, MAX_EVENTS_AFTER_ANNOUNCEMENT)
            .await?;
        let mut recent = events
            .iter()
            .take_while(|event| event.revision >= revision && event.kind != "revised");
        Ok(recent.any(|event| event.kind == "converged" && event.index < index))
    }

    /// Pauses the workflow and cancels its running steps. Call this before a rollback, which would
    /// otherwise wait for those steps to finish. Returns the log index of the pause.
    async fn interrupt_steps(&self) -> Result<u64, Error> {
        let inbox = ResourceName::new(self.stack.clone(), "");
        let request = RequestId::fresh();
        let announced = self
            .client
            .signal_resource(&request, &inbox, ROLLBACK_SIGNAL_ID, "");
        // A refusal, as by a full inbox, must not make a flow impossible to cancel.
        if let Err(error) = announced.await
            && error.refusal().is_none()
        {
            return Err(error);
        }
        let request = RequestId::fresh();
        let reply = self.client.cancel(&request, &self.stack, false).await?;
        let mut follow = self.client.follow(&self.stack, Goal::Quiet, reply.index);
        follow.to_end(Some(INTERRUPT_TIMEOUT)).await?;
        Ok(reply.index)
    }

    /// Sends a signal, which is stored until the flow waits for it.
    ///
    /// # Errors
    ///
    /// Returns any error from [`Client::signal_stack`].
    pub async fn signal(&self, name: &str, payload: impl Into<Value>) -> Result<(), Error> {
        let (request, payload) = (RequestId::fresh(), payload.into());
        self.client
            .signal_stack(&request, &self.stack, name, &payload)
            .await?;
        Ok(())
    }
}

/// Returns the next state of the watched flow, or `None` if the flow is gone.
async fn next_snapshot(watch: &mut Watch) -> Result<Option<Box<v1::Stack>>, Error> {
    loop {
        match watch.next().await {
            Ok(Some(WatchItem::Stack { stack, .. })) => return Ok(Some(stack)),
            Ok(None) | Err(Error::NotFound(_)) => return Ok(None),
            Ok(Some(_)) | Err(Error::Unavailable(_)) => {}
            Err(error) => return Err(error),
        }
    }
}
