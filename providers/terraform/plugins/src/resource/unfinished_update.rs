//! Runs an update so that it can be repeated, and repeats an update that was interrupted.
//!
//! Only the provider's response proves that an update has finished. A cloud may show the new values
//! while a rollout is still running, or before the provider has restarted a resized server. The
//! object therefore carries an [`UnfinishedUpdate`] from before the call until that response. If the
//! call cannot be repeated, the update fails once, and the next apply starts from a read.

use std::collections::BTreeSet;

use anneal_provider_core::{
    Failure, FailureClass, FailureEffect, ObjectState, PlannedAction, PropertyPath,
};

use super::{ExistingObject, Resource, ResourcePlan};
use crate::plan::{differences, prior_for_retry, storable};
use crate::running::STOPPED;
use crate::schema::{Block, ID};
use crate::stored::{StoredObject, UnfinishedUpdate};
use crate::value::{Type, Value, ValueExt as _};

/// The number of repeats after which a crash of the plugin ends an update. Otherwise, every later
/// apply would repeat a call that always crashes.
const MAX_REPEATS: u32 = 3;

impl Resource<'_> {
    /// Returns the plan that repeats the object's unfinished update. `planned` starts from the read of
    /// `object`, and is returned unchanged if no update is unfinished or the object is to be replaced.
    pub(super) async fn plan_repeat(
        &self,
        object: &ExistingObject,
        planned: ResourcePlan,
    ) -> Result<ResourcePlan, Failure> {
        let Some(update) = &object.unfinished_update else {
            return Ok(planned);
        };
        if let PlannedAction::Replace { .. } = self.preview(Some(object), &planned) {
            return Ok(planned);
        }
        let reason = match self.plan_from_start(update, object, planned).await {
            Ok(repeat) => match self.preview(Some(object), &repeat) {
                PlannedAction::Create | PlannedAction::Update { .. } => return Ok(repeat),
                PlannedAction::Replace { .. } => "the provider now plans a replacement".to_owned(),
                PlannedAction::Nothing => "the provider now plans no change".to_owned(),
            },
            Err(failure) if self.is_stopping() => return Err(failure),
            Err(failure) => failure.message,
        };
        let mut left = self.to_object(object)?;
        mark(&mut left, None)?;
        Err(cannot_repeat(left, &reason))
    }

    async fn plan_from_start(
        &self,
        update: &UnfinishedUpdate,
        object: &ExistingObject,
        planned: ResourcePlan,
    ) -> Result<ResourcePlan, Failure> {
        if update.schema_version > self.schema.version {
            return Err(self.refused("a newer version of the provider began the update"));
        }
        let start = self.upgrade(update.schema_version, &update.prior_state);
        let start = start.await?;
        let states = [&planned.prior, &start, &planned.state];
        let prior = rewind(
            &self.schema.block,
            &self.state_type,
            &update.changed,
            states,
        );
        self.plan_from(&prior, Some(object), planned.config).await
    }

    /// Adds an unfinished update to the `action` of a preview, whose plan starts from the object's
    /// present values.
    pub(crate) fn preview_repeat(
        object: Option<&ExistingObject>,
        action: PlannedAction,
    ) -> PlannedAction {
        match (object.and_then(|it| it.unfinished_update.as_ref()), action) {
            (Some(update), PlannedAction::Nothing) => {
                let names = update.changed.iter();
                let changed = names.map(|name| PropertyPath::property(name));
                PlannedAction::Update {
                    changed: changed.collect(),
                }
            }
            (_, action) => action,
        }
    }

    /// Applies `planned` to `object`, which is the read of the stored object `known`.
    pub(super) async fn apply_update(
        &self,
        key: &str,
        known: &ExistingObject,
        object: &ExistingObject,
        planned: &ResourcePlan,
    ) -> Result<ObjectState, Failure> {
        let update = self.describe_update(object, planned)?;
        self.record(known, Some(&update)).await?;
        let response = self.apply(key, planned).await;
        let result =
            response.and_then(|response| self.apply_result(key, Some(object), planned, &response));
        let Err(failure) = result else {
            return result;
        };
        Err(match failure.verdict {
            FailureEffect::NothingDone => {
                // If this fails too, the next update only sends some values that it need not send.
                let _ = self.record(known, known.unfinished_update.as_ref()).await;
                failure
            }
            // A provider reports a stopped call like any other error.
            FailureEffect::LeftBehind(mut left) if self.is_stopping() => {
                mark(&mut left, Some(update))?;
                let message = format!("{STOPPED}: {}", failure.message);
                Failure::left_behind(FailureClass::Transient, *left, message)
            }
            FailureEffect::LeftBehind(left) if update.repeats > 0 => {
                cannot_repeat(*left, &failure.message)
            }
            FailureEffect::Unknown if update.repeats >= MAX_REPEATS && !self.is_stopping() => {
                let mut left = self.to_object(object)?;
                mark(&mut left, None)?;
                cannot_repeat(left, &failure.message)
            }
            _ => failure,
        })
    }

    fn describe_update(
        &self,
        object: &ExistingObject,
        planned: &ResourcePlan,
    ) -> Result<UnfinishedUpdate, Failure> {
        let block = &self.schema.block;
        let prior_state = storable(block, &planned.prior).to_state(&self.state_type);
        let differences = differences(block, &planned.prior, &planned.state);
        let changed = BTreeSet::from_iter(differences.iter().filter_map(|(path, ..)| path.top()));
        Ok(UnfinishedUpdate {
            schema_version: self.schema.version,
            prior_state: prior_state.map_err(|error| self.malformed(&error))?,
            changed: changed.into_iter().map(str::to_owned).collect(),
            repeats: (object.unfinished_update.as_ref()).map_or(0, |earlier| earlier.repeats + 1),
        })
    }

    /// Commits `known` together with `update`.
    async fn record(
        &self,
        known: &ExistingObject,
        update: Option<&UnfinishedUpdate>,
    ) -> Result<(), Failure> {
        let Some(ctx) = self.ctx else {
            return Ok(());
        };
        let mut object = self.to_object(known)?;
        mark(&mut object, update.cloned())?;
        ctx.record_state(&object).await
    }
}

