//! Waiting for an object to be ready, or gone. Whoever waits holds no place among the engine's calls, and no connection: all that
//! wait for objects of one collection look by one listing.

use std::time::{Duration, Instant};

use anneal_provider::{BootTime, CallContext, Failure, FailureClass};
use serde_json::{Value, json};

use crate::exchange::Ask;
use crate::object::{Call, ResourceType};
use crate::row::id;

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

/// Between the first looks.
const SOON: Duration = Duration::from_millis(250);
/// Between later ones.
const LATER: Duration = Duration::from_secs(5);
/// The longer something has taken, the less it matters to see its end at once: a part of what passed so far.
const SHARE: u32 = 8;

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
                        || (word == "ERROR" && waiting.since.elapsed() < STILL_GOING);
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

/// A call that only waits, for as long as this lives.
pub(crate) struct Waiting<'a> {
    ctx: &'a CallContext,
    since: Instant,
    told: bool,
}

impl<'a> Waiting<'a> {
    pub(crate) fn begin(ctx: &'a CallContext) -> Self {
        let since = Instant::now();
        Self {
            ctx,
            since,
            told: false,
        }
    }

    pub(crate) fn has_lasted(&self, so_long: Duration) -> bool {
        self.since.elapsed() >= so_long
    }

    pub(crate) async fn a_while(&mut self) {
        if !self.told {
            self.told = true;
            self.ctx.report_waiting(true);
        }
        let pause = (self.since.elapsed() / SHARE).clamp(SOON, LATER);
        tokio::time::sleep(until_next_round(pause, BootTime::now())).await;
    }
}

/// The time until the next round in which all look that wait so long or nearly so: one listing answers them together, while looks
/// at single servers cost Nova, and Neutron behind it, much of what making them does.
fn until_next_round(pause: Duration, now: BootTime) -> Duration {
    let mut between = SOON;
    while between < pause {
        between *= 2;
    }
    let between_ms = u64::try_from(between.as_millis()).unwrap_or(u64::MAX);
    Duration::from_millis(between_ms - now.boot_ms % between_ms)
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if self.told {
            self.ctx.report_waiting(false);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_waits_about_as_long_looks_at_the_same_moment() {
        let next = |pause_ms, boot_ms| {
            let pause = Duration::from_millis(pause_ms);
            let wait = until_next_round(pause, BootTime { boot_ms });
            assert!(!wait.is_zero() && wait <= 2 * pause, "{wait:?}");
            BootTime { boot_ms }.after(wait).boot_ms
        };
        assert_eq!(next(1_100, 10_001), 12_000);
        assert_eq!(next(1_900, 11_999), 12_000);
        assert_eq!(next(250, 12_000), 12_250);
    }
}
