//! Polls an object until it is ready or deleted.
//!
//! A waiting call holds no connection and does not count against the engine's concurrency limit.
//! Calls that wait on the same collection poll at the same time, so a single listing serves all of
//! them.

use std::time::{Duration, Instant};

use anneal_provider_core::{ERROR_STATUS, Failure, FailureClass, PropertyDifference, PropertyPath};
use serde_json::{Value, json};

use crate::cloud::exchange::ServiceRequest;
use crate::cloud::servers::Transition;
use crate::cloud::waiting::Poller;
use crate::object::descriptor::id;
use crate::object::{Call, ResourceType};

/// Describes how a resource type reports its provisioning status.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Status {
    /// Name of the status field, such as `status`.
    pub(crate) field: &'static str,
    /// Status values that mean the object is ready.
    pub(crate) ready: &'static [&'static str],
    /// Status values that mean the object has failed and will not become ready.
    pub(crate) failed: &'static [&'static str],
    /// Whether deletion is asynchronous and must be polled.
    pub(crate) deletes_async: bool,
}

/// How long an object may stay in `ERROR` after a delete request before the deletion counts as
/// failed.
const DELETE_ERROR_GRACE_PERIOD: Duration = Duration::from_secs(30);

/// Maximum time between direct reads of a server that is building or being deleted.
///
/// Between reads, Anneal polls a cheaper list of the servers in that state (see [`Transition`]). If
/// a cloud ignores the filter, the server never leaves that list, so only a direct read can end the
/// wait.
const MAX_TIME_WITHOUT_READ: Duration = Duration::from_secs(30);

/// The provisioning stage of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    Ready,
    Failed,
    InProgress,
}

impl Status {
    /// Maps an object's status value to its stage.
    pub(crate) fn stage(&self, object: &Value) -> Stage {
        let status = object[self.field].as_str().unwrap_or_default();
        if self.ready.contains(&status) {
            Stage::Ready
        } else if self.failed.contains(&status) {
            Stage::Failed
        } else {
            Stage::InProgress
        }
    }

    /// Describes the status of a failed object for a drift check.
    pub(crate) fn error_of(&self, object: &Value) -> Option<PropertyDifference> {
        (self.stage(object) == Stage::Failed).then(|| PropertyDifference {
            path: PropertyPath::property(ERROR_STATUS),
            desired: json!(self.ready.first()),
            found: object[self.field].clone(),
        })
    }

    /// Polls until the object is ready, and returns the ready object.
    pub(crate) async fn ready(
        &self,
        call: &Call<'_>,
        kind: &dyn ResourceType,
        object: Value,
    ) -> Result<Value, Failure> {
        let mut object = object;
        let mut poller = Poller::begin(call.ctx);
        loop {
            match self.stage(&object) {
                Stage::Ready => return Ok(object),
                Stage::Failed => return Err(self.failure(kind, &object)),
                Stage::InProgress => poller.pause().await,
            }
            let id = id(&object)?.to_owned();
            if object[self.field] == "BUILD" {
                wait_while_in(call, kind, &id, Transition::BUILDING, &mut poller).await;
            }
            object = match read_live(call, kind, &id).await {
                Ok(Some(object)) => object,
                Ok(None) => {
                    let message = format!("{id} was deleted while it was being created");
                    return Err(Failure::nothing_done(FailureClass::Transient, message));
                }
                // A temporary read failure does not affect the object, so keep polling.
                Err(failure) if failure.class != FailureClass::Permanent => object,
                Err(failure) => return Err(failure),
            };
        }
    }

    fn failure(&self, kind: &dyn ResourceType, object: &Value) -> Failure {
        let status = object[self.field].as_str().unwrap_or_default();
        let fault = kind.fault_message(object);
        let message = if fault.is_empty() {
            format!("the object has status {status}")
        } else {
            format!("the object has status {status}: {fault}")
        };
        Failure::nothing_done(FailureClass::Transient, message)
    }

