//! Implements `ignore_changes` by treating an object's current values as the expected values.
//!
//! An update sends only the properties that have changed or drifted. Drift is measured against the
//! values last seen on the object (`ObjectRecord::seen`). To ignore a whole property, this module
//! stores its current value there, so that no drift shows up.
//!
//! The value from the template is not overwritten, because the service may report it in another
//! form, such as an ID instead of a name.

use anneal_provider_core::{AcceptRequest, Failure, PropertyPath, Values};
use serde_json::Value;

use super::Flow;
use crate::object::ObjectRecord;
use crate::object::status::read_live;

impl Flow<'_> {
    /// Implements `ignore_changes` for an object. Reads the object and accepts its current values
    /// for the ignored properties. Returns the updated properties and `ObjectRecord`, or `None` if
    /// the object is missing or was never fully created.
    ///
    /// The `complete` callback must normalize properties in the same way as an update does.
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
            // The next update detects changes by comparing each property with its hash in
            // `made_of`. Refresh the hash of each value copied from the object, so that the value
            // does not look changed.
            //
            // For an imported object, refresh the hashes of all ignored properties. The import may
            // have marked them as changed, which it does for any property that differs from the
            // template.
            if properties.get(name) != applied.get(name) || (record.imported && is_ignored(name)) {
                record.made_of.record(name, &completed);
            }
        }
        Ok(Some((properties, record)))
    }
}
