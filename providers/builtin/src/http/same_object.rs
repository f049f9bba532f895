//! Checks that a stored id still addresses the object that the resource manages.
//!
//! A service may give the id of a deleted object to another object, and two collections may use the
//! same ids. Neither case is certain enough to recreate the object, so both fail the call.

use serde_json::Value;

use super::exchange::ApiResponse;
use super::fields::{differences, instance_tags};
use super::spec::HttpSpec;
use super::{HttpProvider, drifted_fields, last_body, without_effect};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::failure::{Failure, FailureClass, FailureEffect};
use anneal_provider_core::request::{Prior, Values};

impl HttpSpec {
    /// Returns the pointers of the fields in which the service last returned an ownership tag.
    fn known_tags(&self, ctx: &CallContext, prior: Prior<'_>) -> Vec<String> {
        let create = self.create.as_ref();
        let sent = create.and_then(|create| create.body.as_ref().or(self.body.as_ref()));
        let mut pointers = sent.map(instance_tags).unwrap_or_default();
        pointers.retain(|pointer| {
            let tag = last_body(prior).pointer(pointer).and_then(Value::as_str);
            tag.is_some_and(|tag| ctx.is_of_this_cluster(tag) || ctx.is_of_predecessor(tag))
        });
        pointers
    }

    /// Fails if the ownership tag of the object `found` has changed to another owner's.
    pub(super) fn check_owner(
        &self,
        ctx: &CallContext,
        prior: Prior<'_>,
        found: &Value,
    ) -> Result<(), Failure> {
        let has_other_owner = |pointer: &&String| {
            let tag = found.pointer(pointer);
            let tag = tag.filter(|tag| Some(*tag) != last_body(prior).pointer(pointer));
            tag.and_then(Value::as_str).is_some_and(|tag| {
                !(tag.is_empty() || tag == ctx.instance_id || ctx.is_of_predecessor(tag))
            })
        };
        match self.known_tags(ctx, prior).iter().find(has_other_owner) {
            Some(pointer) if !self.adopt => Err(Failure::refused(format!(
                "the object's field {pointer} names another owner, so the object was left \
                 unchanged. If the object is this resource's, set the field to {}. Otherwise, \
                 remove the resource with `deletion_policy: retain`, or end its deletion with \
                 `anneal resource resolve --absent`",
                ctx.instance_id
            ))),
            _ => Ok(()),
        }
    }

    /// Returns whether the create and the requests by id both use other paths than in `previous`.
    fn has_other_collection(&self, previous: &Self) -> bool {
        let [before, after] = [previous, self].map(|spec| {
            let by_id = spec.addressing_action().filter(|later| later.needs_id())?;
            Some((&spec.create.as_ref()?.path, &by_id.path))
        });
        (before.zip(after))
            .is_some_and(|(before, after)| before.0 != after.0 && before.1 != after.1)
    }
}

/// Returns whether two responses agree on their common scalar fields, apart from links.
fn describe_same_object(old: &Value, new: &Value) -> bool {
    let mut fields = old.as_object().into_iter().flatten();
    fields.all(|(name, value)| match (value, &new[name]) {
        (Value::String(old), Value::String(new)) => old == new || old.contains('/'),
        (Value::Number(old), Value::Number(new)) => old == new,
        (Value::Object(_), new) => describe_same_object(value, new),
        _ => true,
    })
}

impl HttpProvider {
    /// Reads a tagged object before a write, and fails if the object has another owner.
    pub(super) async fn confirm_owner(
        &self,
        ctx: &CallContext,
        spec: &HttpSpec,
        prior: Prior<'_>,
    ) -> Result<(), Failure> {
        if spec.known_tags(ctx, prior).is_empty() {
            return Ok(());
        }
        let found = self.try_read(ctx, spec, prior).await?;
        found.map_or(Ok(()), |found| spec.check_owner(ctx, prior, &found.json()))
    }

    /// Fails if the new paths of `spec` may address another object. Such paths need no replacement,
    /// because they may only select a new version of the API.
    pub(super) async fn confirm_collection(
        &self,
        ctx: &CallContext,
        (previous, spec): (&HttpSpec, &HttpSpec),
        prior: Prior<'_>,
    ) -> Result<(), Failure> {
        if !spec.has_other_collection(previous) {
            return Ok(());
        }
        if spec.read.is_none() {
            return Err(Failure::refused(
                "the new paths may address another object, so nothing was changed; add a `read` \
                 request, with which Anneal can compare the objects",
            ));
        }
        // An update that finds no object at the new paths is held.
        let Some(new) = self.try_read(ctx, spec, prior).await? else {
            return Ok(());
        };
        let new = new.json();
        let is_same = match self.try_read(ctx, previous, prior).await? {
            Some(old) => describe_same_object(&old.json(), &new),
            None => (previous.desired())
                .is_none_or(|applied| differences(applied, &new, &[]).is_empty()),
        };
        if is_same {
            return Ok(());
        }
        Err(Failure::refused(
            "`read` shows a different object at the new paths, so nothing was changed. If the object \
             is the same, remove the resource with `deletion_policy: retain`, and import it. To \
             delete the old object and create a new one, apply with `--replace RESOURCE`",
        ))
    }

    /// Adds the new `headers` to the `failure` of a refused update, if they show the same object. A
    /// later read or delete would otherwise send a token that may have been revoked.
    pub(super) async fn keep_new_headers(
        &self,
        ctx: &CallContext,
        prior: Prior<'_>,
        properties: &Values,
        mut failure: Failure,
    ) -> Failure {
        let (Some(mut spec), Ok(new)) = (HttpSpec::from_prior(prior), HttpSpec::parse(properties))
        else {
            return failure;
        };
        if failure.verdict != FailureEffect::NothingDone
            || new.headers == spec.headers
            || new.url != spec.url
        {
            return failure;
        }
        spec.headers = new.headers;
        if let Ok(Some(found)) = self.try_read(ctx, &spec, prior).await
            && found.json().is_object()
            && drifted_fields(&spec, &found).is_empty()
            && describe_same_object(last_body(prior), &found.json())
        {
            if let Some(digests) = &mut spec.made_of {
                digests.record("headers", properties);
            }
            let object = spec.to_object(spec.id_or_url(prior.physical_id), None, prior.attributes);
            failure.verdict = FailureEffect::LeftBehind(Box::new(object));
        }
        failure
    }

    /// Returns `None` without a `read` request, or if the service rejects that request for good.
    async fn try_read(
        &self,
        ctx: &CallContext,
        spec: &HttpSpec,
        prior: Prior<'_>,
    ) -> Result<Option<ApiResponse>, Failure> {
        let Some(read) = &spec.read else {
            return Ok(None);
        };
        let sent = self.send(ctx, spec, read, prior.physical_id).await;
        let response = sent.map_err(without_effect)?;
        if read.expects(response.status) {
            return Ok(Some(response));
        }
        let failure = response.failure("read");
        if failure.class == FailureClass::Permanent {
            Ok(None)
        } else {
            Err(without_effect(failure))
        }
    }
}
