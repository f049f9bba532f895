//! Refreshes and plans an object after an update that failed, or whose engine died.
//!
//! The update may or may not have taken effect, so the object can have two candidate states. See
//! `plan/unconfirmed.rs`.

use anneal_provider_core::{CallContext, Failure, FailureClass, Values};

use super::guard::UPDATE_FAILED;
use super::unfinished_update::cannot_repeat;
use super::{ExistingObject, Resource, ResourcePlan};
use crate::diagnostics::error_summary;
use crate::plan::{FailedUpdate, prior_for_retry, still_unconfirmed};
use crate::stored::StoredObject;
use crate::value::{Value, ValueExt as _, null};
use crate::wire::ApplyResourceChangeResponse;

impl ExistingObject {
    /// Returns the two states that the object may have after a failed update, as `[state if the
    /// update had no effect, state if it succeeded]`. Returns `None` if the state is certain.
    pub(super) fn both_states(&self) -> Option<[&Value; 2]> {
        Some([&self.state, self.unconfirmed.as_ref()?])
    }
}

impl Resource<'_> {
    /// Refreshes an object. Returns `None` if the object no longer exists.
    pub(crate) async fn refresh(
        &self,
        known: &ExistingObject,
    ) -> Result<Option<ExistingObject>, Failure> {
        let found = self.read(known, &known.state).await?;
        let Some(before) = known.both_states() else {
            return Ok(found);
        };
        Ok(match (found, self.read(known, before[1]).await?) {
            (Some(found), Some(other)) => Some(ExistingObject {
                unconfirmed: still_unconfirmed(before, [&found.state, &other.state]),
                ..found
            }),
            // Use whichever read found the object, if any. The failed update may have changed an
            // attribute that locates the object, such as its name. Only one of the two candidate
            // states then leads to the object.
            (found, other) => found.or(other),
        })
    }

    /// Plans the change from the object's current state to `config`. If a failed update may or may
    /// not have applied some values, the plan writes those values again.
    pub(crate) async fn plan(
        &self,
        object: Option<&ExistingObject>,
        config: Value,
    ) -> Result<ResourcePlan, Failure> {
        let Some(object) = object else {
            return self.plan_from(null(), None, config).await;
        };
        let planned = self.plan_from(&object.state, Some(object), config).await?;
        let Some(unconfirmed) = &object.unconfirmed else {
            return Ok(planned);
        };
        let prior = prior_for_retry(&self.state_type, &object.state, unconfirmed, &planned.state);
        if prior.is_same(&object.state) || !planned.requires_replace.is_empty() {
            return Ok(planned);
        }
        let config = planned.config.clone();
        let retry = self.plan_from(&prior, Some(object), config).await?;
        // The `retry` plan repeats the writes that the failed update may have missed. Use that plan
        // unless it requires a replacement, which mere uncertainty does not justify.
        Ok(if retry.requires_replace.is_empty() {
            retry
        } else {
            planned
        })
    }

    /// Recovers the result of an update after the engine died during the call.
    ///
    /// The plugin ended the update and produced `response`. This method merges that response into
    /// the stored object, because the response may hold the only copy of a new id or a generated
    /// secret.
    ///
    /// # Errors
    ///
    /// Returns the update's own failure, with the object, if that failure would have ended the apply.
    pub(crate) async fn after_lost_update(
        &self,
        ctx: &CallContext,
        stored: &StoredObject,
        wanted: Option<&Values>,
        response: &ApplyResourceChangeResponse,
    ) -> Result<ExistingObject, Failure> {
        let key = &ctx.idempotency_key;
        let error = error_summary(&response.diagnostics);
        // Retries share their key, so another host's error may be that of an earlier attempt.
        let is_interrupted = error.is_some() && (!ctx.host_bound || self.was_stopped(key).await?);
        let mut object = self.merge_response(stored, key, wanted, response).await?;
        let Some(error) = error else {
            return Ok(object);
        };
        object
            .unfinished_update
            .clone_from(&stored.unfinished_update);
        if is_interrupted {
            return Ok(object);
        }
        let was_repeat = (object.unfinished_update.take()).is_some_and(|it| it.repeats > 0);
        // A template retries a failed update, starting from a read.
        if !(self.is_hcl || was_repeat) {
            return Ok(object);
        }
        let left = self.to_object(&object)?;
        let message = format!("{}: {error}", self.provider());
        Err(if was_repeat {
            cannot_repeat(left, &message)
        } else {
            Failure::left_behind(FailureClass::Transient, left, message).without_retry()
        })
    }

    pub(super) async fn was_stopped(&self, key: &str) -> Result<bool, Failure> {
        let was_stopped = self.session.client.was_stopped(key).await;
        was_stopped.map_err(|error| self.call_failure(&error))
    }

    async fn merge_response(
        &self,
        stored: &StoredObject,
        key: &str,
        wanted: Option<&Values>,
        response: &ApplyResourceChangeResponse,
    ) -> Result<ExistingObject, Failure> {
        let before = self.load_stored(stored).await?;
        let state = self.read_wire(response.new_state.as_ref()).ok();
        // If the provider's schema version has changed since the object was stored, the interrupted
        // update may have used either version. Its response cannot be decoded reliably, so ignore
        // the response.
        let is_same_schema = stored.schema_version == self.schema.version;
        let Some(returned) = state.filter(|it| is_same_schema && !it.is_null()) else {
            return Ok(before);
        };
        let has_failed =
            error_summary(&response.diagnostics).is_some() || !returned.is_wholly_known();
        let config = wanted.and_then(|wanted| self.config(wanted, &[]).ok());
        let config = config.filter(|_| has_failed);
        let (state, unconfirmed) = if has_failed {
            let update = FailedUpdate {
                prior: &before.state,
                planned: None,
                returned: &returned,
                earlier: before.both_states(),
            };
            update.split(&self.schema.block)
        } else {
            (returned, None)
        };
        Ok(ExistingObject {
            state,
            unconfirmed,
            unfinished_update: None,
            guard: config.map(|config| self.replace_guard(&config, UPDATE_FAILED)),
            files: before.files,
            private: response.private.clone(),
            identity: response.new_identity.clone().or(before.identity),
            is_tainted: before.is_tainted,
            key: key.to_owned(),
        })
    }
}
