//! Implements `ignore_changes` by treating an object's current values as the expected values.
//!
//! An update sends only the properties that have changed or drifted. To ignore a whole property,
//! this module copies its current value into the baseline for drift detection, so that no drift
//! shows up.
//!
//! The declared value is not overwritten, because the service may use another form, such as an ID
//! instead of a name.

use anneal_provider::{AcceptRequest, Failure, PropertyPath, Values};
use serde_json::Value;

use super::Flow;
use crate::object::ObjectRecord;
use crate::object::status::read_live;

impl Flow<'_> {
    /// Implements `ignore_changes` for an object. Returns copies of its last applied properties and
    /// its `ObjectRecord`, updated with the object's actual values at the ignored paths.
    ///
    /// Returns `None` if the object is missing or was never fully created. `complete` normalizes
    /// properties in the same way as for an update.
    pub(crate) async fn accept(
        &self,
        request: AcceptRequest<'_>,
        complete: impl Fn(&Values) -> Values + Send,
    ) -> Result<Option<(Values, ObjectRecord)>, Failure> {
        let record = ObjectRecord::from_bytes(request.prior.private).filter(|it| it.whole);
        let Some((mut record, id)) = record.zip(request.prior.physical_id) else {
            return Ok(None);
        };
        let Some(object) = read_live(&self.call, self.kind, id).await? else {
            return Ok(None);
        };
        let (applied, paths) = (request.applied(), request.paths);
        let is_ignored = |name: &str| paths.covers(&PropertyPath::property(name));
        let (mut found, mut current) = (Values::new(), applied.clone());
        for (name, seen) in &record.seen {
            let value = self.kind.watched_value(&object, name, &record.own);
            let value = value.unwrap_or_default();
            let declared = applied.get(name);
            let has_declared_form =
                declared.is_some_and(Value::is_object) || declared == Some(seen);
            if has_declared_form && !is_ignored(name) {
                current.insert(name.clone(), value.clone());
            }
            found.insert(name.clone(), value);
        }
        paths.copy(&found, &mut record.seen);
        let mut properties = applied.clone();
        paths.copy(&current, &mut properties);
        let completed = complete(&properties);
        for name in self.call.schema.properties.iter().map(|it| &it.name) {
            // `made_of` holds the digests of the applied properties. Update the digest of each
            // value copied from the object, so that the next update sees no change.
            //
            // An import marks all properties that differ from the template as changed. For an
            // imported object, therefore, update the digest of every ignored property.
            if properties.get(name) != applied.get(name) || (record.imported && is_ignored(name)) {
                record.made_of.record(name, &completed);
            }
        }
        Ok(Some((properties, record)))
    }
}
