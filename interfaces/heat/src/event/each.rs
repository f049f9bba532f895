//! What is done to a stack as a whole is done to each of its resources. The cluster has one event for it, and Heat one for each of
//! them: they follow from which resources there were.

use std::collections::BTreeMap;

use anneal_proto::v1;

use super::told::{CHANGED, Rank, Told, in_words, place};
use crate::words::State;

/// What is told of each resource.
const ACTIONS: [&str; 4] = ["suspend", "resume", "check", "snapshot"];

/// Whether an event of the cluster is about such an action.
pub(super) fn is_of_each(event: &v1::Event) -> bool {
    event.resource.is_empty() && ACTIONS.contains(&&*event.action)
}

/// What these events tell, in order. They come oldest first, and begin with the stack.
pub(super) fn told(events: Vec<v1::Event>) -> Vec<Told> {
    let mut telling = Telling::default();
    for event in events {
        telling.take(event);
    }
    let mut told = telling.told;
    told.sort_by_key(|it| it.place);
    // What has just ended may be told as under way, too.
    told.dedup_by_key(|it| it.place);
    told
}

#[derive(Default)]
struct Telling {
    told: Vec<Told>,
    /// Resources that have an object, by that. One that is replaced has two for a while.
    there: BTreeMap<u64, v1::Event>,
    /// The action under way, and the resources of which its end is still to be told.
    open: Option<(State, BTreeMap<String, v1::Event>)>,
}

impl Telling {
    fn take(&mut self, event: v1::Event) {
        if event.resource.is_empty() {
            return self.take_own(event);
        }
        self.note(&event);
        let mut told = in_words(event);
        if let Some((action, left)) = &mut self.open {
            // It is put to sleep, or woken, by an update.
            let is_a_part = |it: &Told| {
                it.state.action == "UPDATE" && matches!(&*action.action, "SUSPEND" | "RESUME")
            };
            told.retain(|it| !(is_a_part(it) && it.state.is_in_progress()));
            for it in &mut told {
                if is_a_part(it) {
                    it.state.action.clone_from(&action.action);
                }
                if it.state.action == action.action {
                    left.remove(&it.event.resource);
                }
            }
        }
        self.told.extend(told);
    }

    fn note(&mut self, event: &v1::Event) {
        match &*event.kind {
            "created" | "found" | "updated" | "taken_back" => {
                self.there.insert(event.instance, event.clone());
            }
            "instance_deleted" | "gone" | "forgotten" => {
                self.there.remove(&event.instance);
            }
            _ => {}
        }
    }

    /// Takes an event of the whole stack.
    fn take_own(&mut self, event: v1::Event) {
        let is_of_each = is_of_each(&event);
        for told in in_words(event) {
            let begins = told.state.is_in_progress();
            if begins && is_of_each {
                self.begin(&told);
            } else if let Some((action, left)) = self.open.take()
                && action.action == told.state.action
            {
                self.tell_each(&told, "complete", Rank::EachEnds, left.into_values());
            }
            self.told.push(told);
        }
    }

    fn begin(&mut self, told: &Told) {
        let is_open = |(action, _): &(State, _)| *action == told.state;
        if self.open.as_ref().is_some_and(is_open) {
            return;
        }
        let there = self.there.values();
        let there: BTreeMap<String, v1::Event> = there
            .map(|event| (event.resource.clone(), event.clone()))
            .collect();
        self.tell_each(
            told,
            "in_progress",
            Rank::EachBegins,
            there.values().cloned(),
        );
        self.open = Some((told.state.clone(), there));
    }

    fn tell_each(
        &mut self,
        with: &Told,
        status: &str,
        rank: Rank,
        resources: impl Iterator<Item = v1::Event>,
    ) {
        let told = (0..).zip(resources).map(|(number, last)| Told {
            place: place(&with.event, rank, number),
            state: State::new(&with.state.action, status),
            reason: CHANGED.to_owned(),
            event: v1::Event {
                index: with.event.index,
                sequence: with.event.sequence,
                time_ms: with.event.time_ms,
                kind: String::new(),
                text: String::new(),
                code: String::new(),
                ..last
            },
        });
        self.told.extend(told);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(index: u64, resource: &str, kind: &str, action: &str, status: &str) -> v1::Event {
        v1::Event {
            index,
            resource: resource.to_owned(),
            kind: kind.to_owned(),
            action: action.to_owned(),
            action_status: status.to_owned(),
            instance: resource.bytes().map(u64::from).sum(),
            ..Default::default()
        }
    }

    fn shown(events: Vec<v1::Event>) -> Vec<String> {
        let told = told(events).into_iter();
        told.map(|it| format!("{} {}", it.event.resource, it.state.text()))
            .collect()
    }

    #[test]
    fn each_resource_that_is_there_is_put_to_sleep_with_its_stack() {
        let events = vec![
            event(1, "", "revised", "create", "in_progress"),
            event(2, "a", "created", "", ""),
            event(3, "b", "created", "", ""),
            event(4, "c", "created", "", ""),
            event(5, "c", "instance_deleted", "", ""),
            event(6, "", "converged", "create", "complete"),
            event(7, "", "revised", "suspend", "in_progress"),
            event(8, "b", "updated", "", ""),
            event(9, "", "converged", "suspend", "complete"),
        ];
        let expected = [
            " SUSPEND_IN_PROGRESS",
            "a SUSPEND_IN_PROGRESS",
            "b SUSPEND_IN_PROGRESS",
            "b SUSPEND_COMPLETE",
            "a SUSPEND_COMPLETE",
            " SUSPEND_COMPLETE",
        ];
        assert_eq!(shown(events)[10..], expected);
    }

    #[test]
    fn a_snapshot_is_told_by_one_event_and_of_all() {
        let events = vec![
            event(2, "a", "created", "", ""),
            event(3, "", "snapshot_taken", "snapshot", "complete"),
        ];
        let expected = [
            " SNAPSHOT_IN_PROGRESS",
            "a SNAPSHOT_IN_PROGRESS",
            "a SNAPSHOT_COMPLETE",
            " SNAPSHOT_COMPLETE",
        ];
        assert_eq!(shown(events)[2..], expected);
    }

    #[test]
    fn what_a_check_finds_is_not_well() {
        let events = vec![
            event(2, "a", "created", "", ""),
            event(3, "b", "created", "", ""),
            event(4, "", "checking", "check", "in_progress"),
            event(5, "a", "drifted", "", ""),
            event(6, "", "checked", "check", "failed"),
        ];
        let expected = ["a CHECK_FAILED", "b CHECK_COMPLETE", " CHECK_FAILED"];
        assert_eq!(shown(events)[7..], expected);
    }
}