    /// Polls until the object no longer exists.
    pub(crate) async fn wait_deleted(
        &self,
        call: &Call<'_>,
        kind: &dyn ResourceType,
        id: &str,
    ) -> Result<(), Failure> {
        if !self.deletes_async {
            return Ok(());
        }
        let mut poller = Poller::begin(call.ctx);
        let mut is_force_deleted = false;
        let mut was_detaching = false;
        loop {
            wait_while_in(call, kind, id, Transition::DELETING, &mut poller).await;
            match kind.read(call, id).await {
                Ok(None) => return Ok(()),
                Ok(Some(object)) => {
                    let status = object[self.field].as_str().unwrap_or_default();
                    if status == "DELETED" {
                        return Ok(());
                    }
                    if status == "SOFT_DELETED" && !is_force_deleted {
                        force_delete(call, kind, id).await?;
                        is_force_deleted = true;
                    }
                    if was_detaching && status == "in-use" {
                        let message = "the server did not detach the volume";
                        return Err(Failure::unknown_outcome(FailureClass::Transient, message));
                    }
                    was_detaching |= status == "detaching";
                    // `ERROR` does not always mean that the deletion failed. A server that was
                    // already in `ERROR` keeps that status while being deleted.
                    let is_deleting = object["OS-EXT-STS:task_state"] == "deleting"
                        || (status == "ERROR" && !poller.has_lasted(DELETE_ERROR_GRACE_PERIOD));
                    if status.to_lowercase().starts_with("error") && !is_deleting {
                        let failure = self.failure(kind, &object);
                        let message = format!("deletion failed: {}", failure.message);
                        return Err(Failure::unknown_outcome(FailureClass::Transient, message));
                    }
                }
                Err(failure) if failure.class == FailureClass::Permanent => return Err(failure),
                Err(_) => {}
            }
            poller.pause().await;
        }
    }
}

/// Waits while Nova lists the server as still building or still being deleted, as selected by
/// `transition`. Polling that list is much cheaper than reading the server. Returns immediately for
/// objects other than servers.
async fn wait_while_in(
    call: &Call<'_>,
    kind: &dyn ResourceType,
    id: &str,
    transition: Transition,
    poller: &mut Poller<'_>,
) {
    let (cloud, collection) = (&call.cloud, &kind.descriptor().collection);
    let since = Instant::now();
    while since.elapsed() < MAX_TIME_WITHOUT_READ
        && cloud.is_in_transition(collection, id, transition).await
    {
        poller.pause().await;
    }
}

/// Reads an object, treating deleted and soft-deleted servers as absent.
pub(crate) async fn read_live(
    call: &Call<'_>,
    kind: &dyn ResourceType,
    id: &str,
) -> Result<Option<Value>, Failure> {
    Ok(kind.read(call, id).await?.filter(is_live))
}

/// Returns `false` for an object that the service still reports after its deletion.
pub(crate) fn is_live(object: &Value) -> bool {
    object["status"] != "DELETED" && object["status"] != "SOFT_DELETED"
}

/// Force-deletes a soft-deleted server. Until then the server holds its ports and volumes, which
/// blocks the deletion of its networks and volumes.
async fn force_delete(call: &Call<'_>, kind: &dyn ResourceType, id: &str) -> Result<(), Failure> {
    let collection = kind.descriptor().collection;
    let path = format!("{}/action", collection.object_path(id));
    let body = json!({ "forceDelete": null });
    let request = ServiceRequest::post(collection.service, path, &body);
    call.cloud
        .execute(call.ctx, request)
        .await?
        .into_optional_body()
        .map(drop)
}

/// Polls until the object satisfies `condition`, and returns the object.
pub(crate) async fn poll_until(
    call: &Call<'_>,
    kind: &dyn ResourceType,
    id: &str,
    condition: impl Fn(&Value) -> bool,
) -> Result<Value, Failure> {
    let mut poller = Poller::begin(call.ctx);
    loop {
        match read_live(call, kind, id).await {
            Ok(Some(object)) if condition(&object) => return Ok(object),
            Ok(None) => {
                let message = format!("{id} was deleted while it was being changed");
                return Err(Failure::unknown_outcome(FailureClass::Transient, message));
            }
            Err(failure) if failure.class == FailureClass::Permanent => return Err(failure),
            Ok(Some(_)) | Err(_) => poller.pause().await,
        }
    }
}
