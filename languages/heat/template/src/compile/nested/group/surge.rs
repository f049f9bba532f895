//! Computes how many members a rolling update adds to a scaling group to honour `min_in_service`.
//!
//! Each added member permanently replaces an old member. The new member is created first. The old
//! member is not updated, and is deleted when the rolling update has finished.

use serde_json::Value as Json;

/// Returns how many extra members a rolling update must create so that `min_in_service` members
/// stay available while a batch is updated. The same number of old members is deleted afterwards.
///
/// `present` is the group's size before the update, and `size` is the size afterwards. Returns
/// `None` if no member has to stay in service.
pub(super) fn exchanged_members(policy: &Json, present: usize, size: usize) -> Option<usize> {
    let number = |name: &str| usize::try_from(policy[name].as_u64()?).ok();
    let in_service = number("min_in_service")?.min(present).min(size);
    let batch_size = number("max_batch_size").unwrap_or(1).max(1).min(size);
    // The update needs `in_service + batch_size` members, so add as many as are missing. If the
    // group is also being resized, the larger size counts, because members are added before the
    // update and removed after it.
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
