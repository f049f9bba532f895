//! Detects instances for which more than one object was created.

use std::collections::{BTreeMap, BTreeSet};

use super::{Call, RecoveryPoint, calls, is_by_provider};
use anneal_test_harness::cloud::{CallEffect, JournalEvent, Record};

#[derive(Default)]
struct Instance<'a> {
    resource: (&'a str, &'a str),
    live: BTreeSet<String>,
    /// The idempotency key of the last create that took effect.
    key: Option<Option<String>>,
    probed_since: bool,
}

/// Reports duplicate creates.
///
/// A second create for an instance is valid only if the first object is gone and Anneal has read
/// the instance's state since the first create. The second create must also use a new idempotency
/// key.
///
/// Objects managed by Terraform providers are identified only by name, so two of them must never
/// share a name. That check restarts after each disaster recovery in `recovery_points`, because the
/// new cluster may not know the earlier objects.
pub fn duplicate_creates(journal: &[Record], recovery_points: &[RecoveryPoint]) -> Vec<String> {
    let calls = calls(journal);
    let cluster = |call: &Call| {
        if is_by_provider(&call.instance) {
            recovery_points
                .iter()
                .filter(|one| one.at_us <= call.in_us)
                .count()
        } else {
            0
        }
    };
    let mut instances: BTreeMap<(usize, &str), Instance<'_>> = BTreeMap::new();
    let mut owners: BTreeMap<&str, (usize, &str)> = BTreeMap::new();
    let mut violations = Vec::new();
    for record in journal {
        let gone = match &record.what {
            JournalEvent::RemovedByHand { id }
            | JournalEvent::Effect(CallEffect::Deleted { id }) => id,
            JournalEvent::Effect(did) => {
                let Some(call) = calls.get(&record.call) else {
                    continue;
                };
                let resource = (call.stack.as_str(), call.name.as_str());
                if call.instance.is_empty() {
                    // This call names no instance, so it is a search by resource name. The search
                    // would find the object of any instance of the resource, and therefore counts
                    // as a probe of all of them.
                    let of_name = instances
                        .values_mut()
                        .filter(|one| one.resource == resource);
                    of_name.for_each(|one| one.probed_since = true);
                    continue;
                }
                let owner = (cluster(call), call.instance.as_str());
                let instance = instances.entry(owner).or_default();
                instance.resource = resource;
                match did {
                    CallEffect::Looked { .. } | CallEffect::Missing => instance.probed_since = true,
                    CallEffect::Created { id, .. } => {
                        let resource = format!(
                            "{}/{} ({}) call {}",
                            call.stack, call.name, call.instance, record.call
                        );
                        if !instance.live.is_empty() {
                            violations.push(format!(
                                "{resource}: {id} was created while {:?} still exist",
                                instance.live
                            ));
                        } else if instance.key.as_ref().is_some_and(|key| *key == call.key)
                            && call.key.is_some()
                        {
                            violations.push(format!(
                                "{resource}: {id} was created again under the same idempotency key"
                            ));
                        } else if instance.key.is_some() && !instance.probed_since {
                            violations.push(format!(
                                "{resource}: {id} was created again without a probe"
                            ));
                        }
                        instance.live.insert(id.clone());
                        instance.key = Some(call.key.clone());
                        instance.probed_since = false;
                        owners.insert(id, owner);
                    }
                    _ => {}
                }
                continue;
            }
            _ => continue,
        };
        let Some(owner) = owners.get(gone.as_str()) else {
            continue;
        };
        if let Some(instance) = instances.get_mut(owner) {
            instance.live.remove(gone);
            // Normally, Anneal must read an instance's state before recreating its object. No read
            // is needed if Anneal deleted the object through a Terraform provider. Deletions
            // outside Anneal (`record.call == 0`) do not qualify.
            instance.probed_since |= is_by_provider(owner.1) && record.call != 0;
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::fixtures::JournalBuilder;

    #[test]
    fn two_live_objects_for_one_instance_are_reported() {
        let scenario = JournalBuilder::default().creates("i", "k", 1, "o1");
        assert_eq!(duplicate_creates(&scenario.build(), &[]), [""; 0]);
        let scenario = JournalBuilder::default()
            .creates("i", "k", 1, "o1")
            .finds("i", 2, 1)
            .creates("i", "k2", 2, "o2");
        assert_eq!(duplicate_creates(&scenario.build(), &[]).len(), 1);
    }

    #[test]
    fn second_create_without_probe_is_reported_even_after_removal() {
        let blind = JournalBuilder::default()
            .creates("i", "k", 1, "o1")
            .removed_by_hand("o1")
            .creates("i", "k2", 2, "o2");
        assert_eq!(duplicate_creates(&blind.build(), &[]).len(), 1);
        let probed = JournalBuilder::default()
            .creates("i", "k", 1, "o1")
            .removed_by_hand("o1")
            .finds("i", 2, 0)
            .creates("i", "k2", 3, "o2");
        assert_eq!(duplicate_creates(&probed.build(), &[]), [""; 0]);
    }

    #[test]
    fn lookup_by_name_counts_as_probe() {
        let scenario = |builder: JournalBuilder| {
            let again = builder.creates("i", "k2", 3, "o2").build();
            duplicate_creates(&again, &[]).len()
        };
        let gone = || {
            let first_create = JournalBuilder::default().creates("i", "k", 1, "o1");
            first_create.removed_by_hand("o1")
        };
        assert_eq!(scenario(gone().finds("", 2, 0)), 0);
        assert_eq!(scenario(gone().finds("j", 2, 0)), 1);
    }

    #[test]
    fn provider_object_must_be_deleted_before_its_name_is_reused() {
        let first_create = || JournalBuilder::default().creates("s/r", "k", 0, "o1");
        let both = first_create()
            .finds("s/r", 0, 1)
            .creates("s/r", "k2", 0, "o2");
        let both = both.build();
        assert_eq!(duplicate_creates(&both, &[]).len(), 1);
        // The second create arrives at 7 µs. If a disaster recovery has happened by then, the
        // create is allowed, because the new cluster may not know the first object. If the recovery
        // comes later, the create is a duplicate.
        let with_recovery_at =
            |at_us| duplicate_creates(&both, &[RecoveryPoint { at_us, index: 0 }]).len();
        assert_eq!((with_recovery_at(7), with_recovery_at(8)), (0, 1));
        let one_by_one = first_create()
            .deletes("s/r", 0, "o1")
            .creates("s/r", "k2", 0, "o2");
        assert_eq!(duplicate_creates(&one_by_one.build(), &[]), [""; 0]);
    }

    #[test]
    fn different_instances_may_each_have_an_object() {
        let scenario = JournalBuilder::default()
            .creates("i", "k", 1, "o1")
            .creates("j", "l", 2, "o2")
            .deletes("i", 3, "o1");
        assert_eq!(duplicate_creates(&scenario.build(), &[]), [""; 0]);
    }
}
