//! Determines the outcome of a provider call after the engine that made the call has died.
//!
//! The plugin runs under a separate supervisor process, which survives the engine and stores the
//! response on disk. Without that response, an object belongs to a create only if it was recorded
//! as absent before the call, or carries the call's token. A matching name or matching arguments
//! prove nothing.

use anneal_provider_core::lost_create::{LostCreateConsent, LostCreateFinding};
use anneal_provider_core::{CallContext, Failure, FailureClass, Values};

use super::evidence::{Evidence, was_absent};
use super::recovery::Method;
use super::result::NO_STATE_RETURNED;
use super::{ExistingObject, Resource};
use crate::call_error::CallError;
use crate::client::Outcome;
use crate::diagnostics::error_summary;
use crate::plan::storable;
use crate::provision;
use crate::stored::Interruption;
use crate::value::{Value, null};
use crate::wire::ApplyResourceChangeResponse;

const NO_RECORD: &str =
    "the host or cluster that started the create is gone, so the outcome is unknown";
const MAY_BE_CANCELLED: &str =
    "the create failed or was cancelled without returning an object, so the outcome is unknown";

impl Resource<'_> {
    /// Recovers the result of a create whose response was lost. Returns the created object, or
    /// `None` if no object was created. `wanted` holds the requested properties, if known.
    ///
    /// # Errors
    ///
    /// Returns an error if the outcome cannot be determined or a provider call fails.
    pub(crate) async fn lost_create(
        &self,
        ctx: &CallContext,
        wanted: Option<&Values>,
    ) -> Result<Option<ExistingObject>, Failure> {
        let outcome = self.session.client.wait_for_outcome(&ctx.idempotency_key);
        // Retries share their key. On any host but the one that made the last attempt, a record of
        // a call without effect may therefore be about an earlier attempt.
        let reason = match outcome.await.map_err(|error| self.call_failure(&error))? {
            Outcome::Answered(Ok(response)) => {
                let has_failed = error_summary(&response.diagnostics).is_some();
                match self.created_object(ctx, wanted, &response).await? {
                    Some(object) if has_failed => {
                        return self.after_failed_create(ctx, wanted, object).await;
                    }
                    Some(object) => return Ok(Some(object)),
                    None => {}
                }
                if !has_failed {
                    // After a reported success, a missing object may only not be visible yet.
                    let found = self.settle(ctx, wanted, NO_STATE_RETURNED).await?;
                    let held = || self.held(ctx, NO_STATE_RETURNED);
                    return found.map(Some).ok_or_else(held);
                }
                if !ctx.host_bound {
                    NO_RECORD.to_owned()
                } else if self.may_have_been_cancelled(ctx).await? {
                    MAY_BE_CANCELLED.to_owned()
                } else {
                    return Ok(None);
                }
            }
            Outcome::Answered(Err(CallError::Gone { begun: false, .. }))
            | Outcome::Unknown
            | Outcome::Runs => {
                if ctx.host_bound {
                    return Ok(None);
                }
                NO_RECORD.to_owned()
            }
            Outcome::Answered(Err(error)) => error.to_string(),
        };
        if super::repeatable::is_repeatable(&ctx.config) {
            return self.repeat_create(ctx, wanted).await;
        }
        self.settle(ctx, wanted, &reason).await
    }

    /// Returns the object in the create's response, if this host has stored a response with one.
    pub(crate) async fn recorded_create(
        &self,
        ctx: &CallContext,
        wanted: Option<&Values>,
    ) -> Result<Option<ExistingObject>, Failure> {
        match self.wait_for_lost_call(&ctx.idempotency_key).await? {
            Some(response) => self.created_object(ctx, wanted, &response).await,
            None => Ok(None),
        }
    }

    /// Returns the object in the `response` to a create, or `None` if the response has no state.
    pub(super) async fn created_object(
        &self,
        ctx: &CallContext,
        wanted: Option<&Values>,
        response: &ApplyResourceChangeResponse,
    ) -> Result<Option<ExistingObject>, Failure> {
        let state = self.read_wire(response.new_state.as_ref())?;
        if state.is_null() {
            return Ok(None);
        }
        let has_failed = error_summary(&response.diagnostics).is_some();
        let config = wanted.and_then(|wanted| self.config(wanted, &[]).ok());
        let state = self.without_token(state, config.as_ref().unwrap_or(null()));
        let config = config.filter(|_| !has_failed);
        // The provider's result must be checked against the plan, but the plan was lost with the
        // engine. Request the plan again. The plugin protocol requires the same input to produce
        // the same plan.
        let planned = match &config {
            Some(config) => self.plan(None, config.clone()).await.ok(),
            None => None,
        };
        let fault = self.inconsistency(planned.as_ref(), &state, response);
        let guarded = config.as_ref().zip(fault.as_ref());
        Ok(Some(ExistingObject {
            state: storable(&self.schema.block, &state),
            unconfirmed: None,
            unfinished_update: None,
            guard: guarded.map(|(config, fault)| self.replace_guard(config, fault)),
            files: Vec::new(),
            private: response.private.clone(),
            identity: response.new_identity.clone(),
            is_tainted: has_failed || fault.is_some(),
            key: ctx.idempotency_key.clone(),
        }))
    }

    /// Returns the `object` that a failed create has returned, or `None` if the create is to be
    /// repeated. The failure may be a cancellation, because the call's lease had ended.
    async fn after_failed_create(
        &self,
        ctx: &CallContext,
        wanted: Option<&Values>,
        object: ExistingObject,
    ) -> Result<Option<ExistingObject>, Failure> {
        let Some(wanted) = wanted.filter(|_| self.consent() == LostCreateConsent::Replace) else {
            return Ok(Some(object));
        };
        let config = self.config(wanted, &[])?;
        match self.method_after_create(&config).await {
            Ok(Method::Repeat) => {
                ctx.report_lost_create(LostCreateFinding::Repeatable);
                return Ok(None);
            }
            Ok(Method::Lookup | Method::ComposedId(_) | Method::Tag(_))
                if was_absent(ctx) && self.replacement_obstacle(&config).is_none() =>
            {
                ctx.report_lost_create(LostCreateFinding::Created);
            }
            // The response holds the only copy of the id, so report the object in any case.
            Ok(_) | Err(_) => {}
        }
        Ok(Some(object))
    }

    /// Returns whether the supervisor has stopped the create, which can then fail without a state
    /// although its request has had an effect. Any other failure is the provider's own, and an object
    /// that a search finds after it may be someone else's.
    async fn may_have_been_cancelled(&self, ctx: &CallContext) -> Result<bool, Failure> {
        // A create keeps its lease if its consent drops to `TokenOnly` after the call has started.
        if self.consent() == LostCreateConsent::None {
            return Ok(false);
        }
        self.was_stopped(&ctx.idempotency_key).await
    }

    /// Settles a create without a usable response by looking its object up. `reason` says why the
    /// response is unusable.
    async fn settle(
        &self,
        ctx: &CallContext,
        wanted: Option<&Values>,
        reason: &str,
    ) -> Result<Option<ExistingObject>, Failure> {
        let Some(wanted) = wanted else {
            return Err(self.held(ctx, reason));
        };
        let config = self.config(wanted, &[])?;
        let name = |object: &ExistingObject| {
            let id = self.candidate_id(&object.state);
            format!("the object {}", id.unwrap_or("with this name"))
        };
        let (detail, candidates) = match self.evidence(ctx, &config).await? {
            Evidence::Absent => return Ok(None),
            Evidence::CreateAgain(finding) => {
                ctx.report_lost_create(finding);
                return Ok(None);
            }
            Evidence::Created(object) => match self.replacement_obstacle(&config) {
                Some(obstacle) if self.consent() == LostCreateConsent::Replace => {
                    let detail = format!("the create made {}, but {obstacle}", name(&object));
                    (detail, vec![object])
                }
                _ => return self.unfinished(ctx, object, &config).await.map(Some),
            },
            Evidence::Namesake(object) => {
                let name = name(&object);
                let detail = format!("{name} exists, but may have existed before the create");
                (detail, vec![object])
            }
            Evidence::Several(objects) => {
                let detail = format!("{} objects carry the create's token", objects.len());
                (detail, objects)
            }
            Evidence::None(detail) => (detail, Vec::new()),
        };
        self.suggest_candidates(ctx, &config, &candidates).await;
        Err(self.held(ctx, &format!("{reason}; {detail}")))
    }

    /// Taints the object that the create of `config` has made. The provider may have been stopped
    /// between the steps of the create, and nothing that a read returns would show that.
    async fn unfinished(
        &self,
        ctx: &CallContext,
        found: ExistingObject,
        config: &Value,
    ) -> Result<ExistingObject, Failure> {
        let mut object = match self.with_planned_options(&found, config).await {
            Ok(object) => object,
            // Without consent, only a plan that a person has seen deletes the object.
            Err(_) if self.consent() == LostCreateConsent::None => found,
            Err(failure) => return Err(failure),
        };
        let cause = Interruption::InCall.cause();
        object.is_tainted = true;
        object.guard = self.is_hcl.then(|| provision::until_replaced(cause));
        ctx.report_lost_create(LostCreateFinding::Created);
        Ok(object)
    }

    /// Returns the failure that puts the create on hold.
    fn held(&self, ctx: &CallContext, reason: &str) -> Failure {
        Failure::cannot_tell(format!(
            "{}: {reason}. To decide, run `anneal stack resolve {}`",
            self.provider(),
            ctx.stack
        ))
    }

    /// Returns the realm (region, project or account) targeted by an earlier call whose result was
    /// lost. `key` is the call's idempotency key.
    ///
    /// Waits for the call to finish first. Returns `None` if this host did not record the realm.
    pub(crate) async fn lost_realm(&self, key: &str) -> Result<Option<String>, Failure> {
        self.wait_for_lost_call(key).await?;
        let realm = self.session.client.realm_of(key).await;
        realm.map_err(|error| self.call_failure(&error))
    }

    /// Finds an object for which only the id is stored. Returns `None` if the object does not
    /// exist.
    ///
    /// If an engine reports a result too late, after its assignment has ended, the cluster stores
    /// only the id from that result.
    pub(crate) async fn find_reported(&self, id: &str) -> Result<Option<ExistingObject>, Failure> {
        let cannot_tell = |reason: &str| {
            let message = format!("{}: {reason}", self.provider());
            Failure::cannot_tell(message)
        };
        if id.is_empty() {
            return Err(cannot_tell("the object has no id to search by"));
        }
        let found = self.find(id, None).await;
        found.map_err(|failure| match failure.class {
            FailureClass::Permanent => cannot_tell(&format!(
                "the search by id {id} failed: {}",
                failure.message
            )),
            _ => failure,
        })
    }

    /// A plugin call keeps running even if the engine that started it dies. Waits for the call with
    /// the idempotency key `key` to finish, and returns its response if this host has stored the
    /// response.
    pub(crate) async fn wait_for_lost_call(
        &self,
        key: &str,
    ) -> Result<Option<ApplyResourceChangeResponse>, Failure> {
        let ended = self.session.client.wait_for_outcome(key).await;
        Ok(match ended.map_err(|error| self.call_failure(&error))? {
            Outcome::Answered(response) => response.ok(),
            Outcome::Unknown | Outcome::Runs => None,
        })
    }
}
