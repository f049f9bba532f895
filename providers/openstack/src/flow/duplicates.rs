//! Finds the extra objects that delayed create requests have left, by their ownership tag.

use std::time::Duration;

use anneal_provider_core::{Duplicate, Failure, Values};
use serde_json::Value;

use super::Flow;
use crate::cloud::Service;
use crate::object::descriptor::id;

/// Maximum difference between the creation times of a volume or image and its duplicate. Both
/// requests complete within a few request timeouts, whereas users make copies at any time.
const MAX_CREATION_GAP: Duration = Duration::from_secs(15 * 60);

impl Flow<'_> {
    /// Returns the objects other than `own_id` that carry this instance's ownership tag.
    pub(crate) async fn duplicates(
        &self,
        own_id: &str,
        properties: Option<&Values>,
    ) -> Result<Vec<Duplicate>, Failure> {
        let tagged = self.kind.tagged_objects(&self.call, properties).await?;
        // A Barbican ID is a URL whose host can change, so compare only the last path segment.
        let is_own = |object: &&Value| {
            id(object).is_ok_and(|found| found.rsplit('/').next() == own_id.rsplit('/').next())
        };
        let own = tagged.iter().find(is_own);
        // Restoring a backup copies a volume's tag, and a server's snapshot inherits the tag of the
        // server's image. Such a copy belongs to the user who made it.
        let service = self.descriptor().collection.service;
        let is_tag_copied = matches!(service, Service::Volume | Service::Image);
        let to_duplicate = |object: &Value| {
            let is_proven = !is_tag_copied || own.is_some_and(|own| is_same_request(own, object));
            Ok(Duplicate::new(id(object)?, is_proven))
        };
        let others = tagged.iter().filter(|object| !is_own(object));
        others.map(to_duplicate).collect()
    }
}

/// Returns whether two objects have the same name and were created at about the same time.
fn is_same_request(own: &Value, other: &Value) -> bool {
    let created_at =
        |object: &Value| humantime::parse_rfc3339_weak(object["created_at"].as_str()?).ok();
    let is_simultaneous = created_at(own)
        .zip(created_at(other))
        .is_some_and(|(own, other)| {
            let gap = own.duration_since(other);
            gap.unwrap_or_else(|earlier| earlier.duration()) <= MAX_CREATION_GAP
        });
    is_simultaneous && own["name"] == other["name"]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn later_or_renamed_copy_is_not_a_proven_duplicate() {
        let volume = |name: &str, time: &str| json!({ "name": name, "created_at": format!("2030-01-01T{time}:00.000000") });
        let own = volume("data", "10:00");
        assert!(is_same_request(&own, &volume("data", "09:58")));
        assert!(is_same_request(&own, &volume("data", "10:02")));
        assert!(!is_same_request(&own, &volume("data", "12:00")));
        assert!(!is_same_request(&own, &volume("copy", "10:02")));
        assert!(!is_same_request(&own, &json!({ "name": "data" })));
    }
}
