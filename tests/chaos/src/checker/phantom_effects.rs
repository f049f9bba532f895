//! Detects creates and updates that the cluster reports but the cloud never received.

use std::collections::{BTreeMap, BTreeSet};

use super::{Event, calls, is_by_provider};
use anneal_test_harness::cloud::{CallEffect, Record};

/// Reports `created` and `updated` events for which the cloud's journal shows no matching call.
///
/// A matching call targets the same resource, and was either applied or replayed for a known
/// idempotency key. Its fencing token, the log index of its assignment, must lie between the
/// resource's previous event and this event.
///
/// An update may need no write, for example after a rollback. So a read that found the object also
/// matches an `updated` event. The final inventory check verifies the object's content.
///
/// Calls from Terraform providers have no token, so they are only counted: each `created` event
/// needs a separate create call.
pub fn events_without_calls<'a>(
    events: impl IntoIterator<Item = &'a Event>,
    journal: &[Record],
) -> Vec<String> {
    let mut created: BTreeMap<(String, String), BTreeSet<u64>> = BTreeMap::new();
    let mut updated = created.clone();
    let mut by_providers: BTreeMap<(String, String), usize> = BTreeMap::new();
    for call in calls(journal).into_values() {
        let resource_key = (call.stack, call.name);
        if is_by_provider(&call.instance) {
            let creates = by_providers.entry(resource_key).or_default();
            *creates += usize::from(matches!(call.effect, Some(CallEffect::Created { .. })));
            continue;
        }
        match call.effect {
            Some(CallEffect::Created { .. }) => {
                created.entry(resource_key).or_default().insert(call.token);
            }
            Some(CallEffect::Updated { .. }) => {
                updated.entry(resource_key).or_default().insert(call.token);
            }
            Some(CallEffect::Replayed { .. }) => {
                created
                    .entry(resource_key.clone())
                    .or_default()
                    .insert(call.token);
                updated.entry(resource_key).or_default().insert(call.token);
            }
            Some(CallEffect::Looked { found: 1.. }) => {
                updated.entry(resource_key).or_default().insert(call.token);
            }
            _ => {}
        }
    }
    let mut events: Vec<&Event> = events.into_iter().collect();
    events.sort_by_key(|event| event.index);
    let mut last_event_index: BTreeMap<(String, String), u64> = BTreeMap::new();
    let mut violations = Vec::new();
    for event in events {
        let calls = match event.kind.as_str() {
            "created" => &created,
            "updated" => &updated,
            _ => continue,
        };
        // Ignore calls from before the resource's previous event. Also ignore calls from before the
        // stack was created, since an earlier stack may have had the same name. Fencing tokens and
        // stack ids are both log indexes, so they can be compared directly.
        let resource_key = (event.stack.clone(), event.resource.clone());
        let before = last_event_index
            .insert(resource_key.clone(), event.index)
            .unwrap_or(0);
        let from = before.max(event.stack_id);
        let has_call = calls
            .get(&resource_key)
            .is_some_and(|tokens| tokens.range(from..event.index).next().is_some());
        let has_provider_call = match (has_call, by_providers.get_mut(&resource_key)) {
            (false, Some(_)) if event.kind == "updated" => true,
            (false, Some(creates)) if *creates > 0 => {
                *creates -= 1;
                true
            }
            _ => false,
        };
        if !has_call && !has_provider_call {
            violations.push(format!(
                "index {}: {}/{} was reported as {}, but the cloud received no matching call",
                event.index, event.stack, event.resource, event.kind
            ));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::fixtures::JournalBuilder;

    fn event(kind: &str, index: u64, stack_id: u64) -> Event {
        Event {
            index,
            stack_id,
            stack: "s".to_owned(),
            resource: "r".to_owned(),
            kind: kind.to_owned(),
            ..Event::default()
        }
    }

    #[test]
    fn created_event_requires_an_earlier_create_call() {
        let event = |index, stack_id| event("created", index, stack_id);
        let journal = JournalBuilder::default().creates("i", "k", 7, "o1").build();
        assert_eq!(events_without_calls(&[event(8, 3)], &journal), [""; 0]);
        assert_eq!(events_without_calls(&[event(7, 3)], &journal).len(), 1);
        assert_eq!(events_without_calls(&[event(12, 9)], &journal).len(), 1);
        assert_eq!(events_without_calls(&[event(8, 3)], &[]).len(), 1);
    }

    #[test]
    fn each_provider_created_event_requires_its_own_call() {
        let journal = JournalBuilder::default()
            .creates("s/r", "k", 0, "o1")
            .build();
        let [one, other] = [event("created", 8, 3), event("created", 9, 3)];
        assert_eq!(events_without_calls([&one], &journal), [""; 0]);
        assert_eq!(events_without_calls([&one, &other], &journal).len(), 1);
    }

    #[test]
    fn no_op_update_requires_a_read_that_found_the_object() {
        let updated = event("updated", 8, 3);
        let count_violations =
            |builder: JournalBuilder| events_without_calls([&updated], &builder.build()).len();
        assert_eq!(
            count_violations(JournalBuilder::default().finds("i", 7, 1)),
            0
        );
        assert_eq!(
            count_violations(JournalBuilder::default().finds("i", 7, 0)),
            1
        );
        assert_eq!(
            count_violations(JournalBuilder::default().finds("i", 8, 1)),
            1
        );
    }

    #[test]
    fn one_call_cannot_explain_two_events() {
        let twice = [event("updated", 8, 3), event("updated", 12, 3)];
        let count_violations =
            |builder: JournalBuilder| events_without_calls(&twice, &builder.build()).len();
        assert_eq!(
            count_violations(JournalBuilder::default().finds("i", 7, 1)),
            1
        );
        assert_eq!(
            count_violations(JournalBuilder::default().finds("i", 7, 1).finds("i", 9, 1)),
            0
        );
    }
}
