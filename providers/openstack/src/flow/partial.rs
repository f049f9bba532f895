//! Orders the requests of an update, and handles updates that apply only some changes, or none.

use std::collections::BTreeSet;

use anneal_provider_core::{Applied, Failure, FailureClass, FailureEffect, Prior, Values};
use serde_json::Value;

use super::{Flow, needs_replace};
use crate::object::descriptor::id;
use crate::object::status::{Stage, read_live};
use crate::object::{ObjectRecord, UpdateOutcome};
use crate::ownership::require_not_imported;

impl Flow<'_> {
    /// Applies the `changed` properties. A rebuild erases data, so it follows every other request
    /// that could fail.
    pub(super) async fn write(
        &self,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        before: &ObjectRecord,
    ) -> Result<Applied, Failure> {
        let (call, kind) = (&self.call, self.kind);
        let mut current = object.clone();
        if !changed.is_empty() {
            if let UpdateOutcome::NeedsReplace(because) =
                kind.change(call, object, properties, changed).await?
            {
                return Ok(needs_replace(because));
            }
            current = match read_live(call, kind, id(object)?).await? {
                Some(object) => object,
                None => return Ok(Applied::Gone),
            };
        }
        let mut current = self
            .finish(current, properties, changed, Some(before))
            .await?;
        if kind.rebuild(call, object, properties, changed).await? {
            let Some(rebuilt) = read_live(call, kind, id(object)?).await? else {
                return Ok(Applied::Gone);
            };
            let rebuilt = self.wait_ready(rebuilt).await?;
            // Keep the annotations that the follow-up requests have added.
            for (field, value) in rebuilt.as_object().into_iter().flatten() {
                current[field] = value.clone();
            }
        }
        let state = self
            .build_result(&current, properties, Some(before))
            .await?;
        Ok(Applied::Done(state))
    }

    /// Corrects a `failure` that describes only the last of an update's requests. If earlier
    /// requests have modified the object, a rollback has something to undo.
    pub(super) async fn failure_of_update(
        &self,
        before: &Value,
        mut record: ObjectRecord,
        changed: &BTreeSet<String>,
        failure: Failure,
    ) -> Failure {
        if failure.verdict != FailureEffect::NothingDone
            || failure.is_pending()
            || changed.is_empty()
            || !record.whole
        {
            return failure;
        }
        let effect = async {
            let Some(after) = read_live(&self.call, self.kind, id(before)?).await? else {
                return Ok(FailureEffect::Unknown);
            };
            let values = |object: &Value, name: &str| {
                (
                    self.kind
                        .observed_value(object, name)
                        .or_else(|| object.get(name).cloned()),
                    self.kind.watched_value(object, name, &record.own),
                )
            };
            let mut modified = changed.clone();
            modified.retain(|name| values(before, name) != values(&after, name));
            if modified.is_empty() {
                return Ok(FailureEffect::NothingDone);
            }
            record.half_applied.extend(modified);
            record.imported = false;
            let state = self.build_result_with(&after, record).await?;
            Ok::<_, Failure>(FailureEffect::LeftBehind(Box::new(state)))
        };
        let verdict = match failure.class {
            FailureClass::Aborted => FailureEffect::Unknown,
            _ => effect.await.unwrap_or(FailureEffect::Unknown),
        };
        Failure { verdict, ..failure }
    }

    /// Like [`Self::update`], for a stack that is being suspended or resumed. Unless a property has
    /// changed too, repairs no drift and keeps the attributes, on which other resources depend.
    pub(crate) async fn update_for_suspension(
        &self,
        prior: Prior<'_>,
        properties: &Values,
    ) -> Result<Applied, Failure> {
        if let Some(record) = ObjectRecord::from_bytes(prior.private)
            && record.whole
            && !record.imported
            && record.half_applied.is_empty()
            && record.changed(self.call.schema, properties).is_empty()
            && let Some(physical_id) = prior.physical_id
            && let Some(object) = read_live(&self.call, self.kind, physical_id).await?
            && self.stage(&object) == Stage::Ready
        {
            require_not_imported(&self.call, self.descriptor(), (prior, properties), &object)?;
            let mut state = self.build_result_with(&object, record).await?;
            state
                .attributes
                .extend(prior.attributes.cloned().unwrap_or_default());
            return Ok(Applied::Done(state));
        }
        Box::pin(self.update(prior, properties)).await
    }
}
