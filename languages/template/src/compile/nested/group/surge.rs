//! Computes how many members a rolling update adds to a scaling group to honour `min_in_service`.
//!
//! The new members are created first and stay in the group. To restore the group's size, an equal
//! number of old members are deleted when the update has finished. Those old members are not
//! updated.

use serde_json::Value as Json;

/// Returns how many extra members a rolling update must create so that `min_in_service` members
/// stay available while a batch is updated. As many old members are deleted afterwards.
///
/// `present` is the group's size before the update, and `size` is the size afterwards. Returns
/// `None` if no member has to stay in service.
pub(super) fn exchanged_members(policy: &Json, present: usize, size: usize) -> Option<usize> {
    let number = |name: &str| usize::try_from(policy[name].as_u64()?).ok();
    let in_service = number("min_in_service")?.min(present).min(size);
    let batch_size = number("max_batch_size").unwrap_or(1).max(1).min(size);
    // During the update, `in_service` members must be available in addition to the batch being
    // updated. The group already has `max(present, size)` members at that time, because members
    // that a resize adds or removes are running during the update. Return the shortfall.
    (in_service > 0).then(|| (in_service + batch_size).saturating_sub(present.max(size)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn members_are_exchanged_only_if_a_batch_would_leave_too_few_in_service() {
        let exchanged = |min: u64, batch: u64, present, size| {
            let policy = json!({ "min_in_service": min, "max_batch_size": batch });
            exchanged_members(&policy, present, size)
        };
        assert_eq!(exchanged(0, 20, 6, 6), None);
        assert_eq!(exchanged(3, 3, 6, 6), Some(0));
        assert_eq!(exchanged(5, 3, 6, 6), Some(2));
        assert_eq!(exchanged(u64::MAX, u64::MAX, 6, 6), Some(6));
        assert_eq!(exchanged(5, 3, 6, 7), Some(1));
        assert_eq!(exchanged(5, 3, 8, 6), Some(0));
        assert_eq!(exchanged(5, 3, 0, 6), None);
        assert_eq!(exchanged(5, 3, 6, 0), None);
    }
}
