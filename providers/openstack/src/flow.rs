//! The create, update, delete and read steps that all resource types share.
//!
//! **Lost creates.** OpenStack has no idempotency keys. The create request therefore writes an
//! ownership tag with the instance ID, and a probe finds the object by that tag (see `tag.rs`).
//!
//! **Drift.** Declared properties are compared with the values that the service reported right
//! after the last create or update. Values that a service adds or normalizes do not count as drift.

mod accept;
mod adopt;
mod duplicates;
mod import;
mod partial;
mod replace;

use std::collections::BTreeSet;

use anneal_provider_core::{
    ActionKind, Aim, Applied, Failure, FailureClass, FailureEffect, Found, ObjectState, Observed,
    OnChange, Prior, PropertyDifference, PropertyDigests, PropertyPath, Values,
};
use serde_json::Value;

use crate::cloud::listing::REFERENCE;
use crate::object::descriptor::{Conversion, TypeDescriptor, id, resolve_ids};
use crate::object::status::{Stage, read_live};
use crate::object::tag::TagLocation;
use crate::object::{Call, ObjectRecord, ResourceType, TYPE_DATA, restore, update_fields};
use crate::ownership::require_not_imported;

pub(crate) use import::{link_id, names_only};

/// Prefix of the fields that resource types add to an object's JSON for their own use. These fields
/// are omitted from the `show` attribute.
const ANNOTATION_PREFIX: &str = "anneal:";

/// Implements the provider operations on top of a [`ResourceType`].
pub(crate) struct Flow<'a> {
    pub(crate) call: Call<'a>,
    pub(crate) kind: &'a dyn ResourceType,
}