fn mark(object: &mut ObjectState, update: Option<UnfinishedUpdate>) -> Result<(), Failure> {
    StoredObject::edit(object, |stored| stored.unfinished_update = update)
}

/// Ends an interrupted update. `left` must not record the update any more.
pub(super) fn cannot_repeat(left: ObjectState, reason: &str) -> Failure {
    let message = format!(
        "the update was interrupted, and could not be repeated: {reason}\nThe object may show its \
         new values although the update has not finished. Check the object, and apply again"
    );
    Failure::left_behind(FailureClass::Permanent, left, message).without_retry()
}

/// Returns the prior state for repeating an update of the attributes `changed`. The arguments are the
/// object as it was read, the state from which the update started, and the plan from that read.
///
/// Wherever the read already shows a planned value, the result has the value from the start. Other
/// arguments keep what was read, so that the repeat neither overlooks nor reverts an outside change.
/// So does the id, which the update may have changed.
fn rewind(block: &Block, of: &Type, changed: &[String], states: [&Value; 3]) -> Value {
    let [read, start, planned] = states;
    let mut earlier = read.entries().clone();
    for (name, value) in &mut earlier {
        let name: &str = name;
        let is_status = (block.attributes.get(name)).is_some_and(|it| it.is_read_only());
        if name != ID && (is_status || changed.iter().any(|it| it == name)) {
            *value = start.part(name).clone();
        }
    }
    prior_for_retry(of, read, &Value::object_like(of, earlier), planned)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;
    use crate::schema::Attribute;
    use crate::schema::examples::{block, text};

    /// Rewinds an update of `size` from "small", on an object that was "running" with the tag "a".
    fn rewound(read: Json, planned: Json) -> Json {
        let read_only = || Attribute {
            computed: true,
            optional: false,
            required: false,
            ..text()
        };
        let attributes = [
            ("id", read_only()),
            ("size", text()),
            ("status", read_only()),
            ("tag", text()),
        ];
        let schema = block(attributes, []);
        let start = json!({"id": "1", "size": "small", "status": "running", "tag": "a"});
        let states = [read, start, planned].map(|it| Value::from_json(&it).expect("a value"));
        let changed = ["size".to_owned()];
        rewind(&schema, &schema.implied_type(), &changed, states.each_ref()).to_json()
    }

    #[test]
    fn repeat_starts_from_the_old_values_but_keeps_a_new_id_and_an_ignored_change() {
        let read = json!({"id": "2", "size": "large", "status": "stopped", "tag": "b"});
        let prior = json!({"id": "2", "size": "small", "status": "running", "tag": "b"});
        assert_eq!(rewound(read.clone(), read), prior);
    }

    #[test]
    fn reverted_update_starts_from_the_value_that_was_read() {
        let with = |size| json!({"id": "1", "size": size, "status": "running", "tag": "a"});
        assert_eq!(rewound(with("large"), with("small")), with("large"));
    }
}
