//! Implements `ignore_changes` by recording an object's current values at the ignored paths as the
//! expected values.
//!
//! An update sends only the properties that have changed or drifted. To ignore a whole property, it
//! is therefore enough to update the value that drift detection compares against. The declared
//! value is left unchanged, because the service may report the value in another form, such as an ID
//! instead of a name.

use anneal_provider::{AcceptRequest, Failure, PropertyPath, Values};
use serde_json::Value;

use super::Flow;
use crate::object::ObjectRecord;
use crate::object::status::read_live;

impl Flow<'_> {
    /// Reads the object, and copies its current values at the ignored paths into the last applied
    /// properties and into the `ObjectRecord`. Returns both, or `None` if the object is missing or
    /// was never fully created. `complete` normalizes properties in the same way as for an update.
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
            // Record each value that was copied from the object as applied, so that the next update
            // sees no change. For an imported object, do so for every ignored property, because the
            // import marks any property that differs from the template as changed.
            if properties.get(name) != applied.get(name) || (record.imported && is_ignored(name)) {
                record.made_of.record(name, &completed);
            }
        }
        Ok(Some((properties, record)))
    }
}