impl Flow<'_> {
    pub(crate) fn descriptor(&self) -> &TypeDescriptor {
        self.kind.descriptor()
    }

    /// Creates the object, waits until it is ready, and runs the type's follow-up requests.
    pub(crate) async fn create(&self, properties: &Values) -> Result<Applied, Failure> {
        let created = self.kind.create(&self.call, properties).await;
        let object = created.inspect_err(|_| self.call.cloud.name_cache.clear())?;
        let physical_id = id(&object)?.to_owned();
        self.call
            .cloud
            .cache_object(&self.descriptor().collection, &object);
        let type_data = object[TYPE_DATA].clone();
        let all: BTreeSet<String> = properties.keys().cloned().collect();
        let completion = async {
            let object = self.apply_declared_name(object, properties).await?;
            let object = self.finish(object, properties, &all, None).await?;
            self.build_result(&object, properties, None).await
        };
        completion
            .await
            .map(Applied::Done)
            .map_err(|failure| self.failure_after_create(&physical_id, type_data, failure))
    }

    /// Suspends or resumes the object to match the stack. An object that an operator suspended
    /// manually is not resumed.
    pub(crate) async fn sync_suspension(
        &self,
        applied: Applied,
        was_suspended: bool,
        suspend: bool,
    ) -> Result<Applied, Failure> {
        if let Applied::Done(object) = &applied
            && (was_suspended || suspend)
        {
            let was_suspended = self
                .kind
                .set_suspended(&self.call, &object.physical_id, suspend)
                .await;
            was_suspended
                .map_err(|failure| Failure::unknown_outcome(failure.class, failure.message))?;
        }
        Ok(applied)
    }

    /// Renames an object from its temporary generated name to its declared name.
    async fn apply_declared_name(
        &self,
        mut object: Value,
        properties: &Values,
    ) -> Result<Value, Failure> {
        let declared = properties.get("name").filter(|name| **name != "");
        let Some(name) = declared.filter(|_| self.descriptor().tag == TagLocation::Name) else {
            return Ok(object);
        };
        let name_only = BTreeSet::from(["name".to_owned()]);
        update_fields(self.kind, &self.call, &object, properties, &name_only)
            .await
            // Report every failure as `nothing_done`, even if the rename may have succeeded. The
            // actual outcome does not matter, because a retry can safely rename the object again by
            // its ID.
            .map_err(|failure| Failure::nothing_done(failure.class, failure.message))?;
        object["name"] = name.clone();
        Ok(object)
    }

    /// Adjusts a failure that occurred after the create request succeeded, so that Anneal does not
    /// lose track of the new object.
    ///
    /// The returned failure either includes the object's ID, or reports an unknown outcome. An
    /// unknown outcome makes Anneal search the cloud for the object before retrying.
    fn failure_after_create(
        &self,
        physical_id: &str,
        type_data: Value,
        failure: Failure,
    ) -> Failure {
        let retry_after = failure.retry_after;
        match (failure.class, &failure.verdict) {
            // The object may still become ready. Report an unknown outcome, so that Anneal probes
            // the cloud and finds the object before retrying.
            (FailureClass::Aborted, _) | (FailureClass::Transient, FailureEffect::Unknown) => {
                Failure::unknown_outcome(failure.class, failure.message).after(retry_after)
            }
            (class, _) => {
                let record = ObjectRecord {
                    own: type_data,
                    ..self.incomplete_record()
                };
                let object = ObjectState {
                    physical_id: physical_id.to_owned(),
                    private: record.to_bytes(),
                    ..ObjectState::default()
                };
                Failure::left_behind(class, object, failure.message).after(retry_after)
            }
        }
    }

    /// Returns digests of the provider settings that determine where the stack's objects are
    /// located. Secrets are excluded, because changing a password does not move an object.
    fn config_digests(&self) -> PropertyDigests {
        PropertyDigests::of(&crate::location::declared(&self.call.ctx.config))
    }

    /// Builds an `ObjectRecord` for an object whose creation never completed. The record says where
    /// the object is located, but lists no applied properties.
    fn incomplete_record(&self) -> ObjectRecord {
        ObjectRecord {
            place: self.call.cloud.place.clone(),
            asked: self.config_digests(),
            ..ObjectRecord::default()
        }
    }

    /// Fills in `record.own`, the data specific to the resource type, if a create was interrupted
    /// before saving that data. The data is derived from the declared properties in `wanted`, as if
    /// the create had run to completion.
    async fn with_type_data(
        &self,
        mut record: ObjectRecord,
        wanted: Option<&Values>,
    ) -> Result<ObjectRecord, Failure> {
        if let Some(wanted) = wanted
            && !record.whole
            && record.own.is_null()
        {
            record.own = self.kind.initial_type_data(&self.call, wanted).await?;
        }
        Ok(record)
    }

    /// Waits until the object is ready, runs the type's follow-up requests, and returns the
    /// resulting object.
    async fn finish(
        &self,
        object: Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        before: Option<&ObjectRecord>,
    ) -> Result<Value, Failure> {
        let mut object = self.wait_ready(object).await?;
        if let Some(completed) = self
            .kind
            .complete(&self.call, &object, properties, changed, before)
            .await?
        {
            object = self.wait_ready(completed).await?;
        }
        Ok(object)
    }

    async fn wait_ready(&self, object: Value) -> Result<Value, Failure> {
        match &self.descriptor().status {
            Some(status) => status.ready(&self.call, self.kind, object).await,
            None => Ok(object),
        }
    }

    async fn build_result(
        &self,
        object: &Value,
        properties: &Values,
        before: Option<&ObjectRecord>,
    ) -> Result<ObjectState, Failure> {
        let record = self.build_record(object, properties, before);
        self.build_result_with(object, record).await
    }

    /// Builds the record to persist for an object that matches `properties`.
    fn build_record(
        &self,
        object: &Value,
        properties: &Values,
        before: Option<&ObjectRecord>,
    ) -> ObjectRecord {
        let type_data = self.kind.type_data(object, properties, before);
        let seen = properties
            .keys()
            // Only properties that can be repaired in place are checked for drift. For example, a
            // server that moves to another availability zone must not be replaced.
            .filter(|name| self.is_updatable(name))
            .filter_map(|name| {
                Some((
                    name.clone(),
                    self.kind.watched_value(object, name, &type_data)?,
                ))
            });
        ObjectRecord {
            place: self.call.cloud.place.clone(),
            asked: self.config_digests(),
            whole: true,
            made_of: PropertyDigests::of(properties),
            seen: seen.collect(),
            own: type_data,
            restores: restore::performed(properties, before),
            ..ObjectRecord::default()
        }
    }

    async fn build_result_with(
        &self,
        object: &Value,
        record: ObjectRecord,
    ) -> Result<ObjectState, Failure> {
        let mut attributes = self.kind.attributes(&self.call, object, &record).await?;
        attributes.retain(|name, _| self.call.schema.attribute(name).is_some());
        let mut show = object.clone();
        if let Value::Object(show) = &mut show {
            let secret = |name: &str| {
                self.call
                    .schema
                    .attribute(name)
                    .is_some_and(|known| known.secret)
            };
            show.retain(|name, _| !secret(name) && !name.starts_with(ANNOTATION_PREFIX));
        }
        attributes.insert("show".to_owned(), show);
        Ok(ObjectState {
            physical_id: id(object)?.to_owned(),
            reference_id: object[REFERENCE].as_str().map(str::to_owned),
            attributes,
            private: record.to_bytes(),
            ..ObjectState::default()
        })
    }

    /// Applies changed properties to the object and repairs drift.
    pub(crate) async fn update(
        &self,
        prior: Prior<'_>,
        properties: &Values,
    ) -> Result<Applied, Failure> {
        let Some(physical_id) = self.known_id(prior).await? else {
            return Ok(Applied::Gone);
        };
        let record = ObjectRecord::from_bytes(prior.private);
        let Some(object) = read_live(&self.call, self.kind, &physical_id).await? else {
            return Ok(Applied::Gone);
        };
        require_not_imported(&self.call, self.descriptor(), (prior, properties), &object)?;
        let type_data = record.as_ref().map(|record| record.own.clone());
        let known = record
            .filter(|record| record.whole)
            .map(|record| ObjectRecord {
                previous: prior.properties.cloned(),
                ..record
            });
        let mut declared: Vec<String> = match &known {
            Some(record) => record
                .changed(self.call.schema, properties)
                .iter()
                .map(top_level_name)
                .collect(),
            None => Vec::new(),
        };
        self.drop_equivalent_references(&object, prior.properties, properties, &mut declared)
            .await?;
        self.refuse_unchangeable(&declared)?;
        if let Some(previous) = prior.properties {
            self.kind
                .screen_changes(previous, properties, &mut declared)?;
        }
        if let Some(record) = known.as_ref().filter(|record| record.imported)
            && declared.is_empty()
        {
            // This is the first update after an import, and no declared property has changed. Clear
            // the `imported` flag without modifying the object.
            let record = ObjectRecord {
                imported: false,
                ..record.clone()
            };
            return self
                .build_result_with(&object, record)
                .await
                .map(Applied::Done);
        }
        let replaced: Vec<String> = declared
            .iter()
            .filter(|name| !self.is_updatable(name))
            .cloned()
            .collect();
        if !replaced.is_empty() {
            return Ok(needs_replace(replaced));
        }
        let mut changed: BTreeSet<String> = declared.into_iter().collect();
        match &known {
            Some(record) => changed.extend(
                self.drifted(&object, record)
                    .into_iter()
                    .map(|difference| top_level_name(&difference.path))
                    .chain(record.half_applied.iter().cloned()),
            ),
            // No record of the last applied properties exists, so compare the template directly
            // with the object. Update each property that differs and can change in place.
            None => changed.extend(
                properties
                    .iter()
                    .filter(|(name, value)| {
                        self.is_updatable(name)
                            && !self.is_hidden(&object, name)
                            && self.kind.observed_value(&object, name).as_ref() != Some(*value)
                    })
                    .map(|(name, _)| name.clone()),
            ),
        }
        changed.retain(|name| self.is_updatable(name));
        if restore::pending(properties, known.as_ref()).is_none() {
            changed.remove(restore::PROPERTY);
        }
        if known.is_none() && self.stage(&object) == Stage::Failed {
            // Replace an object that entered an error status before its creation completed. Such an
            // object will not recover.
            return Ok(needs_replace(vec!["status".to_owned()]));
        }
        let has_failed = self.stage(&object) == Stage::Failed;
        if has_failed && !self.descriptor().recovers_from_failure() {
            let fault = self.kind.fault_message(&object);
            return Err(Failure::refused(format!(
                "{physical_id} is in ERROR: {fault} The object was left untouched because it \
                 may hold data. Delete it in the cloud to have it recreated"
            )));
        }
        let object = if has_failed {
            object
        } else {
            self.wait_ready(object).await?
        };
        let before = known.unwrap_or_else(|| ObjectRecord {
            own: type_data.unwrap_or_default(),
            ..self.incomplete_record()
        });
        let result = self.write(&object, properties, &changed, &before).await;
        match result {
            Err(failure) => Err(self
                .failure_of_update(&object, before, &changed, failure)
                .await),
            applied => applied,
        }
    }

    fn is_updatable(&self, property: &str) -> bool {
        self.call
            .schema
            .property(property)
            .is_some_and(|property| property.update != OnChange::Replace)
            && !self.is_unchangeable(property)
    }

    /// Filters `declared`, the list of properties that changed in the template. A property is
    /// dropped if its new value refers to the same object as before, such as a network now
    /// specified by ID instead of by name.
    async fn drop_equivalent_references(
        &self,
        object: &Value,
        previous: Option<&Values>,
        properties: &Values,
        declared: &mut Vec<String>,
    ) -> Result<(), Failure> {
        let mut differing = Vec::with_capacity(declared.len());
        for name in std::mem::take(declared) {
            let field = self
                .descriptor()
                .fields
                .iter()
                .find(|field| field.property == name);
            if let (Some(field), Some(value)) = (field, properties.get(&name))
                && let Conversion::IdOf(named) = field.conversion
                && let Some(existing) = object.get(field.field)
                && resolve_ids(&self.call, named, value).await? == *existing
            {
                continue;
            }
            let before = previous.and_then(|previous| previous.get(&name));
            if let (Some(before), Some(after)) = (before, properties.get(&name))
                && !self.is_updatable(&name)
                && self.is_same_reference(&name, before, after).await?
            {
                continue;
            }
            differing.push(name);
        }
        *declared = differing;
        Ok(())
    }

    /// Returns whether `property` meets two conditions: changing it may force a replacement, and
    /// the service does not report its current value in `object`.
    fn is_hidden(&self, object: &Value, property: &str) -> bool {
        let known = self.call.schema.property(property);
        known.is_some_and(|known| known.update == OnChange::Depends)
            && self.kind.observed_value(object, property).is_none()
    }

    /// Returns the object's ID, searching the cloud if the create response was lost.
    async fn known_id(&self, prior: Prior<'_>) -> Result<Option<String>, Failure> {
        match prior.physical_id {
            Some(id) => Ok(Some(id.to_owned())),
            None => self.kind.find(&self.call, prior.properties).await,
        }
    }

    /// Deletes the object and waits until the deletion has finished.
    pub(crate) async fn delete(
        &self,
        prior: Prior<'_>,
        half_made: bool,
    ) -> Result<Applied, Failure> {
        let mut record = ObjectRecord::from_bytes(prior.private);
        let found = self.known_id(prior).await?;
        if found.is_some() {
            let mut known = record.unwrap_or_else(|| self.incomplete_record());
            known.previous = prior.properties.cloned();
            known.whole &= !half_made;
            record = Some(self.with_type_data(known, prior.properties).await?);
        }
        if let Some(physical_id) = &found {
            self.kind
                .delete(&self.call, physical_id, record.as_ref())
                .await?;
            if let Some(status) = &self.descriptor().status {
                status
                    .wait_deleted(&self.call, self.kind, physical_id)
                    .await?;
            }
        }
        self.kind.clean_up(&self.call, record.as_ref()).await?;
        Ok(match found {
            Some(_) => Applied::Deleted,
            None => Applied::Gone,
        })
    }

    fn stage(&self, object: &Value) -> Stage {
        self.descriptor()
            .status
            .map_or(Stage::Ready, |status| status.stage(object))
    }

    /// Reads the object and reports how it differs from the expected state.
    pub(crate) async fn read(
        &self,
        prior: Prior<'_>,
        aim: Option<Aim<'_>>,
    ) -> Result<Observed, Failure> {
        let record = ObjectRecord::from_bytes(prior.private);
        let Some(physical_id) = prior.physical_id else {
            return Ok(Observed::absent());
        };
        // An update without an `ObjectRecord` targets an object that this instance does not manage.
        // No previously applied properties are known, so read the object by ID and compare it
        // directly with the template.
        if let Some(aim) = aim.filter(|aim| aim.action == ActionKind::Update && record.is_none())
            && let Some(properties) = aim.properties
        {
            let found = self.inspect(physical_id, properties).await?;
            return Ok(found.map_or_else(Observed::absent, |it| Observed::Present(Box::new(it))));
        }
        let Some(object) = read_live(&self.call, self.kind, physical_id).await? else {
            return Ok(Observed::absent());
        };
        let mut record = record.unwrap_or_else(|| self.incomplete_record());
        let Some(aim) = aim else {
            let mut differences = self.drifted(&object, &record);
            let as_aimed = differences.is_empty();
            let may_recover = !as_aimed && self.descriptor().recovers_from_failure();
            let status = (self.descriptor().status).filter(|_| record.whole && !may_recover);
            differences.extend(status.and_then(|status| status.error_of(&object)));
            return Ok(Observed::Present(Box::new(Found {
                made: self.build_result_with(&object, record).await?,
                as_aimed,
                differences,
            })));
        };
        self.record_interrupted_update(prior, aim, &object, &mut record);
        let completed_properties = aim.properties.filter(|properties| {
            aim.action == ActionKind::Create
                && self.stage(&object) == Stage::Ready
                && self.kind.is_complete(&object, properties)
        });
        let state = match completed_properties {
            Some(properties) => {
                self.build_result(&object, properties, Some(&record))
                    .await?
            }
            // The action was interrupted before it applied all its properties. Keep the old
            // properties in the `ObjectRecord`, so that the next update still sees the differences.
            None => {
                let record = self.with_type_data(record, aim.properties).await?;
                self.build_result_with(&object, record).await?
            }
        };
        let as_aimed = completed_properties.is_some();
        Ok(Observed::Present(Box::new(Found {
            made: state,
            as_aimed,
            differences: Vec::new(),
        })))
    }

    fn drifted(&self, object: &Value, record: &ObjectRecord) -> Vec<PropertyDifference> {
        // Check drift only for properties that were applied with a non-default value. Users may
        // change the others outside Anneal. An empty map means "all defaults", so a diff against it
        // yields the properties to check.
        let declared = record.changed(self.call.schema, &Values::new());
        let is_declared = |name: &str| declared.iter().any(|path| path.top() == Some(name));
        let differs = |(name, before): (&String, &Value)| {
            let found = self.kind.watched_value(object, name, &record.own);
            let found = found.unwrap_or_default();
            (is_declared(name) && !is_unchanged(before, &found)).then(|| PropertyDifference {
                path: PropertyPath::property(name),
                desired: before.clone(),
                found,
            })
        };
        record.seen.iter().filter_map(differs).collect()
    }
}

/// Returns whether a value is unchanged. Keys that were added to a map are ignored.
fn is_unchanged(before: &Value, after: &Value) -> bool {
    match (before, after) {
        (Value::Object(before), Value::Object(after)) => before
            .iter()
            .all(|(key, value)| after.get(key) == Some(value)),
        (before, after) => before == after,
    }
}

fn top_level_name(path: &PropertyPath) -> String {
    path.top().unwrap_or_default().to_owned()
}

fn needs_replace(because: Vec<String>) -> Applied {
    let because = because
        .iter()
        .map(|name| PropertyPath::property(name))
        .collect();
    Applied::NeedsReplace { because }
}
