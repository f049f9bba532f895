//! Waiting for an object to be ready, or gone. Whoever waits holds no place among the engine's calls, and no connection: all that
//! wait for objects of one collection look by one listing.

use std::time::Duration;

use anneal_provider::{Failure, FailureClass};
use serde_json::{Value, json};

use crate::cloud::exchange::Ask;
use crate::cloud::waiting::Waiting;
use crate::object::row::id;
use crate::object::{Call, ResourceType};

/// How an object of some type says how far it is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Status {
    /// Where it stands: `status`.
    pub(crate) field: &'static str,
    /// Words for "ready".
    pub(crate) ready: &'static [&'static str],
    /// Words for "this will be nothing any more".
    pub(crate) failed: &'static [&'static str],
    /// Its deletion takes a while.
    pub(crate) lingers: bool,
}

/// How long a failed object may look as if nobody were deleting it.
const STILL_GOING: Duration = Duration::from_secs(30);

/// How far an object is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    Ready,
    Failed,
    OnItsWay,
}

impl Status {
    /// How far the object is.
    pub(crate) fn of(&self, object: &Value) -> Stage {
        let word = object[self.field].as_str().unwrap_or_default();
        if self.ready.contains(&word) {
            Stage::Ready
        } else if self.failed.contains(&word) {
            Stage::Failed
        } else {
            Stage::OnItsWay
        }
    }

    /// The object once it is ready.
    pub(crate) async fn ready(
        &self,
        call: &Call<'_>,
        kind: &dyn ResourceType,
        object: Value,
    ) -> Result<Value, Failure> {
        let mut object = object;
        let mut waiting = Waiting::begin(call.ctx);
        loop {
            match self.of(&object) {
                Stage::Ready => return Ok(object),
                Stage::Failed => return Err(self.failure(kind, &object)),
                Stage::OnItsWay => waiting.a_while().await,
            }
            let id = id(&object)?.to_owned();
            object = match look(call, kind, &id).await {
                Ok(Some(object)) => object,
                Ok(None) => {
                    let message = format!("{id} was deleted while it was being made");
                    return Err(Failure::nothing_done(FailureClass::Transient, message));
                }
                // A service that does not answer for a moment has made the object all the same.
                Err(failure) if failure.class != FailureClass::Permanent => object,
                Err(failure) => return Err(failure),
            };
        }
    }

    fn failure(&self, kind: &dyn ResourceType, object: &Value) -> Failure {
        let word = object[self.field].as_str().unwrap_or_default();
        let fault = kind.fault(object);
        let message = if fault.is_empty() {
            format!("its status is {word}")
        } else {
            format!("its status is {word}: {fault}")
        };
        Failure::nothing_done(FailureClass::Transient, message)
    }

    /// Returns when the object is gone.
    pub(crate) async fn gone(
        &self,
        call: &Call<'_>,
        kind: &dyn ResourceType,
        id: &str,
    ) -> Result<(), Failure> {
        if !self.lingers {
            return Ok(());
        }
        let mut waiting = Waiting::begin(call.ctx);
        let mut is_cleared = false;
        let mut was_detaching = false;
        loop {
            match kind.look(call, id).await {
                Ok(None) => return Ok(()),
                Ok(Some(object)) => {
                    let word = object[self.field].as_str().unwrap_or_default();
                    if word == "DELETED" {
                        return Ok(());
                    }
                    if word == "SOFT_DELETED" && !is_cleared {
                        clear(call, kind, id).await?;
                        is_cleared = true;
                    }
                    if was_detaching && word == "in-use" {
                        let message = "the server has not let go of it";
                        return Err(Failure::no_verdict(FailureClass::Transient, message));
                    }
                    was_detaching |= word == "detaching";
                    // A server in ERROR stays so until it is gone.
                    let is_going = object["OS-EXT-STS:task_state"] == "deleting"
                        || (word == "ERROR" && !waiting.has_lasted(STILL_GOING));
                    if word.to_lowercase().starts_with("error") && !is_going {
                        let failure = self.failure(kind, &object);
                        let message = format!("it can't be deleted: {}", failure.message);
                        return Err(Failure::no_verdict(FailureClass::Transient, message));
                    }
                }
                Err(failure) if failure.class == FailureClass::Permanent => return Err(failure),
                Err(_) => {}
            }
            waiting.a_while().await;
        }
    }
}

/// The object as it is now. What was deleted is gone, also where Nova keeps it for a while in case somebody wants it back.
pub(crate) async fn look(
    call: &Call<'_>,
    kind: &dyn ResourceType,
    id: &str,
) -> Result<Option<Value>, Failure> {
    let is_there =
        |object: &Value| object["status"] != "DELETED" && object["status"] != "SOFT_DELETED";
    Ok(kind.look(call, id).await?.filter(is_there))
}

/// Ends what Nova keeps of a deleted server: its ports and volumes are its own until then, and what they are on can't go.
async fn clear(call: &Call<'_>, kind: &dyn ResourceType, id: &str) -> Result<(), Failure> {
    let collection = kind.object().collection;
    let path = format!("{}/action", collection.of(id));
    let body = json!({ "forceDelete": null });
    let ask = Ask::post(collection.service, path, &body);
    call.cloud.ask(call.ctx, ask).await?.found().map(drop)
}

/// An object once it is so.
pub(crate) async fn until(
    call: &Call<'_>,
    kind: &dyn ResourceType,
    id: &str,
    is_so: impl Fn(&Value) -> bool,
) -> Result<Value, Failure> {
    let mut waiting = Waiting::begin(call.ctx);
    loop {
        match look(call, kind, id).await {
            Ok(Some(object)) if is_so(&object) => return Ok(object),
            Ok(None) => {
                let message = format!("{id} was deleted while it was being changed");
                return Err(Failure::no_verdict(FailureClass::Transient, message));
            }
            Err(failure) if failure.class == FailureClass::Permanent => return Err(failure),
            Ok(Some(_)) | Err(_) => waiting.a_while().await,
        }
    }
}
