//! Orders the requests of an update, and handles updates that apply only some changes, or none.

use std::collections::BTreeSet;

use anneal_provider_core::{
    ActionKind, Aim, Applied, Failure, FailureClass, FailureEffect, Prior, Values,
};
use serde_json::Value;

use super::{Flow, needs_replace, top_level_name};
use crate::object::descriptor::id;
use crate::object::status::{Stage, read_live};
use crate::object::{ObjectRecord, UpdateOutcome};
use crate::ownership::require_not_imported;

/// The properties that a rebuild applies.
const REBUILT: [&str; 2] = ["image", "user_data"];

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
        let mut changed = changed.clone();
        if let Some(earlier) = &before.unrebuilt
            && !before.may_be_rebuilt
            && call
                .ctx
                .progress
                .as_ref()
                .is_some_and(|progress| progress.is_rollback())
        {
            let differing = earlier.changed(call.schema, properties);
            changed.retain(|name| {
                !REBUILT.contains(&name.as_str())
                    || before.half_applied.contains(name)
                    || differing
                        .iter()
                        .any(|path| path.top() == Some(name.as_str()))
            });
        }
        let changed = &changed;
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
        let is_rebuilt = kind.rebuild(call, object, properties, changed).await?;
        if is_rebuilt {
            let Some(rebuilt) = read_live(call, kind, id(object)?).await? else {
                return Ok(Applied::Gone);
            };
            let rebuilt = self.wait_ready(rebuilt).await?;
            // Keep the annotations that the follow-up requests have added.
            for (field, value) in rebuilt.as_object().into_iter().flatten() {
                current[field] = value.clone();
            }
        }
        let mut record = self.build_record(&current, properties, Some(before));
        let affects_disk =
            |names: &BTreeSet<String>| REBUILT.iter().any(|name| names.contains(*name));
        if !(is_rebuilt || before.may_be_rebuilt || affects_disk(&before.half_applied)) {
            let earlier = affects_disk(changed).then(|| before.made_of.clone());
            record.unrebuilt = earlier.or_else(|| before.unrebuilt.clone());
        }
        let state = self.build_result_with(&current, record).await?;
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
            let mut modified = changed.clone();
            modified.retain(|name| self.may_differ(name, [before, &after], &record));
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

    /// Records what an update with an unknown outcome has modified, so that a rollback undoes it.
    pub(super) fn record_interrupted_update(
        &self,
        prior: Prior<'_>,
        aim: Aim<'_>,
        object: &Value,
        record: &mut ObjectRecord,
    ) {
        if aim.action == ActionKind::Update
            && record.whole
            && let Some(properties) = aim.properties
            && let Some(before) = prior.attributes.and_then(|stored| stored.get("show"))
        {
            let changed = record.changed(self.call.schema, properties);
            for name in changed.iter().map(top_level_name) {
                // `before` may be old, and undoing an operator's rebuild would erase the server.
                if self.is_hidden(object, &name) {
                    record.may_be_rebuilt |= self.may_differ(&name, [before, object], record);
                } else if self.may_differ(&name, [before, object], record) {
                    record.half_applied.insert(name);
                    record.imported = false;
                }
            }
        }
    }

    /// Returns whether a property may have changed between two `reads` of an object.
    fn may_differ(&self, name: &str, reads: [&Value; 2], record: &ObjectRecord) -> bool {
        let [before, after] = reads.map(|object| {
            let observed = self.kind.observed_value(object, name);
            (
                observed.or_else(|| object.get(name).cloned()),
                self.kind.watched_value(object, name, &record.own),
            )
        });
        // A read omits a server's tags, which are safe to set again.
        before != after || (name == "tags" && after.0.is_none())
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
