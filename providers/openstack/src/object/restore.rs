//! The `restore` property, through which a stack snapshot restores a volume or a server.
//!
//! The property requests a one-time action instead of describing the object, so removing the
//! property changes nothing. Heat restores by changing `image` or `backup_id` instead. With that
//! approach, the next update with the original template would change the value back and discard the
//! restored data.

use anneal_provider_core::{Kind, Nested, PropertySchema, Values};
use serde_json::Value;

use super::ObjectRecord;

pub(crate) const PROPERTY: &str = "restore";

/// Maximum number of completed snapshot restores that an `ObjectRecord` remembers.
///
/// Rolling back to an earlier revision can set the `restore` property to an old value, and that
/// restore must not run again. A stack keeps only a limited number of revisions, so this list can
/// be limited too.
const MAX_REMEMBERED: usize = 32;

/// Returns the schema of the `restore` property. `copy` is a noun for the help text, such as
/// "backup" or "image".
pub(crate) fn schema(copy: &str) -> PropertySchema {
    let key = |name, text: &str| PropertySchema::new(name, &[Kind::String], text).required();
    let description = format!(
        "The {copy} to restore, which overwrites the resource's current data. Anneal sets this \
         property when you restore a stack snapshot. Each restore runs only once. Removing the \
         property has no effect."
    );
    PropertySchema {
        nested: Some(Nested::Keys(vec![
            key("from", &format!("The ID of the {copy}.")),
            key("request", "A unique ID for this restore."),
        ])),
        ..PropertySchema::new(PROPERTY, &[Kind::Map], &description)
    }
}

/// Returns the ID of the backup or image to restore, if the properties request a restore.
pub(crate) fn source(properties: &Values) -> Option<&Value> {
    properties.get(PROPERTY)?.get("from")
}

/// Returns the request ID in the `restore` property if that restore still has to run. Returns
/// `None` if the property is unset, or if `record` lists the ID as already performed.
pub(crate) fn pending<'a>(
    properties: &'a Values,
    record: Option<&ObjectRecord>,
) -> Option<&'a str> {
    let request = properties.get(PROPERTY)?["request"].as_str()?;
    let is_performed = record.is_some_and(|it| it.restores.iter().any(|known| known == request));
    (!is_performed).then_some(request)
}

/// Returns the updated [`ObjectRecord::restores`], the IDs of the restores that have run. Appends
/// the request ID from the `restore` property if that ID is new.
pub(crate) fn performed(properties: &Values, before: Option<&ObjectRecord>) -> Vec<String> {
    let mut requests = before.map(|it| it.restores.clone()).unwrap_or_default();
    requests.extend(pending(properties, before).map(str::to_owned));
    requests.split_off(requests.len().saturating_sub(MAX_REMEMBERED))
}
