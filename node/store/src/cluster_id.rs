//! Cluster IDs, which record a cluster's history of restores and recoveries.
//!
//! A cluster can be re-bootstrapped from a backup or from a surviving member's files. Its ID then
//! becomes `OLD_ID.FIRST`, where `FIRST` is the first resource instance ID that the new cluster
//! allocates, in hexadecimal.
//!
//! The new ID tells members of the old and new cluster apart. Instances with an ID below `FIRST`
//! predate the new cluster, so their external objects can keep the cluster ID that they were
//! created with.

use anneal_statemachine::id::InstanceId;

const SEPARATOR: char = '.';

/// Returns the ID for a new cluster that is restored or recovered from the cluster `id`. `first` is
/// the first resource instance ID that the new cluster will allocate.
pub fn successor_id(id: &str, first: u64) -> String {
    format!("{id}{SEPARATOR}{first:x}")
}

/// Returns the ID that the cluster had when it created `instance`. Each restore or recovery appends
/// a suffix to the cluster ID, so this function strips the suffixes that were added since.
pub fn id_at_creation(id: &str, instance: InstanceId) -> &str {
    let mut id = id;
    while let Some((before, first)) = id.rsplit_once(SEPARATOR) {
        if u64::from_str_radix(first, 16).is_ok_and(|first| first <= instance.0) {
            break;
        }
        id = before;
    }
    id
}

/// Returns the ID of the cluster from which cluster `id` was re-bootstrapped, if any.
pub fn predecessor_id(id: &str) -> Option<&str> {
    id.rsplit_once(SEPARATOR).map(|(before, _)| before)
}

/// Returns whether cluster `id` was re-bootstrapped from cluster `ancestor`, directly or
/// transitively.
pub fn descends_from(id: &str, ancestor: &str) -> bool {
    let rest = id.strip_prefix(ancestor);
    rest.is_some_and(|rest| rest.starts_with(SEPARATOR))
}

/// Returns whether both clusters are, or were re-bootstrapped from, the same original cluster.
pub fn have_same_origin(id: &str, other: &str) -> bool {
    id.split(SEPARATOR).next() == other.split(SEPARATOR).next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instance_maps_to_id_of_creating_cluster() {
        let second = successor_id("c0ffee", 1000);
        let third = successor_id(&second, 5000);
        assert_eq!(third, "c0ffee.3e8.1388");
        for (instance, expected) in [(7, "c0ffee"), (1000, "c0ffee.3e8"), (5001, &third)] {
            assert_eq!(id_at_creation(&third, InstanceId(instance)), expected);
        }
        assert_eq!(id_at_creation("c0ffee", InstanceId(7)), "c0ffee");
        assert_eq!(
            (predecessor_id(&third), predecessor_id("c0ffee")),
            (Some(&*second), None)
        );
    }

    #[test]
    fn descendant_is_recognized_by_id_prefix() {
        assert!(descends_from("c0ffee.3e8.1388", "c0ffee"));
        assert!(descends_from("c0ffee.3e8.1388", "c0ffee.3e8"));
        assert!(!descends_from("c0ffee", "c0ffee"));
        assert!(!descends_from("c0ffeeee", "c0ffee"));
    }
}
