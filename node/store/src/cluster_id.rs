//! What a cluster's id says. A cluster that began anew, from a backup or from a survivor's files, has the id of the one before it
//! with the first number that it gives to instances: objects carry the id that their cluster had when they were made, and
//! members of the one before are told from its own.

use anneal_statemachine::id::InstanceId;

/// Between the parts.
const THEN: char = '.';

/// The id of a cluster that begins anew, and whose instances have numbers from `first` on.
pub fn anew(id: &str, first: u64) -> String {
    format!("{id}{THEN}{first:x}")
}

/// The id that a cluster had when it made an instance.
pub fn when_made(id: &str, instance: InstanceId) -> &str {
    let mut id = id;
    while let Some((before, first)) = id.rsplit_once(THEN) {
        if u64::from_str_radix(first, 16).is_ok_and(|first| first <= instance.0) {
            break;
        }
        id = before;
    }
    id
}

/// The id of the cluster from whose state this one began; `None`: it is the first.
pub fn before(id: &str) -> Option<&str> {
    id.rsplit_once(THEN).map(|(before, _)| before)
}

/// Whether a cluster began anew from the state of this one, or of one that did.
pub fn went_on(id: &str, before: &str) -> bool {
    let rest = id.strip_prefix(before);
    rest.is_some_and(|rest| rest.starts_with(THEN))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_instance_has_the_id_of_the_cluster_that_made_it() {
        let second = anew("c0ffee", 1000);
        let third = anew(&second, 5000);
        assert_eq!(third, "c0ffee.3e8.1388");
        for (instance, made) in [(7, "c0ffee"), (1000, "c0ffee.3e8"), (5001, &third)] {
            assert_eq!(when_made(&third, InstanceId(instance)), made);
        }
        assert_eq!(when_made("c0ffee", InstanceId(7)), "c0ffee");
        assert_eq!((before(&third), before("c0ffee")), (Some(&*second), None));
    }

    #[test]
    fn who_went_on_is_known_to_those_left_behind() {
        assert!(went_on("c0ffee.3e8.1388", "c0ffee"));
        assert!(went_on("c0ffee.3e8.1388", "c0ffee.3e8"));
        assert!(!went_on("c0ffee", "c0ffee"));
        assert!(!went_on("c0ffeeee", "c0ffee"));
    }
}
